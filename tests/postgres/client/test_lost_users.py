"""A user whom a program has lost never becomes public, and a closed block gives nothing away."""

from __future__ import annotations

import asyncio
import contextvars
import inspect
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, asynccontextmanager, contextmanager

import pytest
import trio

import mnemesh
from mnemesh import AsyncClient, BlockingClient, Conversation, InvalidArgument, UserRequired
from mnemesh.adapters.langgraph import MnemeshStore
from mnemesh.client.conversations import default_user, running_for, storing_key, storing_user
from mnemesh.client.invocation import NEEDS_NO_USER
from mnemesh.generated.operations import BlockingApi
from tests.support.port import Port, port
from tests.support.services import edge

__all__ = ["edge", "port"]

pytestmark = pytest.mark.postgres

HELLO = [{"role": "user", "content": "turn"}]
SOME_ID = "00000000-0000-0000-0000-000000000001"
CALLS = {
    "remember": lambda client: client.remember("a"),
    "remember_batch": lambda client: client.remember_batch([{"content": "a", "user_id": "x"}, "b"]),
    "remember_messages": lambda client: client.remember_messages(HELLO),
    "append_turns": lambda client: client.append_turns("chat", HELLO),
    "start_session": lambda client: client.start_session("chat"),
    "end_session": lambda client: client.end_session("chat"),
    "put_item": lambda client: client.put_item("a", "b", {}),
    "import": lambda client: client.api.import_memories([{"content": "a"}]),
    "recall": lambda client: client.recall("a"),
    "all_users": lambda client: client.recall("a", all_users=True),
    "context": lambda client: client.context("a"),
    "profile": lambda client: client.profile(),
    "list": lambda client: client.list(),
    "get": lambda client: client.get(SOME_ID),
    "get_many": lambda client: client.get_many([SOME_ID]),
    "overview": lambda client: client.overview(),
    "find": lambda client: client.find("a"),
    "diff": lambda client: client.diff("a", "2020-01-01"),
    "versions": lambda client: client.versions(SOME_ID),
    "news": lambda client: client.news(),
    "history": lambda client: client.history(SOME_ID),
    "get_item": lambda client: client.get_item("a", "b"),
    "search_items": lambda client: client.search_items(),
    "list_namespaces": lambda client: client.list_namespaces(),
    "watch": lambda client: client.watch(),
    "modify": lambda client: client.modify(SOME_ID, pinned=True),
    "delete": lambda client: client.delete(SOME_ID),
    "recover": lambda client: client.recover(SOME_ID),
    "forget": lambda client: client.forget(SOME_ID),
    "delete_items": lambda client: client.delete_items([("a", "b")]),
}


@pytest.fixture
def no_node(tmp_path):
    """A client whose calls raise NodeUnavailable if it tries to send them."""
    address = f"unix:{tmp_path}/none.sock"
    with BlockingClient(address, require_user=True, connect_timeout_s=0) as client:
        yield client


async def owners(port: Port) -> dict[str, str | None]:
    rows = await port.edge.world.rows("SELECT content, user_id FROM memories WHERE kind = 'cell'")
    return {row["content"]: row["user_id"] for row in rows}


async def with_client(port: Port, work, **options):
    def run():
        with BlockingClient(f"unix:{port.path}", **options) as client:
            return work(client)

    return await trio.to_thread.run_sync(run)


def context_of_closed_block() -> contextvars.Context:
    with mnemesh.conversation("ticket", user_id="ann"):
        return contextvars.copy_context()


def texts(client: BlockingClient) -> list[str]:
    return sorted(each.content for each in client.list().memories)


@pytest.mark.parametrize("name", CALLS)
def test_a_call_without_a_user_is_refused_before_it_is_sent(no_node, name) -> None:
    with pytest.raises(UserRequired, match="require_user"):
        CALLS[name](no_node)
    with pytest.raises(UserRequired), mnemesh.conversation("a key alone"):
        CALLS[name](no_node)


