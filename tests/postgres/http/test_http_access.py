"""Who may call: modes, roles, scopes, limits, hosts and origins, over every route."""

from __future__ import annotations

from functools import partial
from typing import Any

import pytest
import trio

from gossip import views
from node.telemetry.log_lines import describe
from storage.model import Memory, Viewer
from storage.postgres.pool import Tx
from storage.postgres.queries import compile_query
from storage.rows.memory import memory_lists
from tests.support.postgres import SETTINGS
from tests.support.services import Edge, edge

__all__ = ["edge"]

pytestmark = pytest.mark.postgres

TEAM = {"mode": "team"}


async def test_only_an_admin_gets_the_default_agent(edge: Edge) -> None:
    edge.configure(auth=TEAM)
    everything = await edge.get("/api/memories", token=edge.token("agent"))
    assert (everything.status_code, everything.json()["error"]) == (400, "agent_id is required")
    project = await edge.get("/api/memories", token=edge.token("agent", {"project": "p"}))
    assert (project.status_code, project.json()["error"]) == (400, "agent_id is required")
    admin = await edge.get("/api/memories", token=edge.token("admin"))
    assert admin.status_code == 200


async def test_a_token_of_an_agent_that_is_gone_reads_nothing(edge: Edge) -> None:
    edge.configure(auth=TEAM)
    admin, gone = edge.token("admin"), edge.token("agent", {"agent": "ghost"})
    await edge.post("/api/memory/remember", {"content": "the harbour opens"}, token=admin)
    found = await edge.post("/api/memory/recall", {"query": "harbour"}, token=gone)
    assert (found.status_code, found.json()["results"]) == (200, [])
    wrote = await edge.post("/api/memory/remember", {"content": "x"}, token=gone)
    assert wrote.status_code == 404
    other = await edge.get("/api/memories", params={"agent_id": "default"}, token=gone)
    assert other.status_code == 403


async def test_names_with_signs_work_as_scopes(edge: Edge) -> None:
    edge.configure(auth=TEAM)
    for name in ("team-a", "a:b", 'a"b', "a'b", "名前"):
        await edge.world.agent(name)
        token = edge.token("agent", {"agent": name})
        row = await edge.post("/api/memory/remember", {"content": name}, token=token)
        assert row.json()["agent_id"] == name
        page = await edge.get("/api/memories", token=token)
        assert [one["content"] for one in page.json()["memories"]] == [name]


async def test_the_agents_list_shows_a_bound_credential_itself_alone(edge: Edge) -> None:
    edge.configure(auth=TEAM)
    await edge.world.agent("alice")
    listed = await edge.get("/api/agents", token=edge.token("agent", {"agent": "alice"}))
    assert [agent["name"] for agent in listed.json()["agents"]] == ["alice"]


async def test_a_used_up_allowance_is_told(edge: Edge) -> None:
    limits = {"batchForget": {"max": 2}, "forget": {"max": 1}}
    edge.configure(auth=TEAM | {"rate_limits": limits})
    token = edge.token("agent", {"agent": "default"})
    several = {"ids": ["0" * 32, "1" * 32]}
    for _ in range(2):
        answer = await edge.post("/api/memory/forget", several, token=token)
        assert answer.status_code == 404
    answer = await edge.post("/api/memory/forget", several, token=token)
    assert (answer.status_code, answer.json()["error"]) == (
        429,
        "rate limit exceeded: auth.rate_limits.batchForget allows 2 calls in 1m; try again in 60 s",
    )
    assert answer.json()["retryAfter"] == 1785585660000
    assert answer.headers["retry-after"] == "60"
    single = await edge.post("/api/memory/forget", {"id": "0" * 32}, token=token)
    assert single.status_code == 404


@pytest.mark.slow
async def test_in_local_mode_the_user_has_no_limits_for_changes(edge: Edge) -> None:
    for _ in range(12):
        assert (await edge.post("/api/repair/retention-sweep")).status_code == 200


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["local", "team"])
async def test_remember_import_and_recall_have_limits_for_each_caller(
    edge: Edge, mode: str
) -> None:
    limits = {"remember": {"max": 2}, "recall": {"max": 2}}
    edge.configure(auth={"mode": mode, "rate_limits": limits})
    greedy, other = edge.token("admin", id="tok_greedy"), edge.token("admin", id="tok_other")
    line = {"content": b'{"content": "c"}', "headers": {"Content-Type": "application/x-ndjson"}}
    stored = [
        await edge.post("/api/memory/remember", {"content": "a"}, token=greedy),
        await edge.post(
            "/api/memory/remember/batch", {"memories": [{"content": "b"}]}, token=greedy
        ),
        await edge.request("POST", "/api/memory/import", token=greedy, **line),
    ]
    assert [answer.status_code for answer in stored] == [200, 200, 429]
    read = [
        await edge.post("/api/memory/recall", {"query": "a"}, token=greedy),
        await edge.get("/api/memories", token=greedy),
        await edge.get("/api/memory/export", token=greedy),
    ]
    assert [answer.status_code for answer in read] == [200, 200, 429]
    assert "auth.rate_limits.recall allows 2 calls in 1m" in read[2].json()["error"]
    kept = await edge.post("/api/memory/remember", {"content": "a"}, token=other)
    assert kept.status_code == 200
    edge.world.pass_time(minutes=1)
    again = await edge.request("POST", "/api/memory/import", token=greedy, **line)
    assert again.json()["stored"] == 1


