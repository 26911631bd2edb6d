"""Louvain communities of the knowledge graph, recomputed on read if links have changed."""

from __future__ import annotations

import json
import logging
import sys
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path
from subprocess import CalledProcessError
from typing import Final

import trio

from node.index.context import IndexContext
from node.knowledge.navigation import read_graph
from storage.model import AgentProfile
from storage.postgres.pool import Tx
from storage.rows.knowledge import communities, graphs
from storage.rows.knowledge.communities import Community, Pair

log = logging.getLogger(__name__)

PROGRAM: Final = (sys.executable, "-P", str(Path(__file__).with_name("louvain.py")))
DEADLINE_S: Final = 30.0
"""Timeout in seconds per graph; after it the previous communities are kept."""


async def list_communities(
    context: IndexContext, agent: AgentProfile, limit: int, offset: int, detections: trio.Lock
) -> list[Community]:
    """The communities of an agent's graphs, the largest first.

    `detections` lets one process at a time detect them.
    """
    async with detections:
        for graph, fingerprint in (await read_graph(context, agent, communities.changed)).items():
            await _detect(context, agent, graph, fingerprint)
    return await read_graph(context, agent, communities.page, limit, offset)


async def _detect(context: IndexContext, agent: AgentProfile, graph: int, fingerprint: str) -> None:
    pairs = await context.db.read(communities.pairs, graph)
    found = await _louvain(pairs) if pairs else {}
    if found is None:
        return

    async def store(tx: Tx) -> None:
        await graphs.lock_all(tx, agent.id)
        readable = await graphs.readable(tx, context.agents.viewer(agent))
        # Only if the links are still the same.
        if (await communities.changed(tx, readable)).get(graph) == fingerprint:
            await communities.replace(tx, graph, fingerprint, found, context.now())

    await context.db.transact(store)


async def _louvain(pairs: Sequence[Pair]) -> dict[bytes, bytes] | None:
    """Map each entity to the member of its community with the highest weighted degree.

    Returns None if the subprocess fails or times out.
    """
    degrees: defaultdict[bytes, float] = defaultdict(float)
    for one, other, weight in pairs:
        degrees[one] += weight
        degrees[other] += weight
    entities = sorted(degrees)
    numbers = {entity: number for number, entity in enumerate(entities)}
    links = [(numbers[one], numbers[other], weight) for one, other, weight in pairs]
    try:
        with trio.fail_after(DEADLINE_S):
            done = await trio.run_process(
                PROGRAM, stdin=json.dumps(links).encode(), capture_stdout=True, capture_stderr=True
            )
    except (trio.TooSlowError, CalledProcessError) as error:
        log.warning("the detection of communities failed, the former ones stay: %s", error)
        return None
    found: dict[bytes, bytes] = {}
    for members in json.loads(done.stdout):
        centre = max(
            (entities[number] for number in members), key=lambda each: (degrees[each], each)
        )
        found |= {entities[number]: centre for number in members}
    return found
