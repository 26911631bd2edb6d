"""A memory service for Google's Agent Development Kit. Requires `google-adk`.

    runner = Runner(..., memory_service=MnemeshMemoryService(client))

An ADK session is sent as a dated history, so the node stores only the turns that it lacks, and
leaves out those that were forgotten or erased. Two histories under one key would replace each
other, so a session keeps its own id inside a `mnemesh.conversation` too.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime
from typing import Any, Final

from mnemesh.adapters.common import (
    Visibility,
    acting,
    awaitable,
    query_of,
    requires,
    session_key,
    spoken_text,
)
from mnemesh.adapters.runs import pass_on_user
from mnemesh.client import BlockingClient, Client, Hit, Refused

with requires("google-adk"):
    from google.adk.events import Event
    from google.adk.memory.base_memory_service import BaseMemoryService, SearchMemoryResponse
    from google.adk.memory.memory_entry import MemoryEntry
    from google.adk.runners import Runner
    from google.adk.sessions import Session
    from google.genai.types import Content, Part

MAX_REQUEST_BYTES: Final = 800_000
"""Well below the size of a request, and too few for more than the 10,000 turns that it may have."""


class MnemeshMemoryService(BaseMemoryService):
    """The memory of the client's agent; a search returns up to `limit` (1 to 50) memories.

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
    ) -> None:
        self._client = awaitable(client)
        self._team_user = team_user
        self._visibility = visibility
        self._limit = limit

    async def add_session_to_memory(self, session: Session) -> None:
        """Store the turns of a session that the node does not have yet."""
        await self.add_events_to_memory(
            app_name=session.app_name,
            user_id=session.user_id,
            events=session.events,
            session_id=session.id,
        )

    async def add_events_to_memory(
        self,
        *,
        app_name: str,
        user_id: str,
        events: Sequence[Event],
        session_id: str | None = None,
        custom_metadata: Mapping[str, object] | None = None,
    ) -> None:
        """Store what was said in the latest events of a session, with `custom_metadata`.

        Raises Refused with the code `scope_erased` if all of it precedes an erasure of the user.
        """
        client = self._client_of(user_id)
        key = session_key(f"{app_name}/{session_id or ''}")
        turns = [_turn(event) for event in _without_rewound(events) if not event.partial]
        batches = [*_batches([each for each in turns if each["content"].strip()])]
        for batch in batches:
            try:
                await client.api.append_turns(
                    session=key,
                    messages=batch,
                    visibility=self._visibility,
                    metadata=custom_metadata,
                )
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
        for entry in memories:
            await self._client_of(user_id).remember(
                _text(entry.content),
                who=entry.author,
                created_at=_moment(entry.timestamp),
                metadata={**(custom_metadata or {}), **entry.custom_metadata},
                visibility=self._visibility,
            )

    async def search_memory(
        self, *, app_name: str, user_id: str, query: str
    ) -> SearchMemoryResponse:
        """The user's memories and the general ones, also those of colleagues; best first."""
        text = query_of(query)
        if not text:
            return SearchMemoryResponse()
        answer = await self._client_of(user_id).recall(text, limit=self._limit)
        return SearchMemoryResponse(memories=[_entry(hit) for hit in answer.hits])

    async def delete_memory(
        self, *, app_name: str, user_id: str, memory_id: str | None = None
    ) -> None:
        """Forget a memory on every node, by the id that a search has returned."""
        if memory_id:
            await self._client_of(user_id).api.forget(id=memory_id)

    def _client_of(self, user_id: str) -> Client:
        return acting(self._client, None if user_id == self._team_user else user_id)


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
    parts = content.parts if content and content.parts else []
    return "".join(part.text for part in parts if part.text and not part.thought)


def _turn(event: Event) -> dict[str, str]:
    role = "user" if event.author == "user" else "assistant"
    return {
        "role": role,
        "name": event.author or role,
        "content": spoken_text(_text(event.content), role),
        "created_at": datetime.fromtimestamp(event.timestamp, UTC).isoformat(),
    }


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
    return MemoryEntry(
        id=hit.id,
        content=Content(parts=[Part(text=hit.content)]),
        author=hit.who or hit.agent_name or hit.agent,
        timestamp=hit.created_at.isoformat(timespec="seconds"),
        custom_metadata=hit.metadata,
    )


def _user_of_run(runner: Runner, arguments: Mapping[str, Any]) -> str | None:
    service = runner.memory_service
    if not isinstance(service, MnemeshMemoryService):
        return None
    session = arguments.get("session")  # which `run_live` takes in place of the ids
    user_id: str | None = arguments.get("user_id") if session is None else session.user_id
    return service._client.user_id if user_id == service._team_user else user_id


pass_on_user(Runner, ("run_async", "run_live"), _user_of_run)  # which the other ways to run call
