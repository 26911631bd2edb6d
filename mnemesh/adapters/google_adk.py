"""A memory service for Google's Agent Development Kit. Requires `google-adk`.

    runner = Runner(..., memory_service=MnemeshMemoryService(client))

The node recognises an event by its text and its time, so it stores each one once, and leaves out
those that were forgotten or erased. Only a session with a rewind is sent as a history, which
replaces the turns that it has taken back. Two histories under one key would replace each other, so
a session keeps its own id inside a `mnemesh.conversation` too.

ADK has one call for the search that fills a prompt and for that of a model. `preload_memory` is
therefore wrapped, so that the first can get a context.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar, copy_context
from datetime import UTC, datetime
from functools import partial
from typing import Any, Final

from mnemesh.adapters.acting import acting
from mnemesh.adapters.common import (
    CONTEXT_TOKENS,
    Visibility,
    awaitable,
    query_of,
    requires,
    session_key,
    turn_of,
)
from mnemesh.adapters.outages import OutageGuard
from mnemesh.adapters.patches import Patch, Patches
from mnemesh.adapters.runs import (
    Step,
    enclosing,
    noting_errors,
    passing_on,
    raising_hidden_errors,
    streaming,
)
from mnemesh.adapters.writes import dropping_if_erased, new_write, owner_of
from mnemesh.client import BlockingClient, Client, Hit, Refused
from mnemesh.client.conversations import Use, setting, start_of_run
from mnemesh.client.prompts import binds_thinking

with requires("google-adk"):
    from google.adk import __version__ as adk_version
    from google.adk.events import Event
    from google.adk.memory.base_memory_service import BaseMemoryService, SearchMemoryResponse
    from google.adk.memory.memory_entry import MemoryEntry
    from google.adk.sessions import Session
    from google.adk.tools import ToolContext
    from google.genai.types import Content, Part

MAX_REQUEST_BYTES: Final = 800_000
"""Well below the size of a request, and too few for more than the 10,000 turns that it may have."""
_PRELOADING: Final[ContextVar[ToolContext | None]] = ContextVar("mnemesh_preloading", default=None)


class MnemeshMemoryService(BaseMemoryService):
    """The memory of the client's agent.

    `preload_memory` gets a context of up to `max_tokens`, and any other search up to `limit`
    (1 to 50) memories. While the node is down, runs go on without it, and their writes wait in the
    spool. With `strict` they fail instead.

    ADK's user is the end user. Since every ADK session needs one, `team_user` names the id that
    names no user; such a session acts for the user of the `mnemesh.conversation` or of the run
    around it, if there is one. `visibility`: who finds what is stored; by default only this agent
    for a user, and otherwise its colleagues too.
    """

    def __init__(
        self,
        client: Client | BlockingClient,
        *,
        team_user: str | None = None,
        visibility: Visibility = None,
        limit: int = 10,
        max_tokens: int = CONTEXT_TOKENS,
        strict: bool = False,
    ) -> None:
        self._client = awaitable(client)
        self._team_user = team_user
        self._visibility = visibility
        self._limit = limit
        self._max_tokens = max_tokens
        self._guard = OutageGuard(client, strict=strict)
        _PATCHES.apply(has_users=True)

    async def add_session_to_memory(self, session: Session) -> None:
        """Store the turns of a session that the node does not have yet."""
        has_rewind = any(each.actions.rewind_before_invocation_id for each in session.events)
        key = _key_of(session.app_name, session.id)
        with self._storing(session.user_id) as client:
            await self._add(client, key, session.events, None, as_history=has_rewind)

    async def add_events_to_memory(
        self,
        *,
        app_name: str,
        user_id: str,
        events: Sequence[Event],
        session_id: str | None = None,
        custom_metadata: Mapping[str, object] | None = None,
    ) -> None:
        """Store what was said in any events of a session, with `custom_metadata`.

        Raises Refused with the code `scope_erased` if all of it precedes an erasure of the user,
        except within a run.
        """
        key = _key_of(app_name, session_id)
        with self._storing(user_id) as client:
            await self._add(client, key, events, custom_metadata, as_history=False)

    async def _add(
        self,
        client: Client,
        key: str,
        events: Sequence[Event],
        metadata: Mapping[str, object] | None,
        *,
        as_history: bool,
    ) -> None:
        turns = [_turn(event) for event in _without_rewound(events) if not event.partial]
        batches = [*_batches([each for each in turns if each["content"].strip()])]
        fields = {
            "session": key,
            "visibility": self._visibility,
            "metadata": metadata,
            "by_time": None if as_history else True,
        }
        for batch in batches:
            write = new_write(
                owner_of(client),
                "append_turns",
                {**fields, "messages": batch},
                began_at=start_of_run(),
            )
            try:
                await self._guard.astore(write, client, f"a part of the session {key!r}")
            except Refused as error:
                # A batch from before an erasure is refused, but new turns may follow it.
                if error.code != "scope_erased" or batch is batches[-1]:
                    raise

    async def add_memory(
        self,
        *,
        app_name: str,
        user_id: str,
        memories: Sequence[MemoryEntry],
        custom_metadata: Mapping[str, object] | None = None,
    ) -> None:
        """Store the texts of some entries as notes."""
        with self._storing(user_id) as client:
            for number, entry in enumerate(memories, 1):
                fields = {
                    "content": _text(entry.content),
                    "who": entry.author,
                    "created_at": _moment(entry.timestamp),
                    "metadata": {**(custom_metadata or {}), **entry.custom_metadata},
                    "visibility": self._visibility,
                }
                write = new_write(owner_of(client), "remember", fields, began_at=start_of_run())
                await self._guard.astore(write, client, f"entry {number} of {len(memories)}")

    async def search_memory(
        self, *, app_name: str, user_id: str, query: str
    ) -> SearchMemoryResponse:
        """The user's memories and the general ones, also those of colleagues; best first.

        For `preload_memory`, the only entry is the text of a context.
        """
        text = query_of(query)
        if not text:
            return SearchMemoryResponse()
        if (preloading := _PRELOADING.get()) is not None:
            with noting_errors(), self._acting("read", user_id) as client:
                return await self._context(client, text, preloading)
        with self._acting("read", user_id) as client:
            recall = partial(client.recall, text, limit=self._limit)
            answer = await self._guard.acall(
                owner_of(client), recall, "no memories were recalled for a search"
            )
        return SearchMemoryResponse(memories=[*map(_entry, answer.hits)] if answer else [])

    async def _context(self, client: Client, query: str, run: ToolContext) -> SearchMemoryResponse:
        key = _key_of(run.session.app_name, run.session.id)
        context = partial(
            client.context,
            query,
            self._max_tokens,
            session=key,
            own_turns=not _has_whole_history(run),
        )
        found = await self._guard.acall(
            owner_of(client), context, f"no context was recalled for the session {key!r}"
        )
        if found is None or not found.text:
            return SearchMemoryResponse()
        entry = MemoryEntry(content=Content(parts=[Part(text=found.text)]))
        return SearchMemoryResponse(memories=[entry])

    async def delete_memory(
        self, *, app_name: str, user_id: str, memory_id: str | None = None
    ) -> None:
        """Forget a memory on every node, by the id that a search has returned."""
        if memory_id:
            with self._acting("change", user_id) as client:
                await client.api.forget(id=memory_id)

    @contextmanager
    def _storing(self, user_id: str) -> Iterator[Client]:
        with self._acting("store", user_id) as client, dropping_if_erased(client, start_of_run()):
            yield client

    def _acting(self, use: Use, user_id: str) -> AbstractContextManager[Client]:
        return acting(self._client, use, None if user_id == self._team_user else user_id)


def _key_of(app_name: str, session_id: str | None) -> str:
    return session_key(f"{app_name}/{session_id or ''}")


def _has_whole_history(run: ToolContext) -> bool:
    """Whether the prompt has the session's earlier turns anyway."""
    events = run.session.events
    if getattr(_agent_of(run), "include_contents", None) != "default":
        return False
    if getattr(run.run_config, "get_session_config", None) is not None:
        return False  # which loads only the latest events
    if any(each.actions.compaction for each in events):
        return False
    # Without earlier events, stored turns are those of a session that a restart has lost.
    return any(each.invocation_id != run.invocation_id for each in events)


