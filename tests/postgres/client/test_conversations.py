"""Inside `mnemesh.conversation`, clients and adapters act for its user and for nobody else."""

from __future__ import annotations

import asyncio
import contextvars
from datetime import UTC, datetime

import pytest
import trio

import mnemesh
from mnemesh import (
    AsyncClient,
    BlockingClient,
    Conversation,
    InvalidArgument,
    Refused,
    UserRequired,
)
from mnemesh.adapters.langchain import MnemeshRetriever
from mnemesh.adapters.langgraph import MnemeshStore
from mnemesh.adapters.openai_agents import MnemeshSession
from mnemesh.client.conversations import running_for
from tests.support.port import Port, port
from tests.support.services import edge
from tests.support.user_erasures import erase

__all__ = ["edge", "port"]

pytestmark = pytest.mark.postgres

HELLO = [{"role": "user", "content": "turn"}]


async def owners(port: Port) -> dict[str, str | None]:
    """The user of each stored text."""
    rows = await port.edge.world.rows("SELECT content, user_id FROM memories WHERE kind = 'cell'")
    return {row["content"]: row["user_id"] for row in rows}


async def in_thread(port: Port, work) -> None:
    def run() -> None:
        with BlockingClient(f"unix:{port.path}") as client:
            work(client)

    await trio.to_thread.run_sync(run)


async def test_every_way_to_store_acts_for_the_user(port: Port) -> None:
    async with port.client() as client:
        api = client.api  # from before the block
        with mnemesh.conversation(user_id="ann"):
            agent = await (await client.project("clinic")).agent("desk")
            await agent.remember("note")
            await client.remember_batch(["batch"])
            await client.remember_messages([{"role": "user", "content": "message"}])
            await client.append_turns("monday", HELLO)
            await client.put_item("prefs", "theme", {"name": "item"})
            await api.remember(content="by name")
            await api.remember_batch(["batch by name"])
            await api.import_memories([{"content": "line"}])
        stored = await owners(port)
        assert (len(stored), set(stored.values())) == (8, {"ann"})
        with pytest.raises(UserRequired):
            await agent.remember("afterwards")
        assert await owners(port) == stored


async def test_reads_see_the_user_and_the_general_memories(port: Port) -> None:
    async with port.client() as client:
        for user_id in (None, "ann", "ben"):
            await client.remember(f"Tea of {user_id}", user_id=user_id)
        with mnemesh.conversation(user_id="ann"):
            hits = {each.content for each in (await client.recall("tea")).hits}
            own = (await client.list(include_general=False)).memories
            context = (await client.context("tea")).text
            exported = await client.api.export_memories()
        assert hits == {"Tea of ann", "Tea of None"}
        assert [each.content for each in (*own, *exported)] == ["Tea of ann"] * 2
        assert ("of ann" in context, "of ben" in context) == (True, False)


async def test_a_call_for_another_user_is_refused(port: Port) -> None:
    async with port.client() as client:
        ben = client.for_user("ben")
        with mnemesh.conversation(user_id="ann"):
            for call in (
                lambda: client.remember("a", user_id="ben"),
                lambda: client.recall("a", all_users=True),
                lambda: client.context("a", user_id="ben"),
                lambda: client.erase_user("ben"),
                lambda: client.api.list(all_users=True),
                lambda: ben.remember("a"),
                lambda: ben.get_item("a", "b"),
                lambda: ben.api.list(),
                lambda: ben.api.import_memories([{"content": "a"}]),
                lambda: ben.watch().__aenter__(),
            ):
                with pytest.raises(InvalidArgument, match="inside a conversation of one user"):
                    await call()
            planted = {"content": "a", "user_id": "ben"}
            assert (await client.remember_batch([planted]))[0].fault is not None
            await client.api.remember_batch([planted])
            await client.api.import_memories([planted])
            await client.for_user("ann").remember("named again")
        assert await owners(port) == {"named again": "ann"}


async def test_a_general_memory_can_be_stored_from_inside(port: Port) -> None:
    async with port.client() as client:
        ann = client.for_user("ann")
        with mnemesh.conversation("ticket", user_id="ann"):
            with mnemesh.without_user():
                assert mnemesh.current_conversation() == Conversation("ticket", None)
                await client.remember("general")
                await ann.remember("bound")
            await client.remember("hers again")
    assert await owners(port) == {"general": None, "bound": "ann", "hers again": "ann"}


def test_an_inner_block_with_a_user_starts_afresh() -> None:
    with mnemesh.conversation("outer", user_id="ann") as outer:
        for user_id in ("ann", "ben", None):
            with mnemesh.conversation(user_id=user_id) as inner:
                assert inner == Conversation(None, user_id)
        assert mnemesh.current_conversation() == outer


def test_an_inner_block_without_a_user_keeps_what_it_leaves_out() -> None:
    with mnemesh.conversation("outer", user_id="ann"), mnemesh.conversation() as both:
        assert both == Conversation("outer", "ann")
        with pytest.raises(ZeroDivisionError), mnemesh.conversation("inner") as inner:
            divmod(1, 0)
        assert (inner, mnemesh.current_conversation()) == (("inner", "ann"), both)
    assert mnemesh.current_conversation() == Conversation()


