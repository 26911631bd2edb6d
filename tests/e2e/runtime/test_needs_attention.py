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
