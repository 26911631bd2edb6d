"""Legal holds by command: what is under one outlasts an erasure, and goes after the release."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from storage.model import id_text
from tests.support.commands import run
from tests.support.mesh import until
from tests.support.services import Edge, edge, served

__all__ = ["edge", "served"]

pytestmark = pytest.mark.postgres

GROUND = ("--ground", "gdpr-17-3-e")


async def rows(edge: Edge, count: int) -> bool:
    """Whether the node has this number of memories."""
    return bool(await edge.world.value("SELECT count(*) FROM memories") == count)


@pytest.mark.slow
async def test_what_is_held_outlasts_an_erasure_until_its_release(
    served: Edge, tmp_path: Path
) -> None:
    bob = await served.world.agent("bob")
    stored = [await served.world.store(bob, f"invoice {n}") for n in range(4)]
    kept, other = id_text(stored[0].id), id_text(stored[1].id)
    listed = tmp_path / "kept.jsonl"
    listed.write_text(f'{{"id": "{kept}"}}\n{{"id": "{other}"}}\n')

    placed = await run(served, "hold", "selection", str(listed), *GROUND, "--by", "file 12/26")
    assert "covers  2 memories" in placed.stdout
    await run(served, "hold", "memory", kept, "--ground", "law", "--review", "2031-01-31")
    erased = await run(served, "erase", "agent", "bob", "--yes", "--json")
    held = {each["id"]: each["hold"] for each in json.loads(erased.stdout)["held"]}
    assert held == {kept: 1, other: 1}
    assert await rows(served, 2)

    await run(served, "hold", "release", "1")
    await until(lambda: rows(served, 1), "the memory under no hold is deleted")
    left = await run(served, "hold", "list")
    assert re.search(r"2 +1 memory +law +local +\S+ +2031-01-31 +-", left.stdout), left.stdout
    await run(served, "hold", "release", "2")
    await until(lambda: rows(served, 0), "the other is deleted")
    all_holds = json.loads((await run(served, "hold", "list", "--released", "--json")).stdout)
    assert [each["hold"] for each in all_holds["holds"]] == [2, 1]
    kinds = await served.world.value("SELECT string_agg(kind, ' ' ORDER BY seq) FROM ledger")
    assert kinds.count("hold_placed") == kinds.count("hold_released") == 2


@pytest.mark.slow
async def test_a_user_of_an_erased_agent_with_held_rows_is_said_to_be_erased(served: Edge) -> None:
    kept = await served.world.store(await served.world.agent("bob"), "an invoice")
    await run(served, "hold", "memory", id_text(kept.id), *GROUND)
    await run(served, "erase", "agent", "bob", "--yes")
    answer = await served.post("/api/erasures/user", {"agent_id": "bob", "user_id": "ann"})
    assert answer.json()["code"] == "scope_erased"


async def test_a_hold_on_a_user_is_shown_as_such(served: Edge) -> None:
    await run(served, "remember", "Ann likes tea", "--user", "ann")
    placed = await run(served, "hold", "user", "ann", *GROUND)
    assert "covers  user ann at all agents" in placed.stdout
    listed = await run(served, "hold", "list")
    assert "user ann at all agents" in listed.stdout


async def test_a_hold_on_an_agent_refuses_its_erasure(edge: Edge) -> None:
    await edge.world.store(await edge.world.agent("bob"), "an invoice")
    scope = {"scope": {"kind": "agent", "id": "bob"}}
    placed = await edge.post("/api/holds", scope | {"ground": "law"})
    assert (placed.json()["covers"], placed.json()["name"]) == ("agent", "bob")
    assert (await edge.post("/api/erasures", scope)).json()["code"] == "hold_in_force"
    assert (await edge.request("DELETE", "/api/holds/1")).json()["released_at"] is not None
    assert (await edge.post("/api/erasures", scope)).is_success


async def test_a_hold_on_what_does_not_exist_names_it_and_keeps_nothing(edge: Edge) -> None:
    real = id_text((await edge.world.store(await edge.world.agent("bob"), "an invoice")).id)
    for body, error in (
        ({"memories": [real, "ab" * 16]}, "memory abababab-abab-abab-abab-abababababab not found"),
        ({"scope": {"kind": "agent", "id": "eve"}}, "neither a known name nor an id"),
        ({}, "exactly one of scope and memories is required"),
        ({"memories": [real], "ground": "fun"}, "ground"),
    ):
        answer = await edge.post("/api/holds", {"ground": "law"} | body)
        assert error in answer.json()["error"], answer.text
    assert (await edge.request("DELETE", "/api/holds/7")).status_code == 404
    assert await edge.world.value("SELECT count(*) FROM erasure_holds") == 0
