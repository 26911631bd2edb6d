"""Finds what a node has about a person, in all its agents' memories and questions (logged queries).

Deleted, expired and archived memories count too, since the node still has them.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from datetime import datetime

import msgspec
import numpy as np
from numpy.typing import NDArray

from storage.model import AgentId, MemoryId, NodeId, ProjectId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.memory import memories
from storage.text.phone_numbers import pattern_for
from storage.text.terms import any_form_of

SQL = load("data_subjects")
SHOWN_CHARACTERS = 200
"""Characters of a text that a list shows, enough to decide whether it is about the person."""
NEAREST = 50
"""Nearest memories that are returned for each text of `SubjectTraces.near`."""


class SubjectTraces(msgspec.Struct, frozen=True):
    """Search conditions for a person; a memory that matches any of them is found."""

    who: Sequence[str] = ()  # speakers; exact match, case-insensitive
    # Names and words; each matches texts with all its words, and fields such as tags and metadata.
    texts: Sequence[str] = ()
    near: Sequence[tuple[str, NDArray[np.float32]]] = ()  # texts with their vectors
    entities: Sequence[str] = ()  # canonical names of entities in the knowledge graph
    metadata: str | None = None  # conditions of `storage/metadata.py`


class SearchedPart(msgspec.Struct, frozen=True):
    """The part of a node's memories and logged questions that a search covers; None: all."""

    agent: AgentId | None = None
    project: ProjectId | None = None
    home: NodeId | None = None  # only those of the agents hosted by this node
    # Only those in one of these projects; an entry None selects those without a project.
    within: Collection[ProjectId | None] | None = None


@dataclass(frozen=True, slots=True)
class SubjectMatch:
    """A memory or a logged question that may be about the person."""

    id: MemoryId
    agent_id: AgentId
    project_id: ProjectId | None
    origin_node: NodeId | None  # None for a question, which is never replicated
    created_at: datetime
    text: str  # its beginning, or all of it
    reasons: tuple[str, ...]  # why it was found
    # An erasure of any of these takes it along: its sources, or the successor of a user's memory.
    goes_with: tuple[MemoryId, ...] = ()


async def search(
    tx: Tx,
    traces: SubjectTraces,
    model: str,
    part: SearchedPart,
    *,
    after: MemoryId = b"",
    limit: int,
    whole: bool = False,
) -> list[SubjectMatch]:
    """Up to `limit` matches after an id, in id order.

    Texts are cut after 200 characters unless `whole` is set.
    """
    covered = {
        "agent": part.agent,
        "project": part.project,
        "home": part.home,
        "within": None if part.within is None else [one or b"" for one in part.within],
    }
    await tx.execute(memories.SQL.plan_for_values)
    near: list[tuple[MemoryId, str]] = []
    for text, vector in traces.near:
        rows = await tx.fetch(SQL.nearest, vector=vector, model=model, limit=NEAREST, **covered)
        near += [(row["id"], f"near {row['cosine']:.2f}: {text}") for row in rows]
    rows = await tx.fetch(
        SQL.matches,
        who=list(traces.who),
        texts=list(traces.texts),
        queries=[any_form_of(text) for text in traces.texts],
        phones=[pattern_for(text) for text in traces.texts],
        entities=list(traces.entities),
        metadata=traces.metadata,
        near=[memory_id for memory_id, _ in near],
        near_reasons=[reason for _, reason in near],
        after=after,
        limit=limit,
        characters=None if whole else SHOWN_CHARACTERS,
        **covered,
    )
    return [
        SubjectMatch(
            **{**row, "reasons": tuple(row["reasons"]), "goes_with": tuple(row["goes_with"])}
        )
        for row in rows
    ]


async def withdrawn(tx: Tx, ids: Sequence[MemoryId]) -> dict[MemoryId, AgentId]:
    """The agent of each of `ids` whose replica was deleted here because its home withdrew it."""
    return {row["memory_id"]: row["agent_id"] for row in await tx.fetch(SQL.withdrawn, ids=[*ids])}


async def homes(tx: Tx, ids: Sequence[MemoryId]) -> dict[MemoryId, NodeId]:
    """The home node of each of `ids` that is stored here, as an original or a replica."""
    return {row["id"]: row["origin_node"] for row in await tx.fetch(SQL.homes, ids=list(ids))}
