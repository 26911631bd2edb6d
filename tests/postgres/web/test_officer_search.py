"""What an officer finds and erases in Chromium: odd ids, misspelt ones, and within a scope."""

from __future__ import annotations

from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from erasure.settings import ErasureSettings
from tests.support.services import Edge, edge, served
from tests.support.user_erasures import ANN, ok, remember, revoke_a_node, texts
from tests.support.web_page import SCRIPT, browse, confirm, exported, find, needs_browser, save

__all__ = ["edge", "served"]

pytestmark = [pytest.mark.slow, needs_browser]


@pytest.mark.parametrize("scope", ["all", {"agent": "support"}, {"project": "team"}], ids=str)
async def test_an_odd_id_stays_text_and_is_erased_in_any_scope(
    served: Edge, scope: str | dict[str, str], tmp_path: Path
) -> None:
    odd = f"{SCRIPT} `%_/#?&' "
    await ok(served, "/api/projects", {"name": "team"})
    await ok(served, "/api/agents", {"name": "support", "project": "team"})
    await remember(served, odd, "Likes tea")

    def walk(page: Page) -> None:
        user = find(page, "%_", odd)
        expect(user).to_contain_text("extra spaces")
        assert "Likes tea" in exported(user, tmp_path)
        user.get_by_role("button", name="Erase this user").click()
        confirm(user, odd.strip(), "<i>`1`</i>")
        expect(page.get_by_role("heading", level=1)).to_have_text("Erasure: <i>`1`</i>")
        expect(page.get_by_role("region", name="Counts by tier")).to_contain_text("pg.memories")
        assert save(page.get_by_role("main"), "Download", tmp_path).suffix == ".zip"
        kept = "navigation.entries().map((e) => e.url) + Object.values(sessionStorage)"
        assert "harbour" not in page.evaluate(kept)

    await browse(served, walk, served.token("officer", scope))
    assert await texts(served, odd) == []


async def test_a_misspelt_id_shows_the_similar_one_and_finds_nothing(served: Edge) -> None:
    served.services.erasure.settings = ErasureSettings(backup_window_ms=0)
    await served.services.registry.put("support")
    await remember(served, ANN, "Likes tea")
    await ok(served, "/api/requests", {"reference": "case 7", "basis": "gdpr-17-1-c"})

    def walk(page: Page) -> None:
        user = find(page, ANN.title(), ANN.title())
        expect(user).to_contain_text("IDs are compared exactly")
        expect(page.get_by_role("article", name=ANN, exact=True)).to_be_visible()
        user.get_by_role("button", name="anyway").click()
        user.get_by_label("Ticket").fill("case 7")
        user.get_by_label("I have checked").check()
        confirm(user, ANN.title(), "case 7")
        expect(page.locator(".state")).to_have_text("nothing found")
        main = page.get_by_role("main")
        expect(main).to_contain_text("Nothing was found to erase. Ids are compared exactly")
        expect(main).to_contain_text("objection")
        expect(main).not_to_contain_text("Traces")
        page.get_by_role("button", name="Rewrite").click()
        expect(main).to_contain_text("It lacks only the countersignature")

    await browse(served, walk, served.token("officer"))
    assert await texts(served, ANN) == ["Likes tea"]
    assert len((await served.get("/api/requests/1")).json()["erasures"]) == 1


async def test_an_erasure_names_a_revoked_node(served: Edge, tmp_path: Path) -> None:
    await ok(served, "/api/projects", {"name": "team"})
    lost = await revoke_a_node(served, "team", tmp_path)

    def walk(page: Page) -> None:
        user = find(page, ANN, ANN)
        user.get_by_role("button", name="anyway").click()
        expect(user).to_contain_text(f"The node {lost} was revoked")
        confirm(user, ANN, "case 7")
        expect(page.get_by_role("heading", level=1)).to_have_text("Erasure: case 7")
        main = page.get_by_role("main")
        expect(main).to_contain_text("Not complete: data for this user may be left.")
        expect(main).to_contain_text(f"The node {lost} was revoked")
        expect(main).not_to_contain_text("spelling")

    await browse(served, walk, served.token("officer", {"project": "team"}))


async def test_other_spellings_are_named_before_and_after_the_erasure(served: Edge) -> None:
    await served.services.registry.put("support")
    for spelling in ("zoë", "ZOË", "zoe\N{COMBINING DIAERESIS}"):
        await remember(served, spelling, "Likes tea")

    def walk(page: Page) -> None:
        named = page.get_by_role("note", name="Other spellings").get_by_role("listitem")
        user = find(page, "zoë", "zoë")
        user.get_by_role("button", name="Erase this user").click()
        expect(named).to_contain_text(["ZOË", r"zoe\u{308}"])
        confirm(user, "zoë", "case 7")
        expect(page.get_by_role("cell", name="yes", exact=True)).to_be_visible()
        expect(named).to_contain_text(["ZOË", r"zoe\u{308}"])

    await browse(served, walk, served.token("officer"))
    assert [await texts(served, each) for each in ("zoë", "ZOË")] == [[], ["Likes tea"]]
