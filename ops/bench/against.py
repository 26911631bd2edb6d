"""This checkout beside an earlier commit: storing, recalling, and the context for a prompt.

Both nodes run at once and take turns, each with the client of its own commit. No question is asked
twice. The conversations are the first data set with speakers in the folder of `bench quality`.
Users have either a few one-line texts, or one of those conversations as their chat.
"""

from __future__ import annotations

import json
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from itertools import groupby
from pathlib import Path
from typing import Any, Final

from rich.console import Console

from ops.bench import laptop, quality_tasks
from ops.bench.bench_node import NEW_SEARCH, cpu_s, has_chosen_index
from ops.bench.real_corpus import RealCorpus
from ops.bench.releases import LAST_RELEASE, export
from ops.bench.result import Result, Timing, Turns
from ops.bench.text_tasks import TextTask, changed_words, docstrings, ndcg, rank_of
from ops.bench.users.population import User, questions
from ops.mesh.nodes import ROOT, Node
from ops.tooling.corpus import real_texts

SIZE: Final = 1_784
MOST_TIME: Final = 1.1
"""How many times as long as the earlier commit's a recall or a context may take."""
NDCG_SLACK: Final = 0.01
ROUND: Final = 25
"""Calls of one side before the other has its turn."""
BATCH: Final = 100
SINGLES: Final = 500
USERS: Final = 50
USER_SIZE: Final = 18
"""One-line texts of each user; the median among the users who ask in `bench users`."""
USER_RECALLS: Final = 200
CHATS: Final = 2
MOST_WITH_GRAPH: Final = 1.25
"""How many times as long a recall or a write may take while the HNSW graph serves."""
SETTLE_S: Final = 600.0


class Side:
    """A node and a client process of one checkout."""

    def __init__(self, node: Node, client: subprocess.Popen[str]) -> None:
        self.node, self._client = node, client

    def call(self, agent: str, method: str, calls: Sequence[Any]) -> tuple[Timing, list[list[str]]]:
        """The times of the calls, and the source ids of their hits."""
        assert self._client.stdin is not None
        assert self._client.stdout is not None
        print(json.dumps([agent, method, calls]), file=self._client.stdin, flush=True)
        seconds, answers = json.loads(self._client.stdout.readline())
        per = len(calls[0]) if isinstance(calls[0], list) else 1
        return Timing(tuple(seconds), sum(seconds), per), answers


def run(
    console: Console,
    size: int = SIZE,
    folders: Sequence[str] = (),
    texts: Path | None = None,
    part: str | None = None,
) -> int:
    """Run the benchmark; `folders` are the data's folder and, optionally, the commit."""
    if part == "laptop":
        return _laptop(console, [each for each in folders if not Path(each).is_dir()], size / SIZE)
    if part == "index":
        return _index(console, folders[-1] if folders else LAST_RELEASE, RealCorpus(size, texts))
    tasks = quality_tasks.load(Path(folders[0])) if folders else []
    talks = next((each for each in tasks if each.corpora[0].turns[0].speaker), None)
    if talks is None:
        console.print(
            "name the folder of `bench quality`, then the commit if it is not the release"
        )
        return 2
    commit = folders[1] if len(folders) > 1 else LAST_RELEASE
    result = Result("against")
    with _both_sides(commit) as sides:
        if part != "users":
            _notes(sides, docstrings(size), result)
            _conversations(sides, talks, result)
        _users(sides, real_texts(texts), result)
        _chats(sides, talks, result)
    result.show(console, commit)
    return 0 if result.ok else 1


def _laptop(console: Console, commits: Sequence[str], share: float) -> int:
    """The part that needs no data: the start, idling and the prompt hook."""
    result, commit = Result("against"), commits[0] if commits else LAST_RELEASE
    with tempfile.TemporaryDirectory(prefix="mnb-") as scratch:
        root = Path(scratch)
        root.chmod(0o755)
        laptop.measure(result, root, [ROOT, export(commit, root / "earlier")], share)
    result.show(console, commit)
    return 0


