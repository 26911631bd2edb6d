"""The register, a long review, holds and restrictions in Chromium, with an officer's token."""

from __future__ import annotations

import json
import zipfile
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import trio
from playwright.sync_api import Page, expect

from tests.support.officer_page import (
    KEPT,
    answer,
    check_identity,
    click,
    erase_ticked,
    expect_ticked,
    preview,
    region,
    register,
    search,
    view,
)
from tests.support.services import Edge, edge, served
from tests.support.user_erasures import ANN, ok, remember, texts
from tests.support.web_page import (
    SCRIPT,
    browse,
    click_anew,
    exported,
    faults,
    find,
    needs_browser,
    save,
)

__all__ = ["edge", "served"]

pytestmark = [pytest.mark.slow, needs_browser]

PERSON = "What is written about a person"
VISIBLE = "SELECT count(*) FROM memories WHERE kind = 'cell' AND deleted_at IS NULL"


def day(days_from_now: int) -> str:
    return f"{datetime.now(UTC) + timedelta(days=days_from_now):%Y-%m-%d}"


def value(served: Edge, query: str) -> object:
    """A value from the node's database, for the browser's thread."""
    return trio.from_thread.run(served.world.value, query)


async def test_the_register_shows_what_is_due_and_drafts_each_letter(
    served: Edge, tmp_path: Path
) -> None:
    served.world.now[0] = datetime.now(UTC)  # the browser has the real date

    def walk(page: Page) -> None:
        main = page.get_by_role("main")
        register(page, "<i>case 8</i>", "gdpr-17-1-b", day(-3))
        expect(region(page, "Letter of acknowledgement")).to_contain_text("confirm your")
        click(page, "Extend the deadline …")
        page.get_by_label("New due date").fill(day(200))
        page.get_by_label("Reason").fill("many systems")
        click(page, "Extend")
        expect(page.get_by_role("alert")).to_contain_text("no later than")
        page.get_by_label("New due date").fill(day(60))
        click(page, "Extend")
        expect(region(page, "Letter about the extension")).to_contain_text(day(60))
        assert faults(page) == []

        register(page, "case 7", "gdpr-15", day(-45))
        check_identity(page)
        expect(region(page, "Next step")).to_contain_text("Export the data.")
        register(page, "case 7", "gdpr-15")
        expect(page.get_by_role("alert")).to_contain_text("registered already, as request 2")
        rows = region(page, "Open requests").locator("tbody tr")
        expect(rows).to_contain_text(["overdue by", "<i>case 8</i>"])
        expect(rows).to_contain_text(["Export the data", "Check the identity"])
        assert faults(page) == []

        page.get_by_role("link", name="case 8").click()
        check_identity(page)
        expect(region(page, "Next step")).to_contain_text("Erase the data.")
        expect(answer(page, "refused", "no-data")).to_contain_text("we hold no data about you")
        assert "<i>case 8</i>" in save(main, "Download the letter", tmp_path).read_text("utf-8")
        view(page, "Requests")
        expect(region(page, "Answered requests")).to_contain_text("Refused on")
        register(page, "<i>case 8</i>", "gdpr-15")
        expect(page.get_by_role("alert")).to_contain_text("was answered on")
        page.get_by_label("This is a new request").check()
        click(page, "Register")
        expect(page.get_by_role("link", name="Request 1", exact=True)).to_be_visible()

    await browse(served, walk, served.token("officer"), refusals=[400])
    assert await served.world.value("SELECT count(*) FROM subject_requests") == 3


