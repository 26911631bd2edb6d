"""The web page's users in Chromium: their list, and all that a user's page does."""

from __future__ import annotations

import json
from pathlib import Path

import httpx
import pytest
import trio
from playwright.sync_api import Page, expect

from tests.support.officer_page import click, region
from tests.support.services import Edge, edge, served
from tests.support.sessions import append
from tests.support.web_page import SCRIPT, browse, exported, faults, needs_browser

__all__ = ["edge", "served"]

pytestmark = [pytest.mark.slow, needs_browser]

ANN = "ann&<b>@example.org"
ALLERGY = "I am allergic to walnuts."

BROKEN_WORDS = """() => [...document.querySelectorAll("td, td *")]
    .flatMap((cell) => [...cell.childNodes])
    .filter((node) => node.nodeType === Node.TEXT_NODE)
    .flatMap((node) => [...node.data.matchAll(/\\w+/g)].filter(({ 0: word, index }) => {
        const range = new Range();
        range.setStart(node, index);
        range.setEnd(node, index + word.length);
        return new Set([...range.getClientRects()].map(({ top }) => top)).size > 1;
    }).map(([word]) => word))"""


async def test_a_user_is_found_read_exported_and_erased(served: Edge, tmp_path: Path) -> None:
    await served.world.agent("idle")
    await served.world.agent("shop")
    for user, text, day in (
        (None, "The shop opens at nine", "2020-01-10"),
        ("marta", "Marta returned a kettle because it leaked. " * 9, "2020-02-10"),
        (ANN, SCRIPT, "2020-03-10"),
    ):
        body = {"agent_id": "shop", "user_id": user, "content": text, "created_at": day}
        stored = await served.post("/api/memory/remember", body, headers=served.admitted)
        assert stored.is_success, stored.text
    await append(served, f"chat of {ANN}", ALLERGY, "Noted", agent_id="shop", user_id=ANN)

    def walk(page: Page) -> None:
        def follow(navigation: str, name: str) -> None:
            page.get_by_role("navigation", name=navigation).get_by_role("link", name=name).click()

        def search(label: str, value: str, found: list[str]) -> None:
            page.get_by_label(label, exact=True).fill(value)
            page.get_by_role("button", name="Search").click()
            expect(texts).to_have_text(found)
            page.get_by_label(label, exact=True).clear()

        texts = page.locator("td .text")
        expect(page.get_by_label("Agent")).to_have_value("shop")  # the one that stored last
        expect(page.locator(".tiles a")).to_have_text(["Memories5", "Users2", "Sessions1"])
        for width in (390, 800, 1280):
            page.set_viewport_size({"width": width, "height": 900})
            assert page.evaluate(BROKEN_WORDS) == []
            assert page.evaluate("document.documentElement.scrollWidth") == width

        follow("Views", "Users")
        page.get_by_label("Find by ID").fill("ANN")
        expect(page.locator("td.number")).to_have_text(["3", "1"])
        page.get_by_role("button", name=ANN).click()
        expect(page.get_by_role("region", name="Profile")).to_contain_text(ALLERGY)

        page.get_by_role("button", name="Forget …").click()
        expect(page.locator(".warning q")).to_have_text([f"user: {ALLERGY}", "assistant: Noted"])
        page.get_by_role("button", name="Keep it").click()

        follow("This user", "Try a prompt")
        page.get_by_label("Prompt").fill("When does the shop open?")
        page.keyboard.press("Enter")
        expect(page.locator(".context")).to_contain_text(ALLERGY)
        expect(page.locator(".context")).to_contain_text("opens at nine")
        reasons = page.get_by_role("region", name="Where it comes from")
        expect(reasons.get_by_role("row", name=ALLERGY)).to_contain_text("part of the profile")
        expect(reasons.get_by_role("row", name="opens at nine")).to_contain_text(
            "matches the prompt"
        )
        page.get_by_label("Budget in tokens").fill("50")
        page.keyboard.press("Enter")
        others = page.get_by_role("region", name="The best of the others")
        expect(others.get_by_role("row", name="opens at nine")).to_contain_text("did not fit")

        follow("This user", "Memories")
        search("Speaker", "assistant", ["Noted"])
        search("Text contains", "WALNUT", [ALLERGY])
        search("To", "2020-03-20", [SCRIPT])
        lines = map(json.loads, exported(page.get_by_role("main"), tmp_path).splitlines())
        assert {each.get("content") for each in lines} == {SCRIPT, ALLERGY, "Noted", None}
        page.get_by_role("button", name="Details").click()
        page.get_by_role("button", name="Forget …").click()
        page.get_by_role("button", name="Forget it").click()
        expect(page.get_by_text("2 memories · 1 session")).to_be_visible()

        follow("This user", "Sessions")
        page.get_by_role("button", name="chat of").click()
        expect(page.locator(".hits .text")).to_have_text([ALLERGY, "Noted"])
        page.get_by_role("button", name="Forget this session").click()
        page.get_by_role("button", name="Forget it").click()
        expect(page.get_by_text("This user has no sessions.")).to_be_visible()

        page.get_by_role("button", name="Erase this user").click()
        expect(page.get_by_text("data for the agent shop")).to_contain_text("other agents store")
        page.get_by_label("Erase for").select_option("all agents")
        erase = page.get_by_role("button", name="Erase", exact=True)
        expect(erase).to_be_disabled()
        page.get_by_label("Type the user's ID").fill(ANN)
        assert faults(page) == []
        erase.click()
        page.get_by_role("link", name="Show the evidence").click()
        expect(page.get_by_role("region", name="Certificate")).to_contain_text("memory history")
        kept = page.evaluate(
            "[...navigation.entries().map((e) => e.url), ...Object.values(sessionStorage)]"
        )
        assert [each for each in kept if "example.org" in each] == []

        follow("Views", "Memories")
        expect(texts).to_have_count(2)
        page.get_by_label("User", exact=True).fill("marta")
        page.keyboard.press("Enter")
        expect(texts).to_have_count(1)

    await browse(served, walk)
    left = await served.world.rows("SELECT user_id FROM memories WHERE user_id IS NOT NULL")
    assert [row[0] for row in left] == ["marta"]


