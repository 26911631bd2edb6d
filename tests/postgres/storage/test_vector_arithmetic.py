"""Queries compute with vectors only in ways that every supported processor can run."""

from __future__ import annotations

import re

import numpy as np
import pytest

from storage.postgres.pool import Database
from storage.postgres.queries import SQL_DIR, compile_query, load
from storage.postgres.vector_types import decode_halfvecs

DENSE_ARITHMETIC = re.compile(
    r"<[#=+]>|vector <->|\b(avg|sum)\((\w+\.)?(vector|centroid)\b"
    r"|\b(inner_product|\w+_distance|l2_norm\w*|vector_norm|subvector)\("
)


async def row_of(db: Database, sql: str, **values):
    return await db.read(lambda tx: tx.fetchrow(compile_query("test", sql), **values))


def test_no_query_uses_the_arithmetic_of_pgvector_directly() -> None:
    queries = [query for file in SQL_DIR.glob("*.sql") for query in load(file.stem)]
    assert [query.name for query in queries if DENSE_ARITHMETIC.search(query.text)] == []


@pytest.mark.parametrize(("dimension", "scale"), [(1, 1), (256, 1), (256, 0), (4_000, 1)])
async def test_both_forms_of_the_product_agree(db: Database, dimension: int, scale: int) -> None:
    vectors = np.random.default_rng(0).normal(size=(2, dimension)) / np.sqrt(dimension)
    a, b = vectors.astype(np.float16).astype(np.float32)
    sql = "SELECT dot_product(:a, :b), sparse_dot_product(:a::real[], :b::real[])"
    found = await row_of(db, sql, a=a * scale, b=b)
    assert list(found) == pytest.approx([float(a @ b) * scale] * 2, abs=1e-5)


async def test_concatenated_vectors_are_decoded(db: Database) -> None:
    (encoded,) = await row_of(db, "SELECT halfvec_send('[1, 2, 3]') || halfvec_send('[4, 0, -6]')")
    assert decode_halfvecs(encoded, 2).tolist() == [[1, 2, 3], [4, 0, -6]]
