"""The guide to spreading users, on three nodes whose databases are on one server."""

import asyncio
import itertools
import re
import textwrap
from contextlib import AsyncExitStack, asynccontextmanager
from types import SimpleNamespace

import asyncpg
import pytest
import yaml

from mnemesh import AsyncClient, BlockingClient, NodeUnavailable, Refused, conversation
from mnemesh.adapters.openai_agents import MnemeshSession
from ops.examples import shards as example
from ops.examples.shards import CannotMove, Shards, choose
from ops.mesh.mesh_run import wait_until
from ops.mesh.nodes import ROOT, Node, free_port
from tests.support.cluster import make_server, readable_folder

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

WAIT_S = 90
GENERAL = "Returns are free for 30 days"


def code(language):
    text = (ROOT / "docs/guides/operators/spread-users.md").read_text("utf-8")
    return "\n".join(map(textwrap.dedent, re.findall(rf"(?ms)```{language}\n(.*?)^ *```", text)))


def create_node(server, folder, name):
    server.sql(*code("sql").replace("mnemesh_b", f"mnemesh_{name}").splitlines())
    node = Node(name, folder / name, folder / f"{name}.log", 0, {})
    assert node.command("init", "--port", "0").returncode == 0
    node.config = yaml.safe_load((node.workspace / "agent.yaml").read_text("utf-8"))
    node.config.setdefault("gossip", {})["listen"] = f"127.0.0.1:{free_port()}"
    node.config |= yaml.safe_load(code("yaml"))
    node.config["agent_port"] = {"listen": f"127.0.0.1:{free_port()}"}
    dsn = f"postgresql://mnemesh_{name}@{server.address}/mnemesh_{name}"
    node.write_config({"database": {"dsn": dsn}})
    return node


@pytest.fixture(scope="module")
def server():
    with readable_folder() as folder:
        yield make_server(folder / "pg")


@pytest.fixture(scope="module")
def nodes(server, tmp_path_factory):
    folder = tmp_path_factory.mktemp("spread")
    made = {name: create_node(server, folder, name) for name in "abc"}
    try:
        for node in made.values():
            node.start()
        with BlockingClient(made["a"].workspace) as first:
            shop = first.project("shop")
            shop.agent("support").remember(GENERAL)
            for name in "bc":
                with BlockingClient(made[name].workspace) as other:
                    other.join(shop.invite(), name=name).agent("support")
                assert made["a"].command("project", "holder", "add", "shop", name).returncode == 0
        yield made
    finally:
        for node in made.values():
            node.kill()


@pytest.fixture
def guide():
    """The functions of the guide, with a model that knows only the general memory."""

    async def model(context, prompt):
        return GENERAL if GENERAL in context else "I do not know"

    names = {"model": model}
    exec(code("py").replace("from shards", "from ops.examples.shards"), names)
    return SimpleNamespace(**names)


@asynccontextmanager
async def application(server, nodes):
    """Another process of the service, which reaches the nodes over TLS and with tokens."""
    async with AsyncExitStack() as stack:
        pool = await stack.enter_async_context(asyncpg.create_pool(server.dsn, min_size=1))
        await pool.execute(example.TABLE)
        agents = {}
        for name, node in nodes.items():
            client = AsyncClient(
                f"tls:{node.config['agent_port']['listen']}",
                token=node.command("token", "create", "--role", "admin", "--all").stdout.strip(),
                fingerprint=node.api.get("/api/node")["fingerprint"],
                agent="support",
                connect_timeout_s=5,
                require_user=True,
            )
            agents[name] = await stack.enter_async_context(client)
        yield SimpleNamespace(shards=Shards(pool, agents, "ab"), agents=agents, pool=pool)


def user_on(node, prefix):
    ids = (f"{prefix}-{number}" for number in itertools.count())
    return next(each for each in ids if choose(each, "ab") == node)


def stored(server, user_id):
    """The user's texts in each database that has any."""
    query = f"SELECT content FROM memories WHERE user_id = '{user_id}' ORDER BY position"
    texts = {name: server.sql(query, database=f"mnemesh_{name}") for name in "abc"}
    return {name: found for name, found in texts.items() if found}


