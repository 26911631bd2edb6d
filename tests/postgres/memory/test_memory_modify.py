"""Changes of memories: the id stays, the version changes, and peers with a copy get it."""

from __future__ import annotations

from datetime import timedelta
from typing import Any

import numpy as np
import pytest
import trio

from node.memory import forget as ending
from node.memory import modify as modifying
from node.memory import reads
from node.memory.agent_moves import leaving_memories
from node.memory.modify import Changes, VersionConflict
from node.memory.writing.drafts import Draft, prepare
from node.memory.writing.quotas import Usages
from node.memory.writing.remember import check_drafts
from storage.errors import (
    ContentTooLarge,
    InvalidInput,
    NotFound,
    ScopeErased,
    StateConflict,
    Tombstoned,
)
from storage.filters import Filters
from storage.identity import clock, records
from storage.model import (
    AgentProfile,
    Details,
    Hlc,
    Memory,
    MemoryId,
    ReadPolicy,
    Scope,
    ScopeKind,
    Visibility,
)
from storage.postgres.pool import Tx
from storage.rows.memory import memory_lists
from storage.rows.mesh import deliveries
from tests.support.erasure_scopes import erase
from tests.support.memory import World, lit

pytestmark = pytest.mark.postgres

PEER = bytes([7]) * 16


async def modify(
    world: World,
    agent: AgentProfile,
    id: MemoryId,
    if_version: Hlc | None = None,
    **changes: Any,
) -> Memory:
    return await modifying.modify(
        world.context, agent, id, Changes(**changes), if_version=if_version
    )


async def test_a_new_text_is_found_and_the_old_one_is_not(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "the deploy runs on fridays")
    text = "the garden  needs water"
    done = await modify(world, agent, memory.id, content=text)
    assert (done.id, done.content) == (memory.id, text)
    (vector,) = await world.context.embedder.embed(["the garden needs water"])
    resident = world.graph.vector(memory.id)
    assert resident is not None
    np.testing.assert_allclose(resident, vector, atol=2e-3)
    for cold in (False, True):
        if cold:
            world.context.residency.evict([memory.id])
        assert await world.found(agent, "garden") == {memory.id}
        (hit,) = (await world.recall(agent, "deploy fridays")).hits or [None]
        assert hit is None or hit.memory.content == text
        assert hit is None or hit.words == 0


async def test_a_change_survives_a_restart(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "first text", tags=("a",))
    await modify(world, agent, memory.id, content="second text", tags=("b", "c"), pinned=True)
    await world.restart()
    (hit,) = (await world.recall(agent, "second text")).hits
    assert (hit.memory.id, hit.memory.tags) == (memory.id, ("b", "c"))
    assert hit.memory.details == Details(pinned=True)
    row = await reads.get(world.context, agent, memory.id)
    assert (row.content, row.tags, row.updated_by) == ("second text", ("b", "c"), "api")


async def test_the_history_names_the_changed_fields(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "old words")
    await modify(world, agent, memory.id, content="new words", importance=0.75)
    await modify(world, agent, memory.id, pinned=True)
    events = await reads.events(world.context, agent, memory.id)
    assert [(one.event, one.old_content, one.new_content) for one in events] == [
        ("created", None, "old words"),
        ("updated", "old words", "new words"),
        ("updated", None, None),
    ]
    assert events[1].metadata == {"changed": ["content", "importance"]}
    assert events[2].metadata == {"changed": ["pinned"]}


async def test_a_change_that_changes_nothing_leaves_no_trace(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "the same", tags=("a",))
    world.pass_time(hours=1)
    done = await modify(world, agent, memory.id, content="the same", tags=("a",))
    assert done == memory
    assert len(await reads.events(world.context, agent, memory.id)) == 1


