"""The agent port on a real socket: what the client offers, who may do what, and who stays out."""

from __future__ import annotations

import math
import os
import stat
import struct
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta
from typing import Any

import numpy as np
import pytest
import trio
import trio.testing

import mnemesh
from mnemesh.client import (
    BlockingClient,
    InvalidArgument,
    MemoryDraft,
    NodeUnavailable,
    Refused,
    filters,
    open_client,
)
from mnemesh.client.wire import messages
from mnemesh.client.wire.codec import encode
from node.search import recall as searching
from storage.group_commit import CommitItem
from storage.identity.keyring import fingerprint_of
from storage.model import id_text
from tests.support.port import Port, Raw, call, port, result_of
from tests.support.services import Edge, edge

__all__ = ["edge", "port"]

pytestmark = pytest.mark.postgres

TEXT = "the harbour opens at six"


async def test_what_was_remembered_is_recalled_and_got(port: Port) -> None:
    async with port.client() as client:
        done = await client.remember(TEXT, tags=["ops"], who="eve", importance=0.25, scope="a:b")
        assert (done.deduped, done.memory.content, done.memory.tags) == (False, TEXT, ("ops",))
        answer = await client.recall("when does the harbour open")
        assert [hit.id for hit in answer.hits] == [done.memory.id]
        assert (answer.hits[0].source, answer.hits[0].tier) == ("hybrid", "hot")
        assert not answer.partial
        got = await client.get(done.memory.id)
        assert (got.scope, got.who, got.importance) == ("a:b", "eve", 0.25)
        fast = await client.recall(TEXT, fast=True)
        row = await port.edge.world.value("SELECT hlc FROM memories WHERE kind = 'cell'")
        shown = [each.version for each in (done.memory, got, answer.hits[0], fast.hits[0])]
        assert shown == [f"{row:016x}"] * 4
        assert got.created_at == port.edge.world.now[0]


async def test_results_have_the_ids_of_memories_and_no_numbers_of_requests(port: Port) -> None:
    async with port.client() as client:
        done = await client.remember(TEXT)
        assert (done.id, done.id) == (done.memory.id, id_text(done.memory.raw_id))
        again = await client.remember(TEXT, tags=["ops"])
        assert (again.id, again.deduped, again.merged) == (done.id, True, ("tags",))
        (outcome,) = await client.remember_batch([MemoryDraft(TEXT, pinned=True)])
        assert (outcome.id, outcome.merged) == (done.id, ("pinned",))
        for result in (await client.recall(TEXT), await client.forget(done.id)):
            assert "id" not in result.__struct_fields__


async def test_an_idempotency_key_of_another_request_names_its_memory(port: Port) -> None:
    async with port.client() as client:
        done = await client.remember(TEXT, idempotency_key="k", ttl_s=60)
        port.edge.world.pass_time(seconds=5)
        assert (await client.remember(TEXT, idempotency_key="k", ttl_s=60)).id == done.id
        with pytest.raises(Refused, match=done.id) as refused:
            await client.remember("another text", idempotency_key="k", ttl_s=60)
        assert refused.value.code == "key_reused"


async def test_a_fast_recall_answers_by_text_and_by_vector(port: Port) -> None:
    async with port.client() as client:
        done = await client.remember(TEXT)
        (vector,) = await port.edge.world.context.embedder.embed([TEXT])
        for answer in (
            await client.recall(TEXT, fast=True),
            await client.recall(vector=vector, fast=True),
            await client.recall(vector=list(map(float, vector))),
        ):
            assert [hit.id for hit in answer.hits] == [done.memory.id]
            assert answer.hits[0].cosine == pytest.approx(1.0, abs=1e-2)


