"""The web page in a real browser on a real node."""

from __future__ import annotations

from typing import Any, Final

import pytest
import trio
from playwright.sync_api import Page, expect

from node.http.browser_page import PREFIX
from ops.tooling.browser import loaded_bytes
from storage.model import ReadPolicy
from tests.support.services import Edge, edge, served
from tests.support.sessions import append
from tests.support.status_problems import quarantine
from tests.support.web_page import (
    SCRIPT,
    browse,
    click_anew,
    expect_drawn,
    faults,
    needs_browser,
    recall,
)

__all__ = ["edge", "served"]

pytestmark = pytest.mark.slow

TALK: Final = ("Which tea do you like?", "Green tea from Japan", "I will buy that tea")
FIRST_VIEW: Final = 400 << 10
"""Bytes that the first view may load."""


def encircle(page: Page, far: int) -> None:
    """Draw a line around a part of the map from its corner, up to this percentage of its sides."""
    box = page.locator(".lasso").bounding_box()
    assert box is not None
    for x, y in ((1, 1), (far, 1), (far, far), (1, far)):
        page.mouse.move(box["x"] + box["width"] * x / 100, box["y"] + box["height"] * y / 100)
        if (x, y) == (1, 1):
            page.mouse.down()
    page.mouse.up()


async def harbour(served: Edge) -> None:
    """An agent with memories, one of which looks like HTML, and a small knowledge graph."""
    world = served.world
    ann = await world.agent("ann", ReadPolicy.SHARED)
    await world.agent("bob")
    await world.remember(await world.agent("cleo", ReadPolicy.SHARED), "The ferry leaves at noon")
    for text in (SCRIPT, "The harbour of Bremen has rowing boats", "Bread needs rye flour"):
        await world.remember(ann, text)
    link = {"source_entity": "Website", "link_type": "uses", "target_entity": "Postgres"}
    change: dict[str, Any] = {"operation": "create_link", "payload": link, "agent_id": "ann"}
    assert (await served.post("/api/ontology/operations/apply", change)).is_success
    for day in ("Friday", "Thursday"):
        claim = {"entity": "Website", "aspect": "deploys", "claim_key": "day", "value": day}
        change |= {"operation": "set_claim_value", "payload": claim}
        answer = await served.post("/api/ontology/operations/apply", change)
        assert answer.is_success, answer.text
    for position, text in enumerate(TALK):
        said = {"content": text, "sequence": "talk", "position": position, "tags": [f"t{position}"]}
        assert (await served.post("/api/memory/remember", said | {"agent_id": "cleo"})).is_success
    later = {"operation": "create_entity", "payload": {"name": "Redis"}, "agent_id": "ann"}
    assert (await served.post("/api/ontology/proposals", later)).is_success
    erased = {"scope": {"kind": "agent", "id": "bob"}}
    assert (await served.post("/api/erasures", erased)).is_success


@needs_browser
async def test_each_view_shows_what_the_node_has(served: Edge, nursery: trio.Nursery) -> None:
    def walk(page: Page) -> None:
        def view(name: str) -> None:
            page.get_by_role("navigation").get_by_role("link", name=name).click()

        page.get_by_label("Agent").select_option("cleo")
        expect(page.get_by_text("Nothing needs attention.")).to_be_visible()
        page.get_by_label("Agent").select_option("ann")
        expect(page.locator(".problems")).to_contain_text("wait for a decision")
        assert "key" not in page.url
        expect(page.get_by_text("GiB free")).to_be_visible()
        assert loaded_bytes(page) <= FIRST_VIEW
        assert faults(page) == []

        view("Recall")
        page.get_by_label("Question").fill("who rows in the harbour, img src onerror?")
        page.get_by_role("button", name="Recall").click()
        expect(page.locator(".hits li").first).to_contain_text(SCRIPT)
        assert page.title() == "Recall · mnemesh"  # the text did not run

        page.get_by_role("button", name="Details").first.click()
        expect(page.get_by_role("dialog")).to_contain_text("created")
        assert faults(page) == []
        page.get_by_role("button", name="Forget …").click()
        page.get_by_role("button", name="Forget it").click()
        expect(page.locator(".hits")).not_to_contain_text(SCRIPT)

        page.goto(f"{served.url}{PREFIX}#/recall?agent=ann")
        recall(page, "ferry")  # another agent's memory
        expect(page.locator(".hits li").first).to_contain_text("ferry")
        page.get_by_role("button", name="Details").first.click()
        expect(page.get_by_role("dialog")).to_contain_text("cleo")
        expect(page.get_by_role("button", name="Forget …")).to_have_count(0)
        page.keyboard.press("Escape")

        page.get_by_text("Filters and neighbours").click()
        page.get_by_label("Question").fill("tea")
        page.get_by_label("Tags").fill("t1")
        page.get_by_label("From date").fill("2001-01-01")
        page.get_by_role("combobox", name="Neighbours").select_option("1")
        page.get_by_role("button", name="Recall").click()
        expect(page.locator(".hits .text")).to_have_text([*TALK])
        expect(page.locator(".hits li")).to_have_count(1)
        assert faults(page) == []
        visited = page.evaluate("navigation.entries().map((each) => each.url)")
        assert [each for each in visited if "ferry" in each or "t1" in each] == []

        page.goto(f"{served.url}{PREFIX}#/graph?agent=ann")
        expect(page.locator(".drawing canvas").first).to_be_visible()
        page.get_by_role("button", name="Website").click()
        expect(page.get_by_role("complementary")).to_contain_text("uses")
        expect_drawn(page.locator(".drawing"))
        for name in ("Pin", "Unpin", "Pin"):
            click_anew(page.get_by_role("button", name=name, exact=True))
        expect(page.get_by_text("Pinned:")).to_be_visible()
        page.get_by_text("Versions").click()
        expect(page.locator(".claims ul li")).to_contain_text(["Thursday", "Friday"])
        assert faults(page) == []
        page.get_by_role("button", name="Apply").click()
        expect(page.get_by_role("button", name="Redis")).to_be_visible()

        page.goto(f"{served.url}{PREFIX}#/map?agent=ann")
        expect(page.locator(".drawing canvas").first).to_be_visible()
        expect_drawn(page.get_by_role("img", name="Memories as points"))
        area = page.get_by_role("button", name="Select an area")
        every = page.get_by_text("3 selected")
        for far, found in ((99, 1), (9, 0)):
            area.click()
            encircle(page, far)
            expect(every).to_have_count(found)
        area.press("Enter")
        page.keyboard.press("Enter")  # all in view
        expect(every).to_be_visible()
        expect(area).to_be_focused()
        assert faults(page) == []
        page.get_by_label("Colour by").select_option("agent")
        expect(page.locator(".legend span")).to_have_text(["cleo", "ann"])

        view("Mesh")
        expect(page.get_by_text("This node has no peers yet.")).to_be_visible()
        project = trio.from_thread.run(served.world.project, "team")
        trio.from_thread.run_sync(quarantine, served.services, project)
        page.reload()
        expect(page.locator(".problems")).to_contain_text("no peer has sent its deletions")
        assert faults(page) == []

        view("Erasures")
        page.get_by_role("button", name="Details").click()
        expect(page.get_by_text("No other node had to be asked.")).to_be_visible()
        assert faults(page) == []

    nursery.start_soon(served.services.workers.maps.run)
    await harbour(served)
    await browse(served, walk)