async def test_the_text_of_another_live_memory_is_a_conflict(world: World) -> None:
    agent = await world.agent("a1")
    standing = await world.store(agent, "Tea.")
    memory = await world.store(agent, "coffee")
    with pytest.raises(StateConflict) as caught:
        await modify(world, agent, memory.id, content="tea")
    assert (caught.value.status, caught.value.live_id) == ("duplicate", standing.id)
    assert (await reads.get(world.context, agent, memory.id)) == memory
    await ending.soft_delete(world.context, agent, [standing.id])
    done = await modify(world, agent, memory.id, content="tea")
    assert done.content == "tea"


async def test_an_expired_text_makes_room_for_a_change(world: World) -> None:
    agent = await world.agent("a1")
    brief = await world.store(agent, "tea", expires_at=world.now[0] + timedelta(hours=1))
    memory = await world.store(agent, "coffee")
    world.pass_time(hours=2)
    await modify(world, agent, memory.id, content="tea")
    assert await world.value(f"SELECT deleted_at FROM memories WHERE id = {lit(brief.id)}")
    assert brief.id not in world.graph


@pytest.mark.slow
@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({}, "no changes were specified"),
        ({"content": " "}, "content is required"),
        ({"content": "nul \x00"}, "content contains a character that cannot be stored"),
        ({"type": ""}, "type must have 1 to 64 characters"),
        ({"tags": ("",)}, "tags must have 1 to 128 characters"),
        ({"importance": 1.5}, "importance must be between 0 and 1"),
        ({"importance": float("nan")}, "importance must be between 0 and 1"),
    ],
)
async def test_a_change_that_does_not_fit_is_named_and_changes_nothing(
    world: World, changes: dict[str, Any], reason: str
) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "as it was")
    with pytest.raises(InvalidInput) as caught:
        await modify(world, agent, memory.id, **changes)
    assert str(caught.value) == reason
    assert (await reads.get(world.context, agent, memory.id)) == memory


async def test_a_text_above_the_limit_is_refused(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "short")
    with pytest.raises(ContentTooLarge, match="content exceeds 1048576 bytes"):
        await modify(world, agent, memory.id, content="x" * 1_100_000)


async def test_who_may_not_change_it_finds_nothing(world: World) -> None:
    owner, other = await world.agent("a1"), await world.agent("a2")
    memory = await world.store(owner, "mine", expires_at=world.now[0] + timedelta(hours=1))
    for agent, memory_id in ((other, memory.id), (owner, bytes(16))):
        with pytest.raises(NotFound, match="memory not found"):
            await modify(world, agent, memory_id, pinned=True)
    await ending.soft_delete(world.context, owner, [memory.id])
    with pytest.raises(NotFound):
        await modify(world, owner, memory.id, pinned=True)
    await ending.recover(world.context, owner, memory.id)
    world.pass_time(hours=2)
    with pytest.raises(NotFound):
        await modify(world, owner, memory.id, pinned=True)


@pytest.mark.parametrize("by", ["id", "filter"])
async def test_a_superseded_memory_can_be_made_private(world: World, by: str) -> None:
    team = await world.project("team")
    ann, bob = [await world.agent(name, ReadPolicy.SHARED, project_id=team) for name in "ab"]
    old = await world.store(ann, "version one", project_id=team)
    await world.change("UPDATE memories SET superseded_by = id")
    await world.context.residency.refresh(world.db, [old.id])
    assert len((await world.recall(bob, "version one", superseded=True)).hits) == 1

    private = Changes(visibility=Visibility.PRIVATE)
    if by == "id":
        await modifying.modify(world.context, ann, old.id, private)
    else:
        await modifying.modify_matching(
            world.context, ann, Filters(types=frozenset({"fact"})), private
        )

    assert len((await world.recall(bob, "version one", superseded=True)).hits) == 0
    assert len((await world.recall(ann, "version one")).hits) == 0


async def test_a_superseded_memory_names_the_newer_one(world: World) -> None:
    agent = await world.agent("a1")
    old, new = await world.store(agent, "version one"), await world.store(agent, "version two")
    await world.change(
        f"UPDATE memories SET superseded_by = {lit(new.id)} WHERE id = {lit(old.id)}"
    )
    with pytest.raises(StateConflict) as caught:
        await modify(world, agent, old.id, pinned=True)
    assert (caught.value.status, caught.value.live_id) == ("superseded", new.id)