@pytest.mark.parametrize("given", [{"key": ""}, {"key": 7}, {"user_id": " "}, {"user_id": 7}])
def test_a_malformed_key_or_user_is_refused(given) -> None:
    with pytest.raises(InvalidArgument, match=next(iter(given))), mnemesh.conversation(**given):
        pytest.fail("the block has run")


async def test_concurrent_blocks_do_not_mix(port: Port) -> None:
    async def serve(client, user_id: str) -> None:
        with mnemesh.conversation(user_id=user_id):
            async with trio.open_nursery() as tasks:
                for number in range(5):
                    tasks.start_soon(client.remember, f"{user_id} {number}")
            await in_thread(port, lambda blocking: blocking.remember(f"{user_id} in a thread"))

    async def store_general(client) -> None:
        with mnemesh.without_user():
            await client.remember("None")

    async with port.client() as client, trio.open_nursery() as requests:
        for user_id in ("ann", "ben"):
            requests.start_soon(serve, client, user_id)
        requests.start_soon(store_general, client)
    stored = await owners(port)
    assert len(stored) == 13
    assert all(text.startswith(str(user_id)) for text, user_id in stored.items())


async def test_a_task_that_outlives_its_block_keeps_the_user_but_may_name_another(port) -> None:
    def work(client: BlockingClient) -> None:
        with mnemesh.conversation(user_id="ann"):
            of_task = contextvars.copy_context()

        def later() -> None:
            client.remember("late")
            with mnemesh.conversation(user_id="ben"):
                client.remember("next request")

        of_task.run(later)

    await in_thread(port, work)
    assert await owners(port) == {"late": "ann", "next request": "ben"}


async def test_a_watch_and_a_run_of_a_blocking_client_act_for_the_user(port: Port) -> None:
    def work(client: BlockingClient) -> None:
        team = client.project("clinic")
        desk, pharmacy = team.agent("desk"), team.agent("pharmacy")
        with mnemesh.conversation(user_id="ann"), desk.watch(everything=True, idle_s=60) as inbox:
            pharmacy.run(lambda inner: inner.remember("Takes lithium", visibility="global"))
            assert next(inbox).memory.user_id == "ann"

    await in_thread(port, work)


@pytest.mark.parametrize("kind", [AsyncClient, BlockingClient, str])
async def test_the_batches_of_a_store_keep_concurrent_users_apart(port: Port, kind) -> None:
    store = MnemeshStore(kind(f"unix:{port.path}"))

    async def serve(block, name: str) -> str:
        with block:
            await store.aput(("notes",), "last", {"text": name})
            await asyncio.to_thread(store.put, ("notes",), "blocking", {"text": f"{name} too"})
            return (await store.aget(("notes",), "last")).value["text"]

    async def together() -> list[str]:
        return await asyncio.gather(
            serve(mnemesh.conversation(user_id="ann"), "ann"),
            serve(running_for("ben"), "ben"),
            serve(mnemesh.without_user(), "None"),
        )

    assert await trio.to_thread.run_sync(asyncio.run, together()) == ["ann", "ben", "None"]
    stored = await owners(port)
    assert len(stored) == 6
    assert all(str(user_id) in text for text, user_id in stored.items())


async def test_only_adapters_inherit_the_user_of_a_run_and_they_may_name_another(port) -> None:
    def work(client: BlockingClient) -> None:
        def say(text: str, **options) -> None:
            session = MnemeshSession("chat", client, recall=True, **options)
            asyncio.run(session.add_items([{"role": "user", "content": text}]))

        with running_for("ann"):
            client.remember("of a client")
            say("inherited")
            say("named", user_id="ben")
            with mnemesh.without_user():
                say("general")
            with mnemesh.conversation(user_id="cy"):
                say("of the block")
            found = MnemeshRetriever(client=client).invoke("inherited")
        assert "inherited" in [each.page_content for each in found]

    await in_thread(port, work)
    expected = {"inherited": "ann", "named": "ben", "of the block": "cy"}
    expected |= {"of a client": None, "general": None}
    assert expected.items() <= (await owners(port)).items()


async def test_a_tool_stores_nothing_for_a_user_erased_during_the_run(port: Port, tmp_path) -> None:
    (tmp_path / "upload.md").write_text("# Upload\n\nA file of Ann.\n")
    claim = {"entity": "Ann", "aspect": "life", "claim_key": "home", "value": "Bergen"}
    port.edge.world.now[0] = datetime.now(UTC)
    async with port.client() as client:
        ann = client.for_user("ann")
        with running_for("ann"):
            await ann.remember("before")
            port.edge.world.pass_time(minutes=1)
            await erase(port.edge, user_id="ann", agent_id=None)
            for call in (
                lambda: ann.remember("note"),
                lambda: ann.remember_batch(["batch"]),
                lambda: ann.remember_messages(HELLO),
                lambda: ann.put_item("prefs", "theme", {"name": "item"}),
                lambda: ann.api.append_turns(session="monday", messages=HELLO),
                lambda: ann.api.change_ontology(operation="set_claim_value", payload=claim),
                lambda: ann.start_session("monday"),
                lambda: ann.end_session("monday", summary="a summary"),
                lambda: ann.import_files(tmp_path / "upload.md"),
                lambda: client.remember_batch([{"content": "named", "user_id": "ann"}]),
            ):
                with pytest.raises(Refused, match="erased"):
                    await call()
            await client.for_user("ben").remember("of another user")
        await ann.remember("after the run")
    assert await owners(port) == {"of another user": "ben", "after the run": "ann"}