def _index(console: Console, commit: str, corpus: RealCorpus) -> int:
    """Time recalls and writes among general memories, once the node has chosen its index."""
    result = Result("against")
    with _both_sides(commit) as sides:
        _add_agent(sides, "notes")
        drafts = [{"content": text} for text in corpus.texts]
        _Comparison(sides, "remember_batch", 5).run("notes", _batches(drafts))
        _wait_until_tuned(sides)
        hot, earlier = (side.node.api.get("/api/status")["hot"] for side in sides)
        result.figures["earlier_index"] = earlier.get("index")
        result.figures |= {"index": hot["index"], "reason": hot["index_reason"]}
        most = MOST_WITH_GRAPH if hot["index"] == "graph" else MOST_TIME
        asked = [{"q": each.text} for each in corpus.questions]
        _Comparison(sides, "recall").run("notes", asked).check_time(result, "default recall", most)
        fast = [each | {"fast": True} for each in asked]
        _Comparison(sides, "recall").run("notes", fast).show_time(result, "fast recall")
        written = [{"content": each.text} for each in corpus.questions[:SINGLES]]
        _Comparison(sides, "remember").run("notes", written).check_time(result, "remember", most)
    result.show(console, commit)
    return 0 if result.ok else 1


def _wait_until_tuned(sides: Sequence[Side]) -> None:
    """Wait until both nodes have run their trial, if they have one, and are loaded and idle."""
    deadline = time.monotonic() + SETTLE_S
    while time.monotonic() < deadline:
        before = sum(cpu_s(side.node) for side in sides)
        time.sleep(5)
        is_idle = sum(cpu_s(side.node) for side in sides) - before < 0.25
        statuses = [side.node.api.get("/api/status") for side in sides]
        with_trial = [each for each in statuses if "index_reason" in each["hot"]]
        is_loaded = not any(each["cold"] for each in statuses)
        if is_idle and is_loaded and all(map(has_chosen_index, with_trial)):
            return
    raise SystemExit(f"the nodes were still busy after {SETTLE_S:.0f} seconds")


@contextmanager
def _both_sides(commit: str) -> Iterator[list[Side]]:
    """This checkout's side, and that of the commit."""
    with tempfile.TemporaryDirectory(prefix="mnb-") as scratch:
        root = Path(scratch)
        root.chmod(0o755)
        earlier = export(commit, root / "earlier")
        with _side(root / "A", ROOT) as own, _side(root / "B", earlier) as other:
            yield [own, other]


@contextmanager
def _side(workspace: Path, checkout: Path) -> Iterator[Side]:
    config: dict[str, Any] = {"network": {"port": 0}}
    if NEW_SEARCH["index"] in (checkout / "ops/agent.example.yaml").read_text("utf-8"):  # from 0.6
        config["search"] = NEW_SEARCH
    node = Node(workspace.name, workspace, workspace.with_suffix(".log"), 0, config, root=checkout)
    node.write_config()
    command = [
        sys.executable,
        "-P",
        str(Path(__file__).with_name("timed_client.py")),
        str(workspace),
    ]
    try:
        node.start()
        with subprocess.Popen(
            command,
            env=node.environment(),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        ) as client:
            yield Side(node, client)
        node.stop()
    finally:
        node.kill()


class _Comparison:
    """The timings of both sides for one kind of call."""

    def __init__(self, sides: Sequence[Side], method: str, size: int = ROUND) -> None:
        self._sides, self._method, self._size = sides, method, size
        self._turns = [Turns(), Turns()]
        self.answers: list[list[list[str]]] = [[], []]

    def run(self, agent: str, calls: Sequence[Any]) -> _Comparison:
        for start in range(0, len(calls), self._size):
            for at in (0, 1) if len(self._turns[0].timings) % 2 else (1, 0):
                part = calls[start : start + self._size]
                timing, answers = self._sides[at].call(agent, self._method, part)
                self._turns[at].timings.append(timing)
                self.answers[at] += answers
        return self

    def show_time(self, result: Result, name: str) -> float:
        """Add the times to the table; returns the median time by the earlier commit's."""
        own, other = (each.whole for each in self._turns)
        result.compare(name, 1, own, other)
        return statistics.median(own.latencies) / statistics.median(other.latencies)

    def check_time(self, result: Result, name: str, most: float = MOST_TIME) -> None:
        ratio = self.show_time(result, name)
        result.check(
            name.replace(" ", "_"), "median time by the earlier commit's", ratio, "<=", most
        )

    def check_rate(self, result: Result, name: str, least: float) -> None:
        own, other = self._turns
        result.compare(name, 1, own.whole, other.whole)
        what = "rate by the earlier commit's, median of turns"
        result.check(name.replace(" ", "_"), what, own.by(other), ">=", least)