def test_every_operation_with_a_user_is_refused_without_one(no_node) -> None:
    refused = []
    for name, method in inspect.getmembers(BlockingApi, inspect.isfunction):
        parameters = dict(inspect.signature(method).parameters)
        if "user_id" not in parameters or name in NEEDS_NO_USER:
            continue
        needed = [each for each in parameters.values() if each.default is each.empty]
        arguments = {each.name: None for each in needed[1:] if each.kind != each.VAR_KEYWORD}
        with pytest.raises(UserRequired):
            getattr(no_node.api, name)(**arguments)
        refused.append(name)
    assert {"export_memories", "get_session", "list_claims", "remember"} <= set(refused)


def test_the_option_must_be_a_boolean() -> None:
    with pytest.raises(InvalidArgument, match="require_user"):
        BlockingClient(require_user="false")


async def test_agents_inherit_the_option_and_each_way_to_name_a_user_counts(port: Port) -> None:
    def work(client: BlockingClient) -> None:
        desk = client.project("clinic").agent("desk")
        for call in (desk.remember, lambda text: desk.run(lambda inner: inner.remember(text))):
            with pytest.raises(UserRequired):
                call("lost")
        desk.remember("named", user_id="ann")
        desk.for_user("ann").remember("bound")
        desk.remember_batch([{"content": "draft", "user_id": "ann"}])
        desk.api.remember_batch([{"content": "draft by name", "user_id": "ann"}])
        desk.api.import_memories([{"content": "line", "to_user": "ann"}])
        with mnemesh.conversation(user_id="ann"):
            desk.remember("block")
        with mnemesh.without_user(), mnemesh.conversation("a key alone"):
            desk.remember("general")
            assert texts(desk) == ["general"]

    await with_client(port, work, require_user=True)
    stored = await owners(port)
    assert stored.pop("general") is None
    assert list(stored.values()) == ["ann"] * 6


async def test_the_asynchronous_clients_have_the_option(port: Port) -> None:
    async def on_asyncio() -> None:
        async with AsyncClient(f"unix:{port.path}", require_user=True) as client:
            await client.remember("lost")

    with pytest.raises(UserRequired):
        await trio.to_thread.run_sync(asyncio.run, on_asyncio())
    async with mnemesh.open_client(f"unix:{port.path}", require_user=True) as client:
        with pytest.raises(UserRequired):
            await client.watch().__aenter__()


def test_a_generator_that_runs_in_fresh_contexts_is_refused(no_node) -> None:
    def reply():
        with mnemesh.conversation(user_id="ann"):
            yield "Noted."
            no_node.remember("I take lithium")

    stream = reply()
    contextvars.copy_context().run(next, stream)
    with pytest.raises(UserRequired):
        contextvars.copy_context().run(next, stream)


def test_a_closed_without_user_permits_nothing(no_node) -> None:
    with mnemesh.without_user():
        of_next_request = contextvars.copy_context()
    with pytest.raises(UserRequired, match="has no user"):
        of_next_request.run(no_node.remember, "I take lithium")


async def test_a_process_with_users_refuses_a_memory_for_nobody(port: Port) -> None:
    async with port.client() as client:
        notes = await (await client.project("clinic")).agent("notes")  # it never gets a user
        with mnemesh.conversation("a key alone"):
            await notes.remember("before any user")
        with mnemesh.conversation(user_id="ann"):
            await client.remember("hers")
        with mnemesh.without_user():
            await notes.remember("on purpose")
        await notes.recall("a read")
        with pytest.raises(UserRequired, match="this process serves users"):
            await notes.append_turns("chat", HELLO)
        with pytest.raises(UserRequired, match="this process serves users"):
            await notes.remember("lost")
    assert await owners(port) == {"before any user": None, "hers": "ann", "on purpose": None}


