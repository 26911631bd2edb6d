"""Claims on records, the cursor of diff pulls, and the routing of tombstones."""

from __future__ import annotations

import random

import numpy as np
import trio
import trio.testing

from gossip.cores import tombstone_walk
from gossip.cores.affinity import quantise
from gossip.cores.claims import PATIENCE_MS
from gossip.cores.diff_cursor import FIRST_RETRY_MS, DiffCursor
from gossip.cores.profile import Profile, ProfileEntry
from gossip.cores.tombstone_walk import FANOUT, PATIENCE, Step, Surroundings
from gossip.drivers.links.transfers import Transfers

IDS = [bytes([n]) for n in range(5)]
AXES = np.eye(4, dtype=np.float32)


def mono_ms() -> int:
    return round(trio.current_time() * 1_000)


async def test_links_take_turns(autojump_clock: trio.testing.MockClock) -> None:
    transfers, stored = Transfers(2, mono_ms), set[bytes]()
    fetched: list[bytes] = []

    async def take(ids: list[bytes]) -> None:
        missing = [each for each in ids if each not in stored]
        await trio.sleep(0.1)
        fetched.extend(missing)
        stored.update(missing)

    async with trio.open_nursery() as nursery:
        for peer in (b"a", b"b", b"c"):
            nursery.start_soon(transfers.obtain, peer, IDS, take)
    assert sorted(fetched) == IDS


async def test_a_peer_that_withholds_what_it_listed_delays_it_once(
    autojump_clock: trio.testing.MockClock,
) -> None:
    transfers, taken = Transfers(10, mono_ms), list[bytes]()

    async def stall(ids: list[bytes]) -> None:
        await trio.sleep(1)

    async def withhold(ids: list[bytes]) -> None:
        while True:  # it gives the claim up now and then, and renews it at once
            await transfers.obtain(b"liar", ids, stall)

    async def take(ids: list[bytes]) -> None:
        await trio.lowlevel.checkpoint()
        taken.extend(ids)

    async with trio.open_nursery() as nursery:
        for page in (IDS[:2], IDS[2:]):
            nursery.start_soon(withhold, page)
        await trio.sleep(0.5)
        for page in (IDS[:2], IDS[2:]):
            await transfers.obtain(b"honest", page, take)
        nursery.cancel_scope.cancel()
    assert taken == IDS
    assert mono_ms() <= 500 + PATIENCE_MS + 10


def test_the_mark_stays_before_a_gap_which_is_retried_less_and_less_often() -> None:
    cursor, retries = DiffCursor(), []
    for now in range(0, 40_000, FIRST_RETRY_MS):
        is_retry = cursor.start(10, now) == 10
        assert not cursor.advance(20, now, is_complete=not is_retry)
        retries += [now // FIRST_RETRY_MS] * is_retry
    assert retries == [0, 1, 3, 7, 15, 31]
    assert cursor.start(10, 40_000) == 20
    assert not cursor.advance(30, 40_000, is_complete=False)  # a new gap does not wait as long
    assert cursor.start(10, 40_000 + FIRST_RETRY_MS) == 10
    assert cursor.advance(30, 41_000, is_complete=True)


def test_a_retry_that_is_asked_for_during_a_pull_does_not_hide_its_gap() -> None:
    cursor = DiffCursor()
    assert cursor.start(10, 0) == 10
    assert not cursor.advance(20, 0, is_complete=False)
    cursor.reset()
    assert not cursor.advance(30, 0, is_complete=True)
    assert cursor.start(10, 0) == 10


def node(number: int) -> bytes:
    return bytes([number]) * 16


def key(number: int) -> bytes:
    return bytes([100 + number]) * 16


def surroundings(axes: list[int], members: int | None = None) -> Surroundings:
    """Node 0 and its linked peers, each with one interest."""
    profiles = {
        node(n): Profile(
            node(n), (ProfileEntry(key(n), quantise(AXES[axis]).raw, 0),), 500_000, "m", 1, node(9)
        )
        for n, axis in enumerate(axes)
    }
    return Surroundings(node(0), members or len(axes) - 1, [*profiles][1:], profiles)


def test_the_key_is_the_nearest_interest_of_another_member_that_is_not_being_deleted() -> None:
    around, vector = surroundings([0, 1, 2]), AXES[0] + AXES[1] / 2 + AXES[2] / 4
    assert tombstone_walk.route_keys(around, {b"m": vector}) == {b"m": key(1)}
    assert tombstone_walk.route_keys(around, {key(1): vector}) == {key(1): key(2)}
    assert tombstone_walk.route_keys(surroundings([0]), {b"m": vector}) == {b"m": None}


def test_with_all_members_linked_only_interested_ones_without_a_record_get_it() -> None:
    sends = tombstone_walk.start(surroundings([0, 1, 1, 2]), key(1), {node(1)}, random.Random(1))
    assert sends == [(node(2), Step((key(1),), 0, 0, ()))]


def test_a_hop_spends_no_more_than_it_got_or_than_there_are_members() -> None:
    around = surroundings([1] * 9, members=30)
    for energy in (0, 1, 3, 16, 1_000):
        step = Step((key(1),), energy, 0, (node(2)[:4],))
        sends = tombstone_walk.forward(around, step, node(1), random.Random(energy))
        assert len(sends) == min(FANOUT, energy)
        assert sum(1 + each.energy for _, each in sends) == min(energy, 30)
        assert not {peer for peer, _ in sends} & {node(1), node(2)}


def test_a_walk_with_an_unknown_key_explores_for_two_hops() -> None:
    around, rng = surroundings([0, 1, 2], members=30), random.Random(1)
    ((_, step),) = tombstone_walk.forward(around, Step((key(7),), 9, 0, ()), node(1), rng)
    assert (step.energy, step.explored) == (8, 1)
    assert tombstone_walk.forward(around, Step((key(7),), 9, PATIENCE, ()), node(1), rng) == []
