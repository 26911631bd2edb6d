"""Fences reach the members of their projects, also later ones, and reopenings follow them."""

from __future__ import annotations

import ssl
from dataclasses import replace
from typing import Any

import pytest
import trio
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from msgspec import structs

from erasure import driver, requests
from erasure.requests import EraseRequest
from erasure.tombstone import sign_tombstone
from gossip import service, views
from gossip.cores.liveness import PeerState
from gossip.drivers.deletions.tombstone_repair import TombstonePuller, TombstoneRepair
from gossip.drivers.members.strangers import FirstContacts
from gossip.wire.messages import AckStatus, TombIds, TombPull
from storage.errors import ScopeErased
from storage.identity import records
from storage.model import AgentProfile, Memory, Scope, ScopeKind
from tests.support.mesh import FAST, MeshNode, Town, until
from tests.support.spies import reached, spy
from tests.support.walk_copies import verdict_in, walking

pytestmark = pytest.mark.slow

ROSES = "roses garden soil"
WORDS = "the garden soil for roses is dry"
PATIENT = replace(FAST, membership=replace(FAST.membership, suspect_s=600.0, dead_s=600.0))
"""A node with these gives up on no member, however slow the machine is."""


async def _erase(node: MeshNode, scope: Scope) -> None:
    request = EraseRequest(scope=scope, basis="contract", request_id="r-1", requester=None)
    await requests.erase(node.mesh.replica.erasure, request)


async def _has(node: MeshNode, memory: Memory) -> bool:
    return await node.has(memory.id)


async def _fences(node: MeshNode, count: int) -> bool:
    return bool(await node.value("SELECT count(*) FROM fences") == count)


def _skipped(node: MeshNode) -> list[object]:
    return [dict(member.skipped) for member in views.members(node.mesh) if member.skipped]


async def test_a_fence_reaches_later_members_and_no_other_project(town: Town) -> None:
    a, b, c, d = [await town.node(name) for name in "abcd"]
    p = await town.join("p", a, b)
    q = await town.join("q", a, c)
    erased = await a.agent("erased", ROSES, p)
    loner = await a.services.registry.put("loner")
    writer = await a.agent("writer", ROSES, q)
    await c.agent("gardener", ROSES, q)
    await a.linked(b, c)
    await a.remember(erased, WORDS)
    await _erase(a, Scope(ScopeKind.AGENT, erased.id))
    await requests.erase(
        a.mesh.replica.erasure, EraseRequest(Scope(ScopeKind.AGENT, loner.id), "contract", "r-2")
    )
    await until(lambda: _fences(b, 1), "the member has the fence")

    await town.admit("p", a, d)
    await until(lambda: _fences(d, 1), "the later member has it, too")
    late = await a.agent("late", ROSES, p)
    await d.agent("florist", ROSES, p)
    in_p = await a.remember(late, f"{WORDS} in p")
    in_q = await a.remember(writer, f"{WORDS} in q")
    await until(lambda: _has(d, in_p), "the later member takes content")
    await until(lambda: _has(c, in_q), "the other project goes on")
    assert await _fences(c, 0)
    assert [_skipped(node) for node in (a, b, c, d)] == [[], [], [], []]


