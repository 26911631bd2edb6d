"""Erasures under legal holds, of a scope that has rows in every table."""

from __future__ import annotations

from pathlib import Path

import pytest
import trio

from erasure import driver, requests
from storage.model import selection_of
from storage.postgres.pool import Database
from storage.rows.memory import memories
from tests.support.erasure_nodes import agent, project, request
from tests.support.erasure_scopes import populate
from tests.support.memory import lit, make_world

pytestmark = pytest.mark.slow

HELD = {
    "the recalled text": "id IN (SELECT memory_id FROM memory_accesses)",
    "claims": "id IN (SELECT id FROM entity_attributes UNION SELECT id FROM epistemic_assertions)",
    "all": "kind = 'cell'",
}


@pytest.mark.parametrize("held", HELD)
@pytest.mark.parametrize("kind", ["agent", "project", "selection"])
async def test_a_hold_does_not_delay_the_certificate_and_its_release_removes_the_rest(
    db: Database, tmp_path: Path, kind: str, held: str
) -> None:
    world = await make_world(db, tmp_path)
    team, ctx = await world.project("team"), world.services.erasure
    ann = await populate(world, "ann", team)
    own = f"FROM memories WHERE agent_id = {lit(ann.id)} AND kind = 'cell'"
    ids = tuple(row[0] for row in await world.rows(f"SELECT id {own}"))
    await world.change(
        "INSERT INTO erasure_holds (memory_id, ground, placed_by)"
        f" SELECT id, 'law', 'officer' {own} AND {HELD[held]}"
    )
    asked = {
        "agent": request(agent(ann.id)),
        "project": request(project(team)),
        "selection": request(selection_of(ids), memories=ids),
    }[kind]

    with trio.fail_after(60):
        assert (await requests.erase(ctx, asked)).certificate is not None
    await db.transact(memories.count_access, dict.fromkeys(ids, 1))  # of earlier recalls

    kept = await world.rows("SELECT memory_id FROM erasure_holds ORDER BY 1")
    assert await world.rows(f"SELECT id {own} ORDER BY 1") == kept
    assert await world.rows("SELECT * FROM memory_accesses") == []
    await world.change("UPDATE erasure_holds SET released_at = now()")
    await driver.resume(ctx)
    assert await world.rows(f"SELECT id {own}") == []