@needs_browser
async def test_a_reader_sees_what_it_may_read_and_no_buttons_for_the_rest(served: Edge) -> None:
    def walk(page: Page) -> None:
        links = page.get_by_role("navigation").get_by_role("link")
        expect(links).to_have_text(
            ["Overview", "Memories", "Sessions", "Context", "Recall", "Graph", "Map"]
        )
        page.goto(f"{served.url}{PREFIX}#/recall?agent=ann")
        recall(page, "boats")
        page.get_by_role("button", name="Details").first.click()
        expect(page.get_by_role("dialog")).to_contain_text("created")
        expect(page.get_by_role("button", name="Forget …")).to_have_count(0)
        page.keyboard.press("Escape")
        page.goto(f"{served.url}{PREFIX}#/graph?agent=ann")
        page.get_by_role("button", name="Website").click()
        page.get_by_text("Versions").click()
        expect(page.locator(".claims")).to_contain_text("Friday")
        expect(page.get_by_role("button", name="Pin")).to_have_count(0)
        page.get_by_role("button", name="Log out").click()
        expect(page.get_by_label("Token")).to_be_visible()
        assert faults(page) == []

        page.goto(f"{served.url}{PREFIX}#key={officer}")  # in the open page
        expect(page.get_by_role("navigation", name="Views")).to_have_text("Erasures")
        expect(page.get_by_text("No erasures on this node.")).to_be_visible()
        expect(page.get_by_role("alert")).to_have_count(0)
        assert "key" not in page.url
        served.authority.revoke(["tok_officer"])
        page.goto(f"{served.url}{PREFIX}#/erasures?id=er_1")
        expect(page.get_by_text("The node rejected this token")).to_be_visible()

    await harbour(served)
    officer = served.token("officer", {"agent": "ann"}, id="tok_officer")
    await browse(served, walk, served.token("readonly", {"agent": "ann"}))


@needs_browser
async def test_a_view_that_loads_late_does_not_replace_the_next_one(served: Edge) -> None:
    def walk(page: Page) -> None:
        held = []
        page.route("**/views/recall.js", lambda route: held.append(route))
        links = page.get_by_role("navigation")
        with page.expect_request("**/views/recall.js"):
            links.get_by_role("link", name="Recall").click()
        links.get_by_role("link", name="Sessions").click()
        heading = page.get_by_role("heading", name="Sessions")
        expect(heading).to_be_visible()
        held[0].continue_()
        page.evaluate("import('./views/recall.js').then(() => new Promise(requestAnimationFrame))")
        assert heading.is_visible()

    await browse(served, walk)


@needs_browser
async def test_a_session_shows_its_turns_and_what_each_prompt_received(served: Edge) -> None:
    await served.world.remember(served.services.agents.resolve(None), SCRIPT)
    await served.post("/api/context", {"query": "Who rows?", "session": "trip/1"})
    await append(served, "trip/1", *TALK)

    def walk(page: Page) -> None:
        page.get_by_role("navigation").get_by_role("link", name="Sessions").click()
        page.get_by_role("button", name="trip/1").click()
        page.get_by_text("Context: 1 memory").click()
        expect(page.locator(".hits .text")).to_have_text([SCRIPT, *TALK])
        assert faults(page) == []

    await browse(served, walk)


@needs_browser
async def test_older_memories_are_on_the_next_page(served: Edge) -> None:
    await append(served, "trip/1", *(f"Stop {number}." for number in range(60)))

    def walk(page: Page) -> None:
        page.get_by_role("navigation").get_by_role("link", name="Memories").click()
        expect(page.locator("tbody tr")).to_have_count(50)
        page.get_by_role("button", name="Older").click()
        expect(page.locator("tbody tr")).to_have_count(10)

    await browse(served, walk)
