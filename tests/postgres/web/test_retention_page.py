"""An officer reads the retention rules in Chromium."""

from __future__ import annotations

import pytest
from playwright.sync_api import Page, expect

from erasure import legal_holds
from storage.rows.privacy.holds import HoldFacts
from tests.support.retention import configure
from tests.support.services import Edge, edge, served
from tests.support.web_page import browse, needs_browser

__all__ = ["edge", "served"]

pytestmark = [pytest.mark.slow, needs_browser]


async def test_each_rule_has_its_oldest_memory_and_what_is_held(served: Edge) -> None:
    world = served.world
    ann = await world.agent("ann")
    held, _ = [await world.store(ann, text, tags=("<b>log</b>",)) for text in ("one", "two")]
    facts = HoldFacts(ground="gdpr-17-3-e", placed_by="file 1", review_at=None)
    await legal_holds.place(served.services.erasure, [held.id], facts)
    configure(world, conversation_ttl="90d", rules=[{"tags": "<b>log</b>", "ttl": "7d"}])
    world.pass_time(days=8)

    def walk(page: Page) -> None:
        rules = page.get_by_role("region", name="Retention rules").locator("tbody tr")
        expect(rules).to_contain_text(["memories tagged <b>log</b>", "conversations"])
        expect(rules.first.locator("td.number")).to_have_text(["2", "1"])
        oldest = rules.first.locator("time").first
        expect(oldest).to_have_attribute("datetime", "2026-08-01T12:00:00.000Z")

    await browse(served, walk, served.token("officer"))
