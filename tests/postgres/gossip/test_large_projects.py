"""Projects of a thousand members: admission, links, changes and restarts, and lists that differ."""

from __future__ import annotations

import json
import ssl

import pytest
import trio
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from gossip.drivers.links.relays import Relays
from gossip.drivers.members.access_exchange import AccessExchange
from gossip.wire.messages import AclPage, AclPull
from node.api.route import MAX_BODY
from storage.errors import Conflict, InvalidInput
from storage.identity import access_list, records
from storage.identity.access_list import AclBody, AclNode, Project
from storage.identity.records import MAX_MEMBERS
from storage.model import ProjectId
from storage.rows.mesh import registry
from tests.support.mesh import MeshNode, Town, until
from tests.unit.gossip_wire.wire_peers import certificate

pytestmark = pytest.mark.slow

ROSES = "roses garden soil"
WORDS = "the garden soil for roses is dry"


def members(n: int) -> list[AclNode]:
    """Members that never run."""
    return [AclNode(certificate=certificate(Ed25519PrivateKey.generate())) for _ in range(n)]


def pem(node: MeshNode) -> str:
    return ssl.DER_cert_to_PEM_cert(node.local.identity.certificate_der)


async def fill(node: MeshNode, project: ProjectId, more: list[AclNode]) -> None:
    """Sign an access list with many further members at once."""
    held = node.access.current.projects[project]
    await node.projects._sign(held, [*held.acl.nodes, *more], held.acl.retired)


@pytest.fixture
def pages(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """The number of members in each page that a node sent."""
    sent: list[int] = []
    page = AccessExchange.page

    def counted(self: AccessExchange, ask: AclPull) -> object:
        answer = page(self, ask)
        if isinstance(answer, AclPage):
            sent.append(len(answer.members))
        return answer

    monkeypatch.setattr(AccessExchange, "page", counted)
    return sent


async def test_a_project_has_room_for_a_thousand_members(town: Town) -> None:
    a = await town.node("a", started=False)
    await a.start(gossiping=False)
    project = await town.join("p", a)
    await fill(a, project, members(MAX_MEMBERS - 2))
    last, surplus = (ssl.DER_cert_to_PEM_cert(each.certificate) for each in members(2))
    assert len(json.dumps(await a.projects.admit("p", last, ""))) < MAX_BODY
    assert len(a.mesh.links.pinned.nodes) == 999
    with pytest.raises(Conflict, match="at most 1,000 nodes"):
        await a.projects.admit("p", surplus, "")


async def test_a_project_with_pages_of_members_admits_links_changes_and_restarts(
    town: Town, pages: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    # Three nodes that ask each other for the absent members would keep this one process busy.
    monkeypatch.setattr(Relays, "candidates", lambda *_: [])
    a, b, c = [await town.node(name) for name in "abc"]
    project = await town.join("p", a, b)
    await a.linked(b)
    pages.clear()
    await fill(a, project, members(250))
    await until(lambda: _same_list(a, b, project), "the list reaches b")
    assert sum(pages) == 250
    assert max(pages) < 200

    pages.clear()
    parsed, context = access_list._certified.cache_info().misses, a.mesh.links.pinned.server
    invitation = await a.projects.admit("p", pem(c), c.mesh.address())
    await c.projects.join(invitation)
    await until(lambda: _same_list(a, b, project), "b learns of one more")
    assert set(pages) <= {0, 1}
    assert access_list._certified.cache_info().misses - parsed <= 1
    assert a.mesh.links.pinned.server is context  # not built anew for one more certificate
    await a.linked(b, c)

    await b.stop()
    await b.start()
    await a.linked(b)
    writer = await a.agent("writer", "anything at all", project)
    await b.agent("gardener", ROSES, project)
    memory = await a.remember(writer, WORDS)
    await until(lambda: b.has(memory.id), "content passes")
    await a.projects.revoke("p", c.id.hex())
    await until(lambda: _same_list(a, b, project), "the revocation reaches b")
    assert len(b.access.current.projects[project].nodes) == 252
    await until(lambda: _unlinked(b, c), "the revoked node is cut")


async def test_a_list_is_never_signed_with_what_peers_would_refuse(town: Town) -> None:
    a = await town.node("a")
    made = await a.projects.create("p")
    certified = ssl.DER_cert_to_PEM_cert(members(1)[0].certificate)
    for address, domain in (("h" * 256 + ":1", ""), ("h:1", "d" * 256), ("nowhere", "")):
        with pytest.raises(InvalidInput):
            await a.projects.admit("p", certified, address, domain)
    assert a.access.current.projects[made.project_id].acl.version == 1


async def test_nodes_admitted_at_the_same_time_all_become_members(town: Town) -> None:
    a = await town.node("a")
    made = await a.projects.create("p")
    async with trio.open_nursery() as nursery:
        for node in members(8):
            text = ssl.DER_cert_to_PEM_cert(node.certificate)
            nursery.start_soon(a.projects.admit, "p", text, "")
    held = a.access.current.projects[made.project_id]
    assert (len(held.nodes), held.acl.version) == (9, 9)


async def test_another_list_of_the_same_version_is_refused_by_name_and_merged_by_the_key_holder(
    town: Town, caplog: pytest.LogCaptureFixture
) -> None:
    a, b = [await town.node(name) for name in "ab"]
    project = await town.join("p", a, b)
    await a.linked(b)
    await b.stop()
    key, held = a.local.keys.project(project), a.access.current.projects[project]
    assert key is not None
    forked = AclBody(
        mesh=held.acl.mesh,
        project=project,
        name="p",
        version=held.acl.version + 1,
        nodes=(*held.acl.nodes, *members(1)),
        operators=held.acl.operators,
    )
    wire = records.sign_record(key, records.DOMAIN_ACL, forked)
    other = Project(project, "p", held.public_key, wire, forked.version)
    await fill(a, project, members(1))
    await b.start(gossiping=False)
    assert await b.db.transact(registry.put_project, other)
    await b.stop()
    await b.start()

    async def named() -> bool:
        data = [each.__dict__.get("data", {}) for each in caplog.records]
        named = {"peer": a.id, "problem": f"another list of version {forked.version}"}
        return any(named.items() <= each.items() for each in data)

    await until(named, "the fork is named")
    assert b.count("refused_total", "acl_forked") >= 1
    await until(lambda: _same_list(a, b, project), "the union is taken")
    assert len(b.access.current.projects[project].nodes) == 4


async def test_an_older_invitation_is_refused_by_version(town: Town) -> None:
    a, b = [await town.node(name) for name in "ab"]
    await a.projects.create("p")
    first = await a.projects.admit("p", pem(b), b.mesh.address())
    await b.projects.join(first)
    await b.projects.join(first)
    await b.projects.join(await a.projects.admit("p", pem(b), b.mesh.address()))
    with pytest.raises(Conflict, match=r"version 2 .* of p is refused: this node has version 3"):
        await b.projects.join(first)


async def _same_list(a: MeshNode, b: MeshNode, project: ProjectId) -> bool:
    mine, theirs = (node.access.current.projects[project] for node in (a, b))
    return mine.digest == theirs.digest


async def _unlinked(node: MeshNode, peer: MeshNode) -> bool:
    return not node.mesh.links.live(peer.id)
