"""A traversal (walk) of the knowledge graph: from entities to their claims, at most one hop."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, TypeAlias

import msgspec

from storage.filters import NO_FILTERS, Filters, arguments
from storage.model import MemoryId, Viewer
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.knowledge import graphs
from storage.rows.knowledge.entities import from_record

SQL = load("graph_walk")
MAX_FOCAL: Final = 20
"""Most start entities of a walk; pinned ones (marked to start every walk) are taken first."""
MAX_PROJECTS: Final = 5
"""Most entities of type `project` that are matched by the caller's working directory."""
MAX_CLAIMS: Final = 50
"""The default of `TraversalConfig.max_traversal_paths`."""
MAX_TEXTS: Final = 100
"""Memories that mention an entity and are read as candidates, unless more are to be returned."""
MAX_HINTED: Final = 10
"""Most memories that a walk finds by their hints."""
MIN_HINT_MATCH: Final = 0.4
"""Minimum cosine between the words of a query and of a hint."""
HINT: Final = "hint"
STARTS: Final = ("pinned", "given", "folder", "name", "checkpoint")
"""The reasons for which an entity can be a start entity."""


class TraversalConfig(msgspec.Struct, frozen=True, kw_only=True):
    """The budget of a walk; `knowledge.traversal` in the configuration describes the fields."""

    max_aspects_per_entity: int = 20
    max_attributes_per_aspect: int = 50
    max_branching: int = 4
    max_traversal_paths: int = MAX_CLAIMS
    min_dependency_strength: float = 0.3
    min_confidence: float = 0.5
    timeout: int = 2_000  # milliseconds


class WalkStart(msgspec.Struct, frozen=True):
    """The start of a walk, besides pinned entities; the first field with a match is used."""

    entities: Sequence[bytes] = ()
    """Ids of entities."""
    folders: Sequence[str] = ()
    """Folder names from the caller's working directory, searched for in the names of projects."""
    names: Sequence[str] = ()
    """Canonical names and aliases."""
    filters: Filters = NO_FILTERS
    """For the claims and memories; `as_of` also applies to links."""
    session: str | None = None
    """The key of the viewer's session, whose checkpoint is the last resort."""
    words: Sequence[Sequence[str]] = ()
    """The forms of each word of the query, for hints."""


class Visited(msgspec.Struct, frozen=True):
    """An entity that a walk reached."""

    id: bytes
    name: str
    hop: int
    """Distance from the start entities in links, 0 or 1."""
    start: int
    """For a start entity, the index of its reason in `STARTS`."""


class WalkedClaim(msgspec.Struct, frozen=True):
    """A claim that a walk found, or a memory (`text`) that mentions one of its entities."""

    id: MemoryId
    entity: str
    hop: int
    kind: str
    """`constraint` (a rule), `attribute` (any other claim), `text`, or `hint`.

    A memory that was found by a hint has no entity, and its match as `importance`.
    """
    content: str | None
    """None for a text."""
    importance: float
    path: str
    """Entity, aspect, group (subtopic) and key (name) of a claim; empty for a text."""


Step: TypeAlias = tuple[list[Visited], list[WalkedClaim]]
"""All entities of a walk, and what one step found about some of them."""


async def walk(
    tx: Tx, viewer: Viewer, start: WalkStart, config: TraversalConfig, steps: list[Step]
) -> None:
    """Read the start entities, then their most strongly linked neighbours.

    Each step is appended to `steps` at once, so a caller that stops waiting keeps the first. A step
    has the constraints, which no limit applies to, then attributes and mentioning memories.
    """
    entities, near = await _step(tx, viewer, start, config, 0, [])
    steps.append((entities, near))
    if any(each.hop for each in entities):
        known = [each.id for each in near if each.kind not in ("constraint", HINT)]
        steps.append(await _step(tx, viewer, start, config, 1, known))


async def _step(
    tx: Tx,
    viewer: Viewer,
    start: WalkStart,
    config: TraversalConfig,
    hop: int,
    known: list[MemoryId],
) -> Step:
    rows = await tx.fetch(
        SQL.walk,
        **graphs.viewer_arguments(viewer),
        given=list(start.entities),
        folders=list(start.folders),
        names=list(start.names),
        is_filtered=start.filters != Filters(as_of=start.filters.as_of),
        **arguments(start.filters),
        session=start.session,
        terms=[term for forms in start.words for term in forms],
        term_words=[number for number, forms in enumerate(start.words) for _ in forms],
        words=len(start.words),
        hinted=0 if hop else MAX_HINTED,
        min_match=MIN_HINT_MATCH,
        hop=hop,
        known=known,
        in_folder=MAX_PROJECTS,
        focal=MAX_FOCAL,
        branching=config.max_branching,
        min_strength=config.min_dependency_strength,
        min_confidence=config.min_confidence,
        aspects=config.max_aspects_per_entity,
        per_aspect=config.max_attributes_per_aspect,
        limit=config.max_traversal_paths - len(known),
        texts=max(MAX_TEXTS, config.max_traversal_paths),
    )
    entities = [row for row in rows if row["kind"] == "entity"]
    return (
        [Visited(row["id"], row["entity"], row["hop"], row["start"]) for row in entities],
        [from_record(WalkedClaim, row) for row in rows if row["kind"] != "entity"],
    )
