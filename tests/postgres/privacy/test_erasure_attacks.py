"""What lesser credentials and mistaken requests get from erasures."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from erasure import driver
from tests.support.commands import run
from tests.support.erasure_scopes import erased, filled
from tests.support.services import Edge, edge, served

__all__ = ["edge", "served"]

pytestmark = pytest.mark.slow


async def test_an_agents_token_does_not_read_the_erasure_by_an_officer(edge: Edge) -> None:
    await filled(edge)
    own = edge.token("agent", {"agent": "bob"})
    body = {"scope": {"kind": "agent", "id": "bob"}}
    begun = await edge.post("/api/erasures", body | {"by": "fraud case 12"})
    for _ in ("running", "closed"):
        answer = await edge.post("/api/erasures/self", body, token=own)
        assert (answer.status_code, answer.json().get("code")) == (410, "scope_erased")
        await driver.drive(edge.services.erasure, begun.json()["erasure_id"])


async def test_a_waiting_request_ends_when_its_project_is_reopened(edge: Edge) -> None:
    await edge.world.agent("eve", project_id=await edge.world.project("red"))
    context = edge.services.erasure
    context.settings = replace(context.settings, two_keys=True)
    body = {"scope": {"kind": "project", "id": "red"}}

    async def ask(who: str, **more: str) -> Any:
        token = edge.token("officer", id=who)
        return (await edge.post("/api/erasures", body | more, token=token)).json()

    first, second = [(await ask(who))["error"].split()[-1] for who in ("ann", "ben")]
    await driver.drive(context, (await ask("ben", approve=first))["erasure_id"])
    (await edge.post("/api/scopes/reopen", body)).raise_for_status()
    assert "no such request" in (await ask("ann", approve=second)).get("error", "")


async def test_evidence_says_that_an_id_was_not_found(served: Edge) -> None:
    ids = [
        (await served.post("/api/memory/remember", {"content": text})).json()["id"]
        for text in ("tea", "coffee")
    ]
    await served.post("/api/memory/forget", {"id": ids[0]})
    done = await run(served, "forget", *ids, "1" * 32, "--evidence")
    assert "not covered: 1 of the listed memories" in done.stderr, done.output


async def test_the_page_has_no_name_and_runs_nothing(edge: Edge) -> None:
    agent_id = await filled(edge, "quentin")
    erasure_id = await erased(edge, "quentin", by="<img src=x>")
    page = await edge.get(f"/api/erasures/{erasure_id}/page")
    for text in ("<img", "quentin", agent_id, agent_id.replace("-", "")):
        assert text not in page.text
    assert page.headers["content-security-policy"].startswith("default-src 'none'")