async def test_two_thousand_matches_are_reviewed_and_erased_with_their_claims(
    served: Edge, tmp_path: Path
) -> None:
    """An unticked claim of a ticked memory makes the list too long for one erasure."""
    await served.services.registry.put("support")
    notes = [f"Marta Quist paid invoice {number}" for number in range(1_998)]
    notes += [f"Marta Berg baked loaf {number}" for number in range(120)]
    notes.append(f"{'Nothing happened. ' * 100}{SCRIPT} for Marta Quist")
    for start in range(0, len(notes), 250):
        rows = [{"content": each} for each in notes[start : start + 250]]
        await ok(served, "/api/memory/remember/batch", {"agent_id": "support", "memories": rows})
    claim = {"entity": "Turku", "aspect": "people", "claim_key": "guest", "value": "A Berg fan"}
    await remember(served, None, "Marta Quist moved", facts={"claims": [claim], "apply": True})

    def walk(page: Page) -> None:
        page.get_by_role("link", name=PERSON).click()
        search(page, "marta", "(nobody")
        expect_ticked(page, 2_121, 2_121)
        expect(page.get_by_role("main")).to_contain_text("(marta: 2,120; (nobody: 0)")
        expect(page.get_by_role("checkbox")).to_have_count(50)
        contains = page.get_by_label("Text contains")
        contains.fill("onerror")
        expect(region(page, "Matches")).to_contain_text(f"{SCRIPT} for Marta Quist")
        contains.fill("berg")
        click(page, "Untick all 121")
        contains.fill("berg fan")
        expect(region(page, "Matches")).to_contain_text("An erasure deletes it all the same")
        contains.fill("")
        expect_ticked(page, 2_000, 2_121)
        click(page, "Go on to the next page")
        expect(page.get_by_text("Page 2 of 43")).to_be_visible()
        lines = exported(page.get_by_role("main"), tmp_path)
        found = [json.loads(line).get("text") for line in lines.splitlines()]
        assert (len(found), notes[-1] in found, "Berg" in lines) == (2_000, True, False)

        click(page, "Erase …")
        expect(page.get_by_text("This also deletes 1 unticked match")).to_be_visible()
        page.get_by_label("Ticket", exact=True).fill("case 9")
        erase_ticked(page, 2_000)
        expect(page.get_by_role("link", name="Part 2")).to_be_visible()
        expect(page.get_by_role("region", name="Certificate")).to_be_visible()
        page.get_by_role("link", name="Part 2").click()
        expect(page.get_by_role("region", name="Certificate")).to_be_visible()
        click(page, "Search again")
        click(page, "Search all nodes")
        expect_ticked(page, 0, 120)
        assert "marta" not in page.evaluate(KEPT).lower()

    await browse(served, walk, served.token("officer"), refusals=[400])
    assert await served.world.value(VISIBLE) == 120
    assert await served.world.value("SELECT count(*) FROM erasures") == 2


async def test_a_selection_is_restricted_lifted_held_and_released(served: Edge) -> None:
    served.configure(auth={"rate_limits": {"admin": {"max": 1, "window": "2s"}}})
    await served.services.registry.put("support")
    for text in ("Marta owes rent", "Marta likes tea"):
        await remember(served, None, text)

    def walk(page: Page) -> None:
        main = page.get_by_role("main")
        page.get_by_role("link", name=PERSON).click()
        search(page, "Marta")
        for way_back in ("selection", "list"):
            click(page, "Restrict …")
            click(page, "Restrict")
            expect(region(page, "Matches").get_by_text("Restricted.")).to_have_count(2)
            assert value(served, VISIBLE) == 0
            if way_back == "list":
                view(page, "Holds")
            page.get_by_role("button", name="Lift").click()
            click(page, "Lift")
            if way_back == "selection":
                expect(main).to_contain_text("This token has reached its rate limit.")
                trio.from_thread.run_sync(served.configure)
                expect(main).to_contain_text("agents can read 2 memories again.")
            else:
                expect(main).to_contain_text("No restrictions.")
            assert value(served, VISIBLE) == 2

        page.get_by_role("link", name="Find the data").click()
        page.get_by_role("link", name=PERSON).click()
        search(page, "Marta")
        page.get_by_role("checkbox", name="tea").focus()
        page.keyboard.press("Space")
        click(page, "Hold …")
        page.get_by_role("combobox", name="Ground").select_option("gdpr-17-3-e")
        assert faults(page) == []
        page.get_by_role("button", name="Place the hold").dblclick()
        expect(main).to_contain_text("Hold 1 protects 1 memory")
        page.get_by_role("checkbox", name="tea").check()
        click(page, "Erase …")
        expect(main).to_contain_text("A legal hold keeps")
        erase_ticked(page, 2)
        expect(main).to_contain_text("Records under a legal hold are not erased.")
        view(page, "Holds")
        expect(region(page, "Legal holds").locator("tbody tr")).to_contain_text(["legal claims"])
        click(page, "Release hold 1")
        assert faults(page) == []
        click(page, "Release")
        expect(main).to_contain_text("No legal holds.")
        view(page, "Erasures")
        expect(region(page, "Erasures")).not_to_contain_text("hold")

    await browse(served, walk, served.token("officer"), refusals=[429])
    assert await served.world.value("SELECT count(*) FROM memories WHERE kind = 'cell'") == 0


