"""`mnemesh status` says what is wrong, since when, because of what, and what to do."""

from __future__ import annotations

import json
import os
import shutil
import ssl
from collections.abc import Callable
from dataclasses import replace
from types import SimpleNamespace

import pytest

from erasure import journal
from erasure.erasure_context import RefusedRecord
from gossip.cores.liveness import LivenessTick, Unreachable
from gossip.cores.moment import Moment
from gossip.cores.skipped import SkippedRecords
from gossip.wire.hello import OtherProtocol
from node.admin import went_back
from node.config.reload import ReloadResult
from node.monitoring.mesh_problems import FIRST_CONTACT
from node.services import Services
from storage.health import TaskKind
from storage.hot.snapshot import SnapshotFailed
from storage.identity.keyring import NodeIdentity
from storage.rows.deletion import ledger
from storage.rows.deletion.ledger import WitnessedRow
from storage.rows.local import node_state
from storage.rows.mesh import outbox
from storage.rows.mesh.outbox import OutboxTopic
from tests.support.commands import run
from tests.support.memory import other_identity
from tests.support.services import Edge, edge, served, write_config
from tests.support.status_problems import PEER, problems, quarantine

__all__ = ["edge", "served"]

pytestmark = pytest.mark.slow


async def test_a_healthy_node_has_no_problems(served: Edge) -> None:
    result = await run(served, "status")
    assert (result.exit_code, result.stdout.splitlines()[0]) == (0, "healthy, no problems")


async def test_a_problem_has_a_time_a_cause_a_remedy_and_an_exit_code(served: Edge) -> None:
    project = await served.world.project("team", _peer(served).certificate_der)
    quarantine(served.services, project)
    served.world.pass_time(minutes=5)
    first = await problems(served)
    served.world.pass_time(minutes=5)
    again = await problems(served)
    assert again["quarantined"] == first["quarantined"]
    shown = again["quarantined"]
    assert (shown["project"], "no peer has sent its deletions" in shown["text"]) == ("team", True)
    result = await run(served, "status")
    assert result.exit_code == 3
    assert f"quarantined, since {shown['since'][:19].replace('T', ' ')} UTC" in result.stdout
    assert f"  project team: {shown['text']}" in result.stdout
    assert f"  fix: {shown['todo']}" in result.stdout
    assert json.loads((await run(served, "status", "--json")).stdout)["problems"] != []
    metrics = (await served.get("/metrics")).text
    assert 'mnemesh_node_problems{code="quarantined"} 1.0' in metrics


def _peer(edge: Edge) -> NodeIdentity:
    return other_identity(edge.services.workspace.root.parent / "peer").node()


def no_space(services: Services) -> None:
    services.db.set_fault("no_space", "3 MiB are free")


def refused_fence(services: Services) -> None:
    record = RefusedRecord(PEER, "fence", "bad_signature", services.local.wall())
    services.erasure.refusals[b"1"] = record


def refused_head(services: Services) -> None:
    record = RefusedRecord(PEER, "head", "bad_signature", services.local.wall())
    services.erasure.refusals[b"1"] = record


def refused_deletion(services: Services) -> None:
    services.mesh.outbox.refused[PEER] = SkippedRecords()
    services.mesh.outbox.refused[PEER].add(b"1", "bad_signature")


def failed_snapshot(services: Services) -> None:
    services.local.health.failed(TaskKind.SNAPSHOT, "file", SnapshotFailed("no snapshot: ENOSPC"))


def loading(services: Services) -> None:
    services.index.residency.state.degrade("the snapshot was rejected")


def rejected_reload(services: Services) -> None:
    result = ReloadResult("rejected", problems=("search.alpha: expected a number (line 3)",))
    services.reloads.last = services.local.wall(), result


def failed_erasure(services: Services) -> None:
    services.local.health.failed(TaskKind.ERASURE, "er_1", OSError(28, "No space left on device"))