def test_users_move_while_they_chat_and_lose_no_turn(server, nodes, guide):
    said = {f"user-{number}": [] for number in range(24)}
    assert sum(choose(each, "abc") == "c" for each in said) > 5  # more than a token's usual limit

    async def talk(shards, user_id):
        prompt = f"Where is my parcel {len(said[user_id])}?"
        said[user_id] += [prompt, await guide.chat(shards, user_id, "chat", prompt)]

    async def keep_talking(shards, user_id, moves):
        while not moves.done():
            await talk(shards, user_id)
        await talk(shards, user_id)

    async def main():
        addresses = {name: node.workspace for name, node in nodes.items()}
        async with application(server, nodes) as mover, asyncpg.create_pool(server.dsn) as pool:
            shards = await guide.connect(pool, addresses)
            await asyncio.gather(*(talk(shards, each) for each in said))
            moves = asyncio.create_task(guide.rebalance(mover.shards, said))
            await asyncio.gather(moves, *(keep_talking(shards, each, moves) for each in said))
            await shards.move("newcomer", "c")
            assert await guide.chat(shards, "newcomer", "chat", "Are returns free?") == GENERAL

    asyncio.run(main())
    for user_id, texts in said.items():
        assert stored(server, user_id) == {choose(user_id, "abc"): texts}


def test_a_large_history_moves_there_and_back_with_its_edits_and_items(server, nodes):
    user_id = user_on("a", "regular")
    turns = [{"role": "user", "content": f"Order {n}: " + "größer " * 600} for n in range(600)]

    async def everything(user):
        lines = await user.api.export_memories()
        sessions = (await user.api.list_sessions()).sessions
        return (
            [(x.content, x.created_at, x.expires_at, x.position, x.superseded_at) for x in lines],
            [(x.session, x.summary, x.turn_count, x.ended_at) for x in sessions],
            (await user.get_item(("cart",), "open")).value,
        )

    async def main():
        async with application(server, nodes) as app:
            async with app.shards.user(user_id) as user:
                old = await user.remember("Lives in Oslo")
                for start in range(0, len(turns), 200):
                    await user.append_turns("long", turns[start : start + 200], only_new=True)
                await user.end_session("long", summary="Many orders")
                await user.remember("Lives in Rome", replaces=old, ttl_s=86_400)
                await user.put_item(("cart",), "open", {"boots": 2})
                before = await everything(user)
            for target in "ca":
                await app.shards.move(user_id, target)
                assert stored(server, user_id).keys() == {target}
                async with app.shards.user(user_id) as user:
                    assert await everything(user) == before

    asyncio.run(main())


async def colleagues(app, name):
    """The agent of this name on each node."""
    return {node: await (await c.project("shop")).agent(name) for node, c in app.agents.items()}


async def all_see(clients, user_id, expected):
    """Wait until these are the user's current memories for each client."""
    async with asyncio.timeout(WAIT_S):
        for client in clients:
            while True:
                page = await client.list(user_id=user_id, include_general=False)
                if sorted(each.content for each in page.memories) == sorted(expected):
                    break
                await asyncio.sleep(0.1)


async def move_alone(user_id, source, target):
    """Move what one agent has, while its colleagues stay."""
    lines = await source.api.export_memories(user_id=user_id)
    await example._copy(lines, target)
    await source.forget([line.id for line in lines], user_id=user_id)