async def test_a_newcomer_takes_no_content_from_a_member_that_missed_a_deletion(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("gossip.drivers.deletions.tombstone_repair.GIVE_UP_MS", 600_000)
    a, stale = await town.node("a"), await town.node("stale", settings=PATIENT)
    new = await town.node("new")
    project = await town.join("p", a, stale)
    writer = await a.agent("writer", ROSES, project)
    await stale.agent("gardener", ROSES, project)
    await a.linked(stale)
    memory = await a.remember(writer, WORDS)
    await until(lambda: _has(stale, memory), "both have it")
    pem = ssl.DER_cert_to_PEM_cert(new.local.identity.certificate_der)
    invitation = await a.projects.admit("p", pem, new.mesh.address())
    await until(lambda: _admitted(stale, new), "the newcomer is admitted")
    await stale.stop()
    await a.forget(writer, memory.id)
    await a.stop()

    pulls = spy(monkeypatch, TombstonePuller, "pull")
    await stale.start()
    await new.projects.join(invitation)
    await new.agent("florist", ROSES, project)
    await reached(lambda: new.mesh.members.liveness.state(a.id) is PeerState.DEAD)
    pulls.clear()
    # By its third round of repair with the only live member, it has acted on two answers.
    await reached(lambda: sum(each._channel.peer_id == stale.id for each, _ in pulls) >= 3)
    assert not await new.has(memory.id)
    assert new.mesh.replica.quarantined()
    assert not new.mesh.replica.quarantines.may_take_content(project)

    await a.start()
    await until(lambda: _free(new), "the newcomer is in sync")
    later = await a.remember(writer, f"{WORDS} again")
    await until(lambda: _has(new, later), "it takes content")
    assert not await new.has(memory.id)


async def test_one_member_that_claims_to_be_in_sync_brings_no_deleted_memory_in(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The newcomer waits for the tombstones of the other member, too."""
    monkeypatch.setattr("gossip.drivers.deletions.tombstone_repair.GIVE_UP_MS", 600_000)
    a, liar, new = [await town.node(name, settings=PATIENT) for name in ("a", "liar", "new")]
    project = await town.join("p", a, liar)
    writer = await a.agent("writer", ROSES, project)
    await liar.agent("planter", ROSES, project)
    await a.linked(liar)
    memory = await a.remember(writer, WORDS)
    await until(lambda: _has(liar, memory), "the liar has it")
    pem = ssl.DER_cert_to_PEM_cert(new.local.identity.certificate_der)
    invitation = await a.projects.admit("p", pem, new.mesh.address())
    await until(lambda: _admitted(liar, new), "the newcomer is admitted")
    await liar.stop()
    await a.forget(writer, memory.id)
    await liar.start(gossiping=False)
    (kept,) = await liar.rows("SELECT body, sig FROM diffs")
    answers, serve = trio.Event(), TombstoneRepair.serve

    async def serve_late(*args: Any) -> None:
        await answers.wait()
        await serve(*args)

    monkeypatch.setattr(TombstoneRepair, "serve", serve_late)
    await new.projects.join(invitation)
    await new.agent("florist", ROSES, project)
    channel, claims = await liar.dial(new), 0

    async def refusal() -> str:
        """Why the newcomer does not take the copy; its pulls of tombstones are answered."""
        nonlocal claims
        await channel.send(walking(kept["body"], kept["sig"]))
        while True:
            message = await channel.receive()
            if isinstance(message, TombPull):
                await channel.send(TombIds(project, message.after_seq, (), 0, True, True))
                claims += 1
            elif (answer := verdict_in(message)) and answer.status is AckStatus.REFUSED:
                return answer.reason

    async def has_card() -> bool:
        return writer.id in new.access.current.projects[project].cards

    await until(has_card, "the newcomer knows who wrote it")
    while claims < 3:  # it pulls again only after it has acted on the last claim
        assert await refusal() == "joining"
        await trio.sleep(0.3)  # below the rate limit
    answers.set()
    await until(lambda: _free(new), "the newcomer has the tombstones of both")
    assert await refusal() == "tombstoned"


async def test_a_member_that_never_answers_holds_no_newcomer_out(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A new link each second must not begin the wait for its deletions anew."""
    monkeypatch.setattr("gossip.drivers.deletions.tombstone_repair.GIVE_UP_MS", 2_000)
    a, liar, new = [await town.node(name) for name in ("a", "liar", "new")]
    project = await town.join("p", a, liar)
    writer = await a.agent("writer", ROSES, project)
    await liar.agent("planter", ROSES, project)
    await a.linked(liar)
    memory = await a.remember(writer, WORDS)
    await liar.stop()
    await liar.start(gossiping=False)

    links = []

    async def link_again() -> None:
        while True:
            channel = await liar.dial(a)
            links.append(channel)
            await trio.sleep(1)
            await channel.aclose()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(link_again)
        await reached(lambda: len(links) >= 2)
        await town.admit("p", a, new)
        await new.agent("florist", ROSES, project)
        await until(lambda: _has(new, memory), "the newcomer takes content")
        nursery.cancel_scope.cancel()


async def _admitted(node: MeshNode, other: MeshNode) -> bool:
    return other.id in node.access.current.nodes()


async def _free(node: MeshNode) -> bool:
    return not node.mesh.replica.quarantined()


async def test_a_reopened_project_takes_memories_of_every_member(town: Town) -> None:
    a, b = [await town.node(name) for name in "ab"]
    project = await town.join("p", a, b)
    writer = await b.agent("writer", ROSES, project)
    await a.linked(b)
    await b.tasks.start(driver.run, b.mesh.replica.erasure)
    scope = Scope(ScopeKind.PROJECT, project)
    await b.remember(writer, WORDS)
    await _erase(a, scope)
    await until(lambda: _closed(b, writer), "the member is closed, too")

    assert await requests.reopen(a.mesh.replica.erasure, scope) == 2
    await service.projects_changed(a.mesh)
    await until(lambda: _open(b, writer), "the member is open")
    await a.agent("gardener", ROSES, project)
    memory = await b.remember(writer, f"{WORDS} again")
    assert memory.project_epoch == 2
    await until(lambda: _has(a, memory), "its memory is accepted")


async def test_a_forged_tombstone_of_an_erased_epoch_deletes_nothing(town: Town) -> None:
    node = await town.node("a")
    project = await town.join("p", node)
    scope = Scope(ScopeKind.PROJECT, project)
    await _erase(node, scope)
    await requests.reopen(node.mesh.replica.erasure, scope)
    await service.projects_changed(node.mesh)
    memory = await node.remember(await node.agent("writer", ROSES, project), WORDS)
    signed = sign_tombstone(node.local, node.access.current, memory, project, memory.hlc + 1)
    body = structs.replace(signed.body, project_epoch=1)
    forged = records.sign_record(Ed25519PrivateKey.generate(), records.DOMAIN_TOMBSTONE, body)

    assert await node.mesh.deletions.apply(bytes(16), [forged]) == {}

    assert (await node.has(memory.id), await node.tombstoned(memory.id)) == (True, False)


async def _closed(node: MeshNode, agent: AgentProfile) -> bool:
    try:
        await node.remember(agent, f"{WORDS} {node.local.clock.now()}")
    except ScopeErased:
        return True
    return False


async def _open(node: MeshNode, agent: AgentProfile) -> bool:
    return not await _closed(node, agent)


async def test_a_member_that_once_refused_a_newcomer_is_not_asked_why_once_linked(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    a, b = [await town.node(name) for name in "ab"]
    await town.join("p", a, b)
    await a.linked(b)
    asked = []

    async def ask(_, peer, addresses):
        asked.append(peer)

    monkeypatch.setattr(FirstContacts, "_ask", ask)
    mesh = a.mesh
    addresses = mesh.members.addresses(b.id)
    assert addresses
    mesh.members.dial_faults.update(dict.fromkeys(addresses, "certificate_not_admitted"))
    parts = mesh.replica, mesh.links, mesh.members, mesh.hellos, mesh.roster_exchange
    await FirstContacts(*parts).ask_if_removed()
    assert asked == []
    assert mesh.members.working_addresses(b.id) == addresses
