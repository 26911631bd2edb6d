"""Delete, forget and recover on real rows, and a peer's tombstone."""

from __future__ import annotations

import uuid
from collections.abc import Awaitable, Callable
from datetime import timedelta
from pathlib import Path

import pytest
import trio

from erasure import tombstone as erasing
from node.memory import forget as ending
from node.memory import reads
from node.memory.agent_removal import RemovedAgent, remove_agent
from storage.errors import InvalidInput, NotFound, StateConflict
from storage.filters import Filters
from storage.identity import clock, records
from storage.identity.records import BadSignature
from storage.model import AgentProfile, Memory
from storage.postgres.pool import Tx
from storage.rows.deletion import tombstones
from storage.rows.mesh import deliveries, outbox
from storage.rows.mesh.outbox import OutboxTopic
from tests.support.memory import World, lit, lost_commit_answer, other_identity
from tests.support.tombstones import PEER, apply, handle, shared, signed_by, tombstone


async def test_a_deleted_memory_is_hidden_but_on_disk(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "gone for now")
    assert await ending.soft_delete(world.context, agent, [memory.id], reason="tidy") == [memory.id]
    assert memory.id not in world.graph
    assert await world.found(agent, "gone for now") == set()
    with pytest.raises(NotFound):
        await reads.get(world.context, agent, memory.id)
    assert await world.value("SELECT count(*) FROM memories WHERE deleted_at IS NOT NULL") == 1
    events = await reads.events(world.context, agent, memory.id)
    assert [(each.event, each.reason) for each in events] == [
        ("created", None),
        ("deleted", "tidy"),
    ]


async def test_a_memory_never_announced_dies_without_a_signed_tombstone(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "only here")
    await ending.forget(world.context, agent, [memory.id])
    assert await world.rows("SELECT memory_id, wire, purged_at IS NULL FROM tombstones") == [
        (memory.id, None, False)
    ]
    assert await world.value("SELECT count(*) FROM outbox") == 0


async def test_forgetting_removes_row_vector_announcement_and_texts(world: World) -> None:
    agent = await world.agent("a1")
    project = await world.project("p1")
    memory = await world.store(agent, "a secret text", project_id=project)
    done = await ending.forget(world.context, agent, [memory.id])
    assert done.gone == (memory.id,)
    for table in ("diffs", "embeddings"):
        assert await world.value(f"SELECT count(*) FROM {table}") == 0
    assert await world.value("SELECT count(*) FROM memories") == 0
    dump = await world.value("SELECT string_agg(h::text, '') FROM memory_history h")
    assert "secret" not in dump
    events = await reads.events(world.context, agent, memory.id)
    assert [each.event for each in events] == ["created", "deleted"]
    assert world.graph.occupants([memory.id]) == set()


async def test_the_reasons_go_with_the_texts(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "the heron has left")
    await ending.soft_delete(world.context, agent, [memory.id], reason="no heron any more")
    await ending.forget(world.context, agent, [memory.id], reason="the heron asked for it")
    events = await reads.events(world.context, agent, memory.id)
    assert [(each.event, each.reason) for each in events] == [
        ("created", None),
        ("deleted", None),
        ("deleted", None),
    ]
    dump = await world.value("SELECT string_agg(h::text, '') FROM memory_history h")
    assert "heron" not in dump


async def test_forgetting_is_idempotent(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "once")
    await ending.forget(world.context, agent, [memory.id])
    again = await ending.forget(world.context, agent, [memory.id])
    assert (again.gone, again.already) == ((), (memory.id,))
    assert await world.value("SELECT count(*) FROM tombstones") == 1
    assert await world.value("SELECT count(*) FROM memory_history WHERE event = 'deleted'") == 1


async def test_one_unknown_id_changes_nothing(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "stays")
    for act in (ending.forget, ending.soft_delete):
        with pytest.raises(NotFound, match="memory not found"):
            await act(world.context, agent, [memory.id, bytes(16)])
    assert await world.found(agent, "stays") == {memory.id}


