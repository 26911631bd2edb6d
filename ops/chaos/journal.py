"""The calls of a chaos run with their results, kept outside the nodes."""

from __future__ import annotations

import json
import threading
import time
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Literal

Act = Literal["remember", "forget", "erase"]
Result = Literal["done", "refused", "unknown"]


@dataclass(frozen=True, slots=True)
class Call:
    """A call that ended. An import is a `remember` of many keys; an `erase` has no keys."""

    act: Act
    node: str
    agent: str
    project: str
    keys: tuple[str, ...]
    result: Result  # unknown: no answer, so it may have taken effect, or may still do so
    began: float  # seconds after the writers started
    ended: float
    private: bool = False
    ids: tuple[str, ...] = ()  # of the memories, where the answer has them
    corrects: str | None = None  # the key of the colleague's memory that a remember replaces

    def __str__(self) -> str:
        return f"{self.began:.2f}-{self.ended:.2f} s {self.act} by {self.agent}: {self.result}"


class Journal:
    """Collects the calls of all threads, and appends each to a file of JSON lines."""

    def __init__(self, path: Path) -> None:
        self.calls: list[Call] = []
        self._path = path
        self._lock = threading.Lock()
        self._started = time.monotonic()

    def now(self) -> float:
        """Seconds since the start."""
        return round(time.monotonic() - self._started, 3)

    def correctable(self, agent: str, project: str) -> list[tuple[str, str]]:
        """Key and id of the shared memories of an agent's colleagues, except their corrections."""
        with self._lock:
            calls = [call for call in self.calls if call.project == project and call.agent != agent]
        return [
            pair
            for call in calls
            if call.act == "remember" and call.result == "done"
            if not call.private and call.corrects is None
            for pair in zip(call.keys, call.ids, strict=False)
        ]

    def add(self, call: Call) -> None:
        """Add a call that ended."""
        line = json.dumps(asdict(call), ensure_ascii=False)
        with self._lock, self._path.open("a", encoding="utf-8") as file:
            self.calls.append(call)
            file.write(f"{line}\n")
