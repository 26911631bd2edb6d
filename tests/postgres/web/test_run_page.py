"""The view Sessions shows the turns of several agents under one key as a run."""

from __future__ import annotations

from datetime import timedelta
from typing import Any, Final

import pytest
from playwright.sync_api import Page, expect

from storage.model import ReadPolicy
from tests.support.services import Edge, edge, served
from tests.support.sessions import append, call, texts
from tests.support.web_page import SCRIPT, browse, faults, needs_browser

__all__ = ["edge", "served"]

pytestmark = [pytest.mark.slow, needs_browser]

KEY: Final = "run/1"
ENTRIES: Final = ".talk > li"


async def found_team(served: Edge) -> None:
    project = await served.world.project("team")
    for name in ("lead", "coder", "newcomer"):
        await served.world.agent(name, ReadPolicy.SHARED, project_id=project)


async def say(served: Edge, agent: str, *said: str, minutes: int = 1, **fields: Any) -> None:
    """Add turns to the run, some minutes after the last ones."""
    served.world.now[0] += timedelta(minutes=minutes)
    messages = [{"role": "assistant", "name": agent, "content": text} for text in said]
    await call(
        served, "append", agent_id=agent, session=KEY, messages=messages, only_new=True, **fields
    )


async def ask_for_context(served: Edge, agent: str, tokens: int) -> None:
    served.world.now[0] += timedelta(seconds=1)
    body = {"agent_id": agent, "session": KEY, "query": "harbour", "max_tokens": tokens}
    assert (await served.post("/api/context", body)).is_success


def open_run(page: Page, agent: str, key: str = KEY) -> None:
    expect(page.get_by_role("navigation")).to_be_visible()
    page.evaluate("(hash) => (location.hash = hash)", f"#/sessions?agent={agent}&session={key}")


def expect_entries(page: Page, *parts: str) -> None:
    expect(page.locator(ENTRIES)).to_have_count(len(parts))
    expect(page.locator(ENTRIES)).to_contain_text([*parts])


async def test_a_run_has_all_turns_and_the_contexts_of_the_chosen_agent(served: Edge) -> None:
    await found_team(served)
    await ask_for_context(served, "lead", 100)
    await say(served, "lead", "Count the boats")
    await say(served, "coder", SCRIPT)
    await ask_for_context(served, "lead", 200)
    await ask_for_context(served, "coder", 300)
    await say(served, "coder", "There are nine")
    await say(served, "coder", "My own doubts", visibility="private")
    await say(served, "coder", "Ada's boat", user_id="ada", visibility="global")
    await say(served, "lead", "Now count the gulls", minutes=180)
    await call(served, "end", agent_id="coder", session=KEY, summary="Counted boats", general=True)

    def walk(page: Page) -> None:
        open_run(page, "lead")
        expect_entries(
            page,
            *("of 100 tokens", "Count the boats", SCRIPT, "of 200 tokens", "There are nine"),
            *("A new conversation begins after 3 hours of silence.", "Now count the gulls"),
        )
        expect(page.locator(".talk strong")).to_have_text(["lead", "coder", "coder", "lead"])
        expect(page.locator(ENTRIES).first).to_contain_text("Context for lead")
        assert faults(page) == []

        page.get_by_role("link", name="coder").click()
        expect(page.locator(".received")).to_contain_text(["of 300 tokens"])
        expect(page.get_by_text("My own doubts")).to_be_visible()

        open_run(page, "newcomer")
        expect(page.get_by_text("newcomer has no session with this key")).to_be_visible()
        expect(page.locator(".talk strong")).to_have_count(4)
        expect(page.get_by_role("button", name="Forget")).to_have_count(0)

        open_run(page, "lead")
        page.get_by_role("button", name="Forget the turns of lead").click()
        expect(page.get_by_text("The turns of other agents stay.")).to_be_visible()
        page.get_by_role("button", name="Forget them").click()
        expect(page.get_by_text("No sessions yet")).to_be_visible()

        page.get_by_role("navigation").get_by_role("link", name="Memories").click()
        page.get_by_role("row", name="There are nine").get_by_role("button").click()
        link = page.get_by_role("dialog").get_by_role("link", name=KEY)
        link.press("Enter")  # a click can miss it, since the dialog grows while its copies load
        expect_entries(page, SCRIPT, "There are nine")

    await browse(served, walk)
    assert len(await texts(served, KEY, agent_id="coder")) == 3


async def test_a_long_run_shows_each_turn_and_context_on_one_page(served: Edge) -> None:
    await found_team(served)
    steps = [f"Step {number}." for number in range(230)]
    await say(served, "lead", *steps[:10])
    await say(served, "coder", *steps[10:99])
    await ask_for_context(served, "lead", 100)
    await say(served, "coder", steps[99])
    await ask_for_context(served, "lead", 200)
    await say(served, "coder", *steps[100:200])
    await say(served, "lead", *steps[200:], minutes=3 * 24 * 60)
    await ask_for_context(served, "lead", 300)
    first = [*steps[:99], "of 100 tokens", steps[99]]
    second = ["of 200 tokens", *steps[100:200]]

    def walk(page: Page) -> None:
        open_run(page, "lead")
        expect_entries(page, *first)
        page.get_by_role("button", name="Later turns").last.click()
        expect_entries(page, *second)
        expect(page.get_by_role("heading", name="Turns 101 to 200")).to_be_in_viewport()
        page.get_by_role("button", name="Later turns").last.click()
        expect_entries(page, "after 3 days of silence", *steps[200:], "of 300 tokens")
        expect(page.locator(".talk strong").first).to_have_text("lead")
        page.get_by_role("button", name="Earlier turns").last.click()
        expect_entries(page, *second)
        page.get_by_role("button", name="First turns").last.click()
        expect_entries(page, *first)

    await browse(served, walk)


async def test_a_users_run_has_only_that_users_turns(served: Edge) -> None:
    await found_team(served)
    for agent, text in (("lead", "Where is my boat?"), ("coder", "At the north quay")):
        await say(served, agent, text, user_id="ada", visibility="global")
    await say(served, "coder", "Bo's question", user_id="bo", visibility="global")
    await say(served, "coder", "A general remark", general=True)

    def walk(page: Page) -> None:
        open_run(page, "lead", "")
        page.get_by_role("button", name=KEY).click()
        expect_entries(page, "Where is my boat?", "At the north quay")
        assert "run" not in page.url

    await browse(served, walk)


async def test_a_chat_names_only_speakers_and_folds_a_very_long_turn(served: Edge) -> None:
    log = "\n".join(f"Line {number} of the log" for number in range(2_000))
    await append(served, KEY, "Show me the log", log)

    def walk(page: Page) -> None:
        open_run(page, "default")
        expect(page.locator(".talk strong")).to_have_text(["user", "assistant"])
        expect(page.get_by_role("button", name="Forget this session")).to_be_visible()
        reply = page.locator(".reply")
        expect(reply).not_to_contain_text("Line 1999")
        reply.get_by_role("button", name=f"Show all {len(log):,} characters").click()
        expect(reply).to_contain_text("Line 1999")
        expect(reply.get_by_role("button", name="Show less")).to_be_visible()
        assert reply.evaluate("(each) => each.offsetHeight < innerHeight")
        assert faults(page) == []

    await browse(served, walk)
