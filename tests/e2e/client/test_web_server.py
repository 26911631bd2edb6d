"""The program of the web server guide keeps people apart, under uvicorn and with a real node.

Two users and visitors share a pool of keep-alive connections, as they do behind a proxy. Each has a
marker in every message, so a marker shows whose words a prompt or a memory has.
"""

from __future__ import annotations

import re
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from random import Random
from typing import Final
from uuid import uuid4

import httpx
import pytest
import trio

from mnemesh import BlockingClient
from ops.mesh import evidence
from ops.mesh.nodes import ROOT, Node, free_port
from tests.e2e.programs import programs
from tests.support.web_server_guide import ENDLESS, REPLY, Report

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

GUIDE: Final = ROOT / "docs/guides/developers/web-server.md"
GENERAL: Final = "Lockers are emptied every Sunday"
USERS: Final = ("ann", "ben")
VISITOR: Final = "visitor"
SENDERS: Final = 6
"""Tasks that send requests at once, each one after another."""
REQUESTS: Final = 25  # of each sender
CONNECTIONS: Final = 3
ATTACHMENT_BYTES: Final = (100_000, 400_000, 100_000, 0)
"""Beyond 64 KB uvicorn pauses reading, and asyncio resumes it in the context of that request."""
BREAK_EVERY: Final = 5
DEADLINE_S: Final = 120


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    with programs("a") as (started,):
        started.start()
        with BlockingClient(started.workspace) as memory:
            memory.remember(GENERAL)
        yield started


def guide_program() -> str:
    (program,) = re.findall(r"(?ms)^```python\n(.*?)^```$", GUIDE.read_text(encoding="utf-8"))
    return program


@contextmanager
def serving(program: str, node: Node, loop: str) -> Iterator[str]:
    """Start a server for the program; yields its URL."""
    file, port = node.workspace.with_name("app.py"), free_port()
    file.write_text(program, encoding="utf-8")
    command = [sys.executable, "-m", "tests.support.web_server_guide", file, str(port), loop]
    environment = {**node.environment(), "MNEMESH_WORKSPACE": str(node.workspace)}
    with subprocess.Popen(command, cwd=ROOT, env=environment) as server:
        try:
            yield f"http://127.0.0.1:{port}"
        finally:
            server.kill()


def markers(text: str) -> set[str]:
    return set(re.findall(r"marker-(\w+)", text))


class Proxy:
    """Sends everybody's requests through one pool, and counts how they end."""

    def __init__(self, pool: httpx.AsyncClient) -> None:
        self._pool = pool
        self.user_ids = {name: f"{name}-{uuid4().hex}" for name in USERS}
        self.endings = Counter[str]()
        self.answered = set[str]()
        """The messages whose replies were read to the end."""

    async def report(self) -> Report:
        """Wait until the server is up and has no task left."""
        while True:
            try:
                return Report(**(await self._pool.get("/report")).json())
            except httpx.ConnectError:
                await trio.sleep(0.05)

    async def say(self, name: str, text: str, attachment_bytes: int = 0) -> None:
        headers = {} if name == VISITOR else {"x-user": self.user_ids[name]}
        body = {"session": uuid4().hex, "text": text, "attachment": "x" * attachment_bytes}
        try:
            async with self._pool.stream("POST", "/chat", json=body, headers=headers) as reply:
                self.endings[await self._read(reply, text)] += 1
        except httpx.TransportError as error:  # uvicorn closes a connection after an exception
            self.endings[repr(error)] += 1

    async def _read(self, reply: httpx.Response, text: str) -> str:
        if not reply.is_success:
            return f"status {reply.status_code}"
        if text.endswith(ENDLESS):
            await reply.aclose()
            return "broken off"
        assert (await reply.aread()).decode() == "".join(REPLY)
        self.answered.add(text)
        return "read"

    async def send(self, sender: int, requests: int) -> None:
        """Speak for people at random; in a fixed order, each would keep to one connection."""
        random = Random(sender)
        for number in range(sender, sender + requests):
            name = random.choice((*USERS, VISITOR))
            text = f"Is marker-{name} the code of my locker {sender}.{number}?"
            if number % BREAK_EVERY == 0:
                text = f"{text} {ENDLESS}"
            await self.say(name, text, random.choice(ATTACHMENT_BYTES))


@dataclass
class Outcome:
    """What the proxy and the server have seen, and what the node has stored."""

    proxy: Proxy
    report: Report
    stored: list[tuple[str | None, str]]  # the user and the text of each memory

    def leaks(self) -> list[tuple[str, str]]:
        """The prompts whose context has a marker other than that of their own user."""
        prompts = self.report.prompts
        return [each for each in prompts if markers(each[0]) - (markers(each[1]) - {VISITOR})]


async def play(url: str, requests: int) -> tuple[Proxy, Report]:
    limits = httpx.Limits(max_connections=CONNECTIONS, keepalive_expiry=None)
    with trio.fail_after(DEADLINE_S):
        async with httpx.AsyncClient(
            base_url=url, limits=limits, timeout=None, trust_env=False
        ) as pool:
            proxy = Proxy(pool)
            await proxy.report()
            for name in USERS:
                await proxy.say(name, f"The code of my locker is marker-{name}.")
            await proxy.report()
            async with trio.open_nursery() as senders:
                for sender in range(SENDERS):
                    senders.start_soon(proxy.send, sender, requests)
            return proxy, await proxy.report()


def run(program: str, node: Node, loop: str, requests: int = REQUESTS) -> Outcome:
    with serving(program, node, loop) as url:
        proxy, report = trio.run(play, url, requests)
    rows = evidence.query(node, "SELECT user_id, content FROM memories")
    return Outcome(proxy, report, [(user_id, text) for user_id, text in rows])


def check(outcome: Outcome, requests: int = REQUESTS) -> None:
    proxy, report = outcome.proxy, outcome.report
    assert outcome.leaks() == []
    assert report.errors == []
    sent = SENDERS * requests
    broken = sent // BREAK_EVERY
    assert proxy.endings == {"read": len(USERS) + sent - broken, "broken off": broken}
    assert report.begun_beside_task >= sent // 10

    later = report.prompts[len(USERS) :]  # the first ones have introduced the users
    assert len(later) == sent
    for context, text in later:
        if markers(text) == {VISITOR}:
            assert GENERAL in context
        else:
            assert markers(context) == markers(text)

    assert [text for user_id, text in outcome.stored if user_id is None] == [GENERAL]
    for name, own_id in proxy.user_ids.items():
        own = {text for user_id, text in outcome.stored if user_id == own_id}
        assert markers(" ".join(own)) == {name}
        assert own >= {text for text in proxy.answered if markers(text) == {name}}


@pytest.mark.parametrize("loop", ["asyncio", "uvloop"])
def test_nobody_gets_the_words_of_another_and_none_become_general(node: Node, loop: str) -> None:
    program = guide_program()
    assert not re.search("require_user|inherit", program)
    outcome = run(program, node, loop)
    check(outcome)
    if loop == "asyncio":  # it begins a request in the context of the previous one
        assert outcome.report.begun_in_block > 0
