"""Members of one project, each on its own node, who keep all memories and apply corrections."""

from __future__ import annotations

from dataclasses import dataclass, replace

from node.memory import reads
from node.memory.superseding import corrections
from node.search.query import RecallQuery
from node.search.recall import recall
from node.workers.embedding_migration import estimate, reembed
from storage.filters import Filters
from storage.model import AgentProfile, ReadPolicy, to_ms
from storage.postgres.pool import open_database
from tests.support.memory import FakeEmbedder
from tests.support.mesh import FAST, MeshNode, until

KEEPS_ALL = replace(FAST, keep_all=1_000)


@dataclass(eq=False)
class Member:
    node: MeshNode
    agent: AgentProfile

    async def says(self, text, *replaced, **options):
        ids = tuple(each.id for each in replaced)
        return await self.node.remember(self.agent, text, replaces=ids, **options)

    async def finds(self, **options):
        query = RecallQuery(query="staging port", agent=self.agent, limit=50, **options)
        return {hit.memory.content for hit in (await recall(self.node.searching, query)).hits}

    async def restart(self, embedder=None):
        """Stop and start the node; in between, switch to another model if one is given."""
        node = self.node
        await node.stop()
        if embedder is not None:
            node.embedder = embedder
            await node.disconnect()
            async with open_database(node.asyncio_thread, node.target) as db:
                plan = await estimate(db, embedder, None)
                await reembed(db, embedder, plan, node.wall, lambda _: None)
        await node.start()
        node.tasks.start_soon(corrections.run, node.context)


async def member(town, name, project=None, founder=None, settings=KEEPS_ALL):
    embedder = FakeEmbedder() if founder is None else founder.node.embedder
    node = await town.node(name, settings=replace(settings, name=name), embedder=embedder)
    if founder is None:
        project = await town.join("team", node)
    else:
        await town.admit("team", founder.node, node)
    node.tasks.start_soon(corrections.run, node.context)
    return Member(node, await node.agent(name, "knitting wool", project, ReadPolicy.SHARED))


async def pair(town, settings=KEEPS_ALL):
    ann = await member(town, "ann", settings=settings)
    bob = await member(town, "bob", ann.agent.project_id, ann, settings)
    await ann.node.linked(bob.node)
    return ann, bob


async def past_of(node, agent, moment):
    """The ids of what was true at a moment, with the time at which each ended."""
    rows, _ = await reads.page(node.context, agent, limit=200, filters=Filters(as_of=moment))
    return {row.id: row.superseded_at and to_ms(row.superseded_at) for row in rows}


async def all_find(members, *texts):
    for each in members:

        async def found(each=each):
            return await each.finds() == {*texts}

        await until(found, f"{each.node.name} finds {texts}")