async def test_another_agents_id_is_as_unknown(world: World) -> None:
    owner, other = await world.agent("a1"), await world.agent("a2")
    memory = await world.store(owner, "mine alone")

    acts: dict[str, Callable[[bytes], Awaitable[object]]] = {
        "get": lambda id: reads.get(world.context, other, id),
        "history": lambda id: reads.events(world.context, other, id),
        "forget": lambda id: ending.forget(world.context, other, [id]),
        "delete": lambda id: ending.soft_delete(world.context, other, [id]),
        "recover": lambda id: ending.recover(world.context, other, id),
    }

    async def refusal(name: str, memory_id: bytes) -> str:
        with pytest.raises(NotFound) as caught:
            await acts[name](memory_id)
        return str(caught.value)

    for name in acts:
        assert await refusal(name, memory.id) == await refusal(name, bytes(16))
    exported = [row async for page in reads.export(world.context, other) for row in page]
    assert exported == []
    assert (await reads.get(world.context, owner, memory.id)) == memory
    await ending.forget(world.context, owner, [memory.id])
    assert await refusal("forget", memory.id) == await refusal("forget", bytes(16))


async def test_the_tombstone_is_durable_before_the_answer(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "gone at once")
    await ending.forget(world.context, agent, [memory.id])
    await world.restart()
    assert memory.id not in world.graph
    assert await world.found(agent, "gone at once") == set()


async def test_a_cancelled_caller_leaves_no_forgotten_resident(world: World) -> None:
    agent = await world.agent("a1")
    for number in range(5):
        memory = await world.store(agent, f"cancelled {number}")
        with trio.CancelScope() as scope:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(ending.forget, world.context, agent, [memory.id])
                await trio.sleep(0.0005 * number)
                scope.cancel()
        live = await world.value(f"SELECT count(*) FROM memories WHERE id = {lit(memory.id)}")
        assert (memory.id in world.graph) == bool(live)


async def test_content_left_under_a_tombstone_is_purged_at_start(world: World) -> None:
    agent = await world.agent("a1")
    left = await world.store(agent, "left behind")
    await world.change(
        "INSERT INTO tombstones (memory_id, agent_handle, hlc, origin_node, home_node, cause,"
        f" recv_seq, created_at) SELECT id, {lit(handle(world, agent.id))}, 1, origin_node,"
        " origin_node, 'forget', nextval('recv_seq'), now() FROM memories"
        f" WHERE id = {lit(left.id)}"
    )
    await world.restart()
    assert await world.found(agent, "left behind") == set()
    gone = await world.db.transact(erasing.finish_unpurged, world.node, 100)
    assert gone == [left.id]
    assert await world.value("SELECT count(*) FROM memories WHERE kind = 'cell'") == 0
    assert await world.db.transact(erasing.finish_unpurged, world.node, 100) == []


async def test_deleting_an_announced_memory_withdraws_it_from_holders(world: World) -> None:
    agent = await world.agent("a1")
    project = await world.project("p1")
    agent = await world.agent("a1", project_id=project)
    memory = await world.store(agent, "travelled", project_id=project)

    async def hold(tx: Tx) -> None:
        await deliveries.put_holder(tx, memory.id, PEER, project, agent.id, state="stored")

    await world.db.transact(hold)
    await ending.soft_delete(world.context, agent, [memory.id])
    ((topic, peer, subject, body),) = await world.rows(
        "SELECT topic, peer, subject, body FROM outbox"
    )
    assert (topic, peer, subject) == ("gossip.revision", PEER, memory.id)
    version = await world.value(f"SELECT hlc FROM memories WHERE id = {lit(memory.id)}")
    assert clock.from_bytes(body) == version > memory.hlc
    ((named, stamp, wire),) = await world.rows("SELECT memory_id, hlc, wire FROM withdrawals")
    assert (named, stamp) == (memory.id, version)
    assert b"travelled" not in wire
    assert await world.value("SELECT count(*) FROM tombstones") == 0
    assert await world.value("SELECT count(*) FROM diffs") == 0


