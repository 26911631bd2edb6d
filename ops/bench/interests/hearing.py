"""What the `watch` of different kinds of listeners shows, on one node."""

from __future__ import annotations

import random
import time
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from statistics import mean
from typing import Final, NamedTuple

from rich.console import Console
from rich.table import Table

from mnemesh import BlockingClient
from ops.bench.interests.subjects import SETTLE_S, Score, Subject, routine_notes
from ops.bench.result import Result
from ops.mesh.api import BATCH
from ops.mesh.nodes import Node

USUAL: Final = ("described", "described, busy", "specialist", "generalist")
"""The kinds of listeners whose mean is the headline figure."""
ROUTINE_PER_TEXT: Final = 2
IDLE_S: Final = 0.3


class Listener(NamedTuple):
    """An agent, and the new texts that concern it."""

    kind: str
    name: str
    wanted: Collection[str]
    about: str | None = None


@dataclass
class Team:
    """A project with a writer, whose `news` the listeners may hear."""

    node: Node
    name: str
    news: Sequence[str]
    listeners: list[Listener] = field(default_factory=list)

    def found(self, history: Sequence[str]) -> None:
        """Create the project, and let its writer store the history."""
        self.node.api.post("/api/projects", {"name": self.name})
        self.node.api.post("/api/agents", {"name": self.name, "project": self.name})
        self.store(self.name, history)

    def add(
        self,
        kind: str,
        wanted: Collection[str],
        *,
        description: str | None = None,
        written: Sequence[str] = (),
        about: str | None = None,
    ) -> None:
        """Add a listener."""
        name = f"{self.name}-{len(self.listeners)}"
        agent = {"name": name, "project": self.name, "read_policy": "shared"}
        self.node.api.post("/api/agents", agent | {"description": description or ""})
        self.store(name, written)
        self.listeners.append(Listener(kind, name, wanted, about))

    def store(self, agent: str, texts: Sequence[str]) -> None:
        """Share texts in the project."""
        for first in range(0, len(texts), BATCH):
            self.node.api.remember_batch(agent, None, texts[first : first + BATCH])

    def score(self, listener: Listener) -> Score:
        """What a listener has heard of the news."""
        with (
            BlockingClient(self.node.workspace, agent=listener.name) as client,
            client.watch(after=0, about=listener.about, credit=1000, idle_s=IDLE_S) as deliveries,
        ):
            heard = {each.memory.content for each in deliveries}
        return Score.of(heard & {*self.news}, listener.wanted)


def measure(
    model: str, sets: Mapping[str, Sequence[Subject]], node: Node, result: Result, console: Console
) -> None:
    """Add the figures of each set and kind of listener."""
    rng = random.Random(1)
    teams = {
        name: [
            _mixed(node, name, subjects),
            _among_routine(node, name, subjects, rng),
            _young(node, name, subjects),
            *_of_one_subject(node, name, subjects),
        ]
        for name, subjects in sets.items()
    }
    time.sleep(SETTLE_S)
    table = Table("set", "listener", "recall", "precision", "F1", title=f"What {model} hears")
    usual = []
    for name, of_set in teams.items():
        scores: dict[str, list[Score]] = {}
        for team in of_set:
            team.store(team.name, rng.sample(team.news, len(team.news)))
            for listener in team.listeners:
                scores.setdefault(listener.kind, []).append(team.score(listener))
        for kind, of_kind in scores.items():
            row = Score(*map(mean, zip(*of_kind, strict=True)))
            table.add_row(name, kind, *(f"{each:.2f}" for each in row))
            result.figures[f"{model}, {name}, {kind}"] = [round(each, 3) for each in row]
            usual += [row.f1] if kind in USUAL else []
    console.print(table)
    result.aim(f"{model}_mean_f1", "of the first four kinds of listeners", mean(usual), ">=", 0.70)
    result.aim(f"{model}_lowest_f1", "the lowest of their rows", min(usual), ">=", 0.45)


def _news(subjects: Sequence[Subject]) -> list[str]:
    return [text for each in subjects for text in each.news]


def _mixed(node: Node, name: str, subjects: Sequence[Subject]) -> Team:
    team = Team(node, name, _news(subjects))
    team.found([text for each in subjects for text in each.history])
    rng = random.Random(2)
    for place, subject in enumerate(subjects):
        described = subject.description
        team.add("described", subject.news, description=described)
        notes = routine_notes(10, rng)
        team.add("described, busy", subject.news, description=described, written=notes)
        team.add("specialist", subject.news, written=subject.own)
        three = {subjects[(place + step) % len(subjects)] for step in (0, 3, 5)}
        written = [text for each in three for text in each.own[:10]]
        team.add("generalist", _news([*three]), written=sorted(written))
        team.add("subscriber", subject.news, about=described)
    return team


def _among_routine(node: Node, name: str, subjects: Sequence[Subject], rng: random.Random) -> Team:
    """Two thirds of what everybody writes is routine."""

    def diluted(texts: Sequence[str]) -> list[str]:
        mixed = [*texts, *routine_notes(ROUTINE_PER_TEXT * len(texts), rng)]
        return rng.sample(mixed, len(mixed))

    team = Team(node, f"{name}-routine", [*dict.fromkeys(diluted(_news(subjects)))])
    team.found(diluted([text for each in subjects for text in each.history]))
    for subject in subjects:
        notes = routine_notes(60, rng)
        described = subject.description
        team.add("described, among routine", subject.news, description=described, written=notes)
        team.add("specialist, among routine", subject.news, written=diluted(subject.own))
    return team


def _young(node: Node, name: str, subjects: Sequence[Subject]) -> Team:
    team = Team(node, f"{name}-young", _news(subjects))
    team.found([])
    for subject in subjects:
        team.add("described, young project", subject.news, description=subject.description)
    return team


def _of_one_subject(node: Node, name: str, subjects: Sequence[Subject]) -> list[Team]:
    teams = []
    for place, subject in enumerate(subjects):
        team = Team(node, f"{name}-only{place}", subject.news)
        team.found(subject.history)
        team.add("described, one subject", subject.news, description=subject.description)
        for half in (subject.own[::2], subject.own[1::2]):
            team.add("specialist, one subject", subject.news, written=half)
        teams.append(team)
    return teams
