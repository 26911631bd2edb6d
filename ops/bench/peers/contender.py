"""What every store in the comparison provides, and what they share."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final, NamedTuple, TypeAlias

from node.embed.embedder import load_bundled, unit_rows
from ops.bench.result import Timing
from ops.bench.synthetic import Vectors

MOST_CLIENTS: Final = 16


class Answers(NamedTuple):
    """Timed searches, and the texts that each question found, best first."""

    timing: Timing
    hits: dict[str, list[str]]


Search: TypeAlias = Callable[[Sequence[str], int], Answers]
"""Asks each question once, with a number of clients."""
Store: TypeAlias = Callable[[Sequence[Sequence[str]], int], Timing]
"""Stores each group of texts with one durable call, with a number of clients."""


@dataclass(slots=True)
class Contender:
    """The operations of a filled store, each under the name that the report shows."""

    hybrid: dict[str, Search] = field(default_factory=dict)
    vector: dict[str, Search] = field(default_factory=dict)
    of_user: dict[str, Search] = field(default_factory=dict)
    """Hybrid searches among the memories of the user who asks."""
    store: dict[str, Store] = field(default_factory=dict)


class Users(NamedTuple):
    """The texts of each user, and for each of their questions who asks and which text answers."""

    texts: Mapping[str, Sequence[str]]
    questions: Mapping[str, tuple[str, str]]

    def asker(self, question: str) -> str:
        """The user who asks."""
        return self.questions[question][0]


class Material:
    """The texts that a store is loaded with, a folder for its files, and the node's model."""

    def __init__(self, folder: Path, texts: Sequence[str], vectors: Vectors, users: Users) -> None:
        self.folder, self.texts, self.vectors, self.users = folder, texts, vectors, users
        self.dimension: int = vectors.shape[1]
        self._embedder = load_bundled()

    def embed(self, texts: Sequence[str]) -> Vectors:
        """Unit vectors, computed in the caller's thread."""
        return unit_rows(self._embedder._encode(list(texts)), (len(texts), self.dimension))


def with_cpu(search: Search, server_cpu_s: Callable[[], float]) -> Search:
    """A search whose timing has the CPU time of its server and of this process."""

    def run(questions: Sequence[str], clients: int) -> Answers:
        server, client = server_cpu_s(), time.process_time()
        timing, hits = search(questions, clients)
        client, server = time.process_time() - client, server_cpu_s() - server
        return Answers(replace(timing, server_cpu_s=server, client_cpu_s=client), hits)

    return run


def search_in_threads(search: Callable[[str], list[str]]) -> Search:
    """A `Search` for a blocking client."""

    def run(questions: Sequence[str], clients: int) -> Answers:
        hits: dict[str, list[str]] = {}
        timing = _in_threads(lambda text: hits.update({text: search(text)}), questions, clients)
        return Answers(timing, hits)

    return run


def store_in_threads(store: Callable[[Sequence[str]], object]) -> Store:
    """A `Store` for a blocking client."""
    return lambda groups, clients: _in_threads(store, groups, clients, len(groups[0]))


def _in_threads[T](
    work: Callable[[T], object], items: Sequence[T], clients: int, per: int = 1
) -> Timing:
    def timed(item: T) -> float:
        begun = time.perf_counter()
        work(item)
        return time.perf_counter() - begun

    begun = time.perf_counter()
    with ThreadPoolExecutor(clients) as pool:
        latencies = tuple(pool.map(timed, items))
    return Timing(latencies, time.perf_counter() - begun, per)
