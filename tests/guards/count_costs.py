"""Counts what the main operations cost: `python -m tests.guards.count_costs FOLDER DSN`.

It prints JSON. The counts do not depend on the machine, its load or the version of Python:

- A process of its own has no caches that other tests have filled.
- Only calls of the product's named functions and lambdas count, and only those that a request
  causes. Resuming a coroutine is no call, and neither is a comprehension, which newer versions of
  Python inline.
- The clocks by which the node chooses between two paths stand still during an operation.

Work inside NumPy, hnswlib or PostgreSQL is invisible here; the benchmarks measure that.
"""

from __future__ import annotations

import asyncio
import json
import random
import sys
import threading
import time
from collections import Counter
from contextlib import nullcontext
from contextvars import ContextVar
from datetime import UTC, datetime, timedelta
from functools import partial
from inspect import CO_OPTIMIZED
from opcode import opmap
from pathlib import Path
from urllib.parse import urlsplit

import asyncpg
import trio
import trio.testing

import node.serving.run  # what `mnemesh up` imports
from mnemesh.client import MemoryDraft, filters, open_client, without_user
from node.agentport import listener
from node.asgi import server
from ops.tooling.chat_texts import ChatTexts
from storage.settings import DatabaseSettings
from tests.guards.quiet_node import SlowClock, quiet_node

PACKAGES = ("mnemesh", "node", "gossip", "erasure", "storage")
PRODUCT = tuple(f"{Path(node.__file__).parent.with_name(name)}/" for name in PACKAGES)
DRIVER = f"{Path(asyncpg.__file__).parent}/"
STATEMENTS = {
    getattr(asyncpg.Connection, name).__code__
    for name in ("execute", "executemany", "fetch", "fetchrow", "fetchval", "fetchmany", "cursor")
}
UNCOUNTED = {"<listcomp>", "<setcomp>", "<dictcomp>", "<genexpr>", "__annotate__"}

SIZES = (200, 1_200)
"""Memories in the store. Half are notes, and a tenth are the turns of the user who asks."""
ROUNDS = 4
"""Calls of each operation, with different texts, after one that warms up."""
PAST_SESSIONS = 10
"""Of a user whose messages have real sizes. Each has five exchanges."""
GENERAL_WRITES = ("remember", "remember_batch", "modify")
"""The operations that need the mark, since the agent also serves users."""
NOW = datetime(2025, 6, 30, 12, tzinfo=UTC)

WORDS = {
    "person": "Ada Bruno Chiara Dmitri Elif Farid Greta Hugo Imani Jonas Keiko Lars Mirela",
    "thing": """invoice pipeline garden bicycle database contract kitchen report server violin
        budget camera library recipe schedule warehouse passport printer roof survey tent
        website""",
    "deed": "repaired ordered reviewed cancelled painted moved tested sold insured cleaned",
    "place": "Porto Leeds Osaka Quito Tartu Dakar Perth Graz Pune Boise Malmö",
}
PEOPLE, THINGS, DEEDS, PLACES = map(str.split, WORDS.values())
NOTES = (
    "{person} {deed} the {thing} in {place} after ticket OPS-{number}",
    "The {thing} in {place} costs {number} euros, and {person} looks after the {other}",
    "{person} has moved the {thing} to {place} because the {other} was {deed} {number} times",
)
SAID = (
    "I {deed} my {thing} in {place} for {number} euros. What should I do about the {other}?",
    "Can you remind me to ask {person} about the {thing} and order {number}?",
    "I like the {thing} from {place} better than the {other} with the number {number}.",
    "{person} and I {deed} the {thing} yesterday, it took {number} minutes",
)
REPLIES = (
    "Have the {thing} {deed} first, and then ask {person} in {place} about item {number}.",
    "Certainly. Would you like {number} ideas for the {other} as well?",
)

IN_REQUEST = ContextVar("in_request", default=False)
counts = Counter()


def on_call(frame, _event, _argument):
    if not IN_REQUEST.get():
        return
    code = frame.f_code
    if code in STATEMENTS:
        is_nested = frame.f_back and frame.f_back.f_code.co_filename.startswith(DRIVER)
        counts["statements"] += is_entered(frame) and not is_nested
    elif code.co_filename.startswith(PRODUCT) and code.co_name not in UNCOUNTED:
        counts["calls"] += bool(code.co_flags & CO_OPTIMIZED) and is_entered(frame)


def is_entered(frame):
    """Whether the function starts, and does not continue after an `await` or a `yield`."""
    operation, argument = frame.f_code.co_code[frame.f_lasti : frame.f_lasti + 2]
    return operation == opmap["RESUME"] and argument & 3 == 0


