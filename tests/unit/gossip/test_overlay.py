import random

import pytest

from gossip.cores.overlay import ACTIVE_MS, DECLINED, IDLE, Overlay, Project
from gossip.cores.profile_spread import PULL_MS, ProfileSpread
from gossip.drivers.members.overlay_driver import is_public
from gossip.wire.messages import LinkUse, ProfilePull

PROJECT = b"p" * 16
NODES = [n.to_bytes(16, "big") for n in range(60)]
OWN, OTHERS = NODES[0], frozenset(NODES[1:])


def planned(own=OWN, links=16, nodes=NODES, dead=(), always_linked=(), **known):
    overlay, others = Overlay(own, links, random.Random(1)), frozenset(nodes) - {own}
    overlay.plan({PROJECT: Project(others, others - {*dead}, **known)}, always_linked, 0)
    return overlay


def test_a_project_within_the_bound_is_fully_linked_dead_members_included():
    overlay = planned(nodes=NODES[:17], dead=[NODES[1]])
    assert (overlay.wanted(0), overlay.sparse) == ({*NODES[1:17]}, frozenset())


@pytest.mark.parametrize("links", [2, 3, 16])
@pytest.mark.parametrize("dead", [[], NODES[1::2]])
def test_the_live_members_are_connected_by_few_mutual_links(links, dead):
    dialable = dict.fromkeys(NODES, False)
    live = [node for node in NODES if node not in dead]
    wanted = {node: planned(node, links, dead=dead, dialable=dialable).wanted(0) for node in live}
    assert all(node in wanted[peer] for node in live for peer in wanted[node])
    assert max(map(len, wanted.values())) <= links
    reached = {OWN}
    for _ in live:
        reached |= {peer for node in reached for peer in wanted[node]}
    assert reached == {*live}


def test_the_nearest_members_are_chosen_and_one_that_declines_is_replaced():
    far = sorted(OTHERS - planned().wanted(0))
    project = Project(OTHERS, OTHERS, {peer: -rank / 10 for rank, peer in enumerate(far)})
    overlay = planned(nearness=project.nearness)
    assert [peer for peer in far if overlay.is_standing(peer)] == far[:4]
    assert overlay.link_down(far[0], DECLINED, 0)
    overlay.plan({PROJECT: project}, (), 1)
    assert [peer for peer in far if overlay.is_standing(peer)] == far[1:5]


def test_links_that_only_peers_want_are_bounded_unless_they_are_needed():
    overlay = planned()
    far = sorted(OTHERS - overlay.wanted(0))
    for peer, use in zip(far, [LinkUse.NEEDED] * 20 + [LinkUse.NEAR] * 5, strict=False):
        overlay.link_up(peer)
        overlay.told(peer, use)
    assert overlay.surplus(0) == [(far[24], DECLINED)]


def test_a_link_closes_when_neither_end_has_used_it_for_a_minute():
    overlay = planned()
    peer = min(OTHERS - overlay.wanted(0))
    assert overlay.want(peer, 0)
    overlay.link_up(peer)
    assert overlay.surplus(ACTIVE_MS) == []
    overlay.told(peer, LinkUse.IDLE)
    assert (overlay.surplus(ACTIVE_MS - 1), overlay.surplus(ACTIVE_MS)) == ([], [(peer, IDLE)])


def test_the_only_public_member_and_earlier_versions_keep_their_links():
    hub, old, *_ = sorted(OTHERS - planned().wanted(0))
    overlay = planned(always_linked=[old], dialable=dict.fromkeys(OTHERS, False) | {hub: True})
    assert overlay.relays[0] == hub
    assert overlay.use(hub, 0) is overlay.use(old, 0) is LinkUse.NEEDED


def test_every_member_is_visited_once():
    overlay, visited = planned(), []
    away = OTHERS - overlay.wanted(0)
    for ms in range(0, 600_000, 20_000):
        overlay.tick(ms)
        overlay.tick(ms + 2_000)
        for peer in overlay.wanted(ms + 2_000) & away:
            visited.append(peer)
            overlay.link_down(peer, IDLE, ms)
    assert sorted(visited) == sorted(away)


def test_a_profile_is_pulled_from_the_next_peer_when_the_first_does_not_deliver():
    _, liar, honest, node = NODES[:4]
    spread, pull = ProfileSpread(lambda node, project: 0), ProfilePull(PROJECT, (node,))
    spread.offered(liar, PROJECT, node, 2**62)
    spread.offered(honest, PROJECT, node, 7)
    assert spread.pulls(0) == [(liar, pull)]
    spread.offered(liar, PROJECT, node, 2**62)
    assert (spread.pulls(1), spread.pulls(PULL_MS)) == ([], [(honest, pull)])


def test_public_addresses_are_told_from_local_ones():
    public = ["198.51.100.7:1", "[2001:db8::1]:1", "hub.example.org:1"]
    local = ["10.1.2.3:1", "192.168.0.2:1", "127.0.0.1:1", "[fd00::1]:1", "laptop:1", "a.local:1"]
    assert [each for each in public + local if is_public(each)] == public
