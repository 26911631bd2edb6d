"""An officer takes requests from the register to the answer, with a node down.

The officer has only a token and Chromium. The tests look into the nodes' tables for the result.
"""

from __future__ import annotations

import json
import zipfile
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest
from playwright.sync_api import Locator, Page, expect

from node.cli.privacy.subject_list import read_list
from ops.mesh.evidence import rows_with
from ops.mesh.mesh_run import PROJECT, wait_until
from ops.mesh.nodes import Node
from tests.e2e.programs import add_agents, programs, say
from tests.support.node_pair import ARRIVAL_S, configure, join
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
from tests.support.web_page import faults, needs_browser, opened, save

pytestmark = [pytest.mark.e2e, needs_browser]

RETURN_MS = 120_000
AGENTS = ("scout", "analyst", "auditor")
SHARED = {
    "scout": "Marta Quist renewed the ferry contract in May",
    "analyst": "The invoice went to mquist@example.org twice",
    "auditor": "Marta Quist disputes the harbour fee",
}
PRIVATE = {
    "analyst": "Marta Quist seems to be looking for another job",
    "auditor": "Call Marta Quist before the audit",
}
CARA = "cara@example.org"
NAMESAKE = "Marta Berg and Jonas Quist run the bakery"


@pytest.fixture
def mesh() -> Iterator[list[Node]]:
    """Berlin has the project's key. Every node has every shared finding, and Oslo is down."""
    with programs("berlin", "lisbon", "oslo") as nodes:
        berlin, *others = nodes
        for node in nodes:
            text = (node.workspace / "agent.yaml").read_text("utf-8")
            node.write_raw(f"{text.replace('keep_all: 0', 'keep_all: 1000')}  name: {node.name}\n")
        configure(berlin, two_keys=True)
        berlin.start()
        say(berlin, "project", "create", PROJECT)
        for node in others:
            join(berlin, node, PROJECT)
        for node, agent in zip(nodes, AGENTS, strict=True):
            add_agents(node, PROJECT, "ferries, invoices and harbours", agent)
            remember(node, agent, SHARED[agent], "global")
            if agent in PRIVATE:
                remember(node, agent, PRIVATE[agent], "private")
        remember(others[0], "analyst", NAMESAKE, "global")
        for text in (*SHARED.values(), NAMESAKE):
            wait_until(lambda text=text: len(holders(nodes, [text])) == 3, ARRIVAL_S, "the copies")
        others[1].stop()
        expect.set_options(timeout=RETURN_MS)
        yield nodes


def remember(node: Node, agent: str, text: str, visibility: str) -> None:
    memory = {"agent_id": agent, "content": text, "visibility": visibility}
    node.api.post("/api/memory/remember", memory)


def holders(nodes: Sequence[Node], texts: Sequence[str]) -> list[str]:
    """The nodes that have one of the texts in any table."""
    return [node.name for node in nodes if rows_with(node, [], texts)]


def officer_token(node: Node) -> str:
    return say(node, "token", "create", "--role", "officer", "--all").strip()


def finish(page: Page, nodes: Sequence[Node], folder: Path) -> Path:
    """From an erasure's page: rewrite each node's files, save the evidence, and answer."""
    main = page.get_by_role("main")
    expect(region(page, "Erasures")).not_to_contain_text("confirmation from")
    for node in nodes:
        own = page.context.browser.new_page()
        own.goto(f"{node.api.url}/ui/#key={officer_token(node)}")
        own.get_by_role("button", name="Details").first.click()
        click(own, "Rewrite this node's files now")
        expect(own.get_by_role("button", name="Rewrite")).to_have_count(0)
        own.close()
    expect(main).to_contain_text("the evidence is valid and complete")
    evidence = save(main, "Download the evidence", folder)
    assert say(nodes[0], "verify", str(evidence)).startswith("result: valid and complete")
    page.get_by_role("link", name="Request 1:").click()
    expect(region(page, "Next step")).to_contain_text("Record the answer. Nothing is left.")
    assert faults(page) == []
    return evidence


