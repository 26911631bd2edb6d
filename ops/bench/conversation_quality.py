"""Whether a context has the fact that a later prompt needs, in chats as people type them.

The files `conversations/NAME.json` and `long-chats.json` have invented users with dated sessions,
and checks. A context is right if it matches every pattern of a check's `must`; `stale` matches the
outdated fact. Exchanges of a public chat, which `pad` names, go between a user's own sessions.
"""

from __future__ import annotations

import importlib
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import groupby
from pathlib import Path
from typing import Final

import msgspec

from mnemesh.client import Client
from node.contexts.packing import DATE_TOKENS
from node.contexts.tokens import count_tokens
from ops.bench.port_clients import drive
from ops.bench.quality_tasks import Task
from ops.bench.result import Result
from ops.mesh.nodes import Node
from storage.text.terms import text_terms

BUDGETS: Final = (1_000, 2_000)
TARGETS: Final = {
    "bundled": {"hard": 0.83, "everyday": 0.89, "long-chats": 0.70},
    "minilm": {"hard": 0.90, "everyday": 0.97, "long-chats": 0.80},
}
"""For the first of the budgets."""
FRAME_TOKENS: Final = 48
"""What the opening, heading and closing of a context take."""
OUTDATED: Final = {"hard": 4, "everyday": 3}
"""Contexts that may have only the outdated fact; release 0.4 had so many."""
PAD_CHARACTERS: Final = 1_500
PAD_EXCHANGES: Final = 8
"""In one session of padding."""
PAUSE: Final = timedelta(seconds=40)

Message = dict[str, str]


class Padding(msgspec.Struct, frozen=True):
    """So many `turns` of a corpus, without the exchanges that match `skip`."""

    file: str
    corpus: str
    turns: int
    skip: str


class Chat(msgspec.Struct, frozen=True):
    """One session."""

    days_ago: float
    turns: list[Message]


class Check(msgspec.Struct, frozen=True):
    """A later prompt, and patterns for its context."""

    prompt: str
    must: list[str]
    stale: list[str] = []


class Person(msgspec.Struct, frozen=True):
    """An invented user."""

    id: str
    pad: Padding | None
    sessions: list[Chat]
    checks: list[Check]
    pad_own_language: str | None = None
    """A corpus of `xquad`, so that the language alone does not tell the user from the padding."""


class People(msgspec.Struct, frozen=True):
    """The content of a file."""

    users: list[Person]


def measure(folder: Path, tasks: Sequence[Task], model: str, node: Node, result: Result) -> None:
    """Add the figures of each file of chats in the folder."""
    named = {each.name: each for each in tasks}
    for file in (*sorted(folder.glob("conversations/*.json")), *folder.glob("long-chats.json")):
        name = file.stem
        people = msgspec.json.decode(file.read_bytes(), type=People).users
        node.api.post("/api/agents", {"name": f"chats-{name}"})
        drive(node.workspace, partial(_store, people, named), f"chats-{name}")
        for budget in BUDGETS:
            found = drive(node.workspace, partial(_ask, people, budget), f"chats-{name}")
            baseline = [each for person in people for each in _by_bm25(person, named, budget)]
            result.figures[f"chats_{name}_{budget}"] = _share(found)
            result.figures[f"chats_{name}_{budget}_bm25"] = _share(baseline)
            if budget == BUDGETS[0]:
                _check(name, model, found, result)


def _check(name: str, model: str, found: Sequence[str], result: Result) -> None:
    least = TARGETS[model].get(name, 0.0)
    result.check(f"chats_{name}", f"contexts with the fact, {model}", _share(found), ">=", least)
    outdated = found.count("outdated")
    most = OUTDATED.get(name, len(found))
    result.check(f"chats_{name}_outdated", "with only the outdated one", outdated, "<=", most)


def _share(found: Sequence[str]) -> float:
    return round(found.count("right") / len(found), 4)


def _judge(check: Check, context: str) -> str:
    has = partial(re.search, string=context, flags=re.IGNORECASE)
    if all(map(has, check.must)):
        return "right"
    return "outdated" if any(map(has, check.stale)) else "missing"


