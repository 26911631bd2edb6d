"""Laptops behind NAT, and a reachable node whose agents have other interests."""

from __future__ import annotations

from ops.network.hosts import Network, await_links, on_each, start_project, until
from tests.network.team import COOKING, RECIPES, SHIPPING, add_agent, recall, remember, rows, texts


def test_quick_laptops_share_ask_and_erase_through_a_server(network: Network) -> None:
    hub, ann, bob = network.server("hub"), network.laptop("ann"), network.laptop("bob")
    start_project("team", hub, ann, bob)
    for host, interest in ((hub, SHIPPING), (ann, COOKING), (bob, COOKING)):
        add_agent(host, interest)
    await_links(hub, ann, bob)
    seen = ann.member(bob)
    assert (seen["status"], seen["route"], seen["relay"]) == ("alive", "relayed", hub.node_id)

    ids = remember(ann, RECIPES)
    until(lambda: texts(bob) == set(RECIPES), "copies on the other laptop")
    (violin,) = remember(ann, ["The violin bow needs fresh rosin before the concert"])

    def is_found() -> bool:
        hits = recall(bob, "what does the violin bow need?", reach="mesh")["results"]
        return [(hit["id"], hit["via"]) for hit in hits[:1]] == [(violin, [ann.node_id])]

    until(is_found, "the answer of the other laptop")
    assert texts(hub) == set()

    def await_closure(erasure: dict[str, str]) -> None:
        path = f"/api/erasures/{erasure['erasure_id']}"
        until(lambda: ann.api.get(path)["state"] == "closed", "the closure")
        answers = {each["node_id"]: each["status"] for each in ann.api.get(path)["recipients"]}
        assert answers[bob.node_id] == "acked"

    await_closure(ann.api.post("/api/erasures/selection", {"memories": ids[:2]}))
    assert texts(bob) == set(RECIPES[2:])
    await_closure(ann.api.post("/api/erasures", {"scope": {"kind": "agent", "id": "ann"}}))
    assert texts(bob) == set()
    assert rows(bob, f"SELECT FROM diffs WHERE origin_node = '\\x{ann.node_id}'") == []


def test_the_route_follows_the_firewall(network: Network) -> None:
    hub, left, right = (network.server(name) for name in ("hub", "left", "right"))
    start_project("team", hub, left, right)
    on_each((left, right), lambda host: add_agent(host, COOKING))

    def await_route(route: str) -> None:
        until(lambda: left.member(right)["route"] == right.member(left)["route"] == route, route)

    await_route("direct")
    left.block(right)
    remember(left, RECIPES)
    await_route("relayed")
    until(lambda: texts(right) == set(RECIPES), "what was written while the link was down")
    left.unblock()
    await_route("direct")


def test_an_answer_counts_the_members_that_are_cut_off(network: Network) -> None:
    hub = network.server("hub")
    asker, *others = (network.laptop(name) for name in ("ann", "bob", "cy", "di"))
    start_project("team", hub, asker, *others)
    add_agent(asker, COOKING)
    await_links(hub, asker, *others)
    for host in others:
        host.block()
    until(lambda: all(asker.member(each)["status"] == "dead" for each in others), "three are dead")

    mesh = recall(asker, "where is the violin?", reach="mesh")["mesh"]
    assert (mesh["partial"], mesh["members"], mesh["unreachable"]) == (True, 4, 3)
    assert "1 of 4" in asker.run("recall", "violin", "--agent", "ann", "--reach", "mesh").stdout
