"""Tombstones in the simulated mesh of `bench gossip`, which runs 1,000 seeds."""

from __future__ import annotations

import pytest

from ops.bench.gossip.tombstones import simulate


@pytest.mark.slow
def test_every_member_gets_each_tombstone_at_most_twice_despite_faults() -> None:
    figures = simulate(range(24))
    assert figures["holders"] > 200
    assert figures["copies_left"] == figures["tombstones_missed"] == 0
    assert figures["left_in_quarantine"] == 0
    assert figures["transfers_per_member_worst_run"] <= 2
    assert figures["unrecorded_holders_found_by_walk"] > 0.25


def test_a_seed_gives_one_run() -> None:
    assert simulate([6, 7]) == simulate([6, 7])