def test_a_person_who_is_named_in_shared_findings(mesh: list[Node], tmp_path: Path) -> None:
    berlin, _, oslo = mesh
    settings = (oslo.workspace / "agent.yaml").read_text("utf-8")
    oslo.write_raw(settings.replace(f'["{berlin.node_id}"]', "[]"))
    with opened(berlin.api.url, officer_token(berlin), refusals=[503]) as page:
        main = page.get_by_role("main")
        of_oslo = region(page, "Searched nodes").get_by_role("row", name="oslo")
        register(page, "ticket 4711", "gdpr-17-1-b")
        check_identity(page)
        page.get_by_role("link", name="Find what is written about the person").click()
        search(page, "Marta Quist", "mquist@example.org")
        expect(of_oslo).to_contain_text("Not searched: it cannot be reached")
        expect(main).to_contain_text("There may be more on oslo.")
        matches = region(page, "Matches")
        expect(matches.get_by_role("row", name="another job analyst lisbon")).to_be_visible()
        expect(matches.get_by_role("row", name="harbour fee auditor oslo")).to_be_visible()
        page.get_by_role("checkbox", name=NAMESAKE).uncheck()
        expect_ticked(page, 4, 5)
        assert faults(page) == []
        listed = read_list(save(main, "Save the list", tmp_path))
        assert (len(listed.found), [*listed.not_searched]) == (4, [oslo.node_id])
        click(page, "Restrict …")
        expect(main).to_contain_text("The search did not fully cover oslo, so this misses")
        click(page, "Erase …")
        expect(main).to_contain_text("The search did not fully cover oslo.")
        assert faults(page) == []
        erase_ticked(page, 4)

        unsearched = page.get_by_role("note", name="Nodes that were not searched")
        expect(unsearched).to_contain_text("may be left on oslo")
        expect(page.get_by_role("row", name="oslo has not responded")).to_be_visible()
        page.get_by_role("link", name="Request 1:").click()
        expect(region(page, "Next step")).to_contain_text("The search did not fully cover oslo.")
        click(page, "Details")
        oslo.start()
        expect(main).to_contain_text("2 of 2 nodes confirmed it.")
        click(page, "Search again")
        search(page, "Marta Quist", "mquist@example.org")
        expect(of_oslo).to_contain_text(f"adds {berlin.node_id} to erasure.officer_nodes")
        page.get_by_role("checkbox", name=NAMESAKE).uncheck()
        oslo.write_raw(settings)
        say(oslo, "reload")
        click(page, "Try the other nodes again")
        expect(of_oslo).to_contain_text("Searched.")
        expect_ticked(page, 1, 2)
        click(page, "Erase …")
        erase_ticked(page, 1)
        expect(page.locator(".state")).to_have_count(2)
        expect(unsearched).to_have_count(0)
        assert "quist" not in page.evaluate(KEPT).lower()
        page.reload()
        evidence = finish(page, mesh, tmp_path)
        expect(answer(page, "granted")).to_contain_text("We have deleted the data.")

    assert len(json.loads(say(berlin, "verify", str(evidence), "--json"))["erasures"]) == 2
    assert holders(mesh, ["Marta Quist", "mquist"]) == []
    assert holders(mesh, [NAMESAKE]) == ["berlin", "lisbon", "oslo"]
    assert [node.name for node in mesh if "quist" in node.log.read_text("utf-8").lower()] == []


def chat(node: Node, agent: str, *said: str) -> None:
    messages = [
        {"role": ("user", "assistant")[at % 2], "content": each} for at, each in enumerate(said)
    ]
    turns = {"agent_id": agent, "user_id": CARA, "session": f"with {agent}", "messages": messages}
    node.api.post("/api/sessions/append", turns)


@pytest.fixture
def cara(mesh: list[Node]) -> None:
    """She has talked to the agent of each node."""
    berlin, lisbon, oslo = mesh
    oslo.start()
    chat(berlin, "scout", "Is the ferry <b>late</b>?", "By an hour.")
    chat(lisbon, "analyst", "Call me on 030/12345678", "I will.")
    chat(oslo, "auditor", "I live at 12 Mill Lane", "Noted.")
    oslo.stop()


def find_cara(page: Page) -> Locator:
    page.get_by_role("link", name="Find a user by ID").click()
    page.get_by_role("searchbox").fill(CARA)
    page.keyboard.press("Enter")
    return page.get_by_role("article", name=CARA)


def read_copy(page: Page, copy: Path) -> str:
    """The text of the copy's page, as the person's browser shows it."""
    with zipfile.ZipFile(copy) as archive:
        archive.extractall(copy.parent / "copy")
    own = page.context.browser.new_page()
    own.goto((copy.parent / "copy" / "your-data.html").as_uri())
    text = own.get_by_role("main").inner_text()
    own.close()
    return text


def restart(node: Node, officers: Node) -> None:
    node.start()
    wait_until(lambda: officers.api.get("/api/status")["mesh"]["linked"] == 2, ARRIVAL_S, "a link")