async def test_a_closed_scope_is_not_written(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "of the old epoch")

    async def close(tx: Tx) -> None:
        await world.node.scopes.lock(tx, Scope(ScopeKind.AGENT, agent.id))

    await world.db.transact(close)
    await world.change("UPDATE scopes SET open_epoch = NULL, closed_epoch = 1 WHERE kind = 'agent'")
    with pytest.raises(ScopeErased):
        await modify(world, agent, memory.id, pinned=True)


async def announced(world: World, agent: AgentProfile) -> tuple[MemoryId, bytes]:
    """A memory that a peer stores."""
    project = await world.project("p1")
    memory = await world.store(agent, "the team meets at nine", project_id=project)

    async def hold(tx: Tx) -> None:
        await deliveries.put_holder(tx, memory.id, PEER, project, agent.id, state="stored")

    await world.db.transact(hold)
    return memory.id, project


async def outbox(world: World) -> list[tuple[str, bytes, bytes, bytes]]:
    """Topic, peer, subject and body of the waiting frames."""
    return [tuple(row) for row in await world.rows("SELECT topic, peer, subject, body FROM outbox")]


@pytest.mark.parametrize(
    "changes",
    [
        {"content": "the team meets at ten"},
        {"tags": ("ops",)},
        {"importance": 0.9, "pinned": True},
    ],
)
@pytest.mark.slow
async def test_a_changed_announced_memory_keeps_its_id_and_holders_get_it(
    world: World, changes: dict[str, Any]
) -> None:
    agent = await world.agent("a1")
    memory_id, project = await announced(world, agent)
    done = await modify(world, agent, memory_id, **changes)
    assert done.id == memory_id
    version = clock.to_bytes(done.hlc)
    assert await outbox(world) == [("gossip.revision", PEER, memory_id, version)]
    ((body,),) = await world.rows("SELECT body FROM diffs")
    diff = records.decode_diff(body)
    assert (diff.kind, diff.memory, diff.hlc, diff.project) == (
        "revise",
        memory_id,
        version,
        project,
    )
    assert (diff.content, diff.meta.tags) == (done.content, done.tags)
    assert await world.found(agent, "team meets") == {memory_id}
    assert await world.value("SELECT count(*) FROM tombstones") == 0


@pytest.mark.parametrize("visibility", [Visibility.PRIVATE, Visibility.ARCHIVED])
async def test_a_memory_that_is_shared_no_more_is_withdrawn_and_can_be_shared_again(
    world: World, visibility: Visibility
) -> None:
    agent = await world.agent("a1")
    memory_id, _ = await announced(world, agent)
    hidden = await modify(world, agent, memory_id, visibility=visibility)
    assert hidden.id == memory_id
    ((named, wire),) = await world.rows("SELECT memory_id, wire FROM withdrawals")
    assert named == memory_id
    assert b"the team meets" not in wire
    assert await world.value("SELECT count(*) FROM diffs") == 0
    assert await world.value("SELECT count(*) FROM tombstones") == 0
    assert await world.found(agent, "team meets") == (
        {memory_id} if visibility is Visibility.PRIVATE else set()
    )
    back = await modify(world, agent, memory_id, visibility=Visibility.GLOBAL)
    assert (back.id, back.hlc > hidden.hlc) == (memory_id, True)
    assert await world.rows("SELECT memory_id, kind FROM diffs") == [(memory_id, "revise")]
    version = clock.to_bytes(back.hlc)
    assert await outbox(world) == [("gossip.revision", PEER, memory_id, version)]


async def test_a_private_memory_that_is_shared_is_announced_under_its_id(world: World) -> None:
    agent = await world.agent("a1")
    project = await world.project("p1")
    memory = await world.store(
        agent, "kept to itself", project_id=project, visibility=Visibility.PRIVATE
    )
    done = await modify(world, agent, memory.id, visibility=Visibility.GLOBAL)
    assert done.id == memory.id
    assert await world.rows("SELECT memory_id, kind FROM diffs") == [(memory.id, "add")]