async def test_forgetting_after_a_delete_is_final(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "twice", project_id=await world.project("p1"))
    await ending.soft_delete(world.context, agent, [memory.id])
    done = await ending.forget(world.context, agent, [memory.id])
    assert done.gone == (memory.id,)
    assert await world.value("SELECT count(*) FROM memories") == 0
    assert await world.rows("SELECT wire IS NULL, purged_at IS NULL FROM tombstones") == [
        (False, False)
    ]
    with pytest.raises(NotFound):
        await ending.recover(world.context, agent, memory.id)


async def test_recover_within_its_window(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "comes back")
    with pytest.raises(StateConflict) as live:
        await ending.recover(world.context, agent, memory.id)
    assert live.value.status == "not_deleted"
    await ending.soft_delete(world.context, agent, [memory.id])
    world.pass_time(days=29)
    back = await ending.recover(world.context, agent, memory.id)
    assert back.id == memory.id
    assert memory.id in world.graph
    assert await world.found(agent, "comes back") == {memory.id}
    await ending.soft_delete(world.context, agent, [memory.id])
    world.pass_time(days=31)
    with pytest.raises(StateConflict, match=r"Recover window expired \(30 days\)") as late:
        await ending.recover(world.context, agent, memory.id)
    assert late.value.status == "retention_expired"
    await ending.forget(world.context, agent, [memory.id])
    with pytest.raises(NotFound):
        await ending.recover(world.context, agent, memory.id)


@pytest.mark.parametrize("commits", [True, False])
async def test_the_row_decides_a_recovery_whose_commit_is_unknown(
    world: World, commits: bool
) -> None:
    agent, residency = await world.agent("a1"), world.context.residency
    memory = await world.store(agent, "comes back")
    await ending.soft_delete(world.context, agent, [memory.id])
    with lost_commit_answer(commits=commits):
        await ending.recover(world.context, agent, memory.id)
    await residency.load_wanted(world.db)
    assert await world.found(agent, "comes back") == ({memory.id} if commits else set())
    assert residency.was_removed(memory.id) is not commits


async def test_an_announced_memory_comes_back_under_its_id(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "team text", project_id=await world.project("p1"))
    await ending.soft_delete(world.context, agent, [memory.id])
    back = await ending.recover(world.context, agent, memory.id)
    assert back.id == memory.id
    assert await world.found(agent, "team text") == {memory.id}
    assert await world.rows("SELECT memory_id, kind FROM diffs") == [(memory.id, "revise")]
    events = await reads.events(world.context, agent, memory.id)
    assert [event.event for event in events] == ["created", "deleted", "recovered"]
    assert await world.value("SELECT count(*) FROM embeddings") == 1


async def test_forgetting_a_recovered_memory_leaves_its_text_nowhere(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "unspoken", project_id=await world.project("p1"))
    await ending.soft_delete(world.context, agent, [memory.id])
    back = await ending.recover(world.context, agent, memory.id)
    await ending.forget(world.context, agent, [back.id])
    assert "unspoken" not in await world.value(
        "SELECT string_agg(h::text, '') FROM memory_history h"
    )


async def test_a_text_stored_again_prevents_recovery(world: World) -> None:
    agent = await world.agent("a1")
    old = await world.store(agent, "twin")
    await ending.soft_delete(world.context, agent, [old.id])
    new = await world.store(agent, "twin")
    with pytest.raises(StateConflict) as caught:
        await ending.recover(world.context, agent, old.id)
    assert (caught.value.status, caught.value.live_id) == ("duplicate", new.id)


async def test_an_expired_memory_does_not_come_back(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "brief", expires_at=world.now[0] + timedelta(hours=1))
    await ending.soft_delete(world.context, agent, [memory.id])
    world.pass_time(hours=2)
    with pytest.raises(StateConflict) as caught:
        await ending.recover(world.context, agent, memory.id)
    assert caught.value.status == "expired"


async def test_the_number_of_ids_is_bounded(world: World) -> None:
    agent = await world.agent("a1")
    for act in (ending.forget, ending.soft_delete):
        for ids in ([], [bytes(16)] * 501):
            with pytest.raises(InvalidInput, match="ids: between 1 and 500"):
                await act(world.context, agent, ids)


# A peer's tombstone