async def test_many_recalls_in_flight_each_get_their_own_answer(port: Port) -> None:
    texts = [f"{word} lives in house {number}" for number, word in enumerate(WORDS)]
    async with port.client() as client:
        await client.remember_batch(texts)
        vectors = await port.edge.world.context.embedder.embed(texts)
        found: dict[int, str] = {}

        async def ask(number: int) -> None:
            answer = await client.recall(vector=vectors[number], fast=True, limit=1)
            found[number] = answer.hits[0].content

        async with trio.open_nursery() as nursery:
            for number in range(len(texts)):
                nursery.start_soon(ask, number)
        assert [found[number] for number in range(len(texts))] == texts


WORDS = [
    "apple", "bridge", "candle", "dragon", "engine", "forest", "guitar", "hammer", "island",
    "jacket", "kettle", "ladder", "market", "needle", "orange", "pencil", "quartz", "rocket",
    "saddle", "tunnel", "violin", "window", "yellow", "zipper",
]  # fmt: skip


async def test_a_batch_reports_each_item(port: Port) -> None:
    async with port.client() as client:
        first = await client.remember(TEXT)
        outcomes = await client.remember_batch(
            [TEXT, "", MemoryDraft("a second text"), MemoryDraft("x", visibility="archived")]
        )
        told = [(one.deduped, one.fault.code if one.fault else None) for one in outcomes]
        assert told == [(True, None), (False, "invalid"), (False, None), (False, "invalid")]
        assert outcomes[0].id == first.memory.id


async def test_forget_and_history_tell_what_happened(port: Port) -> None:
    async with port.client() as client:
        done = await client.remember(TEXT)
        gone = await client.forget(done.memory.id, reason="asked to")
        assert gone.forgotten == (done.memory.raw_id,)
        with pytest.raises(Refused) as refusal:
            await client.get(done.memory.id)
        assert (refusal.value.code, refusal.value.retryable) == ("not_found", False)
        events = await client.history(done.memory.id)
        assert [(event.event, event.reason) for event in events] == [
            ("created", None),
            ("deleted", None),
        ]
        assert (await client.recall(TEXT)).hits == ()


async def test_filters_work_as_over_http(port: Port) -> None:
    async with port.client() as client:
        wanted = await client.remember(TEXT, tags=["ops", "web"], pinned=True)
        await client.remember("the harbour opens at ten", tags=["ops"])
        now = port.edge.world.now[0]
        for asked in (
            filters(tags=["ops", "web"]),
            filters(tags="web", since=now, until=now + timedelta(hours=1)),
            filters(pinned=True, importance_min=0.5),
        ):
            for fast in (False, True):
                answer = await client.recall("harbour opens", filters=asked, fast=fast)
                assert [hit.id for hit in answer.hits] == [wanted.memory.id]
        with pytest.raises(Refused, match="kind must be beacon, cell"):
            await client.recall("harbour", filters=filters(kind="agent"))
        with pytest.raises(InvalidArgument, match="unknown filter: colour"):
            filters(colour="red")


async def test_a_ttl_and_given_times_are_kept(port: Port) -> None:
    world = port.edge.world
    async with port.client() as client:
        made = world.now[0] - timedelta(days=3)
        done = await client.remember(TEXT, ttl_s=60, created_at=made)
        assert done.memory.created_at == made
        world.pass_time(seconds=61)
        assert (await client.recall(TEXT, fast=True)).hits == ()


@pytest.mark.parametrize("bad", [b"", b"123", b"\x00" * 8, struct.pack("<f", math.nan) * 256])
@pytest.mark.slow
async def test_a_bad_vector_is_refused_and_the_connection_goes_on(port: Port, bad: bytes) -> None:
    async with port.client() as client:
        with pytest.raises((Refused, InvalidArgument)):
            await client.recall(vector=bad, fast=True)
        await client.ping()


async def test_a_request_that_no_frame_can_carry_is_refused_before_it_is_sent(port: Port) -> None:
    async with port.client() as client:
        for content in ("x" * (3 << 20), "x" * (1 << 20) + "y"):
            with pytest.raises(InvalidArgument):
                await client.remember(content)
        with pytest.raises(InvalidArgument):
            await client.recall("x", limit=51)
        await client.ping()


