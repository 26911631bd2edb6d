"""`ops/dev bench retention`: users chat while a new TTL deletes half of all turns.

Each user has 500 turns. The rows in PostgreSQL, not the node's reports, say what is left.
"""

from __future__ import annotations

import asyncio
import statistics
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

from rich.console import Console

from mnemesh import AsyncClient, BlockingClient
from ops.bench.bench_node import on_a_node, resident_mib
from ops.bench.chat.chats import Chat, Chats, invent_histories, read_histories
from ops.bench.chat.rounds import Servers
from ops.bench.request_load import by_tasks
from ops.bench.result import Result, Timing
from ops.mesh import evidence
from ops.mesh.mesh_run import NotInTime, counter, wait_until
from ops.mesh.nodes import Node, NodeFailed

SIZE: Final = 200_000
TURNS_PER_USER: Final = 500
AGES_DAYS: Final = (100,) * 10 + (50,) + (10,) * 9
"""Sessions get these ages in turn. A TTL of 90 days deletes half, and one of 30 days 5% more."""
WAIT_S: Final = 3_600.0
THINK_S: Final = 0.2
"""A pause after each exchange, without which the new turns would outnumber the deleted ones."""
STATISTICS_S: Final = 11.0
"""An idle connection reports to PostgreSQL's statistics within ten seconds."""
HAS_DELETED: Final = "SELECT max(deleted_at) IS NOT NULL FROM memories"
LIVE_IDS: Final = "SELECT id FROM live_rows WHERE kind = 'cell' AND created_at >= $1"
ROWS_READ: Final = (
    "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_user_tables WHERE relname = 'memories'"
)


