"""The web page lists what `mnemesh status` lists, on a real mesh that has lost a node."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import expect

from ops.mesh.mesh_run import wait_until
from tests.e2e.programs import add_agents, programs, say
from tests.support.web_page import WAIT_MS, opened

pytestmark = [pytest.mark.e2e, pytest.mark.slow, pytest.mark.usefixtures("with_chromium")]


@pytest.mark.parametrize("listens", [True, False])
def test_the_page_and_status_name_an_absent_node_for_which_an_erasure_waits(listens: bool) -> None:
    with programs("home", "away") as (home, away):
        text = (away.workspace / "agent.yaml").read_text("utf-8")
        if not listens:
            text = text.replace(f"  listen: {away.address}\n", "")
        away.write_raw(f"{text}  name: laptop\n")
        home.start()
        away.start()
        say(home, "project", "create", "team")
        say(away, "join", say(home, "invite", "team").strip())
        add_agents(home, "team", "tea", "ann")
        home.api.post("/api/memory/remember", {"agent_id": "ann", "content": "Green tea"})
        away.kill()
        wait_until(
            lambda: home.api.get("/api/members")["members"][0]["status"] == "dead",
            120,
            "the loss of the node",
        )
        assert home.command("erase", "agent", "ann", "--yes").returncode == 2  # unfinished
        wait_until(lambda: "an erasure waits" in home.command("status").stdout, 60, "the warning")
        assert re.search(r"warning: node laptop .*an erasure waits", home.command("status").stdout)

        url, key = say(home, "ui").strip().split("/ui/#key=")
        with opened(url, key) as page:
            expect(page.locator(".problems")).to_contain_text(
                "node laptop: is unreachable, and an erasure waits", timeout=WAIT_MS
            )

            def agree() -> bool:
                status = home.api.get("/api/status")
                codes = [each["code"] for each in status["problems"] + status["warnings"]]
                return page.locator(".problems small code").all_inner_texts() == codes

            wait_until(agree, 60, "the same list in the page")


@pytest.mark.parametrize("listens", [True, False])
def test_the_page_and_status_say_what_is_on_one_disk_and_which_deletions_wait(
    listens: bool,
) -> None:
    expect.set_options(timeout=WAIT_MS)
    with programs("home", "away") as (home, away):
        for node in (home, away):  # the default settings
            text = (node.workspace / "agent.yaml").read_text("utf-8")
            text = text.replace("  keep_all: 0\n  min_copies: 0\n", "")
            if node is away and not listens:
                text = text.replace(f"  listen: {away.address}\n", "")
            node.write_raw(f"{text}  name: {node.name}\n")
            node.start()
        say(home, "project", "create", "team")
        add_agents(home, "team", "tea", "ann")

        def store(text: str) -> str:
            stored = home.api.post("/api/memory/remember", {"agent_id": "ann", "content": text})
            return str(stored["id"])

        def at_risk() -> list[str]:
            codes = [each["code"] for each in home.api.get("/api/status")["warnings"]]
            return [each for each in codes if each in ("only_copy", "deletions_waiting")]

        url, key = say(home, "ui").strip().split("/ui/#key=")
        with opened(url, key) as page:
            page.get_by_role("link", name="Mesh").click()
            expect(page.get_by_role("main")).to_contain_text("mnemesh invite")
            say(away, "join", say(home, "invite", "team").strip())
            copied = store("Green tea")
            wait_until(lambda: home.api.get("/api/members")["only_here"] == 0, 60, "the copy")
            page.goto(f"{url}/ui/#/now?agent=ann")
            tile = page.locator(".tiles").get_by_role("link", name="Memories").locator("strong")
            expect(tile).to_have_text("1")
            away.stop()
            for number in range(23):
                store(f"Tea number {number} is in tin {number * 7}")
            say(home, "forget", copied, "--agent", "ann")
            expect(tile).to_have_text("23")
            wait_until(lambda: len(at_risk()) == 2, 60, "the warnings")
            for said in (
                "project team: 23 shared memories exist only on this node's disk",
                "has not confirmed 1 deletion (1 forgotten memory)",
            ):
                expect(page.locator(".problems")).to_contain_text(said)
                assert said in home.command("status").stdout
            page.get_by_role("link", name="Mesh").click()
            expect(page.get_by_role("main")).to_contain_text("23 shared memories exist only")
            expect(page.get_by_role("figure")).to_contain_text("24 waiting")
            expect(page.get_by_role("row", name="away")).to_contain_text("1 forgotten memory")
            away.start()
            expect(page.get_by_role("main")).to_contain_text("No shared memory exists only")
            expect(page.get_by_role("figure")).not_to_contain_text("waiting")
            assert at_risk() == []
