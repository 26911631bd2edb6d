"""Takes the screenshots of the web page in `docs/pictures/`: `ops/dev pictures`.

Three real nodes get the documentation of Python's standard library and a shop's support chats, and
Chromium shows each view.
"""

from __future__ import annotations

import random
import shutil
import sys
import tempfile
import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Final

from playwright.sync_api import Locator, Page

from ops.mesh.mesh_run import PROJECT, wait_until
from ops.mesh.nodes import Node, create_nodes
from ops.mesh.setup import create_project
from ops.tooling.browser import PROGRAM, chromium
from ops.tooling.corpus import Document, load_default
from ops.tooling.picture_officer import fill_findings, take_officer
from ops.tooling.picture_users import PROMPT, SUPPORT, USER, fill_support

FOLDER: Final = Path(__file__).parents[2] / "docs" / "pictures"
AGENT: Final = "ann"
TEXTS: Final = 1_200
BATCH: Final = 200
VIEWS: Final = {
    "now": f"#/now?agent={SUPPORT}",
    "recall": f"#/recall?agent={AGENT}",
    "graph": f"#/graph?agent={AGENT}",
    "map": f"#/map?agent={AGENT}",
    "mesh": "#/mesh",
}
QUESTION: Final = "how do I read a compressed archive"
SETTLE_S: Final = {"now": 16.0}
"""Seconds until a view has drawn; rates need three samples."""


def fill(nodes: Sequence[Node], documents: Sequence[Document]) -> None:
    """Create three agents, store memories and a knowledge graph for one, and erase another."""
    home, other, *_ = nodes
    for node, name in ((home, AGENT), (home, "guest"), (other, "bob")):
        agent = {"name": name, "project": PROJECT, "read_policy": "shared"}
        node.api.post("/api/agents", agent | {"description": "archives and compression"})
    for start in range(0, len(documents), BATCH):
        rows = [
            {"content": each.text, "type": each.subject, "visibility": "global"}
            for each in documents[start : start + BATCH]
        ]
        body = {"agent_id": AGENT, "project": PROJECT, "memories": rows}
        home.api.post("/api/memory/remember/batch", body)
    modules = {(each.title.split(".")[0], each.subject) for each in documents}
    links = [
        {
            "operation": "create_link",
            "payload": {
                "source_entity": f"module {module}",
                "link_type": "part_of",
                "target_entity": f"Python {subject}",
            },
        }
        for module, subject in sorted(modules)[:120]
    ]
    home.api.post("/api/ontology/operations/batch", {"agent_id": AGENT, "operations": links})
    home.api.post("/api/erasures", {"scope": {"kind": "agent", "id": "guest"}})


def _save(page: Page, name: str, part: Locator | None = None) -> None:
    (part or page).screenshot(path=FOLDER / f"{name}.jpg", type="jpeg", quality=70)
    print(FOLDER / f"{name}.jpg")


def _take_user(page: Page) -> None:
    """Take the list of users, and a user's page with the context of a prompt."""
    page.evaluate("place => { location.hash = place }", f"#/users?agent={SUPPORT}")
    page.get_by_role("region", name="Users").wait_for()
    _save(page, "users")
    page.get_by_role("button", name=USER).click()
    page.get_by_role("link", name="Try a prompt").click()
    page.get_by_label("Prompt").fill(PROMPT)
    page.keyboard.press("Enter")
    page.wait_for_selector(".context")
    _save(page, "user")


def take(nodes: Sequence[Node]) -> None:
    """Take a screenshot of each view, 1,280 by 800 pixels."""
    home = nodes[0]
    key = home.token
    with chromium() as browser:
        page = browser.new_page(viewport={"width": 1280, "height": 800})
        page.goto(f"{home.api.url}/ui/#key={key}")
        page.wait_for_selector("h1")
        for name, place in VIEWS.items():
            page.evaluate("place => { location.hash = place }", place)
            if name in ("graph", "map"):
                page.get_by_role("heading", level=1, name=name).wait_for()
                page.wait_for_selector(".drawing canvas")
            if name == "recall":
                page.get_by_label("Question").fill(QUESTION)
                page.keyboard.press("Enter")
            until = time.monotonic() + SETTLE_S.get(name, 2.0)
            while time.monotonic() < until:
                home.api.recall(AGENT, f"archive {time.monotonic():.0f}")
                time.sleep(0.2)
            _save(page, name)
        _take_user(page)
        fill_findings(nodes)
        take_officer(page, home, partial(_save, page))


def main() -> int:
    """Take all screenshots; returns the exit code."""
    if PROGRAM is None:
        print("chromium is not installed", file=sys.stderr)
        return 1
    FOLDER.mkdir(exist_ok=True)
    root = Path(tempfile.mkdtemp(prefix="mnp-"))
    root.chmod(0o755)
    nodes = create_nodes(root, "ABC", 10_000)
    try:
        for node, name in zip(nodes, ("berlin", "lisbon", "oslo"), strict=True):
            node.config["gossip"]["name"] = name
            if name == "lisbon":
                node.config.setdefault("erasure", {})["officer_nodes"] = [nodes[0].node_id]
            node.write_config()
            node.start()
        create_project(nodes, PROJECT)
        wait_until(lambda: nodes[0].api.get("/api/status")["mesh"]["linked"] == 2, 60, "the links")
        fill(nodes, random.Random(1).sample(load_default(), TEXTS))
        fill_support(nodes[0])
        take(nodes)
    finally:
        for node in nodes:
            node.kill()
        shutil.rmtree(root, ignore_errors=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
