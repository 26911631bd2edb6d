"""What a node still keeps and reports about a deletion after its peers have confirmed it."""

from __future__ import annotations

from datetime import timedelta
from functools import partial

import pytest

from erasure import driver, requests
from node.memory.forget import soft_delete
from node.memory.modify import Changes, modify
from storage.model import AgentProfile, Scope, ScopeKind, Visibility
from storage.rows.deletion import holdings
from storage.rows.maintenance import retention
from tests.support.erasure_nodes import request
from tests.support.memory import lit
from tests.support.mesh import SLOW_REPAIR, MeshNode, Town, until
from tests.support.mesh_copies import ROSES, WORDS, pair, stored

pytestmark = pytest.mark.slow


async def reports(node: MeshNode, agent: AgentProfile, copies: int) -> bool:
    found = await node.db.read(holdings.copies, agent.id, [])
    return sum(each.stored + each.possible for each in found) == copies


@pytest.mark.parametrize("end", ["forget", "delete", "private"])
async def test_a_copy_is_reported_until_the_peer_confirms_its_deletion(
    town: Town, end: str
) -> None:
    a, b, writer, _ = await pair(town, SLOW_REPAIR)
    ended, kept = [await a.remember(writer, f"{WORDS} {n}") for n in range(2)]
    for memory in (ended, kept):
        await stored(a, memory.id, b.id)
    await b.stop()
    if end == "forget":
        await a.forget(writer, ended.id)
    elif end == "delete":
        await soft_delete(a.context, writer, [ended.id], actor="test")
    else:
        await modify(a.context, writer, ended.id, Changes(visibility=Visibility.PRIVATE))
    assert await reports(a, writer, 2)

    await b.start()
    await until(partial(reports, a, writer, 1), "only the other copy is left")
    assert await b.live() == {kept.id}
    assert [each.state for each in await a.db.read(holdings.holders, ended.id)] == ["purged"]
    if end == "private":
        await modify(a.context, writer, ended.id, Changes(visibility=Visibility.GLOBAL))
        assert await reports(a, writer, 2)


async def test_a_member_that_forwarded_an_erased_copy_collects_its_tombstones(town: Town) -> None:
    a, b, writer, project = await pair(town)
    c = await town.node("c")
    await town.admit("p", a, c)
    await c.agent("florist", ROSES, project)
    await c.linked(a, b)
    for node in (a, b, c):
        await node.tasks.start(driver.run, node.services.erasure)
    other = await a.agent("other", "anything else", project)
    erased, forgotten = await a.remember(writer, WORDS), await a.remember(other, f"{WORDS} too")
    for memory in (erased, forgotten):
        await stored(a, memory.id, b.id)
    await b.change(  # whether b or a reaches c first is up to chance
        "INSERT INTO holders (memory_id, peer_id, project_id, agent_id, state) "
        f"VALUES ({lit(erased.id)}, {lit(c.id)}, {lit(project)}, {lit(writer.id)}, 'stored') "
        "ON CONFLICT (memory_id, peer_id) DO UPDATE SET state = 'stored'"
    )
    await requests.erase(a.services.erasure, request(Scope(ScopeKind.AGENT, writer.id)))
    await until(lambda: b.value("SELECT count(*) FROM erasures WHERE state = 'certified'"), "done")
    assert await b.value("SELECT count(*) FROM erasure_recipients") == 1
    await a.forget(other, forgotten.id)
    await until(partial(b.tombstoned, forgotten.id), "b has the later tombstone")

    async def collected() -> bool:
        later = b.wall() + timedelta(days=120)
        await b.db.transact(retention.collect_tombstones, b.id, later, 1_000)
        return not await b.value("SELECT count(*) FROM tombstones")

    await until(collected, "b collects all tombstones", 20)
