"""Erasures over HTTP, on real PostgreSQL and with real keys."""

from __future__ import annotations

import hashlib
import json
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from erasure import driver
from erasure.offline import hashes
from erasure.offline.log_range import read_range
from erasure.offline.signed_json import Envelope
from erasure.offline.verify import verify_files
from erasure.requests import requester_of
from erasure.settings import DAY_MS
from erasure.tier_registry import OTHER_TIERS
from node.asgi.application import Application
from node.http.openapi import ALL_ROUTES
from node.version import commit
from storage.errors import Unavailable
from storage.identity import clock
from storage.rows.deletion import erasures
from tests.support.erasure_scopes import erased, filled
from tests.support.services import PORT, Edge, edge

__all__ = ["edge"]

pytestmark = pytest.mark.postgres


async def test_a_repeated_erase_gets_the_same_certificate(edge: Edge) -> None:
    agent_id = await filled(edge)
    erasure_id = await erased(edge, "bob", request_id="r1")
    first = (await edge.get(f"/api/erasures/{erasure_id}")).json()
    assert first["state"] == "closed"
    assert first["certificate"]["payloadType"].startswith("application/")
    body = {"scope": {"kind": "agent", "id": agent_id}, "request_id": "r2"}
    again = await edge.post("/api/erasures", body)
    assert (again.status_code, again.json()["removed_now"]) == (200, 0)
    assert again.json()["certificate"] == first["certificate"]


async def test_a_certificate_has_its_payload_digest_as_etag(edge: Edge) -> None:
    await filled(edge)
    erasure_id = await erased(edge, "bob")
    answer = await edge.get(f"/api/erasures/{erasure_id}/certificate")
    payload = Envelope.from_bytes(answer.content).payload
    tag = f'"{hashlib.sha256(payload).hexdigest()}"'
    assert answer.headers["content-type"] == "application/vnd.dsse+json"
    assert answer.headers["etag"] == tag
    same = await edge.get(f"/api/erasures/{erasure_id}/certificate", headers={"If-None-Match": tag})
    assert (same.status_code, same.content) == (304, b"")


async def test_the_fetched_documents_verify_without_the_node(edge: Edge, tmp_path: Path) -> None:
    await filled(edge)
    erasure_id = await erased(edge, "bob")
    files: dict[str, Path] = {}
    for name in ("certificate", "closure", "proof", "head", "trust"):
        answer = await edge.get(f"/api/erasures/{erasure_id}/{name}")
        assert answer.status_code == 200, name
        files[name] = tmp_path / f"{name}.json"
        files[name].write_bytes(answer.content)
    report = verify_files(
        files["certificate"],
        files["trust"],
        closure=files["closure"],
        proof=files["proof"],
        head=files["head"],
    )
    assert [cause.message for cause in report.causes] == []


async def test_an_erased_agent_cannot_write(edge: Edge) -> None:
    agent_id = await filled(edge)
    await erased(edge, "bob")
    answer = await edge.post("/api/memory/remember", {"content": "x", "agent_id": agent_id})
    assert answer.status_code == 410
    listed = (await edge.get("/api/erasures", params={"state": "closed"})).json()
    assert [one["kind"] for one in listed["erasures"]] == ["agent"]


async def test_name_and_id_find_the_certificate_also_after_a_restart(edge: Edge) -> None:
    agent_id = await filled(edge)
    erasure_id = await erased(edge, "bob")
    first = (await edge.get(f"/api/erasures/{erasure_id}")).json()["certificate"]
    for restarted in (False, True):
        if restarted:
            await edge.world.restart()
            edge.application = Application(edge.services, edge.authority, PORT)
        for name in ("bob", agent_id):
            again = await edge.post("/api/erasures", {"scope": {"kind": "agent", "id": name}})
            assert (again.status_code, again.json()["certificate"]) == (200, first), again.text
            body = {"content": "x", "agent_id": name}
            assert (await edge.post("/api/memory/remember", body)).status_code == 410


async def test_a_removed_agent_is_erased_by_its_name(edge: Edge) -> None:
    await filled(edge)
    await edge.request("DELETE", "/api/agents/bob")
    await edge.world.restart()
    edge.application = Application(edge.services, edge.authority, PORT)
    await erased(edge, "bob")
    assert await edge.world.value("SELECT count(*) FROM memories WHERE kind = 'cell'") == 0


