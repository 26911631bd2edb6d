"""Three nodes of an earlier release are upgraded one by one, while their agents keep working."""

from __future__ import annotations

from itertools import count

import pytest

from mnemesh.versions import VERSION, is_older
from ops.mesh.nodes import ROOT
from ops.network.hosts import Host, Network, await_links, on_each, start_project, until
from tests.network.team import COOKING, RECIPES, add_agent, recall, remember, texts
from tests.upgrade.replay import COMMITS, SECOND


@pytest.mark.parametrize("commit", [SECOND, COMMITS[-1]])
def test_a_rolling_upgrade_loses_no_memory_and_no_deletion(network: Network, commit: str) -> None:
    hosts = hub, ann, bob = network.server("hub"), network.laptop("ann"), network.laptop("bob")
    for host in hosts:
        host.checkout = network.release(commit)
    start_project("team", *hosts)
    on_each(hosts, lambda host: add_agent(host, COOKING))
    if commit == SECOND:  # it is the old code that runs, but 0.2 reports the installed version
        assert "route" not in hub.member(ann)
    else:
        assert is_older(hub.api.get("/health")["version"], VERSION)
    written: dict[Host, list[tuple[str, str]]] = {host: [] for host in hosts}
    numbers = count()

    def work(host: Host) -> None:
        """Store two memories, and forget the oldest."""
        new = [f"{recipe}, for {next(numbers)} guests" for recipe in RECIPES[:2]]
        written[host] += zip(remember(host, new), new, strict=True)
        host.api.forget(host.name, [written[host].pop(0)[0]])

    def await_agreement() -> None:
        expected = {text for own in written.values() for _, text in own}
        until(lambda: all(texts(host) == expected for host in hosts), "the same memories", 150)

    for host in hosts:
        work(host)
    await_agreement()
    for upgraded in (ann, hub, bob):
        work(upgraded)  # may still be on its way when the node stops
        upgraded.down()
        for host in hosts:
            if host is not upgraded:
                work(host)
        upgraded.checkout = ROOT
        upgraded.up()
        work(upgraded)
        await_agreement()

    await_links(*hosts)
    assert ann.member(bob)["route"] == "relayed"
    found = {hit["id"] for hit in recall(bob, RECIPES[1], limit=50)["results"]}
    assert written[ann][-1][0] in found
    erasure = ann.api.post("/api/erasures", {"scope": {"kind": "agent", "id": "ann"}})
    path = f"/api/erasures/{erasure['erasure_id']}"
    until(lambda: ann.api.get(path)["state"] == "closed", "an erasure of memories of both versions")
    written[ann].clear()
    await_agreement()
