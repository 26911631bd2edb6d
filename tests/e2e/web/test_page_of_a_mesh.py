"""The web page in Chromium on one of three real nodes, with real text."""

from __future__ import annotations

import random
import re
import zipfile
from collections.abc import Iterator

import pytest
from playwright.sync_api import expect

from ops.mesh.mesh_run import PROJECT, wait_until
from ops.mesh.nodes import Node
from ops.tooling.corpus import load_default
from ops.tooling.pictures import AGENT, QUESTION, VIEWS, fill
from tests.e2e.programs import programs, say
from tests.support.node_pair import ARRIVAL_S, join
from tests.support.web_page import WAIT_MS, expect_drawn, faults, needs_browser, opened, recall

pytestmark = [pytest.mark.e2e, needs_browser]

SHOWN = {
    "now": "2 of 2 alive",
    "recall": "nodes answered.",
    "graph": "module ",
    "map": "40 of 40 memories",
    "mesh": "Queries sent",
    "requests": "No open requests.",
    "holds": "No legal holds.",
    "erasures": "agent guest",
}
"""A text of each view."""
LIGHT_LABELS = """() => {
    const canvas = document.querySelector(".sigma-labels");
    const { data } = canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height);
    return data.some((red, at) => at % 4 === 0 && red > 200 && data[at + 3] > 200);
}"""
MISPLACED_LABELS = """() => new Promise((done, fail) => {
    const canvas = document.querySelector(".sigma-labels"), context = canvas.getContext("2d");
    const boxes = [];
    context.fillText = (text, x, y) => {
        boxes.push({ text, x, y, end: x + context.measureText(text).width });
        queueMicrotask(() => {
            delete context.fillText;
            done(boxes.filter((a) => a.x < 0 || a.end > canvas.clientWidth || boxes.some(
                (b) => a !== b && a.x < b.end && b.x < a.end && Math.abs(a.y - b.y) < 14)));
        });
    };
    dispatchEvent(new Event("resize"));
    setTimeout(() => fail(new Error("no label was drawn")), 30000);
})"""
"""The labels of the next frame that are cut or cover another."""


@pytest.fixture
def home() -> Iterator[Node]:
    """The first of three linked nodes, with memories, a graph and an erasure."""
    with programs("1", "2", "3") as nodes:
        first, *others = nodes
        first.start()
        say(first, "project", "create", PROJECT)
        for other in others:
            join(first, other, PROJECT)
        wait_until(lambda: first.api.get("/api/status")["mesh"]["linked"] == 2, ARRIVAL_S, "links")
        fill(nodes, random.Random(1).sample(load_default(), 40))
        others[0].api.remember("bob", PROJECT, "To read a compressed archive, use tarfile.open")
        yield first


def send_copy(home: Node) -> str:
    """The id of a new memory, once another node has stored it."""

    def is_ready() -> bool:
        mesh = home.api.get("/api/members")
        return not mesh["quarantines"] and any(each["nearness"] for each in mesh["members"])

    def is_stored() -> bool:
        holders = home.api.get(f"/api/memory/{memory_id}/copies")["holders"]
        return any(each["state"] == "stored" for each in holders)

    wait_until(is_ready, ARRIVAL_S, "a profile")
    given = {"agent_id": AGENT, "project": PROJECT, "visibility": "global"}
    text = "Archives and compression: tarfile reads a compressed archive"
    memory_id: str = home.api.post("/api/memory/remember", given | {"content": text})["id"]
    wait_until(is_stored, ARRIVAL_S, "a copy")
    return memory_id