def _add_agent(sides: Sequence[Side], name: str) -> None:
    for side in sides:
        side.node.api.post("/api/agents", {"name": name})


def _batches(drafts: Sequence[Any]) -> list[Sequence[Any]]:
    return [drafts[start : start + BATCH] for start in range(0, len(drafts), BATCH)]


def _notes(sides: Sequence[Side], task: TextTask, result: Result) -> None:
    _add_agent(sides, "notes")
    drafts = [{"content": text, "source_id": str(at)} for at, text in enumerate(task.texts)]
    single = _Comparison(sides, "remember").run("notes", drafts[:SINGLES])
    single.check_rate(result, "store a note", 0.9)
    batched = _Comparison(sides, "remember_batch", 1).run("notes", _batches(drafts[SINGLES:]))
    batched.check_rate(result, "store notes in batches", 0.9)
    for each in (task, changed_words(task.texts)):
        asked = _Comparison(sides, "recall").run("notes", [{"q": text} for _, text in each.asked])
        asked.check_time(result, f"recall {each.name}")
        own, other = (
            ndcg([rank_of(x[0], [*map(int, y)]) for x, y in zip(each.asked, found, strict=True)])
            for found in asked.answers
        )
        name = f"{each.name.replace(' ', '_')}_ndcg"
        least = round(other - NDCG_SLACK, 3)
        result.check(name, f"nDCG@10; the earlier commit has {other:.3f}", own, ">=", least)
    calls = [{"q": text, "fast": True} for _, text in task.asked]
    _Comparison(sides, "recall").run("notes", calls).check_rate(result, "fast recall", 0.95)


def _conversations(sides: Sequence[Side], talks: quality_tasks.Task, result: Result) -> None:
    stored, asked = _Comparison(sides, "remember_batch", 1), _Comparison(sides, "recall")
    for number, corpus in enumerate(talks.corpora):
        _add_agent(sides, f"talks-{number}")
        drafts = [
            {"content": x.text, "who": x.speaker, "time": x.time}
            | {"sequence": str(x.session), "position": position}
            for x, position in zip(corpus.turns, corpus.positions(), strict=True)
        ]
        stored.run(f"talks-{number}", _batches(drafts))
    for number, corpus in enumerate(talks.corpora):
        asked.run(f"talks-{number}", [{"q": each.q} for each in corpus.questions])
    stored.check_rate(result, "store turns in batches", 0.9)
    asked.check_time(result, "recall turns")


def _users(sides: Sequence[Side], corpus: Sequence[str], result: Result) -> None:
    _add_agent(sides, "users")
    users = [User(f"user-{n}", n * USER_SIZE, USER_SIZE) for n in range(USERS)]
    stored = [{"drafts": each.texts(corpus), "user": each.id} for each in users]
    _Comparison(sides, "remember_batch").run("users", stored)
    asked = [{"q": text, "user": each.id} for each, text in questions(users, corpus, USER_RECALLS)]
    _Comparison(sides, "recall").run("users", asked).check_time(result, "user recall")
    calls = [each | {"session": "now"} for each in asked]
    _Comparison(sides, "context").run("users", calls).check_time(result, "user context")


def _chats(sides: Sequence[Side], talks: quality_tasks.Task, result: Result) -> None:
    """The first speaker of each conversation is the user, and the other one the assistant."""
    _add_agent(sides, "chats")
    stored, asked = [], []
    for number, corpus in enumerate(talks.corpora[:CHATS]):
        user = {"user": f"user-{number}"}
        for session, turns in groupby(corpus.turns, lambda each: each.session):
            messages = [_message(each, corpus.turns[0].speaker) for each in turns]
            stored.append({"session": str(session), "messages": messages} | user)
        asked += [{"q": each.q} | user for each in corpus.questions]
    _Comparison(sides, "append_turns").run("chats", stored)
    _Comparison(sides, "recall").run("chats", asked[::2]).check_time(result, "chat recall")
    calls = [each | {"session": "now"} for each in asked[1::2]]
    _Comparison(sides, "context").run("chats", calls).check_time(result, "chat context")


def _message(turn: quality_tasks.Turn, user: str | None) -> dict[str, Any]:
    said_at = turn.time and datetime.fromtimestamp(turn.time, UTC).isoformat()
    role = "user" if turn.speaker == user else "assistant"
    return {"role": role, "content": turn.text, "created_at": said_at}
