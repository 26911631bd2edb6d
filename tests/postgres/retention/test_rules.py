"""Which memories a rule deletes, when it does, and what a recovery brings back."""

from __future__ import annotations

from datetime import timedelta

import pytest

from erasure import legal_holds
from node.memory.agent_removal import retire_agent
from node.memory.forget import forget, soft_delete
from node.monitoring.node_problems import retention_problems
from node.privacy.restriction import restrict
from node.workers.policy import due_memories
from storage.postgres.database_errors import DatabaseUnavailable
from storage.rows.maintenance import cohorts
from storage.rows.privacy.holds import HoldFacts
from tests.support.memory import START, statement
from tests.support.retention import configure, live_texts, recover_all, sweep

OLD = START - timedelta(days=10)
HOLD = HoldFacts(ground="gdpr-17-3-e", placed_by="file 1", review_at=None)
ANNS_WEEK = [{"agent": "ann", "ttl": "7d"}]
slow = pytest.mark.slow


async def old_notes(world, *texts, **options):
    ann = world.services.agents.find("ann") or await world.agent("ann")
    return ann, [await world.store(ann, text, created_at=OLD, **options) for text in texts]


async def texts_after(world, **time):
    world.pass_time(**time)
    await world.services.workers.retention.follow_ttls()
    return await live_texts(world)


@slow
@pytest.mark.parametrize(
    ("rules", "gone"),
    [
        ([{"agent": "ANN"}], "plain log both file user"),
        ([{"agent": "nobody"}], ""),
        ([{"project": "team"}], "shared"),
        ([{"project": "unknown"}], ""),
        ([{"type": "log, task"}], "log"),
        ([{"tags": "a"}], "log both shared"),
        ([{"tags": ["b", "a"]}], "both"),
        ([{"tags": "a", "agent": "bob"}], "shared"),
        ([{"source_type": "feed"}], "file"),
        ([{"source_id": "x, y"}], "file"),
        ([{"source_id": "x"}], ""),
        ([{"agent": "ann", "pinned": True}], "pinned"),
        ([{"tags": "a", "ttl": "1y"}, {"agent": "ann"}], "plain file user"),
        ([{"source_id": "x, y", "ttl": "1y"}, {"agent": "ann"}], "plain log both user"),
        ([{"type": "log"}, {"agent": "ann", "ttl": "1y"}], "log"),
    ],
)
async def test_the_first_matching_rule_decides(world, rules, gone):
    team = await world.project("team")
    bob = await world.agent("bob", project_id=team)
    await world.store(bob, "shared", project_id=team, tags=("a",), created_at=OLD)
    ann, _ = await old_notes(world, "plain")
    await old_notes(world, "log", type="log", tags=("a",))
    await old_notes(world, "both", tags=("a", "b"))
    await old_notes(world, "file", source_type="feed", source_id="x, y")
    await old_notes(world, "user", user_id="odile")
    await old_notes(world, "pinned", pinned=True, tags=("a",))
    await world.store(ann, "new", type="log", tags=("a",))
    before = await live_texts(world)
    configure(world, rules=[{"ttl": "7d", **rule} for rule in rules])
    announced = await world.services.workers.retention.outlook()
    assert await sweep(world) == sum(each.rows for each in announced.due)
    assert before - await live_texts(world) == set(gone.split())


@slow
async def test_pages_and_slices_miss_nothing_hot_or_cold(world, monkeypatch):
    monkeypatch.setattr(due_memories, "PAGE_COHORTS", 3)
    monkeypatch.setattr(due_memories, "SLICE_ROWS", 2)
    await world.restart(ceiling=10)
    ids = []
    for cohort in range(7):
        texts = [f"note {cohort} {number}" for number in range(cohort + 1)]
        ann, stored = await old_notes(world, *texts, tags=(f"t{cohort}",))
        ids += [each.id for each in stored]
    held = ids[::3]
    hold = await legal_holds.place(world.services.erasure, held, HOLD)
    configure(world, rules=ANNS_WEEK)
    await sweep(world)
    assert await world.found(ann, "note", limit=50, all_matches=True) == set(held)
    worker = world.services.workers.retention
    (state,) = (await worker.rule_states(worker.rules.policy())).values()
    assert (state.due, state.held, state.oldest, worker.backlog) == (10, 10, OLD, None)
    await legal_holds.release(world.services.erasure, hold.hold_id, bytes(32))
    assert await sweep(world) == 10


async def test_a_note_that_is_stored_again_is_kept_from_then_on(world):
    ann = await world.agent("ann")
    configure(world, rules=ANNS_WEEK)
    for _ in range(3):
        await world.remember(ann, "all checks pass")
        world.pass_time(days=7)
        assert await sweep(world) == 0
    world.pass_time(seconds=1)
    assert await sweep(world) == 1


