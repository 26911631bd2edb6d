"""What a request about a user covers: which agents, which other state, and which records."""

from __future__ import annotations

import json
from collections import Counter
from pathlib import Path
from typing import Any

import pytest
import trio

from erasure import driver, requests
from erasure.tier_registry import OTHER_TIERS, TABLE_TIERS
from erasure.user_records import read
from node.cli.privacy.erase import PENDING
from storage.model import Scope, ScopeKind
from storage.user_scope import UserScope
from tests.support.commands import run
from tests.support.erasure_nodes import predicate
from tests.support.hostile_histories import stored_bytes
from tests.support.services import Edge, edge, served
from tests.support.sessions import append
from tests.support.user_erasures import ANN, BOB, WHOSE, erase, node, ok, remember, texts, traces_of

__all__ = ["edge", "node", "served"]

pytestmark = pytest.mark.postgres

NDJSON = {"Content-Type": "application/x-ndjson"}
NOT_EXPORTED = {
    "file.agent": "spooled turns are stored first; the other files have general memories only",
    **dict.fromkeys(("file.cold", "file.snapshot", "mem.words", "mem.maps"), "indexes of the rows"),
    **dict.fromkeys(("mem.gossip", "mem.questions"), "in transit from or to other nodes"),
    **dict.fromkeys(("mem.digests", "mem.profiles"), "made of general memories only"),
}
"""Why the export of a user can leave out each tier that is no table."""


def stated(erasure: dict[str, Any]) -> dict[str, Any]:
    return predicate(json.dumps(erasure["certificate"]).encode())


async def left_of_ann(node: Edge) -> list[bytes]:
    stored = await stored_bytes(node.world)
    return [each for each in traces_of(ANN) if each in stored]


@pytest.mark.slow
async def test_an_erasure_for_one_agent_says_so_and_one_call_covers_all(
    node: Edge, served: Edge
) -> None:
    await node.services.registry.put("shop")
    for agent in ("support", "sales", "shop"):
        await remember(node, ANN, "Ann likes tea", agent_id=agent)
    await remember(node, BOB, "Bob likes tea", agent_id="sales")
    assert (await ok(node, "/api/users/report", WHOSE))["other_agents"] == ["sales", "shop"]
    own, every = node.token("agent", {"agent": "support"}), {"user_id": ANN, "all_agents": True}
    planned = await ok(node, "/api/erasures/user", WHOSE | {"dry_run": True}, token=own)
    assert "other_agents" not in planned
    assert (await node.post("/api/erasures/user", every, token=own)).status_code == 403
    assert (await node.post("/api/erasures/user", every | WHOSE)).status_code == 400

    shown = (await run(served, "erase", "user", ANN, "--agent", "support", "--yes")).output
    assert "Other agents keep data for the same user: sales, shop" in shown
    assert any("covers one agent" in each for each in stated(await erase(node))["not_covered"])

    planned = await ok(node, "/api/erasures/user", every | {"dry_run": True})
    assert planned["plan"]["tiers"]["pg.memories"] == 2
    command = ("erase", "user", ANN, "--all-agents", "--request-id", "ticket", "--yes")
    shown = (await run(served, *command)).output
    assert (shown.count("evidence: mnemesh certificate"), "warning" in shown) == (2, False)
    assert await left_of_ann(node) == []
    assert await texts(node, BOB, "sales") == ["Bob likes tea"]


