"""The links, commands, options and settings in the manual exist."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.support.documents import GENERATED, MANUAL, code_of, unknown_commands, unknown_keys

ROOT = Path(__file__).parents[3]
WRITTEN = [
    *ROOT.glob("*.md"),
    *ROOT.glob(".github/*.md"),
    *MANUAL,
    *ROOT.glob("ops/*.md"),
    *ROOT.glob("ops/runbooks/*.md"),
]


def name_of(page: Path) -> str:
    return str(page.relative_to(ROOT))


def prose(page: Path) -> str:
    return re.sub(r"(?ms)^```.*?^```", "", page.read_text("utf-8"))


def anchors(page: Path) -> set[str]:
    """The anchors that GitHub gives to the headings."""
    headings = re.findall(r"^#+ (.*)", prose(page), re.M)
    return {re.sub(r"[^\w -]", "", each).lower().replace(" ", "-") for each in headings}


def exists(page: Path, link: str) -> bool:
    path, _, anchor = link.partition("#")
    target = page.parent / path if path else page
    return target.exists() and (not anchor or anchor in anchors(target))


@pytest.mark.parametrize("page", sorted(WRITTEN + GENERATED), ids=name_of)
def test_links_lead_to_files_and_headings_that_exist(page: Path) -> None:
    links = re.findall(r"\]\((?!https?:)([^)\s]+)\)", prose(page))
    assert [link for link in links if not exists(page, link)] == []


@pytest.mark.parametrize("page", sorted(WRITTEN), ids=name_of)
def test_commands_and_settings_exist(page: Path) -> None:
    text = page.read_text("utf-8")
    assert unknown_commands(code_of(text)) == []
    assert unknown_keys(text) == set()


def test_the_index_lists_every_page() -> None:
    index = ROOT / "docs/README.md"
    listed = {index.parent / link for link in re.findall(r"\]\(([^)#]+)\)", prose(index))}
    assert {*MANUAL, *GENERATED} - listed == {index}


def test_pages_that_the_product_names_exist() -> None:
    files = [*ROOT.glob("node/web/**/*.js"), ROOT / "ops/typescript/README.md"]
    for folder in ("ops", "ops/grafana", "ops/ha", "ops/prometheus", "ops/systemd"):
        files += filter(Path.is_file, (ROOT / folder).iterdir())
    for package in ("mnemesh", "node", "gossip", "erasure", "storage", "ops"):
        files += (ROOT / package).rglob("*.py")
    text = "".join(file.read_text("utf-8") for file in files)
    named = set(re.findall(r"\b(?:docs|ops)/[\w/-]+\.md(?:#[\w-]+)?", text))
    assert [link for link in named if not exists(ROOT / "README.md", link)] == []