async def statements(edge: Edge, **fields: Any) -> dict[str, Any]:
    """What the certificate of a new agent's erasure states."""
    await filled(edge)
    erasure_id = await erased(edge, "bob", **fields)
    envelope = (await edge.get(f"/api/erasures/{erasure_id}/certificate")).content
    found: dict[str, Any] = json.loads(Envelope.from_bytes(envelope).payload)["predicate"]
    return found


async def test_a_certificate_states_only_what_was_declared_or_checked(edge: Edge) -> None:
    erasure = edge.services.erasure
    erasure.settings = replace(erasure.settings, counts_backups=False)
    stated = await statements(edge)
    assert stated["beyond_use"] is None
    assert stated["pending"]["backups"] == {"clear_after": None, "stance": "undeclared"}
    assert set(stated["request"]) == {"basis", "due_by", "id_digest", "requested_at", "requester"}
    assert stated["request"]["requester"].startswith("key:")
    assert set(stated["tiers"]) == set(edge.services.erasure.tiers.treatments("rebuilt"))
    assert not {"mem.cache", "mem.queue", "file.export", "agg.summary"} & set(stated["tiers"])
    assert stated["software"].get("commit") == commit()


async def test_a_declared_backup_window_gives_the_date(edge: Edge) -> None:
    erasure = edge.services.erasure
    erasure.settings = replace(erasure.settings, backup_window_ms=30 * DAY_MS, counts_backups=False)
    stated = await statements(edge)
    day = (edge.world.now[0] + timedelta(days=30)).date().isoformat()
    assert stated["beyond_use"]["deleted_by"] == day
    assert stated["pending"]["backups"] == {"clear_after": day, "stance": "beyond-use"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("error_ms", "stated"),
    [(40, {"source": "ntp", "uncertainty_ms": 40}), (None, {"source": "unsynced"})],
)
async def test_the_state_of_the_clock_is_measured(
    edge: Edge, monkeypatch: pytest.MonkeyPatch, error_ms: int | None, stated: dict[str, Any]
) -> None:
    monkeypatch.setattr(clock, "largest_error_ms", lambda: error_ms)
    assert (await statements(edge))["clock"] == stated


async def test_who_asked_and_when_is_in_the_certificate(edge: Edge) -> None:
    given = {"by": "ticket 4711", "request_date": "2026-07-20"}
    request = (await statements(edge, **given))["request"]
    assert request["by"] == "ticket 4711"
    assert request["requested_at"] == "2026-07-20T00:00:00Z"
    assert request["due_by"] == "2026-08-19T00:00:00Z"


async def test_a_date_that_has_begun_only_east_of_utc_is_certified_as_now(edge: Edge) -> None:
    request = (await statements(edge, request_date="2026-08-02"))["request"]
    assert request["requested_at"] == "2026-08-01T12:00:00Z"


async def test_two_credentials_have_two_pseudonyms(edge: Edge) -> None:
    edge.configure(auth={"mode": "team"})
    found = []
    for number, role in enumerate(("admin", "officer", "admin")):
        await edge.world.agent(f"a{number}")
        token = edge.token(role, id=f"tok_{role}")
        body = {"scope": {"kind": "agent", "id": f"a{number}"}}
        begun = (await edge.post("/api/erasures", body, token=token)).json()
        row = await edge.services.db.read(erasures.get, begun["erasure_id"])
        assert row is not None
        found.append(row.requester)
    assert found[0] == found[2] != found[1]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ({"request_date": "2026-08-03"}, "request_date is in the future"),
        ({"request_date": "2026-08-01T13:00:00Z"}, "request_date is in the future"),
        (
            {"request_date": "yesterday"},
            'request_date must be a date or time like 2026-08-01T12:00:00Z, not "yesterday"',
        ),
        (
            {"request_date": "2026-02-30"},
            'request_date must be a date or time like 2026-08-01T12:00:00Z, not "2026-02-30"',
        ),
        ({"by": ""}, "by must not be empty"),
        ({"by": "a\nb"}, "by must have 1 to 200 printable characters"),
    ],
)
async def test_a_wrong_request_is_refused_and_nothing_begins(
    edge: Edge, fields: dict[str, str], error: str
) -> None:
    await filled(edge)
    answer = await edge.post("/api/erasures", {"scope": {"kind": "agent", "id": "bob"}} | fields)
    assert (answer.status_code, answer.json()["error"]) == (400, error)
    assert await edge.world.value("SELECT count(*) FROM erasures") == 0