def _agent_of(run: ToolContext) -> object:
    if hasattr(run, "get_invocation_context"):
        return run.get_invocation_context().agent
    if hasattr(run, "_invocation_context"):  # version 1 has only this name
        return run._invocation_context.agent
    _PATCHES.warn("does not tell which agent is running", "a prompt may have some turns twice")
    return None


def _without_rewound(events: Sequence[Event]) -> list[Event]:
    """A rewind takes back an invocation and all that followed it. It can be taken back itself."""
    starts: dict[str, int] = {}
    for index, event in enumerate(events):
        starts.setdefault(event.invocation_id, index)
    kept: list[Event] = []
    end = len(events)
    for index, event in reversed([*enumerate(events)]):
        if index >= end:
            continue
        if rewound := event.actions.rewind_before_invocation_id:
            end = starts.get(rewound, index)
        else:
            kept.append(event)
    return kept[::-1]


def _text(content: Content | None) -> str:
    """The words of all parts, with a space between two that would otherwise run together."""
    joined = ""
    for part in (content and content.parts) or ():
        if part.text and not part.thought:
            is_apart = not joined or joined[-1].isspace() or part.text[0].isspace()
            joined += part.text if is_apart else f" {part.text}"
    return joined


def _turn(event: Event) -> dict[str, str]:
    role = "user" if event.author == "user" else "assistant"
    transcription = event.input_transcription or event.output_transcription  # of a live session
    text = _text(event.content) or (transcription and transcription.text) or ""
    said_at = datetime.fromtimestamp(event.timestamp, UTC)
    return {**turn_of(role, text, event.author or role), "created_at": said_at.isoformat()}


