"""A project with more members than links: a ring of four, whose opposite nodes have no link."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
import trio

from erasure import driver, requests
from erasure.requests import EraseRequest
from gossip import views
from gossip.cores import overlay
from gossip.cores.liveness import PeerState
from gossip.drivers.links import dialer, transport
from gossip.drivers.links.channel import PeerChannel
from gossip.drivers.links.links import PeerUnreachable
from gossip.drivers.peer_session import PeerSession
from gossip.questions.question_exchange import QuestionExchange
from gossip.settings import MembershipSettings, RepairSettings
from gossip.wire.messages import Ask, DigestPull, Presence, Presences
from node.api.results import as_json
from node.monitoring.mesh_problems import link_problems
from node.privacy.operations.results import erasure_info
from node.search.mesh.recall import recall_mesh
from node.search.query import RecallQuery
from storage.model import ProjectId, ReadPolicy, Scope, ScopeKind
from tests.support.mesh import FAST, MeshNode, Town, until

pytestmark = pytest.mark.slow

TWO_LINKS = replace(
    FAST,
    repair=RepairSettings(period_s=2.0),
    membership=MembershipSettings(links=2, suspect_s=60, dead_s=60),
)
ROSES = "roses garden soil"
SHIPS = "ships harbour crane"


async def ring(town: Town) -> tuple[list[MeshNode], ProjectId]:
    """The nodes, in their order around the ring."""
    nodes = [await town.node(name, settings=TWO_LINKS) for name in "abcd"]
    for node in nodes:
        node.mesh.members.overlay._next_visit_ms = 2**62  # a visit would open the link, too
    project = await town.join("p", *nodes)
    return sorted(nodes, key=lambda node: overlay._position(0, node.id)), project


async def unlinked(nodes: list[MeshNode], project: ProjectId) -> None:
    """Skip the minute for which unused links stay open."""

    async def is_ring() -> bool:
        if any([await _needs_links(node, project) for node in nodes]):
            return False
        for node in nodes:
            for channel in node.mesh.links.live():
                node.mesh.members.overlay._wanted.pop(channel.peer_id, None)
        return all(
            {each.peer_id for each in node.mesh.links.live()} == {nodes[n - 1].id, nodes[n - 3].id}
            and {each.status for each in views.members(node.mesh)} == {"alive"}
            for n, node in enumerate(nodes)
        )

    await until(is_ring, "only the ring is linked")


async def _needs_links(node: MeshNode, project: ProjectId) -> bool:
    mesh = node.mesh
    return bool(
        mesh.replica.quarantined()
        or mesh.replica.quarantines.paused(project)
        or await mesh.outbox.waiting.get()
    )


async def test_everything_reaches_a_member_without_a_link(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    nodes, project = await ring(town)
    here, between, far, _ = nodes
    await unlinked(nodes, project)
    assert [*link_problems(here.services)] == []
    await _refutes_a_lie(here, between, far)

    writer = await here.agent("writer", "anything at all", project, ReadPolicy.SHARED)
    await far.agent("gardener", ROSES, project)
    docker = await far.agent("docker", SHIPS, project)

    async def is_known() -> bool:
        has_card = docker.id in here.access.current.projects[project].cards
        return has_card and here.mesh.replica.profiles.get(
            far.id, project
        ) == far.mesh.replica.own_profile(project)

    await until(is_known, "a card and a profile are passed on")

    memory = await here.remember(writer, "the garden soil for roses is dry")
    await until(lambda: far.has(memory.id), "a memory")

    answer = await far.remember(docker, "the crane of the harbour lifts forty tons")
    await unlinked(nodes, project)
    here.mesh.replica.ask = replace(here.mesh.replica.ask, deadline_ms=60_000)
    query = RecallQuery(query="how much does the crane lift", agent=writer)
    found = await recall_mesh(here.searching, here.mesh, query, auto=False)
    assert answer.id in [hit.memory.id for hit in found.hits], found.mesh

    async def is_acknowledged() -> bool:
        return (await here.outbox(memory.id)).get(far.id) == "done"

    await unlinked(nodes, project)
    await here.forget(writer, memory.id)
    await until(is_acknowledged, "a forget")
    assert not await far.has(memory.id)

    async def firewalled(address: str, *rest: Any) -> PeerChannel:
        if (address, rest[0]) in blocked:
            raise PeerUnreachable("connect")
        return await transport.dial(address, *rest)

    blocked = [(far.mesh.address(), here.mesh.links), (here.mesh.address(), far.mesh.links)]
    monkeypatch.setattr(dialer, "dial", firewalled)
    await unlinked(nodes, project)
    for node in nodes:
        await node.tasks.start(driver.run, node.mesh.replica.erasure)
    scope = Scope(ScopeKind.AGENT, writer.id)
    request = EraseRequest(scope=scope, basis="contract", request_id="r-1", requester=None)
    erasure_id = (await requests.erase(here.mesh.replica.erasure, request)).erasure_id

    async def receipts() -> list[str]:
        status = as_json(erasure_info(await requests.status(here.mesh.replica.erasure, erasure_id)))
        is_closed = status["state"] == "closed"
        return [each["status"] for each in status["recipients"] if is_closed]

    assert await until(receipts, "an erasure, through a relay") == ["acked"] * 3
    assert not here.mesh.links.is_direct(far.id)


@pytest.mark.parametrize("reason", [overlay.IDLE, "ended"], ids=["Bye read", "Bye unread"])
async def test_a_question_reaches_a_member_whose_link_is_just_closing(town, monkeypatch, reason):
    async def ends_slowly(_):  # like a task whose statement has to be cancelled
        try:
            await trio.sleep_forever()
        finally:
            with trio.CancelScope(shield=True):
                await trio.sleep(0.2)

    monkeypatch.setattr(PeerSession, "_report_stable", ends_slowly)
    nodes, project = await ring(town)
    here, _, far, _ = nodes
    asker = await here.agent("gardener", ROSES, project, ReadPolicy.SHARED)
    docker = await far.agent("docker", SHIPS, project)
    here.mesh.replica.ask = replace(here.mesh.replica.ask, deadline_ms=60_000)

    async def has_card():
        return docker.id in here.access.current.projects[project].cards

    await until(has_card, "a card is passed on")
    await unlinked(nodes, project)
    answer = await far.remember(docker, "the crane of the harbour lifts forty tons")
    take, closing = QuestionExchange.take, [DigestPull, Ask]

    def close_instead(exchange, message, nursery):
        if exchange.replica is far.mesh.replica and isinstance(message, tuple(closing[:1])):
            closing.pop(0)
            nursery.start_soon(exchange.channel.aclose, reason)
        else:
            take(exchange, message, nursery)

    async def is_answered():
        query = RecallQuery(query="how much does the crane lift", agent=asker)
        found = await recall_mesh(here.searching, here.mesh, query, auto=False)
        return answer.id in [hit.memory.id for hit in found.hits]

    await (await here.mesh.members.connect(far.id)).aclose(overlay.IDLE)
    assert await is_answered(), "it closed before the question"

    monkeypatch.setattr(QuestionExchange, "take", close_instead)
    here.mesh.digests.forget(far.id)
    assert await is_answered(), "it closed while the question was on its way"
    assert not closing


async def _refutes_a_lie(here: MeshNode, liar: MeshNode, accused: MeshNode) -> None:
    async def heeds_a_doubt() -> bool:
        """The detector learns of a closed link a moment later, and ignores a repeated doubt."""
        liveness = here.mesh.members.liveness
        presence = liveness.presence(accused.id)
        return accused.id not in liveness._links and presence is not None and not presence.suspect

    await until(heeds_a_doubt, "the detector has no link to the accused")
    known, channel = (
        here.mesh.members.liveness.presence(accused.id),
        here.mesh.members.channel(liar.id),
    )
    assert known is not None
    assert channel is not None
    forged = Presence(accused.id, known.incarnation + 10**6, known.relays, known.sig, True)
    here.mesh.presences.take(channel, Presences((forged,)))
    assert here.mesh.members.liveness.presence(accused.id) == known

    doubt = Presence(accused.id, known.incarnation, known.relays, known.sig, True)
    here.mesh.presences.take(channel, Presences((doubt,)))
    assert here.mesh.members.liveness.state(accused.id) is PeerState.SUSPECT

    async def is_refuted() -> bool:
        newest = here.mesh.members.liveness.presence(accused.id)
        is_alive = here.mesh.members.liveness.state(accused.id) is PeerState.ALIVE
        return is_alive and newest is not None and newest.incarnation > known.incarnation

    await until(is_refuted, "the accused refutes")
