"""A copy is current again when its original is, unless the importing agent has changed it."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

import pytest

from tests.support.agent_calls import Caller
from tests.support.commands import done
from tests.support.memory import World
from tests.support.services import Edge, edge, served

__all__ = ["edge", "served"]

pytestmark = pytest.mark.slow

each_user = pytest.mark.parametrize("user", [None, "ann"])
each_kind = pytest.mark.parametrize("kind", ["memory", "claim"])


@dataclass
class Agent(Caller):
    """A caller for whom a second passes before each call."""

    world: World = field(kw_only=True)

    async def plain(self, name: str, /, **fields: Any) -> Any:
        self.world.pass_time(seconds=1)
        return await super().plain(name, **fields)


async def agents(served: Edge, user: str | None = None) -> list[Caller]:
    names = ("source", "copy")
    for name in names:
        await done(served, "agent", "add", name)
    return [Agent(served.services, name, user, world=served.world) for name in names]


async def state(agent: Caller, *values: str, kind: str = "claim") -> None:
    """Let each value replace the current one."""
    for value in values:
        if kind == "claim":
            slot = {"entity": "Shop", "aspect": "place", "claim_key": "town"}
            await agent.change("set_claim_value", **slot, value=value)
        else:
            await agent.note(value, replaces=[await agent.id_of(x) for x in await agent.texts()])


async def restore(agent: Caller, value: str) -> None:
    await agent.change("restore_claim_version", attribute=await agent.id_of(value))


async def forget(agent: Caller, value: str) -> None:
    await agent("forget", id=await agent.id_of(value))


@each_user
@each_kind
async def test_only_a_general_memory_is_current_without_its_forgotten_successor(
    served: Edge, kind: str, user: str | None
) -> None:
    source, copy = await agents(served, user)
    await state(source, "Lisbon", "Oslo", kind=kind)
    lines = await source.export()
    await forget(source, "Oslo")
    for _ in range(2):
        await copy.take(lines)
        assert await copy.texts() == await source.texts() == (set() if user else {"Lisbon"})


@each_kind
async def test_forgetting_the_middle_of_a_chain_brings_nothing_back(
    served: Edge, kind: str
) -> None:
    source, copy = await agents(served)
    await state(source, "Lisbon", "Oslo", "Rome", kind=kind)
    lines = await source.export()
    await forget(source, "Oslo")
    for _ in range(2):
        await copy.take(lines)
        assert await copy.texts() == {"Rome"}
    await forget(copy, "Rome")
    assert await copy.texts() == {"Lisbon"}


@pytest.mark.parametrize("is_archived", [False, True])
async def test_the_claims_and_links_of_a_memory_return_with_it(
    served: Edge, is_archived: bool
) -> None:
    source, copy = await agents(served)
    claim = {"entity": "Shop", "aspect": "place", "claim": "town", "value": "Lisbon"}
    link = {"source_entity": "Shop", "link_type": "uses", "target_entity": "Lisbon"}
    old = await source.note("The shop is in Lisbon", claim, links=[link])
    await source.note("Oslo", replaces=[old])
    lines = await source.export()
    await forget(source, "Oslo")
    if is_archived:
        (stored,) = (await source("list_links", entity="Shop"))["items"]
        await source.change("archive_link", link=stored["id"])
    await copy.take(lines)
    assert await copy.texts() == {"The shop is in Lisbon", "Lisbon"}
    assert len((await copy("list_links", entity="Shop"))["items"]) == (0 if is_archived else 1)


async def test_an_archived_value_brings_nothing_back(served: Edge) -> None:
    source, copy = await agents(served)
    await state(source, "Lisbon", "Oslo")
    lines = await source.export()
    await source.change("archive_claim_value", attribute=await source.id_of("Oslo"))
    await copy.take(lines)
    assert await copy.texts() == await source.texts() == set()


@each_kind
async def test_a_later_export_resumes_a_copy_whose_successor_never_came(
    served: Edge, kind: str
) -> None:
    source, copy = await agents(served)
    await state(source, "Lisbon", kind=kind)
    earlier = await source.export()
    await state(source, "Oslo", kind=kind)
    lines = await source.export()
    await copy.take([each for each in lines if each["content"] == "Lisbon"])
    await copy.take(earlier)
    assert await copy.texts() == set()
    await forget(source, "Oslo")
    await copy.take(await source.export())
    assert await copy.texts() == {"Lisbon"}


@each_user
async def test_a_copy_follows_each_restored_value_and_no_earlier_export(
    served: Edge, user: str | None
) -> None:
    source, copy = await agents(served, user)
    await state(source, "Oslo", "Rome")
    exports = [await source.export()]
    await copy.take(exports[0])
    for value in ("Oslo", "Rome", "Oslo"):
        await restore(source, value)
        exports.append(await source.export())
        report = await copy.take(exports[-1])
        assert [x["merged"] for x in report["results"] if "merged" in x] == [["superseded_by"]]
        for lines in reversed(exports):
            await copy.take(lines)
            assert await copy.texts() == {value}
    for agent in (source, copy):
        await forget(agent, "Oslo")
    assert await copy.texts() == await source.texts()


@pytest.mark.parametrize("values", [["Oslo"], ["Oslo", "Rome"]])
async def test_an_earlier_export_leaves_a_value_that_arrived_restored(
    served: Edge, values: list[str]
) -> None:
    source, copy = await agents(served)
    await state(source, "Oslo", "Rome")
    for value in values:
        earlier = await source.export()
        await restore(source, value)
    for lines in (await source.export(), earlier):
        await copy.take(lines)
        assert await copy.texts() == {values[-1]}


@pytest.mark.parametrize("is_restored_last", [False, True])
async def test_a_copy_follows_a_restored_and_a_new_value_at_once(
    served: Edge, is_restored_last: bool
) -> None:
    source, copy = await agents(served)
    await state(source, "Oslo", "Rome")
    await copy.take(await source.export())
    if not is_restored_last:
        await restore(source, "Oslo")
    await state(source, "Paris")
    if is_restored_last:
        await restore(source, "Oslo")
    await copy.take(await source.export())
    assert await copy.texts() == {"Oslo" if is_restored_last else "Paris"}


@pytest.mark.parametrize("own", ["Paris", "Rome"])
async def test_a_claim_that_the_importing_agent_has_changed_stays(served: Edge, own: str) -> None:
    source, copy = await agents(served, "ann")
    await state(source, "Oslo", "Rome")
    await copy.take(await source.export())
    await state(copy, "Paris")
    if own == "Rome":
        await restore(copy, "Rome")
    await restore(source, "Oslo")
    await copy.take(await source.export())
    assert await copy.texts() == {own}