@pytest.mark.slow
async def test_a_content_of_a_mebibyte_fits(port: Port) -> None:
    async with port.client() as client:
        done = await client.remember(("word " * (1 << 18))[: 1 << 20].strip())
        assert (await client.get(done.memory.id)).raw_id == done.memory.raw_id


@pytest.mark.slow
async def test_hits_that_fill_more_than_a_frame_arrive_whole(port: Port) -> None:
    async with port.client() as client:
        for number in range(6):
            await client.remember(f"harbour {number} " + "tide " * 150_000)
        answer = await client.recall("harbour tide", limit=10, fast=True)
        assert (len(answer.hits), answer.degraded) == (6, ())


# --- who may ------------------------------------------------------------------------------------


async def test_the_socket_is_the_users_own(port: Port, monkeypatch: pytest.MonkeyPatch) -> None:
    mode = port.path.stat().st_mode
    assert (stat.S_ISSOCK(mode), stat.S_IMODE(mode)) == (True, 0o600)
    for auth in ("local", "hybrid", "team"):
        port.edge.configure(auth={"mode": auth})
        async with port.client() as client:
            await client.ping()
        with monkeypatch.context() as patch:
            patch.setattr(os, "geteuid", lambda: 4_242)  # the client is another user for the node
            async with port.client() as client:
                with pytest.raises(Refused, match="authentication required"):
                    await client.ping()


async def test_a_client_acts_for_the_agent_it_names(port: Port) -> None:
    await port.edge.world.agent("bob")
    async with port.client("bob") as bob, port.client() as other:
        done = await bob.remember(TEXT, visibility="private")
        assert (done.memory.agent, bob.node and bob.node.agent) == ("bob", "bob")
        assert (await other.recall(TEXT)).hits == ()
        with pytest.raises(Refused, match="memory not found"):
            await other.get(done.memory.id)


async def test_an_unknown_agent_is_refused(port: Port) -> None:
    async with port.client("nobody") as client:
        with pytest.raises(Refused, match="agent not found"):
            await client.ping()


async def test_a_token_binds_to_its_permissions_and_agent(port: Port) -> None:
    edge = port.edge
    await edge.world.agent("bob")
    edge.configure(auth={"mode": "team"})

    def token(role: str, agent: str) -> str:
        return edge.token(role, {"agent": agent}, ttl_s=60)

    async with port.client(token=token("readonly", "bob")) as client:
        assert (await client.recall("x")).hits == ()
        with pytest.raises(Refused) as refusal:
            await client.remember(TEXT)
        assert refusal.value.code == "forbidden"
    async with port.client("default", token=token("agent", "bob")) as client:
        with pytest.raises(Refused, match="outside the scope"):
            await client.ping()
    async with port.client(token="made.up") as client:
        with pytest.raises(Refused, match="invalid signature"):
            await client.ping()
    async with port.client(token=token("agent", "bob")) as client:
        await client.ping()
        edge.world.pass_time(minutes=2)
        with pytest.raises(Refused, match="token expired"):
            await client.ping()


async def test_tls_wants_the_right_certificate_and_a_token(port: Port) -> None:
    """Also from this machine."""
    await port.stop()
    port.edge.configure(auth={"mode": "hybrid"})
    port.settings = replace(port.settings, listen="127.0.0.1:0")
    await port.start()
    (place,) = [one for one in port.places if one.startswith("tls:")]
    shown = fingerprint_of(port.edge.world.node.identity.certificate_der).hex()
    async with open_client(place, fingerprint="00" * 32, connect_timeout_s=60) as client:
        with pytest.raises(Refused, match="does not match the fingerprint"):
            await client.ping()
    async with open_client(place, fingerprint=shown, connect_timeout_s=60) as client:
        with pytest.raises(Refused, match="authentication required"):
            await client.ping()
    async with open_client(
        place, fingerprint=shown, token=port.edge.token("admin"), connect_timeout_s=60
    ) as client:
        assert (await client.remember(TEXT)).memory.content == TEXT


