"""A member that speaks another protocol counts as offline, and catches up after the upgrade."""

from __future__ import annotations

from dataclasses import replace

import pytest

from gossip import views
from gossip.wire.hello import PROTOCOL_VERSION
from node.access.authority import TRUSTED_LOCAL
from node.agents.operations.tickets import RedeemInput, redeem_ticket
from node.api.operation import Call
from node.monitoring.at_risk import way_back
from node.monitoring.mesh_problems import link_problems
from storage.errors import Conflict
from tests.postgres.gossip import test_complete_erasures
from tests.postgres.gossip.test_complete_erasures import ANN, pair, places, team_on
from tests.support.mesh import FAST, MeshNode, Town, until

pytestmark = pytest.mark.slow


async def restart_as(node: MeshNode, **hello: object) -> None:
    node.hello = hello
    node.mesh.links.disconnect(node.mesh.links.pinned.nodes, "closing")


async def refused_by(node: MeshNode, peer: MeshNode) -> None:
    async def is_refused() -> bool:
        return peer.id in node.mesh.links.outdated

    await until(is_refused, "the refusal")


@pytest.mark.parametrize(
    ("release", "upgraded"), [("0.1.5", "on that node"), ("7.0.0", "mnemesh 7.0.0 on this node")]
)
async def test_the_status_names_the_member_and_the_node_to_upgrade(town: Town, release, upgraded):
    lab, office = await pair(town)
    await restart_as(office, proto=PROTOCOL_VERSION + 1, release=release)
    await refused_by(lab, office)

    (problem,) = link_problems(lab.services)
    assert (problem.code, problem.peer) == ("peer_outdated", office.id.hex())
    assert release in problem.text
    assert upgraded in problem.todo
    assert views.member_version(lab.mesh, office.id) == release
    assert way_back(lab.mesh, office.id) == problem.todo
    assert lab.mesh.links.live() == office.mesh.links.live() == ()
    assert lab.count("old_peer_refused_total") > 0


async def test_what_each_side_did_meanwhile_reaches_the_other_after_the_upgrade(
    town: Town, monkeypatch
):
    keeps_all = replace(FAST, keep_all=1_000, keep_users=True)
    monkeypatch.setattr(test_complete_erasures, "FAST", keeps_all)
    lab, office = await pair(town)
    team = await team_on(lab)
    planner = await team.agent("planner")
    buyer = await (await team_on(office)).agent("buyer")
    hers = await planner.remember("Ann takes insulin", user_id=ANN, visibility="global")
    wrong = await buyer.remember("Lumo delivers in a week")
    await until(lambda: lab.has(wrong.memory.raw_id), "the copy")
    await until(lambda: office.has(hers.memory.raw_id), "the copy of her memory")
    await restart_as(office, proto=PROTOCOL_VERSION - 1, release="0.9.0")
    await refused_by(lab, office)

    await buyer.forget(wrong.id)
    right = await buyer.remember("Lumo delivers in two weeks")
    erasure = await team.erase_user(ANN)
    assert not erasure.complete
    assert ("outdated", "office", None) in places(erasure)

    await restart_as(office)

    async def has_caught_up() -> bool:
        is_closed = (await planner.api.get_erasure(erasure.erasure_id)).state == "closed"
        return (
            is_closed
            and await lab.has(right.memory.raw_id)
            and not await lab.has(wrong.memory.raw_id)
        )

    await until(has_caught_up, "the catching up")
    assert not await office.has(hers.memory.raw_id)
    assert [*link_problems(lab.services)] == []


async def test_a_join_that_waits_says_that_the_inviter_runs_another_version(town: Town):
    inviter = await town.node("inviter")
    newcomer = await town.node("newcomer")
    await inviter.projects.create("team")
    await restart_as(inviter, proto=PROTOCOL_VERSION + 1)
    _, ticket = await inviter.services.tickets.issue("team", 600, 1)
    await newcomer.services.tickets.redeem(ticket)
    await refused_by(newcomer, inviter)

    call = Call(newcomer.services, None, TRUSTED_LOCAL, redeem_ticket)
    with pytest.raises(Conflict, match="the inviting node runs another version"):
        await redeem_ticket.handler(call, RedeemInput(ticket=ticket.text(), wait=True))
