"""Random histories of a team that corrects itself: all members agree on the present and the past.

A memory is current if it is live and no live memory replaces it, directly or through others.
`SEED=0-29` runs more histories.
"""

from __future__ import annotations

import random
from dataclasses import dataclass, field

import pytest

from node.memory import forget as ending
from node.memory.modify import Changes, modify
from storage.errors import NotFound, StateConflict
from storage.model import Memory
from tests.support.mesh import NarrowEmbedder, Town, until
from tests.support.seeds import each_seed
from tests.support.team import Member, all_find, member, pair, past_of

pytestmark = pytest.mark.slow

STEPS = ["say", "edit", "recover", "recover", "delete", "delete", *["forget"] * 3, *["replace"] * 7]


@dataclass(eq=False)
class Fact:
    author: Member
    memory: Memory
    earlier: set[Fact] = field(default_factory=set)
    state: str = "live"


class History:
    def __init__(self, town: Town, team: list[Member], rng: random.Random) -> None:
        self.town, self.team, self.rng = town, team, rng
        self.facts: list[Fact] = []

    def current(self) -> list[Fact]:
        live = [each for each in self.facts if each.state == "live"]
        return [each for each in live if not any(each in other.earlier for other in live)]

    def choose(self, facts: list[Fact], *states: str) -> list[Fact]:
        """At most one of the facts that their author can still change."""
        found = [each for each in facts if each.state in states and each.author in self.team]
        return self.rng.sample(found, min(1, len(found)))

    async def run(self, steps: list[str]) -> None:
        for step in steps:
            await getattr(self, step)()
            texts = [each.memory.content for each in self.current()]
            print(step, texts)
            await all_find(self.team, *texts)
            await until(self.has_one_past, "all members have the same past")

    async def has_one_past(self) -> bool:
        for fact in self.facts:
            moment = fact.memory.created_at
            first, *others = [await past_of(each.node, each.agent, moment) for each in self.team]
            if any(each != first for each in others):
                return False
        return True

    async def say(self, *replaced: Fact) -> None:
        who, text = self.rng.choice(self.team), f"staging port {5000 + len(self.facts)}"
        memory = await once_settled(who.says, text, *(each.memory for each in replaced))
        self.facts.append(Fact(who, memory, set(replaced).union(*(x.earlier for x in replaced))))

    async def replace(self) -> None:
        current = self.current()
        await self.say(*self.rng.sample(current, min(len(current), self.rng.choice((1, 1, 2)))))

    async def edit(self) -> None:
        for fact in self.choose(self.current(), "live"):
            who, text = fact.author, Changes(content=f"{fact.memory.content}0")
            fact.memory = await once_settled(
                modify, who.node.context, who.agent, fact.memory.id, text
            )

    async def forget(self) -> None:
        for fact in self.choose(self.facts[-4:], "live", "deleted"):
            await fact.author.node.forget(fact.author.agent, fact.memory.id)
            fact.state = "forgotten"

    async def delete(self) -> None:
        for fact in self.choose(self.facts[-4:], "live"):
            await ending.soft_delete(fact.author.node.context, fact.author.agent, [fact.memory.id])
            fact.state = "deleted"

    async def recover(self) -> None:
        for fact in self.choose(self.facts, "deleted"):
            await ending.recover(fact.author.node.context, fact.author.agent, fact.memory.id)
            fact.state = "live"

    async def restart(self) -> None:
        await self.rng.choice(self.team).restart()

    async def switch(self) -> None:
        for each in self.team:
            await each.restart(NarrowEmbedder())

    async def leave(self) -> None:
        node = self.team.pop(1).node
        await node.stop()
        await self.team[0].node.projects.revoke("team", node.id.hex(), keep_memories=True)

    async def join(self) -> None:
        first = self.team[0]
        self.team.append(await member(self.town, "cy", first.agent.project_id, first))


async def once_settled(change, *arguments) -> Memory:
    """A copy that was still on its way can hide a current memory for a moment."""

    async def attempt() -> Memory | None:
        try:
            return await change(*arguments)
        except (NotFound, StateConflict):
            return None

    return await until(attempt, "the memory can be changed")


@each_seed([0, 1])
async def test_all_members_agree_on_what_is_current(town: Town, seed: int) -> None:
    rng = random.Random(seed)
    steps = rng.sample([*STEPS, *STEPS, "restart"], 24)
    steps.insert(rng.randrange(len(steps)), "switch")
    history = History(town, [*await pair(town)], rng)
    await history.run(["say", "say", *steps, "leave", "join", "replace", "replace"])
