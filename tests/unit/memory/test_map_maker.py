"""Maps wait for each other in a fair order."""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import numpy as np
import pytest
import trio
import trio.testing

from node.index.map_cache import MapCache, MapKey, MemoryMap
from node.memory.maps.maker import RETRY_S, MapMaker
from storage.health import Health
from storage.model import AgentProfile, Viewer

NOTE = bytes(range(16))


async def test_an_agent_that_forgets_all_the_time_holds_up_no_other(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cache = MapCache()
    context: Any = SimpleNamespace(
        node=SimpleNamespace(health=Health()),
        agents=SimpleNamespace(viewer=lambda agent: Viewer(agent.id)),
    )
    maker = MapMaker(context, cache, Path())
    busy, calm = AgentProfile(b"b" * 16, "busy"), AgentProfile(b"c" * 16, "calm")

    async def lay_out(_: MapMaker, agent: AgentProfile, key: MapKey) -> MemoryMap:
        await trio.lowlevel.checkpoint()
        if agent is busy:
            cache.removed([NOTE])
        places, edges = np.zeros((1, key.dimensions), np.float32), np.zeros((0, 2), np.int32)
        return MemoryMap((NOTE,), places, edges, "none", 1, datetime.now(UTC))

    monkeypatch.setattr(MapMaker, "_lay_out", lay_out)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(maker.run)
        assert maker.find(busy, 2, first_page=True) is None
        with trio.fail_after(10):
            while maker.find(calm, 2, first_page=True) is None:
                await trio.lowlevel.checkpoint()
        assert maker.find(busy, 2, first_page=True) is None
        nursery.cancel_scope.cancel()


def test_an_erasure_counts_each_map_of_an_agent() -> None:
    cache, places, edges = MapCache(), np.zeros((1, 2), np.float32), np.zeros((0, 2), np.int32)
    for others in (False, True):
        made = MemoryMap((NOTE,), places, edges, "none", 1, datetime.now(UTC))
        cache.finish(MapKey(Viewer(bytes(16)), 2, others), made)
    assert len(set(cache.holding([NOTE]))) == 2


async def test_a_failure_drops_the_expired_ones(
    monkeypatch: pytest.MonkeyPatch, autojump_clock: trio.testing.MockClock
) -> None:
    context: Any = SimpleNamespace(
        node=SimpleNamespace(health=Health()),
        agents=SimpleNamespace(viewer=lambda agent: Viewer(agent.id)),
    )
    maker = MapMaker(context, MapCache(), Path())

    async def lay_out(*_: object) -> MemoryMap:
        raise OSError

    monkeypatch.setattr(MapMaker, "_lay_out", lay_out)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(maker.run)
        for agent_id in (b"a" * 16, b"b" * 16):
            maker.find(AgentProfile(agent_id, "ann"), 2, first_page=True)
            await trio.sleep(RETRY_S + 1)
        nursery.cancel_scope.cancel()
    assert [key.viewer.agent_id for key in maker._failed] == [b"b" * 16]


@pytest.mark.parametrize(
    ("source", "reason"),
    [
        ("raise PermissionError('cannot allocate executable memory')", "PermissionError"),
        ("import os\ndef UMAP(**options): os.kill(os.getpid(), 9)", "exit status -9"),
    ],
)
@pytest.mark.slow
async def test_a_map_is_drawn_when_umap_is_installed_and_cannot_run(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, source: str, reason: str
) -> None:
    (tmp_path / "umap.py").write_text(source)
    context: Any = None
    maker = MapMaker(context, MapCache(), tmp_path)
    maker._environment["PYTHONPATH"] = str(tmp_path)
    coordinates, _, method = await maker._run_program(np.eye(8, dtype=np.float32), 2)
    assert (coordinates.shape, method) == ((8, 2), "pca")
    assert reason in caplog.text
