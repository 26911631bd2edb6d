"""What an import of files needs in order to sync them, and to keep their history."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Annotated, Final

from pydantic import Field

from node.access.tokens import Permission
from node.api.inputs import Id, Input, Label, Name, Position, Timestamp, User
from node.api.operation import Call, operation
from node.api.results import Count, Result, Time
from node.api.route import MAX_IMPORT, Route
from node.memory.imports.placements import Placement, place
from node.memory.writing.drafts import MAX_LABEL, digest_parts
from storage.content import check_text
from storage.errors import InvalidInput
from storage.model import MAX_AHEAD, AgentProfile, MemoryId, id_text, iso_time
from storage.postgres.pool import Tx
from storage.rows.memory import imported, memories
from storage.rows.memory.imported import Listed

PAGE_CHARS: Final = 1 << 20
"""A page ends after the text that reaches this many characters."""


@dataclass(slots=True, kw_only=True)
class ListImportedInput(Input):
    """Whose memories are listed, and which."""

    agent_id: Name | None = None
    user_id: User = None
    # Only those whose source id has one of these texts.
    containing: Annotated[list[Label], Field(max_length=100)] = field(default_factory=list)
    past: bool = False  # also the earlier wordings of sections
    commits: bool = False  # also the messages of commits
    # Only the earlier wordings that a deletion of these memories would delete too.
    deleted_with: Annotated[list[Id], Field(max_length=10_000)] | None = None
    after: Id | None = None  # the `next` of the preceding page


class ImportedText(Result):
    """A memory with a source id. `content_digest` stands for the text that its source last gave."""

    id: str
    source_id: str
    source_type: str | None
    content: str
    content_digest: str | None
    type: str
    visibility: str
    source_visibility: str  # as its source gave it
    section: str | None  # its headings
    sequence: str | None
    position: int | None
    created_at: Time
    held_from: Time | None


class ImportedPage(Result):
    """Memories in the order of their ids; `next` is null on the last page."""

    memories: list[ImportedText]
    next: str | None


@operation(
    Permission.RECALL,
    Route("POST", "/api/memory/import/list"),
    rate="recall",
    reach="within",
    reads_only=True,
    removes_nothing=True,
)
async def list_imported(call: Call, given: ListImportedInput) -> ImportedPage:
    """List the memories with a source id of one agent and user, to compare them with the files."""
    agent = call.agent(given.agent_id)
    among = None
    if given.deleted_with is not None:
        among = await call.services.db.read(_earlier_wordings, agent, given.deleted_with)
    rows = await call.services.db.read(
        imported.listed,
        (agent.id, agent.project_id, agent.user_id),
        [check_text(each, "containing") for each in given.containing],
        given.after or b"",
        call.services.index.now(),
        among=among,
        with_past=given.past or among is not None,
        with_commits=given.commits,
    )
    page = []
    chars = 0
    for row in rows:
        page.append(_imported_text(row))
        chars += len(row.content)
        if chars >= PAGE_CHARS:
            break
    has_more = len(page) < len(rows) or len(rows) == imported.PAGE
    return ImportedPage(page, page[-1].id if has_more else None)


async def _earlier_wordings(tx: Tx, agent: AgentProfile, ids: Sequence[MemoryId]) -> list[MemoryId]:
    own = [row for row in await memories.by_ids(tx, ids) if agent.owns(row)]
    return [*{*await imported.earlier_wordings(tx, own)} - {*ids}]


def _imported_text(row: Listed) -> ImportedText:
    digest = digest_parts(row.source_digest).get("content")
    return ImportedText(
        id=id_text(row.id),
        source_id=row.source_id,
        source_type=row.source_type,
        content=row.content,
        content_digest=None if digest is None else digest.hex(),
        type=row.type,
        visibility=row.visibility,
        source_visibility=row.source_visibility,
        section=row.section,
        sequence=row.sequence,
        position=row.position,
        created_at=iso_time(row.created_at),
        held_from=iso_time(row.held_from),
    )


@dataclass(slots=True, kw_only=True)
class PlacedMemory(Input):
    """New values for an imported memory. With `superseded_at` it ends for good."""

    id: Id
    source_id: Annotated[str, Field(min_length=1, max_length=MAX_LABEL)] | None = None
    position: Position | None = None
    created_at: Timestamp = None
    held_from: Timestamp = None  # when its wording came to stand in its place
    superseded_at: Timestamp = None
    superseded_by: Id | None = None  # the next wording of its section, if there is one


@dataclass(slots=True, kw_only=True)
class PlaceImportedInput(Input):
    """Memories that change together, so that they can exchange their source ids."""

    memories: Annotated[list[PlacedMemory], Field(max_length=1_000)]
    agent_id: Name | None = None
    user_id: User = None
    scrub: bool = True  # remove credentials and `<private>` text from those that end


@operation(
    Permission.MODIFY,
    Route("POST", "/api/memory/import/place", max_body=MAX_IMPORT),
    rate="remember",
    reach="within",
    idempotent=True,
)
async def place_imported(call: Call, given: PlaceImportedInput) -> Count:
    """Move the memories of imported sections, or make them earlier wordings; returns how many."""
    context = call.services.writing
    agent = call.agent(given.agent_id)
    placements = []
    for each in given.memories:
        if each.superseded_by is not None and each.superseded_at is None:
            raise InvalidInput("superseded_by needs superseded_at")
        times = (each.created_at, each.held_from, each.superseded_at)
        if any(time is not None and time > context.now() + MAX_AHEAD for time in times):
            raise InvalidInput("a time is more than 24 hours in the future")
        placements.append(
            Placement(each.id, each.source_id, each.position, *times, each.superseded_by)
        )
    owner = agent.id, agent.project_id, agent.user_id
    actor = call.credential.actor
    return Count(await place(context, owner, placements, actor=actor, scrubs=given.scrub))
