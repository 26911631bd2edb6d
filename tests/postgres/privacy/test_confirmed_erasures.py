"""What the API and the commands say about an erasure that one member has not confirmed."""

from __future__ import annotations

import json
import re
from datetime import timedelta

import pytest

from erasure import driver, receipts
from tests.support.commands import run
from tests.support.services import Edge, edge, served
from tests.support.user_erasures import ANN, WHOSE, ok, remember

__all__ = ["edge", "served"]

pytestmark = [pytest.mark.postgres, pytest.mark.slow]

SILENT = bytes(range(16))


@pytest.fixture
async def shop(served: Edge) -> Edge:
    """Two agents know Ann. Only the one that is erased last has a project, with a silent member."""
    for name in ("support", "sales"):
        await served.services.registry.put(name)
    agents = [served.services.agents.get(one) for one in served.services.local.keys.agent_ids()]
    *_, last = [agent.name for agent in agents if agent and agent.name in ("support", "sales")]
    await ok(served, "/api/projects", {"name": "team"})
    await ok(served, "/api/agents", {"name": last, "project": "team"})
    await served.world.rows(
        f"INSERT INTO members SELECT project_id, decode('{SILENT.hex()}', 'hex') FROM projects"
    )
    for name in ("support", "sales"):
        await remember(served, ANN, f"Ann wrote to {name}", agent_id=name)
    return served


@pytest.mark.parametrize("member", ["overdue", "revoked"])
async def test_an_erasure_that_closes_without_a_member_is_not_confirmed(
    shop: Edge, member: str
) -> None:
    request = {"reference": "case 7", "basis": "gdpr-17-1-b", "identity_checked": True}
    await ok(shop, "/api/requests", request)
    asked = {"user_id": ANN, "all_agents": True, "subject_request": 1}
    begun = await ok(shop, "/api/erasures/user", asked)
    assert begun["confirmed"] is False
    alone = begun["erasure_id"]
    (shared,) = begun["related"]
    if member == "overdue":
        shop.world.now[0] += timedelta(days=35)
        await driver.drive(shop.services.erasure, shared)
    else:
        await receipts.release_recipient(shop.services.erasure, SILENT)

    review = (await shop.get(f"/api/erasures/{alone}/review")).json()
    assert review["confirmed"] is False
    asked_for = [{"user_id": ANN, "agent_id": name} for name in ("support", "sales")]
    reports = [await ok(shop, "/api/users/report", each) for each in asked_for]
    for shown in (
        [erasure for report in reports for erasure in report["erasures"]],
        [(await shop.get(f"/api/erasures/{one}")).json() for one in (alone, shared)],
        (await shop.get("/api/erasures")).json()["erasures"],
        (await shop.get("/api/requests/1")).json()["erasures"],
        [each["erasure"] for each in review["erasures"]],
    ):
        states = {each["erasure_id"]: (each["state"], each["confirmed"]) for each in shown}
        assert states == {alone: ("closed", True), shared: ("closed", False)}
    listed = (await run(shop, "erasure", "list")).stdout
    assert dict(re.findall(r"(?s)(er_\w+).*? (yes|no) *\n", listed)) == {alone: "yes", shared: "no"}


async def test_the_command_shows_each_erasure_and_its_json_stands_for_all(shop: Edge) -> None:
    command = ("erase", "user", ANN, "--all-agents", "--yes")
    assert json.loads((await run(shop, *command, "--json")).stdout)["confirmed"] is False
    printed = (await run(shop, *command)).stdout
    assert re.findall(r"confirmed by all +(\w+)", printed) == ["yes", "no"]


async def test_a_dry_run_confirms_nothing(shop: Edge) -> None:
    assert (await ok(shop, "/api/erasures/user", WHOSE | {"dry_run": True}))["confirmed"] is None