@pytest.mark.parametrize("user_id", ["ann", None])
async def test_a_thread_that_has_lost_its_block_reads_nothing_private(port: Port, user_id) -> None:
    def reads(client: BlockingClient) -> list[str]:
        answers = [client.recall("margin"), client.context("margin").text, client.list()]
        return [*map(str, answers)]

    def own_reads(client: BlockingClient) -> list[str]:
        with mnemesh.without_user():
            return reads(client)

    def serve() -> None:
        with BlockingClient(f"unix:{port.path}") as client, ThreadPoolExecutor() as threads:
            client.remember("The margin is a secret", visibility="private")
            client.remember("The margin of a page is white")
            with mnemesh.conversation(user_id=user_id):
                lost = threads.submit(reads, client).result()
                on_purpose = threads.submit(own_reads, client).result()
                exported = threads.submit(client.api.export_memories).result()
            lost += threads.submit(reads, client).result()
            assert [("white" in each, "secret" in each) for each in lost] == [(True, False)] * 6
            assert all("secret" in each for each in (*on_purpose, str(exported)))

    await trio.to_thread.run_sync(serve)
    async with port.client() as in_main_thread:
        assert "secret" in str(await in_main_thread.recall("margin"))


def test_a_visitor_is_not_told_to_publish_her_words() -> None:
    with mnemesh.conversation(user_id=None), pytest.raises(UserRequired) as raised:
        BlockingClient("unix:/nowhere").remember("I take lithium")
    assert "a visitor stores nothing" in str(raised.value)
    assert "without_user" not in str(raised.value)


async def test_the_reads_of_a_closed_block_are_refused(port: Port) -> None:
    def read(client: BlockingClient) -> None:
        assert (mnemesh.current_conversation(), default_user()) == (Conversation(), None)
        for call in (
            lambda: client.recall("lithium"),
            client.list,
            lambda: client.context("lithium"),
            client.search_items,
            lambda: client.api.export_memories(all_users=False),
            client.api.list_sessions,
            lambda: client.api.forget(query="I take lithium"),
            client.watch,
        ):
            with pytest.raises(UserRequired, match="outside the `conversation` block"):
                call()
        assert client.start_session("ticket").summary is None
        assert client.end_session("ticket").summary is None

    def work(client: BlockingClient) -> None:
        with mnemesh.conversation("ticket", user_id="ann"):
            client.append_turns("ticket", [{"role": "user", "content": "I take lithium"}])
            assert client.end_session("ticket", summary="I take lithium").summary
        context_of_closed_block().run(read, client)

    await with_client(port, work)


async def test_work_that_outlives_its_block_is_stored_for_the_user(port: Port) -> None:
    def save(client: BlockingClient) -> None:
        assert (storing_user(), storing_key()) == ("ann", "ticket")
        client.forget(client.remember("a mistake").memory)
        client.remember("note")
        client.append_turns("ticket", HELLO)
        client.api.import_memories([{"content": "line"}])
        with pytest.raises(UserRequired):
            client.recall("note")
        assert "note" in texts(client.for_user("ann"))

    await with_client(port, lambda c: context_of_closed_block().run(save, c), require_user=True)
    assert await owners(port) == {"note": "ann", "turn": "ann", "line": "ann"}


def test_a_new_block_inherits_nothing_from_a_closed_one() -> None:
    def next_request(**given):
        with mnemesh.conversation(**given):
            return storing_key(), storing_user()

    leaked = context_of_closed_block()
    assert leaked.run(next_request) == (None, None)
    assert leaked.run(next_request, user_id="ben") == (None, "ben")
    assert leaked.run(next_request, key="faq") == ("faq", None)


def test_a_run_passes_on_only_its_own_user_for_longer_than_the_block() -> None:
    for own_user in (None, "ann"):
        with mnemesh.conversation(user_id="ann"), running_for(own_user):
            of_stream = contextvars.copy_context()
        assert of_stream.run(default_user) == own_user


