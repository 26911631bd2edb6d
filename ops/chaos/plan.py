"""The plan of a chaos run: faults, writers and their calls, from the seed alone. No IO."""

from __future__ import annotations

import random
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import count
from typing import Final, Literal

Damage = Literal["kill", "pause", "restart"]
Ending = Literal["erase", "forget", "stay"]

ALL: Final = "all"
PAIR: Final = "pair"
"""Project of the first two nodes; all others must not receive its memories."""
DECK: Final[Sequence[tuple[Damage, bool]]] = (
    ("kill", False),
    ("pause", False),
    ("restart", False),
    ("kill", True),
    ("restart", True),
)
"""Kinds of faults, and whether they affect all nodes. Each occurs once before one repeats."""
GAP_S: Final = (1.0, 5.0)
"""Shortest and longest time that all nodes run between two faults."""
DOWN_S: Final = (0.0, 3.0)
PAUSED_S: Final = (1.0, 8.0)
"""A node treats a pause above 5 s as a clock jump, and quarantines itself."""
CALL_GAP_S: Final = (0.0, 0.4)
BATCH: Final = 8  # memories of the largest batch
GUEST_TEXTS: Final = 15  # memories that a guest agent imports
WORDS: Final = (
    "anchor basil candle dune ember falcon garlic harbour island jasmine kettle lantern meadow "
    "nettle orchard pepper quarry river saddle timber umbrella valley willow yarrow copper glacier "
    "market piano rocket violin bakery cinema dentist engine forest guitar hospital insect"
)


@dataclass(frozen=True, slots=True)
class Fault:
    """A planned fault."""

    after: float  # seconds to wait once all nodes are running
    damage: Damage
    nodes: tuple[str, ...]
    seconds: float  # how long the nodes are down or paused


@dataclass(frozen=True, slots=True)
class Step:
    """A planned call of a writer: it remembers `keys`, or forgets one of its memories."""

    pause: float  # seconds before the call
    keys: tuple[str, ...]  # of the new memories; empty: forget
    private: bool
    choice: float  # 0 to 1, the position of the forgotten or corrected memory among the candidates
    corrects: bool = False  # its one new memory replaces a colleague's


@dataclass(frozen=True, slots=True)
class Visit:
    """A guest that imports memories, corrects one, and is then erased, forgets them, or stays."""

    agent: str
    keys: tuple[str, ...]  # of the imported memories
    pause: float  # seconds between import and end
    ending: Ending


def members(names: Sequence[str]) -> Mapping[str, tuple[str, ...]]:
    """The nodes of each project."""
    return {ALL: tuple(names), PAIR: tuple(names[:2])}


def writers(names: Sequence[str]) -> list[tuple[str, str, str]]:
    """Agent, node and project of each writer: one per node and project."""
    return [
        (f"{project}-{node}", node, project)
        for project, nodes in members(names).items()
        for node in nodes
    ]


def faults(seed: int, names: Sequence[str]) -> Iterator[Fault]:
    """An endless sequence of the faults of a run."""
    rng = random.Random(f"faults {seed}")
    deck: list[tuple[Damage, bool]] = []
    while True:
        deck = deck or rng.sample(DECK, len(DECK))
        damage, everywhere = deck.pop()
        nodes = tuple(names) if everywhere else (rng.choice(names),)
        length = rng.uniform(*(PAUSED_S if damage == "pause" else DOWN_S))
        yield Fault(round(rng.uniform(*GAP_S), 2), damage, nodes, round(length, 2))


def steps(seed: int, agent: str) -> Iterator[Step]:
    """An endless sequence of a writer's calls: a third are forgets, a sixth corrections."""
    rng = random.Random(f"steps {seed} {agent}")
    number = count(1)
    while True:
        size = 0 if rng.random() < 0.33 else rng.choice((1, 1, 1, BATCH))
        keys = tuple(f"{agent}-{next(number)}" for _ in range(size))
        corrects = size == 1 and rng.random() < 0.33
        private = rng.random() < 0.1 and not corrects
        yield Step(rng.uniform(*CALL_GAP_S), keys, private, rng.random(), corrects)


def visits(seed: int, node: str) -> Iterator[Visit]:
    """An endless sequence of a node's guest agents; each group of three has every ending."""
    rng = random.Random(f"visits {seed} {node}")
    endings: list[Ending] = []
    for number in count(1):
        endings = endings or rng.sample(("erase", "forget", "stay"), 3)
        agent = f"guest-{node}-{number}"
        keys = tuple(f"{agent}-{text}" for text in range(1, GUEST_TEXTS + 1))
        yield Visit(agent, keys, rng.uniform(0, 3), endings.pop())


def text_of(key: str) -> str:
    """The text of a memory: its key and eight words."""
    return f"{key} {' '.join(random.Random(key).sample(WORDS.split(), 8))}"


def key_of(text: str) -> str:
    """The key of a memory by its text."""
    return text.partition(" ")[0]
