"""A node that the benchmark fills, and the ways in which people reach it."""

from __future__ import annotations

import asyncio
import http.client
import itertools
import json
import resource
import subprocess
import sys
import time
import uuid
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import urlencode, urlsplit

import asyncpg

from mnemesh import BlockingClient, without_user
from ops.bench.bench_node import START_S, cpu_s_of
from ops.mesh.nodes import Node, NodeFailed, processes_below

PROJECT: Final = "shop"
AGENT: Final = "main"
RATE_LIMITS: Final = ("forget", "modify", "batchForget", "forceDelete", "erase", "admin")
CONFIG: Final = {
    "network": {"port": 0},
    "auth": {"rate_limits": {name: {"window": "1m", "max": 100_000} for name in RATE_LIMITS}},
    "erasure": {"physical": "manual"},
}
"""The defaults, but for the rate limits and the rewriting of files after an erasure."""
TIMEOUT_S: Final = 900
IDLE_CONNECTION_S: Final = 2
QUESTIONS: Final = 200


class Cost(NamedTuple):
    """CPU milliseconds."""

    node: float
    database: float
    client: float

    @property
    def total(self) -> float:
        return self.node + self.database + self.client


class Store:
    """One node. `scale` is its size, where 1 is the usual size."""

    def __init__(self, folder: Path, scale: float, texts: Sequence[str]) -> None:
        self.folder = folder
        self.scale = scale
        self.home = folder / "home"
        self.node = Node(folder.name, folder / "node", folder / "node.log", 0, dict(CONFIG))
        self.servers: list[subprocess.Popen[str]] = []
        """Long-lived programs that count as the client, such as `mnemesh mcp`."""
        self._questions = [" ".join(text.split()[:8]) for text in texts[:QUESTIONS]]
        self._next_question: Iterator[str] = itertools.cycle(self._questions)
        self._texts = _endless(texts[QUESTIONS:])
        self._closing = ExitStack()
        self._connection: http.client.HTTPConnection | None = None
        self._used_at = 0.0

    def open(self) -> None:
        """Start the node, and connect to it and to its database."""
        self.home.mkdir(parents=True, exist_ok=True)
        self.node.write_config()
        self._closing.callback(self.node.stop)
        self.node.spawn()
        self.node.wait_ready(START_S)
        client = self._closing.enter_context(BlockingClient(self.node.workspace))
        self.project = client.project(PROJECT)
        self.main = self.project.agent(AGENT)
        self._loop = self._closing.enter_context(asyncio.Runner())
        connecting = asyncpg.connect(host=str(self.node.socket_dir), user="mnemesh")
        self._database = self._loop.run(connecting)
        self._closing.callback(lambda: self._loop.run(self._database.close()))

    def close(self) -> None:
        """Stop all that was started."""
        for server in self.servers:
            server.kill()
            server.communicate()
        self._closing.close()

    def count(self, usual: int) -> int:
        """How many of something this store has."""
        return max(1, round(usual * self.scale))

    def text(self) -> str:
        """A text that is not stored yet."""
        return next(self._texts)

    def chat(self, turns: int) -> list[dict[str, str]]:
        """Messages that are not stored yet."""
        roles = itertools.cycle(("user", "assistant"))
        return [{"role": next(roles), "content": self.text()} for _ in range(turns)]

    def remember(self, **options: Any) -> str:
        """Store a new note of the main agent; returns its id."""
        with without_user():
            return self.main.remember(self.text(), **options).id

    def question(self) -> str:
        """The first words of a text that is never stored."""
        return next(self._next_question)

    def restart_questions(self, turn: int) -> None:
        """Make all stores ask the same questions in this turn, and others than in the last one."""
        skipped = turn * QUESTIONS // 10
        self._next_question = itertools.islice(itertools.cycle(self._questions), skipped, None)

    def sql(self, statement: str) -> object:
        """Run a statement in the node's database."""
        return self._loop.run(self._database.fetch(statement))

    def get(self, route: str, **query: object) -> bytes:
        """The body of a GET."""
        return self.request("GET", f"{route}?{urlencode(query)}")

    def post(self, route: str, **body: object) -> bytes:
        """The body of a POST's response."""
        return self.request("POST", route, body)

    def request(
        self, method: str, route: str, body: object = None, headers: Mapping[str, str] = {}
    ) -> bytes:
        """Send a request with the standard library, which costs less than any other client."""
        if self._connection is None or time.monotonic() - self._used_at > IDLE_CONNECTION_S:
            address = urlsplit(self.node.api.url).netloc
            self._connection = http.client.HTTPConnection(address, timeout=TIMEOUT_S)
            self._closing.callback(self._connection.close)
        sent = {"Content-Type": "application/json", **self.node.api.headers, **headers}
        self._connection.request(method, route, None if body is None else json.dumps(body), sent)
        response = self._connection.getresponse()
        content = response.read()
        self._used_at = time.monotonic()
        if response.status >= 400:
            raise NodeFailed(f"{method} {route}: {response.status} {content[:300]!r}")
        return content

    def environment(self) -> dict[str, str]:
        """That of a user whose only workspace is this one."""
        private = {
            "HOME": self.home,
            "XDG_STATE_HOME": self.home / "state",
            "CLAUDE_CONFIG_DIR": self.home / ".claude",
            "CLAUDE_CODE_ENTRYPOINT": "cli",
        }
        return {**self.node.environment(), **{name: str(each) for name, each in private.items()}}

    def run(self, *command: object, stdin: str = "") -> str:
        """The output of a program."""
        done = subprocess.run(
            [*map(str, command)],
            input=stdin,
            cwd=self.home,
            env=self.environment(),
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
            check=False,
        )
        if done.returncode:
            raise NodeFailed(f"{command} ended with {done.returncode}: {done.stderr[-300:]}")
        return done.stdout

    def serve(self, *command: object) -> subprocess.Popen[str]:
        """Start one of the `servers`."""
        server = subprocess.Popen(
            [*map(str, command)],
            env=self.environment(),
            cwd=self.home,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        self.servers.append(server)
        return server

    def exchange(self, server: subprocess.Popen[str], line: str) -> str:
        """Send a line to a server; returns the line with which it answers."""
        assert server.stdin is not None
        assert server.stdout is not None
        print(line, file=server.stdin, flush=True)
        answer: str = server.stdout.readline()
        return answer.strip()

    def command(self, *arguments: object) -> str:
        """The output of a `mnemesh` command."""
        return self.run(sys.executable, "-m", "mnemesh", *arguments)

    def meter(self) -> Meter:
        """Begin to count the CPU time of the node, its database and its clients."""
        return Meter(self)

    def wait_until_idle(self, most_s: float, *, idle_s: float = 0.1) -> None:
        """Wait until background work has left the node and its database alone for `idle_s`."""
        deadline = time.monotonic() + most_s
        while time.monotonic() < deadline:
            meter = self.meter()
            time.sleep(idle_s)
            cost = meter.read()
            if cost.node + cost.database < 30 * idle_s:
                return


class Meter:
    """The CPU time since its creation, without that of reading the clocks."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._began_s = self._servers_s()
        self._own_began_s = _own_s()

    def read(self) -> Cost:
        own_s = _own_s() - self._own_began_s
        pairs = zip(self._servers_s(), self._began_s, strict=True)
        node_s, database_s, servers_s = (max(now - began, 0) for now, began in pairs)
        return Cost(1000 * node_s, 1000 * database_s, 1000 * (own_s + servers_s))

    def _servers_s(self) -> tuple[float, float, float]:
        node = self._store.node
        assert node.process is not None
        servers = [each.pid for each in self._store.servers]
        others = {*processes_below(node.workspace)} - {node.process.pid, *servers}
        return cpu_s_of([node.process.pid]), cpu_s_of(others), cpu_s_of(servers)


def _own_s() -> float:
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.process_time() + children.ru_utime + children.ru_stime


def new_name() -> str:
    """A tag, key or user that no store has."""
    return f"n{uuid.uuid4().hex[:10]}"


def _endless(texts: Sequence[str]) -> Iterator[str]:
    """Each text gets a name, so that it is new also in a store that an earlier run has filled."""
    return (f"{text} {new_name()[:6]}" for text in itertools.cycle(texts))


def claim(entity: str, aspect: str, key: str, value: str) -> dict[str, Any]:
    """The operation that adds a claim."""
    payload = {"entity": entity, "aspect": aspect, "claim_key": key, "value": value}
    return {"operation": "add_claim_value", "payload": payload}