@pytest.mark.parametrize("way", ["client", "api", "store"])
async def test_late_code_does_not_overwrite_what_it_could_not_read(port, way):
    item = {"namespace": ["health"], "key": "allergies", "value": {"all": ["latex"]}}

    def add_allergy(client: BlockingClient) -> None:
        store = MnemeshStore(client)
        if way == "store":
            store.get(("health",), "allergies")
            store.put(("health",), "allergies", item["value"])
        else:
            calls = client.api if way == "api" else client
            calls.get_items([{"namespace": ["health"], "key": "allergies"}])
            calls.put_items([item])

    def work(client: BlockingClient) -> dict:
        ann = client.for_user("ann")
        ann.put_item("health", "allergies", {"all": ["walnuts"]})
        with pytest.raises(UserRequired, match="outside the `conversation` block"):
            context_of_closed_block().run(add_allergy, client)
        return ann.get_item("health", "allergies").value

    assert await with_client(port, work) == {"all": ["walnuts"]}


def test_a_task_of_an_inner_block_reads_while_an_outer_block_has_the_same_user() -> None:
    with mnemesh.conversation("outer", user_id="ann"):
        with mnemesh.conversation("inner", user_id="ann"):
            of_task = contextvars.copy_context()
        assert of_task.run(default_user) == "ann"
    assert of_task.run(default_user) is None


def test_a_block_that_does_not_inherit_ignores_open_blocks_and_runs(no_node) -> None:
    with running_for("cy"), mnemesh.conversation("ticket", user_id="ann"):
        with mnemesh.conversation(user_id="ben", inherit=False) as block:
            assert block == Conversation(None, "ben")
        with mnemesh.conversation(inherit=False):
            assert (storing_key(), storing_user()) == (None, None)
        assert mnemesh.current_conversation() == Conversation("ticket", "ann")
    with mnemesh.without_user(), mnemesh.conversation(inherit=False), pytest.raises(UserRequired):
        no_node.remember("a visitor's words")


def plain_reply():
    with mnemesh.conversation("ticket", user_id="ann"):
        yield default_user()
        yield default_user()


async def async_reply():
    with mnemesh.conversation("ticket", user_id="ann"):
        yield default_user()
        await asyncio.sleep(0)
        yield await asyncio.to_thread(default_user)


async def relayed_reply():
    async for token in async_reply():
        yield token


def check_next_job(client: BlockingClient) -> None:
    assert (mnemesh.current_conversation(), default_user()) == (Conversation(), None)
    with pytest.raises(UserRequired):
        client.remember("the next job's words")
    with mnemesh.conversation(user_id="ben") as block:
        assert block == Conversation(None, "ben")


@pytest.mark.parametrize("reply", [async_reply, relayed_reply])
@pytest.mark.parametrize("is_kept", [False, True])
def test_a_worker_that_breaks_off_a_stream_does_not_act_for_its_user(no_node, reply, is_kept):
    async def worker() -> None:
        assert [user_id async for user_id in reply()] == ["ann", "ann"]
        stream = reply()
        async for _ in stream:
            break
        if not is_kept:
            del stream
        check_next_job(no_node)
        for _ in range(10):  # asyncio closes a dropped generator in another task
            await asyncio.sleep(0)
        check_next_job(no_node)

    asyncio.run(worker())


def test_a_stream_that_is_closed_inside_another_block_leaves_that_block_alone(no_node) -> None:
    def worker() -> None:
        stream = plain_reply()
        for user_id in stream:
            assert user_id == "ann"
            break
        check_next_job(no_node)
        with mnemesh.conversation("other", user_id="ben"):
            stream.close()
            assert mnemesh.current_conversation() == Conversation("other", "ben")
        check_next_job(no_node)

    contextvars.Context().run(worker)


def test_a_generator_can_keep_a_block_open_for_its_caller() -> None:
    def login():
        with mnemesh.conversation(user_id="ann"):
            yield

    async def async_login():
        with mnemesh.conversation(user_id="ann"):
            yield

    async def serve() -> list[str | None]:
        async with asynccontextmanager(async_login)():
            seen = [default_user()]
        dependency = async_login()
        await anext(dependency)
        seen.append(default_user())
        await dependency.aclose()
        return seen

    assert asyncio.run(serve()) == ["ann", "ann"]
    with ExitStack() as stack:
        stack.enter_context(contextmanager(login)())
        assert default_user() == "ann"
    fixture = login()
    next(fixture)
    assert default_user() == "ann"
    fixture.close()
    assert storing_user() is None