async def test_a_peers_tombstone_removes_the_memory_and_is_passed_on(world: World) -> None:
    agent, project, memory = await shared(world)
    holder = bytes([9]) * 16

    async def hold(tx: Tx) -> None:
        for peer in (holder, PEER):
            await deliveries.put_holder(tx, memory.id, peer, project, agent.id, state="stored")

    await world.db.transact(hold)
    wire = signed_by(world, agent, tombstone(world, memory))
    done = await apply(world, wire)
    assert (done.gone, done.enqueued) == ((memory.id,), 1)
    progress = await world.db.read(outbox.progress, OutboxTopic.TOMBSTONE, memory.id)
    assert progress == {holder: "ready"}
    assert await world.value("SELECT count(*) FROM memories") == 0
    assert (await apply(world, wire)).already == (memory.id,)


async def test_a_tombstone_before_its_memory_leaves_its_mark(world: World) -> None:
    agent, _, memory = await shared(world)
    body = tombstone(world, memory, target=bytes([3]) * 16)
    await apply(world, signed_by(world, agent, body))
    standing = await world.db.read(tombstones.get, bytes([3]) * 16)
    assert standing is not None
    assert standing.purged_at is not None


async def test_a_tombstone_of_the_future_does_not_move_the_clock(world: World) -> None:
    agent, _, memory = await shared(world)
    far = clock.to_bytes(clock.from_millis(clock.MAX_MILLIS - 1))
    await apply(world, signed_by(world, agent, tombstone(world, memory, hlc=far)))
    newest = int(await world.value("SELECT max(hlc) FROM tombstones"))
    assert clock.millis(newest) <= world.ms() + clock.DRIFT_MS


