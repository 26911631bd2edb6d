"""Public retrieval data sets, and tasks derived from them.

A file `NAME.json.gz` has a list of corpora: `{name, turns: [{id, text, session?, speaker? or role?,
time?}], questions: [{q, evidence: [turn ids], now?}]}`, with times in Unix seconds.
"""

from __future__ import annotations

import gzip
import importlib
import math
import random
import sys
from collections import Counter
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace
from Stemmer import Stemmer

from ops.bench import coding_logs, team_knowledge

TOP: Final = 10
CODES: Final = 30
"""Identifiers and rare names that are added to one conversation."""


class Turn(msgspec.Struct, frozen=True):
    """A message, or a note if it has no session."""

    id: str
    text: str
    session: int | str | None = None
    speaker: str | None = None
    role: str | None = None
    time: float | None = None


class Asked(msgspec.Struct, frozen=True):
    """A question with the ids of the turns that answer it."""

    q: str
    evidence: tuple[str, ...]
    now: float | None = None
    kind: str = ""


class Corpus(msgspec.Struct, frozen=True):
    """The memories of one agent, and questions about them."""

    turns: tuple[Turn, ...]
    questions: tuple[Asked, ...]
    name: str = ""

    def positions(self) -> list[int | None]:
        """The position of each turn in its session."""
        counts: Counter[int | str] = Counter()
        found: list[int | None] = []
        for turn in self.turns:
            found.append(None if turn.session is None else counts[turn.session])
            if turn.session is not None:
                counts[turn.session] += 1
        return found


Measure = Callable[[Sequence[str], Asked], float]


class Task(msgspec.Struct, frozen=True):
    """Corpora, and how an answer is judged."""

    name: str
    corpora: Sequence[Corpus]
    measure: Measure


def recall_at_10(hits: Sequence[str], asked: Asked) -> float:
    """The share of the evidence among the first ten hits."""
    return len({*hits[:TOP]} & {*asked.evidence}) / len({*asked.evidence})


def recall_at_5(hits: Sequence[str], asked: Asked) -> float:
    """The share of the evidence among the first five hits."""
    return recall_at_10(hits[:5], asked)


def ndcg_at_10(hits: Sequence[str], asked: Asked) -> float:
    """nDCG with binary relevance."""
    gains = [1 / math.log2(rank + 2) for rank in range(TOP)]
    found = sum(gain for gain, hit in zip(gains, hits, strict=False) if hit in asked.evidence)
    return found / sum(gains[: len({*asked.evidence})])


def first_hit(hits: Sequence[str], asked: Asked) -> float:
    """1 if the first hit is evidence."""
    return float(bool(hits) and hits[0] in asked.evidence)


MEASURES: Final = {
    "prefs": recall_at_5,
    "hotpot": recall_at_5,
    "xquad": recall_at_5,
    "updates": first_hit,
}


def read_corpora(file: Path) -> list[Corpus]:
    """The corpora of one data set."""
    return msgspec.json.decode(gzip.decompress(file.read_bytes()), type=list[Corpus])


def load(folder: Path) -> list[Task]:
    """A task for each file, judged as MEASURES says, else by R@10 with sessions or by nDCG@10."""
    tasks = []
    of_other_parts = {*folder.glob(team_knowledge.FILES), folder / coding_logs.FILE}
    for file in sorted({*folder.glob("*.json.gz")} - of_other_parts):
        try:
            corpora = read_corpora(file)
        except msgspec.ValidationError as error:
            print(f"{file.name} is left out, as it is no list of corpora: {error}", file=sys.stderr)
            continue
        has_sessions = corpora[0].turns[0].session is not None
        name = file.name.removesuffix(".json.gz")
        usual = recall_at_10 if has_sessions else ndcg_at_10
        tasks.append(Task(name, corpora, MEASURES.get(name, usual)))
    return tasks


def mixed(talks: Task) -> Task:
    """Conversations of which every other session is stored as notes: "Ann: I moved"."""

    def half(corpus: Corpus) -> Corpus:
        noted = [*dict.fromkeys(turn.session for turn in corpus.turns)][::2]
        turns = [_as_note(turn) if turn.session in noted else turn for turn in corpus.turns]
        return replace(corpus, turns=tuple(turns))

    return Task("mixed", [half(each) for each in talks.corpora], recall_at_10)


def identifiers(talks: Task) -> Task:
    """A conversation with look-alike codes and rare names added, as turns and as notes."""
    rng, corpus = random.Random(0), talks.corpora[0]
    turns, questions = list(corpus.turns), []
    for number, at in enumerate(rng.sample(range(len(turns)), CODES)):
        syllables = rng.sample(["zor", "vek", "ish", "mbu", "kwa", "tly", "dra", "oln"], 3)
        key, said, asked = (
            (f"ZX-{4400 + number}", "The ticket is {}.", "What do we know about ticket {}?"),
            (f"load_batch_{number}", "It fails in {}.", "Where does {} fail?"),
            ("".join(syllables).title() + "ov" * (number % 2), "{} agrees.", "Who is {}?"),
        )[number % 3]
        turns[at] = replace(turns[at], text=f"{turns[at].text} {said.format(key)}")
        questions += [Asked(each, (turns[at].id,)) for each in (key, asked.format(key))]
    forms = tuple(turns), tuple(map(_as_note, turns))
    return Task("identifiers", [Corpus(each, tuple(questions)) for each in forms], first_hit)


def _as_note(turn: Turn) -> Turn:
    return Turn(turn.id, f"{turn.speaker or turn.role}: {turn.text}", time=turn.time)


def bm25(texts: Sequence[str], questions: Sequence[str], top: int = TOP) -> list[list[int]]:
    """The best `top` texts for each question by bm25s, with English stems and no stop words."""
    bm25s = importlib.import_module("bm25s")  # installed only in the benchmark environment

    def terms(given: Sequence[str]) -> object:
        return bm25s.tokenize(
            list(given), stopwords="en", stemmer=Stemmer("english"), show_progress=False
        )

    index = bm25s.BM25()
    index.index(terms(texts), show_progress=False)
    places, _ = index.retrieve(terms(questions), k=min(top, len(texts)), show_progress=False)
    found: list[list[int]] = places.tolist()
    return found
