"""An officer finds the earlier versions of a match, and an erasure reaches as far as a forget."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from erasure import driver
from node.privacy.operations import subjects
from tests.support.changing_facts import found, post, store
from tests.support.commands import run
from tests.support.services import Edge, edge, served

__all__ = ["edge", "served"]

pytestmark = pytest.mark.slow

ADA = {"user_id": "ada"}
ADDRESSES = ("I live at 9 Kiln Row", "I live at 4 Mill Lane", "Ada Example lives at 1 Quay Street")


async def chain(edge: Edge, *contents: str, **fields: Any) -> list[str]:
    ids: list[str] = []
    for content in contents:
        ids.append(await store(edge, content, replaces=ids[-1:], tags=[content], **fields))
    return ids


async def erase(edge: Edge, **body: Any) -> dict[str, Any]:
    answer = await edge.post("/api/erasures/selection", body)
    assert answer.is_success, answer.text
    begun: dict[str, Any] = answer.json()
    if begun["erasure_id"]:
        await driver.drive(edge.services.erasure, begun["erasure_id"])
    return begun


async def left(edge: Edge) -> set[str]:
    return {row["content"] for row in await edge.world.rows("SELECT content FROM memories")}


@pytest.mark.parametrize("whose", [{}, ADA])
async def test_a_search_lists_what_a_match_has_replaced(edge: Edge, whose) -> None:
    kiln, mill, quay = await chain(edge, *ADDRESSES, **whose)

    async def search(name: str) -> dict[str, list[str]]:
        page = await post(edge, "subjects/search", words=[name])
        return {each["id"]: each["matched"] for each in page["memories"]}

    earlier = ["replaced by a match"]
    named = ["label: Ada Example", "text: Ada Example"]
    assert await search("Ada Example") == {kiln: earlier, mill: earlier, quay: named}
    assert [*await search("Kiln Row")] == [kiln]


@pytest.mark.parametrize("by_filter", [False, True])
async def test_the_earlier_versions_of_a_users_memory_are_erased(edge: Edge, by_filter) -> None:
    _, mill, _ = await chain(edge, *ADDRESSES, **ADA)
    body = {"filters": {"tags": [ADDRESSES[1]]}, **ADA} if by_filter else {"memories": [mill]}
    assert (await erase(edge, dry_run=True, **body))["plan"]["tiers"]["pg.memories"] == 2
    assert "current_again" not in await erase(edge, **body)
    assert await left(edge) == {ADDRESSES[2]}


async def test_a_hold_or_a_restriction_keeps_an_earlier_version(edge: Edge) -> None:
    _, kiln, mill, quay = await chain(edge, "I live at 2 Old Road", *ADDRESSES, **ADA)
    assert (await edge.post("/api/holds", {"memories": [kiln], "ground": "law"})).is_success
    assert (await edge.post("/api/restrictions", {"memories": [mill]})).is_success
    begun = await erase(edge, memories=[quay])
    status = (await edge.get(f"/api/erasures/{begun['erasure_id']}")).json()
    assert [each["id"] for each in status["held"]] == [kiln]
    assert await left(edge) == {*ADDRESSES[:2]}
    assert await found(edge, "I live at", include_superseded=True, **ADA) == set()


async def test_the_turns_that_an_edit_has_dropped_are_erased(edge: Edge) -> None:
    for city in ("Nantes", "Graz"):
        said = ["Hello there", "Hello, Ada", f"I live in {city}", f"{city} is lovely"]
        roles = ("user", "assistant") * 2
        messages = [{"role": role, "content": text} for role, text in zip(roles, said, strict=True)]
        done = await post(edge, "sessions/append", session="chat", messages=messages, **ADA)
    await erase(edge, memories=done["ids"])
    assert await left(edge) == {"Hello there", "Hello, Ada"}


async def test_erasing_a_note_without_a_user_names_what_is_current_again(served: Edge) -> None:
    kiln, mill, quay = await chain(served, *ADDRESSES)
    assert (await erase(served, memories=[quay], dry_run=True))["current_again"] == [mill]
    assert (await erase(served, memories=[quay]))["current_again"] == [mill]
    printed = (await run(served, "forget", mill, "--evidence", "--yes")).stdout
    assert f"current again  {kiln}\n" in printed
    assert await found(served, "I live at") == {kiln}


async def test_a_list_that_its_earlier_versions_make_too_long_is_erased_in_parts(
    served: Edge, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(subjects, "MAX_SELECTED", 4)
    ids = [(await chain(served, f"room {n}", f"flat {n}", **ADA))[-1] for n in range(3)]
    await post(served, "erasures/selection", 400, memories=ids)
    file = tmp_path / "ada.jsonl"
    file.write_text("".join(f'{{"id": "{each}"}}\n' for each in ids))
    for _ in range(2):
        erased = await run(served, "erase", "selection", str(file), "--yes")
        assert (erased.exit_code, await left(served)) == (2, set()), erased.output


async def test_a_part_that_went_with_an_earlier_part_is_no_error(edge: Edge) -> None:
    kiln, _, quay = await chain(edge, *ADDRESSES, **ADA)
    await erase(edge, memories=[quay])
    begun = await erase(edge, memories=[kiln])
    status = (await edge.get(f"/api/erasures/{begun['erasure_id']}")).json()
    assert status["notice"] == "Nothing was found to erase."