async def test_a_user_is_restricted_and_after_her_erasure_the_search_is_offered(
    served: Edge,
) -> None:
    await served.services.registry.put("support")
    await remember(served, ANN, "Likes tea")
    await remember(served, None, f"Write to {ANN} about the refund")
    claim = {"entity": ANN.upper(), "aspect": "life", "claim_key": "home", "value": "In Turku"}
    change = {"operation": "add_claim_value", "payload": claim}
    batch = {"agent_id": "support", "general": True, "operations": [change]}
    await ok(served, "/api/ontology/operations/batch", batch)

    def walk(page: Page) -> None:
        register(page, f"case of {ANN}", "gdpr-17-1-b")
        check_identity(page)
        page.get_by_role("link", name="Find a user by ID").click()
        ann = find(page, ANN, ANN)
        click(ann, "Restrict or hold …")
        click(ann, "Restrict")
        expect(ann).to_contain_text("The user is restricted.")
        assert value(served, VISIBLE) == 2
        ann.get_by_role("button", name="Lift restriction").click()
        click(ann, "Lift")
        expect(ann).to_contain_text("The user is not restricted.")
        assert value(served, VISIBLE) == 3
        click(ann, "Erase this user …")
        ann.get_by_label("Type the user's ID").fill(ANN)
        click(ann, "Erase")
        click(page, "Find what is written about this person")
        click(page, "Search all nodes")
        expect(region(page, "Matches")).to_contain_text("about the refund")
        expect(region(page, "Matches")).to_contain_text("In Turku")
        assert "zanzibar" not in page.evaluate(KEPT)
        page.get_by_role("link", name="Request 1:").click()
        expect(region(page, "Next step")).to_contain_text("Look for mentions")

    await browse(served, walk, served.token("officer"))
    assert await texts(served, ANN) == []
    assert await served.world.value("SELECT requested_by FROM erasures") == "request 1"


async def test_an_officer_of_a_project_gets_only_its_matches_and_actions(served: Edge) -> None:
    await ok(served, "/api/projects", {"name": "team"})
    await ok(served, "/api/agents", {"name": "support", "project": "team"})
    await ok(served, "/api/agents", {"name": "doctor"})
    await remember(served, None, "Marta owes rent")
    await remember(served, None, "Marta is ill", agent_id="doctor")

    def walk(page: Page) -> None:
        expect(page.get_by_role("navigation", name="Views")).to_have_text("Erasures")
        page.get_by_role("link", name="An agent or a project").click()
        preview(page, "agent", "doctor")
        expect(page.get_by_role("alert")).to_be_visible()
        page.get_by_role("link", name=PERSON).click()
        search(page, "Marta")
        expect_ticked(page, 1, 1)
        expect(page.get_by_role("button", name="…")).to_have_text(["Erase …"])
        click(page, "Erase …")
        erase_ticked(page, 1)
        expect(page.get_by_role("region", name="Certificate")).to_be_visible()

    await browse(served, walk, served.token("officer", {"project": "team"}), refusals=[403])
    assert await served.world.value(VISIBLE) == 1


