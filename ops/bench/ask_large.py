"""Simulated members with the default settings, all past `gossip.keep_all`.

Each has one agent, whose interest is the mean of its texts. It holds what that interest selects and
the second copies that it is given; the copies from before it reached `keep_all` are not modelled.
A question comes from a member that never wrote on its subject.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from typing import Final

import numpy as np
from numpy.typing import NDArray
from rich.console import Console
from rich.table import Table

from gossip.cores import interests
from gossip.cores.affinity import quantise, wants_each
from gossip.cores.interests import Rule
from gossip.cores.placement import Keeper, second_holders, should_describe
from gossip.cores.profile import AgentInterest, Profile, entries_of
from gossip.settings import PPM
from node.agents.interests import BACKGROUND, EXAMINED, OWN_NOTES
from node.embed.calibration import Calibration
from ops.bench.ask import LEARNED, SIZES, AskTask, place
from ops.bench.ask_mesh import MODEL, PROJECT, SimulatedMesh, TextMask, node_id
from ops.bench.result import Result
from ops.bench.text_tasks import Ranks, rank_of, within

MIN_COPIES: Final = 2
MIN_TEXTS: Final = 5
"""An agent with fewer has no interest, as with the default of `erasure.k_min`."""


def measure(console: Console, result: Result, task: AskTask, calibration: Calibration) -> None:
    """Add the figures of each size, with everyone online and with a third offline."""
    table = Table(header_style="bold", title="Past keep_all", title_justify="left")
    for title in ("members", "R@5", "a third offline", "copies", "of all", "MB", "of all"):
        table.add_column(title, justify="right")
    library = task.library
    sizes = np.array([len(text.encode()) for text in library.texts]) + 2 * library.vectors.shape[1]
    for nodes in SIZES:
        rng = random.Random(0)
        own, _, _ = place(task, nodes, "by subject", rng)
        profiles = [_profile(node, task, each, calibration) for node, each in enumerate(own)]
        held = _held(task, own, profiles)
        shares = []
        for name, away, least in (("", 0, 0.95), ("_offline", nodes // 3, 0.90)):
            absent = frozenset(rng.sample(range(nodes), away))
            shares.append(_share_found(task, own, held, profiles, absent))
            what = "recall@5 as a share of one store"
            result.check(f"large_{nodes}{name}", what, shares[-1], ">=", least)
        others = 1 - 1 / nodes
        copies = (np.sum(held) - len(sizes)) / nodes, len(sizes) * others
        megabytes = ((held @ sizes).sum() - sizes.sum()) / nodes / 1e6, sizes.sum() * others / 1e6
        result.figures[f"large_{nodes}_copies"] = [round(each) for each in copies]
        result.figures[f"large_{nodes}_mb"] = [round(each, 2) for each in megabytes]
        table.add_row(
            str(nodes),
            *(f"{each:.3f}" for each in shares),
            *(f"{each:,.0f}" for each in copies),
            *(f"{each:.2f}" for each in megabytes),
        )
    table.caption = "Copies, and their texts and vectors, per member and when keeping everything"
    console.print(table)


def _profile(node: int, task: AskTask, own: NDArray[np.int64], model: Calibration) -> Profile:
    assert model.tau is not None
    assert model.tau_of_means is not None
    rule = Rule(model.tau, model.tau_of_means, MIN_TEXTS, routine=model.routine)
    vectors = task.library.vectors
    others = np.setdiff1d(np.arange(len(vectors)), own)
    sample = vectors[np.random.default_rng(node).permutation(others)[:EXAMINED]]
    background = sample[interests.substantial(sample, rule)][:BACKGROUND]
    learnt = interests.learnt(vectors[own[:OWN_NOTES]], background, rule)
    found = [] if learnt is None else [AgentInterest(node_id(node), node_id(node), learnt)]
    entries, tau_ppm = entries_of(found, round(model.tau * PPM))
    return Profile(node_id(node), entries, tau_ppm, MODEL, 1, PROJECT)


def _held(task: AskTask, own: Sequence[NDArray[np.int64]], profiles: Sequence[Profile]) -> TextMask:
    """Which texts each node has, of shape (nodes, texts). No member is always on."""
    quantised = [quantise(each) for each in task.library.vectors]
    raw = [each.raw for each in quantised]
    held = np.array([wants_each(each.interests, raw, each.tau_ppm) for each in profiles])
    keepers = [Keeper(one.node_id, one, is_always_on=False, takes_any=True) for one in profiles]
    for home, places in enumerate(own):
        held[home, places] = True
        others = keepers[:home] + keepers[home + 1 :]
        for text in places[held[:, places].sum(axis=0) <= MIN_COPIES]:
            for peer in second_holders(quantised[text], others, (), MIN_COPIES):
                held[int.from_bytes(peer, "big"), text] = True
    return held


def _share_found(
    task: AskTask,
    own: Sequence[NDArray[np.int64]],
    held: TextMask,
    profiles: Sequence[Profile],
    absent: frozenset[int],
) -> float:
    """Recall@5 as a share of that of one store, which also has the texts of absent members."""
    present = [node for node in range(len(own)) if node not in absent]
    orphans = np.concatenate([np.empty(0, np.int64), *(own[node] for node in absent)])
    described = list(own)
    for node in present:
        copies = orphans[held[node, orphans]]
        others = [profiles[each] for each in present if each != node]
        chosen = should_describe(profiles[node], others, task.library.vectors[copies])
        described[node] = np.concatenate([own[node], copies[chosen]])
    by_id = {each.node_id: each for each in profiles}
    mesh = SimulatedMesh(task.library, described, list(held), by_id, absent=absent)
    subjects = [{task.subjects[text] for text in places} for places in own]
    rng = random.Random(0)
    got: Ranks = []
    alone: Ranks = []
    for at, (answer, text) in list(enumerate(task.asked))[LEARNED:]:
        if strangers := [node for node in present if task.subjects[answer] not in subjects[node]]:
            found = mesh.ask(rng.choice(strangers), text, task.vectors[at])
            got.append(rank_of(answer, found.places))
            alone.append(task.alone[at])
    return within(got, 5) / within(alone, 5)