@pytest.mark.parametrize("with_team", [True, False])
def test_corrections_hold_when_a_user_moves_and_end_when_they_are_deleted(server, nodes, with_team):
    user_id = user_on("a", f"corrected-{with_team}")

    async def main():
        async with application(server, nodes) as app:
            support, billing = app.agents, await colleagues(app, "billing")

            async def says(agent, text, replaces=()):
                options = {"user_id": user_id, "visibility": "global", "replaces": replaces}
                return await agent["a"].remember(text, **options)

            york = await says(support, "Lives in York", await says(billing, "Lives in Leeds"))
            card = await says(billing, "Pays by card", await says(support, "Pays by cheque"))
            tea = await says(support, "Drinks tea")
            await says(support, "Drinks tea", await says(billing, "Drinks coffee", tea))
            current = ["Lives in York", "Pays by card", "Drinks tea"]
            for source, target in ("ac", "cb", "ba", "ac"):
                if with_team:
                    await app.shards.move(user_id, target)
                else:
                    await move_alone(user_id, support[source], support[target])
                await all_see(support.values(), user_id, current)

            await support["c"].delete(york, user_id=user_id)
            await billing["c" if with_team else "a"].delete(card, user_id=user_id)
            current = ["Lives in Leeds", "Pays by cheque", "Drinks tea"]
            await all_see(support.values(), user_id, current)

    asyncio.run(main())


def test_a_user_who_moves_back_has_the_graph_as_they_last_left_it(server, nodes):
    user_id = user_on("a", "graph")

    async def change(app, operation, propose=False, **payload):
        async with app.shards.user(user_id) as user:
            await user.api.change_ontology(
                operation=operation, payload=payload, propose=propose, user_id=user_id
            )

    def rows(node, columns, table):
        query = f"SELECT {columns} FROM {table} JOIN graphs USING (graph_id)"
        return server.sql(f"{query} WHERE user_id = '{user_id}'", database=f"mnemesh_{node}")

    async def main():
        async with application(server, nodes) as app:
            await change(app, "create_entity", name="Quill")
            await change(app, "create_entity_alias", entity="Quill", alias="Nick")
            await change(app, "set_task", entity="Job", status="open")
            await change(app, "create_entity", propose=True, name="Maybe")
            await app.shards.move(user_id, "b")
            assert not rows("a", "name", "entities")
            (alias,) = rows("b", "encode(id, 'hex')", "entity_aliases")
            await change(app, "archive_entity_alias", entity="Quill", alias_id=alias)
            await change(app, "archive_entity", entity="Quill")
            await change(app, "finish_task", entity="Job")
            await app.shards.move(user_id, "a")

    asyncio.run(main())
    assert not rows("a", "alias", "entity_aliases")
    assert rows("a", "status", "task_meta") == ["done"]
    assert rows("a", "status", "ontology_proposals").count("pending") == 1
    entities = rows("a", "name || ':' || (archived_at IS NOT NULL)", "entities")
    assert sorted(entities) == ["Job:false", "Quill:true"]


def test_a_correction_holds_if_the_new_node_has_its_text_already(server, nodes):
    user_id = user_on("a", "known")
    shared = {"user_id": user_id, "visibility": "global"}

    async def main():
        async with application(server, nodes) as app:
            billing = await colleagues(app, "billing")
            await app.agents["c"].remember("Lives in York", **shared)
            wrong = await billing["a"].remember("Lives in Leeds", **shared)
            right = await app.agents["a"].remember("Lives in York", replaces=wrong, **shared)
            await app.shards.move(user_id, "c")
            await all_see(app.agents.values(), user_id, ["Lives in York"])
            await app.agents["c"].delete(right, user_id=user_id)
            await all_see(app.agents.values(), user_id, ["Lives in Leeds"])

    asyncio.run(main())


def test_a_user_moves_with_the_private_memories_of_all_agents(server, nodes):
    user_id = user_on("a", "team")

    async def main():
        async with application(server, nodes) as app:
            billing = Shards(app.pool, await colleagues(app, "billing"), "ab")
            returns = await (await app.agents["a"].project("shop")).agent("returns")
            stranger = await (await app.agents["a"].project("garage")).agent("fitter")
            await returns.remember("Sent boots back", user_id=user_id)
            await stranger.remember("Drives a van", user_id=user_id)
            async with billing.user(user_id) as user:
                await user.remember("Owes ten pounds")
            await app.shards.move(user_id, "c")
            async with billing.user(user_id) as user:
                assert [x.content for x in (await user.list(include_general=False)).memories] == [
                    "Owes ten pounds"
                ]

    asyncio.run(main())
    texts = {node: sorted(found) for node, found in stored(server, user_id).items()}
    assert texts == {"a": ["Drives a van"], "c": ["Owes ten pounds", "Sent boots back"]}