def changed_port(services: Services) -> None:
    services.reloads.last = (
        services.local.wall(),
        ReloadResult("applied", restart=("network.port",)),
    )


@pytest.mark.parametrize(
    ("cause", "code", "words"),
    [
        (no_space, "no_space", "3 MiB are free"),
        (refused_fence, "fence_refused", "1 x fence (bad_signature)"),
        (refused_head, "evidence_refused", "1 x head (bad_signature)"),
        (refused_deletion, "deletion_refused", "1 x bad_signature"),
        (failed_snapshot, "snapshot_failed", "ENOSPC"),
        (loading, "graph_incomplete", "the snapshot was rejected"),
        (rejected_reload, "reload_rejected", "search.alpha: expected a number (line 3)"),
        (failed_erasure, "erasure_failed", "No space left on device"),
        (changed_port, "restart_needed", "network.port"),
    ],
)
async def test_each_cause_is_named(
    edge: Edge, cause: Callable[[Services], None], code: str, words: str
) -> None:
    cause(edge.services)
    found = await problems(edge)
    assert list(found) == [code]
    assert words in found[code]["text"]
    assert found[code]["todo"]


async def test_a_restart_is_still_needed_after_a_rejected_reload(edge: Edge) -> None:
    changed_port(edge.services)
    write_config(edge.services.workspace.root, unknown=1)
    await edge.services.reloads.run()
    assert sorted(await problems(edge)) == ["reload_rejected", "restart_needed"]


@pytest.mark.parametrize(
    ("free_mib", "code"), [(20_000, None), (3_000, "disk_low"), (9, "disk_full")]
)
async def test_a_disk_that_runs_full_is_named_in_time(
    edge: Edge, monkeypatch: pytest.MonkeyPatch, free_mib: int, code: str | None
) -> None:
    space = SimpleNamespace(total=100 << 30, free=free_mib << 20)
    monkeypatch.setattr(shutil, "disk_usage", lambda folder: space)
    assert list(await problems(edge)) == ([code] if code else [])


async def test_an_overdue_erasure_and_waiting_deletions_are_named(edge: Edge) -> None:
    world, now = edge.world, edge.services.local.wall()
    await world.store(await world.agent("bob"), "bob likes tea")
    scope = {"kind": "agent", "id": "bob"}
    started = (await edge.post("/api/erasures", {"scope": scope})).json()
    fence = (OutboxTopic.FENCE, [PEER], b"1", b"body")
    await world.db.transact(outbox.enqueue, *fence, project_id=None, now=now)
    assert await problems(edge) == {}
    world.pass_time(days=31)
    found = await problems(edge)
    assert sorted(found) == ["deletions_waiting", "erasure_overdue"]
    assert found["erasure_overdue"]["erasure"] == started["erasure_id"]
    assert found["deletions_waiting"]["peer"] == PEER.hex()
    assert "1 deletion (1 erasure)" in found["deletions_waiting"]["text"]


async def test_a_forked_ledger_is_named_until_it_is_settled(edge: Edge) -> None:
    log, now = "ab" * 32, edge.services.local.wall()
    kept = WitnessedRow(3, bytes(32), b"{}")
    await edge.world.db.transact(ledger.add_fork, bytes.fromhex(log), kept, b"{}", now)
    await journal.append_refusal(edge.services.erasure, PEER, "head", b"{}", "fork")
    found = await problems(edge)
    assert list(found) == ["ledger_fork"]
    assert f"mnemesh ledger settle {log}" in found["ledger_fork"]["todo"]
    assert len((await edge.post("/api/ledger/check", {})).json()["forks"]) == 1
    assert (await edge.post("/api/ledger/settle", {"log_id": log})).json() == {"settled": 1}
    assert await problems(edge) == {}


