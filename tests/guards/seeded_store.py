"""The memories and queries of `test_answers.py`: the model-written set, and many from templates.

All have fixed times. The generated ones do not depend on the model-written set, which may grow.
"""

from __future__ import annotations

import json
import random
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any

from mnemesh.client import MemoryDraft
from tests.guards.labelled_set import MEMORIES, NOW, QUESTIONS, flattened, message, moment

PROJECT = "team"
USERS = [f"user {number}" for number in range(12)]
WORDS = {
    "person": "Ada Bruno Chiara Dmitri Elif Farid Greta Hugo Imani Jonas Keiko Lars Mirela Noor",
    "thing": """invoice pipeline garden bicycle database contract kitchen report server violin
        budget camera library recipe schedule warehouse passport printer roof survey tent website
        boiler canoe ladder mattress piano telescope tractor aquarium""",
    "deed": """repaired ordered reviewed cancelled painted moved tested sold insured cleaned
        borrowed measured photographed lost""",
    "trait": "old noisy expensive blue broken shared tiny heavy spare rented wooden famous",
    "place": "Porto Leeds Osaka Quito Tartu Dakar Perth Graz Pune Boise Malmö Zürich",
    "month": "January February March April May June September October November December",
    "ding": "Rechnung Heizung Küche Brücke Prüfung Lieferung Werkstatt Bühne",
    "chose": "facture fenêtre bibliothèque réunion clé voiture école forêt",
    "вещь": "машина книга встреча посылка квартира лодка программа школа",
    "город": "Казани Омске Твери Самаре Перми Сочи",
    "物": "自行车 打印机 合同 钢琴 报告 厨房 相机 帐篷",
    "城": "北京 成都 西安 南京 青岛 昆明",
}
NOTES = (
    "{person} {deed} the {trait} {thing} in {place} after ticket OPS-{number}",
    "The {thing} in {place} costs {number} euros, and {person} looks after the {other}",
    "{person} has moved the {thing} to {place} because the {trait} {other} was {deed}",
    "On {day} {month} the {trait} {thing} of {person} will be {deed} in {place}",
    "Nobody {deed} the {thing}. It is {trait}, so {person} wants a {other} for {number} euros.",
    "A {trait} {thing} needs {day} hours of work before it is {deed}, says {person} from {place}",
)
FOREIGN = {
    "{person} kümmert sich um die {ding} in {place}, sie kostet {number} Euro": (
        "Wer hat sich im März um die {ding} in {place} gekümmert?"
    ),
    "La {chose} de {person} à {place} a coûté {number} euros": (
        "Combien coûte la {chose} à {place}?"
    ),
    "{вещь} в {город} стоит {number} рублей": "Сколько стоит {вещь} в {город}?",
    "{城}的{物}花了{number}元": "{城}的{物}多少钱？",
}
"""Notes, each with a question about it."""
SAID = (
    "I {deed} my {trait} {thing} in {place} for {number} euros. What about the {other}?",
    "Can you remind me to ask {person} about the {thing} and order {number}?",
    "I like the {trait} {thing} from {place} better than the {other}.",
    "{person} and I {deed} the {thing} yesterday, it took {day} minutes",
    "Who {deed} the {thing} in {place}?",
)
REPLIES = (
    "Have the {thing} {deed} first, and then ask {person} in {place} about item {number}.",
    "Certainly. Would you like {day} ideas for the {trait} {other} as well?",
    "That was {person}, last {month}, for {number} euros.",
)
ASKED = (
    "Who {deed} the {thing} in {place}?",
    "{trait} {thing}",
    "How much does the {thing} of {person} cost?",
    "Is there anything about a {thing} or a {trait} {other}?",
)
DATED = (
    "What did {person} say about the {thing}?",
    "What did {person} do in {month}?",
    "When was the {thing} {deed} by {person}?",
    "What happened to the {thing} last month?",
)
PERSONAL = (
    "What did I say about the {thing}?",
    "What did you say about my {thing} in {month}?",
    "What should I do about my {trait} {thing} in {place}?",
)
FILTERS = (
    {"tags": "work"},
    {"type": "decision", "importance_min": 0.6},
    {"scope": "north"},
    {"who": "Greta"},
    {"since": "2025-03-01T00:00:00Z", "until": "2025-05-01T00:00:00Z"},
    {"metadata": {"status": "open", "size": {"$gte": 5}}},
)