async def _store(people: Sequence[Person], tasks: Mapping[str, Task], client: Client) -> None:
    now = datetime.now(UTC)
    for person in people:
        user = client.for_user(person.id)
        for number, chat in enumerate(_history(person, tasks)):
            start = now - timedelta(days=chat.days_ago)
            dated = [x | {"created_at": start + at * PAUSE} for at, x in enumerate(chat.turns)]
            await user.append_turns(str(number), dated)
            await user.end_session(str(number))


async def _ask(people: Sequence[Person], budget: int, client: Client) -> list[str]:
    found = []
    for person in people:
        user = client.for_user(person.id)
        for check in (each for each in person.checks if each.must):
            context = await user.context(check.prompt, budget, session="today", own_turns=False)
            found.append(_judge(check, context.text))
    return found


def _by_bm25(person: Person, tasks: Mapping[str, Task], budget: int) -> Iterator[str]:
    """Judge contexts of the best whole turns that fit, with the node's terms and token count."""
    turns = [(int(chat.days_ago), x) for chat in _history(person, tasks) for x in chat.turns][::-1]
    lines = [f"- {turn['role']}: {turn['content']}" for _, turn in turns]
    index = importlib.import_module("bm25s").BM25()  # installed only for benchmarks
    index.index([_terms(turn["content"]) for _, turn in turns], show_progress=False)
    for check in (each for each in person.checks if each.must):
        room = budget - FRAME_TOKENS
        days = set()
        taken = []
        for at in (-index.get_scores(_terms(check.prompt))).argsort(kind="stable"):
            day = turns[at][0]
            tokens = count_tokens(lines[at]) + 1 + (0 if day in days else DATE_TOKENS)
            if tokens <= room:
                room -= tokens
                days.add(day)
                taken.append(lines[at])
        yield _judge(check, "\n".join(taken))


def _terms(text: str) -> list[str]:
    return [*text_terms(text).weights.elements()]


def _history(person: Person, tasks: Mapping[str, Task]) -> list[Chat]:
    """All sessions with their padding, the oldest first."""
    chats = [*_padded(person, tasks), *_in_own_language(person, tasks)]
    return sorted(chats, key=lambda each: -each.days_ago)


def _in_own_language(person: Person, tasks: Mapping[str, Task]) -> Iterator[Chat]:
    """A question and its paragraph on every other day, until ten days ago."""
    if person.pad_own_language is None or person.pad is None:
        return
    (corpus,) = (each for each in tasks["xquad"].corpora if each.name == person.pad_own_language)
    paragraphs = {turn.id: turn.text for turn in corpus.turns}
    pairs = [(each.q, paragraphs[each.evidence[0]]) for each in corpus.questions]
    for number, exchange in enumerate(_without_skipped(pairs, person.pad)):
        yield Chat(9.5 + 2 * number, exchange)


def _padded(person: Person, tasks: Mapping[str, Task]) -> Iterator[Chat]:
    """The person's sessions, each followed by an equal share of the padding."""
    exchanges = _exchanges(person.pad, tasks[person.pad.file]) if person.pad else []
    share = -(-len(exchanges) // len(person.sessions))
    ends = [*(each.days_ago for each in person.sessions[1:]), 0.0]
    for number, (chat, end) in enumerate(zip(person.sessions, ends, strict=True)):
        yield chat
        own = exchanges[number * share : (number + 1) * share]
        groups = [own[at : at + PAD_EXCHANGES] for at in range(0, len(own), PAD_EXCHANGES)]
        step = (chat.days_ago - end) / (len(groups) + 1)
        for count, group in enumerate(groups, 1):
            yield Chat(chat.days_ago - count * step, [x for each in group for x in each])


def _exchanges(pad: Padding, task: Task) -> list[list[Message]]:
    (corpus,) = (each for each in task.corpora if each.name == pad.corpus)
    runs = groupby(corpus.turns, lambda turn: turn.role or turn.speaker)
    texts = [" ".join(turn.text for turn in run)[:PAD_CHARACTERS] for _, run in runs]
    return _without_skipped(zip(texts[::2], texts[1::2], strict=False), pad)[: pad.turns // 2]


def _without_skipped(pairs: Iterable[tuple[str, str]], pad: Padding) -> list[list[Message]]:
    return [
        [{"role": "user", "content": asked}, {"role": "assistant", "content": answer}]
        for asked, answer in pairs
        if not re.search(pad.skip, f"{asked} {answer}", re.IGNORECASE)
    ]
