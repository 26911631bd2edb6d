"""The faults. Each damages one part, waits until the damage has had its effect, and repairs it."""

from __future__ import annotations

import itertools
import random
import time
from collections.abc import Callable, Iterator, Sequence, Sized
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from signal import SIGCONT, SIGKILL, SIGSTOP, SIGTERM
from typing import Final

from ops.cluster.agents import Agents
from ops.cluster.deployment import Cluster, Member
from ops.cluster.processes import Process, postgres_in, send_all, until

ETCD_S: Final = 6.0
"""Longer than Patroni's retry_timeout, after which it asks the other members instead."""
REPLICA_S: Final = 4.0
"""Longer than the lease of the active node, which cannot be renewed without a replica."""


@dataclass(slots=True)
class Outage:
    """A fault as it happened, in the times of the journal."""

    kind: str
    began: float
    new_leader: float | None = None
    can_commit: float | None = None
    """When the new leader had a replica again."""
    ended: float = 0.0


@dataclass(slots=True)
class Scene:
    """What a fault works on."""

    cluster: Cluster
    agents: Agents
    rng: random.Random
    outage: Outage

    def begin(self) -> None:
        self.outage.began = self.agents.journal.now()

    def await_calls(self, *, deletion: bool) -> None:
        """Wait for more acknowledged calls; two of each, as one may have been answered before."""
        agents = self.agents
        done: list[Sized] = [*agents.written.values(), agents.recalled]
        done += [agents.deleted] if deletion else []
        wanted = [len(each) + 2 for each in done]
        until(
            lambda: all(len(each) >= count for each, count in zip(done, wanted, strict=True)),
            "writes, recalls and deletions to be acknowledged",
        )

    def leader(self) -> Member:
        return until(lambda: self.cluster.member("primary"), "a PostgreSQL leader")

    def await_successor(self, old: Member) -> Member:
        new = until(lambda: self.cluster.member("primary", old), "a new PostgreSQL leader")
        self.outage.new_leader = self.agents.journal.now()
        return new

    def await_replica(self, leader: Member) -> None:
        """A former leader may stream briefly before it is rewound, so the last start counts."""

        def is_settled() -> bool:
            if "sync" not in self.cluster.streaming(leader):
                self.outage.can_commit = None
                return False
            self.outage.can_commit = self.outage.can_commit or self.agents.journal.now()
            return self.cluster.member("synchronous", leader) is not None

        until(is_settled, "a synchronous replica")


@contextmanager
def _damaged(process: Process, how: str) -> Iterator[None]:
    """Keep a process paused, killed or, for `switch`, stopped cleanly during the block."""
    if how == "pause":
        process.send(SIGSTOP)
        yield
        process.send(SIGCONT)
    else:
        process.end(SIGKILL if how == "kill" else SIGTERM)
        yield
        process.start()


@contextmanager
def _machine_damaged(member: Member, how: str) -> Iterator[None]:
    """As `_damaged`, for Patroni and its PostgreSQL at once."""
    with _damaged(member.patroni, how):
        for _ in range(2):  # the second time for what was forked meanwhile
            send_all(postgres_in(member.data), SIGSTOP if how == "pause" else SIGKILL)
        yield
        send_all(postgres_in(member.data), SIGCONT)


def _active(how: str, scene: Scene) -> None:
    active = until(lambda: scene.cluster.node("active"), "an active node")
    scene.begin()
    with _damaged(active.process, how):
        scene.await_calls(deletion=how == "pause")  # so that it wakes up with a deleted memory


def _standby(how: str, scene: Scene) -> None:
    with _damaged(until(lambda: scene.cluster.node("standby"), "a standby").process, how):
        scene.await_calls(deletion=how == "pause")


def _reader(how: str, scene: Scene) -> None:
    with _damaged(scene.rng.choice(scene.cluster.readers).process, how):
        scene.await_calls(deletion=how == "pause")


def _leader(how: str, scene: Scene) -> None:
    old = scene.leader()
    with _machine_damaged(old, how):
        new = scene.await_successor(old)
        if len(scene.cluster.members) > 2:
            scene.await_replica(new)
            scene.await_calls(deletion=True)
            return
    scene.await_replica(new)


def _crash_leader(scene: Scene) -> None:
    """Only PostgreSQL dies, so Patroni need not wait for its lock to expire."""
    old = scene.leader()
    send_all(postgres_in(old.data), SIGKILL)
    scene.await_replica(scene.await_successor(old))


def _switch_leader(scene: Scene) -> None:
    old = scene.leader()
    with ThreadPoolExecutor(1) as pool:
        asked = pool.submit(scene.cluster.switch_over, old)
        until(lambda: asked.done() or not scene.cluster.answers(f"{old.url}/primary"), "Patroni")
        if asked.done():
            asked.result()
        scene.await_replica(scene.await_successor(old))
    asked.result()


def _replica(how: str, scene: Scene) -> None:
    with _machine_damaged(until(lambda: scene.cluster.member("synchronous"), "a replica"), how):
        time.sleep(REPLICA_S)


def _patroni(how: str, scene: Scene) -> None:
    """While it is paused, its PostgreSQL keeps running as a second primary."""
    old = scene.leader()
    with _damaged(old.patroni, how):
        if how == "kill":
            scene.await_calls(deletion=True)
            return
        new = scene.await_successor(old)
        time.sleep(scene.rng.uniform(1, 2))
    scene.await_replica(new)


def _etcd(how: str, scene: Scene) -> None:
    with _damaged(scene.cluster.etcd, how):
        time.sleep(ETCD_S)


def _haproxy(how: str, scene: Scene) -> None:
    """Both in turn, since the clients may be using either."""
    for balancer in scene.cluster.balancers:
        with _damaged(balancer.process, how):
            scene.await_calls(deletion=False)
        scene.cluster.await_ready(balancer, "reader")


_PARTS: Final = (_active, _standby, _reader, _leader, _replica, _patroni, _etcd, _haproxy)
FAULTS: Final[dict[str, Callable[[Scene], None]]] = {
    **{
        f"{how}-{part.__name__[1:]}": partial(part, how)
        for part in _PARTS
        for how in ("kill", "pause")
    },
    "switch-active": partial(_active, "switch"),
    "switch-leader": _switch_leader,
    "crash-leader": _crash_leader,
}


def plan(seed: int, kinds: Sequence[str], count: int) -> list[str]:
    """The kinds in turn until there are `count`, so that none is left out, in a seeded order."""
    rng = random.Random(seed)
    chosen = kinds if count >= len(kinds) else rng.sample(kinds, count)
    return rng.sample([*itertools.islice(itertools.cycle(chosen), count)], count)
