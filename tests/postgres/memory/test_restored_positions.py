"""After a restore, a watch either gets all that it lacks or is refused."""

from __future__ import annotations

from contextlib import AsyncExitStack
from datetime import timedelta

import pytest
import trio

from node.memory.delivery.feed import follow
from node.memory.delivery.subscriptions import UnknownSequence, WatchTerms
from node.memory.modify import Changes, modify
from storage.model import ReadPolicy
from storage.postgres.pool import open_database
from storage.rows.local import node_state
from storage.rows.maintenance import retention
from tests.support.memory import make_world
from tests.support.postgres import SETTINGS, create_database, drop_database
from tests.support.watching import SEA, read_all, sailors

pytestmark = pytest.mark.slow

MIRROR = WatchTerms(removals=True)
TERMS = {"interests": None, "subscription": WatchTerms(), "mirror": MIRROR}
of_each_kind = pytest.mark.parametrize("terms", TERMS.values(), ids=TERMS)


class Harbour:
    """A node on which Ada writes and Bob watches. Its backups are copies of its database."""

    def __init__(self, asyncio_thread, server, cleanup):
        self._server = asyncio_thread, server
        self._cleanup = cleanup
        self._running = AsyncExitStack()

    async def create(self, template, folder):
        self.world = await make_world(await self._open(await self._copy(template)), folder)
        self.project, (self.ada, self.bob) = await sailors(self.world, "ada", "bob")

    async def stop(self):
        await self._running.aclose()

    async def backup(self):
        await self.stop()
        backup = await self._copy(self._target["database"])
        await self._start(await self._open(self._target))
        return backup

    async def restore(self, backup):
        await self.stop()
        db = await self._open(await self._copy(backup["database"]))
        await db.transact(node_state.mark_restored, catch_up=False)
        await self._start(db)

    async def say(self, *words):
        return [
            await self.world.store(self.ada, text, project_id=self.project) for text in of(*words)
        ]

    async def watch(self, after, terms, agent=None):
        return await follow(self.world.context, lambda: agent or self.bob, after, terms)

    async def positions(self, terms, agent=None):
        """Those of a watcher who reads everything, one delivery at a time."""
        feed = await self.watch(0, terms, agent)
        found = []
        while (page := await feed._page(feed._agent(), 1, 1))[1]:
            found += [each.seq for each in page[0]]
        return found

    async def refuses(self, positions, terms, agent=None):
        assert positions
        for position in positions:
            with pytest.raises(UnknownSequence):
                await self.watch(position, terms, agent)

    async def _copy(self, database):
        target = await create_database(*self._server, database)
        self._cleanup.push_async_callback(drop_database, *self._server, target)
        return target

    async def _open(self, target):
        self._target = target
        opening = open_database(self._server[0], target, SETTINGS)
        return await self._running.enter_async_context(opening)

    async def _start(self, db):
        await self.world.restart(db)
        await self.world.update_recipients()


def of(*words):
    return [f"{SEA} {word}" for word in words]


@pytest.fixture
async def harbour(asyncio_thread, postgres_server, migrated_template, tmp_path):
    with trio.fail_after(120):
        async with AsyncExitStack() as cleanup:
            made = Harbour(asyncio_thread, postgres_server, cleanup)
            await made.create(migrated_template, tmp_path)
            yield made
            await made.stop()


@of_each_kind
async def test_lost_positions_stay_refused_however_many_deliveries_follow(harbour, terms):
    await harbour.say("kept")
    await harbour.positions(terms)
    backup = await harbour.backup()
    await harbour.say("lost", "gone")
    _, *lost = await harbour.positions(terms)

    await harbour.restore(backup)
    await harbour.refuses(lost, terms)
    await harbour.say("one", "two", "three")
    assert await read_all(await harbour.watch(0, terms)) == of("kept", "one", "two", "three")
    await harbour.refuses(lost, terms)
    await harbour.backup()  # which starts the node again
    await harbour.refuses(lost, terms)


@of_each_kind
async def test_a_second_restore_of_a_backup_refuses_the_positions_of_the_first(harbour, terms):
    await harbour.say("kept")
    await harbour.positions(terms)
    backup = await harbour.backup()
    await harbour.restore(backup)
    await harbour.say("lost")
    lost = (await harbour.positions(terms))[-1:]

    await harbour.restore(backup)
    await harbour.say("one", "two")
    newest = (await harbour.positions(terms))[-1]
    await harbour.refuses(lost, terms)
    assert newest < 2**53  # exact in JavaScript


@of_each_kind
async def test_a_feed_that_the_backup_lacks_refuses_the_positions_of_its_predecessor(
    harbour, terms
):
    async def newcomer():
        cy = await harbour.world.agent(
            "cy", ReadPolicy.SHARED, description=harbour.bob.description, project_id=harbour.project
        )
        await harbour.world.update_recipients()
        return cy

    backup = await harbour.backup()
    cy = await newcomer()
    start = (await harbour.watch(None, terms, cy)).after
    await harbour.say("lost")
    lost = [*filter(None, [start]), *await harbour.positions(terms, cy)]

    await harbour.restore(backup)
    cy = await newcomer()
    await harbour.say("one", "two")
    first, _ = await harbour.positions(terms, cy)
    await harbour.refuses(lost, terms, cy)
    assert await read_all(await harbour.watch(first, terms, cy)) == of("two")


@pytest.mark.parametrize("terms", [None, WatchTerms()], ids=["interests", "subscription"])
async def test_positions_that_the_backups_have_survive_restores_and_count_purges(harbour, terms):
    await harbour.watch(0, terms)
    for word in ("one", "two"):
        await harbour.say(word)
        await harbour.restore(await harbour.backup())
    head = (await harbour.watch(None, terms)).after
    await harbour.say("three")
    one, two, three = await harbour.positions(terms)
    assert await read_all(await harbour.watch(one, terms)) == of("two", "three")
    assert await read_all(await harbour.watch(head, terms)) == of("three")

    world = harbour.world
    world.pass_time(days=35)
    await world.change("DELETE FROM diffs")
    await world.db.transact(retention.compact_deliveries, world.now[0] - timedelta(days=30), 1_000)
    missed = [(await harbour.watch(after, terms)).missed for after in (one, two, head, three)]
    assert missed == [2, 1, 1, 0]


async def test_a_mirror_gets_what_the_lost_history_had_moved_behind_its_position(harbour):
    edited, _ = await harbour.say("edited", "second")
    await harbour.positions(MIRROR)
    backup = await harbour.backup()
    await modify(harbour.world.context, harbour.ada, edited.id, Changes(content="a lost text"))
    (only,) = await (await harbour.watch(0, MIRROR)).read(1)
    assert [only.memory.content] == of("second")

    await harbour.restore(backup)
    resumed = await harbour.watch(only.seq, MIRROR)
    assert (resumed.missed, await read_all(resumed)) == (0, of("edited", "second"))