def run(console: Console, folders: Sequence[str] = (), size: int = SIZE) -> int:
    """Run the benchmark on LongMemEval in the folder, or else on generated chats."""
    if size < TURNS_PER_USER:
        raise SystemExit(f"--size must be at least {TURNS_PER_USER}")
    histories = read_histories(Path(folders[0])) if folders else invent_histories()
    users = [f"user-{number}" for number in range(size // TURNS_PER_USER)]

    def measure(node: Node, result: Result, console: Console) -> None:
        benchmark = Benchmark(node, Chats(histories), users, result)
        for title, step in (
            ("storing the turns", benchmark.store),
            ("chatting without a rule", benchmark.without_rule),
            ("chatting while the rule deletes", benchmark.delete),
            ("chatting while the deleted turns are purged", benchmark.purge),
            ("a run with nothing due", benchmark.idle_run),
            ("a crash during a deletion, and a recovery", benchmark.crash_and_recover),
        ):
            console.print(title)
            step()

    return on_a_node("retention", "no rule", size, measure, console)


@dataclass(slots=True)
class Benchmark:
    """The steps, in their order. A call that fails ends the benchmark."""

    node: Node
    chats: Chats
    users: Sequence[str]
    result: Result
    usual: Timing = field(init=False)
    usual_mib: float = field(init=False)

    def store(self) -> None:
        asyncio.run(self._store())

    async def _store(self) -> None:
        async def store_chat(numbered: tuple[int, Chat]) -> None:
            number, chat = numbered
            said_at = _days_ago(AGES_DAYS[number % len(AGES_DAYS)]).isoformat()
            messages = [each | {"created_at": said_at} for each in chat.messages]
            await client.append_turns(chat.session, messages, user_id=chat.user, only_new=True)
            await client.end_session(chat.session, user_id=chat.user)

        past = self.chats.past(self.users, TURNS_PER_USER)
        async with AsyncClient(self.node.workspace) as client:
            await by_tasks(store_chat, [*enumerate(past)], clients=8)
        await Servers.of_nodes(self.node).wait_until_quiet()

    def without_rule(self) -> None:
        end = time.monotonic() + min(len(self.users), 60)
        self.usual, _ = self._chat_until(lambda: time.monotonic() > end)
        self.usual_mib = resident_mib(self.node)
        self.result.figures["usual_mib"] = round(self.usual_mib)

    def delete(self) -> None:
        young = self._live_ids(90)
        self.result.figures["due"] = len(self._live_ids() - young)
        self._reload(conversation_ttl="90d")
        wait_until(lambda: self._value(HAS_DELETED), WAIT_S, "the first deletion")
        self._compare("deleting", lambda: self._removed("rules") > 0)
        is_exact = young <= self._live_ids() == self._live_ids(90)
        self.result.check("exact", "all due turns are deleted, and no other", is_exact, "==", True)

    def purge(self) -> None:
        self._reload(conversation_ttl="90d", soft_deleted_ttl="0s")
        wait_until(lambda: self._removed("soft_deleted"), WAIT_S, "the first purge")
        self._compare("purging", lambda: not self._value(HAS_DELETED))

    def idle_run(self) -> None:
        """Nearly all turns are older than the first rule's TTL, but that rule selects none."""
        self._reload(conversation_ttl="90d", rules=[{"tags": "routine", "ttl": "1h"}])
        self._command("retention", "run")
        asyncio.run(Servers.of_nodes(self.node).wait_until_quiet())
        time.sleep(STATISTICS_S)
        before = self._value(ROWS_READ)
        self._command("retention", "run")
        time.sleep(STATISTICS_S)
        share = (self._value(ROWS_READ) - before) / len(self._live_ids())
        self.result.aim("idle_share", "share of the rows that a full run reads", share, "<=", 0.25)

    def crash_and_recover(self) -> None:
        before = self._live_ids()
        young = self._live_ids(30)
        self._reload(conversation_ttl="30d")
        if not evidence.await_value(self.node, HAS_DELETED, [], True, WAIT_S):
            raise NotInTime("the rule has deleted nothing")
        self.node.kill()
        self.node.start()
        self.result.figures["due_after_crash"] = len(self._live_ids() - young)
        wait_until(lambda: not self._due(), WAIT_S, "the rest of the deletion")
        is_exact = self._live_ids() == young
        self.result.check("crash", "the same after kill -9 in between", is_exact, "==", True)

        self._reload(conversation_ttl="90d")
        began = time.monotonic()
        self._command("retention", "recover")
        rate = len(before - young) / (time.monotonic() - began)
        self.result.figures["recovered_per_s"] = round(rate)
        is_whole = self._live_ids() == before
        self.result.check("recovered", "a recovery brings those back", is_whole, "==", True)

    def _compare(self, name: str, is_done: Callable[[], bool]) -> None:
        timing, peak_mib = self._chat_until(is_done)
        result = self.result
        result.compare(f"exchange while {name}", 1, timing, self.usual)
        result.figures[f"{name}_s"] = round(timing.seconds)
        slowdown = statistics.median(timing.latencies) / statistics.median(self.usual.latencies)
        result.aim(f"{name}_median", "time of an exchange, by the usual", slowdown, "<=", 2.0)
        result.aim(f"{name}_rss", "peak RSS, by the usual", peak_mib / self.usual_mib, "<=", 1.2)

    def _chat_until(self, is_done: Callable[[], bool]) -> tuple[Timing, float]:
        """The times of exchanges, each a context and an append, and the node's highest RSS."""
        latencies: list[float] = []
        peak_mib = 0.0
        began = time.monotonic()
        with BlockingClient(self.node.workspace) as client:
            while not (latencies and is_done()):
                if time.monotonic() - began > WAIT_S:
                    raise NotInTime(f"retention has not finished within {WAIT_S:.0f} s")
                (chat,) = self.chats.new(self.users, 1)
                user = client.for_user(chat.user)
                for prompt, reply in zip(chat.messages[::2], chat.messages[1::2], strict=True):
                    asked = time.perf_counter()
                    user.context(prompt["content"], session=chat.session, own_turns=False)
                    user.append_turns(chat.session, [prompt, reply], only_new=True)
                    latencies.append(time.perf_counter() - asked)
                    peak_mib = max(peak_mib, resident_mib(self.node))
                    time.sleep(THINK_S)
        return Timing(tuple(latencies), time.monotonic() - began), peak_mib

    def _reload(self, **retention: object) -> None:
        self.node.write_config({"retention": retention})
        self._command("reload")

    def _command(self, *words: str) -> None:
        done = self.node.command(*words, timeout=WAIT_S)
        if done.returncode:
            raise NodeFailed(f"mnemesh {' '.join(words)}: {done.stderr}")

    def _removed(self, step: str) -> float:
        return counter(self.node.api.text("/metrics"), "mnemesh_retention_removed_total", step=step)

    def _due(self) -> int:
        rule, *_ = self.node.api.get("/api/retention")["retention"]
        return int(rule["due"])

    def _value(self, sql: str) -> int:
        return int(evidence.query(self.node, sql)[0][0])

    def _live_ids(self, max_age_days: int = 1_000) -> set[bytes]:
        return {row[0] for row in evidence.query(self.node, LIVE_IDS, _days_ago(max_age_days))}


def _days_ago(days: int) -> datetime:
    return datetime.now(UTC) - timedelta(days=days)
