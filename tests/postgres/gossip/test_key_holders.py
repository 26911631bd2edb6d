"""Several key holders, rotated keys, and the memories of a lost node."""

from __future__ import annotations

import shutil
import ssl
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from erasure import bundle, driver, ledger_copies, requests
from erasure.requests import EraseRequest
from gossip.drivers.links.links import LinkRefused
from node.agents.key_changes import add_holder, rotate_node_key, rotate_project_key
from node.monitoring.mesh_problems import key_warnings
from storage.errors import Conflict, Forbidden
from storage.identity.access_list import ProjectAccess
from storage.model import Memory, ProjectId, Scope, ScopeKind, selection_of
from storage.rows.mesh import registry
from tests.support.evidence import verify
from tests.support.memory import other_identity
from tests.support.mesh import FAST, MeshNode, Town, until
from tests.support.mesh_copies import has_all, has_none

pytestmark = pytest.mark.slow

ROSES = "roses garden soil"
WORDS = "the garden soil for roses is dry"


def listed(node: MeshNode, project: ProjectId) -> ProjectAccess:
    return node.access.current.projects[project]


async def agree(project: ProjectId, *nodes: MeshNode) -> bool:
    return len({listed(node, project).digest for node in nodes}) == 1


async def introduced(project: ProjectId, node: MeshNode, *others: MeshNode) -> bool:
    return all(node.mesh.links.roster.get(project, other.id) for other in others)


async def erase(node: MeshNode, scope: Scope, *memories: Memory) -> str:
    ids = tuple(each.id for each in memories)
    request = EraseRequest(scope=scope, basis="contract", request_id=scope.id.hex(), memories=ids)
    return (await requests.erase(node.mesh.replica.erasure, request)).erasure_id


async def test_a_second_holder_carries_on_and_decides_about_the_lost_nodes_memories(
    town: Town,
) -> None:
    a, b, c = nodes = [await town.node(name) for name in "abc"]
    project = await town.join("p", *nodes)
    writer = await a.agent("writer", ROSES, project)
    for node in (b, c):
        await node.agent("gardener", ROSES, project)
        await node.tasks.start(driver.run, node.mesh.replica.erasure)
    await b.linked(a, c)
    told = [await a.remember(writer, f"{WORDS} {n}") for n in range(3)]
    for node in (b, c):
        await until(partial(has_all, node, *told), "the copies")
    assert [each.code for each in key_warnings(a.mesh)] == ["single_key_holder"]
    await add_holder(a.mesh, a.projects, "p", b.id)
    assert not [*key_warnings(a.mesh)]
    await a.stop()
    with pytest.raises(Forbidden):
        await c.projects.revoke("p", a.id.hex())
    with pytest.raises(Conflict, match="not connected"):
        await rotate_project_key(b.mesh, b.projects, "p", None)

    await b.projects.revoke("p", a.id.hex(), keep_memories=True)
    await erase(b, selection_of([told[0].id]), told[0])
    await rotate_project_key(b.mesh, b.projects, "p", None)
    await erase(b, selection_of([told[1].id]), told[1])
    await until(partial(has_none, c, *told[:2]), "the erasures under both keys")
    await until(partial(agree, project, b, c), "the list")
    assert listed(c, project).chain == listed(b, project).chain
    assert await has_all(c, told[2])

    d = await town.node("d")
    await d.services.tickets.redeem((await b.services.tickets.issue("p", 60, 1))[1])
    await d.linked(b, c)
    await until(partial(d.tombstoned, told[0].id), "a newcomer takes a deletion by the old key")

    await b.projects.revoke("p", a.id.hex())
    await until(partial(has_none, c, told[2]), "the kept memory is deleted later")


async def test_changes_of_two_holders_that_were_apart_are_merged(
    town: Town, tmp_path: Path
) -> None:
    a, b, c = nodes = [await town.node(name) for name in "abc"]
    project = await town.join("p", *nodes)
    x, y, z = [other_identity(tmp_path / name).node() for name in "xyz"]
    await a.projects.admit("p", ssl.DER_cert_to_PEM_cert(x.certificate_der), "")
    await a.linked(b, c)
    await add_holder(a.mesh, a.projects, "p", b.id)
    await until(partial(agree, project, *nodes), "the list")
    await b.stop()
    await a.projects.revoke("p", x.node_id.hex())
    await until(partial(agree, project, a, c), "the revocation")
    await a.stop()
    await b.start(gossiping=False)
    for each in (y, z):
        await b.projects.admit("p", ssl.DER_cert_to_PEM_cert(each.certificate_der), "")
    await b.stop()
    await b.start()
    await until(partial(agree, project, b, c), "the union")
    await a.start()
    await until(partial(agree, project, *nodes), "the union everywhere")
    assert listed(a, project).nodes.keys() == {a.id, b.id, c.id, y.node_id, z.node_id}
    assert listed(a, project).acl.retired == (x.node_id,)


