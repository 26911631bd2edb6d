"""`project` and `agent`: a team on one node, its connections and its permissions."""

from __future__ import annotations

from contextlib import AsyncExitStack

import pytest
import trio

import mnemesh
from mnemesh import Refused
from mnemesh.client.socket_pool import MAX_SOCKETS
from tests.support.port import Port, port
from tests.support.services import edge, served

__all__ = ["edge", "port", "served"]

pytestmark = pytest.mark.postgres


async def texts(client) -> set[str]:
    return {each.content for each in (await client.list()).memories}


async def test_both_calls_can_be_repeated_and_the_agents_read_each_other(port: Port) -> None:
    async with port.client() as client:
        first = await (await client.project("Launch")).agent("ann", description="batteries")
        launch = await client.project("launch")
        ann = await launch.agent("ANN")
        bob = await launch.agent("bob")
        await first.remember("Lumo delivers in two weeks")
        await ann.remember("Lumo may be bluffing", visibility="private")

        assert [each.name for each in (await client.api.list_projects()).projects] == ["Launch"]
        assert (await client.api.get_agent("ann")).description == "batteries"
        assert await texts(first) == {"Lumo delivers in two weeks", "Lumo may be bluffing"}
        assert await texts(bob) == {"Lumo delivers in two weeks"}
        assert "two weeks" in (await bob.context("When does Lumo deliver?")).text
        assert await texts(client) == set()
        assert (client.node.agent, ann.node.agent) == ("default", "ann")


async def test_programs_that_start_together_get_the_same_project_and_agent(port: Port) -> None:
    found = []

    async def start() -> None:
        async with port.client() as client:
            launch = await client.project("launch")
            stored = await (await launch.agent("ann")).remember("The same finding")
            found.append((launch.id, stored.id))

    async with trio.open_nursery() as programs:
        for _ in range(5):
            programs.start_soon(start)
    assert len(found) == 5
    assert len(set(found)) == 1


async def test_an_existing_agent_joins_unless_it_has_another_project(port: Port) -> None:
    async with port.client() as client:
        launch = await client.project("launch")
        await client.api.put_agent("loner")
        await client.api.put_agent("grouped", read_policy="group", policy_group="buyers")
        await launch.agent("loner")
        await launch.agent("grouped")
        agents = {each.name: each for each in (await client.api.list_agents()).agents}
        assert (agents["loner"].project, agents["loner"].read_policy) == ("launch", "shared")
        assert (agents["grouped"].project, agents["grouped"].read_policy) == ("launch", "group")

        with pytest.raises(Refused, match="belongs to the project launch"):
            await (await client.project("other")).agent("loner")
        assert (await client.api.get_agent("loner")).project == "launch"


async def test_an_agent_and_a_user_can_be_chosen_in_either_order(port: Port) -> None:
    async with port.client() as client:
        ann = await (await client.project("launch")).agent("ann")
        await ann.for_user("uma").remember("Uma likes tea")
        await ann.remember("Vic likes coffee", user_id="vic")
        await ann.for_user("uma").put_item("prefs", "theme", {"name": "dark"}, index=[])
        same = await (await client.for_user("vic").project("launch")).agent("ann")

        assert await texts(same) == {"Vic likes coffee"}
        assert await ann.for_user("uma").get_item("prefs", "theme") is not None
        assert await texts(client.for_user("uma")) == set()


@pytest.mark.slow
async def test_a_hundred_agents_write_and_watch_over_one_connection(port: Port) -> None:
    async with port.client() as client, AsyncExitStack() as watches:
        launch = await client.project("launch")
        agents = {f"w{number}": await launch.agent(f"w{number}") for number in range(100)}
        inboxes = [
            await watches.enter_async_context(each.watch(filters={"tags": "all"}))
            for each in agents.values()
        ]
        async with trio.open_nursery() as writers:
            for name, agent in agents.items():
                writers.start_soon(agent.remember, f"A finding of {name}")
        await (await launch.agent("lead")).remember("We ship on Monday", tags="all")

        for inbox in inboxes:
            assert (await anext(inbox)).memory.content == "We ship on Monday"
        stored = (await agents["w0"].list(limit=200)).memories
        authors = {each.content.split()[-1]: each.agent for each in stored if not each.tags}
        assert authors == {name: name for name in agents}
        assert port.edge.services.port_usage.connections == 1