async def test_a_peer_that_was_never_reached_and_a_changed_port_come_with_the_command(
    edge: Edge,
) -> None:
    made = (await edge.post("/api/projects", {"name": "team"})).json()
    other = _peer(edge)
    pem = ssl.DER_cert_to_PEM_cert(other.certificate_der)
    body = {"certificate_pem": pem, "address": "127.0.0.1:3951"}
    assert (await edge.post("/api/projects/team/admit", body)).status_code == 200
    mesh = edge.services.mesh
    mesh.members.dial_faults["127.0.0.1:3951"] = "Connection refused (ECONNREFUSED)"
    mesh.members.liveness.handle(Unreachable(other.node_id), mesh.replica.now())
    mesh.members.liveness.handle(LivenessTick(), Moment(0, mesh.replica.mono_ms() + 60_000))
    edge.world.pass_time(seconds=FIRST_CONTACT.total_seconds() + 1)
    mesh.replica.settings = replace(mesh.replica.settings, advertise="127.0.0.1:4851")
    found = await problems(edge)
    assert sorted(found) == ["address_changed", "peer_unreachable"]
    assert "127.0.0.1:3951: Connection refused" in found["peer_unreachable"]["text"]
    mesh.links.outdated[other.node_id] = OtherProtocol("0.9.0")
    outdated = await problems(edge)
    assert sorted(outdated) == ["address_changed", "peer_outdated"]
    assert "0.9.0" in outdated["peer_outdated"]["text"]
    command = found["address_changed"]["todo"]
    own = edge.services.local.node_id.hex()
    assert command.startswith("run on each member that cannot reach this node: ")
    assert command.endswith(f"`mnemesh project address {made['id']} {own} 127.0.0.1:4851`")
    moved = {"node_id": other.node_id.hex(), "address": "127.0.0.1:4951"}
    assert (await edge.post("/api/projects/team/address", moved)).json() == {
        "address": "127.0.0.1:4951",
        "signed": True,
    }
    (member,) = (await edge.get("/api/members")).json()["members"]
    assert (member["address"], member["connection"]) == ("127.0.0.1:4951", None)


async def test_a_rejected_file_names_key_and_line(edge: Edge) -> None:
    write_config(edge.services.workspace.root, search={"alpha": 0.5, "top_k": "many"})
    answer = (await edge.post("/api/reload")).json()
    assert answer["problems"] == ["search.top_k: expected a whole number (line 3)"]
    shown = (await problems(edge))["reload_rejected"]
    assert "search.top_k" in shown["text"]


async def test_a_disk_that_became_read_only_is_named(
    edge: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    size = dict.fromkeys(("f_blocks", "f_bfree", "f_bavail"), 1 << 30)
    found = SimpleNamespace(f_flag=os.ST_RDONLY, f_frsize=4096, **size)
    monkeypatch.setattr(os, "statvfs", lambda folder: found)
    assert list(await problems(edge)) == ["disk_read_only"]


async def test_retention_that_a_wrong_clock_stops_is_a_problem(
    edge: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("storage.identity.clock.largest_error_ms", lambda: None)
    for is_ahead in (b"yes", b""):
        await edge.services.db.transact(node_state.put, node_state.CLOCK_AHEAD, is_ahead)
        await edge.services.workers.retention.tick()
        assert ("retention_behind" in await problems(edge)) == bool(is_ahead)


async def test_a_node_that_went_back_serves_no_text_and_says_why(edge: Edge) -> None:
    stored = await edge.post("/api/memory/remember", {"content": "safe code 4471", "pinned": True})
    edge.services.lifecycle.halt(went_back.REFUSAL)

    for path in ("/api/memory/recall", "/api/context"):
        answer = await edge.post(path, {"query": "safe code"})
        assert answer.is_success
        assert "node: went back" in answer.text
        assert "4471" not in answer.text
    refused = await edge.get(f"/api/memory/{stored.json()['id']}")
    assert refused.status_code == 503
    assert "restore a newer backup" in refused.text
    assert (await edge.get("/api/status")).json()["ready"] is False