async def test_an_absence_is_signed_only_after_all_places_were_searched(edge: Edge) -> None:
    keys = edge.world.node.keys
    unknown = keys.create_agent()
    key = keys.agent(unknown)
    assert key is not None
    keys.remove_agent(unknown)
    body = {"scope": {"kind": "agent", "id": unknown.hex()}, "assert_absent": True}
    absence = (await edge.post("/api/erasures", body)).json()["absence"]
    stated = json.loads(Envelope.from_json(absence).payload)["predicate"]
    all_tiers = edge.services.erasure.tiers.treatments("rebuilt")
    assert set(OTHER_TIERS) < set(stated["searched"]) < set(all_tiers)
    keys.keep_agent(key)
    found = await edge.post("/api/erasures", body)
    assert (found.status_code, found.json()["code"]) == (409, "scope_present")


async def test_a_dry_run_counts_and_changes_nothing(edge: Edge) -> None:
    await filled(edge)
    body = {"scope": {"kind": "agent", "id": "bob"}, "dry_run": True}
    answer = await edge.post("/api/erasures", body)
    assert (answer.status_code, answer.json()["state"]) == (200, "planned")
    assert answer.json()["plan"]["tiers"]
    assert await edge.world.value("SELECT count(*) FROM erasures") == 0


@pytest.mark.slow
@pytest.mark.parametrize(
    ("scope", "status", "code"),
    [
        ({"kind": "agent", "id": ""}, 400, "invalid"),
        ({"kind": "agent", "id": "*"}, 404, "not_found"),
        ({"kind": "agent", "id": "0" * 32}, 404, "not_found"),
        ({"kind": "world", "id": "1" * 32}, 400, "scope_invalid"),
        ({"kind": "agent", "id": "1" * 32}, 404, "not_found"),
        ({"kind": "agent"}, 400, "invalid"),
        ({}, 400, "invalid"),
    ],
)
async def test_there_is_no_default_scope(
    edge: Edge, scope: dict[str, str], status: int, code: str
) -> None:
    answer = await edge.post("/api/erasures", {"scope": scope})
    assert (answer.status_code, answer.json()["code"]) == (status, code)


async def test_a_request_id_belongs_to_one_scope(edge: Edge) -> None:
    await filled(edge, "bob")
    await filled(edge, "eve")
    await erased(edge, "bob", request_id="same")
    body = {"scope": {"kind": "agent", "id": "eve"}, "request_id": "same"}
    answer = await edge.post("/api/erasures", body)
    assert (answer.status_code, answer.json()["code"]) == (409, "request_id_conflict")


async def test_an_officer_of_one_agent_cannot_read_erasures_of_others(edge: Edge) -> None:
    await filled(edge, "bob")
    eve = await filled(edge, "eve")
    erasure_id = await erased(edge, "bob")
    edge.configure(auth={"mode": "team"})
    token = edge.token("officer", {"agent": eve})
    about = "/api/erasures/{id}"
    paths = [
        each.path for each in ALL_ROUTES if each.method == "GET" and each.path.startswith(about)
    ]
    assert len(paths) > 5
    for path in paths:
        foreign, missing = [
            await edge.get(path.format(id=each), token=token)
            for each in (erasure_id, f"er_{'0' * 32}")
        ]
        assert (foreign.status_code, foreign.text) == (404, missing.text), path
    admin = edge.token("admin")
    await edge.world.agent("third")
    body = {"scope": {"kind": "agent", "id": "third"}}
    assert (await edge.post("/api/erasures", body, token=token)).status_code == 403
    listed = await edge.get("/api/erasures", token=token)
    assert (listed.status_code, listed.json()["erasures"]) == (200, [])
    assert (await edge.get(f"/api/erasures/{erasure_id}", token=admin)).status_code == 200


async def test_an_erasure_forgets_where_recalls_went_in_the_graph(edge: Edge) -> None:
    await filled(edge, "bob")
    claim = {"entity": "Lovelace", "aspect": "pets", "group_key": "dogs", "claim_key": "name"}
    change = {"operation": "set_claim_value", "payload": claim | {"value": "Rufus"}}
    made = await edge.post("/api/ontology/operations/apply", change | {"agent_id": "bob"})
    assert made.is_success, made.text
    assert (
        await edge.post("/api/memory/recall", {"agent_id": "bob", "query": "Lovelace"})
    ).is_success
    walks = edge.services.search.last_walks
    assert len(walks) == 1
    await erased(edge, "bob")
    assert walks == {}


