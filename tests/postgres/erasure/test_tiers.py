"""The tiers cover every table, and no table contains text of an erased agent."""

from __future__ import annotations

from collections.abc import Sequence

import pytest
import trio

from erasure import driver, requests
from erasure.erasure_context import ResidueFound
from erasure.tier_registry import REMOVAL_ORDER, TABLE_TIERS, UnknownTier, check_catalog, tier_named
from storage.errors import MnemeshError
from storage.model import MemoryKind, Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.postgres.queries import Query
from storage.rows.deletion import scopes
from storage.rows.deletion.ledger import page
from storage.table_registry import EXEMPT, GRAPH_TABLES
from tests.support.erasure_nodes import (
    ErasureNode,
    add_agent,
    agent,
    carry,
    copy_to,
    join,
    predicate,
    remember,
    request,
)

LIMIT = 60
CASCADING = {f"pg.{table}" for table in GRAPH_TABLES} - {"pg.graphs"} | {"pg.memory_accesses"}
CASCADING |= {"pg.session_contexts", "pg.session_memories"}
"""Rows that go with their memory or their graph, whatever the removal does."""
CANARY = "my code word is heron and it stands on one leg beside the quiet water"


async def tables_with(node: ErasureNode, needle: str) -> set[str]:
    """Tables with a row that contains `needle` as text or as bytes in hex."""
    found = set()
    for row in await node.sql(
        "SELECT relname FROM pg_class WHERE relkind = 'r' AND relnamespace = 'public'::regnamespace"
    ):
        name = row["relname"]
        hits = await node.one(
            f"SELECT count(*) FROM \"{name}\" t WHERE t::text LIKE '%' || $1 || '%' "
            f"OR t::text LIKE '%' || encode(convert_to($1, 'UTF8'), 'hex') || '%'",
            needle,
        )
        if hits:
            found.add(name)
    return found


