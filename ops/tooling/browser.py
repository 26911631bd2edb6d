"""Chromium for the web page: its tests and its pictures."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from playwright.sync_api import Browser, Page, sync_playwright

PROGRAM: Final = os.environ.get("CHROMIUM") or shutil.which("chromium")
"""CHROMIUM, or `chromium` on the path; None without either."""
ARGUMENTS: Final = ("--no-sandbox", "--enable-unsafe-swiftshader")
"""Needed to run as root, and on machines without a GPU."""


@contextmanager
def chromium() -> Iterator[Browser]:
    """A headless browser. Raises FileNotFoundError where none is installed."""
    if PROGRAM is None:
        raise FileNotFoundError("chromium is not installed")
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=PROGRAM, args=[*ARGUMENTS])
        yield browser
        browser.close()


def loaded_bytes(page: Page) -> int:
    """Total encoded size in bytes of the resources that the page has loaded."""
    sizes: list[int] = page.evaluate(
        "() => performance.getEntries().map((each) => each.encodedBodySize || 0)"
    )
    return sum(sizes)
