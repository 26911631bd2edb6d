"""The web page's list of memories in Chromium: by user and time, and erasing a user."""

from __future__ import annotations

import pytest
from playwright.sync_api import Page, expect

from tests.postgres.web.test_browser_page import SCRIPT, browse, faults, needs_browser
from tests.support.services import Edge, edge, served
from tests.support.sessions import append

__all__ = ["edge", "served"]

pytestmark = [pytest.mark.postgres, needs_browser]

ANN = "ann&<b>@example.org"


async def test_memories_are_browsed_by_user_and_day_and_a_user_is_erased(served: Edge) -> None:
    await served.world.agent("shop")
    for user, text, day in (
        (None, "The shop opens at nine", "2020-01-10"),
        ("bob", "Bob returned a kettle", "2020-02-10"),
        (ANN, SCRIPT, "2020-03-10"),
        (ANN, "Ann prefers green tea", "2020-04-10"),
    ):
        body = {"agent_id": "shop", "user_id": user, "content": text, "created_at": day}
        stored = await served.post("/api/memory/remember", body, headers=served.admitted)
        assert stored.is_success, stored.text

    def walk(page: Page) -> None:
        texts = page.locator("td .text")
        page.get_by_role("link", name="Memories").click()
        page.get_by_label("Agent").select_option("shop")
        page.get_by_role("button", name="Show").click()
        expect(texts).to_have_count(4)
        page.get_by_role("button", name=ANN).first.click()
        expect(texts).to_have_text(["Ann prefers green tea", SCRIPT])
        page.get_by_label("To", exact=True).fill("2020-03-20")
        page.get_by_role("button", name="Show").click()
        expect(texts).to_have_text([SCRIPT])
        assert "example.org" not in page.url
        page.get_by_role("button", name="Details").click()
        expect(page.get_by_role("dialog")).to_contain_text(ANN)
        page.get_by_role("button", name="Close").click()

        page.get_by_role("button", name="Erase this user").click()
        expect(page.get_by_text("data for the agent shop")).to_contain_text("other agents store")
        page.get_by_label("Erase for").select_option("all agents on this node")
        erase = page.get_by_role("button", name="Erase", exact=True)
        expect(erase).to_be_disabled()
        page.get_by_label("Type the user's ID").fill(ANN)
        assert faults(page) == []
        erase.click()
        expect(texts).to_have_count(0)
        page.get_by_role("link", name="Show the evidence").click()
        expect(page.locator(".state")).to_have_text("closed")

    await browse(served, walk)
    left = await served.world.rows("SELECT user_id FROM memories WHERE user_id IS NOT NULL")
    assert [row[0] for row in left] == ["bob"]


async def test_the_address_of_a_users_sessions_names_neither_user_nor_session(served: Edge) -> None:
    await append(served, f"chat of {ANN}", "Hello", user_id=ANN)

    def walk(page: Page) -> None:
        page.get_by_role("link", name="Sessions").click()
        page.get_by_label("User").fill(ANN)
        page.get_by_role("button", name="Show").click()
        page.get_by_role("button", name="chat of").click()
        expect(page.locator(".hits .text")).to_have_text(["Hello"])
        visited = page.evaluate("navigation.entries().map((each) => each.url)")
        assert [each for each in visited if "example.org" in each] == []
        page.get_by_role("button", name="All sessions").click()
        expect(page.get_by_role("button", name="chat of")).to_be_visible()

    await browse(served, walk)