@pytest.mark.parametrize("body", [{"query": "a"}, {"filters": {"tags": "a"}, "dry_run": True}])
async def test_a_deletion_that_only_reads_counts_as_a_read(
    edge: Edge, body: dict[str, object]
) -> None:
    edge.configure(auth={"rate_limits": {"recall": {"max": 1}}})
    for path, statuses in (("forget", [200, 429]), ("delete", [429, 429])):
        answers = [await edge.post(f"/api/memory/{path}", body) for _ in range(2)]
        assert [answer.status_code for answer in answers] == statuses


async def test_slow_reads_of_a_token_leave_connections_for_others(
    edge: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    greedy = await edge.world.agent("greedy")
    await edge.world.agent("ann")
    page, begun = memory_lists.page, trio.Event()

    async def slow(tx: Tx, reader: Viewer, *args: Any, **options: Any) -> list[Memory]:
        if reader.agent_id == greedy.id:
            trio.from_thread.run_sync(begun.set, trio_token=token)
            await tx.fetch(compile_query("sleep", "SELECT pg_sleep(30)"))
        return await page(tx, reader, *args, **options)

    token = trio.lowlevel.current_trio_token()
    monkeypatch.setattr(memory_lists, "page", slow)
    async with trio.open_nursery() as nursery:
        for _ in range(2 * SETTINGS.pool_max):
            request = partial(edge.get, token=edge.token("agent", {"agent": "greedy"}))
            nursery.start_soon(request, "/api/memories")
        await begun.wait()
        await trio.sleep(0.2)
        answer = await edge.get(
            "/api/memories", token=edge.token("agent", {"agent": "ann"}, id="x")
        )
        nursery.cancel_scope.cancel()
    assert answer.status_code == 200


async def test_bytes_are_limited_before_a_body_is_read(edge: Edge) -> None:
    edge.configure(auth={"rate_limits": {"remember": {"bytes": 1_000}}})
    first = await edge.post("/api/memory/remember", {"content": "x" * 2_000})
    late = await edge.post("/api/memory/remember", {"content": "x" * 3_000_000})
    assert (first.status_code, late.status_code) == (200, 429)
    assert "auth.rate_limits.remember allows 1000 bytes in 1m" in late.json()["error"]


async def test_an_issued_token_lets_its_bearer_in(edge: Edge) -> None:
    edge.configure(auth=TEAM)
    body = {"role": "readonly", "scope": {"agent": "default"}, "ttlSeconds": 60}
    made = await edge.post("/api/auth/token", body, token=edge.token("admin"))
    token = made.json()["token"]
    assert made.json()["expiresAt"] == "2026-08-01T12:01:00.000Z"
    assert (await edge.get("/api/memories", token=token)).status_code == 200
    written = await edge.post("/api/memory/remember", {"content": "x"}, token=token)
    assert written.json()["error"] == "role 'readonly' lacks 'remember' permission"
    who = (await edge.get("/api/auth/whoami", token=token)).json()
    assert (who["authenticated"], who["claims"]["jti"]) == (True, made.json()["id"])
    edge.world.pass_time(seconds=60)
    late = await edge.get("/api/memories", token=token)
    assert (late.status_code, late.json()["error"]) == (401, "token expired")


async def test_whoami_tells_a_trusted_caller(edge: Edge) -> None:
    who = (await edge.get("/api/auth/whoami")).json()
    assert (who["authenticated"], who["trustedLocal"], who["mode"]) == (False, True, "local")
    edge.configure(auth=TEAM)
    stranger = (await edge.get("/api/auth/whoami")).json()
    assert (stranger["trustedLocal"], stranger["effectiveAccess"]["permissions"]) == (False, [])
    assert (len(who["node_id"]), stranger["node_id"]) == (32, None)


@pytest.mark.parametrize("host", ["evil.test", "evil.test:3850", "", "a b", "127.0.0.1@evil.test"])
async def test_a_rebound_name_is_turned_away(edge: Edge, host: str) -> None:
    answer = await edge.get("/health", headers={"Host": host})
    assert (answer.status_code, answer.json()["error"]) == (403, "host is not allowed")


@pytest.mark.parametrize("host", ["localhost", "127.0.0.1:3850", "[::1]:3850"])
async def test_this_machines_names_are_let_in(edge: Edge, host: str) -> None:
    assert (await edge.get("/health", headers={"Host": host})).status_code == 200


async def test_a_foreign_origin_is_turned_away(edge: Edge) -> None:
    for origin in ("http://evil.test", "null", "http://localhost:1", "http://localhost.evil.test"):
        answer = await edge.post(
            "/api/memory/remember", {"content": "x"}, headers={"Origin": origin}
        )
        assert answer.status_code == 403, origin
        assert "access-control-allow-origin" not in answer.headers
    assert await edge.world.value("SELECT count(*) FROM memories") == 0


async def test_a_preflight_is_answered_for_listed_origins_alone(edge: Edge) -> None:
    asked = {"Access-Control-Request-Method": "POST"}
    good = await edge.request(
        "OPTIONS", "/api/memories", headers=asked | {"Origin": "http://localhost:3850"}
    )
    bad = await edge.request(
        "OPTIONS", "/api/memories", headers=asked | {"Origin": "http://evil.test"}
    )
    assert (good.status_code, bad.status_code) == (204, 403)


@pytest.mark.parametrize("media", ["text/plain", "application/x-www-form-urlencoded", ""])
async def test_a_body_of_another_type_is_refused(edge: Edge, media: str) -> None:
    answer = await edge.request(
        "POST",
        "/api/memory/remember",
        content=b'{"content": "x"}',
        headers={"Content-Type": media},
    )
    assert (answer.status_code, answer.json()["error"]) == (
        415,
        "the body must be application/json",
    )


async def test_a_request_without_a_body_has_no_fields(edge: Edge) -> None:
    created = {"operation": "create_entity", "payload": {"name": "Mnemesh"}}
    assert (await edge.post("/api/ontology/operations/apply", created)).status_code == 200
    pinned = await edge.request("POST", "/api/knowledge/entities/Mnemesh/pin")
    assert (pinned.status_code, pinned.json()["pinned"]) == (200, True)
    refused = await edge.request("POST", "/api/memory/remember")
    assert (refused.status_code, refused.json()["error"]) == (400, "content is required")


async def test_a_starting_node_answers_its_health_alone(edge: Edge) -> None:
    edge.services.lifecycle.wait("starting")
    assert (await edge.get("/health")).status_code == 200
    ready = await edge.get("/ready")
    assert (ready.status_code, ready.json()["error"]) == (503, "starting")
    page = await edge.get("/api/memories")
    assert (page.status_code, page.json()["error"]) == (503, "starting")
    assert page.headers["retry-after"] == "1"


async def test_an_unexpected_failure_tells_an_id_that_is_in_the_log(
    edge: Edge, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:

    def fail(mesh: object) -> list[Any]:
        raise RuntimeError("a secret detail")

    monkeypatch.setattr(views, "members", fail)
    answer = await edge.get("/api/members")
    assert answer.status_code == 500
    assert answer.json() == {
        "error": "internal error",
        "code": "internal",
        "requestId": answer.headers["x-request-id"],
    }
    (line,) = [describe(record) for record in caplog.records if record.levelname == "ERROR"]
    assert (line["message"], line["data"]) == (
        "request failed",
        {"request": answer.headers["x-request-id"]},
    )


async def test_unknown_paths_and_methods_are_told(edge: Edge) -> None:
    assert (await edge.get("/api/nothing")).json() == {"error": "not found", "code": "not_found"}
    assert (await edge.get("/api/memory/recall")).status_code in (400, 405)
    assert (await edge.request("DELETE", "/api/memories")).status_code == 405


async def test_requests_are_counted_by_their_template(edge: Edge) -> None:
    await edge.get(f"/api/memory/{'0' * 32}")
    text = (await edge.get("/metrics")).text
    assert (
        'mnemesh_http_requests_total{method="GET",route="/api/memory/{id}",status="404"} 1.0'
        in text
    )


async def test_use_cases_are_counted_with_their_result(edge: Edge) -> None:
    for body in ({"content": "x"}, {"content": "x"}, {"content": ""}):
        await edge.post("/api/memory/remember", body)
    await edge.post("/api/memory/recall", {"query": "x"})
    text = (await edge.get("/metrics")).text
    wanted = (
        'mnemesh_memory_operations_total{operation="remember",result="ok"} 2.0',
        'mnemesh_memory_operations_total{operation="remember",result="invalid"} 1.0',
        "mnemesh_memory_deduped_total 1.0",
        "mnemesh_memory_recall_hits_count 1.0",
    )
    assert [line for line in wanted if line not in text] == []
    name = "mnemesh_memory_operations_total"
    few = (await edge.get("/metrics", params={"name": name})).text.splitlines()
    assert {line.partition("{")[0] for line in few if not line.startswith("#")} == {name}


@pytest.mark.parametrize(
    "body, duplicates",
    [
        ({"content": "x", "facts": {}}, 1),
        ({"chunks": ["x", "y"]}, 2),
        ({"messages": [{"role": "user", "content": text} for text in "xy"]}, 2),
    ],
)
async def test_duplicates_are_counted_in_every_form_of_remember(
    edge: Edge, body: dict[str, object], duplicates: int
) -> None:
    for _ in range(2):
        await edge.post("/api/memory/remember", body)
    assert f"mnemesh_memory_deduped_total {duplicates}.0" in (await edge.get("/metrics")).text
