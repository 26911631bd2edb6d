"""Checks of gossip and recall: which nodes received which memories, and whether they are found."""

from __future__ import annotations

import random
import time
from collections import Counter
from collections.abc import Sequence
from typing import Final

from rich.markup import escape

from ops.mesh import evidence
from ops.mesh.evidence import Spread
from ops.mesh.findings import share
from ops.mesh.mesh_run import OWN_AGENT, MeshRun, mesh_of, samples
from ops.mesh.nodes import Node
from ops.mesh.writers import Written
from ops.tooling.corpus import question

SETTLE_S: Final = 90.0
PER_AGENT: Final = 12  # recalls
ACROSS: Final = 30  # recalls of memories of another node
RELOADED: Final = 5  # cold hits that are recalled again
TOP: Final = 5  # hits per recall


def check_gossip(mesh: MeshRun) -> None:
    """Compare the copies on each node with its interests, after gossip has ended."""
    with mesh.phase("Memories spread to the nodes whose agents are interested"):
        first, settled = wait_for_gossip(mesh)
        recall = share(settled.arrived, settled.wanted)
        precision = share(settled.useful, settled.sends)
        mesh.findings.note("gossip.diffs", settled.diffs)
        mesh.findings.note("gossip.wanted", settled.wanted)
        mesh.findings.note("gossip.recall_when_writing_ended", share(first.arrived, first.wanted))
        mesh.findings.note("gossip.served_by_repair", settled.served)
        mesh.findings.note("gossip.unwanted_held", settled.unwanted)
        mesh.findings.note("gossip.walk_stops", walk_stops(mesh))
        mesh.findings.check(
            "gossip.recall",
            "share of wanted copies that arrived, by walks and repair",
            recall,
            ">=",
            0.9,
            "gossip/cores/walk.py, gossip/drivers/copies/repair.py, GET /api/members of each node",
        )
        blind = share(settled.wanted, (len(mesh.nodes) - 1) * settled.diffs)
        mesh.findings.note("gossip.blind_precision", blind)
        mesh.findings.check(
            "gossip.precision",
            "share of sends to nodes that want the memory; the limit is that of sending to all",
            precision,
            ">",
            blind,
            "gossip/cores/walk.py (picks), table profiles",
        )
        mesh.findings.check(
            "gossip.sends",
            "copies sent for all memories, fewer than by flooding",
            settled.sends,
            "<",
            settled.flood_sends,
            "table deliveries of each node",
        )
        mesh.findings.note("gossip.flood_sends", settled.flood_sends)
        mesh.say(
            f"{settled.diffs:,} announcements; {settled.arrived:,} of {settled.wanted:,} wanted "
            f"copies arrived"
        )
        mesh.say(
            f"{settled.sends:,} sends ({settled.served:,} of them by repair), flooding takes "
            f"{settled.flood_sends:,}; {precision:.0%} of the sends were wanted, "
            f"sending to all has {blind:.0%}"
        )


def walk_stops(mesh: MeshRun) -> dict[str, int]:
    """Number of ended walks by reason, since the last start of each node."""
    stops: Counter[str] = Counter()
    for node in mesh.nodes:
        for labels, value in samples(node.api.text("/metrics"), "mnemesh_gossip_walk_stop_total"):
            stops[labels["reason"]] += int(value)
    return dict(sorted(stops.items()))


def wait_for_gossip(mesh: MeshRun) -> tuple[Spread, Spread]:
    """The distribution of copies now, and when no copy is on its way and 99 % have arrived."""
    first = last = evidence.spread(mesh.nodes)
    deadline = time.monotonic() + SETTLE_S
    while time.monotonic() < deadline:
        if not any(
            each["backlog"] + each["unanswered_copies"] for each in map(mesh_of, mesh.nodes)
        ):
            last = evidence.spread(mesh.nodes)
            if last.arrived >= 0.99 * last.wanted:
                break
        time.sleep(1.0)
    return first, last


def check_own_recall(mesh: MeshRun, rng: random.Random) -> None:
    """Recall memories on the node where they were written, by their text and by a shortened one."""
    with mesh.phase("Agents recall their own memories"):
        asked = [written for writer in mesh.writers for written in sample(mesh, writer.name, rng)]
        found = half = cold = returned = 0
        for written in asked:
            api = mesh.home_of(written).api
            hits = api.recall(written.agent, written.document.text, TOP)
            found += bool(hits) and hits[0]["id"] == written.id
            if any(hit["id"] == written.id and hit["tier"] == "cold" for hit in hits):
                cold += 1
                returned += cold <= RELOADED and becomes_hot(mesh, written)
            hits = api.recall(written.agent, question(written.document), TOP)
            half += any(hit["id"] == written.id for hit in hits)
        mesh.findings.note("self_recall_asked", len(asked))
        mesh.findings.note("self_question_recall_at_5", share(half, len(asked)))
        mesh.findings.check(
            "self_recall_at_1",
            "share of own memories that are the first hit for their own text",
            share(found, len(asked)),
            ">=",
            0.95,
            "node/search/recall.py, node/search/hits.py",
        )
        mesh.say(f"{found} of {len(asked)} memories are the first hit for their own text")
        mesh.say(f"{half} are among the first {TOP} hits when a quarter of the words is missing")
        mesh.findings.check(
            "graph_searches",
            "searches that went through the HNSW graph",
            sum(node.api.get("/api/status")["hot"]["graph_searches"] for node in mesh.nodes),
            ">=",
            len(asked),
            "storage/hot/searcher.py",
        )
        check_tiers(mesh, cold, returned)


