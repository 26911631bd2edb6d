"""Snapshots, indexes and followers notice a database with another history, and only that."""

from __future__ import annotations

from unittest.mock import AsyncMock

import pytest
import trio

from erasure import requests
from node.admin.doctor.graph_audit import audit_graph
from node.memory import forget
from node.memory.modify import Changes, modify
from node.monitoring.problem_checks import check_problems
from node.readers import active
from node.runtime.failover import StartAgain
from node.services import Services
from storage.errors import Unavailable
from storage.model import AgentProfile, ReadPolicy, Visibility
from storage.rows.local import followers, generations
from tests.support.erasure_nodes import agent as erased_agent
from tests.support.erasure_nodes import request
from tests.support.memory import World
from tests.support.rollbacks import CLUSTER_KEY, Site, as_world, servers, site

__all__ = ["servers", "site"]

pytestmark = pytest.mark.slow

BURN = "DO $$ BEGIN FOR n IN 1..2000 LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$"
PRIVILEGED = """SELECT format('REVOKE EXECUTE ON FUNCTION %s FROM PUBLIC', oid::regprocedure)
FROM pg_proc WHERE proname ~ '^pg_(current_wal|last_wal|walfile|control)'"""


async def save(services: Services) -> None:
    await services.index.cold.tick()
    await services.index.cold.save()
    stamp = await services.workers.snapshots.stamp()
    await trio.to_thread.run_sync(lambda: services.workers.snapshots.write_now(stamp=stamp))


async def texts(world: World, agent: AgentProfile, query: str, *, cold: bool = False) -> set[str]:
    await world.context.residency.load(world.db)
    if cold:
        await world.context.cold.tick()
        world.context.residency.evict([each.id for each in world.graph.residents()])
    answer = await world.recall(agent, query)
    assert answer.degraded == ()
    return {hit.memory.content for hit in answer.hits}


def segments(services: Services) -> set[str]:
    return {each.path.name for each in services.index.cold.index.files}


async def test_a_reader_that_was_stopped_during_a_failover_serves_the_new_state(site: Site) -> None:
    site.key = CLUSTER_KEY
    async with site.node() as edge:
        world = edge.world
        team = await world.project("team")
        ann = await world.agent("ann", project_id=team)
        bob = await world.agent("bob", ReadPolicy.SHARED, project_id=team)
        secret = await world.store(ann, "the secret quagga", project_id=team)
        edited = await world.store(ann, "the old quagga", project_id=team)
        async with site.reader("early") as early:
            await save(early.services)
        behind = site.servers.fall_behind()
        site.sql(BURN)
        async with site.reader() as reader:
            await save(reader.services)
            assert len(await texts(as_world(reader.services), bob, "quagga")) == 2
    site.servers.fail_over(behind)
    site.sql("UPDATE node_lease SET seconds = 0.1")
    async with site.node() as edge:
        context = edge.world.context
        await modify(context, ann, secret.id, Changes(visibility=Visibility.PRIVATE))
        await modify(context, ann, edited.id, Changes(content="the new quagga"))
        site.sql(BURN, BURN)
        for name, source in (("reader", "rows"), ("early", "snapshot")):
            async with site.reader(name) as reader:
                world = as_world(reader.services)
                assert await texts(world, bob, "quagga") == {"the new quagga"}
                assert await texts(world, bob, "new", cold=True) == {"the new quagga"}
                assert reader.services.workers.snapshots.status()["started_from"] == source

        async with site.reader() as reader:
            await edge.world.db.transact(generations.renew)
            with pytest.raises(StartAgain):
                await reader._mirror.advance()


async def test_a_rewound_mirror_reads_only_the_rows_that_no_beat_has_settled(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    site.key = CLUSTER_KEY
    async with site.node() as edge, site.reader() as reader:
        mirror = reader._mirror
        ann = await edge.world.agent("ann")
        await edge.world.store(ann, "the settled quagga")
        await mirror.advance()
        before_beat = mirror.progress
        lost = await edge.world.store(ann, "the lost zebra")
        await mirror.advance()
        mirror.settle(before_beat)
        graph = reader.services.index.residency.graph
        assert lost.id in graph
        # Like a failover, this leaves no record of a deletion.
        site.sql("DELETE FROM memories WHERE content LIKE '%zebra'", "DELETE FROM deleted_memories")
        read_rows = AsyncMock(wraps=mirror._live_rows)
        monkeypatch.setattr(mirror, "_live_rows", read_rows)

        await mirror.rewind()
        await mirror.advance()

        read_rows.assert_awaited_once_with([lost.id])
        assert lost.id not in graph


async def test_a_failover_keeps_the_cold_files_and_finds_rows_whose_edit_it_lost(
    site: Site,
) -> None:
    async with site.node() as edge:
        world = edge.world
        ann = await world.agent("ann")
        edited, *_ = [await world.store(ann, f"quagga word{n}") for n in range(12)]
        await save(world.services)
        files, behind = segments(world.services), site.servers.fall_behind()
        await modify(world.context, ann, edited.id, Changes(content="a zebra"))
        assert await world.context.cold.catch_up()
    site.servers.fail_over(behind)
    (world.services.workspace.ledger / "hlc").unlink()  # the node's own files show nothing
    async with site.node() as edge:
        assert files <= segments(edge.services)
        assert "quagga word0" in await texts(edge.world, ann, "word0", cold=True)
        assert (await audit_graph(edge.world.context)).drift == {}


@pytest.mark.parametrize("is_finished", [True, False], ids=["finished", "unannounced"])
async def test_the_text_of_a_restored_dump_is_found(site: Site, is_finished: bool) -> None:
    async with site.node() as edge:
        world = edge.world
        ann = await world.agent("ann")
        edited = await world.store(ann, "a quagga")
        await save(world.services)
        file = site.dump()
        await modify(world.context, ann, edited.id, Changes(content="a zebra"))
        await world.context.cold.catch_up()
    site.restore(file)
    if is_finished:
        await site.finish_restore()
    else:
        (world.services.workspace.ledger / "hlc").unlink()
    async with site.node() as edge:
        for _ in range(5):  # the restored counter passes the marks of the old files
            await edge.world.db.transact(generations.add_mark)
        assert await texts(edge.world, ann, "quagga", cold=True) == {"a quagga"}
        assert (await audit_graph(edge.world.context)).drift == {}


async def test_a_node_needs_no_function_that_a_managed_server_refuses(site: Site) -> None:
    site.sql(*site.sql(PRIVILEGED))
    async with site.node() as edge:
        world = edge.world
        await active.prepare(world.services)
        ann, bob = await world.agent("ann"), await world.agent("bob")
        _, gone, _ = [await world.store(*x) for x in ((ann, "a quagga"), (ann, "gone"), (bob, "b"))]
        await forget.forget(world.context, ann, [gone.id])
        done = await requests.erase(world.services.erasure, request(erased_agent(bob.id)))
        assert done.certificate
        assert (await world.db.read(followers.position)).lsn is None
        assert await world.db.read(followers.history) == await world.db.read(followers.history)
        assert "database" not in {each.code for each in await check_problems(world.services)}
        await save(world.services)
        files = segments(world.services)
    site.servers.primary.stop()
    site.servers.primary.start()
    async with site.node() as edge:
        assert edge.services.workers.snapshots.status()["started_from"] == "snapshot"
        assert await texts(edge.world, ann, "quagga", cold=True) == {"a quagga"}
        assert segments(edge.services) == files
        with pytest.raises(Unavailable, match="has changed"):
            await edge.services.workers.snapshots.marks.after_reading("an earlier server")
