"""A context provider for Microsoft's Agent Framework. Requires `agent-framework-core`.

agent = Agent(client=model, context_providers=[MnemeshContextProvider(client)])
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from mnemesh.adapters.common import Visibility, awaitable, requires, session_key, spoken_text
from mnemesh.client import BlockingClient, Client

with requires("agent-framework-core"):
    from agent_framework import AgentSession, ContextProvider, Message, SessionContext


class MnemeshContextProvider(ContextProvider):
    """Adds a context of up to `max_tokens` before each run, and stores the exchange after it.

    A run acts for the end user in `session.state["user_id"]`, or for `user_id`, if there is one.
    `visibility`: who finds the turns; by default only this agent for a user, else its colleagues
    too.
    """

    def __init__(
        self,
        client: Client | BlockingClient,
        *,
        user_id: str | None = None,
        visibility: Visibility = None,
        max_tokens: int = 2_000,
        source_id: str = "mnemesh",
    ) -> None:
        super().__init__(source_id)
        self._client = awaitable(client if user_id is None else client.for_user(user_id))
        self._visibility = visibility
        self._max_tokens = max_tokens

    async def before_run(
        self, *, agent: Any, session: AgentSession, context: SessionContext, state: dict[str, Any]
    ) -> None:
        """Add the context as instructions, which unlike messages stay out of every history."""
        question = [spoken_text(each.text, "user") for each in _unanswered(context.input_messages)]
        has_history = bool(context.get_messages() or context.service_session_id)
        found = await self._client_of(session).context(
            "\n".join(question),
            self._max_tokens,
            session=session_key(session.session_id),
            own_turns=not has_history,
        )
        if found.text:
            context.extend_instructions(self.source_id, found.text)

    async def after_run(
        self, *, agent: Any, session: AgentSession, context: SessionContext, state: dict[str, Any]
    ) -> None:
        """Store what the user and the agent have said in this run."""
        replies = context.response.messages if context.response else []
        turns = [
            {
                "role": each.role,
                "name": each.author_name,
                "content": spoken_text(each.text, each.role),
            }
            for each in (*_unanswered(context.input_messages), *replies)
            if each.role in ("user", "assistant") and each.text.strip()
        ]
        if turns:
            await self._client_of(session).append_turns(
                session_key(session.session_id), turns, only_new=True, visibility=self._visibility
            )

    def _client_of(self, session: AgentSession) -> Client:
        user_id = session.state.get("user_id")
        return self._client if user_id is None else self._client.for_user(user_id)


def _unanswered(messages: Sequence[Message]) -> list[Message]:
    """The user's messages after the last reply. Earlier ones are resent history."""
    found: list[Message] = []
    for message in messages:
        if message.role == "assistant":
            found.clear()
        elif message.role == "user":
            found.append(message)
    return found
