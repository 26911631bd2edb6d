"""Speed and quality of recalling and storing, beside pgvector, LanceDB, mem0 and Chroma.

The stores take turns in short rounds, and a ratio is the median over the rounds. Each round has
new questions. A store that is not installed is left out, with a note. The node is compared
with 1 % of its memories cold, as after its first week.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from itertools import count, islice
from pathlib import Path
from typing import Final, TypeAlias

from rich.console import Console
from rich.table import Table

from ops.bench.baselines import BaselineMissing
from ops.bench.bench_node import on_a_node
from ops.bench.peer_postgres import baseline_server
from ops.bench.peers import own, pgvector
from ops.bench.peers.chroma import open_chroma
from ops.bench.peers.contender import MOST_CLIENTS, Contender, Material, Search, Store
from ops.bench.peers.lance import fill_lance
from ops.bench.peers.mem0_memory import open_mem0
from ops.bench.real_corpus import DROPPED, RealCorpus
from ops.bench.result import Result, Timing, Turns
from ops.bench.text_tasks import changed, ndcg, rank_of
from ops.mesh.nodes import Node

SPARE: Final = 30_000
"""Texts that are not loaded: the source of questions, and of what is stored at the end."""
CHECKED: Final = 200  # questions that measure quality
ROUNDS: Final = 5
ROUND_S: Final = 1.0
BATCH: Final = 100
WRITERS: Final = {"1 writer": (1, 1), "16 writers": (MOST_CLIENTS, 1), "batches": (2, BATCH)}
"""(clients, texts per call)."""
EFS: Final = (40, 64, 100, 150, 200, 300, 400, 600, 1_000)
LEAST_RECALL: Final = 0.98
LEADS: Final = {"1 client": 1.8, "16 clients": 1.5}
"""The least rate of default recalls, by that of the fastest peer."""
COLD: Final = {50: 0.6, 1: 0.9}
"""By the percentage of cold memories: the least rate, by that with all memories resident."""

Timed: TypeAlias = Callable[[int], Timing]
"""Makes this many calls."""
Rates: TypeAlias = dict[str, dict[str, Turns]]
"""By column, then by store."""


def run(console: Console, size: int = 100_000, texts: Path | None = None) -> int:
    """Run the benchmark on a new node; returns the exit code."""
    corpus = RealCorpus(size + SPARE, texts)
    return on_a_node("peers", "", size + SPARE, partial(_measure, corpus, size), console)


def _measure(corpus: RealCorpus, size: int, node: Node, result: Result, console: Console) -> None:
    material = Material(node.workspace.parent, corpus.texts[:size], corpus.vectors[:size])
    spare = corpus.texts[size:]
    questions = _questions(spare)
    result.figures["memories"] = size
    result.notes.append(corpus.note)
    with ExitStack() as stack:
        console.print(f"loading {size:,} texts into each store ...")
        stores = _fill(stack, node, corpus, material, result)
        with ExitStack() as copies:
            _check_tiers(console, result, _tiers(copies, node, size), questions)

        quality = {name: _ndcg(search, material.texts) for name, search in stores.hybrid.items()}
        rates = _time_searches(stores.hybrid, questions)
        _report(console, result, "default recall", rates, "nDCG@10", quality)
        for column, least in LEADS.items():
            _check_lead(result, f"default recall, {column}", rates[column], least)
        over_http = rates["16 clients"][own.OVER_HTTP].by(rates["16 clients"][own.NAME])
        result.check("http_16_clients", "rate by that of the agent port", over_http, ">=", 0.8)

        quality = {name: _recall(search, corpus, size) for name, search in stores.vector.items()}
        rates = _time_searches(stores.vector, questions)
        _report(console, result, "fast recall", rates, "recall@10", quality)
        result.check("fast_recall_at_10", "of the nearest", quality[own.NAME], ">=", LEAST_RECALL)
        both = {name: rates["16 clients"][name] for name in (own.NAME, pgvector.NAME)}
        _check_lead(result, "fast recall, 16 clients", both, 4)

        _report(console, result, "storing", _time_storing(stores.store, spare))


def _tiers(stack: ExitStack, node: Node, size: int) -> dict[int, Search]:
    """Nodes with the same memories, by the percentage that is cold; `node` gets the last."""
    node.stop()
    *others, last = 0, *COLD
    nodes = {percent: own.copy_of(node, f"cold{percent}") for percent in others}
    for each in nodes.values():
        stack.callback(each.stop)
    nodes[last] = node
    for percent, each in nodes.items():
        own.start_with(each, size - size * percent // 100 if percent else None)
    return {percent: own.contender(each).hybrid[own.NAME] for percent, each in nodes.items()}


def _check_tiers(
    console: Console, result: Result, tiers: Mapping[int, Search], questions: Iterator[str]
) -> None:
    rates = _time_searches({f"{key} % cold": each for key, each in tiers.items()}, questions)
    for percent, least in COLD.items():
        for column, found in rates.items():
            share = found[f"{percent} % cold"].by(found["0 % cold"])
            key = _key(f"cold {percent}, {column}")
            result.check(key, "rate by that with all resident", share, ">=", least)
    _report(console, result, "default recall by tier", rates)


def _fill(
    stack: ExitStack, node: Node, corpus: RealCorpus, material: Material, result: Result
) -> Contender:
    """All stores as one contender. Vector searches get the `ef` at which pgvector is accurate."""
    size, stores = len(material.texts), own.fill_node(node, material.texts)
    sockets = stack.enter_context(baseline_server(material.folder))
    table = stack.enter_context(pgvector.open_table(sockets, material))
    wanted = min(LEAST_RECALL, _recall(stores.vector[own.NAME], corpus, size))
    for table.ef in EFS:
        if _recall(table.contender.vector[pgvector.NAME], corpus, size) >= wanted:
            break
    result.figures["ef_search"] = table.ef
    peers: dict[str, Callable[[], Contender]] = {
        pgvector.NAME: lambda: table.contender,
        "LanceDB": lambda: fill_lance(material),
        "mem0": lambda: stack.enter_context(open_mem0(sockets, material)),
        "Chroma": lambda: stack.enter_context(open_chroma(material, table.ef)),
    }
    for name, fill in peers.items():
        try:
            peer = fill()
        except BaselineMissing as missing:
            result.notes.append(f"{name} was left out: {missing}")
        else:
            stores.hybrid |= peer.hybrid
            stores.vector |= peer.vector
            stores.store |= peer.store
    return stores


def _questions(texts: Sequence[str]) -> Iterator[str]:
    rng = random.Random(2)
    for place in count():
        words = texts[place % len(texts)].split()
        if question := " ".join(word for word in words if rng.random() >= DROPPED):
            yield question


def _ndcg(search: Search, texts: Sequence[str]) -> float:
    """How well a text is found by a third of its words, half of them with another ending."""
    asked = [
        (text, question) for text in texts[: 4 * CHECKED] if " " in (question := changed(text))
    ]
    asked = asked[:CHECKED]
    hits = search([question for _, question in asked], 2).hits
    return ndcg([rank_of(text, hits[question]) for text, question in asked])


def _recall(search: Search, corpus: RealCorpus, size: int) -> float:
    """The share of the ten nearest vectors that a search finds."""
    asked = corpus.questions[:CHECKED]
    hits = search([question.text for question in asked], 2).hits
    places = [map(corpus.place_of, hits[question.text]) for question in asked]
    return corpus.recall(places, asked, corpus.tenth_cosines(size, asked))


def _time_searches(searches: Mapping[str, Search], questions: Iterator[str]) -> Rates:
    def ask(search: Search, clients: int, calls: int) -> Timing:
        return search(list(islice(questions, calls)), clients).timing

    return {
        column: _in_rounds({name: partial(ask, each, n) for name, each in searches.items()}, n)
        for column, n in (("1 client", 1), ("16 clients", MOST_CLIENTS))
    }


def _time_storing(stores: Mapping[str, Store], texts: Sequence[str]) -> Rates:
    unused = {name: iter(texts) for name in stores}

    def store(name: str, clients: int, per_call: int, calls: int) -> Timing:
        calls = min(calls, len(texts) // len(WRITERS) // (ROUNDS + 1) // per_call)
        return stores[name]([list(islice(unused[name], per_call)) for _ in range(calls)], clients)

    return {
        column: _in_rounds({name: partial(store, name, n, per_call) for name in stores}, n)
        for column, (n, per_call) in WRITERS.items()
    }


def _in_rounds(sides: Mapping[str, Timed], clients: int) -> dict[str, Turns]:
    """After a warm-up, each side makes as many calls per round as take it about ROUND_S."""
    calls = {}
    for name, timed in sides.items():
        trial = timed(2 * clients + 4)
        calls[name] = max(2 * clients, round(ROUND_S * len(trial.latencies) / trial.seconds))
    done = {name: Turns() for name in sides}
    for _ in range(ROUNDS):
        for name, timed in sides.items():
            done[name].timings.append(timed(calls[name]))
    return done


def _check_lead(result: Result, what: str, rates: Mapping[str, Turns], least: float) -> None:
    peers = [name for name in rates if name not in (own.NAME, own.OVER_HTTP)]
    fastest = max(peers, key=lambda name: rates[name].whole.rate)
    ratio = rates[own.NAME].by(rates[fastest])
    result.check(_key(what), f"rate by that of {fastest}", ratio, ">=", least)


def _report(
    console: Console,
    result: Result,
    title: str,
    rates: Rates,
    measure: str = "",
    quality: Mapping[str, float] | None = None,
) -> None:
    first = next(iter(rates))
    table = Table(title=f"{title}, per second", title_justify="left", header_style="bold")
    table.add_column()
    for heading in (*rates, f"median ms, {first}", *([measure] if quality else [])):
        table.add_column(heading, justify="right")
    for name, turns in rates[first].items():
        figures = {column: round(each[name].whole.rate, 1) for column, each in rates.items()}
        cells = [f"{rate:,.0f}" for rate in figures.values()]
        cells.append(f"{turns.whole.percentile(50):.1f}")
        if quality:
            figures[measure] = round(quality[name], 4)
            cells.append(f"{quality[name]:.3f}")
        table.add_row(name, *cells)
        result.figures.setdefault(_key(title), {})[name] = figures
    console.print(table)


def _key(words: str) -> str:
    return words.replace(",", "").replace(" ", "_")
