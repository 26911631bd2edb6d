"""When a node returns free memory."""

import pytest

from node.process import heap_trim


async def test_the_heap_is_trimmed_twice_after_it_grew(monkeypatch: pytest.MonkeyPatch) -> None:
    faults = 100
    monkeypatch.setattr(heap_trim, "_page_faults", lambda: faults)
    worker = heap_trim.HeapTrim()
    idle = await worker.tick()
    faults += heap_trim.NEW_PAGES
    assert [idle, *[await worker.tick() for _ in range(3)]] == [False, True, True, False]
