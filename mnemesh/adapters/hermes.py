"""A memory provider for Hermes Agent. The plugin in ops/hermes registers it."""

from __future__ import annotations

import json
import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any, Final

from mnemesh.adapters.common import requires, warn
from mnemesh.adapters.hosts.hermes_chat import Chat, sender_of
from mnemesh.adapters.hosts.hermes_config import changes_for_privacy
from mnemesh.adapters.hosts.memory import HostMemory
from mnemesh.adapters.hosts.settings import HermesSettings, read_settings
from mnemesh.adapters.hosts.tools import ANSWERS, GUIDANCE, tool_schemas
from mnemesh.client import ClientError

with requires("hermes-agent"):
    from agent.memory_provider import MemoryProvider
    from hermes_cli.config import load_config
    from hermes_state import SessionDB

HOST: Final = "hermes"
NOT_PRIVATE: Final = (
    "a conversation got no memory, because Hermes would show one person's words to another. In its "
    "config.yaml, {changes}."
)


class MnemeshMemoryProvider(MemoryProvider):
    """Hermes creates one provider for each conversation and sender."""

    name = "mnemesh"

    def __init__(self) -> None:
        self._session = ""
        self._history_file = Path()
        self._memory: HostMemory | None = None
        self._chat: Chat | None = None
        # Hermes learns the names of the tools before `initialize`, and offers them after it.
        self._tools = tool_schemas(may_share=False)

    def is_available(self) -> bool:
        return True  # the node may start later

    def initialize(self, session_id: str, **about: Any) -> None:
        """Raises InvalidArgument for a wrong setting, which Hermes logs before it goes on."""
        self._tools = []
        config = load_config()
        given = (config.get("memory") or {}).get("mnemesh")
        settings = read_settings(given, HermesSettings, "memory.mnemesh")
        sender = sender_of(about, settings)
        if sender is None:
            return
        if changes := changes_for_privacy(config):
            refusal = NOT_PRIVATE.format(changes=", and ".join(changes))
            warn(refusal)
            if show_in_terminal := about.get("warning_callback"):
                show_in_terminal(f"mnemesh: {refusal}")
            return
        agent = f"{settings.name or HOST}-{about.get('agent_identity') or 'default'}"
        self._session = session_id
        self._history_file = Path(about["hermes_home"]) / "state.db"
        self._memory = HostMemory(settings, host=HOST, agent=agent)
        self._chat = Chat(self._memory, sender, may_share=settings.share)
        self._tools = tool_schemas(may_share=settings.share)

    def system_prompt_block(self) -> str:
        return GUIDANCE if self._chat else ""

    def get_tool_schemas(self) -> list[dict[str, Any]]:
        return self._tools

    def on_session_switch(self, new_session_id: str, *, reset: bool = False, **_: Any) -> None:
        self._session = new_session_id or self._session
        if self._chat and reset:
            self._chat.end_conversation()

    def on_turn_start(self, turn_number: int, message: str, **_: Any) -> None:
        if self._chat:
            self._chat.begin_turn(message)

    def prefetch(self, query: str, *, session_id: str = "") -> str:
        if self._chat is None:
            return ""
        session = session_id or self._session
        return self._chat.context(session, query, self._history(session))

    def handle_tool_call(self, tool_name: str, args: dict[str, Any], **_: Any) -> str:
        if self._chat is None:
            return json.dumps({"error": ANSWERS["no_user"]})
        try:
            answer = {"result": self._chat.call_tool(self._session, tool_name, args)}
        except ClientError as error:
            answer = {"error": str(error)}
        return json.dumps(answer, ensure_ascii=False)

    def sync_turn(self, user_content: str, assistant_content: str, *, session_id: str = "") -> None:
        if self._chat:
            self._chat.finish_turn(session_id or self._session, user_content, assistant_content)

    def shutdown(self) -> None:
        if self._chat:
            self._chat.end_conversation()
        if self._memory:
            self._memory.close()

    def _history(self, session: str) -> list[str]:
        """The conversation as the model gets it, which includes the earlier contexts."""
        if not self._history_file.exists():
            return []
        try:
            with closing(SessionDB(self._history_file, read_only=True)) as store:
                messages = store.get_messages_as_conversation(session)
        except sqlite3.Error as error:
            warn(f"a context may repeat an earlier one, since Hermes' history is unread ({error})")
            return []
        texts = (each.get("api_content") or each.get("content") for each in messages)
        return [text for text in texts if isinstance(text, str)]