def _batches(turns: Sequence[dict[str, str]]) -> Iterator[list[Any]]:
    """Consecutive turns that fit one request."""
    batch: list[dict[str, str]] = []
    batch_bytes = 0
    for turn in turns:
        turn_bytes = len(json.dumps(turn))
        if batch and batch_bytes + turn_bytes > MAX_REQUEST_BYTES:
            yield batch
            batch = []
            batch_bytes = 0
        batch.append(turn)
        batch_bytes += turn_bytes
    if batch:
        yield batch


def _moment(timestamp: str | None) -> datetime | None:
    """ADK writes local times without a time zone."""
    return datetime.fromisoformat(timestamp).astimezone() if timestamp else None


def _entry(hit: Hit) -> MemoryEntry:
    speaker = None if hit.source_type == "ontology" else hit.who  # a claim is not in their words
    return MemoryEntry(
        id=hit.id,
        content=Content(parts=[Part(text=hit.content)]),
        author=speaker or hit.agent_name or hit.agent,
        timestamp=hit.created_at.isoformat(timespec="seconds"),
        custom_metadata=hit.metadata,
    )


def _run_of(runner: Any, /, *, user_id: str | None = None, session: Any = None, **_: Any) -> Step:
    service = runner.memory_service
    if not isinstance(service, MnemeshMemoryService):
        return passing_on(None)
    if session is not None:  # which `run_live` takes in place of the ids
        user_id = session.user_id
    return passing_on(service._client.user_id if user_id == service._team_user else user_id)


def _preloading(tool: object, /, *, tool_context: ToolContext, llm_request: Any, **_: Any) -> Step:
    @contextmanager
    def step() -> Iterator[None]:
        if binds_thinking(llm_request.model or ""):
            llm_request.contents = _without_thoughts(llm_request.contents)
        with raising_hidden_errors()(), setting(_PRELOADING, tool_context):
            yield

    return step


def _without_thoughts(contents: Sequence[Content]) -> list[Content]:
    """The next call lacks a preloaded context, so Claude would refuse its earlier thinking."""
    changed = []
    for content in contents:
        if parts := [each for each in content.parts or () if not each.thought]:
            changed.append(content.model_copy(update={"parts": parts}))
    return changed


def _in_callers_context(create_thread: Callable[..., Any], _: None, args: Any, kwargs: Any) -> Any:
    thread = create_thread(*args, **kwargs)
    thread.run = partial(copy_context().run, thread.run)
    return thread


def _patches() -> Iterator[Patch]:
    yield Patch(
        "google.adk.tools.preload_memory_tool:PreloadMemoryTool.process_llm_request",
        enclosing(_preloading),
        loss="a prompt gets hits in place of a context, and ADK hides the errors of that search",
    )
    for name in ("run_async", "run_live"):  # which the other ways to run call
        yield Patch(f"google.adk.runners:Runner.{name}", streaming(_run_of))
    if [*map(int, adk_version.split(".")[:2])] < [2, 10]:
        # There, the thread of the blocking `run` loses the user, and keeps errors to itself.
        yield Patch("google.adk.runners:create_thread", _in_callers_context)
        yield Patch(
            "google.adk.runners:Runner.run",
            streaming(lambda *_, **__: raising_hidden_errors()),
            loss="a blocking run may end without raising UserRequired",
        )


_PATCHES: Final = Patches("google-adk", _patches())
