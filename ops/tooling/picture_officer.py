"""The pictures of an officer who answers a request of the bicycle shop's customer."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from typing import Final

from playwright.sync_api import Page

from ops.mesh.mesh_run import PROJECT
from ops.mesh.nodes import Node
from ops.tooling.picture_users import USER

TICKET: Final = "ticket 4711"
REQUESTS: Final = (
    ("ticket 4688", "gdpr-15", 26, True),
    (TICKET, "gdpr-17-1-b", 4, True),
    ("ticket 4712", "contract", 1, False),
)
"""Each has its ticket, its basis, its age in days, and whether the identity was checked."""
FINDINGS: Final = (
    (0, "workshop", "Marta Virtanen's rear wheel came back twice, so we replaced the rim tape."),
    (0, "workshop", "Marta from the supplier says that the studded tyres ship on Monday."),
    (1, "billing", "A refund of 19 euros went to marta@example.org for the returned grips."),
    (1, "billing", "Marta Virtanen pays by invoice and wants reminders by post."),
)
"""Each has the number of its node, its agent and its text."""


def fill_findings(nodes: Sequence[Node]) -> None:
    """Store what two agents have written about the customer, and register the requests."""
    for number, agent, text in FINDINGS:
        api = nodes[number].api
        api.post("/api/agents", {"name": agent, "project": PROJECT})
        api.post("/api/memory/remember", {"agent_id": agent, "content": text})
    for reference, basis, days, is_checked in REQUESTS:
        received = f"{datetime.now(UTC) - timedelta(days=days):%Y-%m-%d}"
        request = {"reference": reference, "basis": basis, "received": received}
        nodes[0].api.post("/api/requests", request | {"identity_checked": is_checked})


def take_officer(page: Page, home: Node, save: Callable[..., None]) -> None:
    """Take each step of the request. `save` gets a picture's name, and optionally its part."""
    token = home.api.post("/api/auth/token", {"role": "officer", "scope": "all"})["token"]
    page.goto(f"{home.api.url}/ui/#key={token}")
    page.get_by_role("link", name="requests are open").click()
    page.get_by_text("No answered requests").wait_for()
    page.get_by_role("link", name=TICKET).wait_for()
    save("requests")
    page.get_by_role("link", name=TICKET).click()
    page.get_by_role("region", name="Letter").wait_for()
    save("request")

    page.get_by_role("link", name="Erase an agent or a project").click()
    page.get_by_label("Kind").select_option("project")
    page.get_by_label("Name or ID").fill(PROJECT)
    page.keyboard.press("Enter")
    save("project", page.get_by_role("region", name="Erase this project"))

    page.get_by_role("link", name="What is written about a person").click()
    page.get_by_label("Names, addresses").fill(f"Marta\n{USER}")
    page.get_by_role("button", name="Search all nodes").click()
    page.get_by_role("checkbox", name="from the supplier").uncheck()
    save("matches")

    page.get_by_role("link", name="A user by ID").click()
    page.get_by_role("searchbox", name="Find a user").fill(USER)
    page.keyboard.press("Enter")
    page.get_by_role("button", name="Erase this user").click()
    page.get_by_label("Type the user's ID").fill(USER)
    save("erasures")
    page.get_by_role("button", name="Erase", exact=True).click()
    certificate = page.get_by_role("region", name="Certificate")
    certificate.wait_for()
    save("evidence")
    save("certificate", certificate)
