"""A colleague's correction works among the copies of exports as it does among the originals."""

from __future__ import annotations

import pytest

from storage.model import ReadPolicy
from tests.support.agent_calls import Caller, Json
from tests.support.services import Edge, edge

__all__ = ["edge"]

pytestmark = [pytest.mark.postgres, pytest.mark.parametrize("user", [None, "ann"])]

OLD, CLAIM, NEW = "The office is in Leeds", "is in Leeds", "The office is in York"


async def team(edge: Edge, project: str, user: str | None) -> tuple[Caller, Caller]:
    """The agent with the outdated memory, and the one that corrects it."""
    project_id = await edge.world.project(project)
    names = f"{project}-author", f"{project}-corrector"
    for name in names:
        await edge.world.agent(name, ReadPolicy.SHARED, project_id=project_id)
    return Caller(edge.services, names[0], user), Caller(edge.services, names[1], user)


async def tell(author: Caller) -> str:
    claim = {"entity": "Office", "aspect": "place", "claim": "town", "value": CLAIM}
    return await author.note(OLD, claim, visibility="global")


async def corrected(edge: Edge, user: str | None) -> tuple[Caller, Caller]:
    author, corrector = await team(edge, "first", user)
    await corrector.note(NEW, replaces=[await tell(author)], visibility="global")
    assert await author.texts() == set()
    return author, corrector


async def take(agent: Caller, lines: list[Json]) -> None:
    report = await agent.take(lines)
    assert [each for each in report["results"] if "error" in each] == []


@pytest.mark.parametrize("order", [1, -1])
async def test_a_copied_correction_holds_until_it_is_deleted(
    edge: Edge, user: str | None, order: int
) -> None:
    originals = await corrected(edge, user)
    for project in ("second", "third"):
        author, corrector = copies = await team(edge, project, user)
        for original, copy in [*zip(originals, copies, strict=True)][::order]:
            await take(copy, await original.export())
            assert await author.texts() == set()
        lines = await originals[0].export()
        correction = await corrector.id_of(NEW)
        await corrector("delete", id=correction)
        assert await author.texts() == {OLD, CLAIM}
        await take(author, lines)
        assert await author.texts() == {OLD, CLAIM}
        await corrector("recover", id=correction)
        assert await author.texts() == set()
        originals = copies


async def test_a_correction_that_was_removed_since_the_export_hides_no_copy(
    edge: Edge, user: str | None
) -> None:
    author, corrector = await corrected(edge, user)
    copy, _ = await team(edge, "second", user)
    lines = await author.export()
    await corrector("delete", id=await corrector.id_of(NEW))
    await take(copy, lines)
    assert await copy.texts() == await author.texts() == {OLD, CLAIM}


async def test_a_copy_in_the_project_follows_the_original_correction(
    edge: Edge, user: str | None
) -> None:
    author, corrector = await corrected(edge, user)
    project = (await author.export())[0]["project"]
    await author.plain("put_agent", name="heir", project=project, read_policy="shared")
    heir = Caller(edge.services, "heir", user)
    await take(heir, await author.export())
    assert await heir.texts() == set()
    await corrector("delete", id=await corrector.id_of(NEW))
    assert await heir.texts() == await author.texts() == {OLD, CLAIM}


async def test_a_later_export_ends_what_was_corrected_since(edge: Edge, user: str | None) -> None:
    author, corrector = await team(edge, "first", user)
    copy, colleague = await team(edge, "second", user)
    outdated = await tell(author)
    await take(copy, await author.export())
    await corrector.note(NEW, replaces=[outdated], visibility="global")
    await take(copy, await author.export())
    assert await copy.texts() == set()
    await take(colleague, await corrector.export())
    await colleague("delete", id=await colleague.id_of(NEW))
    assert await copy.texts() == {OLD, CLAIM}


async def test_an_equal_memory_takes_the_place_of_the_correction(
    edge: Edge, user: str | None
) -> None:
    originals = await corrected(edge, user)
    author, corrector = copies = await team(edge, "second", user)
    own = await corrector.note(NEW, visibility="global")
    for original, copy in zip(originals, copies, strict=True):
        await take(copy, await original.export())
    assert await author.texts() == set()
    await corrector("delete", id=own)
    assert await author.texts() == {OLD, CLAIM}
