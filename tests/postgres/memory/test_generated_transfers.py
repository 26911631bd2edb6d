"""After any history, an imported agent and a moved one answer, and forget, like the original."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from random import Random

import pytest

from storage.errors import MnemeshError
from tests.support.agent_calls import Caller, Json
from tests.support.mesh import Town, town
from tests.support.moved_agents import adopted, moved
from tests.support.seeds import each_seed

__all__ = ["town"]

pytestmark = pytest.mark.slow

USERS = (None, "ann", "bob")
NAMES = ("Harbour", "Lighthouse", "Ferry", "Market")


@dataclass
class Script:
    """Random operations of one agent. Equal seeds give equal operations in equal states."""

    agent: Caller
    random: Random
    count: int = 0

    async def step(self) -> str:
        """Returns what was done, and whether the node refused it."""
        self.count += 1
        steps: list[Callable[[Caller], Awaitable[object]]] = [
            *[self.note] * 4,
            *(self.replace, self.modify, self.hide, self.forget, self.forget, self.forget_claim),
            *(self.set_claim, self.set_claim, self.link, self.alias, self.merge, self.pin),
            *(self.propose, self.approve, self.assertion, self.turns, self.item),
        ]
        step = self.random.choice(steps)
        user = self.random.choice(USERS)
        try:
            await step(self.agent.of(user))
        except MnemeshError as error:
            return f"{step.__name__} for {user}: {type(error).__name__}"
        return f"{step.__name__} for {user}"

    def _claim(self) -> Json:
        slot = {"aspect": "state", "claim": self.random.choice(("colour", "size"))}
        return slot | {"entity": self.random.choice(NAMES), "value": f"value{self.count}"}

    def _slot(self) -> Json:
        claim = self._claim()
        return {"claim_key": claim.pop("claim"), **claim}

    def _link(self) -> Json:
        source, target = self.random.sample(NAMES, 2)
        return {"source_entity": source, "link_type": "uses", "target_entity": target}

    def _text(self) -> str:
        return f"{self.random.choice(NAMES)} has value{self.count}"

    async def _some(self, user: Caller, kind: str = "fact") -> Json:
        found = [each for each in await user.memories() if each["type"] == kind]
        if not found:
            raise MnemeshError("there is no such memory")
        return self.random.choice(sorted(found, key=lambda each: each["content"]))

    async def note(self, user: Caller) -> None:
        await user.note(
            self._text(),
            *[self._claim()][: self.random.randrange(3)],
            links=[self._link()][: self.random.randrange(2)],
            hints=[f"What is value{self.count}?"][: self.random.randrange(2)],
            visibility=self.random.choice(("global", "private")),
        )

    async def replace(self, user: Caller) -> None:
        await user("remember", content=self._text(), replaces=[(await self._some(user))["id"]])

    async def modify(self, user: Caller) -> None:
        old = await self._some(user)
        await user("modify", id=old["id"], content=f"{old['content']} and more{self.count}")

    async def hide(self, user: Caller) -> None:
        await user("modify", id=(await self._some(user))["id"], visibility="private")

    async def forget(self, user: Caller) -> None:
        await user("forget", id=(await self._some(user))["id"])

    async def forget_claim(self, user: Caller) -> None:
        await user("forget", id=(await self._some(user, "semantic"))["id"])

    async def set_claim(self, user: Caller) -> None:
        date = self.random.choice((None, None, "2020", "2999"))
        await user.change("set_claim_value", **self._slot(), holds_from=date)

    async def link(self, user: Caller) -> None:
        await user.change("create_link", **self._link())

    async def alias(self, user: Caller) -> None:
        entity = self.random.choice(NAMES)
        await user.change("create_entity_alias", entity=entity, alias=f"Alias{self.count}")

    async def merge(self, user: Caller) -> None:
        entity, source = self.random.sample(NAMES, 2)
        await user.change("merge_entities", entity=entity, sources=[source])

    async def pin(self, user: Caller) -> None:
        await user.change("pin_entity", entity=self.random.choice(NAMES))

    async def propose(self, user: Caller) -> None:
        await user("remember", content=self._text(), facts={"claims": [self._claim()]})

    async def approve(self, user: Caller) -> None:
        pending = (await user("list_proposals", status="pending"))["items"]
        for each in sorted(pending, key=lambda one: one["payload"]["value"])[:1]:
            await user("approve_proposal", proposal=each["id"])

    async def assertion(self, user: Caller) -> None:
        said = {"predicate": "believes", "content": f"It is said{self.count}"}
        await user(
            "change_ontology",
            operation="create_assertion",
            payload=said | {"entity": self.random.choice(NAMES)},
            source_kind="memory",
            source_id=(await self._some(user))["id"],
        )

    async def turns(self, user: Caller) -> None:
        messages = [{"role": "user", "content": self._text()}]
        await user("append_turns", session="chat", messages=messages, only_new=True)

    async def item(self, user: Caller) -> None:
        key = self.random.choice("ab")
        value = {"key": key, "count": self.count}
        await user("put_items", items=[{"namespace": ["n"], "key": key, "value": value}])


async def compare(original: Script, *others: Script) -> None:
    for user in USERS:
        expected = await original.agent.of(user).answers()
        for other in others:
            found = await other.agent.of(user).answers()
            for key in sorted({*found, *expected}):
                assert found.get(key) == expected.get(key), (other.agent.agent, user, key)


@each_seed(range(3))
async def test_an_imported_and_a_moved_agent_are_like_the_original(town: Town, seed: int) -> None:
    town.time_limit.deadline += 240  # a history has about 20,000 queries
    a, b = [await town.node(name) for name in "ab"]
    project = await town.join("p", a, b)
    _, leaving = [await a.agent(name, "", project) for name in ("original", "mover")]
    await b.agent("copy", "", project)
    original, mover = (Script(Caller(a.services, x), Random(seed)) for x in ("original", "mover"))
    for _ in range(60):
        assert await original.step() == await mover.step()

    copy = Script(Caller(b.services, "copy"), Random(), original.count)
    copy.random.setstate(original.random.getstate())
    lines = await original.agent.export()
    first = await copy.agent.take(lines)
    assert [each for each in first["results"] if "error" in each] == []
    again = await copy.agent.take(lines)
    assert (again["deduped"], again["lines"]) == (len(lines), len(lines))
    await adopted(b, await moved(a, leaving, b))
    mover.agent = Caller(b.services, "mover")

    for _ in range(4):
        await compare(original, mover, copy)
        for _ in range(10):
            assert await original.step() == await mover.step() == await copy.step()

    for script in (original, mover, copy):
        for user in map(script.agent.of, USERS):
            notes = [each["id"] for each in await user.memories() if each["type"] == "fact"]
            if notes:
                await user("forget", ids=notes)
    await compare(original, mover, copy)
