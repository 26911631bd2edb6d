"""The export: an agent's or a user's memories, with their history and knowledge graph.

An import reads the lines in one pass, so each follows those that it needs: first the memories
without a source, then those derived from them. A graph needs all memories of its agent and user,
so it is on the last of their lines.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass, replace
from datetime import timedelta
from hashlib import blake2b
from itertools import batched
from typing import Final, NamedTuple, TypeAlias

import msgspec
from msgspec import UNSET

from node.access.tokens import Permission
from node.api.inputs import AllUsers, Input, Name, User
from node.api.operation import Call, operation
from node.api.results import JsonObject, Omittable, Time, encode
from node.api.route import NDJSON, Reply, Route
from node.knowledge import exporting
from node.knowledge.exporting import GraphReader, Leaving, Part
from node.memory import reads
from node.memory.operations.results import RowFields, described_row
from node.services import Services
from node.sessions.operations.exported import ExportedSession, sessions_of
from storage.identity import clock
from storage.model import (
    EPOCH,
    RELATED_FORMAT,
    AgentId,
    AgentProfile,
    Hlc,
    Memory,
    MemoryId,
    MemoryKind,
    Visibility,
    id_text,
    iso_time,
    make_memory_id,
    may_own,
    version_text,
)
from storage.postgres.pool import Tx
from storage.rows.knowledge import hints, related_rows
from storage.rows.knowledge.related import Related
from storage.rows.knowledge.related_rows import Graph
from storage.rows.memory import former_ids, memory_lists
from storage.rows.memory.new_memories import SourceState, source_states
from storage.users import UserId

FORMAT: Final = 1
"""The version of the lines of memories."""
LINE_BYTES: Final = 3 << 20
"""Parts fill a line up to this size. A request of the Python clients can have 4 MiB, and one over
HTTP 16 MiB, which leaves room for escaping all that is not ASCII."""
NO_MEMORY: Final = "This line is no memory. It has rows of a knowledge graph or of a history."

Whose: TypeAlias = tuple[AgentId, UserId | None]


@dataclass(slots=True, kw_only=True)
class ExportInput(Input):
    """The agent whose memories are exported."""

    agent_id: Name | None = None
    user_id: User = None
    all_users: AllUsers | None = None


class ExportLine(RowFields):
    """An exported memory. `agent_id` and `project` are ids, since names can be reused.

    A line of the `kind` `related` is no memory. It has `related_parts` for which no memory's line
    has room, or those of an agent or user without memories.
    """

    tags: list[str]
    format: int
    epochs: list[int | None]  # of the agent and the project
    superseded_at: Omittable[Time] = UNSET
    held_from: Omittable[Time] = UNSET  # when its wording came to stand in its place
    dated: Omittable[bool] = UNSET
    source_digest: Omittable[str] = UNSET
    source_visibility: Omittable[str] = UNSET
    session: Omittable[ExportedSession] = UNSET
    hints: Omittable[list[str]] = UNSET
    former_ids: Omittable[list[str]] = UNSET  # of a user's or a corrected memory, before imports
    corrects: Omittable[list[str]] = UNSET  # the memories that it replaces
    corrected_by: Omittable[str] = UNSET  # the colleague's memory that hides it
    related: Omittable[JsonObject] = UNSET  # its history and sources, for an import
    related_parts: Omittable[list[JsonObject]] = UNSET  # the graph, or more of a long history


@operation(
    Permission.RECALL,
    Route("GET", "/api/memory/export", answers=(NDJSON,)),
    rate="recall",
    reach="within",
)
async def export_memories(call: Call, given: ExportInput) -> Reply[ExportLine]:
    """Export the memories of an agent or of one user, with their history and knowledge graph.

    An export is meant to be complete, so `all_users` is on by default for a credential that has
    this permission. For any other it has the general memories.
    """
    may_see_all = Permission.ALL_USERS in call.credential.permissions
    if given.all_users is None and call.user_id is None and may_see_all:
        call = call.for_user(None, all_users=True)
    agent = call.agent(given.agent_id)
    own = agent if agent.user_id is None else agent.for_user(agent.user_id)
    return Reply(stream=_export_lines(call, own), media_type=NDJSON)


async def _export_lines(call: Call, agent: AgentProfile) -> AsyncGenerator[bytes]:
    call.set_database_caller()  # another task streams the response
    context = call.services.index
    viewer = context.agents.viewer(agent)

    async def leaving(tx: Tx, ids: list[MemoryId]) -> list[Memory]:
        rows = await memory_lists.visible_by_ids(tx, ids, viewer, context.now(), superseded=True)
        return [row for row in rows if row.agent_id == agent.id]

    graphs = await context.db.read(related_rows.graphs_of, viewer)
    async with (
        aclosing(reads.export(context, agent)) as pages,
        aclosing(export_lines(call.services, pages, graphs, leaving)) as pieces,
    ):
        async for lines in pieces:
            call.current(agent.id)  # raises when the credential was revoked meanwhile
            yield lines


async def export_lines(
    services: Services,
    pages: AsyncIterator[list[Memory]],
    graphs: Sequence[Graph],
    leaving: Leaving,
) -> AsyncGenerator[bytes]:
    """The lines of an export, some at a time. `leaving` reads memories of `pages` by their ids."""
    db = services.db
    with_graph = {(each.owner.agent_id, each.owner.user_id) for each in graphs}
    held: dict[Whose, MemoryId] = {}  # the latest so far, which may turn out to be the last
    later: list[tuple[Hlc, MemoryId, Whose]] = []  # a source was written before what it has given
    async for page in pages:
        derived = await db.read(related_rows.derived, [row.id for row in page])
        later += [(row.first_hlc, row.id, _whose(row)) for row in page if row.id in derived]
        rows = [row for row in page if row.id not in derived]
        latest = {_whose(row): row.id for row in rows if _whose(row) in with_graph}
        if released := [held[whose] for whose in latest if whose in held]:
            rows = [*await db.read(leaving, released), *rows]
        held |= latest
        if ready := [row for row in rows if row.id != held.get(_whose(row))]:
            yield await encode_with_related(services, ready, leaving)
    waiting = {memory_id: whose for whose, memory_id in held.items()}
    waiting |= {memory_id: whose for _, memory_id, whose in sorted(later)}
    others, endings = plan_endings(waiting, graphs)
    for ids in batched(others, reads.EXPORT_PAGE, strict=False):
        if lines := await encode_by_ids(services, leaving, ids):
            yield lines
    for ending in endings:
        reader = await db.read(GraphReader.open, ending.graphs, leaving)
        step = 0
        while step <= reader.key_count:
            lines, step = await encode_ending(services, leaving, ending.memory_id, reader, step)
            if lines:
                yield lines


def _whose(row: Memory) -> Whose:
    return row.agent_id, row.user_id


class Ending(NamedTuple):
    """The graphs of an agent and user, and the last of their memories, whose line takes them."""

    memory_id: MemoryId | None
    graphs: list[Graph]


def plan_endings(
    waiting: Mapping[MemoryId, Whose], graphs: Iterable[Graph]
) -> tuple[list[MemoryId], list[Ending]]:
    """Choose among the memories that are left, in their order; returns the others first."""
    last = {whose: memory_id for memory_id, whose in waiting.items()}
    endings: dict[Whose, Ending] = {}
    for graph in graphs:
        whose = graph.owner.agent_id, graph.owner.user_id
        endings.setdefault(whose, Ending(last.get(whose), [])).graphs.append(graph)
    chosen = {each.memory_id for each in endings.values()}
    return [each for each in waiting if each not in chosen], [*endings.values()]


async def encode_ending(
    services: Services, leaving: Leaving, last: MemoryId | None, reader: GraphReader, step: int
) -> tuple[bytes, int]:
    """A line with as much of the graphs as fits, and the next step.

    Step 0 is the memory `last`, and each further one is a key of the reader.
    """
    db = services.db
    rows = await db.read(leaving, [last]) if last is not None and step == 0 else []
    related = await db.read(exporting.of_memories, rows, leaving) if rows else {}
    lines = await _lines_of(services, rows, related) if rows else _Lines(services)
    async with aclosing(reader.parts(db, max(step - 1, 0))) as parts:
        async for number, part in parts:
            if not lines.attach_to_last(part):
                if not lines.is_empty:
                    return lines.encode(), number + 1
                lines.add_without_memory(part)
    return lines.encode(), reader.key_count + 1


async def encode_by_ids(services: Services, leaving: Leaving, ids: Sequence[MemoryId]) -> bytes:
    """The lines for those of the memories that are still there, in the order of `ids`."""
    found = {row.id: row for row in await services.db.read(leaving, [*ids])}
    rows = [found[each] for each in ids if each in found]
    return await encode_with_related(services, rows, leaving) if rows else b""


async def encode_with_related(
    services: Services, rows: Sequence[Memory], leaving: Leaving
) -> bytes:
    """The lines for these memories, with their history and sources."""
    related = await services.db.read(exporting.of_memories, rows, leaving)
    return await encode_export(services, rows, related)


async def encode_export(
    services: Services, rows: Sequence[Memory], related: Mapping[MemoryId, Related]
) -> bytes:
    """The lines for these memories, with their `related` rows."""
    return (await _lines_of(services, rows, related)).encode()


async def _lines_of(
    services: Services, rows: Sequence[Memory], related: Mapping[MemoryId, Related]
) -> _Lines:
    ids = [row.id for row in rows if row.source_id is not None]
    sources = await services.db.read(source_states, ids) if ids else {}
    known = await services.db.read(sessions_of, rows) if ids else {}
    questions = await services.db.read(hints.of_memories, [row.id for row in rows])
    named = [row.id for row in rows if row.user_id is not None or _corrected_by(row)]
    former = await services.db.read(former_ids.of_memories, named) if named else {}
    correcting = [row.id for row in rows if row.corrects]
    dated = await services.db.read(related_rows.dated_claims, correcting) if correcting else set()
    lines = _Lines(services)
    for row in rows:
        line = _export_line(services, row, sources.get(row.id))
        if row.id in dated:  # its place in the graph has that, together with the date
            line.corrects = UNSET
        line.session, line.hints = known.get(row.id, UNSET), questions.get(row.id, UNSET)
        line.former_ids = [*map(id_text, former.get(row.id, ()))] or UNSET
        lines.add(line)
        if row.id in related:
            own, *earlier = exporting.split_history(row, related[row.id])
            line.related = msgspec.to_builtins(own.related)
            for part in earlier:
                if not lines.attach_to_last(part):
                    lines.add_without_memory(part)
    return lines


class _Lines:
    """Lines in their order. The last one takes parts, which must be of its agent and user."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._lines: list[ExportLine] = []
        self._last_bytes: int | None = None  # measured for its first part

    @property
    def is_empty(self) -> bool:
        return not self._lines

    def add(self, line: ExportLine) -> None:
        self._lines.append(line)
        self._last_bytes = None

    def attach_to_last(self, part: Part) -> bool:
        """False if there is no line, or if it has no room."""
        if self.is_empty:
            return False
        line = self._lines[-1]
        fields = _part_fields(part)
        size = (self._last_bytes or len(encode(line))) + len(msgspec.json.encode(fields)) + 1
        if size > LINE_BYTES:
            return False
        line.related_parts = [*(line.related_parts or ()), fields]
        self._last_bytes = size
        return True

    def add_without_memory(self, part: Part) -> None:
        """Its line has the fields of a memory, so that a program can pass on all lines alike."""
        agent_id, project_id, user_id = part.owner
        made_at = EPOCH + timedelta(milliseconds=clock.millis(part.made))
        row = Memory(
            id=_part_id(part),
            kind=MemoryKind.CELL,
            agent_id=agent_id,
            project_id=project_id,
            user_id=user_id,
            content=NO_MEMORY,
            normalized_content=NO_MEMORY,
            content_hash=None,
            type="related",
            visibility=Visibility.PRIVATE,
            created_at=made_at,
            updated_at=made_at,
            origin_node=self._services.local.node_id,
            agent_epoch=part.epochs.agent,
            project_epoch=part.epochs.project,
            hlc=part.made,
        )
        line = _export_line(self._services, row, None)
        line.kind, line.format = "related", RELATED_FORMAT
        line.related_parts = [_part_fields(part)]
        self.add(line)

    def encode(self) -> bytes:
        return b"".join(encode(line) + b"\n" for line in self._lines)