@pytest.mark.usefixtures("cara")
def test_an_access_request(mesh: list[Node], tmp_path: Path) -> None:
    berlin, _, oslo = mesh
    with opened(berlin.api.url, officer_token(berlin), refusals=[503]) as page:
        register(page, "ticket 4714", "gdpr-15")
        check_identity(page)
        card = find_cara(page)
        expect(card).to_contain_text(f"stored by the project {PROJECT} on berlin and lisbon.")
        expect(card).to_contain_text("The node oslo may have data that is not listed")
        partial = read_copy(page, save(card, "Export", tmp_path))
        expect(card).to_contain_text("The node oslo was not read, because it cannot be reached.")
        assert "We could not read everything on the server oslo" in partial
        assert faults(page) == []
        page.go_back()
        expect(region(page, "Next step")).to_contain_text("did not cover oslo")

        restart(oslo, berlin)
        whole = read_copy(page, save(find_cara(page), "Export", tmp_path))
        said = [
            "ferry <b>late</b>?",
            "By an hour.",
            "030/12345678",
            "I will.",
            "Mill Lane",
            "Noted.",
        ]
        assert sorted(said, key=whole.index) == said
        assert "incomplete" not in whole
        assert "Our server oslo has 2 texts" in whole
        assert "The assistant analyst on the server lisbon can read 2 texts" in whole
        assert "Deleted texts\t30 days" in whole
        page.go_back()

        page.get_by_role("link", name="Find what is written about the person").click()
        search(page, "+49 30 1234 5678", "mquist@example.org")
        expect_ticked(page, 2, 2)
        page.get_by_role("checkbox", name=SHARED["analyst"]).uncheck()
        matches = read_copy(page, save(page.get_by_role("main"), "Export", tmp_path))
        assert ("030/12345678" in matches, "mquist" in matches) == (True, False)
        page.go_back()
        expect(region(page, "Next step")).to_contain_text("Record the answer. Every step")
        expect(answer(page, "granted")).to_contain_text("The information is enclosed.")
    assert [node.name for node in mesh if CARA in node.log.read_text("utf-8")] == []


@pytest.mark.usefixtures("cara")
def test_a_restriction_and_a_hold(mesh: list[Node]) -> None:
    berlin, _, oslo = mesh

    def counts(path: str, field: str) -> list[int]:
        return [len(node.api.get(path)[field]) for node in mesh]

    with opened(berlin.api.url, officer_token(berlin), refusals=[503]) as page:
        register(page, "ticket 4715", "gdpr-18")
        check_identity(page)
        card = find_cara(page)
        expect(card).to_contain_text("No legal hold covers this user. The user is not restricted.")
        click(card, "Restrict or hold …")
        click(card, "Restrict")
        expect(card).to_contain_text("The restriction is placed, and has hidden 4 more memories.")
        restriction = card.get_by_role("region", name="Restrictions")
        expect(restriction).to_contain_text("In force, but not on every node")
        expect(restriction).to_contain_text("The node oslo has not confirmed this yet")
        assert faults(page) == []
        assert berlin.api.get("/api/requests/1")["missing_nodes"] == ["oslo"]
        click(card, "Restrict or hold …")
        card.get_by_label("Action").select_option("hold")
        card.get_by_label("Ground").select_option("gdpr-17-3-e")
        click(card, "Place the hold")
        expect(card).to_contain_text("This user is under a legal hold. The user is restricted.")

        view(page, "Holds")
        page.reload()
        lists = [region(page, name) for name in ("Legal holds", "Restrictions")]
        for each in lists:
            expect(each).to_contain_text(f"{CARA} for all agents")
            expect(each).to_contain_text("The node oslo has not confirmed this yet")
        assert faults(page) == []
        restart(oslo, berlin)
        for each in lists:
            expect(each).to_contain_text("Confirmed by lisbon and oslo.")
        assert counts("/api/restrictions", "memories") == [2, 2, 2]
        assert counts("/api/holds", "holds") == [1, 1, 1]
        page.goto(f"{berlin.api.url}/ui/#/requests?id=1")
        expect(region(page, "Next step")).to_contain_text("Record the answer. Every step")
        expect(answer(page, "granted")).to_contain_text("no longer use it")

        oslo.stop()
        view(page, "Holds")
        for name, button, state in (
            ("Legal holds", "Release", "Released"),
            ("Restrictions", "Lift", "Lifted"),
        ):
            region(page, name).get_by_role("button").click()
            click(page, button)
            expect(region(page, name)).to_contain_text(f"{state}, but not on every node")
            expect(region(page, name).get_by_role("button")).to_have_count(0)
        restart(oslo, berlin)
        expect(page.get_by_role("main")).to_contain_text("No legal holds.")
        expect(page.get_by_role("main")).to_contain_text("No restrictions.")
        assert counts("/api/holds", "holds") == [0, 0, 0]
        assert counts("/api/restrictions", "memories") == [0, 0, 0]
        assert CARA not in page.evaluate(KEPT)


