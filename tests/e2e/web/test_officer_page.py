"""An officer goes from a request to verified evidence in Chromium, with a peer down."""

from __future__ import annotations

import json
import re
import zipfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import expect

from ops.mesh.mesh_run import PROJECT, wait_until
from ops.mesh.nodes import Node
from tests.e2e.programs import add_agents, programs, say
from tests.support.node_pair import ARRIVAL_S, join
from tests.support.web_page import confirm, exported, faults, find, needs_browser, opened, save

pytestmark = [pytest.mark.e2e, needs_browser]

ANN = "ann@example.org"
RETURN_MS = 120_000


@pytest.fixture
def mesh() -> Iterator[list[Node]]:
    """Two named nodes. Two agents of the first know Ann, and it rewrites files only on demand."""
    with programs("berlin", "lisbon") as nodes:
        home, peer = nodes
        for node in nodes:
            text = (node.workspace / "agent.yaml").read_text("utf-8")
            if node is home:
                text = f"erasure: {{physical: manual}}\n{text}"
            node.write_raw(f"{text}  name: {node.name}\n")
        home.start()
        say(home, "project", "create", PROJECT)
        join(home, peer, PROJECT)
        wait_until(lambda: home.api.get("/api/members")["members"][0]["name"], ARRIVAL_S, "a name")
        add_agents(home, PROJECT, "bicycles", "support", "sales")
        for agent in ("support", "sales"):
            memory = {"agent_id": agent, "user_id": ANN, "content": f"Ann wrote to {agent}"}
            home.api.post("/api/memory/remember", memory | {"visibility": "global"})
        yield nodes


def test_a_request_ends_in_one_verified_download(mesh: list[Node], tmp_path: Path) -> None:
    home, peer = mesh
    token = say(home, "token", "create", "--role", "officer", "--all").strip()
    peer.stop()
    expect.set_options(timeout=RETURN_MS)
    with opened(home.api.url, token) as page:
        ann = find(page, "ANN@", ANN)
        expect(ann.locator("td.lead")).to_have_text(["sales", "support"])
        lines = exported(ann, tmp_path).splitlines()
        texts = {json.loads(line).get("content") for line in lines}
        assert texts == {"Ann wrote to sales", "Ann wrote to support", None}
        ann.get_by_role("button", name="Erase this user").click()
        expect(ann.get_by_label("Erase for")).to_have_value(f"all agents in {PROJECT}")
        ann.get_by_label("Legal basis").select_option("gdpr-17-1-b")
        ann.get_by_label("Received on").fill("2020-11-30")
        assert faults(page) == []
        confirm(ann, ANN, "ticket 4711")

        main = page.get_by_role("main")
        states = page.locator(".state")
        expect(states).to_have_text(["not finished"])
        expect(page.get_by_role("row", name="lisbon has not responded")).to_be_visible()
        assert peer.node_id[:8] not in main.inner_text()
        assert faults(page) == []
        early = save(main, "Download the evidence", tmp_path)
        assert home.command("verify", str(early)).returncode == 2

        page.get_by_role("link", name="All erasures").click()
        expect(page.get_by_text("Data retention")).to_be_visible()
        expect(page.get_by_role("region", name="Data retention")).to_be_hidden()
        row = page.get_by_role("row", name=f"ticket 4711 a user of project {PROJECT}")
        expect(row).to_contain_text("confirmation from lisbon")
        expect(row).to_contain_text("rewrite of files on berlin")
        row.get_by_role("button", name="Details").click()
        page.get_by_role("button", name="Rewrite this node's files now").click()
        expect(main).not_to_contain_text("rewrite of files on berlin")
        peer.start()
        expect(states).to_have_text(["erased"])
        expect(main).to_contain_text("the evidence is valid and complete")
        expect(main).to_contain_text("1 node had made no backups. Whether other programs")
        expect(main).not_to_contain_text("declare")
        certificate = page.get_by_role("region", name="Certificate").inner_text()
        evidence = save(main, "Download the evidence", tmp_path)
        page.set_viewport_size({"width": 390, "height": 900})
        assert page.evaluate("document.documentElement.scrollWidth") == 390

    def is_done_on_peer() -> bool:
        listed = peer.api.get("/api/erasures")["erasures"]
        return [each["outcome"] for each in listed] == ["done on this node"]

    wait_until(is_done_on_peer, ARRIVAL_S, "the certificates on the peer")
    home.stop()
    report = json.loads(say(home, "verify", str(evidence), "--json"))
    assert report["certificate"]["certificate sha256"] in certificate
    for text in ("berlin", "consent withdrawn", "2020-11-30", "pg.memories", "Signature"):
        assert text in certificate
    with zipfile.ZipFile(evidence) as archive:
        assert sum("addenda/" in name for name in archive.namelist()) == 1


def test_the_page_and_the_command_say_which_agents_keep_her_data(mesh: list[Node]) -> None:
    home, peer = mesh
    add_agents(peer, PROJECT, "medicine", "pharmacy")
    memory = {"agent_id": "pharmacy", "user_id": ANN, "content": "Takes lithium"}
    peer.api.post("/api/memory/remember", memory)
    left = "The agent pharmacy has data for this user on the node lisbon."
    remedy = f"mnemesh erase user ID --project {PROJECT}"

    shown = home.command("erase", "user", ANN, "--agent", "support", "--yes").stdout
    assert re.findall(r"^complete +(\w+)", shown, re.M) == ["no"]
    assert (shown.count(left), shown.count(remedy)) == (1, 1)
    home.command("erase", "user", ANN, "--agent", "sales", "--yes")
    assert "still erasing" not in shown

    token = say(home, "token", "create", "--role", "officer", "--all").strip()
    expect.set_options(timeout=RETURN_MS)
    with opened(home.api.url, token) as page:
        note = page.get_by_role("note", name="Data that is left")

        def erase_for(choice: str) -> None:
            ann = find(page, ANN, ANN)
            ann.get_by_role("button", name="anyway").click()
            expect(ann.get_by_label("Erase for")).to_have_value(f"all agents in {PROJECT}")
            ann.get_by_label("Erase for").select_option("the agent support")
            expect(note).to_contain_text(left)
            ann.get_by_label("Erase for").select_option(choice)
            confirm(ann, ANN, "ticket 4711")

        erase_for("the agent sales")
        expect(note).to_contain_text("Not complete: data for this user is left.")
        expect(note).to_contain_text(f"choose “all agents in {PROJECT}” under “Erase for”")
        expect(page.get_by_role("main")).not_to_contain_text("The data is erased from every")
        assert faults(page) == []
        page.get_by_role("link", name="All erasures").click()
        erase_for(f"all agents in {PROJECT}")
        expect(note).to_contain_text("No agent has data under this ID any more")
