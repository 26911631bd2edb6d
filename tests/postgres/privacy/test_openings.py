"""Proofs that a certificate counts one memory, from the command line to the verifier."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from erasure import driver, supplement
from erasure.offline import hashes
from tests.support.commands import run
from tests.support.erasure_scopes import erased
from tests.support.services import Edge, edge, served

__all__ = ["edge", "served"]

pytestmark = pytest.mark.postgres

OPENED = "SELECT count(*) FROM ledger WHERE kind = 'opened'"


async def notes(edge: Edge, name: str, count: int) -> list[str]:
    agent = await edge.world.agent(name)
    return [(await edge.world.store(agent, f"{name} note {n}")).id.hex() for n in range(count)]


async def status_of(edge: Edge, erasure_id: str, memory_id: str) -> int:
    answer = await edge.post(f"/api/erasures/{erasure_id}/opening", {"memory_id": memory_id})
    return answer.status_code


@pytest.mark.slow
async def test_the_verifier_accepts_an_opening_and_no_changed_one(
    served: Edge, tmp_path: Path
) -> None:
    ids = await notes(served, "bob", 5)
    await erased(served, "bob")
    folder, file = tmp_path / "evidence", tmp_path / "opening.json"
    verify = ("verify", str(folder), "--trust", str(folder / "trust.json"), "--opening", str(file))

    written = await run(served, "erasure", "opening", "bob", ids[3], "-o", str(file))
    await run(served, "certificate", "bob", "-o", str(folder))
    right = await run(served, *verify)
    file.write_text(file.read_text().replace(json.loads(file.read_text())["leaf"], "0" * 64))
    wrong = await run(served, *verify)

    assert (written.exit_code, right.exit_code, wrong.exit_code) == (0, 2, 1), right.output
    assert f"record {ids[3]} is under pg.memories" in " ".join(right.output.split())
    entries = await served.world.value("SELECT array_agg(payload) FROM ledger")
    assert not [each for each in entries if ids[3].encode() in each]
    assert await served.world.value(OPENED) == 1


async def test_no_leaf_of_a_certificate_is_found_from_a_dictionary(edge: Edge) -> None:
    """Even the right memory id gives the certified leaf only with that erasure's secret key."""
    (memory_id,) = await notes(edge, "bob", 1)
    await notes(edge, "eve", 1)
    erasure_ids = []
    for name in ("bob", "eve"):
        begun = await edge.post("/api/erasures", {"scope": {"kind": "agent", "id": name}})
        erasure_ids.append(begun.json()["erasure_id"])
        await driver.drive(edge.services.erasure, erasure_ids[-1])
    opening = await edge.post(f"/api/erasures/{erasure_ids[0]}/opening", {"memory_id": memory_id})
    keys = edge.services.local.keys
    own_key, other_key = map(keys.create_leaf_key, erasure_ids)  # it returns an existing key

    def is_certified_with(key: bytes) -> bool:
        return hashes.leaf(key, "pg.memories", memory_id).hex() == opening.json()["leaf"]

    assert is_certified_with(own_key)
    guesses = (b"", bytes(32), erasure_ids[0].encode(), keys.own_handle_key(), other_key)
    assert not any(map(is_certified_with, guesses))


@pytest.mark.slow
async def test_only_a_memory_of_a_certificate_has_an_opening(edge: Edge) -> None:
    (own,), (other,) = await notes(edge, "bob", 1), await notes(edge, "eve", 1)
    begun = await edge.post("/api/erasures", {"scope": {"kind": "agent", "id": "bob"}})
    erasure_id = begun.json()["erasure_id"]

    early = await status_of(edge, erasure_id, own)
    await driver.drive(edge.services.erasure, erasure_id)
    refused = [await status_of(edge, erasure_id, each) for each in (other, "nonsense")]
    unknown = await status_of(edge, "er_" + "a" * 52, own)
    edge.services.local.keys.remove_leaf_key(erasure_id)
    late = await status_of(edge, erasure_id, own)

    assert (early, refused, unknown, late) == (409, [404, 400], 404, 409)
    assert await edge.world.value(OPENED) == 0


async def test_leaves_of_an_addendum_change_no_opening(edge: Edge) -> None:
    held, *others = await notes(edge, "bob", 4)
    hold = await edge.post("/api/holds", {"memories": [held], "ground": "law"})
    erasure_id = await erased(edge, "bob")
    path, body = f"/api/erasures/{erasure_id}/opening", {"memory_id": others[0]}
    before = (await edge.post(path, body)).json()

    await edge.request("DELETE", f"/api/holds/{hold.raise_for_status().json()['hold']}")
    await supplement.remove_released(edge.services.erasure, erasure_id)

    assert (before["size"], (await edge.post(path, body)).json()) == (3, before)
    assert await edge.world.value("SELECT count(*) FROM memories") == 0
    assert await status_of(edge, erasure_id, held) == 404