class Texts:
    """The same sentences in every run."""

    def __init__(self):
        self.random = random.Random(1)

    def pick(self, choices):
        return choices[int(self.random.random() * len(choices))]  # `choice` may change

    def make(self, *patterns):
        return self.pick(patterns).format(
            person=self.pick(PEOPLE),
            thing=self.pick(THINGS),
            other=self.pick(THINGS),
            deed=self.pick(DEEDS),
            place=self.pick(PLACES),
            number=self.pick(range(100, 10_000)),
        )

    def moment(self):
        return NOW - timedelta(minutes=self.pick(range(60, 200_000)))

    def notes(self, count):
        return [
            MemoryDraft(
                self.make(*NOTES),
                tags=(self.pick(("home", "work", "travel")),),
                created_ms=int(self.moment().timestamp() * 1000),
            )
            for _ in range(count)
        ]

    def chat(self, exchanges):
        begun = self.moment()
        return [
            {"role": role, "content": self.make(*patterns), "created_at": begun.isoformat()}
            for _ in range(exchanges)
            for role, patterns in (("user", SAID), ("assistant", REPLIES))
        ]


async def fill(client, texts, start, end):
    for hundred in range(start // 100, end // 100):
        with without_user():
            await client.remember_batch(texts.notes(50))
        await client.append_turns(f"chat {hundred}", texts.chat(5), user_id="ann")
        await client.append_turns("chat", texts.chat(20), user_id=f"user {hundred}")


async def post(url, credential, path, body):
    """One HTTP request in one write, so that the server always reads it at once."""
    address, content = urlsplit(url), json.dumps(body).encode()
    head = (
        f"POST {path} HTTP/1.1\r\nHost: {address.netloc}\r\nConnection: close\r\n"
        f"Authorization: Bearer {credential}\r\nContent-Type: application/json\r\n"
        f"Content-Length: {len(content)}\r\n\r\n"
    )
    async with await trio.open_tcp_stream(address.hostname, address.port) as stream:
        await stream.send_all(head.encode() + content)
        response = b"".join([chunk async for chunk in stream])
    assert response.startswith(b"HTTP/1.1 200"), response
    return json.loads(response.partition(b"\r\n\r\n")[2])


def operations(client, over_http, texts):
    """The operations by name. Each checks its result, since doing nothing would be cheap."""
    stored, ann = [], client.for_user("ann")

    def question():
        return texts.make("Who {deed} the {thing} in {place}?")

    async def remember():
        stored.append((await client.remember(texts.make(*NOTES), created_at=texts.moment())).id)

    async def remember_batch():
        assert len(await client.remember_batch(texts.notes(20))) == 20

    async def recall():
        assert (await client.recall(question(), now=NOW)).hits

    async def recall_fast():
        assert (await client.recall(question(), fast=True)).hits

    async def recall_filtered():
        assert (await client.recall(question(), now=NOW, filters=filters(tags="work"))).hits

    async def recall_user():
        asked = texts.make("What did I say about the {thing} last month?")
        assert (await ann.recall(asked, now=NOW)).hits

    async def recall_http():
        asked = {"query": question(), "now": NOW.isoformat()}
        assert (await over_http("/api/memory/recall", asked))["results"]

    async def append_turns():
        await ann.append_turns("today", texts.chat(1))

    async def context():
        prompt = texts.make("What should I do about my {thing} in {place}?")
        assert (await ann.context(prompt, session="today", now=NOW)).parts

    async def list_page():
        assert len((await client.list(limit=20)).memories) == 20

    async def modify():
        stored.insert(0, stored.pop())
        await client.modify(stored[0], content=texts.make(*NOTES))

    async def forget():
        assert (await client.forget(stored.pop())).forgotten

    reads = recall, recall_fast, recall_filtered, recall_user, recall_http, list_page
    writes = remember, remember_batch, modify, forget, append_turns
    return {each.__name__: each for each in (*reads, *writes, context)}


class Chat:
    """A user with messages of real sizes. Give each another seed, or caches will do their work."""

    def __init__(self, client, over_http, seed):
        self.user_id = f"talker {seed}"
        self.user = client.for_user(self.user_id)
        self.over_http = over_http
        self.texts = ChatTexts(seed)
        self.moment = NOW - timedelta(days=PAST_SESSIONS, hours=2)
        self.conversation = []

    def go_on(self):
        """Add an exchange to the conversation, and return its prompt."""
        prompt, reply = self.texts.exchange()
        for role, content in (("user", prompt), ("assistant", reply)):
            self.conversation.append({"role": role, "content": content})
        return prompt

    async def store_past_sessions(self):
        for day in range(PAST_SESSIONS):
            for _ in range(5):
                self.go_on()
            for message in self.conversation:
                self.moment += timedelta(seconds=30)
                message["created_at"] = self.moment.isoformat()
            await self.user.append_turns(f"day {day}", self.conversation)
            await self.user.end_session(f"day {day}")
            self.conversation = []
            self.moment += timedelta(days=1)

    async def exchange(self):
        context = await self.user.context(self.go_on(), session="today", own_turns=False, now=NOW)
        assert context.parts
        assert not context.degraded
        appended = await self.user.append_turns("today", self.conversation)
        assert len(appended.ids) == 2

    async def exchange_over_http(self):
        session = {"user_id": self.user_id, "session": "today"}
        asked = {"query": self.go_on(), "own_turns": False, "now": NOW.isoformat()}
        context = await self.over_http("/api/context", session | asked)
        assert context["parts"]
        assert not context["degraded"]
        said = {"messages": self.conversation}
        appended = await self.over_http("/api/sessions/append", session | said)
        assert len(appended["ids"]) == 2


async def make_all_cold(index):
    """They stay cold, because the worker that would load them again does not run."""
    assert index.residency.evict([each.id for each in index.residency.graph.residents()])
    await index.cold.tick()
    await index.cold.save()
    assert await index.cold.catch_up()


def count_http_handlers(asyncio_thread):
    """An HTTP request crosses to trio without its context variables, so carry ours across."""
    to_trio = asyncio_thread.to_trio

    async def handle(is_in_request, function, *arguments):
        IN_REQUEST.set(is_in_request)
        return await function(*arguments)

    asyncio_thread.to_trio = lambda *call: to_trio(handle, IN_REQUEST.get(), *call)


async def open_all_connections(db):
    """Otherwise an operation would open one whenever its queries happen to overlap."""
    most = DatabaseSettings().pool_max
    barrier = asyncio.Barrier(most)
    async with trio.open_nursery() as nursery:
        for _ in range(most):
            nursery.start_soon(db.read, lambda _tx: barrier.wait())


async def measure(folder, dsn):
    seconds = time.monotonic()
    time.monotonic = time.perf_counter = lambda: seconds
    texts, costs = Texts(), {}

    async def settle():
        """Wait for what follows a reply, in both event loops."""
        for _ in range(2):
            await trio.testing.wait_all_tasks_blocked()
            await services.asyncio_thread.call(asyncio.sleep, 0)

    async def cost_of(operation):
        nonlocal seconds
        for done in range(ROUNDS + 1):
            if done == 1:
                counts.clear()
                sys.settrace(on_call)  # the other threads are traced all the time
            seconds += 0.1
            requests = IN_REQUEST.set(True)
            await operation()
            IN_REQUEST.reset(requests)
            await settle()
        sys.settrace(None)
        return {name: counts[name] / ROUNDS for name in ("calls", "statements")}

    async def count_exchanges():
        chats = [Chat(client, over_http, seed) for seed in range(3)]
        for chat in chats:
            await chat.store_past_sessions()
        resident, remote, returning = chats
        by_name = {"exchange": await cost_of(resident.exchange)}
        by_name["exchange_http"] = await cost_of(remote.exchange_over_http)
        await make_all_cold(services.index)
        by_name["exchange_cold"] = await cost_of(returning.exchange)
        for name, cost in by_name.items():
            costs.update({f"{name}: {unit}": count for unit, count in cost.items()})

    async with quiet_node(folder, dsn) as (services, listeners):
        await open_all_connections(services.db)
        count_http_handlers(services.asyncio_thread)
        requests = IN_REQUEST.set(True)  # the listeners' tasks and threads inherit it
        port = services.reloader.current.agent_port.settings()
        await listeners.start(listener.serve, services, port)
        url = await listeners.start(server.serve, services)
        credential = services.workspace.credential.read_text(encoding="ascii").strip()
        async with open_client(folder, connect_timeout_s=60) as client:
            IN_REQUEST.reset(requests)
            over_http = partial(post, url, credential)
            calls = operations(client, over_http, texts)
            for start, size in zip((0, *SIZES), SIZES, strict=False):
                await fill(client, texts, start, size)
                for name, operation in calls.items():
                    with without_user() if name in GENERAL_WRITES else nullcontext():
                        cost = await cost_of(operation)
                    for unit, count in cost.items():
                        costs[f"{name}: {unit} at {size} memories"] = count
            await count_exchanges()
    return costs


if __name__ == "__main__":
    threading.settrace(on_call)
    measured = trio.run(measure, Path(sys.argv[1]), sys.argv[2], clock=SlowClock())
    tops = [name.partition(".")[0] for name in sys.modules]
    measured["modules of the product"] = sum(top in PACKAGES for top in tops)
    print(json.dumps({"counts": measured, "imported": sorted(set(tops))}))
