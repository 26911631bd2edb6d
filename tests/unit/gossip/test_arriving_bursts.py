"""What repair leaves to a burst, and for how long."""

from __future__ import annotations

from gossip.cores.bursts import GAP_MS, MAX_PAUSE_MS, STALL_MS, ArrivingBursts
from storage.model import make_memory_id

WRITER, OTHER = b"w" * 16, b"o" * 16


def test_all_repair_waits_only_at_the_beginning_of_a_burst():
    bursts = ArrivingBursts()
    assert not bursts.pauses_repair(0)
    for now_ms in range(0, 2 * MAX_PAUSE_MS, 1_000):
        bursts.note(now_ms)
        assert bursts.pauses_repair(now_ms) == (now_ms < MAX_PAUSE_MS)
        assert not bursts.pauses_repair(now_ms + GAP_MS)


def test_only_later_versions_of_the_same_agent_are_expected_until_its_burst_stalls():
    bursts = ArrivingBursts()
    bursts.note(0, [(WRITER, 5), (WRITER, 7)])
    own = make_memory_id(WRITER, bytes(8))
    bursts.drop_stalled(STALL_MS - 1)
    assert bursts.will_bring(own, 8)
    assert not bursts.will_bring(own, 6)
    assert not bursts.will_bring(make_memory_id(OTHER, bytes(8)), 8)

    bursts.note(STALL_MS, [(OTHER, 9)])
    bursts.drop_stalled(STALL_MS)
    assert not bursts.will_bring(own, 8)