def test_the_ids_from_before_a_move_still_work_for_that_user_alone(server, nodes):
    user_id = user_on("a", "ids")

    async def main():
        async with application(server, nodes) as app:
            async with app.shards.user(user_id) as user:
                kept, old = await user.remember("Wears size 9"), await user.remember("Is in Oslo")
            for target in "cb":
                await app.shards.move(user_id, target)
            with pytest.raises(Refused, match="not found"):
                await app.agents["b"].get(kept, user_id="another")
            async with app.shards.user(user_id) as user:
                assert (await user.modify(kept, pinned=True)).pinned
                await user.delete(kept)
                await user.recover(kept)
                assert (await user.get(kept)).content == "Wears size 9"
                assert (await user.history(kept))[-1].event == "recovered"
                await user.remember("Is in Rome", replaces=old)
                await user.forget(kept)
            await all_see([app.agents["b"]], user_id, ["Is in Rome"])

    asyncio.run(main())


@pytest.mark.parametrize("removal", ["pop_item", "clear_session"])
def test_a_moved_session_forgets_the_turns_that_it_removes(server, nodes, removal):
    user_id = user_on("a", removal)
    said = {"role": "user", "content": "I take lithium"}

    async def main():
        async with application(server, nodes) as app:
            with conversation("ticket-7", user_id=user_id):
                await MnemeshSession("chat", app.agents["a"], recall=True).add_items([said])
            for target in "cb":
                await app.shards.move(user_id, target)
            assert said["content"] in stored(server, user_id)["b"]
            with conversation("ticket-7", user_id=user_id):
                await getattr(MnemeshSession("chat", app.agents["b"], recall=True), removal)()

    asyncio.run(main())
    assert said["content"] not in stored(server, user_id).get("b", [])


def test_the_next_call_finishes_a_move_whose_node_was_killed(server, nodes):
    user_id = user_on("a", "interrupted")
    texts = [f"Order {number}" for number in range(3_000)]

    def kill_during_import():
        wait_until(lambda: "c" in stored(server, user_id), WAIT_S, "the first copies")
        nodes["c"].kill()

    async def main():
        async with application(server, nodes) as app:
            async with app.shards.user(user_id) as user:
                await user.append_turns("chat", [{"role": "user", "content": x} for x in texts])
            move = asyncio.create_task(app.shards.move(user_id, "c"))
            await asyncio.to_thread(kill_during_import)
            with pytest.raises(NodeUnavailable):
                await move
            assert stored(server, user_id)["a"] == texts
            await asyncio.to_thread(nodes["c"].start)
            async with app.shards.user(user_id) as user:
                assert (await user.api.get_session("chat")).next_position == len(texts)

    asyncio.run(main())
    assert stored(server, user_id) == {"c": texts}


def test_a_held_or_restricted_user_stays(server, nodes):
    held, restricted = user_on("b", "held"), user_on("b", "restricted")

    async def main():
        async with application(server, nodes) as app:
            home = app.agents["b"]
            for user_id in (held, restricted):
                await home.remember("Disputes a bill", user_id=user_id)
            await home.api.hold_user(user_id=held, ground="gdpr-17-3-e", project="shop")
            await home.api.restrict_user(restricted, project="shop")
            for user_id in (held, restricted):
                with pytest.raises(CannotMove):
                    await app.shards.move(user_id, "c")
                assert stored(server, user_id) == {"b": ["Disputes a bill"]}

    asyncio.run(main())


def test_a_node_that_is_down_stops_only_its_users_and_erases_later(server, nodes, guide):
    waiting, served = user_on("a", "waiting"), user_on("b", "served")

    async def main():
        async with application(server, nodes) as app:
            shop = await app.agents["b"].project("shop")
            await guide.chat(app.shards, waiting, "chat", "Are returns free?")
            nodes["a"].kill()
            with pytest.raises(NodeUnavailable):
                await guide.chat(app.shards, waiting, "chat", "Are returns free?")
            with pytest.raises(NodeUnavailable):
                await app.shards.move(served, "a")
            assert await guide.chat(app.shards, served, "chat", "Are returns free?") == GENERAL
            assert not (await app.shards.erase(waiting, shop)).complete
            await asyncio.to_thread(nodes["a"].start)

    asyncio.run(main())
    wait_until(lambda: not stored(server, waiting), WAIT_S, "the erasure")
    assert stored(server, served).keys() == {"b"}