class Texts:
    """The same sentences for the same seed, with any version of Python."""

    def __init__(self, seed: str) -> None:
        self._random = random.Random(seed)

    def pick(self, choices):
        return choices[int(self._random.random() * len(choices))]  # `choice` may change

    def make(self, *patterns: str) -> str:
        words = {name: self.pick(each.split()) for name, each in WORDS.items()}
        numbers = {"number": self.pick(range(100, 10_000)), "day": self.pick(range(2, 29))}
        other = self.pick(WORDS["thing"].split())
        return self.pick(patterns).format(**words, **numbers, other=other)

    def moment(self):
        return NOW - timedelta(seconds=self.pick(range(86_400, 300 * 86_400)))

    def notes(self, count: int, *patterns: str) -> list[MemoryDraft]:
        return [
            shared(
                self.make(*patterns),
                self.moment(),
                tags=(self.pick(("home", "work", "travel")),),
                type=self.pick(("fact", "fact", "decision")),
                importance=self.pick((0.3, 0.5, 0.8)),
                scope=self.pick((None, None, None, "north")),
                metadata=json.dumps(
                    {"status": self.pick(("open", "done")), "size": self.pick(range(10))}
                ),
            )
            for _ in range(count)
        ]

    def talk(self, name: str) -> list[MemoryDraft]:
        """A conversation of two people that belongs to no user."""
        begun, speakers = self.moment(), [self.make("{person}") for _ in range(2)]
        return [
            shared(
                self.make(*(REPLIES if at % 2 else SAID)),
                begun + timedelta(minutes=at),
                who=speakers[at % 2],
                sequence=name,
                position=at,
            )
            for at in range(16)
        ]

    def chat(self) -> list[dict[str, str]]:
        begun = self.moment()
        return [
            {
                "role": "assistant" if at % 2 else "user",
                "content": self.make(*(REPLIES if at % 2 else SAID)),
                "created_at": (begun + timedelta(minutes=at)).isoformat(),
            }
            for at in range(16)
        ]


def shared(text, created, **fields) -> MemoryDraft:
    return MemoryDraft(text, project=PROJECT, created_ms=int(created.timestamp() * 1000), **fields)


@dataclass(frozen=True)
class Store:
    """What a node holds. Each memory of a chain replaces the one before it."""

    drafts: list[MemoryDraft]
    chats: list[tuple[str, str, list[dict[str, str]]]]  # user, session, messages
    chains: list[list[MemoryDraft]] = field(default_factory=list)

    def fill(self, client) -> None:
        for start in range(0, len(self.drafts), 100):
            outcomes = client.remember_batch(self.drafts[start : start + 100])
            assert not any(each.fault for each in outcomes)
        for chain in self.chains:
            earlier = ()
            for each in chain:
                at = datetime.fromtimestamp(each.created_ms / 1000, UTC)
                new = client.remember(
                    each.content, project=PROJECT, created_at=at, replaces=earlier
                )
                earlier = (new.id,)
        for user, session, messages in self.chats:
            client.append_turns(session, messages, user_id=user)

    def texts(self) -> Iterator[str]:
        yield from (each.content for drafts in (self.drafts, *self.chains) for each in drafts)
        yield from (each["content"] for _, _, messages in self.chats for each in messages)


def main_store() -> Store:
    """About 3,000 memories."""
    texts = Texts("store")
    drafts = texts.notes(1_500, *NOTES) + texts.notes(200, *FOREIGN)
    drafts += [turn for number in range(30) for turn in texts.talk(f"talk {number}")]
    for day, notes in MEMORIES["notes"].items():
        drafts += [shared(note, moment(day, at)) for at, note in enumerate(notes)]
    chats = [(user, f"chat {number}", texts.chat()) for user in USERS for number in range(3)]
    offices = [
        [
            shared(f"{person} has an office in {place}", NOW - timedelta(days=days, minutes=at))
            for days, place in zip((280, 170, 40), WORDS["place"].split()[at % 9 :], strict=False)
        ]
        for at, person in enumerate(WORDS["person"].split())
    ]
    return Store(drafts, chats + written_chats(), offices)


def member_store() -> Store:
    """The few memories of another node of the project."""
    texts = Texts("member")
    drafts = texts.notes(200, *NOTES) + texts.talk("talk of the member")
    return Store(drafts, [(user, "chat", texts.chat()) for user in USERS] + written_chats())


def written_chats():
    return [
        (x["user"], str(x["day"]), [message(x["day"], *each) for each in enumerate(x["turns"])])
        for x in MEMORIES["chats"]
    ]


@dataclass(frozen=True, eq=False)
class Query:
    """A recall, or a context if its kind says so. `filters` has the arguments of that function."""

    kind: str
    text: str
    options: dict[str, Any] = field(default_factory=dict)

    def __str__(self) -> str:
        return f"{self.kind}: {self.text} {json.dumps(self.options)}"


def queries() -> Iterator[Query]:
    texts = Texts("queries")
    for at in range(24):
        user = {"user_id": USERS[at % len(USERS)]}
        alone = user | {"include_general": False}
        yield Query("notes", texts.make(*ASKED))
        yield Query("fast", texts.make(*ASKED), {"fast": True} | ({}, {}, user, alone)[at % 4])
        yield Query("speakers and dates", texts.make(*DATED))
        yield Query("user with general", texts.make(*PERSONAL), user)
        yield Query("user alone", texts.make(*PERSONAL), alone)
        narrowed = {"filters": FILTERS[at % len(FILTERS)], "fast": at >= 18}
        yield Query("filters", texts.make(*ASKED), narrowed)
        if at % 2:
            asked = texts.make("Where does {person} have an office?", *ASKED[:1])
            yield Query("as of", asked, {"as_of": texts.moment().isoformat()})
            yield Query("languages", texts.make([*FOREIGN.values()][at // 2 % len(FOREIGN)]))
            yield Query("context", texts.make(*PERSONAL), (user, alone, {})[at % 3])
    for kind, by_user in QUESTIONS["recall"].items():
        for user, question, _ in flattened(by_user):
            name = "languages" if kind == "scripts" else "model-written"
            yield Query(name, question, {"user_id": user})
    for user, prompt, _ in [*flattened(QUESTIONS["context"])][::2]:
        yield Query("context", prompt, {"user_id": user, "session": "new"})
