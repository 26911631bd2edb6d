"""The loads of the chat benchmark, and the nodes that they run on.

An exchange is one context for a prompt, and one append of the whole conversation. Loads that can
share a node take turns in rounds, because the speed of a shared machine drifts.
"""

from __future__ import annotations

import asyncio
import math
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any, Final

from rich.console import Console

from mnemesh import BlockingClient
from node.cli.model_choice import choose_model
from node.process.workspace import Workspace
from ops.bench import peer_postgres
from ops.bench.bench_node import cpu_s_of, on_a_node, resident_mib
from ops.bench.chat.by_hand import ByHand, open_by_hand
from ops.bench.chat.chats import USERS, Chat, Chats, History, invent_histories, read_histories
from ops.bench.chat.clients import http_client, python_client, routing_client
from ops.bench.chat.report import report
from ops.bench.chat.rounds import Round, Servers, play, postmaster_in, readers_of
from ops.bench.releases import LAST_RELEASE, export
from ops.bench.request_load import by_tasks
from ops.bench.result import Result
from ops.mesh.mesh_run import wait_until
from ops.mesh.nodes import ROOT, UP, Node, free_port

SIZE: Final = 10_000
"""Turns of all users before the first exchange. A smaller size also makes the loads shorter."""
ROUNDS: Final = 3
CEILING: Final = 500_000
MOST_RAM_BY_RELEASE: Final = 1.1
WAIT_S: Final = 120


@dataclass(frozen=True, slots=True)
class Load:
    """What happens in one round."""

    kind: str
    clients: int
    chats: int
    users: Sequence[str] = USERS
    stored_turns: int = 0  # of each session, before the measurement
    max_tokens: int = 1_000
    over_http: bool = False

    @property
    def name(self) -> str:
        return f"{self.kind}_{self.clients}"


ALONE: Final = Load("usual", clients=1, chats=10)
CROWD: Final = Load("usual", clients=16, chats=32)
LONG_HISTORY: Final = Load("long_history", clients=1, chats=6, users=("regular",))
WARM_UP: Final = Load("warm_up", clients=16, chats=len(USERS))
PARTS: Final = {
    "pgvector": (ALONE, CROWD),
    "history": (ALONE, LONG_HISTORY),
    "session": (ALONE, Load("long_session", clients=1, chats=4, stored_turns=200)),
    "tokens": (ALONE, Load("2000_tokens", clients=1, chats=6, max_tokens=2_000)),
    "http": (CROWD, Load("http", clients=16, chats=16, over_http=True)),
    "returning": (ALONE,),
    "reader": (CROWD,),
    "nodes": (),
    "minilm": (),
    "release": (),
}
"""The loads that each part adds to the rounds. The last five parts have a step after the rounds."""
RETURNING: Final = (Load("returning", clients=1, chats=8), Load("returning", clients=16, chats=16))
WITH_READER: Final = replace(CROWD, kind="reader")
MINILM_USERS: Final = USERS[:2]
"""Few, because that model takes minutes for the histories of all."""
WITH_MINILM: Final = (
    Load("minilm", clients=1, chats=6, users=MINILM_USERS),
    Load("minilm", clients=16, chats=16, users=MINILM_USERS),
)


def run(
    console: Console,
    folders: Sequence[str] = (),
    size: int = SIZE,
    part: str | None = None,
    without: Sequence[str] = (),
) -> int:
    """Run the benchmark on LongMemEval in the first folder, or else on generated chats.

    A second folder has the files of MiniLM, which is downloaded otherwise.
    """
    named = part.split(",") if part else list(PARTS)
    if unknown := {*named, *without} - PARTS.keys():
        raise SystemExit(f"{min(unknown)} is not a part; choose from {', '.join(PARTS)}")
    if size < 2 * len(USERS):
        raise SystemExit(f"--size must be at least {2 * len(USERS)}")
    parts = [each for each in named if each not in without]
    histories = read_histories(Path(folders[0])) if folders else invent_histories()
    minilm = folders[1] if len(folders) > 1 else "minilm"

    def measure(node: Node, result: Result, console: Console) -> None:
        if not folders:
            result.notes.append("The chats were generated. Name a FOLDER to measure real ones.")
        benchmark = Benchmark(Service(node, Chats(histories), size), histories, result, console)
        asyncio.run(benchmark.run(parts, minilm))

    return on_a_node("chat", "by hand", CEILING, measure, console)


