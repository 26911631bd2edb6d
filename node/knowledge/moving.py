"""The lines of a move file that have an agent's history and knowledge graph."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import replace
from typing import Annotated, Any, Final

import msgspec

from node.knowledge import exporting
from node.knowledge.exporting import PART_BYTES, GraphReader, Part
from node.knowledge.importing import store_moved
from node.memory.agent_moves import PAGE
from node.memory.context import WriteContext
from storage.errors import InvalidInput
from storage.model import AgentId, AgentProfile, Memory, MemoryId
from storage.postgres.pool import Tx
from storage.rows.deletion import earlier_rows, tombstones
from storage.rows.deletion.earlier_rows import EarlierRow
from storage.rows.deletion.scopes import Epochs
from storage.rows.knowledge import related, related_rows
from storage.rows.knowledge.related import Related
from storage.rows.knowledge.related_rows import Owner
from storage.rows.memory import memories, memory_lists
from storage.rows.memory.moved_state import OwnedRow, Position, Stamp
from storage.user_scope import scopes_of_user
from storage.users import EVERYONE, check_user_id

RELATED: Final = "related"


class MovedRelated(OwnedRow, frozen=True, tag=RELATED):
    """A `Part` in a move file."""

    agent_epoch: Annotated[int, msgspec.Meta(ge=1, lt=2**31)]
    project_epoch: Position
    made: Stamp
    related: Any

    @classmethod
    def of(cls, part: Part) -> MovedRelated:
        _, project_id, user_id = part.owner
        epochs = part.epochs
        return cls(project_id, user_id, epochs.agent, epochs.project, part.made, part.related)


async def leaving_related(
    context: WriteContext, agent: AgentProfile
) -> AsyncIterator[Sequence[MovedRelated]]:
    """The lines of an agent, a page at a time. They must follow its memories."""
    db = context.db
    after = b""
    while ids := await db.read(memory_lists.ids_of_agent, agent.id, PAGE, after=after):
        yield [*map(MovedRelated.of, await db.read(_of_memories, ids))]
        after = ids[-1]
    viewer = context.agents.viewer(replace(agent, users=EVERYONE, confined=False))
    graphs = await db.read(related_rows.graphs_of, viewer)
    for graph in graphs:
        reader = await db.read(GraphReader.open, [graph], _leaving)
        async for _, part in reader.parts(db):
            yield [MovedRelated.of(part)]


async def _leaving(tx: Tx, ids: list[MemoryId]) -> list[Memory]:
    erased = await tombstones.existing(tx, ids)
    return [row for row in await memories.by_ids(tx, ids) if row.id not in erased]


async def _of_memories(tx: Tx, ids: list[MemoryId]) -> list[Part]:
    """The rows of these memories; those of one owner share a part while it is small."""
    rows = await _leaving(tx, ids)
    found = await exporting.of_memories(tx, rows, _leaving, is_move=True)
    parts = []
    last: dict[tuple[Owner, Epochs], tuple[Part, int]] = {}
    for row in sorted(rows, key=lambda each: each.hlc, reverse=True):
        split = exporting.split_history(row, found[row.id]) if row.id in found else []
        for each in (one.related for one in reversed(split)):
            new = Part.of(row, Related())
            part, size = last.get((new.owner, new.epochs), (new, 0))
            if part is new or size > PART_BYTES:
                part, size = new, 0
                parts.append(new)
            part.related.add(each)
            last[new.owner, new.epochs] = part, size + len(msgspec.json.encode(each))
    return parts


async def take_related(
    context: WriteContext, agent_id: AgentId, lines: Sequence[Mapping[str, Any]]
) -> int:
    """Store lines of an agent that moves here; returns the number of invalid ones. Idempotent."""
    parts = [part for line in lines if (part := _read(agent_id, line)) is not None]
    for part in parts:
        rows = part.owner, part.epochs, part.related, _origin(part)
        await context.publisher.commit(store_moved, context, *rows)
    return len(lines) - len(parts)


def _read(agent_id: AgentId, line: Mapping[str, Any]) -> Part | None:
    try:
        row = msgspec.convert(line, MovedRelated)
        if row.user_id is not None:
            check_user_id(row.user_id)
        rows = related.parse(row.related)
    except (msgspec.ValidationError, InvalidInput):
        return None
    owner = Owner(agent_id, row.project_id, row.user_id)
    return Part(owner, Epochs(row.agent_epoch, row.project_epoch), row.made, rows)


def _origin(part: Part) -> EarlierRow:
    owners = earlier_rows.owners(part.owner.agent_id, part.owner.project_id)
    return EarlierRow(
        epochs=list(zip(owners, (part.epochs.agent, part.epochs.project), strict=False)),
        made=part.made,
        scopes=scopes_of_user(*part.owner),
        is_of_member=True,
    )
