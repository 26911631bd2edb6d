"""Which short statements contradict or replace each other."""

from __future__ import annotations

import pytest

from storage.text.compare.contradiction import Risk, contradiction_risk, is_likely_supersession

NEGATED, ANTONYM = "negation_mismatch", "antonym_conflict"


@pytest.mark.parametrize(
    "left, right, overlap, reason",
    [
        ("Dark mode is enabled", "Dark mode is disabled", 3, ANTONYM),
        ("User does not like coffee", "User does like coffee", 4, NEGATED),
        ("User doesn't like coffee", "User likes coffee", 2, NEGATED),
        ("Feature on", "Feature off", 1, None),
        ("The flag is true", "The flag is true or false", 4, None),
        ("Deploys always run on Friday", "Deploys never run on Friday", 4, NEGATED),
        ("I hate long meetings", "I love long meetings", 2, None),
        ("the the cat", "the dog", 2, None),
        ("The gate is open", "The gate is not open", 4, NEGATED),
        ("Do not forget the key", "The key is blue", 2, None),
        ("差不多", "多", 0, None),
    ],
)
def test_a_negation_or_an_antonym_sets_similar_texts_apart(
    left: str, right: str, overlap: int, reason: str | None
) -> None:
    assert contradiction_risk(left, right) == Risk(overlap, reason)  # type: ignore[arg-type]


@pytest.mark.parametrize(
    "new, old, is_replaced",
    [
        ("has tried four korean restaurants", "has tried three korean restaurants", True),
        ("project now uses postgres for storage", "project uses sqlite for storage", True),
        ("project uses postgres for storage", "project uses sqlite for storage", False),
        ("team now runs 12 services", "team runs 12 services", True),
        ("version 5 is live", "version 3 is live", False),
        ("the build is known to be slow today", "the build is slow today", False),
        ("rent is 950", "rent is 900", True),
        ("The gate is not open", "The gate is open", True),
    ],
)
def test_a_newer_value_replaces_one_that_it_corrects(new: str, old: str, is_replaced: bool) -> None:
    assert is_likely_supersession(new, old) is is_replaced