async def test_a_node_with_an_unregistered_table_does_not_start(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        await driver.resume(origin.ctx)
        await origin.sql("CREATE TABLE reminders (id bigint, agent_id bytea, note text)")
        with pytest.raises(UnknownTier, match="reminders"):
            await driver.resume(origin.ctx)


async def test_a_node_without_the_table_of_a_tier_does_not_start(origin: ErasureNode) -> None:
    """No table is optional, so none is reported as searched with nothing found."""
    with trio.fail_after(LIMIT):
        await origin.sql("DROP TABLE a2a_tasks CASCADE")
        with pytest.raises(UnknownTier, match="without their table: a2a_tasks"):
            await driver.resume(origin.ctx)


@pytest.mark.parametrize(
    "definition",
    [
        "CREATE TABLE notes (about memory_id, note text)",
        "CREATE TABLE notes (id bigint, scope bigint REFERENCES scopes (scope_id), note text)",
    ],
)
async def test_tables_are_found_by_column_domain_and_foreign_key(
    origin: ErasureNode, definition: str
) -> None:
    await origin.sql(definition)
    with pytest.raises(UnknownTier, match="notes"):
        await origin.db.read(check_catalog)


async def test_every_scoped_table_is_a_tier_or_exempt_and_not_both(origin: ErasureNode) -> None:
    tables = {one.name for one in await origin.db.read(scopes.scoped_tables)}
    tiers = {tier.table for tier in TABLE_TIERS}
    assert tables <= tiers | set(EXEMPT)
    assert tiers.isdisjoint(EXEMPT)
    assert sorted(REMOVAL_ORDER) == sorted(tier.name for tier in TABLE_TIERS)


async def test_a_text_is_in_registered_tables_only_and_in_none_after_the_erasure(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    with trio.fail_after(LIMIT):
        p1 = await join([origin, peer])
        a1 = await add_agent(origin, "a1", p1, [peer])
        memory = await remember(origin, a1, CANARY, p1, holders=[peer])
        await copy_to(peer, memory)
        for node in (origin, peer):
            await node.sql(
                "INSERT INTO memory_jobs (memory_id, agent_id, kind, payload, created_at) "
                "VALUES ($1, $2, 'embed', jsonb_build_object('text', $3::text), now())",
                memory.id,
                a1,
                CANARY,
            )
            await node.sql(
                "INSERT INTO a2a_tasks (task_id, agent_id, state, payload, created_at, updated_at)"
                " VALUES ('t1', $1, 'done', jsonb_build_object('text', $2::text), now(), now())",
                a1,
                CANARY,
            )
            found = await tables_with(node, "heron")
            assert found == {"memories", "memory_history", "memory_jobs", "a2a_tasks", "diffs"}
            assert found <= {tier.table for tier in TABLE_TIERS}

        done = await requests.erase(origin.ctx, request(agent(a1)))
        await carry(origin, peer)
        await driver.drive(peer.ctx, done.erasure_id or "")
        await carry(peer, origin)
        await carry(origin, peer)

        for node in (origin, peer):
            assert await tables_with(node, "heron") == set()
            copy = (node.ctx.ledger_dir / "ledger.jsonl").read_text()
            assert "heron" not in copy
        verification = predicate(done.certificate)["verification"]
        assert (verification["hits"], verification["residue"]) == (0, 0)
        assert verification["scanned"] == ["documents", "ledger", "outbox"]
        assert verification["probes"] > 10


@pytest.mark.slow
@pytest.mark.parametrize("name", [name for name in REMOVAL_ORDER if name not in CASCADING])
async def test_the_counters_find_every_row_that_a_removal_left(
    origin: ErasureNode, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    """A removal that does nothing but says so gets no certificate."""
    with trio.fail_after(LIMIT):
        p1 = await join([origin])
        a1, a2 = await add_agent(origin, "a1", p1), await add_agent(origin, "a2", p1)
        memory = await remember(origin, a1, CANARY, p1)
        for kind in (MemoryKind.L1, MemoryKind.L2, MemoryKind.BEACON):
            await remember(origin, a1, f"a summary {kind}", p1, kind=kind)
        for statement in (
            "INSERT INTO memory_jobs (memory_id, agent_id, kind, created_at) "
            "VALUES ($1, $2, 'embed', now())",
            "INSERT INTO a2a_tasks (task_id, agent_id, state, payload, created_at, updated_at) "
            "VALUES (encode($1, 'hex'), $2, 'done', '{}', now(), now())",
            "INSERT INTO withdrawals (memory_id, agent_id, project_id, agent_epoch, project_epoch,"
            " hlc, wire, recv_seq) SELECT id, agent_id, project_id, 1, 1, 1, '',"
            " nextval('recv_seq') FROM memories WHERE id = $1 AND agent_id = $2",
            "INSERT INTO recall_log (question_id, agent_id, query, memory_ids, scores, duration_ms,"
            " created_at) VALUES ($1::bytea, $2, 'heron', ARRAY[$1::bytea], '{1}', 1, now())",
            "INSERT INTO forgotten_texts (write_mark, agent_id, stamp, expires_at)"
            " VALUES ($1::bytea, $2, 1, now())",
            "INSERT INTO sessions (id, agent_id, key, started_at, active_at)"
            " VALUES ($1::bytea, $2, 'talk', now(), now())",
            "INSERT INTO subscriptions (id, agent_id, since, covered_until)"
            " VALUES ($1::bytea, $2, 1, now())",
            "INSERT INTO graphs (agent_id, project_id, agent_epoch, project_epoch)"
            " SELECT agent_id, project_id, 1, 1 FROM memories WHERE id = $1 AND agent_id = $2",
        ):
            await origin.sql(statement, memory.id, a1)
        await origin.sql(
            "INSERT INTO deliveries (memory_id, project_id, recipient_kind, recipient, status, at) "
            "VALUES ($1, $2, 'agent', $3, 'served', now())",
            memory.id,
            p1,
            a2,
        )
        await origin.sql(
            "INSERT INTO profiles (project_id, node_id, version, body) VALUES ($1, $2, 1, '')",
            p1,
            origin.id,
        )
        delete, lazy = scopes.delete_records, tier_named(name)

        async def skip(tx: Tx, query: Query, rids: Sequence[str]) -> int:
            is_lazy = query is lazy.remove and (lazy.table != "memories" or rids == left)
            return len(rids) if is_lazy else await delete(tx, query, rids)

        left = [
            row["rid"]
            for row in await origin.sql(
                "SELECT encode(id, 'hex') AS rid FROM memories WHERE kind = $1",
                name.removeprefix("agg.") if name.startswith("agg.") else "cell",
            )
        ]
        monkeypatch.setattr(scopes, "delete_records", skip)
        with pytest.raises(ResidueFound):
            await requests.erase(origin.ctx, request(agent(a1)))
        monkeypatch.undo()


async def test_deliveries_to_the_agent_are_removed_and_those_to_peers_retained(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    with trio.fail_after(LIMIT):
        p1 = await join([origin, peer])
        a1, a2 = await add_agent(origin, "a1", p1), await add_agent(origin, "a2", p1)
        mine = await remember(origin, a1, "of a1", p1, seed=1)
        theirs = await remember(origin, a2, "of a2", p1, seed=2)
        add = (
            "INSERT INTO deliveries (memory_id, project_id, recipient_kind, recipient, "
            "status, at) VALUES ($1, $2, $3, $4, 'served', now())"
        )
        await origin.sql(add, theirs.id, p1, "agent", a1)
        await origin.sql(add, mine.id, p1, "agent", a2)
        await origin.sql(add, theirs.id, p1, "agent", a2)
        await origin.sql(add, mine.id, p1, "peer", peer.id)

        done = await requests.erase(origin.ctx, request(agent(a1)))

        tier = predicate(done.certificate)["tiers"]["pg.deliveries"]
        assert tier["removed"] == 2
        left = await origin.sql("SELECT memory_id, recipient_kind FROM deliveries ORDER BY seq")
        assert [(row["memory_id"], row["recipient_kind"]) for row in left] == [
            (theirs.id, "agent"),
            (mine.id, "peer"),
        ]
        retained = {one["what"]: one["n"] for one in predicate(done.certificate)["retained"]}
        assert retained["holder and delivery rows of peers"] == 1
        assert retained["tombstones"] == 1


@pytest.mark.slow
@pytest.mark.parametrize("whole_project", [False, True])
async def test_an_erasure_removes_the_profiles_that_describe_its_scope(
    origin: ErasureNode, peer: ErasureNode, whole_project: bool
) -> None:
    with trio.fail_after(LIMIT):
        p1, p2 = await join([origin, peer]), await join([origin, peer], "p2")
        a1 = await add_agent(origin, "a1", p1, [peer])
        add = "INSERT INTO profiles (project_id, node_id, version, body) VALUES ($1, $2, 1, '')"
        for project in (p1, p2):
            for node in (origin, peer):
                await peer.sql(add, project, node.id)
        scope = Scope(ScopeKind.PROJECT, p1) if whole_project else agent(a1)

        done = await requests.erase(origin.ctx, request(scope))
        await carry(origin, peer)
        await driver.drive(peer.ctx, done.erasure_id or "")

        left = await peer.sql("SELECT project_id, node_id FROM profiles")
        others = {(p2, origin.id), (p2, peer.id)} | (set() if whole_project else {(p1, peer.id)})
        assert {(row["project_id"], row["node_id"]) for row in left} == others


async def test_ledger_rows_cannot_be_changed(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        a1 = await add_agent(origin, "a1")
        await requests.erase(origin.ctx, request(agent(a1)))
        for statement in (
            "UPDATE ledger SET kind = 'intent'",
            "DELETE FROM ledger",
            "TRUNCATE ledger",
        ):
            with pytest.raises(Exception, match=r"refused|privilege") as caught:
                await origin.sql(statement)
            assert not isinstance(caught.value, MnemeshError)
        kinds = [entry.kind for entry in await origin.db.read(page, 0, 10)]
        assert kinds == ["log_opened", "intent", "certificate", "closure"]
