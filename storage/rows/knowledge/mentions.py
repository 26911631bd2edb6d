"""Rows of `memory_entity_mentions`: which memories mention which entities of the knowledge graph.

A memory and its entities have the same agent, user, project and epoch.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from typing import Final

from storage.model import Memory, MemoryId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.knowledge.entity_links import SOURCE_DELETED
from storage.text.entity_names import SEARCHED
from storage.text.terms import all_of

SQL = load("mentions")
MAX_SAME_NAME: Final = 20  # most entities that are linked for one name
MAX_TEXTS: Final = 200
"""Most memories that a new name is linked to; which ones is undefined if there are more."""


async def link_names(tx: Tx, sample: Memory, found: Mapping[MemoryId, Collection[str]]) -> None:
    """Link new memories to the entities whose canonical (normalised) names their texts contain.

    `sample` is one of them; all have its agent, user, project and epochs.
    """
    rows = await tx.fetch(
        SQL.named_entities,
        agent_id=sample.agent_id,
        project_id=sample.project_id,
        user_id=sample.user_id,
        agent_epoch=sample.agent_epoch,
        project_epoch=sample.project_epoch,
        names=list({name for names in found.values() for name in names}),
        most=MAX_SAME_NAME,
    )
    named: defaultdict[str, list[bytes]] = defaultdict(list)
    for row in rows:
        named[row["name"]].append(row["id"])
    links = [
        (memory_id, entity_id)
        for memory_id, names in found.items()
        for name in named.keys() & names
        for entity_id in named[name]
    ]
    if links:
        ids, entities = zip(*links, strict=True)
        await tx.execute(SQL.link, graph=rows[0]["graph_id"], ids=ids, entities=entities)


async def link_texts(tx: Tx, graph: int, named: Sequence[tuple[bytes, str]]) -> None:
    """Link each (entity id, new canonical name) to the memories that contain the name."""
    await tx.execute(
        SQL.link_texts,
        graph=graph,
        entities=[entity_id for entity_id, _ in named],
        names=[name for _, name in named],
        terms=[all_of(name) for _, name in named],
        characters=SEARCHED,
        most=MAX_TEXTS,
    )


async def unlink(tx: Tx, ids: Sequence[MemoryId]) -> list[bytes]:
    """Delete the mentions of memories; returns the entity of each."""
    return [row["entity_id"] for row in await tx.fetch(SQL.unlink, ids=list(ids))]


async def copy(tx: Tx, source: bytes, target: bytes) -> None:
    """Copy the mentions of an entity to the entity that it is merged into."""
    await tx.execute(SQL.copy_links, source=source, target=target)


async def drop_copies(tx: Tx, source: bytes, target: bytes) -> None:
    """Undo `copy`."""
    await tx.execute(SQL.drop_copies, source=source, target=target)


async def drop_orphans(tx: Tx, entities: Collection[bytes]) -> list[bytes]:
    """Delete those of the entities that have nothing but a name left; returns their ids.

    Locks their graphs, so that no writer adds to them meanwhile.
    """
    await tx.execute(SQL.lock_graphs_of, ids=list(entities))
    return [
        row["id"]
        for row in await tx.fetch(
            SQL.drop_unknown, source_deleted=SOURCE_DELETED, ids=list(entities)
        )
    ]
