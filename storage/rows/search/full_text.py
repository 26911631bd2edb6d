"""Full-text search in PostgreSQL, for cold memories while the cold index cannot be used.

A row has the same terms as a resident has in the word index. BM25 ranks ids by the presence of
terms; the caller rescores the texts of the best, so that a score does not depend on whether the
memory is in RAM.
"""

from __future__ import annotations

from collections.abc import Container, Mapping, Sequence
from datetime import datetime
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from storage.filters import NO_FILTERS, Filters, arguments
from storage.model import MemoryId, Viewer
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.local import node_state
from storage.rows.memory import memories
from storage.rows.memory.memories import FoundRow, from_row, viewer_arguments
from storage.text.terms import lexemes

SQL = load("full_text")

PENDING = "rows_without_words"
"""The key in `node_state` of the cursor of `make_old_terms`; a migration sets it."""
OLD_ROWS = 500
"""Rows whose terms are backfilled in one transaction."""

WORD_POOL = 8
"""Full-text candidates whose cosines are compared, per requested hit.

Hundreds of texts with the same word have nearly the same BM25 score, so the cosine decides.
"""


class TextMatches(NamedTuple):
    """Rows, best first, and each term's document frequency, residents included, up to `cap`."""

    rows: Sequence[FoundRow]
    counts: Mapping[str, int]


async def search(
    tx: Tx,
    terms: Mapping[str, float],
    vector: NDArray[np.float32],
    model: str,
    viewer: Viewer,
    now: datetime,
    *,
    limit: int,
    alpha: float = 0.0,
    cap: int = 1_000,
    pool: int = WORD_POOL,
    filters: Filters = NO_FILTERS,
    superseded: bool,
    resident: Container[MemoryId] = (),
) -> TextMatches:
    """The rows that match terms best, without those in `resident`; at most `limit`, best first.

    `terms` maps each term to a weight above 0. Each term contributes at most `cap` rows. Among the
    best `pool` * `limit` candidates, the cosine to `vector` has the weight `alpha`.
    `superseded` includes memories that another memory has replaced. Indexed filters and
    a user's rows are fast only inside a transaction.
    """
    if filters.is_indexed or viewer.user_id is not None:
        await tx.execute(memories.SQL.plan_for_values)
    seen = viewer_arguments(viewer, now, superseded)
    best = await tx.fetch(
        SQL.ranked,
        terms=list(terms),
        weights=list(terms.values()),
        cap=cap,
        limit=limit * pool,
        **arguments(filters),
        **seen,
    )
    counts = dict(zip(terms, best[0]["counts"], strict=True)) if best else {}
    non_resident = [row for row in best if row["id"] not in resident]
    if not non_resident:
        return TextMatches((), counts)
    rows = await tx.fetch(
        SQL.visible_rows,
        ids=[row["id"] for row in non_resident],
        ranks=[row["rank"] for row in non_resident],
        vector=vector,
        model=model,
        alpha=alpha,
        best=best[0]["rank"],
        limit=limit,
        **seen,
    )
    return TextMatches([FoundRow(from_row(row), row["score"], row["rank"]) for row in rows], counts)


async def make_old_terms(tx: Tx) -> int:
    """Backfill the terms of the next rows that were stored before the full-text migration.

    Returns their number, 0 at the end.
    """
    after = await node_state.get(tx, PENDING)
    if not after:
        return 0
    rows = await tx.fetch(SQL.old_rows, after=after, limit=OLD_ROWS)
    await tx.execute(
        SQL.set_words,
        ids=[row["id"] for row in rows],
        words=[lexemes(row["content"]) for row in rows],
    )
    await node_state.put(tx, PENDING, rows[-1]["id"] if rows else b"")
    return len(rows)
