"""Turns that waited somewhere while their user, agent or project was erased."""

from __future__ import annotations

from datetime import timedelta
from typing import Any

import pytest

from erasure import driver, requests
from node.sessions import turn_commits
from storage.model import Scope, ScopeKind, iso_time
from storage.user_scope import UserScope, user_digest
from tests.support.erasure_nodes import predicate, request
from tests.support.hostile_histories import stored_bytes
from tests.support.services import Edge, edge
from tests.support.sessions import call

__all__ = ["edge"]

pytestmark = pytest.mark.slow

ANN, CANARY = "zanzibar.ann@example.org", "quetzalcoatl"
WHOSE = {"agent_id": "support", "user_id": ANN, "session": "chat"}


def turn(edge: Edge, text: str, minutes_ago: int) -> dict[str, Any]:
    at = edge.world.now[0] - timedelta(minutes=minutes_ago)
    return {"role": "user", "content": text, "created_at": iso_time(at)}


@pytest.mark.parametrize("erased", ["user", "project's user", "agent", "project"])
async def test_what_was_captured_before_an_erasure_is_refused(edge: Edge, erased: str) -> None:
    team = Scope(ScopeKind.PROJECT, await edge.world.project("team"))
    agent = Scope(ScopeKind.AGENT, (await edge.world.agent("support", project_id=team.id)).id)
    await call(edge, "append", **WHOSE, messages=[turn(edge, "Hello", 5)])
    scope = {
        "user": UserScope.of(agent, ANN),
        "project's user": UserScope.of(team, ANN),
        "agent": agent,
        "project": team,
    }[erased]
    done = await requests.erase(edge.services.erasure, request(scope))
    assert any("in a spool" in each for each in predicate(done.certificate)["not_covered"])
    edge.world.pass_time(minutes=1)
    if scope is team:
        await requests.reopen(edge.services.erasure, team)
    await edge.world.agent("support", project_id=team.id)  # a new one, if it was erased

    old, new = turn(edge, CANARY, 2), turn(edge, "I am back", 0)
    for verb, body in (
        ("append", {"messages": [old]}),
        ("start", {"captured_at": old["created_at"]}),
    ):
        answer = await edge.post(f"/api/sessions/{verb}", WHOSE | body)
        assert answer.json().get("code") == "scope_erased"
    assert ANN.encode() not in await stored_bytes(edge.world)

    for known in (0, 1):  # a chat sends its whole history each time
        stored = await call(edge, "append", **WHOSE, messages=[old, new])
        assert (stored["erased"], stored["known"], stored["next_position"]) == (1, known, 1)
    late = WHOSE | {"summary": CANARY, "captured_at": old["created_at"]}
    assert (await edge.post("/api/sessions/end", late)).json().get("code") == "scope_erased"
    assert CANARY.encode() not in await stored_bytes(edge.world)

    again = await call(edge, "append", **WHOSE | {"session": "old"}, messages=[old], imported=True)
    assert len(again["ids"]) == 1


async def test_a_turn_that_is_being_embedded_during_an_erasure_is_refused(
    edge: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    agent = Scope(ScopeKind.AGENT, (await edge.world.agent("support")).id)
    await call(edge, "append", **WHOSE, messages=[turn(edge, "Hello", 5)])
    prepare = turn_commits.prepare

    async def erase_first(*args: Any, **options: Any) -> Any:
        await requests.erase(edge.services.erasure, request(UserScope.of(agent, ANN)))
        return await prepare(*args, **options)

    monkeypatch.setattr(turn_commits, "prepare", erase_first)
    answer = await edge.post("/api/sessions/append", WHOSE | {"messages": [turn(edge, CANARY, 1)]})
    assert answer.json().get("code") == "scope_erased"
    assert CANARY.encode() not in await stored_bytes(edge.world)


async def test_waiting_turns_are_refused_although_there_was_nothing_to_erase(edge: Edge) -> None:
    """For an agent that has nothing of the user yet, and in a second request for the same user."""
    for name in ("support", "sales"):
        await edge.world.agent(name)
    await call(edge, "append", **WHOSE, messages=[turn(edge, "Hello", 5)])
    for _ in range(2):
        edge.world.pass_time(minutes=5)
        begun = await edge.post(
            "/api/erasures/user", {"user_id": ANN, "all_agents": True, "wait": False}
        )
        await driver.drive(edge.services.erasure, begun.json()["erasure_id"])
        for name in ("support", "sales"):
            body = WHOSE | {"agent_id": name, "messages": [turn(edge, CANARY, 1)]}
            assert (await edge.post("/api/sessions/append", body)).json()["code"] == "scope_erased"
    assert user_digest(ANN).hex().encode() not in await stored_bytes(edge.world)