async def test_an_erasure_whose_answer_is_lost_is_not_begun_twice(served: Edge) -> None:
    await served.services.registry.put("support")
    await remember(served, None, "Marta owes rent")

    def lose_answer(route) -> None:
        route.fetch()
        route.abort()

    def walk(page: Page) -> None:
        page.get_by_role("link", name="An agent or a project").click()
        preview(page, "agent", "support").get_by_label("Type the agent's name").fill("support")
        page.route("**/api/erasures", lose_answer, times=1)
        click(page, "Erase")
        expect(page.get_by_role("alert")).to_contain_text("The erasure may have begun,")
        click_anew(page.get_by_role("button", name="Erase", exact=True))
        expect(page.get_by_role("region", name="Certificate")).to_be_visible()

        register(page, "case\N{NO-BREAK SPACE}7", "contract")
        check_identity(page)
        page.get_by_role("link", name="Erase an agent or a project").click()
        preview(page, "agent", "support").get_by_label("Type the agent's name").fill("support")
        click(page, "Use that erasure for this request")
        expect(page.get_by_role("region", name="Certificate")).to_be_visible()
        page.get_by_role("link", name="Request 1:").click()
        expect(answer(page, "granted")).to_be_visible()

    await browse(served, walk, served.token("officer"), refusals=["ERR_FAILED"])
    assert await served.world.value("SELECT count(*) FROM erasures") == 1


async def test_an_unticked_earlier_version_is_announced_as_current_again(served: Edge) -> None:
    old = await ok(served, "/api/memory/remember", {"content": "Tom is on call"})
    await ok(served, "/api/memory/remember", {"content": "Marta is on call", "replaces": old["id"]})

    def walk(page: Page) -> None:
        page.get_by_role("link", name=PERSON).click()
        search(page, "Marta")
        expect_ticked(page, 2, 2)
        earlier = page.get_by_role("row").filter(has_text="Another match has replaced it.")
        earlier.get_by_role("checkbox").uncheck()
        click(page, "Erase …")
        expect(page.get_by_text("1 memory that will be current again")).to_be_visible()
        erase_ticked(page, 1)
        expect(page.get_by_role("region", name="Certificate")).to_be_visible()

    await browse(served, walk, served.token("officer"))
    assert await served.world.value(VISIBLE) == 1


async def test_the_day_that_the_form_shows_is_saved(served: Edge) -> None:
    served.world.now[0] = now = datetime.now(UTC).replace(hour=20)

    def walk(page: Page) -> None:
        page.clock.set_fixed_time(now)
        browser = page.context.new_cdp_session(page)
        browser.send("Emulation.setTimezoneOverride", {"timezoneId": "Pacific/Auckland"})
        register(page, "case 7", "gdpr-15")
        expect(region(page, "Next step")).to_be_visible()

    await browse(served, walk, served.token("officer"))
    received = (await served.get("/api/requests/1")).json()["received_at"]
    assert received[:10] == f"{now + timedelta(days=1):%Y-%m-%d}"


async def test_an_id_of_unrelated_agents_needs_a_choice_and_a_held_user_is_not_asked_for(
    served: Edge, tmp_path: Path
) -> None:
    for agent in ("support", "sales"):
        await served.services.registry.put(agent)
        await remember(served, ANN, f"Ann wrote to {agent}", agent_id=agent)
    await ok(served, "/api/users/hold", {"user_id": ANN, "agent_id": "sales", "ground": "law"})

    def walk(page: Page) -> None:
        ann = find(page, ANN, ANN)
        click(ann, "Export")
        expect(ann).to_contain_text("This ID may mean different people")
        with zipfile.ZipFile(save(ann, "Export for the agent sales", tmp_path)) as copy:
            lines = copy.read("your-data.jsonl").decode()
        assert ("wrote to sales" in lines, "wrote to support" in lines) == (True, False)

        click(ann, "Erase this user …")
        whose, typed = ann.get_by_label("Erase for"), ann.get_by_label("Type the user's ID")
        expect(whose).to_have_value("")
        expect(typed).to_be_hidden()
        whose.select_option("all agents")
        expect(ann.get_by_role("alert")).to_contain_text("a legal hold covers this user")
        expect(typed).to_be_hidden()
        assert faults(page) == []
        whose.select_option("the agent support")
        expect(typed).to_be_visible()

    await browse(served, walk, served.token("officer"))
