"""Computes maps (2D or 3D projections of memories) on demand, one at a time, in a subprocess."""

from __future__ import annotations

import json
import logging
import sys
from collections.abc import Sequence
from pathlib import Path
from subprocess import CalledProcessError
from typing import Final

import numpy as np
import trio
from numpy.typing import NDArray

from node.index.context import IndexContext
from node.index.map_cache import MapCache, MapKey, MemoryMap
from storage.errors import MnemeshError, Unavailable
from storage.health import TaskKind
from storage.model import AgentProfile, MemoryId
from storage.rows.memory import memory_lists
from storage.rows.memory.memory_lists import MapLabel

log = logging.getLogger(__name__)

PROGRAM: Final = (sys.executable, "-P", str(Path(__file__).with_name("program.py")))
DEADLINE_S: Final = 300.0
"""Timeout in seconds for one map."""
RETRY_S: Final = 30.0
"""Seconds after a failure in which a map is not tried again."""
MAX_PLACED: Final = 20_000
"""Maximum memories on one map; the newest are chosen."""
READ_AT_ONCE: Final = 1_000
"""Rows read per statement."""
MAX_WAITING: Final = 64
"""Maximum queued maps."""


class MapFailed(Unavailable):
    """The map could not be made; it is tried again 30 s later."""

    code = "map_failed"


class MapMaker:
    """Computes a node's maps. `numba` is UMAP's compilation cache folder; it holds no user data."""

    def __init__(self, context: IndexContext, cache: MapCache, numba: Path) -> None:
        self._context = context
        self._cache = cache
        self._environment = {"NUMBA_CACHE_DIR": str(numba), "PATH": "/usr/bin:/bin"}
        self._waiting: dict[MapKey, AgentProfile] = {}
        self._failed: dict[MapKey, float] = {}
        """When a map failed, by trio's clock."""
        self._due = trio.Event()

    def find(
        self, agent: AgentProfile, dimensions: int, *, first_page: bool, others: bool = False
    ) -> MemoryMap | None:
        """The map of an agent's memories; None while it is being computed. Never blocks.

        `others` adds other agents' memories that it may read. Later pages use the same map as the
        first, even if it is stale. Raises MapFailed, or Unavailable when the queue is full.
        """
        key = MapKey(self._context.agents.viewer(agent), dimensions, others)
        found = self._cache.get(key)
        if found is not None and not (first_page and found.is_stale and found.was_served):
            found.was_served = True
            return found
        if trio.current_time() - self._failed.get(key, -RETRY_S) < RETRY_S:
            raise MapFailed("the map could not be computed; try again in 30 s")
        if key not in self._waiting and len(self._waiting) >= MAX_WAITING:
            raise Unavailable("too many maps are being computed")
        self._waiting[key] = agent
        self._due.set()
        return None

    async def run(self) -> None:
        """Compute the queued maps until cancelled."""
        health = self._context.node.health
        while True:
            await self._due.wait()
            self._due = trio.Event()
            while self._waiting:
                key, agent = next(iter(self._waiting.items()))
                is_kept = True
                try:
                    is_kept = await self._make(key, agent)
                except (MnemeshError, OSError, CalledProcessError, trio.TooSlowError) as error:
                    log.warning("a map of memories failed: %s", error)
                    self._note_failure(key)
                    health.failed(TaskKind.WORKER, "maps", error)
                else:
                    health.succeeded(TaskKind.WORKER, "maps")
                finally:
                    del self._waiting[key]
                if not is_kept:
                    self._waiting[key] = agent  # to the back of the queue

    def _note_failure(self, key: MapKey) -> None:
        now = trio.current_time()
        self._failed = {each: at for each, at in self._failed.items() if now - at < RETRY_S}
        self._failed[key] = now

    async def _make(self, key: MapKey, agent: AgentProfile) -> bool:
        """Make one map; False if one of its memories was removed meanwhile."""
        made = None
        is_kept = False
        self._cache.begin()
        try:
            made = await self._lay_out(agent, key)
        finally:
            is_kept = self._cache.finish(key, made)
        return is_kept

    async def _lay_out(self, agent: AgentProfile, key: MapKey) -> MemoryMap:
        context = self._context
        now = self._context.now()
        dimensions = key.dimensions
        viewer = key.viewer
        model = context.embedder.model_id
        total, ids = await context.db.read(
            memory_lists.map_ids, None if key.others else agent.id, viewer, now, model, MAX_PLACED
        )
        if not ids:
            none = np.zeros((0, 2), np.int32)
            return MemoryMap((), np.zeros((0, dimensions), np.float32), none, "none", 0, now)
        # The sample to fit is chosen by id, which is random, so a new memory changes little.
        order = sorted(range(len(ids)), key=lambda at: ids[at][::-1])
        vectors = np.zeros((len(ids), context.embedder.dimension), np.float32)
        for start in range(0, len(ids), READ_AT_ONCE):
            chosen = order[start : start + READ_AT_ONCE]
            found = await context.db.read(
                memory_lists.vectors_of, [ids[at] for at in chosen], model
            )
            for place, at in enumerate(chosen, start):
                if (vector := found.get(ids[at])) is not None:
                    vectors[place] = vector
        coordinates, edges, method = await self._run_program(vectors, dimensions)
        numbers = np.array(order, np.int32)
        sorted_coordinates = np.empty_like(coordinates)
        sorted_coordinates[numbers] = coordinates
        return MemoryMap(
            tuple(ids), sorted_coordinates, np.sort(numbers[edges], axis=1), method, total, now
        )

    async def _run_program(
        self, vectors: NDArray[np.float32], dimensions: int
    ) -> tuple[NDArray[np.float32], NDArray[np.int32], str]:
        async def run(use_umap: bool) -> bytes:
            head = {"dimensions": dimensions, "width": vectors.shape[1], "umap": use_umap}
            with trio.fail_after(DEADLINE_S):
                done = await trio.run_process(
                    PROGRAM,
                    stdin=json.dumps(head).encode() + b"\n" + vectors.tobytes(),
                    capture_stdout=True,
                    capture_stderr=True,
                    env=self._environment,
                )
            return done.stdout

        try:
            output = await run(use_umap=True)
        except CalledProcessError as error:  # UMAP's compiler can also crash the process
            output = await run(use_umap=False)
            said = error.stderr.decode(errors="replace").strip().rpartition("\n")[2]
            log.warning(
                "UMAP failed, so the map shows principal components; under systemd, UMAP needs "
                "MemoryDenyWriteExecute=no: %s",
                said[:300] or f"exit status {error.returncode}",
            )
        line, _, numbers = output.partition(b"\n")
        answer = json.loads(line)
        size = len(vectors) * dimensions * 4
        coordinates = np.frombuffer(numbers[:size], np.float32).reshape(-1, dimensions)
        # Index pairs of neighbouring memories.
        edges = np.frombuffer(numbers[size:], np.int32).reshape(-1, 2)
        return coordinates, edges, answer["method"]


async def labels_of(
    context: IndexContext, agent: AgentProfile, ids: Sequence[MemoryId]
) -> dict[MemoryId, MapLabel]:
    """The point labels of the memories that the agent may still see."""
    found: dict[MemoryId, MapLabel] = {}
    viewer = context.agents.viewer(agent)
    for start in range(0, len(ids), READ_AT_ONCE):
        chosen = ids[start : start + READ_AT_ONCE]
        found |= await context.db.read(memory_lists.map_labels, chosen, viewer, context.now())
    return found
