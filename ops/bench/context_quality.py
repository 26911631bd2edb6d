"""What reaches the model: contexts with default options, on the data of the quality benchmark."""

from __future__ import annotations

import re
import statistics
from collections import defaultdict
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Final

from msgspec.structs import replace
from rich.console import Console

from mnemesh.client import Client
from mnemesh.types import PromptContext
from ops.bench.port_clients import drive
from ops.bench.quality_tasks import Asked, Corpus, Task, Turn
from ops.bench.result import Result
from ops.mesh.nodes import Node

BUDGET: Final = 1_000
EVIDENCE: Final = {("locomo", 1_000): 0.82, ("longmemeval", 1_000): 0.85, ("locomo", 2_000): 0.88}
"""The share of the evidence that a context of so many tokens must contain."""
CONVERSATIONS: Final = ("locomo", "longmemeval", "realtalk")
STATED: Final = 0.85
"""The share of preferences, and of instructions, that contexts must contain."""
OUTDATED: Final = {"updates": 0.03, "beam": 0.154}
"""The share of contexts that may have an outdated statement alone. For `beam`, that of 0.4."""
GENERAL: Final = 200
"""General paragraphs beside the users' histories."""
UNRELATED: Final = Path(__file__).with_name("unrelated_prompts.txt")
USERS_AGENT: Final = "context-users"


def measure(tasks: Sequence[Task], node: Node, result: Result, console: Console) -> None:
    """Add the figures of contexts. Each corpus is stored for the agent `TASK-NUMBER`."""
    console.print("contexts ...")
    named = {each.name: each for each in tasks}
    for name in (each for each in CONVERSATIONS if each in named):
        for budget in (BUDGET, 2 * BUDGET, 4 * BUDGET):
            figure, share = f"context_{budget}_{name}", evidence_in(node, named[name], budget)
            result.figures[figure] = round(share, 4)
            if least := EVIDENCE.get((name, budget)):
                result.check(figure, f"evidence in {budget:,} tokens", share, ">=", least)
    for task, limit in OUTDATED.items():
        if task in named:
            share = outdated_alone(node, named[task])
            result.check(f"outdated_{task}", "an old fact without the new", share, "<=", limit)
    if named.keys() >= {"beam", "prefs", "hotpot"}:
        histories = [*_histories(named["beam"], named["prefs"])]
        store_users(node, histories, named["hotpot"])
        shares, tokens = ask_users(node, histories)
        for kind, share in shares.items():
            result.check(f"stated_{kind}", f"{kind} in the context", share, ">=", STATED)
        result.check(
            "unrelated_tokens", "general memories for an unrelated prompt", tokens, "<=", BUDGET / 2
        )


async def _context(client: Client, asked: Asked, budget: int = BUDGET) -> PromptContext:
    found = await client.context(asked.q, budget, now=_time(asked.now))
    if found.degraded or found.tokens > budget:
        raise TimeoutError(f"a context of {found.tokens} tokens: {found.degraded}")
    return found


def evidence_in(node: Node, task: Task, budget: int) -> float:
    """The mean share of a question's evidence that its context has: whole, and under its date."""

    async def answers(corpus: Corpus, client: Client) -> list[float]:
        turns, shares = {turn.id: turn for turn in corpus.turns}, []
        for asked in corpus.questions:
            text = (await _context(client, asked, budget)).text
            has = [each in turns and _is_in(turns[each], text) for each in {*asked.evidence}]
            shares.append(statistics.fmean(has))
        return shares

    return statistics.fmean(
        share
        for number, corpus in enumerate(task.corpora)
        for share in drive(node.workspace, partial(answers, corpus), f"{task.name}-{number}")
    )


def _is_in(turn: Turn, context: str) -> bool:
    said = _time(turn.time)
    day = "" if said is None else f"{said.date()}:"
    line = _plain(f"- {turn.speaker or turn.role}: {turn.text}")
    blocks = re.split(r"\n(?=\d{4}-\d\d-\d\d:\n)", context)
    return any(each.startswith(day) and line in _plain(each) for each in blocks)


