"""The agents that write, recall and delete through the balancers, and those that watch.

Each method of `Agents` is the loop of one thread. They use the product's own clients with both
balancers' addresses, except for the watchers, which ask each process directly.
"""

from __future__ import annotations

import itertools
import random
import threading
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

import httpx

from mnemesh.client import BlockingClient, ClientError, without_user
from node.cli.command_group import Failure
from node.cli.node_api import Node
from ops.chaos.journal import Act, Call, Journal, Result
from ops.chaos.plan import text_of
from ops.cluster.deployment import HOST, PROBE_S, Cluster, Served

PROJECT: Final = "team"
WRITER: Final = "writer"
"""An agent that reads all memories of the project."""
HOME: Final = "active"
WRITE_S: Final = 0.2
DELETE_S: Final = 0.5
PROBE_PAUSE_S: Final = 0.5
ERASURE_EVERY: Final = 6
"""Deletions per erasure; the others are forgets."""
GONE: Final = (404, 410)


@dataclass(frozen=True, slots=True)
class Target:
    """A memory that is deleted."""

    key: str
    id: str
    user_id: str | None


class Agents:
    """Times are those of the journal."""

    def __init__(self, cluster: Cluster, seed: int, questions: Sequence[str]) -> None:
        self.journal = Journal(cluster.root / "journal.jsonl")
        self.stopping = threading.Event()
        self.written: dict[str, list[float]] = {"port": [], "http": []}
        """When each client's writes were acknowledged."""
        self.recalled: list[float] = []
        self.deleted: list[Target] = []
        """In the order of their acknowledgement."""
        self.erasures: list[str] = []
        self.probes: Counter[str] = Counter()
        """Answered attempts to read a deleted memory, by process."""
        self.returned: list[str] = []
        self.unseen: list[tuple[float, str]] = []
        self.two_active: list[float] = []
        self._cluster = cluster
        self._seed = seed
        self._questions = questions
        self._deletion = threading.Condition()

    def loops(self) -> list[Callable[[], None]]:
        probes = (partial(self.probe, each) for each in self._cluster.nodes + self._cluster.readers)
        return [self.write_port, self.write_http, self.recall, self.delete, self.roles, *probes]

    def client(self) -> Node:
        """The HTTP client of the command line."""
        return Node(",".join(each.url for each in self._cluster.balancers), self._cluster.token)

    def write_port(self) -> None:
        client = BlockingClient(
            [f"tls:{HOST}:{each.agent_port}" for each in self._cluster.balancers],
            agent=WRITER,
            token=self._cluster.token,
            fingerprint=self.client().get("/api/node")["fingerprint"],
        )
        with client, without_user():
            self._write("port", lambda text: client.remember(text, project=PROJECT).id)

    def write_http(self) -> None:
        self._write("http", partial(_remember, self.client(), WRITER, None))

    def _write(self, name: str, remember: Callable[[str], str]) -> None:
        for number in itertools.count():
            if self.stopping.wait(WRITE_S):
                return
            if self._store(WRITER, f"{name}-{number}", remember):
                self.written[name].append(self.journal.now())

    def _store(self, owner: str, key: str, remember: Callable[[str], str]) -> str | None:
        """The id of the memory, if it was acknowledged."""
        began = self.journal.now()
        try:
            memory_id = remember(text_of(key))
        except (ClientError, Failure):
            self._note("remember", owner, key, "unknown", began)
            return None
        self._note("remember", owner, key, "done", began, memory_id)
        return memory_id

    def _note(
        self, act: Act, owner: str, key: str, result: Result, began: float, *ids: str
    ) -> None:
        ended = self.journal.now()
        self.journal.add(Call(act, HOME, owner, PROJECT, (key,), result, began, ended, ids=ids))

    def recall(self) -> None:
        """Ask the node's own agent, which has the bulk of the memories."""
        client = self.client()
        for question in itertools.cycle(self._questions):
            if self.stopping.wait(WRITE_S):
                return
            try:
                if client.post("/api/memory/recall", {"query": question})["results"]:
                    self.recalled.append(self.journal.now())
            except Failure:
                continue  # shows as a gap between the times

    def delete(self) -> None:
        """Store a memory and recall it; then forget it, or erase its agent or its user."""
        client, erased = self.client(), itertools.cycle(("agent", "user"))
        for number in itertools.count(1):
            if self.stopping.wait(DELETE_S):
                return
            try:
                self._delete(
                    client, f"gone-{number}", "" if number % ERASURE_EVERY else next(erased)
                )
            except Failure:
                continue  # the journal has the calls that may have taken effect

    def _delete(self, client: Node, key: str, erased: str) -> None:
        agent, user_id = WRITER, key if erased == "user" else None
        if erased == "agent":
            agent = client.post("/api/agents", {"name": key, "project": PROJECT})["id"]
        memory_id = self._store(key, key, partial(_remember, client, agent, user_id))
        if memory_id is None:
            return
        target = Target(key, memory_id, user_id)
        for path, body in _reads(target):  # or the probes could pass without seeing anything
            if not _contains(client.post(path, body), target):
                self.unseen.append((self.journal.now(), f"{key} by {path}"))
        deletions: dict[str, tuple[str, dict[str, Any]]] = {
            "": ("/api/memory/forget", {"agent_id": agent, "ids": [memory_id]}),
            "agent": ("/api/erasures", {"scope": {"kind": "agent", "id": agent}}),
            "user": ("/api/erasures/user", {"agent_id": agent, "user_id": user_id}),
        }
        began = self.journal.now()
        result: Result = "unknown"
        try:
            answer = client.post(*deletions[erased])
            result = "done"
            with self._deletion:
                self.deleted.append(target)
                self._deletion.notify_all()
        finally:
            self._note("erase" if erased else "forget", key, key, result, began)
        if erased:
            self.erasures.append(answer["erasure_id"])

    def probe(self, served: Served) -> None:
        """Try to read each deleted memory right after the acknowledgement, and old ones between.

        A paused process finds a request for the newest one waiting when it wakes up.
        """
        rng, known = random.Random(f"{self._seed} {served.name}"), 0
        headers = {"Authorization": f"Bearer {self._cluster.token}"}
        with httpx.Client(
            base_url=served.url, headers=headers, timeout=PROBE_S, trust_env=False
        ) as client:
            for turn in itertools.count():
                with self._deletion:
                    if known == len(self.deleted):
                        self._deletion.wait(PROBE_PAUSE_S)
                    is_new, known = known < len(self.deleted), len(self.deleted)
                if self.stopping.is_set():
                    return
                if known:
                    target = self.deleted[-1] if is_new else rng.choice(self.deleted)
                    reads = _reads(target)
                    first = turn % len(reads)
                    for path, body in reads[first:] + reads[:first] if is_new else [reads[first]]:
                        if not self._try_read(client, served.name, target, path, body):
                            known -= 1  # the newest is tried next
                            self.stopping.wait(WRITE_S)
                            break

    def _try_read(
        self, client: httpx.Client, name: str, target: Target, path: str, body: dict[str, Any]
    ) -> bool:
        """Whether the process answered."""
        try:
            response = client.post(path, json=body)
        except httpx.TransportError:
            return False
        if response.is_server_error:
            return False
        if response.status_code not in GONE and _contains(
            response.raise_for_status().json(), target
        ):
            self.returned.append(f"{target.key} on {name} by {path} at {self.journal.now()} s")
        self.probes[name] += 1
        return True

    def roles(self) -> None:
        """Ask the nodes in turn. A takeover explains two claims in a row, but not three."""
        claims = 0
        for node in itertools.cycle(self._cluster.nodes):
            claims = claims + 1 if self._cluster.is_ready(node, "active") else 0
            if claims >= 3:
                self.two_active.append(self.journal.now())
            if self.stopping.wait(0.0 if claims else WRITE_S):
                return


def _remember(client: Node, agent: str, user_id: str | None, text: str) -> str:
    whose = {"general": True} if user_id is None else {"user_id": user_id}
    body = {"content": text, "agent_id": agent, "project": PROJECT, **whose}
    return str(client.post("/api/memory/remember", body)["id"])


def _reads(target: Target) -> list[tuple[str, dict[str, Any]]]:
    """The path and body of each way to read a memory."""
    who = {"agent_id": WRITER} | ({"user_id": target.user_id} if target.user_id else {})
    question = who | {"query": text_of(target.key), "limit": 3}
    return [
        ("/api/memory/recall", question),
        ("/api/memory/recall", question | {"fast": True}),
        ("/api/memory/get", who | {"ids": [target.id]}),
    ]


def _contains(answer: dict[str, Any], target: Target) -> bool:
    found = answer["results"] if "results" in answer else answer["memories"]
    return any(each["content"] == text_of(target.key) for each in found)
