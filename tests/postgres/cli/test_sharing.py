"""A node shares with a project only what its owner says, and a closed laptop is no problem."""

from __future__ import annotations

import json
import ssl

import pytest

from gossip.cores.liveness import LivenessTick, Unreachable
from gossip.cores.moment import Moment
from node.monitoring.mesh_problems import FIRST_CONTACT
from ops.mesh.nodes import free_port
from tests.support.commands import run
from tests.support.memory import other_identity
from tests.support.onnx_models import write_encoder
from tests.support.services import edge, served

__all__ = ["edge", "served"]

pytestmark = pytest.mark.postgres


async def admit_laptop(edge):
    other = other_identity(edge.services.workspace.root.parent / "laptop").node()
    body = {"certificate_pem": ssl.DER_cert_to_PEM_cert(other.certificate_der)}
    assert (await edge.post("/api/projects/team/admit", body)).status_code == 200
    return other.node_id


async def announced(edge):
    rows = await edge.world.rows(
        "SELECT m.content FROM memories m JOIN diffs d ON d.memory_id = m.id"
        " JOIN embeddings e ON e.memory_id = m.id AND e.project_id = m.project_id"
    )
    return {row["content"] for row in rows}


@pytest.mark.slow
async def test_earlier_memories_are_shared_only_on_request(served):
    async def store(text, **fields):
        answer = await served.post("/api/memory/remember", {"content": text} | fields)
        assert answer.is_success, answer.text
        return answer.json()["id"]

    async def warnings():
        return {each["code"] for each in (await served.get("/api/status")).json()["warnings"]}

    kept, _, outdated = [await store(text) for text in ("Deploy on Fridays", "Use uv", "Port 1")]
    await store("My salary is private", visibility="private")
    await store("Ada likes tea", user_id="ada", visibility="global")
    await store("How do I deploy?", source_type="turn", general=True)
    created = await run(served, "project", "create", "team")
    assert "mnemesh project share team" in created.stderr
    await admit_laptop(served)
    assert "not_sharing" in await warnings()

    said = (await run(served, "project", "share", "team")).stdout
    assert "Not shared: 3 earlier memories. To share: mnemesh project share team --earlier" in said
    assert "not_sharing" not in await warnings()
    await store("Use uv", general=True)
    await store("Port 2", replaces=[outdated], general=True)
    assert await announced(served) == {"Use uv", "Port 2"}

    said = (await run(served, "project", "share", "team", "--earlier")).stdout
    assert "Shared 1 earlier memory." in said
    assert await announced(served) == {"Use uv", "Port 2", "Deploy on Fridays"}
    found = await run(served, "recall", "Deploy on Fridays", "--project", "team", "--json")
    assert json.loads(found.stdout)["results"][0]["id"] == kept

    await run(served, "erase", "project", "team", "--yes")
    left = await served.world.rows("SELECT FROM memory_history WHERE new_content LIKE '%Fridays'")
    assert left == []


@pytest.mark.parametrize("has_address", [False, True])
async def test_admit_warns_only_if_neither_node_listens(served, tmp_path, monkeypatch, has_address):
    monkeypatch.setattr(served.services.projects, "_address", lambda: "")  # it does not listen
    address = ("--address", f"127.0.0.1:{free_port()}") if has_address else ()
    await run(served, "project", "create", "team")
    other = other_identity(tmp_path / "laptop").node()
    certificate = tmp_path / "laptop.pem"
    certificate.write_text(ssl.DER_cert_to_PEM_cert(other.certificate_der))
    admitted = await run(served, "project", "admit", "team", str(certificate), *address)
    assert (admitted.exit_code, "no member listens" in admitted.stderr) == (0, not address)


async def test_status_shows_a_closed_laptop_and_exits_with_0(served):
    created = await run(served, "project", "create", "team", "--share", "--json")
    assert json.loads(created.stdout)["sharing"]["project"] == "team"
    laptop, mesh = await admit_laptop(served), served.services.mesh
    mesh.members.liveness.handle(Unreachable(laptop), mesh.replica.now())
    mesh.members.liveness.handle(LivenessTick(), Moment(0, mesh.replica.mono_ms() + 60_000))
    served.world.pass_time(seconds=FIRST_CONTACT.total_seconds() + 1)
    await served.post("/api/node/gossip", {"name": "server"})

    status = await run(served, "status")
    assert (status.exit_code, f"{laptop.hex()}: offline" in status.stdout) == (0, True), (
        status.output
    )
    assert "server (" in (await run(served, "project", "list")).stdout


async def test_equal_texts_of_two_assistants_are_one_hit(served):
    await served.post("/api/projects", {"name": "team"})
    for name, host in (("ann", "claude-code"), ("bob", "codex")):
        await served.post("/api/agents", {"name": name, "project": "team", "read_policy": "shared"})
        said = {"content": "We use pnpm, not npm", "agent_id": name, "metadata": {"host": host}}
        assert (await served.post("/api/memory/remember", said)).is_success
    found = await served.post("/api/memory/recall", {"query": "pnpm", "agent_id": "ann"})
    assert [hit["content"] for hit in found.json()["results"]] == ["We use pnpm, not npm"]


@pytest.mark.slow
async def test_a_listening_node_whose_sharing_agent_was_erased_says_so(served, monkeypatch):
    async def warnings():
        return {each["code"] for each in (await served.get("/api/status")).json()["warnings"]}

    monkeypatch.setattr(type(served.services.mesh), "address", lambda _: "127.0.0.1:3851")
    await run(served, "project", "create", "team")
    await admit_laptop(served)
    assert "not_sharing" not in await warnings(), "it is a server"
    await run(served, "project", "share", "team")
    await served.post("/api/memory/remember", {"content": "Deploy on Fridays"})
    assert (await run(served, "erase", "agent", "default", "--yes")).exit_code == 2
    await served.services.registry.keep_default()
    assert "not_sharing" in await warnings()


@pytest.mark.slow
async def test_a_switch_of_models_warns_that_it_cuts_a_member_off(served, tmp_path):
    folder = str(write_encoder(tmp_path / "model", {"car": [1, 0, 0], "tea": [0, 1, 0]}))
    await run(served, "project", "create", "team")
    assert "cuts the node off" not in (await run(served, "model", "use", folder)).stderr
    await run(served, "model", "cancel")
    await admit_laptop(served)
    assert "cuts the node off" in (await run(served, "model", "use", folder)).stderr
