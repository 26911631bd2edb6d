"""An erasure that ends at every crash point once, while the workers of the node go on.

The scope has rows in every table, so that every batch is a point that is reached.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import trio

from erasure import bundle, driver, requests
from erasure.erasure_context import ErasureContext, State
from erasure.tier_registry import OTHER_TIERS, REMOVAL_ORDER, SLOTS
from node.memory.writing.drafts import Draft
from node.memory.writing.remember import remember_batch
from ops.mesh.nodes import ROOT
from storage.errors import ScopeErased
from storage.model import ProjectId, ReadPolicy, Scope, ScopeKind
from storage.postgres.pool import Database
from storage.rows.deletion.packed_envelopes import unpack
from tests.support import erasure_nodes
from tests.support.erasure_nodes import (
    ErasureNode,
    Wall,
    add_agent,
    agent,
    carry,
    copy_to,
    counts,
    join,
    make_node,
    predicate,
    remember,
    request,
)
from tests.support.erasure_scopes import populate
from tests.support.erasure_steps import worker
from tests.support.evidence import verify
from tests.support.killed_erasure import Killed
from tests.support.memory import World, lit, make_world

pytestmark = pytest.mark.slow

POINTS = {state.value for state in State} - {State.REQUESTED.value} | {
    f"batch:{place}"
    for place in ("plan", "tombstones", "clusters", SLOTS, *REMOVAL_ORDER, *OTHER_TIERS)
}
"""All crash points of a node that erases an agent of its own."""
PEER_POINTS = {point for point in POINTS if ":" not in point} - {"closed"} | {"batch:pg.memories"}
"""The phases of a peer and one of its batches, which run the same code as at the origin."""
BUSY = {
    "quiesced",
    "sealed",
    "tombstoned",
    "batch:pg.embeddings",
    "batch:pg.diffs",
    "batch:pg.memory_history",
    "batch:pg.memories",
    "purged",
    "snapshotted",
    "verified",
}
"""Points at which other workers go on."""


ARRIVING = (
    "INSERT INTO profiles (project_id, node_id, version, body) VALUES ($1, $2, 1, '')"
    " ON CONFLICT DO NOTHING",
    "INSERT INTO diff_marks SELECT diff_id, 'consolidated' FROM diffs"
    " WHERE project_id = $1 AND origin_node = $2 ON CONFLICT DO NOTHING",
)
"""A profile from before the erasure, and marks of late passes, by project and origin."""
SIGNED = ("verified", "certified")
"""Points after the last search; a home sends no older profile after its fence."""
LEAVERS = ("archive-intended", "purge-sealed", "archive-removed", "purge-verified")
"""Agents that `killed_erasure` removes between two kills."""
LIMIT = 60


async def resume_at_every_point(
    ctx: ErasureContext, between: Callable[[str], Awaitable[object]]
) -> set[str]:
    """End the open erasure at every point once, and go on as a start does; the points."""
    fired: set[str] = set()

    def checkpoint(point: str) -> None:
        if point not in fired:
            fired.add(point)
            raise Killed(point)

    ctx.checkpoint = checkpoint
    while True:
        try:
            await driver.resume(ctx)
            break
        except Killed as killed:
            await between(str(killed))
    ctx.checkpoint = lambda _: None
    return fired


async def add_leavers(world: World, project: ProjectId) -> None:
    """Add LEAVERS, each with a memory in the project."""
    for name in LEAVERS:
        await world.store(await world.agent(name, project_id=project), name, project_id=project)


async def kill_at_every_point(world: World, target: dict[str, Any], *skipped: str) -> set[str]:
    """Finish the open erasure in processes that SIGKILL ends, then restart `world`; the points."""
    starts = await trio.run_process(
        [sys.executable, "-m", "tests.support.killed_erasure"],
        stdin=json.dumps([target, str(world.services.workspace.root.parent), skipped]).encode(),
        capture_stdout=True,
        cwd=ROOT,
    )
    await world.restart()
    assert not any(map(world.services.agents.named, LEAVERS))
    rows = await world.rows("SELECT content FROM memories WHERE kind = 'cell'")
    archived = {name for name in LEAVERS if name.startswith("archive")}
    assert {row[0] for row in rows} & set(LEAVERS) == archived
    return set(starts.stdout.decode().split())


def durable_tiers(certificate: bytes | None) -> dict[str, Any]:
    """What a certificate states of tables and files, without the roots over their keyed ids."""
    return {
        name: {key: value for key, value in tier.items() if key != "root"}
        for name, tier in predicate(certificate)["tiers"].items()
        if not name.startswith(("mem.", "hnsw."))
    }


async def test_an_erasure_that_is_killed_at_every_point_ends_as_an_uninterrupted_one(
    db: Database, database_target: dict[str, Any], tmp_path: Path
) -> None:
    with trio.fail_after(10 * LIMIT):
        world = await make_world(db, tmp_path)
        project = await world.project("team")
        eve = await world.agent("eve", project_id=project)
        kept = await world.store(eve, "eve saw Tide and Moon", project_id=project)
        await add_leavers(world, project)
        whole, ctx = await populate(world, "ann", project), world.services.erasure
        ctx.settings = replace(ctx.settings, batch_rows=2)
        await world.services.workers.snapshots.write()
        expected = await requests.erase(ctx, request(agent(whole.id)))
        broken = await populate(world, "bob", project)
        await world.services.workers.snapshots.write()
        await requests.intend(ctx, request(agent(broken.id), "again"))

        fired = await kill_at_every_point(world, database_target)
        print(f"crash points: {len(fired)} fired, {len(POINTS)} declared")
        assert fired == POINTS
        ctx = world.services.erasure
        done = await requests.erase(ctx, request(agent(broken.id), "again"))
        assert await world.value("SELECT count(*) FROM ledger WHERE kind = 'certificate'") == 2
        assert (done.state, done.removed_now) == (State.CLOSED, 0)
        assert durable_tiers(done.certificate) == durable_tiers(expected.certificate)
        assert await world.found(eve, "Tide and Moon") == {kept.id}
        documents = await bundle.collect(ctx, done.erasure_id or "")
        assert verify(tmp_path / "evidence", documents).causes == []


async def test_a_peer_that_is_killed_in_every_phase_signs_the_receipt_of_an_uninterrupted_one(
    db: Database,
    database_target: dict[str, Any],
    third: ErasureNode,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with trio.fail_after(10 * LIMIT):
        world = await make_world(db, tmp_path)
        monkeypatch.setattr(erasure_nodes, "MESH", world.node.mesh_id)
        monkeypatch.setattr(erasure_nodes, "MODEL", world.context.embedder.model_id)
        monkeypatch.setattr(erasure_nodes, "DIM", world.context.embedder.dimension)
        home = make_node(third.db, tmp_path / "home", Wall(world.now[0]))
        peer = ErasureNode(world.services.erasure, world.graph, home.wall, [])
        peer.ctx.settings = replace(peer.ctx.settings, batch_rows=2)
        team = await join([home, peer])
        await add_leavers(world, team)

        async def erase_at_home(name: str) -> str:
            made = await add_agent(home, name, team, [peer])
            for seed in range(3):
                row = await remember(home, made, f"{name} {seed}", team, seed=seed, holders=[peer])
                await copy_to(peer, row, seed)
            await world.services.workers.snapshots.write()
            done = await requests.erase(home.ctx, request(agent(made), name))
            await carry(home, peer)
            return done.erasure_id or ""

        async def receipt(erasure_id: str) -> bytes:
            await carry(peer, home)
            assert (await driver.drive(home.ctx, erasure_id)).state == State.CLOSED
            sql = "SELECT envelope FROM erasure_documents WHERE doc = 'receipt' AND erasure_id = $1"
            (row,) = await home.sql(sql, erasure_id)
            return unpack(row[0])

        whole = await erase_at_home("ann")
        await driver.resume(peer.ctx)
        expected = await receipt(whole)
        broken = await erase_at_home("bob")

        fired = await kill_at_every_point(world, database_target, *(POINTS - PEER_POINTS))

        print(f"crash points of a peer: {len(fired)} fired by SIGKILL, {len(PEER_POINTS)} declared")
        assert fired == PEER_POINTS
        assert counts(expected)["pg.memories"] == 3
        assert durable_tiers(await receipt(broken)) == durable_tiers(expected)
        assert await peer.one("SELECT count(*) FROM memories WHERE origin_node = $1", home.id) == 0
        assert verify(tmp_path / "evidence", await bundle.collect(home.ctx, broken)).causes == []


async def test_what_other_workers_write_between_the_steps_is_erased_too(world: World) -> None:
    """The project is erased while its memories are summarised, recalled, changed and expired."""
    project, other = await world.project("team"), await world.project("other")
    ann = await populate(world, "ann", project)
    eve = await world.agent("eve", ReadPolicy.SHARED, project_id=other)
    drafts = [Draft(content=f"note {n}", agent_id=ann.id, project_id=project) for n in range(20)]
    await remember_batch(world.context, drafts)
    retention, refused = world.retention(), 0

    async def work(point: str) -> None:
        nonlocal refused
        if point not in BUSY:
            return
        world.pass_time(hours=7)
        await world.services.workers.consolidation.tick()
        await retention.sweep()
        await world.recall(eve, "Tide and Moon")
        await world.store(eve, f"Tide at {world.now[0]}", project_id=other)
        try:
            await world.remember(ann, f"late {world.now[0]}", project_id=project)
        except ScopeErased:
            refused += 1

    ctx, scope = world.services.erasure, Scope(ScopeKind.PROJECT, project)
    await requests.intend(ctx, request(scope))
    await resume_at_every_point(ctx, work)

    assert refused == len(BUSY)
    assert ctx.failures == {}
    again = await requests.erase(ctx, request(scope))
    assert (again.state, again.removed_now) == (State.CLOSED, 0)
    assert (
        await world.value(f"SELECT count(*) FROM memories WHERE project_id = {lit(project)}") == 0
    )
    marks = "SELECT count(*) FROM diff_marks WHERE diff_id NOT IN (SELECT diff_id FROM diffs)"
    assert await world.value(marks) == 0


async def test_what_arrives_at_a_peer_between_the_steps_of_its_erasure_is_erased_too(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    with trio.fail_after(LIMIT):
        team = await join([origin, peer])
        ann = await add_agent(origin, "ann", team, [peer])
        bob = await add_agent(peer, "bob", team)
        for seed in range(6):
            copied = await remember(origin, ann, f"of ann, {seed}", team, seed=seed, holders=[peer])
            await copy_to(peer, copied, seed)
            await remember(peer, bob, f"of bob, {seed}", team, seed=seed)
        late = await remember(origin, ann, "late", team, seed=9)
        consolidation = worker(peer, bob)

        async def arrive(point: str) -> None:
            await consolidation.tick()
            for statement in ARRIVING if point not in SIGNED else ():
                await peer.sql(statement, team, origin.id)
            with pytest.raises(ScopeErased):
                await copy_to(peer, late)

        done = await requests.erase(origin.ctx, request(agent(ann)))
        await carry(origin, peer)
        await resume_at_every_point(peer.ctx, arrive)

        assert peer.ctx.failures == {}
        status = await requests.status(peer.ctx, done.erasure_id or "")
        assert status.state == State.CERTIFIED
        left = "SELECT count(*) FROM memories WHERE agent_id <> $1 OR content LIKE '%ann%'"
        assert await peer.one(left, bob) == 0
        assert await peer.one("SELECT count(*) FROM profiles") == 0
        marks = "SELECT count(*) FROM diff_marks WHERE diff_id NOT IN (SELECT diff_id FROM diffs)"
        assert await peer.one(marks) == 0