def test_each_view_shows_the_mesh_on_a_phone_and_one_fault_without_the_node(home: Node) -> None:
    expect.set_options(timeout=WAIT_MS)
    key = (home.workspace / ".daemon" / "credential").read_text("ascii").strip()
    with opened(home.api.url, key) as page:

        def view(name: str) -> None:
            place = VIEWS.get(name, f"#/{name}")
            page.goto(f"{home.api.url}/ui/{f'#/now?agent={AGENT}' if name == 'now' else place}")
            expect(page).to_have_title(f"{'Overview' if name == 'now' else name.title()} · mnemesh")

        expect(page.get_by_role("navigation")).to_be_visible()
        page.set_viewport_size({"width": 420, "height": 900})
        for name in SHOWN:
            view(name)
            if name == "recall":
                recall(page, QUESTION, "mesh")
                expect(page.get_by_text("Users' memories on other nodes were not")).to_be_visible()
            expect(page.get_by_role("main")).to_contain_text(SHOWN[name])
            if name in ("graph", "map"):
                expect_drawn(page.locator(".drawing"))
            if name == "map":
                assert page.evaluate(MISPLACED_LABELS) == []
                expect(page.locator(".legend")).to_be_visible()
                page.get_by_label("Colour by").select_option("project")
                expect(page.locator(".legend")).to_have_count(0)  # one colour is left
                points = home.api.get("/api/embeddings/projection", agent_id=AGENT)["nodes"]
                assert {each["project"] for each in points} == {PROJECT}
            if name == "mesh":
                nearness = page.get_by_role("cell", name=re.compile(r"^Similarity [01]\.\d\d$"))
                expect(nearness.first).to_be_visible()
                links = page.get_by_role("figure", name="Links of this node")
                expect(links.locator(".edge.direct")).to_have_count(2)
                expect(links.get_by_text("alive, direct")).to_have_count(2)
                page.get_by_label("Memory ID").fill(send_copy(home))
                page.keyboard.press("Enter")
                expect(page.get_by_role("region", name="Holders")).to_contain_text("stored")
                expect(page.get_by_role("region", name="Sent by")).to_contain_text("sent")
                reasons = page.get_by_role("region", name="Who gets it, and why")
                expect(reasons).to_contain_text("it confirmed that it stored a copy")
                path = page.get_by_role("figure", name="Path of the memory")
                expect(path).to_contain_text("has a copy")
            if name == "graph":
                page.emulate_media(color_scheme="dark")
                wait_until(lambda: page.evaluate(LIGHT_LABELS), ARRIVAL_S, "light labels")
            assert page.evaluate("document.documentElement.scrollWidth") == 420
            assert faults(page) == []
        page.get_by_role("button", name="Details").click()
        expect(page.get_by_text("2 of 2 nodes confirmed it.")).to_be_visible()
        expect(page.get_by_text("2 other nodes confirmed the erasure")).to_be_visible()
        expect(page.get_by_role("heading", name="What to do next")).to_be_visible()
        path = page.get_by_role("figure", name="Path of the erasure")
        expect(path.locator(".edge.done")).to_have_count(2)
        with page.expect_download() as saved:
            page.get_by_role("button", name="Download the evidence").click()
        with zipfile.ZipFile(saved.value.path()) as archive:
            certificate = archive.read("certificate.html").decode()
        assert "Certificate of erasure" in certificate
        assert "contradict" not in certificate
        assert certificate.count("<th>Node ") == 2

        for name in ("now", "mesh", "now"):  # each visit takes a sample, and charts need three
            home.api.recall(AGENT, "archive")
            with page.expect_response(re.compile("/metrics")):
                view(name)
        expect(page.locator("canvas")).to_have_count(2)
        for chart in page.locator("canvas").all():
            expect_drawn(chart)
        view("erasures")

        page.evaluate("() => { window.fetch = () => Promise.reject(new TypeError()) }")
        for name in SHOWN:
            view(name)
            if name == "recall":
                recall(page, QUESTION)
            expect(page.get_by_role("status")).to_have_count(0)
            expect(page.get_by_role("alert")).to_contain_text("The node cannot be reached.")

        page.goto("about:blank")
        page.set_content(certificate)
        assert page.evaluate("document.documentElement.scrollWidth") == 420