def outdated_alone(node: Node, task: Task) -> float:
    """The share of contexts that have an old text whole, but not the one that changes it."""

    async def answers(corpus: Corpus, client: Client) -> list[bool]:
        found = []
        for asked, old, new in _changes(corpus):
            text = _plain((await _context(client, asked)).text)
            found.append(_plain(old.text) in text and all(_plain(x.text) not in text for x in new))
        return found

    return statistics.fmean(
        each
        for number, corpus in enumerate(task.corpora)
        for each in drive(node.workspace, partial(answers, corpus), f"{task.name}-{number}")
    )


def _changes(corpus: Corpus) -> Iterator[tuple[Asked, Turn, list[Turn]]]:
    """Questions about a fact that changed, with its old and new text.

    In `updates` the new text's id is that of the old one with an `n`. In `beam` the old one is the
    first of a question's evidence, and the others have the new value.
    """
    turns = {turn.id: turn for turn in corpus.turns}
    for asked in corpus.questions:
        if asked.kind == "changed":
            yield asked, turns[asked.evidence[0].removesuffix("n")], [turns[asked.evidence[0]]]
        elif asked.kind == "knowledge_update" and len({*asked.evidence}) > 1:
            evidence = [turn for turn in corpus.turns if turn.id in asked.evidence]
            yield asked, evidence[0], evidence[1:]


def _histories(chats: Task, preferences: Task) -> Iterator[Corpus]:
    """Each chat with stated preferences in between; the evidence is the statement's text."""
    for chat, notes in zip(chats.corpora, preferences.corpora, strict=False):
        texts = {turn.id: turn.text for turn in notes.turns}
        asked = [
            Asked(each.q, (texts[each.evidence[0]],), kind="preferences")
            for each in notes.questions
        ]
        turns = list(chat.turns)
        starts = [at for at, turn in enumerate(turns) if turn.role == "user"]
        for at, one in reversed([*zip(starts[:: len(starts) // len(asked)], asked, strict=False)]):
            answer = replace(turns[at], role="assistant", text="Noted.")
            turns[at:at] = [replace(turns[at], text=one.evidence[0]), answer]
        texts = {turn.id: turn.text for turn in chat.turns}
        asked += [
            Asked(each.q, (min((texts[x] for x in each.evidence), key=len),), kind="instructions")
            for each in chat.questions
            if each.kind == "instruction_following"
        ]
        yield Corpus(tuple(turns), tuple(asked))


def store_users(node: Node, histories: Sequence[Corpus], general: Task) -> None:
    """Store each history for an end user of one agent, which also has general paragraphs."""

    async def store(client: Client) -> None:
        paragraphs = [turn.text for corpus in general.corpora for turn in corpus.turns]
        await client.remember_batch(paragraphs[:GENERAL])
        for number, history in enumerate(histories):
            user, sessions = client.for_user(f"user-{number}"), defaultdict(list)
            for turn in history.turns:
                said = {"role": turn.role, "content": turn.text, "created_at": _time(turn.time)}
                sessions[str(turn.session)].append(said)
            for key, messages in sessions.items():
                await user.append_turns(key, messages)
                await user.end_session(key)

    node.api.post("/api/agents", {"name": USERS_AGENT})
    drive(node.workspace, store, USERS_AGENT)


def ask_users(node: Node, histories: Sequence[Corpus]) -> tuple[dict[str, float], float]:
    """By kind, the share of contexts with the statement; and the median tokens for no such need."""
    found: dict[str, list[bool]] = defaultdict(list)
    tokens: list[int] = []
    unrelated = UNRELATED.read_text(encoding="utf-8").splitlines()

    async def ask(client: Client) -> None:
        for number, history in enumerate(histories):
            user = client.for_user(f"user-{number}")
            for asked in history.questions:
                text = _plain((await _context(user, asked)).text)
                found[asked.kind].append(_plain(asked.evidence[0]).rstrip(".") in text)
        stranger = client.for_user("stranger")  # who gets only the general memories
        tokens.extend([(await _context(stranger, Asked(each, ()))).tokens for each in unrelated])

    drive(node.workspace, ask, USERS_AGENT)
    return {kind: statistics.fmean(each) for kind, each in found.items()}, statistics.median(tokens)


def _plain(text: str) -> str:
    return " ".join(text.split())


def _time(seconds: float | None) -> datetime | None:
    return None if seconds is None else datetime.fromtimestamp(seconds, UTC)
