"""A retired agent makes no calls. What it has shared stays, and the rest is forgotten."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from mnemesh import Refused, without_user
from tests.support.port import Port, port
from tests.support.services import edge, served

__all__ = ["edge", "port", "served"]

pytestmark = pytest.mark.postgres


class Team:
    def __init__(self, admin, project, ann, worker):
        self.admin = admin
        self.project = project
        self.ann = ann
        self.worker = worker

    async def known(self, **filters) -> set[str]:
        return {each.content for each in (await self.ann.list(filters)).memories}

    async def found(self, query: str) -> set[str]:
        return {each.content for each in (await self.ann.recall(query)).hits}


@pytest.fixture
async def team(port: Port, served) -> AsyncIterator[Team]:
    async with port.client() as admin:
        project = await admin.project("launch")
        worker = await project.agent("worker", description="zq0interest in batteries")
        yield Team(admin, project, await project.agent("ann"), worker)


async def tables_with(port: Port, word: str) -> list[str]:
    rows = port.edge.world.rows
    tables = await rows("SELECT tablename::text AS name FROM pg_tables WHERE schemaname = 'public'")
    return [
        each["name"]
        for each in tables
        if await rows(f"SELECT 1 FROM {each['name']} t WHERE t::text LIKE '%{word}%'")
    ]


async def test_shared_memories_and_corrections_stay_with_their_author(team: Team) -> None:
    old = await team.ann.remember("Lumo delivers in two weeks")
    await team.worker.remember("Lumo has closed its plant", replaces=old)
    await team.worker.retire()

    (hit,) = (await team.ann.recall("Lumo")).hits
    assert (hit.content, hit.agent) == ("Lumo has closed its plant", "worker")
    assert await team.known(agent="worker") == {"Lumo has closed its plant"}
    assert "worker" in (await team.ann.context("What about Lumo?")).text
    listed = await team.admin.api.list_agents()
    assert [each.name for each in listed.agents] == ["ann", "default"]
    assert [each.name for each in listed.retired] == ["worker"]
    assert (await team.admin.api.report_agent("worker")).state == "retired"


async def test_everything_else_is_forgotten(team: Team, port: Port) -> None:
    worker = team.worker
    await worker.remember("zq0private doubts", visibility="private")
    await worker.delete(await worker.remember("zq0deleted finding"))
    await worker.modify(await worker.remember("zq0archived finding"), visibility="archived")
    await worker.put_item("state", "step", {"text": "zq0item"})
    await worker.for_user("uma").append_turns(
        "zq0session", [{"role": "user", "content": "zq0turn"}]
    )
    with without_user():
        await worker.remember("Kessa has cells in stock")
    assert {"memories", "sessions", "agents"} <= set(await tables_with(port, "zq0"))

    assert (await worker.retire()).forgotten == 5
    assert await tables_with(port, "zq0") == []
    assert await team.known() == {"Kessa has cells in stock"}


async def test_a_finding_that_was_privately_replaced_does_not_return(team: Team) -> None:
    first = await team.worker.remember("Lumo delivers in one week")
    second = await team.worker.remember("Lumo delivers in two weeks", replaces=first)
    await team.worker.remember("Lumo cannot deliver", replaces=second, visibility="private")
    assert await team.found("Lumo") == set()
    await team.worker.retire()
    assert await team.found("Lumo") == set()


@pytest.mark.parametrize("policy", ["shared", "isolated", "group"])
async def test_its_findings_can_be_corrected(team: Team, policy: str) -> None:
    await team.admin.api.put_agent("worker", read_policy=policy, policy_group="buyers")
    await team.admin.api.put_agent("ann", read_policy="group", policy_group="buyers")
    finding = await team.worker.remember("Lumo has closed its plant")
    await team.worker.retire()
    assert await team.found("Lumo") == {"Lumo has closed its plant"}

    await team.ann.remember("Lumo has opened again", replaces=finding)
    assert await team.found("Lumo") == {"Lumo has opened again"}


async def test_it_can_be_erased_or_removed_by_its_name(team: Team, port: Port) -> None:
    other = await team.project.agent("other")
    await team.worker.remember("zq0finding of the worker")
    await team.worker.for_user("uma").remember("zq0shared by Uma", visibility="global")
    await other.remember("A finding of the other")
    await team.worker.retire()
    await other.retire()

    assert (await team.admin.api.erase_user("uma", agent_id="worker")).state == "closed"
    assert await tables_with(port, "zq0shared") == []
    assert (await team.admin.erase_agent("worker")).state == "closed"
    assert await tables_with(port, "zq0") == []
    assert (await team.admin.api.remove_agent("other")).archived == 1
    assert await team.known() == set()
    assert await (await team.project.agent("worker")).remember("A new worker is here")


async def test_it_makes_no_calls_until_it_starts_again(team: Team, port: Port) -> None:
    await team.worker.remember("A finding of the first run")
    token = (await team.admin.api.issue_token(role="agent", scope={"agent": "worker"})).token
    retired = await team.worker.retire()

    with pytest.raises(Refused, match="the agent worker has retired"):
        await team.worker.remember("Too late")
    assert (await team.worker.retire()).id == retired.id
    await port.edge.services.registry.read()  # as after a restart
    with pytest.raises(Refused, match="has retired"):
        await team.admin.api.get_agent("worker")

    again = await team.project.agent("Worker")
    await again.remember("A finding of the second run")
    assert (await team.admin.api.get_agent("worker")).id == retired.id
    async with port.client(token=token) as holder:
        with pytest.raises(Refused, match="token revoked"):
            await holder.ping()
    await team.admin.erase_agent("worker")
    assert await team.known() == set()


async def test_an_agent_retires_with_its_own_token_but_the_nodes_own_never(
    team: Team, port: Port
) -> None:
    async with port.client(token=port.edge.token("agent", {"agent": "worker"})) as worker:
        with pytest.raises(Refused, match="outside the scope"):
            await worker.api.retire_agent(agent_id="ann")
        assert (await worker.retire()).retired == "worker"
    with pytest.raises(Refused, match="the node's own agent cannot retire"):
        await team.admin.retire()