async def test_each_change_has_a_new_version_that_row_graph_and_answer_share(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "as it was")
    done = await modify(world, agent, memory.id, pinned=True)
    assert done.hlc > memory.hlc
    resident = world.graph.get(memory.id)
    assert resident is not None
    assert resident.version == done.hlc
    assert (await reads.get(world.context, agent, memory.id)).hlc == done.hlc
    await ending.soft_delete(world.context, agent, [memory.id])
    back = await ending.recover(world.context, agent, memory.id)
    assert back.hlc > done.hlc


async def test_a_change_of_an_old_version_is_refused_with_the_present_one(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "as it was")
    first = await modify(world, agent, memory.id, if_version=memory.hlc, pinned=True)
    with pytest.raises(VersionConflict) as caught:
        await modify(world, agent, memory.id, if_version=memory.hlc, content="lost")
    assert caught.value.version == first.hlc
    assert await reads.get(world.context, agent, memory.id) == first


async def test_fifty_tasks_that_each_add_a_tag_end_with_fifty_tags(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "a list of guests", tags=("party",))
    async with trio.open_nursery() as nursery:
        for number in range(50):

            async def add(number: int = number) -> None:
                await modify(world, agent, memory.id, add_tags=(f"guest {number}",))

            nursery.start_soon(add)
    row = await reads.get(world.context, agent, memory.id)
    assert set(row.tags) == {"party", *(f"guest {number}" for number in range(50))}


async def test_tags_are_removed_before_others_are_added(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "tagged", tags=("a", "b"))
    done = await modify(world, agent, memory.id, remove_tags=("a", "none"), add_tags=("c", "b"))
    assert done.tags == ("b", "c")
    with pytest.raises(InvalidInput, match="tags excludes add_tags and remove_tags"):
        await modify(world, agent, memory.id, tags=("x",), add_tags=("y",))


@pytest.mark.slow
async def test_a_new_text_is_delivered_again(world: World) -> None:
    project = await world.project("p1")
    writer = await world.agent("a1", project_id=project)
    near = "the harbour opens at dawn"
    reader = await world.agent("a2", ReadPolicy.SHARED, description=near, project_id=project)
    await world.update_recipients()
    memory = await world.store(writer, near, project_id=project)
    await modify(world, writer, memory.id, pinned=True)
    await modify(world, writer, memory.id, content="the harbour opens at dawn today")
    delivered = "SELECT recipient, memory_id FROM deliveries WHERE recipient_kind = 'agent'"
    assert await world.rows(delivered) == [(reader.id, memory.id)] * 2


async def test_the_text_of_a_held_memory_does_not_change(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "kept for the court")
    await world.change(
        "INSERT INTO erasure_holds (memory_id, ground, placed_by)"
        f" VALUES ({lit(memory.id)}, 'law', 'officer')"
    )
    with pytest.raises(StateConflict) as caught:
        await modify(world, agent, memory.id, content="another text")
    assert caught.value.status == "held"
    assert (await modify(world, agent, memory.id, pinned=True)).pinned


async def test_a_memory_that_becomes_global_is_delivered(world: World) -> None:
    writer, reader = await world.agent("a1"), await world.agent("a2")
    project = await world.project("p1")
    await world.agent("a2", ReadPolicy.SHARED, description="kept to itself", project_id=project)
    await world.update_recipients()
    memory = await world.store(
        writer, "kept to itself", project_id=project, visibility=Visibility.PRIVATE
    )
    await modify(world, writer, memory.id, visibility=Visibility.GLOBAL)
    delivered = "SELECT recipient, memory_id FROM deliveries WHERE recipient_kind = 'agent'"
    assert await world.rows(delivered) == [(reader.id, memory.id)]