async def test_a_users_page_shows_and_ends_what_holds_or_restricts_her(served: Edge) -> None:
    async def store(agent: str, text: str) -> httpx.Response:
        body = {"agent_id": agent, "user_id": ANN, "content": text}
        return await served.post("/api/memory/remember", body, headers=served.admitted)

    for agent in ("desk", "shop"):
        await served.world.agent(agent)
        stored = await store(agent, f"{ALLERGY} Tell the {agent}.")
    of_one = {"memories": [stored.json()["id"]], "ground": "law"}
    assert (await served.post("/api/holds", of_one)).is_success

    def walk(page: Page) -> None:
        page.get_by_label("User", exact=True).fill(ANN)
        page.keyboard.press("Enter")
        page.get_by_role("link", name="Open their page").click()
        state = page.get_by_role("note", name="Holds and restrictions of this user")
        expect(state).to_contain_text("A legal hold covers data of this user.")
        click(page, "Release hold 1")
        click(page, "Release")
        expect(state).to_have_text("No legal hold covers this user. The user is not restricted.")

        click(page, "Restrict or hold …")
        page.get_by_label("Action").select_option("hold")
        page.get_by_label("Ground").select_option("law")
        click(page, "Place the hold")
        held = region(page, "Legal holds").locator("td.lead")
        expect(held).to_have_text([f"{ANN} for all agents"])
        expect(page.get_by_text("Hold 1 is released.")).to_have_count(0)
        for agent in ("desk", "shop"):  # the form's defaults cover both
            erasure = {"user_id": ANN, "agent_id": agent}
            assert trio.from_thread.run(served.post, "/api/erasures/user", erasure).is_client_error

        click(page, "Restrict or hold …")
        expect(page.get_by_text("This ID may mean different people")).to_be_visible()
        click(page, "Restrict")
        expect(page.get_by_role("alert")).to_have_text("Choose whose data to restrict.")
        page.get_by_role("combobox", name="For", exact=True).select_option(
            "all agents on all nodes"
        )
        click(page, "Restrict")
        expect(state).to_have_text("This user is under a legal hold. The user is restricted.")
        expect(page.get_by_text("restricted data is hidden")).to_be_visible()
        assert trio.from_thread.run(store, "desk", "Call me").status_code == 409
        page.get_by_role("link", name="Where the data is").click()
        expect(region(page, f"Agents with data for {ANN}").locator("td.lead")).to_have_text(
            ["desk", "shop"]
        )
        page.set_viewport_size({"width": 390, "height": 900})
        assert page.evaluate("document.documentElement.scrollWidth") == 390
        assert faults(page) == []

        page.get_by_role("button", name="Lift restriction").click()
        click(page, "Lift")
        expect(state).to_contain_text("The user is not restricted.")
        assert trio.from_thread.run(store, "desk", "Call me").is_success

    await browse(served, walk)
