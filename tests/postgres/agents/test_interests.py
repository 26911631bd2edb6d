"""What agents' interests are made from, and when they are renewed."""

from __future__ import annotations

from dataclasses import replace

import asyncpg
import pytest

from gossip.cores.affinity import cos_ppm, from_q8, quantise
from gossip.hooks import LocalInterests
from node.memory import forget as ending
from node.memory.modify import Changes, modify
from storage.model import AgentProfile, Memory, ProjectId, ReadPolicy, Visibility
from storage.postgres.pool import Database
from tests.support.memory import World


async def published(world: World, project: ProjectId) -> LocalInterests:
    await world.update_recipients()
    found = await world.context.subscriptions.for_profile(project)
    assert found is not None
    return found


async def write(
    world: World, agent: AgentProfile, words: str, count: int, **options
) -> list[Memory]:
    texts = [f"{words} a{words[0]}{n} b{words[0]}{n}" for n in range(count)]
    return [await world.store(agent, x, project_id=agent.project_id, **options) for x in texts]


async def busy_project(world: World) -> tuple[ProjectId, AgentProfile, list[Memory]]:
    """A gardener with a description, and a colleague who has written on three other subjects."""
    project = await world.project("team")
    gardener = await world.agent("gardener", description="roses soil", project_id=project)
    colleague = await world.agent("colleague", project_id=project)
    subjects = ("ships cranes", "violins bows", "taxes invoices")
    return (
        project,
        gardener,
        [x for each in subjects for x in await write(world, colleague, each, 8)],
    )


async def test_a_description_counts_beside_what_is_learnt(world: World) -> None:
    project = await world.project("team")
    agent = await world.agent("a1", description="roses soil", project_id=project)
    await write(world, agent, "ships cranes", 4)
    assert len((await published(world, project)).interests) == 1
    await world.store(agent, "ships cranes harbour", project_id=project)
    interests = (await published(world, project)).interests
    vectors = await world.context.embedder.embed(["roses soil", "ships cranes"])
    for each, vector in zip(interests, vectors, strict=True):
        assert cos_ppm(from_q8(each.interest.q), quantise(vector)) > 850_000


async def test_nothing_private_shapes_what_peers_see(world: World) -> None:
    project, gardener, _ = await busy_project(world)
    await write(world, gardener, "roses compost", 6)
    before = await published(world, project)
    hidden = await write(world, gardener, "salary euro", 30, visibility=Visibility.PRIVATE)
    await write(world, gardener, "allergy nuts", 30, user_id="ann", visibility=Visibility.GLOBAL)
    assert (await published(world, project)).interests == before.interests
    assert world.context.subscriptions.interests.states[gardener.id].private is not None
    await ending.forget(world.context, gardener, [hidden[0].id])
    after = await published(world, project)
    assert (after.interests, after.valid_from) == (before.interests, before.valid_from)


@pytest.mark.parametrize("removal", ["forget", "delete", "edit", "unshare"])
async def test_a_colleagues_removed_memory_leaves_every_interest(
    world: World, removal: str
) -> None:
    project, _, theirs = await busy_project(world)
    before = await published(world, project)
    interests = world.context.subscriptions.interests
    gone = next(each for each in theirs if each.id in interests.backgrounds[project].versions)
    author = world.context.agents.get(gone.agent_id)
    if removal == "forget":
        await ending.forget(world.context, author, [gone.id])
    elif removal == "delete":
        await ending.soft_delete(world.context, author, [gone.id])
    elif removal == "edit":
        await modify(world.context, author, gone.id, Changes(content="something else"))
    else:
        await modify(world.context, author, gone.id, Changes(visibility=Visibility.PRIVATE))
    interests._grow_at = float("inf")  # as on a busy node
    after = await world.context.subscriptions.for_profile(project)
    assert after.valid_from > before.valid_from
    assert interests.backgrounds[project].versions.get(gone.id) != gone.hlc
    assert not {each.interest for each in after.interests} & {x.interest for x in before.interests}


@pytest.mark.parametrize(
    ("settings", "ppm"), [({"tau": 0.61}, 610_000), ({"tau_floor": 0.7}, 700_000)]
)
async def test_a_configured_threshold_applies_to_every_interest(
    world: World, settings: dict[str, float], ppm: int
) -> None:
    project, gardener, _ = await busy_project(world)
    await write(world, gardener, "roses compost", 6)
    assert ppm not in {
        x.interest.threshold_ppm for x in (await published(world, project)).interests
    }
    replica = world.services.mesh.replica
    replica.settings = replace(replica.settings, **settings)
    interests = (await published(world, project)).interests
    assert [each.interest.threshold_ppm for each in interests] == [ppm] * 3


async def test_an_erased_project_has_no_interests(world: World) -> None:
    project, _, _ = await busy_project(world)
    await world.change(
        "UPDATE scopes SET closed_epoch = open_epoch, open_epoch = NULL WHERE kind = 'project'"
    )
    assert await world.context.subscriptions.for_profile(project) is None


async def test_only_an_agent_that_has_changed_learns_again(world: World) -> None:
    project, gardener, _ = await busy_project(world)
    await world.update_recipients()
    states = world.context.subscriptions.interests.states
    before = dict(states)
    await world.store(gardener, "a note", project_id=project, visibility=Visibility.PRIVATE)
    new = await world.agent("new", ReadPolicy.SHARED, description="bread", project_id=project)
    await world.update_recipients()
    states = world.context.subscriptions.interests.states
    assert {key for key, each in states.items() if each is not before.get(key)} == {
        gardener.id,
        new.id,
    }


async def test_small_growth_is_sampled_only_on_request(world: World) -> None:
    project, gardener, _ = await busy_project(world)
    await world.update_recipients()
    interests = world.context.subscriptions.interests
    new = await world.store(gardener, "tulips bulbs", project_id=project)

    interests._grow_at = -float("inf")  # as on an idle node
    await interests.refresh()
    assert new.id not in interests.backgrounds[project].versions

    await world.update_recipients()
    assert new.id in interests.backgrounds[project].versions


async def test_a_write_counts_once_while_an_older_transaction_stays_open(
    world: World, database_target
) -> None:
    project, gardener, theirs = await busy_project(world)
    await world.update_recipients()
    interests = world.context.subscriptions.interests
    background = interests.backgrounds[project]

    async def growth_after(text: str) -> int:
        await world.store(gardener, text, project_id=project)
        await interests.refresh()
        return background.growth

    call = world.db.asyncio_thread.call
    older = await call(lambda: asyncpg.connect(**database_target))
    try:
        await call(older.execute, "BEGIN")
        change = "UPDATE memories SET changed = pg_current_xact_id() WHERE id = $1"
        await call(older.execute, change, theirs[0].id)
        assert [await growth_after(text) for text in ("tulips", "hedges", "lawns")] == [1, 2, 3]
        await call(older.execute, "COMMIT")
        assert await growth_after("ponds") == 5  # the late commit is not overlooked
    finally:
        await call(older.close)


async def test_an_idle_node_reads_nothing(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    await busy_project(world)
    await world.update_recipients()
    version = world.context.subscriptions.version
    for name in ("read", "read_committed", "transact"):
        monkeypatch.setattr(Database, name, lambda *_: pytest.fail("a query"))
    await world.update_recipients()
    monkeypatch.undo()
    assert world.context.subscriptions.version == version
