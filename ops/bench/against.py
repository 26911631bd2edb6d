"""This checkout beside an earlier commit: storing, recalling, and the context for a prompt.

Both nodes run at once and take turns, each with the client of its own commit. No question is asked
twice. The conversations are the first data set with speakers in the folder of `bench quality`.
Users have either a few one-line texts, or one of those conversations as their chat.
"""

from __future__ import annotations

import tempfile
from collections.abc import Sequence
from datetime import UTC, datetime
from itertools import groupby
from pathlib import Path
from typing import Any, Final

from rich.console import Console

from ops.bench import append_cost, call_cost, laptop, quality_tasks
from ops.bench.chat.chats import invent_histories, read_histories
from ops.bench.real_corpus import RealCorpus
from ops.bench.releases import LAST_RELEASE, export
from ops.bench.result import Result
from ops.bench.sides import MOST_TIME, Comparison, Side, both_sides, wait_until_tuned
from ops.bench.text_tasks import TextTask, changed_words, docstrings, ndcg, rank_of
from ops.bench.users.population import User, questions
from ops.mesh.nodes import ROOT
from ops.tooling.corpus import real_texts

SIZE: Final = 1_784
NDCG_SLACK: Final = 0.01
BATCH: Final = 100
SINGLES: Final = 500
USERS: Final = 50
USER_SIZE: Final = 18
"""One-line texts of each user; the median among the users who ask in `bench users`."""
USER_RECALLS: Final = 200
CHATS: Final = 2
MOST_WITH_GRAPH: Final = 1.25
"""How many times as long a recall or a write may take while the HNSW graph serves."""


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
    if part == "append":
        return _append(console, folders, size)
    if part == "calls":
        return _calls(console, folders[-1] if folders else LAST_RELEASE, real_texts(texts), size)
    tasks = quality_tasks.load(Path(folders[0])) if folders else []
    talks = next((each for each in tasks if each.corpora[0].turns[0].speaker), None)
    if talks is None:
        console.print(
            "name the folder of `bench quality`, then the commit if it is not the release"
        )
        return 2
    commit = folders[1] if len(folders) > 1 else LAST_RELEASE
    result = Result("against")
    with both_sides(commit) as sides:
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


def _append(console: Console, folders: Sequence[str], appends: int) -> int:
    """Without a folder, the chats are invented."""
    histories = read_histories(Path(folders[0])) if folders else invent_histories()
    commit = folders[1] if len(folders) > 1 else LAST_RELEASE
    result = Result("against")
    with both_sides(commit) as sides:
        append_cost.measure(sides, histories, appends, result)
    result.show(console, commit)
    return 0 if result.ok else 1


def _calls(console: Console, commit: str, texts: Sequence[str], calls: int) -> int:
    result = Result("against")
    with both_sides(commit) as sides:
        call_cost.measure(sides, texts, calls, result)
    result.show(console, commit)
    return 0 if result.ok else 1


def _index(console: Console, commit: str, corpus: RealCorpus) -> int:
    """Time recalls and writes among general memories, once the node has chosen its index."""
    result = Result("against")
    with both_sides(commit) as sides:
        _add_agent(sides, "notes")
        drafts = [{"content": text} for text in corpus.texts]
        Comparison(sides, "remember_batch", 5).run("notes", _batches(drafts))
        wait_until_tuned(sides)
        hot, earlier = (side.node.api.get("/api/status")["hot"] for side in sides)
        result.figures["earlier_index"] = earlier.get("index")
        result.figures |= {"index": hot["index"], "reason": hot["index_reason"]}
        most = MOST_WITH_GRAPH if hot["index"] == "graph" else MOST_TIME
        asked = [{"q": each.text} for each in corpus.questions]
        Comparison(sides, "recall").run("notes", asked).check_time(result, "default recall", most)
        fast = [each | {"fast": True} for each in asked]
        Comparison(sides, "recall").run("notes", fast).show_time(result, "fast recall")
        written = [{"content": each.text} for each in corpus.questions[:SINGLES]]
        Comparison(sides, "remember").run("notes", written).check_time(result, "remember", most)
    result.show(console, commit)
    return 0 if result.ok else 1


def _add_agent(sides: Sequence[Side], name: str) -> None:
    for side in sides:
        side.node.api.post("/api/agents", {"name": name})


def _batches(drafts: Sequence[Any]) -> list[Sequence[Any]]:
    return [drafts[start : start + BATCH] for start in range(0, len(drafts), BATCH)]


def _notes(sides: Sequence[Side], task: TextTask, result: Result) -> None:
    _add_agent(sides, "notes")
    drafts = [{"content": text, "source_id": str(at)} for at, text in enumerate(task.texts)]
    single = Comparison(sides, "remember").run("notes", drafts[:SINGLES])
    single.check_rate(result, "store a note", 0.9)
    batched = Comparison(sides, "remember_batch", 1).run("notes", _batches(drafts[SINGLES:]))
    batched.check_rate(result, "store notes in batches", 0.9)
    for each in (task, changed_words(task.texts)):
        asked = Comparison(sides, "recall").run("notes", [{"q": text} for _, text in each.asked])
        asked.check_time(result, f"recall {each.name}")
        own, other = (
            ndcg([rank_of(x[0], [*map(int, y)]) for x, y in zip(each.asked, found, strict=True)])
            for found in asked.answers
        )
        name = f"{each.name.replace(' ', '_')}_ndcg"
        least = round(other - NDCG_SLACK, 3)
        result.check(name, f"nDCG@10; the earlier commit has {other:.3f}", own, ">=", least)
    calls = [{"q": text, "fast": True} for _, text in task.asked]
    Comparison(sides, "recall").run("notes", calls).check_rate(result, "fast recall", 0.95)


def _conversations(sides: Sequence[Side], talks: quality_tasks.Task, result: Result) -> None:
    stored, asked = Comparison(sides, "remember_batch", 1), Comparison(sides, "recall")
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
    Comparison(sides, "remember_batch").run("users", stored)
    asked = [{"q": text, "user": each.id} for each, text in questions(users, corpus, USER_RECALLS)]
    Comparison(sides, "recall").run("users", asked).check_time(result, "user recall")
    calls = [each | {"session": "now"} for each in asked]
    Comparison(sides, "context").run("users", calls).check_time(result, "user context")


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
    Comparison(sides, "append_turns").run("chats", stored)
    Comparison(sides, "recall").run("chats", asked[::2]).check_time(result, "chat recall")
    calls = [each | {"session": "now"} for each in asked[1::2]]
    Comparison(sides, "context").run("chats", calls).check_time(result, "chat context")


def _message(turn: quality_tasks.Turn, user: str | None) -> dict[str, Any]:
    said_at = turn.time and datetime.fromtimestamp(turn.time, UTC).isoformat()
    role = "user" if turn.speaker == user else "assistant"
    return {"role": role, "content": turn.text, "created_at": said_at}
