"""Joining with a ticket, and what members learn about each other."""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta

import pytest
from msgspec import structs

from gossip import views
from gossip.cores.redial import FIRST_WAIT_MS
from gossip.drivers.links.first_contact import NoContact
from gossip.drivers.members.ticket_calls import TicketRefused, check_ticket
from gossip.wire.first_contact import parse_ticket
from node.agents.tickets import NotListening
from node.monitoring.problem_checks import check_problems
from storage.errors import Conflict, Forbidden, InvalidInput
from tests.support.mesh import FAST, MeshNode, Town, until

pytestmark = pytest.mark.slow

SILENT = replace(FAST, listen=None)


async def problem_codes(node: MeshNode) -> set[str]:
    return {each.code for each in await check_problems(node.services)}


async def test_a_ticket_admits_one_node_and_no_refused_one_changes_anything(town: Town) -> None:
    a = await town.node("a", settings=replace(FAST, name="hub"))
    b, c = await town.node("b", settings=SILENT), await town.node("c")
    project = (await a.projects.create("p")).project_id
    tickets = a.services.tickets
    (_, good), (revoked, withdrawn), (_, brief) = [
        await tickets.issue("p", ttl_s, 1) for ttl_s in (600, 600, 2)
    ]
    await tickets.revoke(revoked.id)
    a.skew = timedelta(seconds=2)

    text = good.text()
    assert parse_ticket(f" {text[:30]}\n{text[30:].upper()} ") == good
    for damaged in (text[:-1], text[:20] + "ab"[text[20] == "a"] + text[21:], "", "mnemesh1é"):
        with pytest.raises(InvalidInput, match="ticket"):
            parse_ticket(damaged)
    with pytest.raises(NoContact, match="a different node is listening there"):
        await check_ticket(structs.replace(good, addresses=c.mesh.links.bound))

    await b.services.tickets.redeem(good)
    await b.services.tickets.redeem(good)  # its reply may have been lost
    assert b.id in a.access.current.projects[project].nodes
    version = a.access.current.projects[project].acl.version
    for ticket, reason in (
        (good, "already been used"),
        (withdrawn, "was revoked"),
        (brief, "has expired"),
        (structs.replace(good, secret=bytes(16)), "does not know"),
    ):
        with pytest.raises(TicketRefused, match=reason):
            await c.services.tickets.redeem(ticket)
    assert a.access.current.projects[project].acl.version == version
    assert not c.access.current.projects

    a.skew = timedelta()
    await a.linked(b)
    await until(lambda: _knows(b, a, "hub"), "the name")
    with pytest.raises(Forbidden, match="project key"):
        await b.services.tickets.issue("p", 60, 1)
    await b.projects.create("q")
    with pytest.raises(NotListening, match="--listen"):
        await b.services.tickets.issue("q", 60, 1)
    with pytest.raises(Conflict, match="issued the ticket"):
        await tickets.redeem(good)


async def _knows(node: MeshNode, other: MeshNode, name: str) -> bool:
    return node.mesh.links.roster.name_of(other.id) == name


async def test_nodes_that_both_moved_find_each_other_through_a_third(town: Town) -> None:
    a, b, c = [await town.node(name, settings=replace(FAST, name=name)) for name in "abc"]
    await town.join("p", a, b, c)
    await b.linked(a, c)
    await until(lambda: _knows(b, c, "c"), "the name")
    for node in (b, c):
        await node.stop()
        node.settings = replace(node.settings, listen="127.0.0.1:0")
    await b.start()
    (away,) = [each for each in views.members(b.mesh) if each.node_id == c.id]
    assert away.last_contact is not None
    assert b.mesh.links.roster.name_of(c.id) == "c"
    await c.start()

    async def is_direct() -> bool:
        return b.mesh.links.is_direct(c.id)

    await until(is_direct, "a direct link")


async def test_a_revoked_node_says_so_whether_it_was_online_or_not(town: Town) -> None:
    a, b, c = await town.node("a"), await town.node("b"), await town.node("c", settings=SILENT)
    await town.join("p", a, b, c)
    await a.linked(b, c)
    await c.stop()
    for node in (b, c):
        await a.projects.revoke("p", node.id.hex())
    await b.stop()
    for node in (b, c):
        await node.start()
        await until(lambda node=node: _is_revoked(node), f"{node.name} knows")
        assert "peer_unreachable" not in await problem_codes(node)


async def test_a_link_to_a_member_that_has_not_heard_of_a_revocation_does_not_hide_it(
    town: Town,
) -> None:
    a, b, c = [await town.node(name) for name in "abc"]
    await town.join("p", a, b, c)
    await a.linked(b, c)
    await b.stop()
    await a.projects.revoke("p", c.id.hex())
    await until(lambda: _is_revoked(c), "c knows")
    await a.stop()
    await b.start()

    async def has_greeted() -> bool:
        return c.mesh.members.peers[b.id].told is not None and bool(c.mesh.links.live(b.id))

    await until(has_greeted, "c and b link")
    assert await _is_revoked(c)


async def test_a_slow_pass_over_an_older_list_does_not_admit_a_revoked_node_again(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    a, b = await town.node("a"), await town.node("b")
    await town.join("p", a, b)
    await a.linked(b)
    membership = a.mesh.membership

    async def revoke_meanwhile() -> None:
        monkeypatch.undo()
        await a.projects.revoke("p", b.id.hex())

    monkeypatch.setattr(membership, "_tell_removed", revoke_meanwhile)
    await membership.admit()
    assert b.id not in a.mesh.links.pinned.nodes


async def _is_revoked(node: MeshNode) -> bool:
    return "revoked" in await problem_codes(node)


async def test_members_of_which_none_listens_say_so(town: Town) -> None:
    a, b = [await town.node(name, settings=SILENT) for name in "ab"]
    await town.join("p", a, b)
    assert "not_listening" in await problem_codes(a) & await problem_codes(b)


async def test_joining_further_projects_does_not_delay_the_next_dial(town: Town) -> None:
    """Each new project closes the link, which must not count as a link that has failed."""
    a = await town.node("a")
    b = await town.node("b", settings=SILENT)
    for name in ("p", "q", "r", "s"):
        await town.join(name, a, b)
        await b.linked(a)
    assert b.mesh.members.dials.waited_ms(a.id) <= FIRST_WAIT_MS