async def test_an_agent_that_was_erased_is_cut_off(port: Port) -> None:
    agent = await port.edge.world.agent("bob")
    async with port.client("bob") as client:
        await client.ping()
        await port.edge.world.context.agents.erase(agent.id)
        with pytest.raises(Refused, match="no longer exists"):
            await client.recall("x", vector=np.ones(256), fast=True)


# --- who stays out ------------------------------------------------------------------------------

GARBAGE = {
    "no hello": encode(messages.ping(1)),
    "http": b"GET / HTTP/1.1\r\nHost: x\r\n\r\n",
    "zeros": bytes(64),
    "large": b"\x7f\xff\xff\xff",
    "nest": (200).to_bytes(4, "big") + b"\x91" * 200,
    "version": encode(messages.Hello(messages.VERSION + 1)),
}


@pytest.mark.parametrize("name", list(GARBAGE))
@pytest.mark.slow
async def test_garbage_ends_its_own_connection_with_a_reason(port: Port, name: str) -> None:
    raw = await port.raw(hello=False)
    await raw.say(GARBAGE[name])
    reply = await raw.hear()
    assert isinstance(reply, messages.Failed)
    assert (reply.id, await raw.hear()) == (0, None)


@pytest.mark.parametrize(
    "sent",
    [
        b"\x00\x00\x00\x02\x91\x63",
        encode(messages.Hello(1)),
        encode(messages.ping(1))[:-1] + b"\xc3",
        (messages.MAX_FRAME + 1).to_bytes(4, "big"),
    ],
)
async def test_a_broken_rule_after_the_hello_ends_the_connection(port: Port, sent: bytes) -> None:
    raw = await port.raw()
    await raw.say(sent)
    reply = await raw.hear()
    assert isinstance(reply, messages.Failed)
    assert (reply.id, await raw.hear()) == (0, None)


@pytest.mark.parametrize(
    ("version", "code", "advice"),
    [
        (1, "client_outdated", "install that version of the client"),
        (messages.VERSION - 1, "client_outdated", "install that version of the client"),
        (messages.VERSION + 1, "node_outdated", "upgrade the node"),
    ],
)
async def test_a_client_of_another_version_is_told_what_to_upgrade(
    port: Port, version: int, code: str, advice: str
) -> None:
    raw = await port.raw(hello=False)
    await raw.say(messages.Hello(version))
    reply = await raw.hear()
    assert (reply.id, reply.code, reply.retryable) == (0, code, False)
    assert advice in reply.text
    assert mnemesh.__version__ in reply.text
    assert await raw.hear() is None


async def test_a_number_in_use_may_not_be_used_again(port: Port) -> None:
    raw = await port.raw()
    ask = call(7, "list")
    await raw.say(encode(ask) + encode(ask))
    replies = [await raw.hear(), await raw.hear()]
    assert any(isinstance(one, messages.Failed) and one.id == 0 for one in replies)


@pytest.mark.parametrize("said", [b"", b"\x00\x00", b"\x00\x00\x00\x20abc"])
@pytest.mark.slow
async def test_who_says_no_hello_in_time_is_let_go(port: Port, said: bytes) -> None:
    await port.restart(hello_s=0.2)
    raw = await port.raw(hello=False)
    with suppress(trio.BrokenResourceError):  # it may have been let go already
        await raw.say(said)
    with trio.fail_after(60):
        assert await raw.hear() is None


async def test_a_frame_that_does_not_end_in_time_ends_the_connection(port: Port) -> None:
    await port.restart(frame_s=0.2)
    raw = await port.raw()
    await raw.say(b"\x00\x00\x01\x00abc")
    with trio.fail_after(60):
        reply = await raw.hear()
    assert isinstance(reply, messages.Failed)
    assert reply.code == "protocol"


