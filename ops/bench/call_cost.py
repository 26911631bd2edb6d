"""The CPU time of the main calls, from Python and over HTTP, beside that of an earlier commit.

Both sides get the same calls in short turns, each from the client of its own commit. The time is
that of the client, the node and its PostgreSQL; over HTTP, the client's is left out.
"""

from __future__ import annotations

import http.client
import json
import statistics
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from functools import partial
from itertools import islice
from typing import Any, Final
from urllib.parse import urlsplit

import numpy as np

from ops.bench.bench_node import cpu_s
from ops.bench.result import Result
from ops.bench.sides import MOST_TIME, Side, wait_until_tuned

AGENT: Final = "default"
AT_ONCE: Final = 16
BATCH: Final = 100
STORED: Final = 2_000
"""Memories that each node has before the first recall."""
TURNS: Final = 30
DIMENSION: Final = 256

Turn = Callable[[Side], float]
"""Makes some calls on a side; returns the CPU seconds of its client."""


def measure(sides: Sequence[Side], texts: Sequence[str], calls: int, result: Result) -> None:
    """Make about that many calls of each kind on each side; no text is used twice."""
    unused = iter(f"{text} ({number})" for number in range(100) for text in texts)
    per_turn = max(calls // TURNS, 1)
    for _ in range(STORED // BATCH):
        drafts = _drafts(unused, BATCH)
        for side in sides:
            side.call(AGENT, "remember_batch", [drafts])
    wait_until_tuned(sides)

    def questions() -> list[dict[str, Any]]:
        return [{"query": text[:200]} for text in islice(unused, per_turn)]

    def groups() -> list[dict[str, Any]]:
        return [{"at_once": _drafts(unused, AT_ONCE)} for _ in range(per_turn // 8 + 1)]

    def with_vectors() -> list[list[dict[str, Any]]]:
        return [_with_vectors(_drafts(unused, BATCH)) for _ in range(per_turn // 50 + 1)]

    def over_http(route: str, bodies: Sequence[Any]) -> Turn:
        return partial(_post_all, f"/api/memory/{route}", bodies)

    def from_python(method: str, arguments: Sequence[Any]) -> Turn:
        return partial(_call_all, method, arguments)

    loads: dict[str, Callable[[], Turn]] = {
        "recall": lambda: from_python("recall", questions()),
        "http_recall": lambda: over_http("recall", questions()),
        "remember": lambda: from_python("remember", _drafts(unused, per_turn)),
        "http_remember": lambda: over_http("remember", _drafts(unused, per_turn)),
        "remember_at_once": lambda: from_python("remember", groups()),
        "batch_with_vectors": lambda: from_python("remember_batch", with_vectors()),
        "http_batch": lambda: over_http("remember/batch", [{"memories": _drafts(unused, BATCH)}]),
    }
    for name, next_turn in loads.items():
        ratios = [_ratio(sides, next_turn(), number) for number in range(TURNS + 1)]
        most = 1.0 if name.startswith("http") else MOST_TIME
        what = "CPU time by the earlier commit's, median of turns"
        result.check(name, what, statistics.median(ratios[1:]), "<=", most)


def _ratio(sides: Sequence[Side], turn: Turn, number: int) -> float:
    """This checkout's CPU time by the earlier commit's; the side that begins alternates."""
    spent = [0.0, 0.0]
    for at in (0, 1) if number % 2 else (1, 0):
        before = cpu_s(sides[at].node)
        client_s = turn(sides[at])
        spent[at] = client_s + cpu_s(sides[at].node) - before
    return spent[0] / spent[1]


def _drafts(texts: Iterator[str], count: int) -> list[dict[str, Any]]:
    return [{"content": text} for text in islice(texts, count)]


def _with_vectors(drafts: Sequence[dict[str, Any]]) -> list[dict[str, Any]]:
    vectors = np.random.default_rng().normal(size=(len(drafts), DIMENSION))
    vectors /= np.linalg.norm(vectors, axis=1, keepdims=True)
    return [draft | {"vector": each.tolist()} for draft, each in zip(drafts, vectors, strict=True)]


def _call_all(method: str, calls: Sequence[Any], side: Side) -> float:
    side.call(AGENT, method, calls)
    return side.client_cpu_s


def _post_all(path: str, bodies: Sequence[Any], side: Side) -> float:
    headers = {"Content-Type": "application/json"} | side.node.api.headers
    address = urlsplit(side.node.api.url).netloc
    with closing(http.client.HTTPConnection(address, timeout=60)) as connection:
        for body in bodies:
            connection.request("POST", path, json.dumps(body).encode(), headers)
            response = connection.getresponse()
            content = response.read()
            if response.status != 200:
                raise SystemExit(f"POST {path}: {response.status} {content[:200]!r}")
    return 0.0