async def test_changes_at_once_leave_the_graph_as_the_row(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "text number zero")
    async with trio.open_nursery() as nursery:
        for number in range(8):

            async def change(number: int = number) -> None:
                await modify(world, agent, memory.id, content=f"text number {number}x")

            nursery.start_soon(change)
    row = await reads.get(world.context, agent, memory.id)
    resident = world.graph.get(memory.id)
    assert resident is not None
    assert resident.content == row.content


async def test_a_cancelled_change_leaves_graph_and_row_alike(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "text 0")
    for number in range(1, 6):
        with trio.CancelScope() as scope:
            async with trio.open_nursery() as nursery:

                async def change(number: int = number) -> None:
                    await modify(world, agent, memory.id, content=f"text {number}")

                nursery.start_soon(change)
                await trio.sleep(0.0005 * number)
                scope.cancel()
        content = await world.value(f"SELECT content FROM memories WHERE id = {lit(memory.id)}")
        resident = world.graph.get(memory.id)
        assert resident is not None
        assert resident.content == content


async def erased_under_hold(world: World, agent: AgentProfile) -> Memory:
    memory = await world.store(agent, "kept for the court")
    await hold_and_erase(world, memory)
    return memory


async def hold_and_erase(world: World, memory: Memory) -> None:
    await world.change(
        "INSERT INTO erasure_holds (memory_id, ground, placed_by)"
        f" VALUES ({lit(memory.id)}, 'law', 'officer')"
    )
    await erase(world, memory.id)


@pytest.mark.slow
async def test_the_text_of_an_erased_memory_under_a_hold_is_refused(world: World) -> None:
    agent = await world.agent("a1")
    memory = await erased_under_hold(world, agent)
    with pytest.raises(Tombstoned):
        await world.remember(agent, memory.content, tags=("new",))
    draft = Draft(content=memory.content, agent_id=agent.id, project_id=None)
    assert [Tombstoned] == [*map(type, await check_drafts(world.context, [draft], Usages()))]


@pytest.mark.slow
async def test_a_memory_erased_since_it_was_found_is_not_merged_or_archived(world: World) -> None:
    agent = await world.agent("a1")
    memory = await erased_under_hold(world, agent)
    draft = Draft(content=memory.content, agent_id=agent.id, project_id=None, tags=("new",))
    prepared, _ = await prepare(world.context, [draft])
    assert (await modifying.merge(world.context, memory, prepared[0])).merged == ()
    assert await modifying.archive_all(world.context, agent, actor="test") == 0
    assert memory.id not in world.graph


async def test_an_erased_memory_under_a_hold_is_not_moved_counted_or_deleted(world: World) -> None:
    agent = await world.agent("a1")
    memory = await erased_under_hold(world, agent)

    moved = [page async for page in leaving_memories(world.context, agent.id)]
    matching = await world.db.read(memory_lists.matching, agent.id, Filters(), 10, deleted=True)
    await ending.soft_delete(world.context, agent, [memory.id])

    assert (moved, matching) == ([], [])
    assert await world.value("SELECT count(deleted_at) FROM memories") == 0


async def test_the_history_of_an_erased_memory_under_a_hold_has_no_texts(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "kept for the court")
    changes = modifying.Changes(content="changed")
    await modifying.modify(world.context, agent, memory.id, changes, actor="test")
    await hold_and_erase(world, memory)

    events = await reads.events(world.context, agent, memory.id)

    assert {(each.old_content, each.new_content) for each in events} == {(None, None)}
    assert await world.value("SELECT max(old_content) FROM memory_history") == memory.content


async def test_a_new_version_of_a_superseded_memory_is_announced(world: World) -> None:
    agent = await world.agent("a1")
    memory_id, _ = await announced(world, agent)
    await world.change(f"UPDATE memories SET superseded_by = id WHERE id = {lit(memory_id)}")
    await world.change("DELETE FROM diffs")
    await ending.soft_delete(world.context, agent, [memory_id])
    await ending.recover(world.context, agent, memory_id)
    assert await world.value("SELECT count(*) FROM diffs") == 1
