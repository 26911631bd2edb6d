"""The export: an agent's or a user's memories, with their history and knowledge graph.

An import reads the lines in one pass, so each follows those that it needs: first the memories
without a source, then those derived from them, then the graph.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import timedelta
from hashlib import blake2b
from itertools import batched
from typing import Final

import msgspec
from msgspec import UNSET

from node.access.tokens import Permission
from node.api.inputs import AllUsers, Input, Name, User
from node.api.operation import Call, operation
from node.api.results import JsonObject, Omittable, Time, encode
from node.api.route import NDJSON, Reply, Route
from node.knowledge import exporting
from node.knowledge.exporting import Leaving, Part
from node.memory import reads
from node.memory.operations.results import RowFields, memory_info, stored_fields
from node.services import Services
from node.sessions.operations.exported import ExportedSession, sessions_of
from storage.identity import clock
from storage.model import (
    EPOCH,
    RELATED_FORMAT,
    AgentProfile,
    Hlc,
    Memory,
    MemoryId,
    MemoryKind,
    Visibility,
    id_text,
    make_memory_id,
    may_own,
)
from storage.postgres.pool import Tx
from storage.rows.knowledge import hints, related_rows
from storage.rows.knowledge.related import Related
from storage.rows.knowledge.related_rows import Graph
from storage.rows.memory import former_ids, memory_lists
from storage.rows.memory.new_memories import SourceState, source_states

FORMAT: Final = 1
"""The version of the lines of memories."""


@dataclass(slots=True, kw_only=True)
class ExportInput(Input):
    """The agent whose memories are exported."""

    agent_id: Name | None = None
    user_id: User = None
    all_users: AllUsers | None = None


class ExportLine(RowFields):
    """An exported memory. `agent_id` and `project` are ids, since names can be reused.

    A line of the `kind` `related` is no memory: it has rows of the knowledge graph or of a long
    history, and its `content` only counts them.
    """

    tags: list[str]
    format: int
    epochs: list[int | None]  # of the agent and the project
    superseded_at: Omittable[Time] = UNSET
    dated: Omittable[bool] = UNSET
    source_digest: Omittable[str] = UNSET
    source_visibility: Omittable[str] = UNSET
    session: Omittable[ExportedSession] = UNSET
    hints: Omittable[list[str]] = UNSET
    former_ids: Omittable[list[str]] = UNSET  # of a user's memory, before earlier imports
    corrects: Omittable[list[str]] = UNSET  # the memories that it replaces
    corrected_by: Omittable[str] = UNSET  # the colleague's memory that hides a user's memory
    related: Omittable[JsonObject] = UNSET  # history, sources and graph rows, for an import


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
    async for lines in export_lines(call.services, reads.export(context, agent), graphs, leaving):
        call.current(agent.id)  # raises when the credential was revoked meanwhile
        yield lines


async def export_lines(
    services: Services,
    pages: AsyncIterator[list[Memory]],
    graphs: Sequence[Graph],
    leaving: Leaving,
) -> AsyncIterator[bytes]:
    """The lines of an export, some at a time. `leaving` reads memories of `pages` by their ids."""
    db = services.db
    later: list[tuple[Hlc, MemoryId]] = []  # a source was written before what it has given
    async for rows in pages:
        derived = await db.read(related_rows.derived, [row.id for row in rows])
        later += [(row.first_hlc, row.id) for row in rows if row.id in derived]
        if others := [row for row in rows if row.id not in derived]:
            yield await encode_with_related(services, others, leaving)
    for page in batched(sorted(later), reads.EXPORT_PAGE, strict=False):
        if found := await db.read(leaving, [memory_id for _, memory_id in page]):
            ordered = sorted(found, key=lambda row: (row.first_hlc, row.id))
            yield await encode_with_related(services, ordered, leaving)
    async for part in exporting.graph_parts(db, graphs, leaving):
        yield encode(related_line(services, part)) + b"\n"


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
    ids = [row.id for row in rows if row.source_id is not None]
    sources = await services.db.read(source_states, ids) if ids else {}
    known = await services.db.read(sessions_of, rows) if ids else {}
    questions = await services.db.read(hints.of_memories, [row.id for row in rows])
    of_users = [row.id for row in rows if row.user_id is not None]
    former = await services.db.read(former_ids.of_memories, of_users) if of_users else {}
    correcting = [row.id for row in rows if row.corrects]
    dated = await services.db.read(related_rows.dated_claims, correcting) if correcting else set()
    lines = []
    for row in rows:
        line = _export_line(services, row, sources.get(row.id))
        if row.id in dated:  # its place in the graph has that, together with the date
            line.corrects = UNSET
        line.session, line.hints = known.get(row.id, UNSET), questions.get(row.id, UNSET)
        line.former_ids = [*map(id_text, former.get(row.id, ()))] or UNSET
        lines.append(line)
        if row.id in related:
            first, *others = exporting.split_history(related[row.id])
            line.related = msgspec.to_builtins(first)
            lines += [related_line(services, Part.of(row, each)) for each in others]
    return b"".join(encode(line) + b"\n" for line in lines)


def related_line(services: Services, part: Part) -> ExportLine:
    """It has the fields of a memory, so that a program can pass on all lines alike."""
    agent_id, project_id, user_id = part.owner
    counts = ", ".join(f"{kind}: {len(rows)}" for kind, rows in part.related.kinds().items())
    digest = blake2b(msgspec.json.encode(part.related), digest_size=8).digest()
    made_at = EPOCH + timedelta(milliseconds=clock.millis(part.made))
    row = Memory(
        id=make_memory_id(agent_id, digest),
        kind=MemoryKind.CELL,
        agent_id=agent_id,
        project_id=project_id,
        user_id=user_id,
        content=counts,
        normalized_content=counts,
        content_hash=None,
        type="related",
        visibility=Visibility.PRIVATE,
        created_at=made_at,
        updated_at=made_at,
        origin_node=services.local.node_id,
        agent_epoch=part.epochs.agent,
        project_epoch=part.epochs.project,
        hlc=part.made,
    )
    line = _export_line(services, row, None)
    line.kind, line.format = "related", RELATED_FORMAT
    line.related = msgspec.to_builtins(part.related)
    return line


def _export_line(services: Services, row: Memory, source: SourceState | None) -> ExportLine:
    # A correction may still be removed, but an import keeps a `superseded_by` for good.
    corrected_by = _corrected_by(row)
    if corrected_by is not None:
        since = None if row.user_id is None else row.superseded_at
        row = replace(row, superseded_by=None, superseded_at=since)
    info = memory_info(services, row)
    line = ExportLine(
        **stored_fields(info), format=FORMAT, epochs=[row.agent_epoch, row.project_epoch]
    )
    line.agent, line.agent_id = info.agent or info.agent_id, id_text(row.agent_id)
    line.project = None if row.project_id is None else id_text(row.project_id)
    line.superseded_at, line.dated = info.superseded_at or UNSET, row.dated or UNSET
    if source is not None:
        line.source_digest, line.source_visibility = source.digest.hex(), source.visibility.value
    line.corrects = [*map(id_text, row.corrects)] or UNSET
    if row.user_id is not None:
        line.corrected_by = UNSET if corrected_by is None else id_text(corrected_by)
    return line


def _corrected_by(row: Memory) -> MemoryId | None:
    """Its successor if that is a colleague's, also if the mark is for a former id."""
    successor = row.superseded_by
    if successor is None or row.corrected:
        return successor
    return None if row.user_id is None or may_own(row.agent_id, successor) else successor
