"""The agents of a mesh run, their texts, and the memories that nodes acknowledged."""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from string import ascii_uppercase
from typing import Final

from ops.mesh.api import BATCH, ApiError, Unreachable
from ops.mesh.nodes import Node
from ops.tooling.corpus import Document, by_subject, for_agent, with_repeats
from ops.tooling.subjects import ASSIGNMENT, SUBJECTS, Agent

NAMES: Final = "ABC"
AGENTS: Final = (
    *ASSIGNMENT,
    Agent("archives", "A", ("archives",)),
    Agent("containers", "B", ("containers",)),
    Agent("web", "C", ("web",)),
)
"""Nine agents with related subjects, and three without."""
SPARE_SUBJECTS: Final = tuple(
    subject.name
    for subject in SUBJECTS
    if not any(subject.name in agent.subjects for agent in AGENTS)
)
"""Each node after the third has one agent, which writes about the next of these."""
ALL_NAMES: Final = ascii_uppercase[: len(NAMES) + len(SPARE_SUBJECTS)]


class FeedError(Exception):
    """A node refused a memory."""


@dataclass(frozen=True, slots=True)
class Writer:
    """An agent of the run: its node, its description, and its texts in order."""

    name: str
    node: str
    description: str
    documents: tuple[Document, ...]


@dataclass(frozen=True, slots=True)
class Written:
    """A memory that a node acknowledged."""

    id: str
    node: str
    agent: str
    document: Document


@dataclass(slots=True)
class AcknowledgedWrites:
    """All acknowledged memories by id, and the number of duplicates."""

    written: dict[str, Written] = field(default_factory=dict)
    deduped: int = 0
    lock: threading.Lock = field(default_factory=threading.Lock)

    def note(self, written: Written, deduped: bool) -> None:
        """Add an acknowledged memory."""
        with self.lock:
            self.deduped += deduped
            self.written.setdefault(written.id, written)

    def drop(self, ids: Sequence[str]) -> None:
        """Remove memories that were forgotten or erased."""
        with self.lock:
            for memory_id in ids:
                self.written.pop(memory_id, None)

    def unique_texts(self, gone: Sequence[Written]) -> list[str]:
        """Texts of removed memories that no other memory contains: each occurrence is a residue."""
        others = "\n".join(each.document.text for each in self.of()).lower()
        texts = (each.document.text.rstrip(".,!?;: ") for each in gone)
        return [text for text in texts if text.lower() not in others]

    def of(self, node: str | None = None, agent: str | None = None) -> list[Written]:
        """Memories by node and agent; None for all."""
        with self.lock:
            return [
                each
                for each in self.written.values()
                if node in (None, each.node) and agent in (None, each.agent)
            ]


def assign(
    documents: Sequence[Document], *, built_in: bool, repeats: int = 2, names: str = NAMES
) -> list[Writer]:
    """The agents with their texts, of which each writes `repeats` twice.

    The built-in corpus has fixed agents. Of other documents, each subject is an agent, and the
    subjects are distributed over the nodes by size.
    """
    if built_in:
        further = zip(names[len(NAMES) :], SPARE_SUBJECTS, strict=False)
        agents = [
            (agent.name, agent.node, agent.description, for_agent(agent, documents))
            for agent in (*AGENTS, *(Agent(name, node, (name,)) for node, name in further))
        ]
    else:
        groups = sorted(by_subject(documents).items(), key=lambda item: (-len(item[1]), item[0]))
        agents = [
            (subject[:128], names[position % len(names)], _description(subject, found), found)
            for position, (subject, found) in enumerate(_at_least(len(names), groups))
        ]
    return [
        Writer(name, node, description, tuple(with_repeats(found, repeats)))
        for name, node, description, found in agents
    ]


def _at_least(
    count: int, groups: list[tuple[str, list[Document]]]
) -> list[tuple[str, list[Document]]]:
    """Split the largest subject until each node has an agent."""
    groups = list(groups)
    while len(groups) < count and len(groups[0][1]) >= 2:
        name, found = groups.pop(0)
        half = len(found) // 2
        groups += [(f"{name} (1)", found[:half]), (f"{name} (2)", found[half:])]
        groups.sort(key=lambda item: -len(item[1]))
    return groups


def _description(subject: str, documents: Sequence[Document]) -> str:
    return f"{subject}: {' '.join(document.text for document in documents[:3])}"[:1000]


Advance = Callable[[int], None]


def write_batches(
    node: Node,
    project: str,
    writer: Writer,
    documents: Sequence[Document],
    ledger: AcknowledgedWrites,
    advance: Advance,
) -> None:
    """Store texts in batches. Raises FeedError when one is refused."""
    for start in range(0, len(documents), BATCH):
        part = documents[start : start + BATCH]
        results = node.api.remember_batch(writer.name, project, [each.text for each in part])
        for document, result in zip(part, results, strict=True):
            if "id" not in result:
                raise FeedError(f"node {node.name} refused a memory: {result.get('error')}")
            written = Written(result["id"], node.name, writer.name, document)
            ledger.note(written, bool(result.get("deduped")))
        advance(len(part))


def write_until_killed(
    node: Node,
    project: str | None,
    writer: Writer,
    documents: Sequence[Document],
    ledger: AcknowledgedWrites,
    enough: threading.Event,
    after: int,
) -> int:
    """Store texts one by one until the node stops; returns the number acknowledged.

    `enough` is set after `after` acknowledgements, and at the end.
    """
    acknowledged = 0
    try:
        for document in documents:
            row = node.api.remember(writer.name, project, document.text)
            ledger.note(Written(row["id"], node.name, writer.name, document), row["deduped"])
            acknowledged += 1
            if acknowledged == after:
                enough.set()
    except (Unreachable, ApiError, RuntimeError):
        # The connection broke or the client was closed: the remaining texts were not acknowledged.
        return acknowledged
    finally:
        enough.set()
    return acknowledged


def missing_memories(node: Node, written: Sequence[Written]) -> list[Written]:
    """The memories in `written` that the node no longer has."""
    return [each for each in written if not node.api.has(each.agent, each.id)]