@pytest.mark.usefixtures("cara")
def test_the_card_of_an_erased_user_names_the_node_that_is_awaited(mesh: list[Node]) -> None:
    berlin, _, oslo = mesh
    berlin.api.post("/api/erasures/user", {"user_id": CARA, "project": PROJECT})
    with opened(berlin.api.url, officer_token(berlin), refusals=[503]) as page:
        page.get_by_role("searchbox").fill(CARA)
        page.keyboard.press("Enter")
        card = page.get_by_role("article", name=CARA)
        expect(card.get_by_role("region", name="Erasures")).to_contain_text("oslo")
        restart(oslo, berlin)
        expect(card.get_by_role("region", name="Erasures")).to_have_count(0)


def test_a_retired_agent(mesh: list[Node], tmp_path: Path) -> None:
    berlin, _, oslo = mesh
    say(berlin, "agent", "retire", "scout")
    with opened(berlin.api.url, officer_token(berlin)) as page:
        register(page, "ticket 4712", "contract")
        check_identity(page)
        page.get_by_role("link", name="Erase an agent or a project").click()
        expect(preview(page, "agent", "analyst")).to_contain_text(
            "only its own node can erase the agent analyst on lisbon"
        )
        form = preview(page, "agent", "scout")
        expect(form.get_by_role("row", name="vectors for semantic search 1")).to_be_visible()
        expect(form).to_contain_text("also erased on lisbon and oslo")
        form.get_by_label("Type the agent's name").fill("scou")
        expect(form.get_by_role("button", name="Erase", exact=True)).to_be_disabled()
        assert faults(page) == []
        form.get_by_label("Type the agent's name").fill("scout")
        form.get_by_role("button", name="Erase", exact=True).dblclick()
        expect(page.get_by_role("row", name="oslo has not responded")).to_be_visible()
        page.reload()
        page.get_by_role("link", name="Request 1:").click()
        expect(region(page, "Next step")).to_contain_text("confirmation from oslo")
        click(page, "Details")
        oslo.start()
        finish(page, mesh, tmp_path)
        expect(answer(page, "granted")).to_contain_text("We have deleted the data.")
        view(page, "Erasures")
        expect(page.locator(".state")).to_have_text(["erased"])

    assert holders(mesh, [SHARED["scout"]]) == []
    assert holders(mesh, [SHARED["analyst"]]) == ["berlin", "lisbon", "oslo"]


def test_a_project_with_two_officers(mesh: list[Node], tmp_path: Path) -> None:
    berlin, lisbon, oslo = mesh
    texts = [*SHARED.values(), *PRIVATE.values(), NAMESAKE]
    with opened(lisbon.api.url, officer_token(lisbon), refusals=[409]) as page:

        def open_as_new_officer() -> None:
            page.goto(f"{berlin.api.url}/ui/#key={officer_token(berlin)}")
            page.get_by_role("heading", name="Erasures on this node").wait_for()

        page.get_by_role("link", name="An agent or a project").click()
        expect(preview(page, "project", PROJECT)).to_contain_text("can erase it: berlin")

        open_as_new_officer()
        register(page, "ticket 4713", "contract")
        check_identity(page)
        page.get_by_role("link", name="Erase an agent or a project").click()
        form = preview(page, "project", PROJECT)
        form.get_by_label("Type the project's name").fill(PROJECT)
        click(form, "Ask for approval")
        expect(form).to_contain_text("your request waits for a second officer")
        page.reload()
        expect(preview(page, "project", PROJECT)).to_contain_text("your request waits")
        expect(page.get_by_role("button", name="Approve")).to_have_count(0)
        assert berlin.api.get("/api/erasures")["erasures"] == []

        open_as_new_officer()
        page.get_by_role("link", name="An agent or a project").click()
        expect(preview(page, "project", PROJECT)).to_contain_text("ticket 4713")
        assert faults(page) == []
        form.get_by_label("Type the project's name").fill(PROJECT)
        click(form, "Approve and erase")
        expect(page.get_by_role("row", name="oslo has not responded")).to_be_visible()
        oslo.start()
        finish(page, mesh, tmp_path)
        expect(answer(page, "granted")).to_contain_text("our reference ticket 4713")

    assert holders(mesh, texts) == []
