"""Erasing, reporting, exporting, restricting and holding one user, over the HTTP API."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from erasure import bundle, driver, journal, notices, requests
from erasure.erasure_context import State
from erasure.log_entries import LedgerKind
from erasure.offline import hashes
from erasure.offline.report import Verdict
from erasure.offline.verify import verify_files
from erasure.tier_registry import UnknownTier, check_catalog
from node.memory.settings import Quota, Quotas
from storage.identity.records import MAX_SELECTED
from storage.model import Scope, ScopeKind
from storage.user_scope import UserScope, user_digest
from tests.support.commands import run
from tests.support.erasure_nodes import request
from tests.support.evidence import write_files
from tests.support.hostile_histories import stored_bytes
from tests.support.memory import lit
from tests.support.services import Edge, edge, served
from tests.support.user_erasures import ANN, BOB, WHOSE, erase, node, ok, remember, texts, traces_of

__all__ = ["edge", "node", "served"]

pytestmark = pytest.mark.postgres

CANARY = "quetzalcoatl"


async def test_nothing_of_an_erased_user_remains_in_any_table_or_file(node: Edge) -> None:
    node.configure(telemetry={"recall_qa_enabled": True})
    claim = {"entity": f"Doctor {CANARY}", "aspect": "visits", "claim_key": "day", "value": CANARY}
    await remember(node, BOB, "Bob likes tea")
    await remember(node, None, "The shop opens at nine")
    await remember(node, ANN, f"Ann sees {CANARY}", facts={"claims": [claim], "apply": True})
    edited = await remember(node, ANN, f"Ann lives in {CANARY}", tags=[CANARY])
    await ok(node, "/api/memory/modify", WHOSE | {"id": edited, "content": "Ann has moved"})
    for how in ("delete", "forget"):
        gone = await remember(node, ANN, f"Please {how} {CANARY}")
        await ok(node, f"/api/memory/{how}", WHOSE | {"id": gone})
    await ok(node, "/api/memory/recall", WHOSE | {"query": f"where is {CANARY}"})
    issue = {"role": "agent", "scope": {"agent": "support"}, "user_id": ANN, "label": CANARY}
    token = (await ok(node, "/api/auth/token", issue))["token"]
    await node.services.recall_log.store()
    await node.services.workers.snapshots.write()
    await ok(node, "/api/memory/recall", WHOSE | {"query": f"{CANARY} is still in the buffer"})
    before = await stored_bytes(node.world)
    assert CANARY.encode() in before
    assert ANN.encode() in before

    assert (await erase(node))["state"] == "closed"

    await node.services.recall_log.store()
    await node.world.change("ANALYZE")
    statistics = await node.world.rows("SELECT s::text FROM pg_stats s")
    left = await stored_bytes(node.world) + repr(statistics).encode()
    left += repr([*node.world.graph.residents()]).encode() + (await node.get("/metrics")).content
    assert [mark for mark in (CANARY.encode(), *traces_of(ANN)) if mark in left] == []
    assert await texts(node, BOB) == ["Bob likes tea"]
    assert (await node.get("/api/memories", token=token)).status_code == 401


async def test_only_the_person_can_tell_that_the_evidence_is_theirs(
    node: Edge, tmp_path: Path
) -> None:
    await remember(node, ANN, "Ann likes tea")
    erasure_id = (await erase(node))["erasure_id"]
    documents = await bundle.collect(node.services.erasure, erasure_id)
    files = write_files(tmp_path / "evidence", documents)
    report = await ok(node, "/api/users/report", WHOSE)
    other = await ok(node, "/api/users/report", WHOSE | {"user_id": BOB})
    assert [each["erasure_id"] for each in report["erasures"]] == [erasure_id]

    def verdict(user: str, proof: str) -> int:
        assert files["certificate"]
        assert files["trust"]
        return verify_files(files["certificate"], files["trust"], user=(user, proof)).exit_code

    assert verdict(ANN, report["proof"]) == Verdict.PENDING
    assert verdict(BOB, report["proof"]) == Verdict.WRONG
    assert verdict(BOB, other["proof"]) == Verdict.WRONG
    assert verdict(ANN, "zz") == Verdict.MALFORMED


@pytest.mark.slow
async def test_a_returning_user_starts_empty_and_can_be_erased_again(node: Edge) -> None:
    await remember(node, ANN, "Ann likes tea")
    await remember(node, ANN, "Ann bought a kettle", agent_id="sales")
    first = await erase(node, request_id="one")
    assert (await erase(node))["erasure_id"] == first["erasure_id"]
    await remember(node, ANN, "Ann likes tea")
    assert (await erase(node, request_id="one"))["erasure_id"] == first["erasure_id"]
    assert await texts(node, ANN) == ["Ann likes tea"]
    assert (await erase(node))["erasure_id"] != first["erasure_id"]
    assert await texts(node, ANN) == []
    assert await texts(node, ANN, "sales") == ["Ann bought a kettle"]


@pytest.mark.slow
async def test_an_old_export_is_refused_after_its_tombstones_are_gone(node: Edge) -> None:
    async def imported(lines: bytes) -> tuple[int, int]:
        headers = {"Content-Type": "application/x-ndjson"}
        answer = await node.request("POST", "/api/memory/import", content=lines, headers=headers)
        return answer.json()["stored"] + answer.json()["deduped"], answer.json()["refused"]

    await remember(node, ANN, "Ann likes tea")
    old = (await node.post("/api/users/export", WHOSE)).content
    await erase(node)
    await node.world.change("DELETE FROM tombstones")
    await remember(node, ANN, "Ann was born in May", created_at="2001-01-01")
    assert await imported(old) == (0, 1)
    adopted = json.loads(old) | {"to_agent": "sales", "adopt": True}
    assert await imported(json.dumps(adopted).encode()) == (0, 1)
    assert await imported((await node.post("/api/users/export", WHOSE)).content) == (1, 0)


async def test_writes_are_refused_and_reads_are_empty_while_the_erasure_runs(edge: Edge) -> None:
    agent = await edge.services.registry.put("support")
    for text in ("Ann likes tea", "Ann likes jam"):  # the second takes the single statement
        await remember(edge, ANN, text)
    scope = UserScope.of(Scope(ScopeKind.AGENT, agent.id), ANN)
    erasure_id = await requests.intend(edge.services.erasure, request(scope))
    assert isinstance(erasure_id, str)
    refused = await edge.post("/api/memory/remember", WHOSE | {"content": "Ann likes milk"})
    assert refused.json()["code"] == "scope_erased"
    assert await texts(edge, ANN) == []
    assert (await ok(edge, "/api/memory/recall", WHOSE | {"query": "tea"}))["results"] == []
    await remember(edge, BOB, "Bob likes tea")


async def test_the_erasure_continues_after_a_crash_in_any_state(edge: Edge) -> None:
    agent, context = await edge.services.registry.put("support"), edge.services.erasure
    await remember(edge, ANN, f"Ann likes {CANARY}")
    scope = UserScope.of(Scope(ScopeKind.AGENT, agent.id), ANN)
    erasure_id = await requests.intend(context, request(scope))
    assert isinstance(erasure_id, str)
    seen: set[str] = set()

    def crash_once(point: str) -> None:
        if point in set(State) - seen:
            seen.add(point)
            raise InterruptedError

    context.checkpoint = crash_once
    while State.CLOSED not in seen:
        with pytest.raises(InterruptedError):
            await driver.drive(context, erasure_id)
    assert CANARY.encode() not in await stored_bytes(edge.world)
    await remember(edge, ANN, "Ann is back")


async def test_an_erasure_that_a_restored_backup_lacks_is_repeated_from_the_ledger(
    edge: Edge,
) -> None:
    agent, context = await edge.services.registry.put("support"), edge.services.erasure
    await remember(edge, ANN, f"Ann likes {CANARY}")
    await remember(edge, BOB, "Bob likes tea")
    node, owner = context.node, Scope(ScopeKind.AGENT, agent.id)
    for user in (ANN, "someone who came after the backup"):
        handle = node.handle(UserScope.of(owner, user))
        erasure_id = hashes.erasure_id(node.mesh_id, handle, 1)
        intent = {"erasure_id": erasure_id, "epoch": 1, "scope_handle": handle}
        await context.db.transact(journal.append, node, LedgerKind.INTENT, node.wall(), intent)

    assert await notices.repeat_lost(context) == 1
    await driver.resume(context)

    assert CANARY.encode() not in await stored_bytes(edge.world)
    assert await texts(edge, BOB) == ["Bob likes tea"]
    await remember(edge, ANN, "Ann is back")
    assert await notices.repeat_lost(context) == 0
    assert await texts(edge, ANN) == ["Ann is back"]


@pytest.mark.slow
async def test_one_certificate_covers_more_memories_than_a_selection_may_have(node: Edge) -> None:
    memory = lit(bytes.fromhex((await remember(node, ANN, "Ann likes tea")).replace("-", "")))
    await node.world.change(
        "INSERT INTO memories SELECT (jsonb_populate_record(m, jsonb_build_object("
        "'id', uuid_send(gen_random_uuid()), 'content_hash', n::text))).* "
        f"FROM memories m, generate_series(1, {MAX_SELECTED}) n WHERE m.id = {memory}"
    )
    plan = (await ok(node, "/api/erasures/user", WHOSE | {"dry_run": True}))["plan"]
    assert plan["tiers"]["pg.memories"] == MAX_SELECTED + 1
    await erase(node)
    assert await node.world.value("SELECT count(*) FROM memories WHERE user_id IS NOT NULL") == 0


async def test_a_hold_refuses_the_erasure_and_covers_later_memories(node: Edge) -> None:
    await remember(node, ANN, "Ann likes tea")
    hold = await ok(node, "/api/users/hold", WHOSE | {"ground": "law"})
    await remember(node, ANN, "Ann likes jam")
    (listed,) = (await node.get("/api/holds")).json()["holds"]
    assert (listed["covers"], listed["memories"]) == ("user", 2)
    assert (await node.post("/api/erasures/user", WHOSE)).json()["code"] == "hold_in_force"
    await node.request("DELETE", f"/api/holds/{hold['hold']}")
    assert (await erase(node))["held"] == []


@pytest.mark.slow
async def test_a_held_memory_stays_hidden_and_goes_after_its_release(node: Edge) -> None:
    kept = await remember(node, ANN, f"Ann owes {CANARY}")
    await remember(node, ANN, "Ann likes tea")
    hold = await ok(node, "/api/holds", {"memories": [kept], "ground": "law"})
    erased = await erase(node)
    assert [each["id"] for each in erased["held"]] == [kept]
    await remember(node, ANN, "Ann is back")
    await node.request("DELETE", f"/api/holds/{hold['hold']}")
    await driver.resume(node.services.erasure)
    assert CANARY.encode() not in await stored_bytes(node.world)
    assert await texts(node, ANN) == ["Ann is back"]


async def test_a_quota_limits_each_user_and_starts_again_after_their_erasure(node: Edge) -> None:
    node.world.configure(quotas=Quotas(user=Quota(memories=1)))
    await remember(node, ANN, "Ann likes tea")
    await remember(node, BOB, "Bob likes tea")
    refused = await node.post("/api/memory/remember", WHOSE | {"content": "Ann likes jam"})
    assert "quotas.user.memories" in refused.json()["error"]
    await erase(node)
    await remember(node, ANN, "Ann likes jam")


async def test_a_restricted_user_is_hidden_exported_and_not_written_to(node: Edge) -> None:
    await remember(node, ANN, "Ann likes tea")
    assert (await ok(node, "/api/users/restrict", WHOSE))["changed"] == 1
    assert await texts(node, ANN) == []
    refused = await node.post("/api/memory/remember", WHOSE | {"content": "Ann likes jam"})
    assert refused.json()["code"] == "user_restricted"
    by_agent = node.token("agent", {"agent": "support"})
    assert (await node.post("/api/erasures/user", WHOSE, token=by_agent)).status_code == 409
    assert (await node.post("/api/users/export", WHOSE)).json()["content"] == "Ann likes tea"
    assert (await ok(node, "/api/users/report", WHOSE))["restricted"]
    assert (await ok(node, "/api/users/unrestrict", WHOSE))["changed"] == 1
    await remember(node, ANN, "Ann likes jam")
    assert await texts(node, ANN) == ["Ann likes jam", "Ann likes tea"]
    assert user_digest(ANN).hex().encode() not in await stored_bytes(node.world)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fields", "scope", "status"),
    [
        ({}, {"agent": "sales"}, 403),
        ({"agent_id": None, "project": "team"}, "all", 403),
        ({"user_id": BOB}, "all", 200),
        ({"user_id": ""}, "all", 400),
        ({"user_id": None}, "all", 400),
        ({"project": "team"}, "all", 400),
    ],
)
async def test_a_wrong_request_erases_nothing(
    node: Edge, fields: dict[str, Any], scope: Any, status: int
) -> None:
    await node.services.projects.create("team")
    await remember(node, ANN, "Ann likes tea")
    answer = await node.post("/api/erasures/user", WHOSE | fields, token=node.token("agent", scope))
    assert answer.status_code == status, answer.text
    assert await texts(node, ANN) == ["Ann likes tea"]


@pytest.mark.slow
async def test_the_commands_report_export_and_erase_a_user(node: Edge, served: Edge) -> None:
    await remember(node, ANN, "Ann likes tea")
    whose = (ANN, "--agent", "support")
    for command, shown in (
        (("user", "export"), "Ann likes tea"),
        (("user", "report"), "Memories: 1"),
        (("user", "restrict"), "1 memory restricted"),
        (("erase", "user", "--dry-run"), "nothing was deleted"),
        (("erase", "user", "--yes"), "evidence: mnemesh certificate er_"),
        (("user", "report"), "Proof for `mnemesh verify --user`"),
    ):
        assert shown in (await run(served, *command, *whose)).output


async def test_every_table_with_a_user_takes_part_in_their_erasure(edge: Edge) -> None:
    unindexed = await edge.world.rows(
        "SELECT table_name FROM information_schema.columns c "
        "JOIN information_schema.tables USING (table_schema, table_name) "
        "WHERE column_name = 'user_id' AND table_type = 'BASE TABLE' AND NOT EXISTS "
        "(SELECT FROM pg_indexes WHERE tablename = c.table_name AND indexdef LIKE '%user_digest(%')"
    )
    assert unindexed == []
    odd = "ü\\x41'"
    found = await edge.world.value(f"SELECT user_digest($id${odd}$id$)")
    assert found == user_digest(odd)
    await edge.world.change("ALTER TABLE memory_jobs ADD COLUMN user_id text")
    with pytest.raises(UnknownTier, match="would miss: memory_jobs"):
        await edge.services.db.read(check_catalog)
    await edge.world.change("ALTER TABLE memory_jobs DROP COLUMN user_id")
