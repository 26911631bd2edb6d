"""Whether a context has the fact that a later prompt needs, in chats as people type them.

Each file `conversations/NAME.json` has invented users with dated sessions, and checks. A context is
right if it matches every pattern of a check's `must`; `stale` matches the outdated fact. Exchanges
of a public chat, which `pad` names, go between a user's own sessions.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import groupby
from pathlib import Path
from typing import Final

import msgspec

from mnemesh.client import Client
from ops.bench.port_clients import drive
from ops.bench.quality_tasks import Task
from ops.bench.result import Result
from ops.mesh.nodes import Node

BUDGET: Final = 1_000
TARGETS: Final = {
    "bundled": {"hard": 0.70, "everyday": 0.90},
    "minilm": {"hard": 0.88, "everyday": 0.95},
}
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


class People(msgspec.Struct, frozen=True):
    """The content of a file."""

    users: list[Person]


def measure(folder: Path, tasks: Sequence[Task], model: str, node: Node, result: Result) -> None:
    """Add the figures of each file in the folder's `conversations`."""
    named = {each.name: each for each in tasks}
    for file in sorted(folder.glob("conversations/*.json")):
        name, people = file.stem, msgspec.json.decode(file.read_bytes(), type=People).users
        node.api.post("/api/agents", {"name": f"chats-{name}"})
        found = drive(node.workspace, partial(_ask, people, named), f"chats-{name}")
        share, outdated = found.count("right") / len(found), found.count("outdated")
        least, most = TARGETS[model].get(name, 0.0), OUTDATED.get(name, len(found))
        result.check(f"chats_{name}", f"contexts with the fact, {model}", share, ">=", least)
        result.check(f"chats_{name}_outdated", "with only the outdated one", outdated, "<=", most)


async def _ask(people: Sequence[Person], tasks: Mapping[str, Task], client: Client) -> list[str]:
    found, now = [], datetime.now(UTC)
    for person in people:
        user = client.for_user(person.id)
        for number, chat in enumerate(_padded(person, tasks)):
            start = now - timedelta(days=chat.days_ago)
            dated = [x | {"created_at": start + at * PAUSE} for at, x in enumerate(chat.turns)]
            await user.append_turns(str(number), dated)
            await user.end_session(str(number))
        for check in (each for each in person.checks if each.must):
            context = await user.context(check.prompt, BUDGET, session="today", own_turns=False)
            has = partial(re.search, string=context.text, flags=re.IGNORECASE)
            is_right, is_stale = all(map(has, check.must)), any(map(has, check.stale))
            found.append("right" if is_right else "outdated" if is_stale else "missing")
    return found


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
    return [
        [{"role": "user", "content": asked}, {"role": "assistant", "content": answer}]
        for asked, answer in zip(texts[::2], texts[1::2], strict=False)
        if not re.search(pad.skip, f"{asked} {answer}", re.IGNORECASE)
    ][: pad.turns // 2]