async def test_a_removed_holder_cannot_use_its_key(
    town: Town,
) -> None:
    a, b, c = [await town.node(name) for name in "abc"]
    d = await town.node("d")
    project = await town.join("p", a, b, c, d)
    await a.linked(b, c, d)
    await b.linked(c, d)
    await until(partial(introduced, project, b, a, c), "the records")
    for node in (b, c):
        await add_holder(a.mesh, a.projects, "p", node.id)

    async def knows_holders() -> bool:
        return len(b.mesh.links.roster.key_holders(listed(b, project))) == 3

    await until(knows_holders, "the holders")
    await rotate_project_key(b.mesh, b.projects, "p", a.id)
    await c.projects.set_address("p", d.id.hex(), d.mesh.address())
    await until(partial(agree, project, a, b, c, d), "a list by the other holder")
    with pytest.raises(Forbidden):
        await a.projects.revoke("p", c.id.hex())

    await d.stop()
    before, first_key = listed(b, project).digest, a.local.keys.project(project)
    assert first_key is not None
    signed = listed(a, project).changed(first_key, retired=(c.id,))
    await a.db.transact(registry.put_project, signed)
    b.counted.clear()
    await a.stop()
    await a.start()

    async def is_refused() -> bool:
        return b.count("refused_total", "acl") > 0

    await until(is_refused, "the refusal")
    assert listed(b, project).digest == before


async def test_only_signed_documents_under_way_hold_up_a_rotation(town: Town) -> None:
    a, b = await town.node("a"), await town.node("b")
    project = await town.join("p", a, b)
    await a.linked(b)
    await b.stop()
    await ledger_copies.ask_back(a.mesh.replica.erasure, b.id)
    await rotate_node_key(a.mesh)
    await erase(a, Scope(ScopeKind.AGENT, (await a.agent("one", ROSES, project)).id))
    with pytest.raises(Conflict, match="have not reached all members"):
        await rotate_node_key(a.mesh)


async def test_a_rotated_node_keeps_its_links_and_evidence_and_its_old_key_is_refused(
    town: Town, tmp_path: Path
) -> None:
    a, b = await town.node("a"), await town.node("b")
    d = await town.node("d")
    project = await town.join("p", a, b, d)
    for node in (a, b, d):
        await node.tasks.start(driver.run, node.mesh.replica.erasure)
    await a.linked(b, d)
    shutil.copytree(a.local.keys.folder, tmp_path / "backup")

    async def closed_erasure(name: str) -> str:
        agent = await a.agent(name, ROSES, project)
        erasure_id = await erase(a, Scope(ScopeKind.AGENT, agent.id))

        async def is_closed() -> bool:
            # The state first, since closing queues one more document.
            status = await requests.status(a.mesh.replica.erasure, erasure_id)
            waiting = await a.value("SELECT count(*) FROM outbox WHERE state IN ('ready', 'sent')")
            return status.state == "closed" and not waiting

        await until(is_closed, "the closure")
        return erasure_id

    first = await closed_erasure("one")
    for _ in range(2):
        chain = await rotate_node_key(a.mesh)
    await a.linked(b, d)
    assert b.mesh.links.roster.chain_of(a.id) == chain
    for erasure_id in (first, await closed_erasure("two")):
        report = verify(
            tmp_path / erasure_id, await bundle.collect(a.mesh.replica.erasure, erasure_id)
        )
        assert report.causes == []

    await a.stop()
    await b.stop()
    await b.start()
    shutil.rmtree(a.local.keys.folder)
    shutil.copytree(tmp_path / "backup", a.local.keys.folder)
    a.settings = replace(FAST, listen=None)
    await a.start(gossiping=False)
    with pytest.raises(LinkRefused, match="key_replaced"):
        await a.dial(b)
