"""Speed and quality of recalling and storing, beside pgvector, LanceDB, mem0 and Chroma.

The stores take turns in short rounds, and a ratio is the median over the rounds. Each round has
new questions. A store that is not installed is left out, with a note. The node is compared
with 1 % of its memories cold, as after its first week. Its CPU time includes its PostgreSQL.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from itertools import count, cycle, islice
from pathlib import Path
from typing import Final, TypeAlias

from rich.console import Console
from rich.table import Table

from ops.bench.baselines import BaselineMissing
from ops.bench.bench_node import on_a_node
from ops.bench.peer_postgres import baseline_server
from ops.bench.peers import own, pgvector
from ops.bench.peers.chroma import open_chroma
from ops.bench.peers.contender import MOST_CLIENTS, Contender, Material, Search, Store, Users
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
FULL_FROM: Final = 10_000
"""A run with fewer memories has shorter rounds and fewer spare texts."""
BATCH: Final = 100
WRITERS: Final = {"1 writer": (1, 1), "16 writers": (MOST_CLIENTS, 1), "batches": (2, BATCH)}
"""(clients, texts per call)."""
EFS: Final = (40, 64, 100, 150, 200, 300, 400, 600, 1_000)
LEAST_RECALL: Final = 0.98
USER_SIZE: Final = 18
"""Texts of each user; the median among the users who ask in `bench users`."""
MEMORIES_PER_USER: Final = 2_000
"""A run has one user for so many general memories."""
USER_QUESTIONS: Final = 20_000
CLIENTS: Final = {"1 client": 1, "16 clients": MOST_CLIENTS}
LEADS: Final = {"1 client": 1.4, "16 clients": 0.9}
"""The rate of default recalls that we aim at, by that of pgvector's query for all words."""
FAST_LEAD: Final = 8.0
COLD_SHARE: Final = 0.9
"""The rate that we aim at with 1 % of the memories cold, by that with all resident."""
AMBITIONS: Final = "ambitions"
"""The part without HTTP, storing, a half cold node, and the peers other than pgvector."""

Timed: TypeAlias = Callable[[int], Timing]
"""Makes this many calls."""
Rates: TypeAlias = dict[str, dict[str, Turns]]
"""By column, then by store."""