@pytest.mark.slow
async def test_a_client_that_reads_nothing_is_cut_off_and_the_others_are_served(
    port: Port,
) -> None:
    async with port.client() as client:
        for number in range(3):
            await client.remember(f"harbour {number} " + "tide " * 60_000)
        await port.restart(send_s=0.2)
        stalled = await port.raw()
        (vector,) = await port.edge.world.context.embedder.embed(["harbour tide"])
        ask = encode(call(1, "recall", vector=vector.tolist(), limit=3, fast=True))
        with trio.fail_after(60), pytest.raises(trio.BrokenResourceError):  # noqa: PT012
            while True:
                await stalled.say(ask)
                await client.ping()
        await client.ping()


LONG = "tide " * 120_000 + "end"
"""More than the buffer of a socket, less than `backlog_bytes`."""


@pytest.mark.parametrize("kind", ["get", "remember"])
@pytest.mark.slow
async def test_a_request_keeps_its_slot_until_its_reply_is_sent(port: Port, kind: str) -> None:
    row = await port.edge.world.store(port.edge.world.context.agents.resolve(None), LONG)
    await port.restart(in_flight=1, send_s=0.4)
    raw = await port.raw()
    await raw.say(call(1, "get", id=id_text(row.id)) if kind == "get" else remember(1, LONG))
    await raw.say(remember(2, TEXT))
    with trio.fail_after(20), suppress(trio.BrokenResourceError):
        while True:  # until the node closes the connection
            await raw.say(messages.Cancel(3))
            await trio.sleep(0.02)
    assert await port.edge.world.rows("SELECT id FROM memories WHERE content LIKE 'the h%'") == []


@pytest.mark.slow
async def test_a_pause_in_reading_does_not_count_for_the_deadline_of_a_frame(port: Port) -> None:
    row = await port.edge.world.store(port.edge.world.context.agents.resolve(None), LONG)
    await port.restart(backlog_bytes=0, frame_s=0.3)
    raw = await port.raw()
    await raw.say(call(1, "get", id=id_text(row.id)))
    await trio.lowlevel.wait_readable(raw.stream.socket)
    ping = encode(messages.ping(2))
    await raw.say(ping[:-1])
    await trio.sleep(0.4)
    await raw.say(ping[-1:])
    assert set(await answers(raw, 2)) == {1, 2}


