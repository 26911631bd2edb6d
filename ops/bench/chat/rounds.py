"""Plays chats with several clients, and measures their latency and the CPU time of each process."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import psutil

from mnemesh.client import ClientError
from ops.bench.bench_node import cpu_s_of
from ops.bench.chat.chats import Chat
from ops.bench.chat.clients import ChatClient, Connect
from ops.bench.request_load import HttpFailed
from ops.mesh.mesh_run import NotInTime
from ops.mesh.nodes import Node

QUIET_S: Final = 1.1
"""Longer than the pause of the workers that index new rows and load cold ones."""
QUIET_CPU_S: Final = 0.06
LONGEST_BACKGROUND_S: Final = 300


@dataclass(frozen=True, slots=True)
class Servers:
    """The processes that serve a chat."""

    postmasters: Sequence[int]
    nodes_and_readers: Sequence[int] = ()

    @classmethod
    def of_nodes(cls, *nodes: Node) -> Servers:
        processes = []
        for node in nodes:
            assert node.process is not None
            processes += [node.process.pid, *readers_of(node)]
        return cls([postmaster_in(node.workspace) for node in nodes], processes)

    def cpu_s(self) -> dict[str, float]:
        postmasters = map(psutil.Process, self.postmasters)
        backends = [child.pid for each in postmasters for child in each.children()]
        return {
            "node": cpu_s_of(self.nodes_and_readers),
            "postgres": cpu_s_of([*self.postmasters, *backends]),
        }

    async def wait_until_quiet(self) -> None:
        """Wait for the end of their background work. Raises NotInTime."""
        deadline = time.monotonic() + LONGEST_BACKGROUND_S
        while time.monotonic() < deadline:
            before = sum(self.cpu_s().values())
            await asyncio.sleep(QUIET_S)
            if sum(self.cpu_s().values()) - before < QUIET_CPU_S:
                return
        raise NotInTime(f"background work did not end within {LONGEST_BACKGROUND_S} s")


def postmaster_in(folder: Path) -> int:
    """The first process of the PostgreSQL server whose data is below that folder."""
    lines = next(folder.rglob("postmaster.pid")).read_text("utf-8").splitlines()
    return int(lines[0])


def readers_of(node: Node) -> list[int]:
    return [int(file.read_text("ascii")) for file in node.workspace.glob("memory/readers/*/pid")]


@dataclass(slots=True)
class Round:
    """One measurement of a load. Only the exchanges that succeeded have latencies."""

    context_s: list[float] = field(default_factory=list)
    append_s: list[float] = field(default_factory=list)
    seconds: float = 0.0
    cpu_ms: dict[str, float] = field(default_factory=dict)
    """For each exchange: of `node`, `postgres`, `client` and `all`."""
    degraded: int = 0
    faults: list[str] = field(default_factory=list)

    @property
    def rate(self) -> float:
        """Exchanges a second."""
        return len(self.append_s) / self.seconds


class WrongAnswer(Exception):
    """A call succeeded without doing its work, which would be cheap."""


async def play(chats: Sequence[Chat], connect: Connect, clients: int, servers: Servers) -> Round:
    """Play each chat once. The work that the servers put off counts as CPU time, too."""
    measured = Round()
    waiting = iter(chats)

    async def take_chats(client: ChatClient) -> None:
        for chat in waiting:
            try:
                await _play_chat(client, chat, measured)
            except (ClientError, HttpFailed, WrongAnswer) as error:
                measured.faults.append(f"{type(error).__name__}: {error}")

    async with AsyncExitStack() as stack:
        connected = [await stack.enter_async_context(connect()) for _ in range(clients)]
        servers_before = servers.cpu_s()
        client_before = time.process_time()
        begun = time.perf_counter()
        await asyncio.gather(*map(take_chats, connected))
        measured.seconds = time.perf_counter() - begun
        client_s = time.process_time() - client_before
    if not measured.append_s:
        raise ClientError(f"no exchange succeeded: {measured.faults[0]}")

    await servers.wait_until_quiet()
    used_s = {name: now - servers_before[name] for name, now in servers.cpu_s().items()}
    used_s["client"] = client_s
    used_s["all"] = sum(used_s.values())
    measured.cpu_ms = {name: 1000 * each / len(measured.append_s) for name, each in used_s.items()}
    return measured


async def _play_chat(client: ChatClient, chat: Chat, measured: Round) -> None:
    for position in range(chat.stored, len(chat.messages), 2):
        begun = time.perf_counter()
        context = await client.context(chat, chat.messages[position]["content"])
        answered = time.perf_counter()
        new_turns = await client.append(chat, chat.messages[: position + 2])
        appended = time.perf_counter()
        if not context.text and not context.is_degraded:
            raise WrongAnswer("a context was empty")
        if new_turns != 2:
            raise WrongAnswer(f"an exchange was stored as {new_turns} turns")
        measured.context_s.append(answered - begun)
        measured.append_s.append(appended - answered)
        measured.degraded += context.is_degraded