def run(
    console: Console, size: int = 100_000, texts: Path | None = None, part: str | None = None
) -> int:
    """Run the benchmark on a new node; returns the exit code."""
    if part not in (None, AMBITIONS):
        raise SystemExit(f"--part takes only {AMBITIONS}")
    stored = size + max(size // MEMORIES_PER_USER, 2) * USER_SIZE
    every = stored + (SPARE if size >= FULL_FROM else SPARE // 10)
    measure = partial(_measure, RealCorpus(every, texts), size, stored, part is None)
    return on_a_node("peers", "", every, measure, console)


def _measure(
    corpus: RealCorpus,
    size: int,
    stored: int,
    is_whole: bool,
    node: Node,
    result: Result,
    console: Console,
) -> None:
    """The first `size` texts are general memories, and those up to `stored` are of users."""
    users, spare = _users(corpus.texts[size:stored]), corpus.texts[stored:]
    material = Material(node.workspace.parent, corpus.texts[:size], corpus.vectors[:size], users)
    questions, round_s = _questions(spare), ROUND_S * min(size / FULL_FROM, 1)
    result.figures |= {"memories": size, "users": len(users.texts), "texts": corpus.source}
    result.notes.append(corpus.note)
    result.notes.append(f"{len(users.texts)} users have {USER_SIZE} memories each.")
    with ExitStack() as stack:
        console.print(f"loading {size:,} texts of {corpus.source} into each store ...")
        stores = own.fill_node(node, material)
        _add_peers(stack, stores, corpus, material, is_whole, result)
        if not is_whole:
            del stores.hybrid[own.OVER_HTTP], stores.vector[own.OVER_HTTP]
        with ExitStack() as copies:
            tiers = _tiers(copies, node, stored, (0, 50, 1) if is_whole else (0, 1))
            rates = _time_searches(tiers, questions, round_s)
        _report(console, result, "default recall by tier", rates, "1 % cold")
        _aim(result, "cold 1", rates, "1 % cold", "0 % cold", dict.fromkeys(CLIENTS, COLD_SHARE))

        quality = {name: _ndcg(search, material.texts) for name, search in stores.hybrid.items()}
        rates = _time_searches(stores.hybrid, questions, round_s)
        _report(console, result, "default recall", rates, own.NAME, "nDCG@10", quality)
        _aim(result, "default recall", rates, own.NAME, pgvector.ALL_WORDS, LEADS)

        quality = {name: _recall(search, corpus, size) for name, search in stores.vector.items()}
        rates = _time_searches(stores.vector, questions, round_s)
        _report(console, result, "fast recall", rates, own.NAME, "recall@10", quality)
        result.check("fast_recall_at_10", "of the nearest", quality[own.NAME], ">=", LEAST_RECALL)
        leads = dict.fromkeys(CLIENTS, FAST_LEAD)
        _aim(result, "fast recall", rates, own.NAME, pgvector.NAME, leads)

        quality = {name: _user_ndcg(search, users) for name, search in stores.of_user.items()}
        rates = _time_searches(stores.of_user, cycle(users.questions), round_s)
        _report(console, result, "recall of a user", rates, own.NAME, "nDCG@10", quality)

        if is_whole:
            rates = _time_storing(stores.store, spare, round_s)
            _report(console, result, "storing", rates, own.NAME)


def _tiers(stack: ExitStack, node: Node, size: int, cold: Sequence[int]) -> dict[str, Search]:
    """Nodes with the same memories, of which these percentages are cold; `node` gets the last."""
    node.stop()
    nodes = {percent: own.copy_of(node, f"cold{percent}") for percent in cold[:-1]}
    for each in nodes.values():
        stack.callback(each.stop)
    nodes[cold[-1]] = node
    for percent, each in nodes.items():
        own.start_with(each, size - size * percent // 100 if percent else None)
    for each in nodes.values():
        own.await_settled(each)
    return {f"{key} % cold": own.contender(each).hybrid[own.NAME] for key, each in nodes.items()}


def _add_peers(
    stack: ExitStack,
    stores: Contender,
    corpus: RealCorpus,
    material: Material,
    is_whole: bool,
    result: Result,
) -> None:
    """Fill the other stores. Vector searches get the `ef` at which pgvector is accurate."""
    size = len(material.texts)
    sockets = stack.enter_context(baseline_server(material.folder))
    table = stack.enter_context(pgvector.open_table(sockets, material))
    wanted = min(LEAST_RECALL, _recall(stores.vector[own.NAME], corpus, size))
    for table.ef in EFS:
        if (reached := _recall(table.contender.vector[pgvector.NAME], corpus, size)) >= wanted:
            break
    unmatched = table.unmatched([each.text for each in corpus.questions[:CHECKED]])
    result.figures |= {"ef_search": table.ef, "all_words_unmatched": round(unmatched, 3)}
    result.notes.append(
        f"pgvector's ef_search is {table.ef} by vector alone, for a recall@10 of {reached:.3f}, "
        f"and {pgvector.DEFAULT_EF} with words. No text has all words of {unmatched:.0%} of the "
        "questions."
    )
    others: dict[str, Callable[[], Contender]] = {
        "LanceDB": lambda: fill_lance(material),
        "mem0": lambda: stack.enter_context(open_mem0(sockets, material)),
        "Chroma": lambda: stack.enter_context(open_chroma(material, table.ef)),
    }
    peers = [table.contender]
    for name, fill in others.items() if is_whole else ():
        try:
            peers.append(fill())
        except BaselineMissing as missing:
            result.notes.append(f"{name} was left out: {missing}")
    for peer in peers:
        stores.hybrid |= peer.hybrid
        stores.vector |= peer.vector
        stores.of_user |= peer.of_user
        stores.store |= peer.store


def _users(texts: Sequence[str]) -> Users:
    """A user's question is one of their texts without some of its words."""
    owned = {f"user-{at}": texts[at : at + USER_SIZE] for at in range(0, len(texts), USER_SIZE)}
    pairs = [(user, text) for user, each in owned.items() for text in each]
    rng = random.Random(3)
    drawn = rng.choices(pairs, k=USER_QUESTIONS)
    return Users(owned, {_shortened(text, rng) or text: (user, text) for user, text in drawn})


def _questions(texts: Sequence[str]) -> Iterator[str]:
    rng = random.Random(2)
    for place in count():
        if question := _shortened(texts[place % len(texts)], rng):
            yield question


def _shortened(text: str, rng: random.Random) -> str:
    return " ".join(word for word in text.split() if rng.random() >= DROPPED)


def _user_ndcg(search: Search, users: Users) -> float:
    asked = list(islice(users.questions, CHECKED))
    hits = search(asked, 2).hits
    return ndcg([rank_of(users.questions[each][1], hits[each]) for each in asked])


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


def _time_searches(
    searches: Mapping[str, Search], questions: Iterator[str], round_s: float
) -> Rates:
    def ask(search: Search, clients: int, calls: int) -> Timing:
        return search(list(islice(questions, calls)), clients).timing

    return {
        column: _in_rounds(
            {name: partial(ask, each, n) for name, each in searches.items()}, n, round_s
        )
        for column, n in CLIENTS.items()
    }


def _time_storing(stores: Mapping[str, Store], texts: Sequence[str], round_s: float) -> Rates:
    unused = {name: iter(texts) for name in stores}

    def store(name: str, clients: int, per_call: int, calls: int) -> Timing:
        calls = min(calls, len(texts) // len(WRITERS) // (ROUNDS + 1) // per_call)
        return stores[name]([list(islice(unused[name], per_call)) for _ in range(calls)], clients)

    return {
        column: _in_rounds({name: partial(store, name, n, per_call) for name in stores}, n, round_s)
        for column, (n, per_call) in WRITERS.items()
    }


def _in_rounds(sides: Mapping[str, Timed], clients: int, round_s: float) -> dict[str, Turns]:
    """After a warm-up, each side makes as many calls per round as take it about `round_s`."""
    calls = {}
    for name, timed in sides.items():
        trial = timed(2 * clients + 4)
        calls[name] = max(2 * clients, round(round_s * len(trial.latencies) / trial.seconds))
    done = {name: Turns() for name in sides}
    for _ in range(ROUNDS):
        for name, timed in sides.items():
            done[name].timings.append(timed(calls[name]))
    return done


def _aim(
    result: Result, what: str, rates: Rates, name: str, other: str, goals: Mapping[str, float]
) -> None:
    for column, goal in goals.items():
        ratio = rates[column][name].by(rates[column][other])
        result.aim(_key(f"{what}, {column}"), f"rate by that of {other}", ratio, ">=", goal)


def _report(
    console: Console,
    result: Result,
    title: str,
    rates: Rates,
    base: str,
    measure: str = "",
    quality: Mapping[str, float] | None = None,
) -> None:
    """Print the rates, and that of `base` by each. Times per call are of the first column."""
    first, rows = next(iter(rates)), {}
    for name, turns in rates[first].items():
        row = {column: round(each[name].whole.rate, 1) for column, each in rates.items()}
        row |= {f"lead, {x}": round(each[base].by(each[name]), 2) for x, each in rates.items()}
        timing = turns.whole
        row["median ms"] = round(timing.percentile(50), 2)
        if timing.client_cpu_s:
            for who, seconds in (("server", timing.server_cpu_s), ("client", timing.client_cpu_s)):
                row[f"{who} CPU ms"] = round(1000 * seconds / len(timing.latencies), 2)
        if quality:
            row[measure] = round(quality[name], 3)
        rows[name] = row
    result.figures[_key(title)] = rows
    caption = f"A lead is the rate of {base} by that of the row. Times are per call, with {first}."
    table = Table(
        title=f"{title}, per second",
        caption=caption,
        title_justify="left",
        caption_justify="left",
        header_style="bold",
    )
    table.add_column(no_wrap=True)
    for heading in rows[base]:
        table.add_column(heading, justify="right")
    for name, row in rows.items():
        table.add_row(name, *(f"{row[each]:,}" if each in row else "" for each in rows[base]))
    console.print(table)


def _key(words: str) -> str:
    return words.replace(",", "").replace(" ", "_")