async def test_a_new_rule_waits_a_minute_and_can_be_taken_back(world):
    await old_notes(world, "note")
    configure(world, rules=ANNS_WEEK)
    await world.services.workers.retention.tick()
    assert await texts_after(world, seconds=59) == {"note"}
    configure(world, rules=[{"type": "fact", "ttl": "1y"}, *ANNS_WEEK])
    for _ in range(2):
        assert await texts_after(world, seconds=60) == {"note"}
    configure(world, rules=ANNS_WEEK)  # removing an exception is a change too
    for seconds in (0, 59):
        assert await texts_after(world, seconds=seconds) == {"note"}
    assert await texts_after(world, seconds=1) == set()


@slow
async def test_each_start_repeats_the_minute_but_only_for_an_hour(world):
    await old_notes(world, "note")
    configure(world, rules=ANNS_WEEK)
    for _ in range(2):
        await world.restart()
        await world.services.workers.retention.tick()
        assert await texts_after(world, seconds=59) == {"note"}
    await world.restart()
    assert await texts_after(world, hours=1) == set()


@slow
async def test_a_rule_that_is_taken_back_during_its_run_stops(world, monkeypatch):
    monkeypatch.setattr(due_memories, "SLICE_ROWS", 1)
    await old_notes(world, "one", "two", "three")
    monkeypatch.setattr(world.context.deliveries, "notify", lambda _: configure(world))
    configure(world, rules=ANNS_WEEK)
    assert await sweep(world) == 1


async def test_a_run_returns_to_a_row_that_it_had_to_skip(world, monkeypatch):
    lock_due = cohorts.lock_due

    async def skip_first_row_once(*arguments):
        monkeypatch.setattr(cohorts, "lock_due", lock_due)
        rows, left = await lock_due(*arguments)
        return rows[1:], left

    monkeypatch.setattr(cohorts, "lock_due", skip_first_row_once)
    await old_notes(world, "locked", "free")
    configure(world, rules=ANNS_WEEK)
    assert await sweep(world) == 2


async def skip_all(*_):
    return [], []


async def fail(*_):
    raise DatabaseUnavailable("it is locked")


@slow
@pytest.mark.parametrize("lock_due", [skip_all, fail])
async def test_a_rule_that_falls_behind_is_a_problem_until_it_catches_up(world, lock_due):
    await old_notes(world, "note")
    configure(world, rules=ANNS_WEEK)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cohorts, "lock_due", lock_due)
        await world.services.workers.retention.sweep()
    assert [each.code for each in retention_problems(world.services)] == ["retention_behind"]
    assert await texts_after(world, seconds=60) == set()
    assert [*retention_problems(world.services)] == []


@slow
async def test_a_recovery_undoes_only_what_the_mistake_has_done(world):
    texts = ("mistake", "by hand", "forgotten", "restricted", "again")
    ann, (mistake, by_hand, forgotten, restricted, _) = await old_notes(world, *texts)
    await old_notes(world, "meant", type="log")
    await soft_delete(world.context, ann, [by_hand.id])
    configure(world, rules=ANNS_WEEK)
    assert await sweep(world) == 5
    assert await recover_all(world) == (0, 5, 0)
    await forget(world.context, ann, [forgotten.id])
    await restrict(world.context, [restricted.id], actor="officer")
    await old_notes(world, "again")
    configure(world, rules=[{"type": "log", "ttl": "7d"}])
    assert await recover_all(world, since=START + timedelta(seconds=1)) == (0, 0, 0)
    assert await recover_all(world) == (1, 1, 2)
    assert await live_texts(world) == {"mistake", "again"}
    assert mistake.id in await world.found(ann, "mistake")


@slow
async def test_the_memories_of_a_retired_agent_are_deleted_and_recovered(world):
    team = await world.project("team")
    await world.agent("ann", project_id=team)
    ann, _ = await old_notes(world, "finding", project_id=team)
    await retire_agent(world.context, ann)
    configure(world, rules=ANNS_WEEK)
    assert await sweep(world) == 1
    configure(world)
    assert await recover_all(world) == (1, 0, 0)


@slow
async def test_a_cohort_costs_a_few_rows_however_many_it_has(world):
    await old_notes(world, *(f"note {number}" for number in range(100)), tags=("keep",))
    rows_read = statement(
        "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_xact_user_tables"
        " WHERE relname = 'memories'"
    )

    async def look(tx):
        before = await tx.fetchval(rows_read)
        page = await cohorts.page(tx, b"", 10)
        limit = cohorts.AgeLimit(page, cutoff=OLD, with_dependents=False, named_sources=[])
        assert await cohorts.coverage(tx, limit) == (OLD, 0, 0)
        return await tx.fetchval(rows_read) - before

    assert 0 < await world.db.read(look) < 10


@slow
async def test_only_the_rules_can_use_the_index_of_cohorts(world):
    """The planner takes a partial index that was built empty for small, and would read it whole."""
    plans = []

    async def explain(tx):
        await tx.execute(statement("REINDEX TABLE memories"))
        await tx.execute(statement("SET LOCAL enable_seqscan = off"))
        query = "EXPLAIN SELECT content FROM memories WHERE kind = 'cell' AND deleted_at IS NULL"
        plans.extend(row[0] for row in await tx.fetch(statement(query)))

    await world.db.transact(explain)
    assert plans
    assert "memories_cohort" not in " ".join(plans)
