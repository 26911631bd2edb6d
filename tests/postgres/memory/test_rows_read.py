"""A call with a small job reads few rows, however many others the store has."""

from datetime import timedelta

import pytest

from node.memory.delivery.feed import follow
from node.memory.delivery.subscriptions import WatchTerms
from node.memory.writing.drafts import Draft
from node.memory.writing.remember import remember_batch
from storage.filters import Filters
from storage.metadata import conditions_text, metadata_text
from storage.model import EPOCH
from storage.rows.deletion import tombstones
from storage.rows.memory import items, memories, memory_lists
from storage.rows.mesh import subscriptions
from tests.support.memory import statement
from tests.support.memory_calls import post
from tests.support.services import edge
from tests.support.watching import read_all, sailors

__all__ = ["edge"]

pytestmark = pytest.mark.postgres

MANY = 400
RARE = Filters(tags=frozenset({"rare"}))


async def rows_read(world, table, work, *arguments, **options):
    """What `work` returns, and how many rows of a table it has read."""
    count = statement(
        "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_xact_user_tables"
        f" WHERE relname = '{table}'"
    )

    async def counted(tx):
        before = await tx.fetchval(count)
        result = await work(tx, *arguments, **options)
        return result, await tx.fetchval(count) - before

    return await world.db.read(counted)


def contents(rows):
    return [row.content for row in rows]


async def test_lists_and_watches_pass_over_no_other_memories(edge, monkeypatch):
    monkeypatch.setattr(memory_lists, "FEW", 20)
    world = edge.world
    _, (ada, bob) = await sailors(world, "ada", "bob")
    owner = {"agent_id": ada.id, "project_id": ada.project_id}
    first = Draft("old", **owner, tags=("rare", "note"), metadata=metadata_text({"n": -1}))
    notes = [Draft(f"note {n}", **owner, tags=("note",)) for n in range(MANY)]
    of_users = [Draft(f"said {n}", **owner, user_id=f"user{n // 100}") for n in range(MANY)]
    for drafts in ([first], notes, of_users):
        await remember_batch(world.context, drafts)
        world.pass_time(seconds=1)
    await world.change("ANALYZE")
    now = world.now[0]
    viewer = world.context.agents.viewer(ada)
    first_user = world.context.agents.viewer(ada.for_user("user0"))
    newest_notes = [f"note {MANY - 1}", f"note {MANY - 2}"]
    for reader, filters, expected in (
        (viewer, Filters(), newest_notes),
        (viewer, Filters(tags=frozenset({"note"})), newest_notes),
        (viewer, RARE, ["old"]),
        (viewer, Filters(any_tags=frozenset({"rare", "none"})), ["old"]),
        (viewer, Filters(metadata=conditions_text({"n": -1})), ["old"]),
        (first_user, Filters(), ["said 99", "said 98"]),
    ):
        page = memory_lists.page, reader, now
        rows, read = await rows_read(world, "memories", *page, limit=2, filters=filters)
        assert (contents(rows), read < MANY / 3) == (expected, True), (filters, read)

    feed = await follow(world.context, lambda: bob, 0, WatchTerms(filters=RARE))
    assert await read_all(feed) == ["old"]
    since = subscriptions.stored_since, bytes(16), bob, RARE, EPOCH, now + timedelta(days=1)
    wanted, read = await rows_read(world, "memories", *since)
    assert (len(wanted), read < 20) == (1, True)


async def test_a_row_is_checked_without_reading_all_scopes_or_holds(edge):
    world = edge.world
    agent = await world.agent("main")
    drafts = [Draft(f"note {n}", agent.id) for n in range(100)]
    await remember_batch(world.context, drafts)
    ids = [row["id"] for row in await world.rows("SELECT id FROM memories WHERE kind = 'cell'")]
    await world.change(
        "INSERT INTO scopes (kind, ext_id, handle, open_epoch)"
        " SELECT 'agent', substr(sha256(int4send(n)), 1, 16), sha256(int4send(n)), 1"
        " FROM generate_series(1, 150) n"
    )
    await world.change(
        "INSERT INTO erasure_holds (hold_id, memory_id, ground, placed_by)"
        " SELECT n, substr(sha256(int4send(n)), 1, 16), 'law', 'officer'"
        " FROM generate_series(1, 150) n"
    )
    await world.change("ANALYZE")
    model = world.context.embedder.model_id
    rows, read = await rows_read(world, "scopes", memories.with_vectors, ids, model)
    assert (len(rows), read) == (100, 0)
    held, read = await rows_read(world, "erasure_holds", tombstones.under_hold, ids)
    assert (held, read < 200) == (set(), True)


@pytest.mark.parametrize(("prefix", "newest"), [("users", MANY - 1), ("users.u1", 19)])
async def test_the_newest_items_are_found_without_reading_all(edge, monkeypatch, prefix, newest):
    monkeypatch.setattr(items, "FEW", 20)
    world = edge.world
    agent = await world.agent("main")
    values = [
        {"namespace": ["users", f"u{n // 10}"], "key": f"k{n}", "value": {"n": n}}
        for n in range(MANY)
    ]
    await post(edge, "items/put", agent_id="main", items=values)
    await world.change("ANALYZE")
    options = {"conditions": None, "vector": None, "model": "", "limit": 2, "offset": 1}
    search = items.search, agent, prefix, world.now[0]
    found, read = await rows_read(world, "memories", *search, **options)
    assert [each.memory.source_id for each in found] == [f"k{newest - 1}", f"k{newest - 2}"]
    assert read < MANY / 4