def becomes_hot(mesh: MeshRun, written: Written) -> bool:
    """Whether a cold hit is resident within 5 s; a worker loads cold hits each second."""
    for _ in range(10):
        time.sleep(0.5)
        hits = mesh.home_of(written).api.recall(written.agent, written.document.text, TOP)
        if any(hit["id"] == written.id and hit["tier"] == "hot" for hit in hits):
            return True
    return False


def sample(mesh: MeshRun, agent: str, rng: random.Random) -> list[Written]:
    """Some memories of an agent, old and new."""
    own = sorted(mesh.ledger.of(agent=agent), key=lambda each: each.id)
    return rng.sample(own, min(PER_AGENT, len(own)))


def check_tiers(mesh: MeshRun, cold: int, returned: int) -> None:
    """Check that evicted memories are found in PostgreSQL and loaded again."""
    mesh.count_residents()
    rows = residents = 0
    for node in mesh.nodes:
        here = evidence.query(
            node, "SELECT count(*) FROM memories WHERE deleted_at IS NULL AND kind <> 'agent'"
        )
        rows += here[0][0]
        residents += node.api.get("/api/status")["resident"]
    mesh.findings.note("resident", residents)
    mesh.findings.check(
        "evicted",
        "memories that are only in PostgreSQL now",
        rows - residents,
        ">",
        0,
        "storage/hot/writer.py (ceiling)",
    )
    mesh.findings.check(
        "reloaded",
        "cold hits that are resident soon afterwards",
        returned,
        ">",
        0,
        "node/index/residency.py (reload)",
    )
    mesh.findings.check(
        "resident_max",
        "highest number of residents on a node, at most the ceiling",
        mesh.resident_max,
        "<=",
        mesh.ceiling,
        "storage/hot/writer.py (ceiling)",
    )
    mesh.say(
        f"{rows:,} rows on all nodes, {residents:,} of them resident "
        f"(ceiling {mesh.ceiling} a node); {cold} hits were cold, "
        f"{returned} of {RELOADED} loaded again"
    )


def check_cross_recall(mesh: MeshRun, rng: random.Random) -> None:
    """Recall on node C memories that were written on A."""
    with mesh.phase("Node C finds memories that were written on node A"):
        asked = copies_on(mesh, mesh.node("A"), mesh.node("C"), rng, ACROSS)
        node = mesh.node("C")
        reader = mesh.reader_of(node)
        answered: list[Written] = []
        for written in asked:
            hits = node.api.recall(reader, question(written.document), TOP)
            if any(hit["id"] == written.id and hit["foreign"] for hit in hits):
                answered.append(written)
        mesh.findings.note("cross_recall_asked", len(asked))
        mesh.findings.check(
            "cross_recall",
            f"share of recalls on C with the memory of A among the first {TOP} hits",
            share(len(answered), len(asked)),
            ">=",
            0.8,
            "gossip (did it arrive?), read policy of the asking agent",
        )
        if answered:
            shown = min(answered, key=lambda each: len(each.document.text))
            asks = escape(repr(question(shown.document)))
            wrote = escape(repr(shown.document.text[:150]))
            mesh.say(f"[italic]{escape(reader)}[/] on C recalls: {asks}")
            mesh.say(f"[italic]{escape(shown.agent)}[/] on A wrote: {wrote}")
        mesh.say(f"{len(answered)} of {len(asked)} memories of A were found on C")


def copies_on(
    mesh: MeshRun, home: Node, holder: Node, rng: random.Random, count: int
) -> list[Written]:
    """Up to `count` memories written on `home` with a copy on `holder`."""
    there = evidence.held(holder)
    shared = [each for each in mesh.ledger.of(node=home.name) if evidence.raw(each.id) in there]
    shared.sort(key=lambda each: each.id)
    return rng.sample(shared, min(count, len(shared)))


def count_readable(nodes: Sequence[Node], written: Sequence[Written]) -> int:
    """Number of (memory, node) pairs where the memory is found by id or by its own text."""
    left = 0
    for node in nodes:
        for each in written:
            hits = node.api.recall(OWN_AGENT, each.document.text, 10)
            seen = any(hit["id"] == each.id for hit in hits)
            left += seen or node.api.has(OWN_AGENT, each.id)
    return left
