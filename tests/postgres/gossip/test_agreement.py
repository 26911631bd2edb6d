"""Members compare what they hold: after a join, a restore, an upgrade, and daily."""

from __future__ import annotations

from dataclasses import replace

import pytest

from gossip.cores import comparison
from node.admin import restore
from node.memory import forget as ending
from node.memory.modify import Changes, modify
from node.search.degraded import NOT_IN_STEP
from node.search.query import RecallQuery
from node.search.recall import recall
from storage.model import Visibility
from tests.support.ageing import EVERYTHING, QUICK, ROSES, SHIPS
from tests.support.memory import lit
from tests.support.mesh import until

pytestmark = pytest.mark.slow

OLD, NEW, KEY = "the door code is 1111", "the door code is 2222", "the key lies under the mat"


async def found_by(member, query):
    return await recall(member.node.searching, RecallQuery(query=query, agent=member.agent))


async def lose(member, memory_id):
    for table, column in (("diffs", "memory_id"), ("embeddings", "memory_id"), ("memories", "id")):
        await member.node.change(f"DELETE FROM {table} WHERE {column} = {lit(memory_id)}")


async def test_a_late_member_gets_the_old_memories_of_absent_and_departed_authors(
    aged, monkeypatch
):
    monkeypatch.setattr("gossip.drivers.copies.comparison_server.OFFERS_PER_PAGE", 7)
    monkeypatch.setattr("gossip.drivers.copies.comparison_server.SCAN_SIZE", 10)
    server, ann, cy = [await aged.join(name) for name in ("server", "ann", "cy")]
    notes = [f"note number {n}" for n in range(30)]
    await ann.node.remember_many(ann.agent, notes)
    old = await server.write(OLD)
    await cy.holds(OLD, *notes)
    await cy.write(NEW, replaces=(old,))
    await server.holds(OLD, NEW, *notes)
    await aged.revoke(cy)
    await aged.stop(ann)
    await aged.wait(400)

    eve = await aged.join("eve")
    await eve.in_step()

    assert await eve.texts() == {OLD, NEW, *notes}
    assert eve.node.mesh.agreement.with_member(server.node.id) is True
    assert eve.node.mesh.agreement.with_member(ann.node.id) is None


@pytest.mark.parametrize(("keep_all", "is_told"), [(EVERYTHING, True), (0, False)])
async def test_a_restored_member_gets_back_what_its_peers_hold(aged, keep_all, is_told):
    server, ann = await aged.join("server"), await aged.join("ann", ROSES, keep_all)
    edited, hidden = await ann.write(OLD), await ann.write(KEY)
    copied = await server.write(ROSES)
    await ann.holds(OLD, KEY, ROSES)
    image = await aged.image(ann)
    await aged.start(ann)
    later = await ann.write("a later note on invoices")
    await server.write(f"{ROSES} later")
    await modify(ann.node.context, ann.agent, edited, Changes(content=NEW))
    await modify(server.node.context, server.agent, copied, Changes(content=SHIPS))
    await ending.soft_delete(ann.node.context, ann.agent, [hidden])
    lasting = NEW, SHIPS, f"{ROSES} later"
    for each in (server, ann):
        await each.holds(*lasting, "a later note on invoices")

    await aged.roll_back(ann, image)
    await aged.wait(8)
    if is_told:
        await aged.finish_restore(ann)
    await aged.start(ann)
    await ann.in_step()

    assert await ann.texts() == {*lasting, "a later note on invoices"}
    assert KEY not in {hit.memory.content for hit in (await found_by(ann, KEY)).hits}
    assert await ann.node.holders(later) == {server.node.id: "stored"}
    await ann.node.forget(ann.agent, later)
    await modify(ann.node.context, ann.agent, hidden, Changes(visibility=Visibility.GLOBAL))
    await server.holds(*lasting, KEY)
    assert KEY in {hit.memory.content for hit in (await found_by(ann, KEY)).hits}


async def test_the_routine_comparison_finds_one_lost_copy_among_many(aged, monkeypatch):
    monkeypatch.setattr("gossip.drivers.copies.diff_repair.DAY_MS", 1_500)
    monkeypatch.setattr(comparison, "RANGE_SIZE", 4)
    monkeypatch.setattr(comparison, "PAGE_SIZE", 12)
    server, ann = await aged.join("server"), await aged.join("ann")
    notes = [f"note number {n}" for n in range(36)]
    ids = await server.node.remember_many(server.agent, notes)
    await ann.holds(*notes)
    await aged.wait(3)
    for memory_id in (min(ids), max(ids)):
        await lose(ann, memory_id)
        await ann.holds(*notes)

    signed = await server.node.rows("SELECT memory_id FROM diffs")
    assert {row[0] for row in signed} == {min(ids), max(ids)}


async def test_a_second_copy_that_its_holder_has_lost_is_placed_again(aged):
    ann = await aged.join("ann", settings=replace(QUICK, min_copies=1))
    keeper = await aged.join("keeper", SHIPS, keep_all=0)
    await keeper.in_step()
    image = await aged.image(keeper)
    await aged.start(keeper)
    note = await ann.write(KEY)

    async def is_confirmed():
        return await ann.node.holders(note) == {keeper.node.id: "stored"}

    await until(is_confirmed, "the second copy")
    await aged.roll_back(keeper, image)
    await aged.stop(ann)
    await aged.start(ann, keeper)
    await keeper.holds(KEY)


async def test_a_member_that_cannot_get_a_memory_says_so_until_it_has_it(aged, monkeypatch):
    monkeypatch.setattr(comparison, "STUCK_MS", 2_000)
    monkeypatch.setattr(restore, "MEMORIES_S", 0.1)
    server, ann, eve = [await aged.join(name) for name in ("server", "ann", "eve")]
    await eve.in_step()
    await aged.image(eve)
    await ann.write(KEY)
    await server.holds(KEY)
    await aged.stop(ann)
    await server.node.change("DELETE FROM diffs")  # only its author can sign it again
    await aged.finish_restore(eve)
    await aged.start(eve)

    async def restore_check():
        state = await restore.check_restore(eve.node.db, eve.node.services.workspace.ledger)
        return None if state.waits else [state.exit_code]

    await eve.reports("memories_missing")
    assert await until(restore_check, "the deletions") == [2]
    assert eve.node.mesh.lacks_copies(aged.project)
    assert eve.node.mesh.agreement.with_member(server.node.id) is False
    assert (await found_by(eve, KEY)).degraded == (NOT_IN_STEP,)

    await aged.start(ann)

    async def passes():
        return await restore_check() == [0]

    await until(passes, "the end of the restore")
    assert await eve.texts() == {KEY}
    assert NOT_IN_STEP not in (await found_by(eve, KEY)).degraded


async def test_a_returning_member_gets_the_memories_of_one_that_came_and_went_meanwhile(aged):
    server, ann = await aged.join("server"), await aged.join("ann")
    await ann.in_step()
    await aged.stop(ann)
    eve = await aged.join("eve")
    forgotten = await eve.write(OLD)
    await eve.write(KEY)
    await server.holds(OLD, KEY)
    await eve.node.forget(eve.agent, forgotten)
    await server.holds(KEY)
    await aged.stop(eve)

    await aged.start(ann)

    await ann.holds(KEY)
    await aged.acknowledged(server, ann)
