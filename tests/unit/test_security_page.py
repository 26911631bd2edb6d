"""The pages about security, erasures and the knowledge graph document name tests that exist."""

from __future__ import annotations

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
PAGE = (ROOT / "ops" / "security.md").read_text(encoding="utf-8")
WITHOUT_A_TEST = "no protocol can prevent that"


SEEDS = (ROOT / "ops" / "seeds.md").read_text(encoding="utf-8")
OPEN = "not yet: ", "not built: ", "not needed: ", "`scope` filters"
"""How a row without a test begins."""


def unknown_tests(page: str) -> list[str]:
    """Names of tests on a page that no file defines."""
    written = "".join(file.read_text("utf-8") for file in (ROOT / "tests").rglob("test_*.py"))
    return [name for name in re.findall(r"`(test_\w+)`", page) if f"def {name}(" not in written]


def test_every_rule_names_a_test_that_exists() -> None:
    rules = re.findall(r"^- .*(?:\n  .*)*", PAGE, re.MULTILINE)
    assert [rule for rule in rules if "`test_" not in rule and WITHOUT_A_TEST not in rule] == []
    assert unknown_tests(PAGE) == []


def test_every_sentence_about_the_graph_names_a_test_or_why_there_is_none() -> None:
    rows = [line.split(" | ", 1)[1] for line in SEEDS.splitlines() if line.startswith("| ")]
    answers = [row for row in rows if not row.startswith("shown by")]
    assert [row for row in answers if "`test_" not in row and not row.startswith(OPEN)] == []
    assert unknown_tests(SEEDS) == []


def test_every_invariant_of_erasures_names_a_test_that_checks_it() -> None:
    page = (ROOT / "ops" / "erasure-invariants.md").read_text("utf-8")
    model = (ROOT / "tests" / "support" / "erasure_histories.py").read_text("utf-8")
    rows = dict(re.findall(r"^\| (I\d+) \| .* \| (.*) \|$", page, re.MULTILINE))
    assert list(rows) == [f"I{n}" for n in range(1, 31)]
    generated = {name for name, tests in rows.items() if tests.startswith("histories")}
    model += (ROOT / "tests/support/hostile_histories.py").read_text(encoding="utf-8")
    assert generated == set(re.findall(r'"(I\d+)', model))
    assert [name for name in rows.keys() - generated if "`test_" not in rows[name]] == []
    assert unknown_tests(page) == []