async def test_the_command_reports_a_slow_erasure_at_its_own_timeout(
    served: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def never(*_: object) -> None:
        await trio.sleep_forever()

    monkeypatch.setattr(driver, "_attempt", never)
    for name in ("WAIT_S", "CERTIFICATE_WAIT_S"):
        monkeypatch.setattr(f"node.privacy.operations.waiting.{name}", 0.0)
    shown = await run(served, "erase", "user", ANN, "--yes", "--timeout", "0", "--json")
    assert shown.exit_code == PENDING, shown.output
    assert json.loads(shown.stdout)["erasure_id"].startswith("er_")


async def in_team(node: Edge) -> None:
    team = await node.services.projects.create("team")
    await node.services.registry.put("support", project_id=team.project_id)
    await remember(node, ANN, "Ann likes tea")


@pytest.mark.slow
@pytest.mark.parametrize("wider", ["user", "agent", "project"])
async def test_a_restriction_under_a_narrower_scope_ends_with_the_erasure(
    node: Edge, wider: str
) -> None:
    await in_team(node)
    await ok(node, "/api/users/restrict", WHOSE)
    if wider == "user":
        await erase(node, agent_id=None, project="team")
    else:
        scope = {"kind": wider, "id": "support" if wider == "agent" else "team"}
        begun = await node.post("/api/erasures", {"scope": scope})
        await driver.drive(node.services.erasure, begun.json()["erasure_id"])
    await node.services.orders.follow()
    assert await left_of_ann(node) == []
    if wider == "user":
        await remember(node, ANN, "Ann is back")


async def test_a_restriction_stays_for_memories_that_the_erasure_does_not_cover(node: Edge) -> None:
    await remember(node, ANN, "Before the agent joined the project")
    await in_team(node)
    await ok(node, "/api/users/restrict", WHOSE)
    await erase(node, agent_id=None, project="team")
    assert (await ok(node, "/api/users/report", WHOSE))["restricted"]


async def test_an_unknown_hold_under_a_narrower_scope_is_stated_and_leaves_nothing(
    node: Edge,
) -> None:
    await in_team(node)
    await ok(node, "/api/users/restrict", WHOSE)
    hold = await ok(node, "/api/users/hold", WHOSE | {"ground": "law"})
    team = Scope(ScopeKind.PROJECT, node.services.access.current.find("team").project_id)
    asked = requests.EraseRequest(UserScope.of(team, ANN), "other", "of a node without the hold")
    begun = await requests.erase(node.services.erasure, asked)
    done = (await node.get(f"/api/erasures/{begun.erasure_id}")).json()
    retained = {each["what"] for each in stated(done)["retained"]}
    assert retained >= {"plain hashes of user ids", "user ids in holds and restrictions"}
    assert (await node.request("DELETE", f"/api/holds/{hold['hold']}")).is_success
    assert await driver._attempt(node.services.erasure, done["erasure_id"])
    await node.services.orders.follow()
    assert await left_of_ann(node) == []
    await remember(node, ANN, "Ann is back")


@pytest.mark.slow
async def test_the_export_has_every_record_that_an_erasure_would_delete(
    node: Edge, served: Edge, tmp_path: Path
) -> None:
    node.configure(telemetry={"recall_qa_enabled": True})
    claim = {"entity": "Doctor Who", "aspect": "visits", "claim_key": "day", "value": "Friday"}
    await remember(node, ANN, "Ann sees a doctor", facts={"claims": [claim], "apply": True})
    proposed = claim | {"claim_key": "room", "value": "a proposed room"}
    await remember(node, ANN, "Ann asks for the room", facts={"claims": [proposed]})
    edited = await remember(node, ANN, "an earlier text")
    await ok(node, "/api/memory/modify", WHOSE | {"id": edited, "content": "Ann has moved"})
    await ok(node, "/api/memory/delete", WHOSE | {"id": await remember(node, ANN, "a deleted one")})
    await ok(node, "/api/context", WHOSE | {"query": "Ann has moved", "session": "chat"})
    await append(node, "chat", "a turn", **WHOSE)
    await ok(node, "/api/memory/recall", WHOSE | {"query": "a logged query"})
    await remember(node, BOB, "Bob likes tea")
    await ok(node, "/api/memory/recall", WHOSE | {"user_id": BOB, "query": "what Bob asked"})

    exported = (await run(served, "user", "export", ANN, "--agent", "support")).output
    for text in ("an earlier text", "a deleted one", "a logged query", "a proposed room", "a turn"):
        assert text in exported
    assert "Bob" not in exported
    assert "\\\\x" not in exported
    lines = [x for x in map(json.loads, exported.splitlines()) if x.get("kind") != "related"]
    plan = (await ok(node, "/api/erasures/user", WHOSE | {"dry_run": True}))["plan"]["tiers"]
    assert Counter(each.get("record", "pg.memories") for each in lines) == +Counter(plan)
    for tier in TABLE_TIERS:  # also those in which Ann has nothing
        assert await node.services.db.read(read, tier, [], ANN) == []
    assert NOT_EXPORTED.keys() == OTHER_TIERS.keys()

    again = await node.request(
        "POST", "/api/memory/import", content=exported.encode(), headers=NDJSON
    )
    assert (again.json()["failed"], again.json()["stored"]) == (0, 0)
    (tmp_path / "ann.jsonl").write_text(exported)
    assert (await run(served, "import", str(tmp_path / "ann.jsonl"))).exit_code == 0
    assert "a deleted one" not in await texts(node, ANN)
