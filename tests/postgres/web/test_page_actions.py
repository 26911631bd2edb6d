"""The page's actions in Chromium: each acts once, and tells what the node answered."""

from __future__ import annotations

from typing import Any

import pytest
from playwright.sync_api import Locator, Page, expect

from tests.support.proposals import applied, city, propose
from tests.support.services import Edge, edge, served
from tests.support.sessions import append
from tests.support.user_erasures import ok
from tests.support.web_page import SCRIPT, browse, click_anew, faults, needs_browser, recall

__all__ = ["edge", "served"]

pytestmark = [pytest.mark.slow, needs_browser]

STOP_CLOCK = "() => { const now = performance.now(); performance.now = () => now; }"
"""However slow the machine is, a second click then comes at once after the first."""
LET_TIME_PASS = "() => { const now = performance.now() + 5000; performance.now = () => now; }"


def follow(page: Page, name: str, navigation: str = "Views") -> None:
    page.get_by_role("navigation", name=navigation).get_by_role("link", name=name).click()


def forget_in_dialog(page: Page, row: Locator) -> None:
    row.get_by_role("button", name="Details").click()
    page.get_by_role("dialog").get_by_role("button", name="Forget …").click()
    page.get_by_role("button", name="Forget it").click()


async def remember(edge: Edge, content: str, **fields: Any) -> str:
    stored = await ok(edge, "/api/memory/remember", {"content": content} | fields)
    return str(stored["id"])


@pytest.mark.parametrize("decision", ["Reject", "Apply"])
async def test_a_second_click_does_not_decide_the_next_proposal(
    served: Edge, decision: str
) -> None:
    await applied(served, "create_entity", {"name": "Harbour"})
    for number in range(23):
        await propose(served, "create_entity", {"name": f"Boat {number}"})

    def walk(page: Page) -> None:
        follow(page, "Graph")
        first = page.get_by_role("button", name=decision).first
        sent: list[str] = []
        page.on("request", lambda each: each.method == "POST" and sent.append(each.url))
        expect(page.locator(".drawing canvas").first).to_be_visible()  # it moves the list
        page.get_by_role("button", name="23 proposals wait").click()
        page.evaluate(STOP_CLOCK)
        first.click()
        expect(page.get_by_text("1 to 20 of 22 proposals")).to_be_visible()
        expect(first).to_be_enabled()
        page.mouse.down()
        page.mouse.up()
        first.press("Enter")
        page.evaluate(LET_TIME_PASS)
        expect(first).to_be_enabled()
        assert len(sent) == 1
        first.click()
        expect(page.get_by_text("1 to 20 of 21 proposals")).to_be_visible()

        page.get_by_role("button", name="Older").click()
        expect(page.get_by_text("21 to 21 of 21 proposals")).to_be_visible()
        click_anew(first)
        expect(page.get_by_text("1 to 20 of 20 proposals")).to_be_visible()
        assert len(sent) == 3

    await browse(served, walk)


async def test_a_users_proposal_is_found_reviewed_and_applied(served: Edge) -> None:
    await applied(served, "set_claim_value", city("Bremen"), user_id="ada")
    source = {"source_kind": "memory", "source_id": await remember(served, SCRIPT, user_id="ada")}
    await propose(served, "set_claim_value", city("Kiel"), user_id="ada", **source)

    def walk(page: Page) -> None:
        page.get_by_role("link", name="wait for a decision").click()
        cells = page.get_by_role("region", name="Pending proposals").get_by_role("cell")
        expect(cells).to_contain_text(["value: Kiel", "Bremen", SCRIPT, "ada"])
        assert faults(page) == []
        page.get_by_label("User", exact=True).fill("ada")
        page.keyboard.press("Enter")
        page.get_by_role("button", name="Ann", exact=True).click()
        expect(page.locator(".claims")).to_contain_text("Bremen")
        page.get_by_role("button", name="Apply").click()
        expect(page.locator(".claims > li")).to_contain_text(["Kiel"])
        expect(page.get_by_text("No proposal is waiting. Applied")).to_be_visible()

    await browse(served, walk)


async def test_forgetting_tells_what_is_kept_and_what_is_current_again(served: Edge) -> None:
    old = await remember(served, "The ferry leaves at noon")
    await remember(served, "The ferry leaves at one", replaces=[old])
    held = await remember(served, "The invoice was paid late")
    turns = await append(served, "chat", "Was it paid?", "Yes, late")
    await ok(served, "/api/holds", {"memories": [held, turns["ids"][0]], "ground": "gdpr-17-3-e"})

    def walk(page: Page) -> None:
        notice = page.locator(".notice")
        follow(page, "Memories")
        forget_in_dialog(page, page.get_by_role("row", name="leaves at one"))
        expect(notice).to_contain_text("1 memory was deleted. What it had replaced is current")
        expect(notice.locator("q")).to_have_text("The ferry leaves at noon")
        assert faults(page) == []
        forget_in_dialog(page, page.get_by_role("row", name="invoice"))
        expect(notice).to_contain_text("1 memory is under a legal hold")
        expect(notice).not_to_contain_text("deleted")

        follow(page, "Sessions")
        expect(notice).to_have_count(0)
        page.get_by_role("button", name="chat").click()
        page.get_by_role("button", name="Forget this session").click()
        page.get_by_role("button", name="Forget it").click()
        expect(notice).to_contain_text("Memories of this session are under a legal hold")

    await browse(served, walk)


