"""Recall quality of a simulated mesh, compared with a single store that has all memories.

Each query is sent by a node that does not have the answer. It chooses the members to ask by their
digests (summaries of their memories). Results are relative to the single store, which ranks as a
node does.
"""

from __future__ import annotations

import random
import time
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final, Literal

import numpy as np
from numpy.typing import NDArray
from rich.console import Console
from rich.table import Table

from gossip.cores.affinity import quantise
from gossip.cores.digest import DIGEST_BYTES, decode
from gossip.cores.member_choice import KnownDigests
from gossip.cores.moment import Moment
from gossip.cores.profile import Profile, ProfileEntry
from gossip.settings import PPM
from node.embed.embedder import BundledEmbedder
from ops.bench.ask_mesh import ALPHA, MODEL, PROJECT, Corpus, SimulatedMesh, TextMask, node_id
from ops.bench.real_corpus import embedded
from ops.bench.result import Result
from ops.bench.synthetic import Vectors, unit
from ops.bench.text_tasks import (
    Ranks,
    changed_words,
    conversations,
    divided,
    docstrings,
    ndcg,
    rank_of,
    within,
)
from ops.tooling.corpus import load_default, question

INTERESTS = 16  # in the profile of a node
SIZES: Final = (12, 50, 200)
QUESTIONS: Final = 300
HARD_QUESTIONS: Final = 900
"""The single store answers under half of the hard queries, so the same error margin needs more."""
LEARNED: Final = 200
"""Uncounted warm-up queries, from which a mesh learns to distrust a lying member."""
WANTED: Final = 0.45
"""Minimum cosine between a text and a node's interest for that node to hold a replica."""
BUILT: Final = 450
"""Memories of the digest whose build is timed."""

Placement = Literal["by subject", "random", "one has half", "each its own"]
"""`each its own`: a node for each subject."""


