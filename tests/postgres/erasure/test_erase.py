"""Erasures on one node: removed and remaining rows, and the counts of the certificate."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
import trio

from erasure import bundle, issue, requests
from erasure.erasure_context import RequestIdConflict
from erasure.offline.schema import NOT_COVERED
from erasure.offline.signed_json import Envelope
from erasure.requests import InvalidScope, parse_scope
from storage.errors import Conflict, InvalidInput, NotFound, ScopeErased
from storage.model import MemoryKind, Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.rows.memory import memories
from storage.rows.mesh import registry
from tests.support import evidence
from tests.support.erasure_nodes import (
    ErasureNode,
    add_agent,
    agent,
    counts,
    join,
    predicate,
    project,
    remember,
    request,
)

LIMIT = 60


async def row_counts(node: ErasureNode) -> dict[str, int]:
    """Number of rows by table."""
    names = [
        row["relname"]
        for row in await node.sql(
            "SELECT relname FROM pg_class "
            "WHERE relkind = 'r' AND relnamespace = 'public'::regnamespace"
        )
    ]
    return {name: await node.one(f'SELECT count(*) FROM "{name}"') for name in names}


async def test_all_records_of_an_agent_are_removed_and_counted(
    origin: ErasureNode,
) -> None:
    with trio.fail_after(LIMIT):
        a1 = await add_agent(origin, "a1")
        for number in range(3):
            await remember(origin, a1, f"a1 keeps note {number}", seed=number)

        done = await requests.erase(origin.ctx, request(agent(a1)))

        assert done.state == "closed"
        assert counts(done.certificate) == {
            "file.agent": 1,
            "hnsw.slot": 3,
            "mem.vector": 3,
            "pg.agents": 1,
            "pg.embeddings": 3,
            "pg.memories": 3,
            "pg.memory_history": 3,
        }
        assert done.removed_now == 17
        assert await origin.one("SELECT count(*) FROM memories") == 0
        assert len(origin.graph) == 0
        assert origin.ctx.node.keys.agent(a1) is None
        assert set(origin.closed) == {agent(a1)}


async def test_a_finished_erasure_keeps_32_bytes_for_each_record(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        a1 = await add_agent(origin, "a1")
        for number in range(3):
            await remember(origin, a1, f"a1 keeps note {number}", seed=number)

        done = await requests.erase(origin.ctx, request(agent(a1)))

        assert await origin.one("SELECT count(*) FROM erasure_items") == 0
        kept = await origin.sql("SELECT tier, length(leaves) AS bytes FROM erasure_leaves")
        assert {row["tier"]: row["bytes"] / 32 for row in kept} == counts(done.certificate)


async def test_recall_counts_are_removed_and_counted(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        a1, a2 = await add_agent(origin, "a1"), await add_agent(origin, "a2")
        recalled = [(await remember(origin, agent_id, "a note")).id for agent_id in (a1, a2)]
        await origin.db.transact(memories.count_access, dict.fromkeys(recalled, 3))

        done = await requests.erase(origin.ctx, request(agent(a1)))

        assert counts(done.certificate)["pg.memory_accesses"] == 1
        assert await origin.one("SELECT count(*) FROM memory_accesses") == 1


async def test_the_certificate_lists_every_tier_with_consistent_counts(
    origin: ErasureNode,
) -> None:
    with trio.fail_after(LIMIT):
        p1 = await join([origin])
        a1 = await add_agent(origin, "a1", p1)
        await remember(origin, a1, "a fact of a1", p1)
        await remember(origin, a1, "a position", p1, kind=MemoryKind.AGENT)
        await remember(origin, a1, "an aggregate of a1", p1, kind=MemoryKind.L1)

        done = await requests.erase(origin.ctx, request(agent(a1)))

        tiers = predicate(done.certificate)["tiers"]
        assert set(tiers) == set(origin.ctx.tiers.treatments("rebuilt"))
        for entry in tiers.values():
            parts = ("removed", "recomputed", "dropped", "retained")
            assert entry["found"] == sum(entry[part] for part in parts)
            assert entry["after"] == 0
        assert tiers["agg.l1"]["removed"] == 1
        assert tiers["pg.diff_marks"]["found"] == 3
        assert tiers["pg.agent_cards"]["found"] == 1


async def test_a_mark_that_consolidation_adds_during_the_removal_is_removed_too(
    origin: ErasureNode,
) -> None:
    with trio.fail_after(LIMIT):
        p1 = await join([origin])
        a1 = await add_agent(origin, "a1", p1)
        await remember(origin, a1, "a fact of a1", p1)
        await origin.sql(
            "CREATE FUNCTION mark_late() RETURNS trigger LANGUAGE plpgsql AS "
            "$$BEGIN INSERT INTO diff_marks VALUES (OLD.diff_id, 'consolidated'); RETURN OLD; END$$"
        )
        await origin.sql(
            "CREATE TRIGGER late AFTER DELETE ON diffs FOR EACH ROW EXECUTE FUNCTION mark_late()"
        )

        done = await requests.erase(origin.ctx, request(agent(a1)))

        assert done.state == "closed"
        assert await origin.one("SELECT count(*) FROM diff_marks") == 0


@pytest.mark.slow
async def test_a_repeated_erase_returns_the_same_certificate_and_writes_no_ledger_entry(
    origin: ErasureNode,
) -> None:
    with trio.fail_after(LIMIT):
        a1 = await add_agent(origin, "a1")
        await remember(origin, a1, "once and never again")
        first = await requests.erase(origin.ctx, request(agent(a1)))
        size = await origin.one("SELECT size FROM ledger_head")

        again = await requests.erase(origin.ctx, request(agent(a1)))
        other = await requests.erase(origin.ctx, request(agent(a1), "req-2"))

        assert again.certificate == other.certificate == first.certificate
        assert (again.removed_now, other.removed_now) == (0, 0)
        assert await origin.one("SELECT size FROM ledger_head") == size


async def test_records_that_appear_later_are_removed_and_stated_in_an_addendum(
    origin: ErasureNode, tmp_path: Path
) -> None:
    with trio.fail_after(LIMIT):
        a1 = await add_agent(origin, "a1")
        await remember(origin, a1, "came back from a backup")
        rows = await origin.sql("SELECT * FROM memory_history")
        first = await requests.erase(origin.ctx, request(agent(a1)))
        await origin.sql(
            "INSERT INTO memory_history (memory_id, agent_id, event, changed_by, created_at) "
            "VALUES ($1, $2, 'created', 'backup', now())",
            rows[0]["memory_id"],
            a1,
        )

        again = await requests.erase(origin.ctx, request(agent(a1)))
        third = await requests.erase(origin.ctx, request(agent(a1)))

        assert again.removed_now == 1
        assert third.removed_now == 0
        assert again.certificate == first.certificate
        addendum = predicate(again.addenda[0])
        assert (addendum["kind"], addendum["removed"]["pg.memory_history"]["n"]) == (
            "supplement",
            1,
        )
        report = evidence.verify(tmp_path, await evidence.collect(origin, first.erasure_id))
        later = "In a later search, 1 node found such data and deleted 1 record."
        assert later in report.summary.done


@pytest.mark.slow
async def test_records_of_other_agents_and_projects_stay(
    origin: ErasureNode,
) -> None:
    with trio.fail_after(LIMIT):
        p1, p2 = await join([origin], "p1"), await join([origin], "p2")
        a1 = await add_agent(origin, "a1", p1)
        a2 = await add_agent(origin, "a2", p1)
        kept = await remember(origin, a2, "a2 in p2", p2, seed=1)
        in_p1 = await remember(origin, a2, "a2 in p1", p1, seed=2)
        alone = await remember(origin, a2, "a2 without a project", seed=3)
        for number, where in enumerate((p1, p2, None)):
            await remember(origin, a1, f"a1 in {number}", where, seed=10 + number)

        await requests.erase(origin.ctx, request(agent(a1)))
        left = {row["id"] for row in await origin.sql("SELECT id FROM memories")}
        assert left == {kept.id, in_p1.id, alone.id}

        await requests.erase(origin.ctx, request(project(p1), "req-2"))
        left = {row["id"] for row in await origin.sql("SELECT id FROM memories")}
        assert left == {kept.id, alone.id}
        assert set(left) == {one.id for one in origin.graph.residents()}
        assert await origin.one("SELECT count(*) FROM agents") == 1
        for memory in (kept, alone):
            assert await origin.one("SELECT content FROM live_rows WHERE id = $1", memory.id)


@pytest.mark.slow
async def test_the_certificate_of_a_project_says_that_its_agents_stay(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        p1 = await join([origin], "p1")
        await remember(origin, await add_agent(origin, "a1", p1), "a note", p1)

        done = await requests.erase(origin.ctx, request(project(p1)))

        assert issue.PROJECT_AGENTS in predicate(done.certificate)["not_covered"]


@pytest.mark.slow
@pytest.mark.parametrize("invalid", ["", None, "*", "%", "all", 7, "00000000" * 4])
async def test_an_invalid_scope_is_refused_and_changes_nothing(
    origin: ErasureNode, invalid: object
) -> None:
    with trio.fail_after(LIMIT):
        a1 = await add_agent(origin, "a1")
        await remember(origin, a1, "stays")
        before = await row_counts(origin)

        with pytest.raises(InvalidScope):
            parse_scope("agent", invalid)
        with pytest.raises(InvalidScope):
            parse_scope(invalid, "c9c1a5b2-7d1e-4f0a-9b6e-0a4d4c1f2e3d")
        raw = b"" if not isinstance(invalid, str) else invalid.encode()
        with pytest.raises(InvalidScope):
            await requests.erase(origin.ctx, request(Scope(ScopeKind.AGENT, raw)))

        assert await row_counts(origin) == before


async def test_an_invalid_basis_or_request_id_is_named(origin: ErasureNode) -> None:
    a1 = await add_agent(origin, "a1")
    with pytest.raises(InvalidInput, match="basis"):
        await requests.erase(origin.ctx, replace(request(agent(a1)), basis="because"))
    with pytest.raises(InvalidInput, match="request_id"):
        await requests.erase(origin.ctx, request(agent(a1), ""))


@pytest.mark.slow
async def test_a_request_id_belongs_to_one_scope(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        a1, a2 = await add_agent(origin, "a1"), await add_agent(origin, "a2")
        await remember(origin, a2, "a2 stays")
        await requests.erase(origin.ctx, request(agent(a1), "same"))
        before = await row_counts(origin)

        with pytest.raises(RequestIdConflict):
            await requests.erase(origin.ctx, request(agent(a2), "same"))

        assert await row_counts(origin) == before


async def test_an_unknown_scope_never_gets_a_certificate(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        unknown = agent(bytes(range(16)))

        with pytest.raises(NotFound):
            await requests.erase(origin.ctx, request(unknown))
        answer = await requests.erase(origin.ctx, request(unknown, "req-2", assert_absent=True))

        assert (answer.certificate, answer.state) == (None, "absent")
        assert predicate(answer.absence)["verification"]["hits"] == 0
        assert await origin.one("SELECT count(*) FROM erasures") == 0
        kinds = [row["kind"] for row in await origin.sql("SELECT kind FROM ledger ORDER BY seq")]
        assert kinds == ["log_opened", "absence"]


async def test_a_statement_of_absence_names_what_this_node_cannot_search(
    origin: ErasureNode,
) -> None:
    ctx = replace(origin.ctx, not_covered=(issue.SERVER_LOG,))
    with trio.fail_after(LIMIT):
        answer = await requests.erase(ctx, request(agent(bytes(range(16))), assert_absent=True))
    expected = sorted([*NOT_COVERED, *issue.WAITING, issue.SERVER_LOG, issue.ONE_ROLE])
    assert expected == predicate(answer.absence)["not_covered"]


async def test_a_dry_run_counts_and_changes_nothing(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        a1 = await add_agent(origin, "a1")
        await remember(origin, a1, "counted only")
        before = await row_counts(origin)

        planned = await requests.erase(origin.ctx, request(agent(a1), dry_run=True))

        assert planned.plan["tiers"]["pg.memories"] == 1
        assert await row_counts(origin) == before
        assert origin.ctx.node.keys.leaf_key_ids() == []


@pytest.mark.slow
async def test_an_erased_scope_refuses_writes_until_it_is_reopened(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        a1 = await add_agent(origin, "a1")
        key = origin.ctx.node.keys.agent(a1)
        assert key is not None
        await remember(origin, a1, "in the first epoch")
        first = await requests.erase(origin.ctx, request(agent(a1)))
        with pytest.raises(ScopeErased):
            await remember(origin, a1, "too early")

        assert await requests.reopen(origin.ctx, agent(a1)) == 2
        with pytest.raises(Conflict):
            await requests.reopen(origin.ctx, agent(a1))
        origin.ctx.node.keys.keep_agent(key)
        in_second = await remember(origin, a1, "in the second epoch")
        repeated = await requests.erase(origin.ctx, request(agent(a1)))
        assert repeated.certificate == first.certificate
        assert await origin.one("SELECT count(*) FROM memories") == 1

        second = await requests.erase(origin.ctx, request(agent(a1), "req-2"))
        assert second.erasure_id != first.erasure_id
        assert in_second.agent_epoch == 2
        assert predicate(second.certificate)["scope"]["epoch"] == 2
        documents = await bundle.collect(origin.ctx, first.erasure_id or "")
        assert predicate(second.certificate)["previous"] == _sha256(documents["certificate"])
        assert await origin.one("SELECT count(*) FROM memories") == 0


@pytest.mark.slow
async def test_a_reopening_beside_another_change_of_the_access_list_changes_nothing(
    origin: ErasureNode,
) -> None:
    with trio.fail_after(LIMIT):
        ctx, p1 = origin.ctx, await join([origin])
        a1 = await add_agent(origin, "a1", p1)
        await remember(origin, a1, "in the project", p1)
        await requests.erase(ctx, request(project(p1)))
        key = ctx.node.keys.project(p1)
        assert key is not None
        await ctx.db.transact(registry.put_project, ctx.access.current.projects[p1].changed(key))

        with pytest.raises(Conflict):
            await requests.reopen(ctx, project(p1))

        await ctx.access.reload(ctx.db)
        assert await requests.reopen(ctx, project(p1)) == 2


async def test_reopening_a_scope_that_was_never_erased_is_not_found(origin: ErasureNode) -> None:
    a1 = await add_agent(origin, "a1")
    with pytest.raises(NotFound):
        await requests.reopen(origin.ctx, agent(a1))


@pytest.mark.slow
async def test_two_erasures_give_the_same_rows_in_any_order(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    with trio.fail_after(LIMIT):
        for node, order in ((origin, (0, 1)), (peer, (1, 0))):
            p1 = await join([node])
            a1 = await add_agent(node, "a1", p1)
            a2 = await add_agent(node, "a2", p1)
            await remember(node, a1, "of a1 in p1", p1)
            await remember(node, a2, "of a2 in p1", p1)
            await remember(node, a2, "of a2 alone")
            scopes = [agent(a1), project(p1)]
            for number in order:
                await requests.erase(node.ctx, request(scopes[number], f"req-{number}"))
        state = "SELECT content FROM memories ORDER BY content"
        assert await origin.sql(state) == await peer.sql(state)
        assert await origin.one("SELECT count(*) FROM agents") == await peer.one(
            "SELECT count(*) FROM agents"
        )


async def test_an_aggregate_without_listed_inputs_is_dropped_with_an_agent_of_its_project(
    origin: ErasureNode,
) -> None:
    with trio.fail_after(LIMIT):
        p1, p2 = await join([origin], "p1"), await join([origin], "p2")
        a1 = await add_agent(origin, "a1", p1)
        a2 = await add_agent(origin, "a2", p1)
        await remember(origin, a1, "an input", p1, seed=1)
        await remember(origin, a2, "beacon over p1", p1, kind=MemoryKind.BEACON, seed=2)
        kept = await remember(origin, a2, "beacon over p2", p2, kind=MemoryKind.BEACON, seed=3)

        done = await requests.erase(origin.ctx, request(agent(a1)))

        assert predicate(done.certificate)["tiers"]["agg.beacon"]["dropped"] == 1
        assert [row["id"] for row in await origin.sql("SELECT id FROM memories")] == [kept.id]
        assert await origin.one("SELECT count(*) FROM embeddings") == 1


async def test_a_batch_has_at_most_batch_rows(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        origin.ctx.settings = replace(origin.ctx.settings, batch_rows=3)
        a1 = await add_agent(origin, "a1")
        for number in range(10):
            await remember(origin, a1, f"note number {number}", seed=number)
        seen: list[str] = []
        origin.ctx.checkpoint = seen.append

        done = await requests.erase(origin.ctx, request(agent(a1)))

        assert counts(done.certificate)["pg.memories"] == 10
        assert seen.count("batch:pg.memories") == 4


@pytest.mark.slow
async def test_the_fence_waits_for_an_open_write_whose_row_is_erased_too(
    origin: ErasureNode,
) -> None:
    with trio.fail_after(LIMIT):
        a1 = await add_agent(origin, "a1")
        await remember(origin, a1, "written before", seed=1)
        passed, release = trio.Event(), trio.Event()
        wait = origin.db.asyncio_thread.to_trio

        async def write(tx: Tx) -> None:
            node = origin.ctx.node
            await node.scopes.epochs_for_write(tx, a1, None)
            await wait(_signal, passed)
            await wait(release.wait)
            await tx._connection.execute(
                "INSERT INTO memory_jobs (agent_id, kind, created_at) VALUES ($1, 'embed', now())",
                a1,
            )

        async with trio.open_nursery() as nursery:
            nursery.start_soon(origin.db.transact, write)
            await passed.wait()
            erased = trio.Event()

            async def run() -> None:
                done = await requests.erase(origin.ctx, request(agent(a1)))
                assert counts(done.certificate)["pg.memory_jobs"] == 1
                erased.set()

            nursery.start_soon(run)
            while not await origin.one("SELECT count(*) FROM pg_locks WHERE NOT granted"):  # noqa: ASYNC110
                await trio.sleep(0.01)
            assert not erased.is_set()
            release.set()
        with pytest.raises(ScopeErased):
            await remember(origin, a1, "after the fence")


async def _signal(event: trio.Event) -> None:
    event.set()


def _sha256(envelope: bytes) -> str:
    return Envelope.from_bytes(envelope).sha256.hex()