async def test_a_users_session_marks_edits_and_its_texts_can_be_changed(served: Edge) -> None:
    await remember(served, "Ada rows a red boat", user_id="ada")
    await append(served, "chat", "Hello", "Welcome", "Which bike?", "None", user_id="ada")
    await ok(served, "/api/context", {"session": "chat", "user_id": "ada", "query": "Which boat?"})
    await append(served, "chat", "Hello", "Welcome", "Which boat?", "The red", user_id="ada")

    def walk(page: Page) -> None:
        entries = page.locator(".talk > li")
        follow(page, "Users")
        page.get_by_role("button", name="ada").click()
        follow(page, "Sessions", "This user")
        page.get_by_role("button", name="chat").click()
        expect(entries).to_contain_text(["Hello", "Welcome", "Context", "edited", "The red"])

        entries.last.get_by_role("button", name="Details").click()
        page.get_by_role("button", name="Correct …").click()
        page.get_by_label("Corrected text").fill("The red one")
        assert faults(page) == []
        page.get_by_role("button", name="Save").click()
        expect(page.get_by_role("region", name="History")).to_contain_text("updated")
        page.keyboard.press("Escape")
        expect(entries.last).to_contain_text("The red one")

        page.get_by_text("Context: ").click()
        forget_in_dialog(page, page.get_by_role("row", name="Ada rows"))
        expect(page.get_by_text("1 more: deleted since")).to_be_visible()
        assert "chat" not in page.url
        page.go_back()
        expect(page.get_by_role("region", name="Sessions")).to_contain_text("chat")

    await browse(served, walk)


async def test_searches_take_any_spelling_and_explain_odd_input(served: Edge) -> None:
    await remember(served, "The ferry leaves at noon", who="McDonald")
    await remember(served, "The ferry is late", who="Bo")

    def walk(page: Page) -> None:
        follow(page, "Memories")
        page.get_by_label("Speaker").fill("mcdonald")
        page.keyboard.press("Enter")
        expect(page.locator("td .text")).to_have_text(["The ferry leaves at noon"])
        page.get_by_label("From").fill("20266-01-01")
        page.get_by_role("button", name="Search").click()
        expect(page.locator("input:invalid")).to_have_count(1)

        follow(page, "Recall")
        page.get_by_text("Filters and neighbours").click()
        page.get_by_label("Speakers").fill("BO, nobody")
        recall(page, "ferry", "mesh")
        expect(page.locator(".hits .text")).to_have_text(["The ferry is late"])
        expect(page.get_by_text("No other node was asked")).to_be_visible()
        page.get_by_label("As of date").fill("20266-01-01")
        page.get_by_role("button", name="Recall").click()
        expect(page.locator("input:invalid")).to_have_count(1)

        follow(page, "Mesh")
        page.get_by_label("Memory ID").fill("0198c0de-0000-7000-8000-000000000000")
        page.keyboard.press("Enter")
        expect(page.get_by_text("no record of a memory with this ID")).to_be_visible()

    await browse(served, walk)


@pytest.mark.parametrize(("role", "scope"), [("agent", {"agent": "default"}), ("readonly", "all")])
async def test_a_token_of_a_user_opens_her_own_page(served: Edge, role: str, scope: Any) -> None:
    await append(served, "chat", "I am allergic to walnuts.", "Noted", user_id="ada")
    await remember(served, "Bo is allergic to cats", user_id="bo")
    token = await ok(served, "/api/auth/token", {"role": role, "scope": scope, "user_id": "ada"})

    def walk(page: Page) -> None:
        main = page.get_by_role("main")
        expect(page.get_by_role("heading", level=1)).to_have_text("ada")
        expect(page.get_by_role("region", name="Profile")).to_contain_text("walnuts")
        for view, shown in (
            ("Sessions", "chat"),
            ("Graph", "no entities"),
            ("Map", "Colour by"),
            ("Memories", "walnuts"),
        ):
            follow(page, view)
            expect(main).to_contain_text(shown)
        page.get_by_role("button", name="Details").first.click()
        expect(page.get_by_role("region", name="History")).to_be_visible()
        page.keyboard.press("Escape")
        follow(page, "Recall")
        recall(page, "allergic")
        expect(main).to_contain_text("walnuts")
        expect(main).not_to_contain_text("cats")

    await browse(served, walk, token["token"])
