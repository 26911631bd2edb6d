"""Nodes that a new address has cut off find each other by the command that `status` shows."""

from __future__ import annotations

import re
from typing import Any

import pytest

from ops.mesh.mesh_run import wait_until
from ops.mesh.nodes import Node, free_port
from tests.e2e.programs import programs, say

pytestmark = pytest.mark.e2e

LINK_S = 60.0


def problem(node: Node, code: str) -> dict[str, Any] | None:
    """What its status says about one kind of problem."""
    found = node.api.get("/api/status")["problems"]
    return next((one for one in found if one["code"] == code), None)


def member(node: Node) -> Any:
    """How it sees the only other node."""
    (found,) = node.api.get("/api/members")["members"]
    return found


def move(node: Node) -> None:
    """Let a stopped node listen on another port."""
    former, node.gossip_port = node.address, free_port()
    file = node.workspace / "agent.yaml"
    file.write_text(file.read_text("utf-8").replace(former, node.address), "utf-8")


def test_nodes_that_both_moved_are_linked_by_the_command_of_status() -> None:
    with programs("1", "2") as (one, two):
        certificate = two.workspace.parent / "node2.pem"
        certificate.write_text(say(two, "node", "certificate"), encoding="ascii")
        one.start()
        say(one, "project", "create", "team")
        invitation = two.workspace.parent / "invitation.json"
        admitted = say(one, "project", "admit", "team", str(certificate), "--address", two.address)
        invitation.write_text(admitted, encoding="ascii")
        say(two, "init", "--join", str(invitation))
        one.stop()
        own = one.workspace / "keys" / "node.crt"
        pinned = own.read_bytes()
        own.unlink()  # the start restores it; the other node would refuse a new one
        for node in (one, two):
            move(node)
            node.start()
        assert own.read_bytes() == pinned
        moved = problem(two, "address_changed")
        assert moved is not None
        found = re.fullmatch(
            r"run on each member .*: `mnemesh (project address .*)`", moved["todo"]
        )
        assert found is not None, moved
        say(one, *found[1].split())
        wait_until(lambda: member(one)["address"] == two.address, LINK_S, "the address")
        wait_until(lambda: member(one)["connection"] == f"to {two.address}", LINK_S, "the link")
        assert f"to {two.address}" in say(one, "members")
        wait_until(lambda: problem(two, "address_changed") is None, LINK_S, "no problem")


def test_a_laptop_without_the_key_follows_its_own_status_to_a_server_that_moved() -> None:
    with programs("server", "laptop") as (server, laptop):
        text = (laptop.workspace / "agent.yaml").read_text("utf-8")
        laptop.write_raw(text.replace(f"  listen: {laptop.address}\n", ""))
        server.start()
        laptop.start()
        say(server, "project", "create", "team")
        say(laptop, "join", say(server, "invite", "team").strip())
        server.stop()
        move(server)
        server.start()
        assert problem(server, "address_changed") is not None
        server.stop()
        wait_until(lambda: problem(laptop, "peer_unreachable"), 2 * LINK_S, "the problem")
        cut_off = problem(laptop, "peer_unreachable")
        assert cut_off is not None
        found = re.search(r"run here: `mnemesh (project address .*) HOST:PORT`", cut_off["todo"])
        assert found is not None, cut_off
        assert "expected host:port" in laptop.command(*found[1].split(), ":3851").stderr
        say(laptop, *found[1].split(), server.address)
        laptop.stop()  # the address outlasts a restart
        server.start()
        laptop.start()
        wait_until(lambda: member(laptop)["linked"], LINK_S, "the link")
        laptop.stop()
        wait_until(lambda: not member(server)["linked"], LINK_S, "the end of the link")
        assert problem(server, "address_changed") is None