async def test_a_recall_that_hangs_is_refused_at_its_deadline_unless_it_was_cancelled(
    port: Port, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def hang(*_: Any) -> None:
        await trio.sleep_forever()

    monkeypatch.setattr(searching, "recall", hang)
    await port.restart(request_s=0.2)
    raw = await port.raw()
    cancelled, waiting = (call(number, "recall", query=TEXT) for number in (1, 2))
    await raw.say(b"".join(map(encode, [cancelled, messages.Cancel(1), waiting])))
    reply = await raw.hear()
    assert (reply.id, reply.code, reply.retryable) == (2, "deadline", True)


@pytest.mark.parametrize("order", [(True, False), (False, True)])
async def test_fast_and_hybrid_recalls_of_one_write_keep_their_kind(
    port: Port, order: tuple[bool, bool]
) -> None:
    async with port.client() as client:
        await client.remember(TEXT)
    raw = await port.raw()
    asked = [
        call(1 if fast else 2, "recall", query=TEXT, fast=fast, reach="local") for fast in order
    ]
    await raw.say(b"".join(map(encode, asked)))
    replies = (await answers(raw, 2)).values()
    sources = {one.id: result_of(one)["results"][0]["source"] for one in replies}
    assert sources == {1: "vector", 2: "hybrid"}


async def test_a_hundred_odd_clients_change_nothing_for_a_good_one(port: Port) -> None:
    async with port.client() as client:
        await client.remember(TEXT)
        odd: list[Raw] = []
        for number in range(100):
            raw = await port.raw(hello=number % 2 == 0)
            odd.append(raw)
            kind = number % 4
            if kind == 0:
                await raw.say(os.urandom(64))
            elif kind == 1:
                await raw.say(b"\x00")
            elif kind == 2:
                await raw.stream.aclose()
            assert len((await client.recall(TEXT, fast=True)).hits) == 1
        for raw in odd:
            await raw.stream.aclose()
        await client.ping()


async def test_more_connections_than_allowed_are_turned_away(port: Port) -> None:
    await port.restart(connections=2)
    async with port.client() as client:
        await client.ping()
        second = await port.raw()
        third = await port.raw(hello=False)
        await third.say(messages.Hello(messages.VERSION))
        assert (await third.hear()).code == "too_many_connections"
        assert await third.hear() is None
        await second.say(messages.ping(1))
        assert await second.hears_the_answer_to(1)


async def test_connections_without_a_hello_make_room_for_new_ones(port: Port) -> None:
    """Silent connections delay no client."""
    await port.restart(connections=2)
    silent = [await port.raw(hello=False) for _ in range(5)]
    async with port.client() as client:
        await client.ping()
        assert await silent[-2].hear() is None


async def test_a_token_has_half_of_the_connections_at_most(port: Port) -> None:
    await port.restart(connections=4)
    greedy, other = [port.edge.token("admin", id=name) for name in ("tok_greedy", "tok_other")]
    async with port.client(token=greedy) as first, port.client(token=greedy) as second:
        await first.ping()
        await second.ping()
        async with port.client(token=greedy, connect_timeout_s=0.1) as third:
            with pytest.raises(Refused, match="half of all connections"):
                await third.ping()
        async with port.client(token=other) as client, port.client() as local:
            await client.ping()
            await local.ping()


# --- breaks -------------------------------------------------------------------------------------


async def test_a_client_goes_on_after_the_port_came_back(port: Port) -> None:
    async with port.client() as client:
        done = await client.remember(TEXT)
        await port.stop()

        async def come_back() -> None:
            await trio.testing.wait_all_tasks_blocked()
            await port.start()

        port.nursery.start_soon(come_back)
        assert (await client.get(done.memory.id)).content == TEXT


async def test_a_node_that_stays_away_is_unavailable(port: Port) -> None:
    await port.stop()
    async with port.client(connect_timeout_s=0.1) as client:
        with pytest.raises(NodeUnavailable):
            await client.ping()
    await port.start()


def remember(number: int, content: str, **fields: Any) -> messages.Invoke:
    return call(number, "remember", content=content, **fields)


async def answers(raw: Raw, count: int) -> dict[int, messages.Reply | None]:
    found: dict[int, messages.Reply | None] = {}
    with trio.fail_after(20):
        while len(found) < count:
            reply = await raw.hear()
            assert reply is not None
            if not isinstance(reply, messages.ResultPart):
                found[reply.id] = reply
    return found


async def test_remembers_of_one_write_each_get_their_own_answer(port: Port) -> None:
    raw = await port.raw()
    asked = [
        remember(1, "one"),
        remember(2, "one"),
        remember(3, "three", vector=[0.0, 0.0]),
        remember(4, "four", project="nowhere"),
        remember(5, "five"),
    ]
    await raw.say(b"".join(map(encode, asked)))
    replies = await answers(raw, 5)
    codes = {
        number: reply.code if isinstance(reply, messages.Failed) else "stored"
        for number, reply in sorted(replies.items())
    }
    assert codes == {1: "stored", 2: "stored", 3: "invalid", 4: "not_found", 5: "stored"}
    ones = [replies[1], replies[2]]
    assert sorted(result_of(one)["deduped"] for one in ones) == [0, 1]


async def test_more_remembers_than_may_be_in_flight_are_all_stored(port: Port) -> None:
    raw = await port.raw()
    asked = [encode(remember(number, f"text {number}")) for number in range(1, 101)]
    await raw.say(b"".join([*asked[:50], encode(messages.ping(200)), *asked[50:]]))
    replies = await answers(raw, 101)
    del replies[200]
    stored = {number: result_of(reply)["content"] for number, reply in replies.items()}
    assert stored == {number: f"text {number}" for number in range(1, 101)}


async def test_each_local_agent_has_its_own_allowance(port: Port) -> None:
    port.edge.configure(auth={"rate_limits": {"remember": {"max": 3}, "recall": {"max": 3}}})
    await port.edge.world.agent("other")
    async with port.client() as greedy, port.client("other") as other:
        for number in range(3):
            await greedy.remember(f"text {number}")
            await greedy.recall("text", fast=True)
        for attempt in (
            greedy.remember("text"),
            greedy.recall("text", fast=True),
            greedy.recall("x"),
        ):
            with pytest.raises(Refused, match="allows 3 calls in 1m; try again in 60 s") as refused:
                await attempt
            assert (refused.value.code, refused.value.retryable) == ("rate_limited", True)
        await other.remember("text")
        assert len((await other.recall("text", fast=True)).hits) == 1


async def test_a_number_of_a_remember_in_use_may_not_be_used_again(port: Port) -> None:
    raw = await port.raw()
    await raw.say(encode(remember(7, "one")) + encode(call(7, "get", id=id_text(bytes(16)))))
    with trio.fail_after(20):
        reply = await raw.hear()
    assert isinstance(reply, messages.Failed)
    assert reply.id == 0


async def test_a_remember_that_is_cancelled_before_its_commit_is_left_out(port: Port) -> None:
    world = port.edge.world
    raw = await port.raw()
    await raw.say(remember(1, "makes the epochs known"))
    assert await raw.hears_the_answer_to(1)
    commits = world.context.commits
    async with trio.open_nursery() as nursery:
        begun, go_on = trio.Event(), trio.Event()

        async def hold(items: object) -> list[Any]:
            begun.set()
            await go_on.wait()
            return [None]

        nursery.start_soon(commits.submit, [CommitItem(None, lambda: False)], hold, hold)
        await begun.wait()
        await raw.say(
            b"".join(encode(remember(number, f"text {number}")) for number in (2, 3, 4))
            + encode(messages.Cancel(3))
            + encode(messages.ping(5))
        )
        assert await raw.hears_the_answer_to(5)
        go_on.set()
    assert set(await answers(raw, 2)) == {2, 4}
    rows = await world.rows("SELECT content FROM memories WHERE content LIKE 'text%' ORDER BY 1")
    assert rows == [("text 2",), ("text 4",)]


async def test_a_write_of_cancelled_remembers_stores_nothing(port: Port) -> None:
    raw = await port.raw()
    await raw.say(
        b"".join(
            encode(remember(number, f"text {number}")) + encode(messages.Cancel(number))
            for number in (1, 2)
        )
        + encode(remember(3, "text 3"))
    )
    assert set(await answers(raw, 1)) == {3}
    rows = await port.edge.world.rows("SELECT content FROM memories WHERE kind = 'cell'")
    assert rows == [("text 3",)]


async def test_a_cancelled_call_leaves_the_connection_usable(port: Port) -> None:
    async with port.client() as client:
        with trio.move_on_after(0.0):
            await client.recall("harbour")
        with trio.move_on_after(0.003):
            await client.recall("harbour")
        await client.ping()


async def test_the_blocking_client_does_the_same_from_threads(port: Port) -> None:
    def work() -> tuple[str, int, str]:
        with BlockingClient(f"unix:{port.path}", connect_timeout_s=60.0) as client:
            done = client.remember(TEXT)
            hits = client.recall("harbour", limit=3).hits
            try:
                client.get(id_text(bytes(16)))
            except Refused as error:
                code = error.code
            return done.memory.content, len(hits), code

    assert await trio.to_thread.run_sync(work) == (TEXT, 1, "not_found")


async def test_nothing_is_served_before_the_node_is_ready(port: Port) -> None:
    port.edge.services.lifecycle.wait("starting")
    raw = await port.raw()
    await raw.say(call(1, "recall", query="x"), call(2, "recall", query="x", fast=True))
    codes = {getattr(await raw.hear(), "code", None) for _ in range(2)}
    assert codes == {"unavailable"}


async def test_a_stopped_edge_leaves_no_socket_behind(port: Port, edge: Edge) -> None:
    await port.stop()
    assert not port.path.exists()
    await port.start()
