"""The guide to several machines as it is written, and a team's bad days."""

from __future__ import annotations

import json
import re

from ops.network.hosts import Host, Network, await_links, on_each, start_project, until
from tests.network.guides import follow, guide
from tests.network.team import COOKING, RECIPES, add_agent, remember, texts

SALMON = "Bake the salmon with lemon for dinner"
TAX = "Tax is due in May"


def problems(host: Host) -> set[str]:
    return {each["code"] for each in host.api.get("/api/status")["problems"]}


def test_the_guide_connects_laptops_behind_nat_and_survives_losing_one(network: Network) -> None:
    server = network.server("server")
    ann, bob = network.laptop("ann-laptop"), network.laptop("bob-laptop")
    hosts = {each.name: each for each in (server, ann, bob)}
    printed = follow(guide("Several machines", "operators/mesh.md"), hosts)
    assert SALMON in printed["watch"]
    assert re.search(r"ann-laptop.*alive.*via ", printed["members"], re.S)
    assert "only this node holds" not in server.run("status", check=False).stdout

    told = json.loads(ann.run("remember", TAX, "--agent", "ann", "--json").stdout)
    until(lambda: "stored" in ann.run("explain", told["id"], "bob-laptop").stdout, "its copy")

    late = network.laptop("late")
    refused = late.run("join", printed["invite"], check=False)
    assert "already been used" in refused.stderr
    assert not late.workspace.exists()

    ann.down()
    asked = server.run("project", "revoke", "team", "ann-laptop", check=False)
    assert "nothing was done" in asked.stderr
    follow(guide("When a node is lost", "operators/lost-node.md"), hosts)
    until(lambda: len(bob.api.get("/api/members")["members"]) == 1, "the revocation")
    assert texts(bob) == {SALMON, TAX}
    ann.up()
    until(lambda: "revoked" in problems(ann), "the lost laptop knows")


def test_a_second_holder_and_rotated_keys_leave_the_last_release_working(network: Network) -> None:
    founder, second, old = (network.server(name) for name in ("founder", "second", "old"))
    old.checkout = network.release()
    start_project("team", founder, second, old)
    on_each((founder, second, old), lambda host: add_agent(host, COOKING))
    await_links(founder, second, old)
    assert "only this node holds" in founder.run("status", check=False).stdout
    founder.run("project", "holder", "add", "team", second.node_id)
    lost = founder.node_id
    founder.down()

    second.run("project", "revoke", "team", lost, "--delete-memories")
    for command in (("project", "rotate-key", "team"), ("node", "rotate-key")):
        assert "mnemesh 0.2" in second.run(*command, check=False).stderr
        second.run(*command, "--yes")
    laptop = network.laptop("laptop")
    laptop.run("join", second.run("invite", "team").stdout)
    add_agent(laptop, COOKING)
    await_links(second, old, laptop)
    ids = remember(old, RECIPES[:3])
    remember(second, RECIPES[3:])
    for host in (second, old, laptop):
        until(lambda host=host: texts(host) == set(RECIPES), f"the copies on {host.name}")

    scope = {"kind": "project", "id": "team"}
    second.api.post("/api/erasures/selection", {"memories": ids[:1]})
    until(lambda: RECIPES[0] not in texts(old), "a deletion under the new key")
    path = f"/api/erasures/{second.api.post('/api/erasures', {'scope': scope})['erasure_id']}"
    until(lambda: second.api.get(path)["state"] == "closed", "the receipts")
    assert texts(old) == texts(laptop) == set()


def test_servers_that_both_moved_find_each_other(network: Network) -> None:
    hub, left, right = (network.server(name) for name in ("hub", "left", "right"))
    for command in ("init", "up --detach", "project create team"):
        hub.run(*command.split())
    assert "--listen" in hub.run("invite", "team", check=False).stderr
    ticket = hub.run("invite", "team", "--listen", "0.0.0.0:3851", "--uses", "2").stdout
    on_each((left, right), lambda host: host.run("join", ticket, "--listen", "0.0.0.0:3851"))
    await_links(hub, left, right)
    for host in (left, right):
        network.move(host)

    def is_direct() -> bool:
        seen = left.member(right)
        return seen["route"] == "direct" and seen["address"] == right.address

    until(is_direct, "a direct link at the new addresses")
