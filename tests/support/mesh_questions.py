"""Two nodes of `mesh.py` with different interests, and questions between them."""

from __future__ import annotations

from dataclasses import replace

from gossip.wire.messages import Ask
from node.search.mesh.recall import recall_mesh
from node.search.query import RecallQuery
from node.search.recall import RecallResult
from storage.model import AgentProfile, ProjectId, ReadPolicy
from tests.support.mesh import MeshNode, Town

ROSES = "roses garden soil"
SHIPS = "ships harbour crane"
WORDS = "the crane of the harbour lifts forty tons"
QUESTION = "how much does the crane lift"


async def ask(node: MeshNode, agent: AgentProfile, text: str = QUESTION) -> RecallResult:
    query = RecallQuery(query=text, agent=agent)
    return await recall_mesh(node.searching, node.mesh, query, auto=False)


async def two_nodes(town: Town) -> tuple[MeshNode, AgentProfile, MeshNode, AgentProfile, ProjectId]:
    """A gardener and a docker, each on a node of its own; neither gets what the other writes."""
    here, there = [await town.node(name) for name in ("here", "there")]
    project = await town.join("p", there, here)
    gardener = await here.agent("gardener", ROSES, project, ReadPolicy.SHARED)
    docker = await there.agent("docker", SHIPS, project, ReadPolicy.SHARED)
    await here.linked(there)
    here.mesh.replica.ask = replace(
        here.mesh.replica.ask, deadline_ms=30_000
    )  # a busy machine must not decide
    return here, gardener, there, docker, project


def words_of(project: ProjectId) -> Ask:
    """A question by words alone."""
    return Ask(bytes(16), project, "x", b"", (("crane",),), (), 10, 30_000)
