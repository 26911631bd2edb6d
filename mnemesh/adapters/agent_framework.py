"""A context provider for Microsoft's Agent Framework. Requires `agent-framework-core`.

agent = Agent(client=model, context_providers=[MnemeshContextProvider(client)])
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import partial, wraps
from typing import Any, Final, TypeVar

from mnemesh.adapters.common import (
    CONTEXT_TOKENS,
    Visibility,
    acting,
    awaitable,
    key_for_turns,
    query_of,
    requires,
    turn_of,
)
from mnemesh.adapters.outages import OutageGuard
from mnemesh.client import BlockingClient, Client
from mnemesh.client.conversations import running_for

with requires("agent-framework-core"):
    import agent_framework
    from agent_framework import (
        AgentSession,
        CompactionProvider,
        ContextProvider,
        Message,
        ResponseStream,
        SessionContext,
    )

T = TypeVar("T")

NO_NAME: Final = "UnnamedAgent"
"""What the framework gives as the author if an agent has no name."""


class MnemeshContextProvider(ContextProvider):
    """Adds a context of up to `max_tokens` before each run, and stores the exchange after it.

    A run acts for the end user in `session.state["user_id"]`, or for `user_id`. Without either,
    the user is that of the `mnemesh.conversation` or of the run around it. The turns are stored
    under the conversation's key, else under the session's id.

    `visibility`: who finds the turns; by default only this agent for a user, else its colleagues
    too. While the node is down, runs go on without it and log a warning, unless `strict`.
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

    async def before_run(
        self, *, agent: Any, session: AgentSession, context: SessionContext, state: dict[str, Any]
    ) -> None:
        """Add the context as instructions, which unlike messages stay out of every history."""
        query = query_of(_subject(context.input_messages))
        own_turns = not _has_whole_history(agent, context)
        client = acting(self._client, session.state.get("user_id"))
        key = key_for_turns(session.session_id)
        # A stream can end after the block in which it began.
        context.metadata[self.source_id] = {"user_id": client.user_id, "key": key}
        found = await self._guard.acall(
            partial(client.context, query, self._max_tokens, session=key, own_turns=own_turns),
            f"no context was recalled for the session {key!r}",
        )
        if found is not None and found.text:
            context.extend_instructions(self.source_id, found.text)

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
        client = acting(self._client, began.get("user_id") if named is None else named)
        key = began.get("key") or key_for_turns(session.session_id)
        await self._guard.acall(
            partial(client.append_turns, key, turns, only_new=True, visibility=self._visibility),
            f"an exchange of the session {key!r} was not stored",
        )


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


def _user_of_run(agent: Any, session: AgentSession | None) -> str | None:
    """The user of the session, else that of the agent's provider.

    The session counts without a provider too, since a router or a workflow has no memory of its
    own, and passes the user's words on to agents that have one.
    """
    of_session = None if session is None else session.state.get("user_id")
    if isinstance(of_session, str) and of_session.strip():
        return of_session
    for provider in agent.context_providers:
        if isinstance(provider, MnemeshContextProvider) and provider._client.user_id:
            return provider._client.user_id
    return None


def _passing_on_user(run: Callable[..., Any]) -> Callable[..., Any]:
    """`pass_on_user` for the method `run`, which returns a stream or something to await."""

    @wraps(run)
    def wrapper(agent: Any, *args: Any, **kwargs: Any) -> Any:
        user_id = _user_of_run(agent, kwargs.get("session"))
        result = run(agent, *args, **kwargs)
        if user_id is None:
            return result
        if isinstance(result, ResponseStream):
            return result.with_pull_context_manager(partial(running_for, user_id))
        return _await_for(user_id, result)

    return wrapper


async def _await_for(user_id: str, run: Awaitable[T]) -> T:
    with running_for(user_id):
        return await run


for _name in ("Agent", "RawAgent", "WorkflowAgent", "FunctionalWorkflowAgent"):
    if _kind := getattr(agent_framework, _name, None):  # the last one is experimental
        _kind.run = _passing_on_user(_kind.run)
