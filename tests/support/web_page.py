"""Opens, uses and checks the web page. It needs Playwright, so only slow modules may import it."""

from __future__ import annotations

import base64
import zipfile
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import pytest
import trio
from axe_playwright_python.base import AXE_SCRIPT
from playwright.sync_api import ConsoleMessage, Error, Locator, Page, expect

from node.http.browser_page import PREFIX
from ops.mesh.mesh_run import wait_until
from ops.tooling.browser import chromium
from tests.support.services import Edge

SCRIPT: Final = "<img src=x onerror=document.title='broken'> rows in the harbour"
WAIT_MS: Final = 30_000
FAULTS: Final = """async () => (await axe.run(document, { resultTypes: ["violations"] })).violations
    .filter(({ impact }) => ["serious", "critical"].includes(impact))
    .flatMap(({ id, nodes }) => nodes.map((each) => [id, each.html, each.failureSummary]))"""
ACTIONS: Final = """() => {
    const root = document.querySelector("dialog[open]") || document.body;
    const acts = (each) => each.matches("a, button, input, select, textarea, summary")
        || each.matches(".drawing, .wide")
        || Object.keys(each.l || {}).some((name) => /^(click|pointerdown)/i.test(name));
    window.unreached = new Set([...root.querySelectorAll("*")].filter(
        (each) => acts(each) && !each.disabled && each.checkVisibility()));
    window.onkeyup = () => unreached.delete(document.activeElement);
    return unreached.size;
}"""
"""Notes the controls and all else that takes a click (Preact keeps listeners in `l`); how many."""
UNREACHED: Final = "() => [...unreached].filter((e) => e.isConnected).map((e) => e.outerHTML)"
COLOURED: Final = """async (png) => {
    const bytes = Uint8Array.from(atob(png), (each) => each.charCodeAt(0));
    const image = await createImageBitmap(new Blob([bytes]));
    const context = new OffscreenCanvas(image.width, image.height).getContext("2d");
    context.drawImage(image, 0, 0);
    const { data } = context.getImageData(0, 0, image.width, image.height);
    let count = 0;
    for (let at = 0; at < data.length; at += 4) {
        const red = data[at], green = data[at + 1], blue = data[at + 2];
        count += Math.max(red, green, blue) - Math.min(red, green, blue) > 50;
    }
    return count;
}"""
"""The pixels of a picture that are not grey, as ground, axes and labels are."""
needs_browser = pytest.mark.usefixtures("with_chromium")


def is_fault(line: ConsoleMessage, refusals: Collection[int | str]) -> bool:
    """Whether a line of the console is an error that the page does not expect.

    It expects that a key may have ended, and that an agent has no session under a colleague's key.
    """
    has_no_session = "status of 404" in line.text and "/transcript?" in line.location["url"]
    is_expected = any(f"{each} " in f"{line.text} " for each in ("status of 401", *refusals))
    return line.type == "error" and not is_expected and not has_no_session


@contextmanager
def opened(url: str, key: str, refusals: Collection[int | str] = ()) -> Iterator[Page]:
    """The page in a browser, in which no error may occur but these statuses or network errors."""
    errors: list[str] = []
    with chromium() as browser:
        page = browser.new_page(viewport={"width": 1280, "height": 900})
        page.set_default_timeout(WAIT_MS)
        page.on("console", lambda line: is_fault(line, refusals) and errors.append(line.text))
        page.on("pageerror", lambda error: errors.append(str(error)))
        page.goto(f"{url}{PREFIX}#key={key}")
        yield page
    assert errors == []


def faults(page: Page) -> list[Any]:
    """What keeps people with disabilities from using the present view, light and dark."""
    if not page.evaluate("() => 'axe' in window"):
        page.evaluate(AXE_SCRIPT)
    found = []
    for scheme in ("dark", "light"):
        page.emulate_media(color_scheme=scheme)
        found += page.evaluate(FAULTS)
    return found + unreached(page)


def unreached(page: Page) -> list[str]:
    """The actions of the present view or dialog to which Tab does not lead."""
    count = page.evaluate(ACTIONS)
    assert count > 0
    for _ in range(count):
        page.keyboard.press("Tab")
    for _ in range(20):  # the browser's own stops, and the parts of dates
        left: list[str] = page.evaluate(UNREACHED)
        if not left:
            break
        page.keyboard.press("Tab")
    return left


def expect_drawn(canvas: Locator) -> None:
    """Wait until a canvas shows data in colour; it may still replace a placeholder or a chart."""

    def is_drawn() -> bool:
        try:
            picture = base64.b64encode(canvas.screenshot()).decode()
        except Error as error:
            # An element that is replaced during its screenshot gives either message.
            if not any(each in error.message for each in ("not attached", "either not visible")):
                raise
            return False
        return bool(canvas.page.evaluate(COLOURED, picture) > 10)

    wait_until(is_drawn, WAIT_MS / 1000, "data on the canvas")


async def browse(
    served: Edge, walk: Callable[[Page], None], key: str = "", refusals: Collection[int | str] = ()
) -> None:
    """Use the page in a thread, with the key of the node's user or another one."""
    key = key or served.services.workspace.credential.read_text("ascii").strip()

    def use() -> None:
        expect.set_options(timeout=WAIT_MS)
        with opened(served.url, key, refusals) as page:
            walk(page)

    # Some calls to the browser have no timeout, so the fixture's deadline must end the wait.
    await trio.to_thread.run_sync(use, abandon_on_cancel=True)


def find(page: Page, text: str, user: str) -> Locator:
    """Search for a text; returns the part of the page about one user."""
    page.get_by_role("searchbox").fill(text)
    page.keyboard.press("Enter")
    return page.get_by_role("article", name=user, exact=True)


def recall(page: Page, question: str, reach: str = "local") -> None:
    """Ask a question in the view Recall."""
    page.get_by_label("Question").fill(question)
    page.get_by_role("combobox", name="Ask").select_option(reach)
    page.get_by_role("button", name="Recall").click()


def click_anew(button: Locator) -> None:
    """Click a button after a click elsewhere, so that the page takes it for a new decision."""
    button.page.get_by_role("banner").get_by_text("mnemesh").click()
    button.click()


def confirm(form: Locator, user: str, ticket: str) -> None:
    form.get_by_label("Ticket").fill(ticket)
    form.get_by_label("Type the user's ID").fill(user)
    form.get_by_role("button", name="Erase", exact=True).click()


def exported(part: Locator, folder: Path) -> str:
    """Click "Export"; returns the JSON lines of the copy that it downloads."""
    with zipfile.ZipFile(save(part, "Export", folder)) as copy:
        return copy.read("your-data.jsonl").decode()


def save(part: Locator, button: str, folder: Path) -> Path:
    """Click a button; returns the file that it downloads."""
    with part.page.expect_download() as saved:
        part.get_by_role("button", name=button).click()
    file = folder / saved.value.suggested_filename
    saved.value.save_as(file)
    return file