async def test_an_erased_agent_can_be_reopened(edge: Edge) -> None:
    agent_id = await filled(edge)
    await erased(edge, "bob")
    answer = await edge.post("/api/scopes/reopen", {"scope": {"kind": "agent", "id": agent_id}})
    assert (answer.status_code, answer.json().get("epoch")) == (200, 2), answer.text


@pytest.mark.parametrize(
    "cursor",
    [
        "",
        "x",
        "\x00",
        "MDAwMS0wMS0wMVQwMDowMDowMCsxNDowMCBlcl94",
        f"{'9' * 17}-er_{'a' * 51}",
        f"{'9' * 18}-er_{'a' * 52}",
        f"-1-er_{'a' * 52}",
    ],
)
@pytest.mark.slow
async def test_a_cursor_out_of_range_is_refused(edge: Edge, cursor: str) -> None:
    answer = await edge.get("/api/erasures", params={"cursor": cursor})
    assert (answer.status_code, answer.json()["error"].partition(" must ")[0]) == (400, "cursor")


@pytest.mark.slow
async def test_erasures_are_listed_by_pages(edge: Edge) -> None:
    """The cursor of a page leads to the next."""
    ids = []
    for name in ("a1", "a2", "a3"):
        await filled(edge, name)
        ids.append(await erased(edge, name))
        edge.world.pass_time(seconds=1)
    found: list[str] = []
    query = {"limit": "1"}
    while len(found) < 4:
        page = (await edge.get("/api/erasures", params=query)).json()
        found += [one["erasure_id"] for one in page["erasures"]]
        if "nextCursor" not in page:
            break
        query["cursor"] = page["nextCursor"]
    assert found == ids[::-1]


async def test_the_ledger_is_read_proven_and_checked(edge: Edge) -> None:
    for path in ("head", "consistency"):
        answer = await edge.get(f"/api/ledger/{path}")
        assert (answer.status_code, "is empty" in answer.json()["error"]) == (404, True)
    await filled(edge)
    erasure_id = await erased(edge, "bob")
    answer = await edge.get("/api/ledger/head")
    head = json.loads(Envelope.from_bytes(answer.content).payload)
    size, root = head["size"], bytes.fromhex(head["root"])

    lines = (await edge.get("/api/ledger/entries")).content.splitlines()
    assert read_range(lines, erasure_id, [size]).roots == {size: root}
    lines = (await edge.get(f"/api/erasures/{erasure_id}/log")).content.splitlines()
    part = read_range(lines, erasure_id, [2, size])
    assert part.roots == {size: root}
    assert [kind for _, kind in part.listed.values()] == ["certificate", "closure"]

    proof = (await edge.get("/api/ledger/consistency", params={"old": "2"})).json()
    path = [bytes.fromhex(one) for one in proof["path"]]
    entries = (await edge.get("/api/ledger/entries")).content.splitlines()[1:3]
    assert hashes.verify_consistency(2, size, hashes.root(entries), root, path)
    assert (await edge.get("/api/ledger/consistency", params={"old": "99"})).status_code == 400
    report = (await edge.post("/api/ledger/check", {})).json()
    assert (report["size"], report["fault"], report["forks"]) == (size, None, [])


@pytest.mark.slow
async def test_leaves_and_their_key_end_with_the_audit_period_unless_held(edge: Edge) -> None:
    await filled(edge, "bob")
    await filled(edge, "eve")
    kept = await edge.post("/api/memory/remember", {"content": "a claim", "agent_id": "eve"})
    await edge.post("/api/holds", {"ground": "law", "memories": [kept.json()["id"]]})
    free, held = await erased(edge, "bob"), await erased(edge, "eve")
    certificate = (await edge.get(f"/api/erasures/{free}/certificate")).content
    keys, retention = edge.world.node.keys, edge.world.retention()
    edge.world.pass_time(days=6 * 365 - 1)
    assert (await retention.sweep())["erasureLeavesPurged"] == 0
    edge.world.pass_time(days=2)
    state = (await retention.states())["hashes of erased ids"]
    assert (state.due, state.held) == (2, 1)
    assert (await retention.sweep())["erasureLeavesPurged"] == 1
    left = await edge.world.value("SELECT array_agg(DISTINCT erasure_id) FROM erasure_leaves")
    assert left == keys.leaf_key_ids() == [held]
    keys.create_leaf_key(free)  # as after a crash between the commit and the removal
    assert [(await retention.sweep())["erasureLeavesPurged"] for _ in range(2)] == [1, 0]
    assert keys.leaf_key_ids() == [held]
    assert (await edge.get(f"/api/erasures/{free}/certificate")).content == certificate


