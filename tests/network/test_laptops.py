"""Laptops behind NAT, and a reachable node whose agents have other interests."""

from __future__ import annotations

from ops.network.hosts import Network, await_links, start_project


def test_quick_laptops_link_through_a_server(network: Network) -> None:
    hub, ann, bob = network.server("hub"), network.laptop("ann"), network.laptop("bob")
    start_project("team", hub, ann, bob)
    await_links(hub, ann, bob)
    assert ann.member(bob)["connection"] == f"via {hub.node_id[:8]}"
