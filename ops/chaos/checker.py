"""Compares the calls of a run with what each node returns afterwards. No IO.

The calls put each memory in one of three states. *Live*: its remember was acknowledged and no call
that deletes it took effect. *Ended*: a forget that began after the remember's acknowledgement, or
an erasure of its agent, was acknowledged. *Open*: the outcome depends on an unanswered call. A live
memory must be on all nodes of its project, or only on its own node if it is private; an ended one
on none; an open one on all of these nodes or on none.

A node that returns a correction must not return the memory that it replaces, unless the node is of
a release that ignores corrections. On any other node the rules above apply to that memory.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, Literal

from ops.chaos.journal import Call

Kind = Literal["lost", "returned", "unequal", "leaked", "doubled", "uncorrected", "quarantined"]
KINDS: Final[Mapping[Kind, str]] = {
    "lost": "acknowledged memories that their own node does not return",
    "returned": "forgotten or erased memories that a node returns",
    "unequal": "memories that one node of the project returns and another does not",
    "leaked": "memories on a node outside their project, or private ones on another node",
    "doubled": "memories that exist under two ids",
    "uncorrected": "memories that a node returns beside their correction",
    "quarantined": "nodes in quarantine",
}


@dataclass(frozen=True, slots=True)
class NodeState:
    """What a node returns."""

    copies: Mapping[str, frozenset[str]]  # ids of the readable memories by key
    quarantined: bool = False


@dataclass(frozen=True, slots=True)
class Violation:
    """A difference between calls and nodes."""

    kind: Kind
    node: str
    key: str = ""  # of the memory; empty for a quarantine
    ids: frozenset[str] = frozenset()
    calls: tuple[Call, ...] = ()  # all that concern the memory, by time

    def __str__(self) -> str:
        memory = f"memory {self.key} ({', '.join(sorted(self.ids)) or 'id unknown'}) " * bool(
            self.key
        )
        calls = "".join(f"\n    {call}" for call in self.calls)
        return f"{self.kind}: {memory}on node {self.node}{calls}"


@dataclass(slots=True)
class Memory:
    """The calls that concern one memory."""

    remember: Call
    ends: list[Call] = field(default_factory=list)
    corrections: list[Call] = field(default_factory=list)

    def ids_of(self, key: str) -> frozenset[str]:
        """The id in the answer of the remember, if it had one."""
        known = dict(zip(self.remember.keys, self.remember.ids, strict=False))
        return frozenset({known[key]} if key in known else ())

    @property
    def ended(self) -> bool:
        """Whether the memory must be absent from all nodes."""
        written = self.remember
        return any(
            end.result == "done"
            and (end.act == "erase" or (written.result == "done" and end.began >= written.ended))
            for end in self.ends
        )

    @property
    def live(self) -> bool:
        """Whether the memory must be readable."""
        return self.remember.result == "done" and all(end.result == "refused" for end in self.ends)


def memories_of(calls: Iterable[Call]) -> dict[str, Memory]:
    """The memories of a run by key."""
    found: dict[str, Memory] = {}
    ends: list[Call] = []
    by_agent: dict[str, list[Memory]] = defaultdict(list)
    for call in calls:
        if call.act != "remember":
            ends.append(call)
            continue
        for key in call.keys:
            found[key] = Memory(call)
            by_agent[call.agent].append(found[key])
    for memory in found.values():
        if memory.remember.corrects is not None:
            found[memory.remember.corrects].corrections.append(memory.remember)
    for end in ends:
        ended = by_agent[end.agent] if end.act == "erase" else [found[key] for key in end.keys]
        for memory in ended:
            memory.ends.append(end)
    return found


def check(
    calls: Iterable[Call],
    members: Mapping[str, Sequence[str]],
    states: Mapping[str, NodeState],
) -> list[Violation]:
    """All violations; `members` has the nodes of each project."""
    found = [Violation("quarantined", name) for name, state in states.items() if state.quarantined]
    for key, memory in memories_of(calls).items():
        home = memory.remember.node
        wanted = (home,) if memory.remember.private else members[memory.remember.project]
        here = {name: state.copies.get(key, frozenset()) for name, state in states.items()}
        ids = frozenset[str]().union(*here.values())
        related = (memory.remember, *memory.ends, *memory.corrections)
        concerned = tuple(sorted(related, key=lambda call: call.began))
        corrected = [
            name
            for name, state in states.items()
            if any(call.keys[0] in state.copies for call in memory.corrections)
        ]
        found += [
            Violation(kind, name, key, ids or memory.ids_of(key), concerned)
            for kind, name in _differences(memory, here, wanted, corrected)
        ]
    return found


def _differences(
    memory: Memory,
    here: Mapping[str, frozenset[str]],
    wanted: Sequence[str],
    corrected: Sequence[str],
) -> Iterator[tuple[Kind, str]]:
    """Kind and node of each violation of one memory."""
    held = [name for name, ids in here.items() if ids]
    if memory.ended:
        yield from (("returned", name) for name in held)
        return
    yield from (("leaked", name) for name in held if name not in wanted)
    if len(frozenset[str]().union(*here.values())) > 1:
        yield from (("doubled", name) for name in held)
    yield from (("uncorrected", name) for name in held if name in corrected)
    wanted = [name for name in wanted if name not in corrected]
    missing = [name for name in wanted if name not in held]
    if memory.live and memory.remember.node in missing:
        yield "lost", memory.remember.node
        missing.remove(memory.remember.node)
    if memory.live or len(missing) < len(wanted):
        yield from (("unequal", name) for name in missing)