async def test_an_officer_erases_more_than_three_agents_a_minute(edge: Edge) -> None:
    ids = [await filled(edge, f"agent{number}") for number in range(6)]
    edge.configure(auth={"mode": "team", "rate_limits": {"erase": {"max": 5}}})
    token, codes = edge.token("officer"), []
    for agent_id in ids:
        body = {"scope": {"kind": "agent", "id": agent_id}}
        codes.append((await edge.post("/api/erasures", body, token=token)).status_code)
    assert codes == [202] * 5 + [429]


async def test_the_register_of_requests_has_the_limit_of_erasures(edge: Edge) -> None:
    edge.configure(auth={"mode": "team", "rate_limits": {"erase": {"max": 3}, "admin": {"max": 1}}})
    token, body = edge.token("officer"), {"reference": "ticket", "basis": "contract"}
    answers = [await edge.post("/api/requests", body, token=token) for _ in range(4)]
    assert [each.status_code for each in answers] == [200, 200, 200, 429]


async def test_an_agent_erases_itself_and_no_other(edge: Edge) -> None:
    await edge.world.agent("eve", project_id=await edge.world.project("red"))
    bob = await filled(edge)
    edge.configure(auth={"mode": "team", "rate_limits": {"forceDelete": {"max": 100}}})
    own, place = edge.token("agent", {"agent": "bob"}), "/api/erasures/self"
    for token, kind, name in (
        (own, "agent", "eve"),
        (own, "agent", "unknown"),
        (edge.token("readonly", {"agent": "bob"}), "agent", "bob"),
        (edge.token("operator"), "agent", "bob"),
        (edge.token("agent", {"agent": "eve"}), "project", "red"),
        (edge.token("agent", {"project": "red"}), "project", "red"),
        (edge.token("agent", {"project": "red"}), "agent", "eve"),
    ):
        refused = await edge.post(place, {"scope": {"kind": kind, "id": name}}, token=token)
        assert refused.status_code == 403, (kind, name)
    body = {"scope": {"kind": "agent", "id": "bob"}}
    assert (await edge.post(place, body | {"by": "a court"}, token=own)).status_code == 400
    memory = await edge.world.value("SELECT id FROM memories WHERE kind = 'cell'")
    disputed, officer = {"memories": [memory.hex()]}, edge.token("officer")
    await edge.post("/api/restrictions", disputed, token=officer)
    assert (await edge.post(place, body, token=own)).status_code == 409
    await edge.post("/api/restrictions/lift", disputed, token=officer)
    assert await edge.world.value("SELECT count(*) FROM erasures") == 0
    begun = await edge.post(place, body, token=own)
    assert begun.status_code == 202, begun.text
    await driver.drive(edge.services.erasure, begun.json()["erasure_id"])
    for name in ("bob", bob):
        again = await edge.post(place, {"scope": {"kind": "agent", "id": name}}, token=own)
        assert again.json().get("certificate"), again.text
    assert await edge.world.value("SELECT count(*) FROM memories WHERE kind = 'cell'") == 0


