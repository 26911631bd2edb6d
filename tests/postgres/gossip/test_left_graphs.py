"""A graph that an earlier release left on an old home follows the deletions of the new one."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Awaitable, Callable
from functools import partial

import pytest
import trio

from node.knowledge.derivations import GraphDerivations
from node.memory.forget import soft_delete
from storage.model import Visibility
from storage.postgres.pool import Tx
from tests.support.memory import statement
from tests.support.mesh import MeshNode, Town, until
from tests.support.mesh_copies import ROSES, has_none
from tests.support.moved_agents import adopted, moved
from tests.support.tables import tables_with
from tests.support.text_facts import TEXT, derive_facts

pytestmark = pytest.mark.slow

NAMES = "alice|harbour|she moved|orbit"
WAITS = "SELECT EXISTS (SELECT FROM pg_locks WHERE pg_backend_pid() = ANY (pg_blocking_pids(pid)))"
BLOCKS_TOMBSTONES = """
SELECT EXISTS (SELECT FROM pg_locks WHERE locktype = 'advisory' AND objid = 776115 AND granted
               AND pg_backend_pid() = ANY (pg_blocking_pids(pid)))
"""


async def delete_behind_a_lock(node: MeshNode, delete: Callable[[], Awaitable[object]]) -> None:
    """A deletion that waits for the graph has no lock that a tombstone takes after the graph."""
    locked = threading.Event()

    async def as_a_tombstone(tx: Tx) -> None:
        await tx.execute(statement("SELECT FROM graphs FOR UPDATE"))
        locked.set()
        async with asyncio.timeout(60):
            while not await tx.fetchval(statement(WAITS)):  # noqa: ASYNC110
                await asyncio.sleep(0.01)
        await tx.execute(statement("SELECT FROM memories FOR UPDATE NOWAIT"))
        assert not await tx.fetchval(statement(BLOCKS_TOMBSTONES))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(node.db.transact, as_a_tombstone)
        await trio.to_thread.run_sync(locked.wait, 60)
        await delete()


@pytest.mark.parametrize("end", ["forget", "delete", "private", "revoke"])
async def test_a_text_that_leaves_the_old_home_takes_its_part_of_the_graph(
    town: Town, end: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def keep(*_: object) -> None:
        """Leave the graph on the old home, as moves did up to release 0.9."""

    monkeypatch.setattr(GraphDerivations, "drop", keep)
    a, b = [await town.node(name) for name in "ab"]
    writer = await a.agent("writer", ROSES, await town.join("p", a, b))
    await a.linked(b)
    visibility = Visibility.PRIVATE if end == "private" else Visibility.GLOBAL
    text = await a.remember(writer, TEXT, visibility=visibility)
    await derive_facts(a, writer, text)
    adopt = partial(adopted, b, await moved(a, writer, b))
    await (delete_behind_a_lock(a, adopt) if end == "private" else adopt())

    async def has_moved() -> bool:
        return a.local.keys.moving_agent_key(writer.id) is None

    await until(has_moved, "a knows the new home")
    if end == "forget":
        await b.forget(writer, text.id)
    elif end == "delete":
        await delete_behind_a_lock(a, partial(soft_delete, b.context, writer, [text.id]))
    elif end == "revoke":
        await delete_behind_a_lock(a, partial(a.projects.revoke, "p", b.id.hex()))
    await until(partial(has_none, a, text), "a deletes the text")
    assert await tables_with(a, NAMES) == []

    async def has_no_claim() -> bool:
        return "memories" not in await tables_with(a, "lives in bergen")

    await until(has_no_claim, "the claim goes with its text")