def _part_id(part: Part) -> MemoryId:
    digest = blake2b(msgspec.json.encode(part.related), digest_size=8).digest()
    return make_memory_id(part.owner.agent_id, digest)


def _part_fields(part: Part) -> JsonObject:
    """What an import reads as a `RelatedPart`."""
    project_id = part.owner.project_id
    return {
        "id": id_text(_part_id(part)),
        "project": None if project_id is None else id_text(project_id),
        "epochs": [part.epochs.agent, part.epochs.project],
        "version": version_text(part.made),
        "continued_at": part.continued_at and part.continued_at.isoformat(),
        "rows": msgspec.to_builtins(part.related),
    }


def _export_line(services: Services, row: Memory, source: SourceState | None) -> ExportLine:
    # A correction may still be removed, but an import keeps a `superseded_by` for good.
    corrected_by = _corrected_by(row)
    if corrected_by is not None:
        row = replace(row, superseded_by=None)
    epochs = [row.agent_epoch, row.project_epoch]
    line = described_row(ExportLine, services, row, tags=[*row.tags], format=FORMAT, epochs=epochs)
    line.node = UNSET
    line.agent, line.agent_id = line.agent or line.agent_id, id_text(row.agent_id)
    line.project = None if row.project_id is None else id_text(row.project_id)
    line.superseded_at, line.dated = iso_time(row.superseded_at) or UNSET, row.dated or UNSET
    line.held_from = iso_time(row.held_from) or UNSET
    if row.superseded_by == row.id:  # it was removed from its file, and must stay superseded
        line.superseded_by = line.id
    if source is not None:
        line.source_digest, line.source_visibility = source.digest.hex(), source.visibility.value
    line.corrects = [*map(id_text, row.corrects)] or UNSET
    line.corrected_by = UNSET if corrected_by is None else id_text(corrected_by)
    return line


def _corrected_by(row: Memory) -> MemoryId | None:
    """Its successor if that is a colleague's, also if the mark is for a former id."""
    successor = row.superseded_by
    if successor is None or row.corrected:
        return successor
    return None if may_own(row.agent_id, successor) else successor