@dataclass(frozen=True, slots=True)
class AskTask:
    """A retrieval task with its query vectors, and the results of the single store."""

    name: str
    library: Corpus
    subjects: Sequence[str]
    asked: Sequence[tuple[int, str]]
    vectors: Vectors
    alone: Ranks
    """Ranks of the correct answers in the single store."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """The results of a mesh; recall@5 and nDCG@10 are relative to the single store."""

    within_5: float
    ndcg_10: float
    asked: float  # mean members asked per query
    late_ms: float  # 95th percentile, with round trips of 5 to 80 ms
    digest_kib: tuple[float, float]  # median and largest


def measure_choice(
    console: Console,
    result: Result,
    dropped: AskTask,
    changed: AskTask,
    first: AskTask,
    spoken: AskTask,
) -> None:
    """Ask only for what the asking node lacks, in meshes with few copies or none."""
    asked: dict[str, float] = {}
    table = Table(header_style="bold", title="Shares of one store", title_justify="left")
    table.add_column("task", no_wrap=True)
    for title in ("R@5", "nDCG@10", "asked", "p95 ms", "KiB", "most KiB"):
        table.add_column(title, justify="right")

    def measure(
        task: AskTask,
        nodes: int,
        placement: Placement,
        least: float | None,
        *,
        silent: float = 0.0,
        liars: int = 0,
        is_ambition: bool = False,
    ) -> None:
        compare = result.aim if is_ambition else result.check
        faults = " 10 % silent" * bool(silent) + " one liar" * bool(liars)
        title = f"{task.name} {nodes} {placement}{faults}"
        found = ask_all(task, nodes, placement, silent=silent, liars=liars)
        shares = f"R@5 {found.within_5:.3f}  nDCG@10 {found.ndcg_10:.3f}  asked {found.asked}"
        console.print(f"{title:36} {shares}", highlight=False)
        figures = (found.within_5, found.ndcg_10, found.asked, found.late_ms, *found.digest_kib)
        table.add_row(title, *(f"{each:.3f}" for each in figures))
        name = title.replace(" by subject", "").replace(" % ", "_").replace(" ", "_")
        if least is None:
            result.figures[name] = round(found.within_5, 3)
        else:
            compare(name, "recall@5 as a share of one store", found.within_5, ">=", least)
        if least is not None and not faults:
            compare(f"{name}_ndcg", "nDCG@10 as a share of it", found.ndcg_10, ">=", least)
        asked[name] = found.asked

    for nodes in SIZES:
        least = 0.97 if nodes == SIZES[0] else 0.98
        measure(dropped, nodes, "by subject", least)
        # The texts depend on the installed packages; with some, no release has reached this.
        measure(changed, nodes, "by subject", least, is_ambition=True)
        measure(first, nodes, "by subject", 0.95)
    measure(changed, 50, "random", 0.95)
    measure(changed, 200, "random", 0.95)
    measure(changed, 50, "one has half", 0.98)
    measure(changed, 50, "by subject", 0.95, liars=1)
    measure(changed, 50, "by subject", 0.90, silent=0.1)
    measure(spoken, len(set(spoken.subjects)), "each its own", None)
    result.notes.append(
        "`talks` has no target: a turn is ranked with its neighbours, and if each speaker has a "
        "node that keeps only their turns, no node has those."
    )
    whole = replace(spoken, name="whole talks", subjects=[talk for talk, _ in spoken.library.order])
    measure(whole, len(set(whole.subjects)), "each its own", 0.95)
    most = max(asked, key=asked.__getitem__)
    result.check("asked", f"members of a question, mean of {most}", asked[most], "<=", 3)
    build_ms, kib = time_build(changed.library)
    result.aim("build_ms", f"digest of {BUILT} memories", build_ms, "<=", 150)
    result.check("digest_kib", "the same", kib, "<=", DIGEST_BYTES / 1024)
    result.aim("choice_ms", "among 200 full digests, median", time_choice(changed), "<=", 5)
    console.print(table)


def tasks(embedder: BundledEmbedder, size: int) -> tuple[AskTask, AskTask, AskTask]:
    """Three tasks that find docstrings: by dropped words, changed words, and the first sentence."""
    every = load_default()
    documents = every[:: -(-len(every) // size)]
    texts = [document.text for document in documents]
    subjects = [document.subject for document in documents]
    library = Corpus(texts, embedded(texts, embedder))
    dropped = [(place, question(document)) for place, document in enumerate(documents)]
    changed = changed_words(texts)
    hard = docstrings(size, LEARNED + HARD_QUESTIONS)
    by_rest = {divided(document.text)[1]: document.subject for document in every}
    return (
        _task("dropped", library, subjects, dropped, embedder),
        _task("changed", library, subjects, changed.asked, embedder),
        _task(
            "hard",
            Corpus(hard.texts, embedded(hard.texts, embedder)),
            [by_rest[text] for text in hard.texts],
            hard.asked,
            embedder,
            HARD_QUESTIONS,
        ),
    )


def talks(embedder: BundledEmbedder) -> AskTask:
    """The task of finding a conversation turn by a question; its subject is the speaker."""
    task = conversations()
    library = Corpus(task.texts, embedded(task.texts, embedder), task.order)
    speakers = [text.partition(": ")[0] for text in task.texts]
    return _task("talks", library, speakers, task.asked, embedder)


def _task(
    name: str,
    library: Corpus,
    subjects: Sequence[str],
    asked: Sequence[tuple[int, str]],
    embedder: BundledEmbedder,
    questions: int = QUESTIONS,
) -> AskTask:
    chosen = np.linspace(0, len(asked) - 1, min(len(asked), LEARNED + questions)).astype(int)
    asked = random.Random(0).sample([asked[at] for at in chosen], len(chosen))
    vectors = embedded([text for _, text in asked], embedder)
    every = np.ones(len(library.texts), np.bool_)
    alone = [
        rank_of(place, [hit.place for hit in library.recall(text, vector, every)])
        for (place, text), vector in zip(asked, vectors, strict=True)
    ]
    return AskTask(name, library, subjects, asked, vectors, alone)


def ask_all(
    task: AskTask, nodes: int, placement: Placement, *, silent: float = 0.0, liars: int = 0
) -> Outcome:
    """Run the queries of a task on a mesh; with liars, the warm-up queries run first."""
    rng = random.Random(0)
    own, held, profiles = place(task, nodes, placement, rng)
    lying = frozenset(range(nodes - liars, nodes))
    mesh = SimulatedMesh(task.library, own, held, profiles, silent, lying)
    got: Ranks = []
    alone: Ranks = []
    asked: list[int] = []
    times: list[int] = []
    for at, (answer, text) in enumerate(task.asked):
        strangers = [node for node in range(nodes - liars) if not held[node][answer]]
        if not strangers or (at < LEARNED and not liars):
            continue
        found = mesh.ask(rng.choice(strangers), text, task.vectors[at])
        if at >= LEARNED:
            got.append(rank_of(answer, found.places))
            alone.append(task.alone[at])
            asked.append(found.asked)
            times.append(found.ms)
    kib = np.array(mesh.digest_bytes) / 1024
    return Outcome(
        within(got, 5) / within(alone, 5),
        ndcg(got) / ndcg(alone),
        round(float(np.mean(asked)), 2),
        float(np.percentile(times, 95)),
        (float(np.median(kib)), float(kib.max())),
    )


def place(
    task: AskTask, nodes: int, placement: Placement, rng: random.Random
) -> tuple[list[NDArray[np.int64]], list[TextMask], dict[bytes, Profile]]:
    """Distribute the texts; returns each node's own texts, all it holds, and interest profiles.

    A node has 1 to 4 subjects. A text is owned by a node with its subject, and replicated to nodes
    with a similar interest. With placement `random`, any node owns it and there are no replicas.
    """
    subjects = sorted(set(task.subjects))
    keepers: dict[str, list[int]] = {subject: [] for subject in subjects}
    for node in range(nodes):
        for subject in rng.sample(subjects, rng.randint(1, 4)):
            keepers[subject].append(node)
    anywhere = range(nodes)
    if placement == "each its own":
        keepers = {subject: [node] for node, subject in enumerate(subjects)}
    homes = np.array(
        [
            0
            if placement == "one has half" and rng.random() < 0.5
            else rng.choice(anywhere if placement == "random" else keepers[subject] or anywhere)
            for subject in task.subjects
        ]
    )
    own = [np.flatnonzero(homes == node) for node in range(nodes)]
    held = [homes == node for node in range(nodes)]
    if placement == "random" or task.library.order:
        return own, held, {}
    interests = [_interests(task, places) for places in own]
    vectors = task.library.vectors
    for node, directions in enumerate(interests):
        held[node] |= (vectors @ directions.T).max(axis=1, initial=-1.0) >= WANTED
    return own, held, {node_id(node): profile(node, each) for node, each in enumerate(interests)}


def _interests(task: AskTask, places: NDArray[np.int64]) -> Vectors:
    """The mean vectors of the subjects with the most texts among `places`."""
    by_subject: dict[str, list[int]] = {}
    for each in places.tolist():
        by_subject.setdefault(task.subjects[each], []).append(each)
    largest = sorted(by_subject.values(), key=len, reverse=True)[:INTERESTS]
    means = [task.library.vectors[chosen].mean(axis=0) for chosen in largest]
    return unit(np.array(means, np.float32).reshape(len(means), task.library.vectors.shape[1]))


def profile(node: int, directions: Vectors) -> Profile:
    """The profile of a node with these interests."""
    entries = tuple(ProfileEntry(bytes(16), quantise(each).raw, 0) for each in directions)
    return Profile(node_id(node), entries, round(WANTED * PPM), MODEL, 1, PROJECT)


def time_build(library: Corpus) -> tuple[float, float]:
    """Milliseconds to build a digest, best of five, and its size in KiB."""
    places = random.Random(0).sample(range(len(library.texts)), min(BUILT, len(library.texts)))
    times = []
    for _ in range(5):
        started = time.perf_counter()
        body = library.digest(places, 0)
        times.append((time.perf_counter() - started) * 1_000)
    return min(times), len(body) / 1024


def time_choice(task: AskTask) -> float:
    """Milliseconds to choose among 200 full digests; median over queries, best of 3 each."""
    rng, known = random.Random(0), KnownDigests()
    members = [node_id(node) for node in range(200)]
    count = min(BUILT // 2, len(task.library.texts))
    for member in members:
        places = rng.sample(range(len(task.library.texts)), count)
        known.accept(decode(task.library.digest(places, int.from_bytes(member, "big"))))
    times = []
    for (_, text), vector in zip(task.asked[:50], task.vectors, strict=False):
        asked = task.library.question(text, vector)
        turns = []
        for _ in range(3):
            started = time.perf_counter()
            known.choose(asked, members, ALPHA, Moment(0, 0))
            turns.append((time.perf_counter() - started) * 1_000)
        times.append(min(turns))
    return float(np.median(times))