@dataclass(slots=True)
class Service:
    """A node with the chats of its users."""

    node: Node
    chats: Chats
    size: int
    turns: int = 0  # stored so far

    def past(self, users: Sequence[str] = USERS) -> list[Chat]:
        return self.chats.past(users, self.size // len(USERS))

    def shortened(self, count: int) -> int:
        """A number of rounds or chats, for the size of this run."""
        return math.ceil(count * min(1, self.size / SIZE))

    async def store(self, chats: Sequence[Chat]) -> None:
        """Store what these chats have before the measurement."""

        async def store_chat(chat: Chat) -> None:
            session = {"user_id": chat.user, "session": chat.session}
            turns = session | {"messages": chat.messages[: chat.stored]}
            appended = await asyncio.to_thread(self.node.api.post, "/api/sessions/append", turns)
            self.turns += len(appended["ids"])
            if chat.stored == len(chat.messages):  # else the node ends it during a measurement
                await asyncio.to_thread(self.node.api.post, "/api/sessions/end", session)

        await by_tasks(store_chat, chats, clients=1)
        await Servers.of_nodes(self.node).wait_until_quiet()

    def new_chats(self, load: Load) -> list[Chat]:
        return self.chats.new(load.users, self.shortened(load.chats), load.stored_turns)

    async def play(self, load: Load, chats: Sequence[Chat] = ()) -> Round:
        """One round of the load, with these chats or with new ones."""
        chats = chats or self.new_chats(load)
        if load.stored_turns:
            await self.store(chats)
        client = http_client if load.over_http else python_client
        connect = partial(client, self.node, load.max_tokens)
        measured = await play(chats, connect, load.clients, Servers.of_nodes(self.node))
        self.turns += 2 * len(measured.append_s)
        return measured

    async def make_cold(self) -> None:
        """Evict all turns but one, and leave room for their return, as an idle week does."""
        api = self.node.api
        self.node.write_config({"eviction": {"ceiling": 1}})
        api.post("/api/reload")
        wait_until(lambda: api.get("/api/status")["resident"] <= 1, WAIT_S, "the eviction")
        self.node.write_config()
        api.post("/api/reload")
        await Servers.of_nodes(self.node).wait_until_quiet()

    async def restart(self, readers: int) -> None:
        self.node.stop()
        self.node.program = (*UP, "--readers", str(readers))
        self.node.start()
        wait_until(lambda: len(readers_of(self.node)) == readers, WAIT_S, "the readers")
        await Servers.of_nodes(self.node).wait_until_quiet()


@dataclass(slots=True)
class Benchmark:
    """The steps of a run, and what they have measured."""

    service: Service
    histories: Sequence[History]
    result: Result
    console: Console
    rounds: dict[str, list[Round]] = field(default_factory=lambda: defaultdict(list))

    @property
    def folder(self) -> Path:
        return self.service.node.workspace.parent

    async def run(self, parts: Collection[str], minilm: str) -> None:
        if not set(parts) <= {"nodes", "minilm"}:  # these two have nodes of their own
            await self._with_bundled_model(parts)
        self.service.node.stop()
        if "nodes" in parts:
            await self._with_two_nodes()
        if "minilm" in parts:
            await self._with_minilm(minilm)
        if "release" in parts:
            await self._compare_ram_with_release()
        report(self.rounds, self.result, self.console)

    async def _with_bundled_model(self, parts: Collection[str]) -> None:
        service = self.service
        empty_bytes = _disk_bytes(service.node)
        await self._fill()
        if "history" in parts:
            await service.store(service.chats.past(LONG_HISTORY.users, service.size // 2))
        loads = list(dict.fromkeys(load for part in parts for load in PARTS[part]))
        if "pgvector" in parts:
            await self._take_turns_with_pgvector(loads)
        else:
            await self._take_turns(loads, None)

        service.node.stop()  # which writes the files of its indexes
        disk_bytes = (_disk_bytes(service.node) - empty_bytes) / service.turns
        self._note("disk_bytes_per_turn", "bytes on disk for a turn, without the WAL", disk_bytes)
        if "reader" in parts:
            await self._with_reader()
        if "returning" in parts:
            await self._with_returning_users()

    async def _fill(self) -> None:
        """Store the histories. The RAM of a turn is from their second half, with warm caches."""
        service = self.service
        self.console.print(f"storing {service.size:,} turns of {len(USERS)} users ...")
        past = service.past()
        await service.store(past[: len(past) // 2])
        halfway_mib = resident_mib(service.node)
        halfway_turns = service.turns
        await service.store(past[len(past) // 2 :])
        added_bytes = (resident_mib(service.node) - halfway_mib) * 2**20
        ram_bytes = added_bytes / (service.turns - halfway_turns)
        self._note("ram_bytes_per_turn", "bytes of the node's RAM for a turn", ram_bytes)
        self.rounds[WARM_UP.name].append(await service.play(WARM_UP))
        self._note("ram_mib", "MiB of the node's RAM after the warm-up", resident_mib(service.node))

    async def _take_turns_with_pgvector(self, loads: Sequence[Load]) -> None:
        with peer_postgres.baseline_server(self.folder) as sockets:
            async with open_by_hand(sockets) as by_hand:
                await by_hand.store(self.service.past())
                await self._take_turns(loads, by_hand)
                disk_bytes = await by_hand.bytes_per_turn()
        self._note("by_hand_disk_bytes_per_turn", "bytes on disk for a turn, by hand", disk_bytes)

    async def _take_turns(self, loads: Sequence[Load], by_hand: ByHand | None) -> None:
        for number in range(self.service.shortened(ROUNDS)):
            self.console.print(f"round {number + 1} ...")
            for load in loads:
                chats = self.service.new_chats(load)
                self.rounds[load.name].append(await self.service.play(load, chats))
                if by_hand and load in (ALONE, CROWD):
                    await self._play_by_hand(by_hand, replace(load, kind="by_hand"), chats)
                if by_hand and load == CROWD:
                    by_vector = replace(by_hand, is_hybrid=False)
                    await self._play_by_hand(
                        by_vector, replace(load, kind="by_hand_vectors"), chats
                    )

    async def _play_by_hand(self, by_hand: ByHand, load: Load, chats: Sequence[Chat]) -> None:
        servers = Servers([postmaster_in(self.folder / peer_postgres.FOLDER)])
        measured = await play(chats, lambda: nullcontext(by_hand), load.clients, servers)
        self.rounds[load.name].append(measured)

    async def _with_reader(self) -> None:
        self.console.print("with a reader ...")
        service = self.service
        await service.restart(readers=1)
        readers = readers_of(service.node)
        before_s = cpu_s_of(readers)
        rounds = [await service.play(WITH_READER) for _ in range(service.shortened(ROUNDS))]
        self.rounds[WITH_READER.name] = rounds
        exchanges = sum(len(each.append_s) for each in rounds)
        reader_ms = 1000 * (cpu_s_of(readers) - before_s) / exchanges
        self._note("reader_own_cpu_ms", "ms of the node's CPU time were the reader's", reader_ms)

    async def _with_returning_users(self) -> None:
        self.console.print("with users who return ...")
        await self.service.restart(readers=0)
        self.rounds[WARM_UP.name].append(await self.service.play(WARM_UP))
        for load in RETURNING:
            await self.service.make_cold()
            self.rounds[load.name].append(await self.service.play(load))

    async def _with_two_nodes(self) -> None:
        """Play the same chats in turns on one node, and on two that divide the users."""
        self.console.print("with one node and with two ...")
        config = self.service.node.config
        with (
            self._other_service("single", config) as single,
            self._other_service("a", config) as first,
            self._other_service("b", config) as second,
        ):
            nodes = [first.node, second.node]
            await asyncio.to_thread(_share_project, *nodes)
            past = single.past()
            await single.store(past)
            for number, service in enumerate((first, second)):
                await service.store([chat for chat in past if chat.shard(len(nodes)) == number])

            connect = partial(routing_client, nodes, CROWD.max_tokens)
            servers = Servers.of_nodes(*nodes)
            for load in (WARM_UP, *[CROWD] * single.shortened(ROUNDS)):
                chats = single.new_chats(load)
                on_one = await single.play(load, chats)
                on_two = await play(chats, connect, load.clients, servers)
                self.rounds[f"one_node_{load.name}"].append(on_one)
                self.rounds[f"two_nodes_{load.name}"].append(on_two)

    async def _with_minilm(self, name_or_folder: str) -> None:
        self.console.print("with MiniLM ...")
        model = choose_model(Workspace(self.service.node.workspace), name_or_folder)
        embedding = {"provider": "onnx", "model": str(model.folder)}
        config = self.service.node.config | {"embedding": embedding}
        with self._other_service("M", config) as service:
            await service.store(service.past(MINILM_USERS))
            for load in WITH_MINILM:
                self.rounds[load.name].append(await service.play(load))

    async def _compare_ram_with_release(self) -> None:
        self.console.print(f"storing the same turns with {LAST_RELEASE} ...")
        checkout = export(LAST_RELEASE, self.folder / "release")
        config = self.service.node.config
        with self._other_service("R", config, checkout) as service:
            await service.store(service.past())
            over_http = replace(WARM_UP, over_http=True)  # this client cannot call that release
            self.rounds[f"release_{WARM_UP.name}"].append(await service.play(over_http))
            ratio = self.result.figures["ram_mib"] / resident_mib(service.node)
        meaning = "the node's RAM / the last release's, after the warm-up"
        self.result.check("ram_by_release", meaning, ratio, "<=", MOST_RAM_BY_RELEASE)

    @contextmanager
    def _other_service(
        self, name: str, config: dict[str, Any], checkout: Path = ROOT
    ) -> Iterator[Service]:
        node = Node(name, self.folder / name, self.folder / f"{name}.log", 0, config, root=checkout)
        node.write_config()
        try:
            node.start()
            yield Service(node, Chats(self.histories), self.service.size)
        finally:
            node.stop()

    def _note(self, name: str, meaning: str, value: float) -> None:
        self.result.figures[name] = round(value, 1)
        self.result.notes.append(f"{value:,.0f} {meaning}")


def _share_project(first: Node, second: Node) -> None:
    """Put the own agents of two nodes into one project."""
    with BlockingClient(first.workspace) as inviter, BlockingClient(second.workspace) as joiner:
        project = inviter.project("service")
        project.agent("default")
        ticket = project.invite(listen=f"127.0.0.1:{free_port()}")
        joiner.join(ticket, name=second.name).agent("default")


def _disk_bytes(node: Node) -> int:
    """The size of the database and the indexes. The WAL does not grow with them."""
    paths = (node.workspace / "memory").rglob("*")
    return sum(x.stat().st_size for x in paths if x.is_file() and "pg_wal" not in x.parts)
