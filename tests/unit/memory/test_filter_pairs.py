"""Filters of a question to members: they arrive as they were given, or not at all."""

from __future__ import annotations

from datetime import UTC, datetime

import pytest

from node.search.mesh.filter_pairs import read_filters, write_filters
from storage.errors import InvalidInput
from storage.filters import NO_FILTERS, Filters
from storage.metadata import conditions_text
from storage.model import MemoryKind

EVERY = Filters(
    agents=frozenset([bytes(range(16)), bytes(16)]),
    kinds=frozenset([MemoryKind.CELL]),
    types=frozenset(["fact", "note"]),
    tags=frozenset(["ops"]),
    who=frozenset(["Alice"]),
    since=datetime(2026, 8, 1, 12, 30, 1, 5, UTC),
    until=datetime(2026, 9, 1, tzinfo=UTC),
    importance_min=0.3,
    pinned=False,
    scope_label="week 3",
    source_type="file",
    source_id="notes.md",
    sequence="talk",
    metadata=conditions_text({"year": {"$gte": 2024, "$lt": 2026}, "open": True}),
)


@pytest.mark.parametrize("filters", [NO_FILTERS, EVERY])
def test_filters_arrive_as_they_were_given(filters: Filters) -> None:
    assert read_filters(write_filters(filters)) == filters


@pytest.mark.parametrize(
    "pair",
    [
        ("new filter", "x"),
        ("projects", '"AAAAAAAAAAAAAAAAAAAAAA=="'),
        ("kinds", '"thought"'),
        ("agents", '"eA=="'),
        ("types", '"a\\u0000"'),
        ("since", '"2026-08-01T12:00:00"'),
        ("until", "9" * 40),
        ("importance_min", "1e300"),
        ("pinned", "yes"),
        ("metadata", '{"a": {"$regex": "x"}}'),
    ],
)
def test_a_filter_that_is_not_understood_is_refused(pair: tuple[str, str]) -> None:
    with pytest.raises(InvalidInput):
        read_filters([pair])
