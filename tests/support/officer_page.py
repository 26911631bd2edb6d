"""The steps of an officer in the web page. Only slow modules may import it, as `web_page`."""

from __future__ import annotations

from playwright.sync_api import Locator, Page, expect

KEPT = """() => JSON.stringify([
    navigation.entries().map((each) => each.url),
    performance.getEntries().map((each) => each.name),
    Object.values(sessionStorage), Object.values(localStorage), document.cookie, document.title,
])"""
"""The addresses that the tab has shown or requested, and what it stores."""


def click(part: Page | Locator, name: str) -> None:
    part.get_by_role("button", name=name, exact=True).click()


def view(page: Page, name: str) -> None:
    page.get_by_role("navigation", name="Views").get_by_role("link", name=name).click()


def region(page: Page, name: str) -> Locator:
    return page.get_by_role("region", name=name, exact=True)


def register(page: Page, ticket: str, basis: str, received: str = "") -> None:
    """Register a request, which opens its page."""
    view(page, "Requests")
    click(page, "Register a request …")
    page.get_by_label("Ticket").fill(ticket)
    page.get_by_label("Asks for").select_option(basis)
    if received:
        page.get_by_label("Received on").fill(received)
    page.get_by_role("button", name="Register", exact=True).dblclick()


def check_identity(page: Page) -> None:
    expect(region(page, "Next step")).to_contain_text("Check the identity.")
    click(page, "I have checked the person's identity")


def search(page: Page, *names: str) -> None:
    page.get_by_label("Names, addresses and numbers").fill("\n".join(names))
    click(page, "Search all nodes")


def expect_ticked(page: Page, ticked: int, found: int) -> None:
    expect(page.get_by_text(f"{ticked:,} of {found:,} match")).to_be_visible()


def erase_ticked(page: Page, count: int) -> None:
    """Confirm the open form with a double click, which must begin one erasure."""
    page.get_by_label("Type the number of matches").fill(str(count))
    page.get_by_role("button", name="Erase", exact=True).dblclick()


def preview(page: Page, kind: str, name: str) -> Locator:
    """Ask what erasing an agent or project would delete; returns the answer."""
    page.get_by_label("Kind").select_option(kind)
    page.get_by_label("Name or ID").fill(name)
    page.keyboard.press("Enter")
    return region(page, f"Erase this {kind}")


def answer(page: Page, decision: str, ground: str = "") -> Locator:
    """Record the answer on a request's page; returns the letter."""
    click(page, "Record the answer …")
    page.get_by_label("Decision").select_option(decision)
    if ground:
        page.get_by_label("Ground").select_option(ground)
    click(page, "Record")
    return region(page, "Letter with the answer")