async def test_an_agent_cannot_forget_for_another(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.memory.writing.drafts.make_memory_id", lambda *_: uuid.uuid4().bytes)
    _, project, memory = await shared(world)
    thief = await world.agent("thief", project_id=project)
    own_name = tombstone(world, memory, agent=handle(world, thief.id))
    wire = signed_by(world, thief, own_name)
    assert (await apply(world, wire)).void == (wire,)
    others_name = signed_by(world, thief, tombstone(world, memory))
    with pytest.raises(BadSignature):
        await apply(world, others_name)
    assert await world.value("SELECT count(*) FROM memories WHERE kind = 'cell'") == 1
    assert await world.value("SELECT count(*) FROM tombstones") == 0


async def test_the_owner_of_one_project_cannot_forget_in_another(world: World) -> None:
    _, _, memory = await shared(world)
    other = await world.project("p2")
    key = world.node.keys.project(other)
    assert key is not None
    wire = records.sign_record(
        key, records.DOMAIN_TOMBSTONE, tombstone(world, memory, project=other)
    )
    assert (await apply(world, wire)).void == (wire,)
    assert await world.value("SELECT count(*) FROM tombstones") == 0


async def test_the_project_key_may_forget_in_its_project(world: World) -> None:
    _, project, memory = await shared(world)
    key = world.node.keys.project(project)
    assert key is not None
    wire = records.sign_record(key, records.DOMAIN_TOMBSTONE, tombstone(world, memory))
    assert (await apply(world, wire)).gone == (memory.id,)


async def test_a_strangers_signature_counts_for_nothing(world: World, tmp_path: Path) -> None:
    _, _, memory = await shared(world)
    stranger = other_identity(tmp_path / "stranger").node()
    wire = records.sign_record(
        stranger.private_key, records.DOMAIN_TOMBSTONE, tombstone(world, memory)
    )
    with pytest.raises(BadSignature):
        await apply(world, wire)


async def test_a_tombstone_takes_only_its_signers_announcements(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.memory.writing.drafts.make_memory_id", lambda *_: uuid.uuid4().bytes)
    _, project, memory = await shared(world)
    thief = await world.agent("thief", project_id=project)
    await world.change(f"DELETE FROM memories WHERE id = {lit(memory.id)}")
    body = tombstone(world, memory, agent=handle(world, thief.id))
    await apply(world, signed_by(world, thief, body))
    assert await world.value("SELECT count(*) FROM diffs") == 1


# --- holds ----------------------------------------------------------------------------------------

Ending = Callable[[World, AgentProfile, Memory], Awaitable[object]]


async def forgotten(world: World, agent: AgentProfile, memory: Memory) -> object:
    return await ending.forget(world.context, agent, [memory.id])


async def forgotten_by_filter(world: World, agent: AgentProfile, memory: Memory) -> object:
    return await ending.forget_matching(world.context, agent, Filters(types=frozenset({"fact"})))


async def purged_with_its_agent(world: World, agent: AgentProfile, memory: Memory) -> object:
    return await remove_agent(world.context, agent, purge=True)


async def deleted_and_forgotten(world: World, agent: AgentProfile, memory: Memory) -> object:
    await ending.soft_delete(world.context, agent, [memory.id])
    return await ending.forget(world.context, agent, [memory.id])


@pytest.mark.slow
@pytest.mark.parametrize(
    "act",
    [
        forgotten,
        forgotten_by_filter,
        purged_with_its_agent,
        deleted_and_forgotten,
    ],
)
async def test_a_held_memory_keeps_its_row_and_nothing_else(world: World, act: Ending) -> None:
    agent = await world.agent("a1")
    project = await world.project("p1")
    memory = await world.store(agent, "kept for the court", project_id=project)
    await world.change(
        "INSERT INTO erasure_holds (memory_id, ground, placed_by)"
        f" VALUES ({lit(memory.id)}, 'law', 'officer')"
    )
    await act(world, agent, memory)
    row = f"SELECT content, deleted_at IS NOT NULL FROM memories WHERE id = {lit(memory.id)}"
    assert await world.rows(row) == [("kept for the court", True)]
    of_it = f"WHERE memory_id = {lit(memory.id)}"
    for table in ("embeddings", "diffs"):
        assert await world.value(f"SELECT count(*) FROM {table} {of_it}") == 0
    assert await world.rows(f"SELECT purged_at FROM tombstones {of_it}") == [(None,)]
    assert memory.id not in world.graph
    assert await world.db.transact(erasing.finish_unpurged, world.node, 100) == []
    assert len(await world.rows(row)) == 1
    await world.change("UPDATE erasure_holds SET released_at = now()")
    with pytest.raises(NotFound):
        await ending.recover(world.context, agent, memory.id)
    world.pass_time(days=31)
    await world.retention().sweep()
    assert await world.rows(row) == []
    assert await world.value(f"SELECT purged_at IS NOT NULL FROM tombstones {of_it}") is True


async def test_a_held_memory_is_not_counted_as_forgotten(world: World) -> None:
    agent = await world.agent("a1")
    memory, _ = [await world.store(agent, text, tags=("x",)) for text in ("held", "free")]
    await world.change(
        "INSERT INTO erasure_holds (memory_id, ground, placed_by)"
        f" VALUES ({lit(memory.id)}, 'law', 'officer')"
    )
    assert await ending.forget_matching(world.context, agent, Filters(tags=frozenset({"x"}))) == 1
    assert await remove_agent(world.context, agent, purge=True) == RemovedAgent(forgotten=0)


async def test_a_held_memory_is_not_recovered(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "kept for the court")
    await ending.soft_delete(world.context, agent, [memory.id])
    await world.change(
        "INSERT INTO erasure_holds (memory_id, ground, placed_by)"
        f" VALUES ({lit(memory.id)}, 'law', 'officer')"
    )
    with pytest.raises(StateConflict) as caught:
        await ending.recover(world.context, agent, memory.id)
    assert caught.value.status == "held"


async def test_the_history_has_a_deleted_text_as_it_was_given(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "if x:\n    y()")
    await ending.soft_delete(world.context, agent, [memory.id])
    text = await world.value("SELECT old_content FROM memory_history WHERE event = 'deleted'")
    assert text == "if x:\n    y()"


async def test_recover_names_an_expiry_before_retention_has_run(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(
        agent, "for a minute", expires_at=world.now[0] + timedelta(minutes=1)
    )
    world.pass_time(minutes=2)
    with pytest.raises(StateConflict) as refused:
        await ending.recover(world.context, agent, memory.id)
    assert refused.value.status == "expired"
