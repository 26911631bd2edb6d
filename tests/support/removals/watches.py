"""Watches that are compared with the dictionary, and the consumers that read them."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

import httpx

from mnemesh.client import Delivery
from mnemesh.client.deliveries import Deliveries
from tests.support.removals.expected import URGENT, Entry, Expected, markers_in, markers_of
from tests.support.removals.team import DEADLINE_S, Team

Copy = tuple[str, frozenset[str]]  # the text and the tags of a memory

IDLE_S = 0.05
"""How long one read waits. A comparison that lacks something reads again, until its deadline."""


@dataclass
class Watch:
    """A plain watch. It must yield each text that it wants, also one that returns."""

    team: Team
    expected: Expected
    agent: str
    user: str
    is_filtered: bool
    habit: str  # of its consumer
    after: int = 0
    heard: set[str] = field(default_factory=set)
    news: list[str] = field(default_factory=list)  # the markers since it was last opened
    deliveries: Deliveries | None = None

    def __str__(self) -> str:
        scope = "filtered" if self.is_filtered else "unfiltered"
        return f"the {self.habit}, {scope} {type(self).__name__} of {self.agent}"

    def wish(self) -> dict[str, Any]:
        return {"filters": {"tags": URGENT}} if self.is_filtered else {"everything": True}

    def wanted(self) -> list[Entry]:
        return [
            each
            for each in self.expected.readable(self.agent, self.user)
            if each.author != self.agent and (each.tags or not self.is_filtered)
        ]

    @contextmanager
    def opened(self) -> Iterator[None]:
        """Subscribe behind the last item that was read."""
        client = self.team.client(self.agent, self.user)
        self.news = []
        with client.watch(after=self.after, idle_s=IDLE_S, **self.wish()) as self.deliveries:
            yield

    def differences(self) -> Iterator[str]:
        """Read only while something is lacking, since seeing that no more comes takes time."""
        while self.lacking() and self.read_one():
            pass
        if lacking := self.lacking():
            yield f"{self} never got {lacking}"

    def lacking(self) -> list[Entry]:
        return [each for each in self.wanted() if each.marker not in self.heard]

    def read_one(self) -> bool:
        """False if the watch has been idle instead."""
        item = next(self.deliveries, None)
        if item is not None:
            self.after = item.seq
            self.take(item)
        return item is not None

    def take(self, delivery: Delivery) -> None:
        self.hear(delivery.memory.content)

    def hear(self, content: str) -> None:
        self.news += markers_in(content)
        self.heard.update(markers_in(content))

    def read_the_rest(self) -> None:
        while self.read_one():
            pass

    def removed_news(self) -> Iterator[str]:
        """Meaningful only if nothing was removed while the consumer was reading."""
        readable = markers_of(self.expected.readable(self.agent, self.user))
        if removed := [each for each in self.news if each not in readable]:
            yield f"{self} yielded the removed {removed}"


@dataclass
class Mirror(Watch):
    """A dictionary that is kept from a watch with notices. It must equal the agent's list."""

    copies: dict[str, Copy] = field(default_factory=dict)

    def wish(self) -> dict[str, Any]:
        return super().wish() | {"removals": True}

    def differences(self) -> Iterator[str]:
        listed = self.listed()
        while self.copies != listed and self.read_one():
            pass
        if surplus := self.copies.items() - listed.items():
            yield f"{self} still has {sorted(surplus)}"
        if lacking := listed.items() - self.copies.items():
            yield f"{self} lacks {sorted(lacking)}"

    def listed(self) -> dict[str, Copy]:
        client = self.team.client(self.agent, self.user)
        page = client.list(self.wish().get("filters"), limit=200)
        others = [each for each in page.memories if each.agent != self.agent]
        return {each.id: (each.content, frozenset(each.tags)) for each in others}

    def take(self, item: Delivery) -> None:
        if item.memory is None:
            self.copies.pop(item.id, None)
        else:
            self.keep(item.id, item.memory.content, item.memory.tags)

    def keep(self, memory_id: str, content: str, tags: Iterable[str]) -> None:
        self.copies[memory_id] = (content, frozenset(tags))
        self.hear(content)


@dataclass
class HttpMirror(Mirror):
    """A mirror that reads JSON lines. It is idle when the node sends a blank one."""

    lines: Iterator[str] | None = None

    @contextmanager
    def opened(self) -> Iterator[None]:
        api = self.team.node_of(self.agent).api
        query = {"agent_id": self.agent, "user_id": self.user, "after": self.after}
        query |= {"tags": URGENT} if self.is_filtered else {"everything": True}
        self.news = []
        with httpx.stream(
            "GET",
            f"{api.url}/api/memory/watch",
            params=query | {"removals": True},
            headers=api.headers,
            timeout=DEADLINE_S,
            verify=False,  # the address is plain HTTP, and loading the authorities is slow
        ) as response:
            response.raise_for_status()
            self.lines = response.iter_lines()
            yield

    def read_one(self) -> bool:
        line = json.loads(next(self.lines) or "{}")
        self.after = line.get("seq", self.after)
        if "removed" in line:
            self.copies.pop(line["removed"], None)
        elif memory := line.get("memory"):
            self.keep(memory["id"], memory["content"], memory["tags"])
        return bool(line)
