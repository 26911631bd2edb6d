"""Plain words for every tier and level that documents can name."""

from __future__ import annotations

import re

from erasure.offline.glossary import LEVELS, TIERS, tier_lines
from erasure.offline.schema import LEVELS as STATED
from erasure.tier_registry import TierRegistry


def test_every_tier_and_level_has_plain_words() -> None:
    assert set(TierRegistry().treatments("rebuilt")) == set(TIERS)
    assert tuple(LEVELS) == STATED


def test_records_are_listed_with_number_meaning_and_level_within_80_columns() -> None:
    """Found 24 for 3 memories."""
    tiers = {name: {"found": 12_345_678, "level": "L1"} for name in TIERS}
    tiers["pg.memories"] = {"found": 3, "level": "L1"}
    tiers["pg.agents"]["found"] = 0
    lines = tier_lines(tiers)
    assert re.fullmatch(r" +3  memories.*  pg\.memories +L1", lines[0])
    assert len(lines) == len(TIERS) - 1 + 1
    assert max(map(len, lines)) <= 80
    assert lines[-1].startswith("L1: unreachable")