def test_the_users_of_a_node_that_is_down_leave_the_pool_to_the_others(server, nodes, guide):
    def ask(app, user_id):
        return asyncio.create_task(guide.chat(app.shards, user_id, "chat", "Are returns free?"))

    async def main():
        async with application(server, nodes) as app:
            nodes["a"].kill()
            crowd = range(app.pool.get_max_size())
            waiting = [ask(app, user_on("a", f"crowd-{number}")) for number in crowd]
            try:
                assert await ask(app, user_on("b", "unhindered")) == GENERAL
                assert not any(each.done() for each in waiting)
            finally:
                failures = await asyncio.gather(*waiting, return_exceptions=True)
                await asyncio.to_thread(nodes["a"].start)
            assert {type(each) for each in failures} == {NodeUnavailable}

    asyncio.run(main())


def test_calls_that_hang_on_one_node_leave_the_pool_to_the_others(server, nodes, guide):
    async def main():
        async with application(server, nodes) as app:
            entered, resumed = asyncio.Semaphore(0), asyncio.Event()

            async def hang(user_id):
                async with app.shards.user(user_id):
                    entered.release()
                    await resumed.wait()

            size = app.pool.get_max_size()
            hanging = asyncio.gather(*(hang(user_on("a", f"hangs-{n}")) for n in range(2 * size)))
            try:
                for _ in range(size // 2):
                    await entered.acquire()
                chat = guide.chat(app.shards, user_on("b", "beside"), "chat", "Are returns free?")
                assert await asyncio.wait_for(chat, WAIT_S) == GENERAL
                assert entered.locked(), "no further call to that node has begun"
            finally:
                resumed.set()
                await hanging

    asyncio.run(main())


def test_the_summary_of_an_erasure_says_what_the_users_node_deleted(server, nodes, guide):
    user_id = user_on("b", "elsewhere")

    async def main():
        async with application(server, nodes) as app:
            await guide.chat(app.shards, user_id, "chat", "Are returns free?")
            return await app.shards.erase(user_id, await app.agents["a"].project("shop"))

    def status_on(name):
        printed = nodes[name].command("erasure", "status", erasure_id).stdout
        return " ".join(printed.split())

    erasure_id = asyncio.run(main()).erasure_id
    wait_until(lambda: "2 other nodes confirmed" in status_on("a"), WAIT_S, "the receipts")
    assert re.search(r"1 other node found such data, and deleted [1-9]\d* records", status_on("a"))
    advice = f"Run `mnemesh erasure status {erasure_id}` on the node that took the request"
    assert advice not in status_on("a")
    wait_until(lambda: advice in status_on("b"), WAIT_S, "the certificate on the user's node")


def test_an_erasure_reaches_a_user_who_moved_before_its_notice_came(server, nodes, guide):
    user_id = user_on("b", "leaving")

    async def main():
        async with application(server, nodes) as app:
            shop = await app.agents["a"].project("shop")
            await guide.chat(app.shards, user_id, "chat", "Are returns free?")
            for name in "bc":
                nodes[name].stop()
            erasure = await shop.erase_user(user_id, wait=False)
            nodes["a"].stop()
            for name in "bc":
                nodes[name].start()
            await app.shards.move(user_id, "c")
            assert stored(server, user_id).keys() == {"c"}
            nodes["a"].start()
            path = f"/api/erasures/{erasure.erasure_id}"
            wait_until(lambda: nodes["a"].api.get(path)["complete"], WAIT_S, "the erasure")
            assert stored(server, user_id) == {}
            assert (await app.shards.erase(user_id, shop)).complete
            assert await app.pool.fetch(example.READ_HOME, user_id) == []

    asyncio.run(main())
