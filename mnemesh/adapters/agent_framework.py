"""A context provider for Microsoft's Agent Framework. Requires `agent-framework-core`.

agent = Agent(client=model, context_providers=[MnemeshContextProvider(client)])
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Any, Final

from mnemesh.adapters.acting import acting, refuse_lost_user
from mnemesh.adapters.agent_framework_prompts import add_context
from mnemesh.adapters.agent_framework_runs import find_early_runs, has_early_run, passing_on_user
from mnemesh.adapters.common import (
    CONTEXT_TOKENS,
    Visibility,
    awaitable,
    key_for_turns,
    query_of,
    requires,
    session_key,
    turn_of,
)
from mnemesh.adapters.outages import OutageGuard
from mnemesh.adapters.patches import Patch, Patches
from mnemesh.adapters.writes import dropping_if_erased, exchange_fields, new_write, owner_of
from mnemesh.client import BlockingClient, Client
from mnemesh.client.conversations import current_conversation, start_of_run, storing_user

with requires("agent-framework-core"):
    from agent_framework import (
        AgentSession,
        CompactionProvider,
        ContextProvider,
        Message,
        SessionContext,
    )

NO_NAME: Final = "UnnamedAgent"
"""What the framework gives as the author if an agent has no name."""


class MnemeshContextProvider(ContextProvider):
    """Adds a context of up to `max_tokens` before each run, and stores the exchange after it.

    A run acts for the end user in `session.state["user_id"]`, or for `user_id`. Without either,
    the user is that of the `mnemesh.conversation` or of the run around it. The turns are stored
    under the conversation's key, else under the session's id.

    `visibility`: who finds the turns; by default only this agent for a user, else its colleagues
    too. While the node is down, runs go on without it, and their exchanges wait in the spool. With
    `strict` they fail instead.
    """

    def __init__(
        self,
        client: Client | BlockingClient,
        *,
        user_id: str | None = None,
        visibility: Visibility = None,
        max_tokens: int = CONTEXT_TOKENS,
        source_id: str = "mnemesh",
        strict: bool = False,
    ) -> None:
        super().__init__(source_id)
        self._client = awaitable(client if user_id is None else client.for_user(user_id))
        self._visibility = visibility
        self._max_tokens = max_tokens
        self._guard = OutageGuard(client, strict=strict)
        _PATCHES.apply(has_users=True)
        find_early_runs()

    async def before_run(
        self, *, agent: Any, session: AgentSession, context: SessionContext, state: dict[str, Any]
    ) -> None:
        """Give the run a context."""
        query = query_of(_subject(context.input_messages))
        own_turns = not _has_whole_history(agent, context)
        named = session.state.get("user_id")
        # A stream can end outside the block in which it began.
        context.metadata[self.source_id] = {
            "user_id": self._writer() if named is None else named,
            "key": key_for_turns(session.session_id),
            "at": start_of_run(),
        }
        key = session_key(current_conversation().key or session.session_id)
        with acting(self._client, "read", named) as client:
            found = await self._guard.acall(
                owner_of(client),
                partial(client.context, query, self._max_tokens, session=key, own_turns=own_turns),
                f"no context was recalled for the session {key!r}",
            )
        add_context(agent, context, self.source_id, "" if found is None else found.text)

    async def after_run(
        self, *, agent: Any, session: AgentSession, context: SessionContext, state: dict[str, Any]
    ) -> None:
        """Store what the user and the agent have said in this run."""
        replies = context.response.messages if context.response else []
        turns = [
            turn_of(each.role, each.text, None if each.author_name == NO_NAME else each.author_name)
            for each in (*_unanswered(context.input_messages), *replies)
            if each.role in ("user", "assistant") and each.text.strip()
        ]
        if not turns:
            return
        began = context.metadata.get(self.source_id, {})  # empty if the framework skipped that step
        named = session.state.get("user_id")
        user_id = (began.get("user_id") or self._writer()) if named is None else named
        if user_id is None and has_early_run():
            refuse_lost_user("a user's run began before the first provider was created")
        key = began.get("key") or key_for_turns(session.session_id)
        began_at = began.get("at") or start_of_run()
        with acting(self._client, "store", user_id) as client, dropping_if_erased(client, began_at):
            fields = exchange_fields(key, turns, self._visibility)
            write = new_write(owner_of(client), "append_turns", fields, began_at=began_at)
            await self._guard.astore(write, client, f"an exchange of the session {key!r}")

    def _writer(self) -> str | None:
        """The user for whom a session that names none would store now."""
        return self._client.user_id or storing_user()


def _subject(messages: Sequence[Message]) -> str:
    """What a run is about. In a workflow, colleagues' replies follow the user's request."""
    if question := _unanswered(messages):
        return "\n".join(each.text for each in question)
    last_by_role = {each.role: each.text for each in messages if each.text.strip()}
    return "\n".join(last_by_role.get(role, "") for role in ("user", "assistant"))


def _has_whole_history(agent: Any, context: SessionContext) -> bool:
    """Whether the prompt has the session's earlier turns anyway. A compaction drops some."""
    if any(isinstance(each, CompactionProvider) for each in agent.context_providers):
        return False
    for owner in (agent, getattr(agent, "client", None)):  # a workflow has neither
        if getattr(owner, "compaction_strategy", None) is not None:
            return False
    return bool(context.get_messages() or context.service_session_id)


def _unanswered(messages: Sequence[Message]) -> list[Message]:
    """The user's messages after the last reply. Earlier ones are resent history."""
    found: list[Message] = []
    for message in messages:
        if message.role == "assistant":
            found.clear()
        elif message.role == "user":
            found.append(message)
    return found


def _user_of_agent(agent: Any) -> str | None:
    for provider in agent.context_providers:
        if isinstance(provider, MnemeshContextProvider) and provider._client.user_id:
            return provider._client.user_id
    return None


_RUN: Final = passing_on_user(_user_of_agent)
_PATCHES: Final = Patches(
    "agent-framework-core",
    [
        Patch("agent_framework:Agent.run", _RUN),  # its middleware runs outside of `RawAgent.run`
        Patch("agent_framework:RawAgent.run", _RUN),
        Patch("agent_framework:WorkflowAgent.run", _RUN),
        Patch("agent_framework:FunctionalWorkflowAgent.run", _RUN, is_optional=True),
    ],
)