async def test_blocking_agents_share_the_sockets_of_their_client(port: Port) -> None:
    def work() -> None:
        with mnemesh.BlockingClient(port.path) as client:
            launch = client.project("launch")
            agents = [launch.agent(f"w{number}") for number in range(2 * MAX_SOCKETS)]
            with agents[0].watch(everything=True, idle_s=60) as inbox:
                for agent in agents:
                    with agent:  # which must not close the client
                        agent.remember(f"A finding of {agent.node.agent}")
                assert next(inbox).memory.agent == "w1"
                assert port.edge.services.port_usage.connections == 2
            own = agents[3].run(lambda each: each.list({"agent": "w3"}))
            assert [each.content for each in own.memories] == ["A finding of w3"]
        with pytest.raises(mnemesh.Closed):
            agents[0].ping()

    await trio.to_thread.run_sync(work)


async def test_a_token_of_the_project_uses_its_agents_and_is_told_what_it_lacks(port: Port) -> None:
    async with port.client() as admin:
        await (await admin.project("launch")).agent("ann")
        await (await admin.project("other")).agent("zed")
    async with port.client(token=port.edge.token("agent", {"project": "launch"})) as client:
        launch = await client.project("launch")
        ann = await launch.agent("ann")
        assert (await ann.remember("Lumo is late")).memory.agent == "ann"

        for call, permission in [
            (lambda: client.project("other"), "admin"),
            (lambda: client.project("new"), "admin"),
            (lambda: launch.agent("zed"), "admin"),
            (lambda: launch.agent("new"), "admin"),
            (lambda: launch.agent("ann", description="changed"), "admin"),
            (launch.invite, "admin"),
            (lambda: client.join("a ticket"), "admin"),
            (ann.retire, "admin"),
            (lambda: client.erase_agent("ann"), "erase"),
        ]:
            with pytest.raises(Refused, match=f"'{permission}'") as refused:
                await call()
            assert refused.value.code == "forbidden"
        with pytest.raises(Refused, match="agent_id is required"):
            await client.remember("Whose is this?")


async def test_a_token_reaches_no_agent_outside_its_scope(port: Port) -> None:
    async with port.client() as admin:
        await (await admin.project("launch")).agent("ann")
        zed = await (await admin.project("other")).agent("zed")
        await zed.remember("A secret of zed")
    for scope in ({"project": "launch"}, {"agent": "ann"}):
        async with port.client(token=port.edge.token("agent", scope)) as client:
            posing = mnemesh.Client(client._shared, None, zed._agent)
            for call in (posing.list, posing.api.list, posing.for_user("uma").list):
                with pytest.raises(Refused, match="outside the scope"):
                    await call()


async def test_a_remote_program_starts_and_ends_many_workers_in_a_minute(port: Port) -> None:
    async with port.client(token=port.edge.token("admin")) as client:
        for number in range(12):
            worker = await (await client.project("launch")).agent(f"w{number}")
            await (worker.retire() if number % 2 else client.api.remove_agent(f"w{number}"))
        assert [each.name for each in (await client.api.list_agents()).agents] == ["default"]


async def test_a_client_follows_the_erasure_of_its_own_agent(port: Port, served) -> None:
    async with port.client() as admin:
        await (await admin.project("launch")).agent("ann")
    async with port.client("ann") as ann, port.client("ann") as later:
        await ann.remember("Lumo is late")
        assert (await ann.erase_agent("ann", dry_run=True)).state == "planned"
        erasure = await ann.erase_agent("ann", basis="contract")

        assert erasure.state == "closed"
        for client in (ann, later):
            assert (await client.api.get_erasure(erasure.erasure_id)).state == "closed"
            assert (await client.erase_agent("ann")).erasure_id == erasure.erasure_id
            for call in (client.remember, client.context):
                with pytest.raises(Refused, match=r"no longer exists|erased"):
                    await call("This must not reach the node's own agent")
    async with port.client() as admin:
        assert await texts(admin) == set()


async def test_an_officer_erases_any_agent_and_an_agents_token_only_its_own(
    port: Port, served
) -> None:
    async with port.client() as admin:
        launch = await admin.project("launch")
        await launch.agent("ann")
        await launch.agent("bob")
    async with port.client(token=port.edge.token("agent", {"agent": "ann"})) as ann:
        with pytest.raises(Refused, match="outside the scope"):
            await ann.erase_agent("bob")
        with pytest.raises(Refused, match="require the permission 'erase'"):
            await ann.erase_agent("ann", dry_run=True)
        assert (await ann.erase_agent("ann")).state == "closed"
    async with port.client(token=port.edge.token("officer")) as officer:
        assert (await officer.erase_agent("bob")).state == "closed"
        with pytest.raises(Refused, match="not found"):
            await officer.erase_agent("nobody")