async def test_an_erasure_is_linked_although_its_call_ends_after_the_intent(
    edge: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A reload ends the call so. The memories are gone then, and no search could link them."""

    async def interrupted(*_: object) -> None:
        raise Unavailable

    monkeypatch.setattr(driver, "hide", interrupted)
    stored = (await edge.post("/api/memory/remember", {"content": "Marta owes rent"})).json()
    registered = {"reference": "case 7", "basis": "contract", "identity_checked": True}
    await edge.post("/api/requests", registered)
    body = {"memories": [stored["id"]], "subject_request": 1}
    assert (await edge.post("/api/erasures/selection", body)).status_code == 503
    (request,) = (await edge.get("/api/requests")).json()["requests"]
    assert request["erasures"] == [await edge.world.value("SELECT erasure_id FROM erasures")]


async def test_a_dry_run_lists_the_approvals_that_can_be_given(edge: Edge) -> None:
    await edge.world.agent("bob", project_id=await edge.world.project("red"))
    context = edge.services.erasure
    context.settings = replace(context.settings, two_keys=True)
    registered = {"reference": "case 7", "basis": "contract", "identity_checked": True}
    await edge.post("/api/requests", registered)

    async def ask(who: str, of: Any = "all", **fields: Any) -> Any:
        body = {"scope": {"kind": "project", "id": "red"}} | fields
        token = edge.token("officer", of, id=who)
        return (await edge.post("/api/erasures", body, token=token)).json()

    assert (await ask("ann", dry_run=True))["plan"]["approvals"] == []
    await ask("thief")
    edge.authority.revoke(["thief"])
    await ask("ann", subject_request=1)
    (own,) = (await ask("ann", dry_run=True))["plan"]["approvals"]
    assert (own["is_own"], own["subject_request"]) == (True, 1)
    (waiting,) = (await ask("ben", {"project": "red"}, dry_run=True))["plan"]["approvals"]
    assert (waiting["is_own"], waiting["subject_request"]) == (False, None)
    stated = {name: waiting[name] for name in ("basis", "by", "request_date")}
    begun = await ask("ben", {"project": "red"}, approve=waiting["id"], **stated)
    (request,) = (await edge.get("/api/requests")).json()["requests"]
    assert request["erasures"] == [begun["erasure_id"]]
    plan = (await ask("ann", dry_run=True))["plan"]
    assert (plan["earlier_erasure"], "approvals" in plan) == (begun["erasure_id"], False)


async def test_an_approval_can_name_the_request_that_the_erasure_answers(edge: Edge) -> None:
    await edge.world.agent("bob", project_id=await edge.world.project("red"))
    context = edge.services.erasure
    context.settings = replace(context.settings, two_keys=True)
    registered = {"reference": "case 7", "basis": "contract", "identity_checked": True}
    await edge.post("/api/requests", registered | {"received": "2026-02-01"})
    stated = {"basis": "contract", "by": "case 7", "request_date": "2026-02-01"}

    async def ask(who: str, **fields: Any) -> Any:
        body = {"scope": {"kind": "project", "id": "red"}} | stated | fields
        token = edge.token("officer", "all", id=who)
        return (await edge.post("/api/erasures", body, token=token)).json()

    key = (await ask("ann"))["error"].split()[-1]
    begun = await ask("ben", approve=key, subject_request=1)
    shown = (await edge.get(f"/api/erasures/{begun['erasure_id']}")).json()
    assert shown["due_by"][:10] == "2026-03-01"
    group = await edge.world.value("SELECT config->>'group' FROM erasures")
    assert group.startswith("request 1 of 2026-02-01")


async def test_a_project_is_erased_by_two_credentials(edge: Edge) -> None:
    for name in ("red", "blue"):
        await edge.world.agent(f"of-{name}", project_id=await edge.world.project(name))
    edge.configure(auth={"mode": "team", "rate_limits": {"forceDelete": {"max": 100}}})
    context = edge.services.erasure
    context.settings = replace(context.settings, two_keys=True)

    async def ask(
        who: str, status: int, role: str = "officer", of: Any = "all", **more: Any
    ) -> Any:
        body = {"scope": {"kind": "project", "id": "red"}} | more
        answer = await edge.post(
            "/api/erasures", body, token=edge.token(role, of, id=who, ttl_s=200_000)
        )
        assert answer.status_code == status, answer.text
        return answer.json().get("erasure_id") or answer.json().get("error", "-").split()[-1]

    old = await ask("ann", 409)
    edge.world.pass_time(hours=24)
    await ask("ben", 409, approve=old)
    stolen, request = await ask("thief", 409), await ask("ann", 409)
    edge.authority.revoke(["thief"])
    await ask("ben", 409, approve=stolen)
    await ask("ann", 403, approve=request)
    await ask("ben", 403, "operator", approve=request)
    await ask("ben", 403, of={"project": "blue"}, approve=request)
    await ask("ben", 409, approve=request, scope={"kind": "project", "id": "blue"})
    await ask("ben", 409, approve=request, basis="contract")
    await ask("ben", 200, approve=request, dry_run=True)
    assert await edge.world.value("SELECT count(*) FROM erasures") == 0
    erasure_id = await ask("ben", 202, approve=request)
    await driver.drive(context, erasure_id)
    signed = await edge.get(f"/api/erasures/{erasure_id}/certificate", token=edge.token("admin"))
    stated = json.loads(Envelope.from_bytes(signed.content).payload)["predicate"]["request"]
    both = [f"key:{requester_of(context.node, who).hex()}" for who in ("ann", "ben")]
    assert [stated["requester"], stated["approver"]] == both
