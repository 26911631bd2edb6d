"""Python names, commands and settings of the last release are still there.

Routes, MCP tools and metrics need a running node; `test_workspaces.py` compares them.
"""

from __future__ import annotations

import pytest

from tests.upgrade import surface
from tests.upgrade.archives import recorded_surface
from tests.upgrade.exceptions import EXCEPTIONS, assert_deliberate
from tests.upgrade.replay import COMMITS, FIRST, SECOND, THIRD


def test_names_arguments_commands_and_flags_are_still_there() -> None:
    recorded = {fact for fact in recorded_surface() if not surface.is_served(fact)}
    present = surface.installed()
    broken = surface.removed(recorded, present) + surface.newly_required(recorded, present)
    assert_deliberate(COMMITS[-1], broken)


def test_a_removal_and_a_new_required_argument_are_noticed() -> None:
    recorded = {"python f", "python f(a)", "python g", "python g(b)", "python g(b) at 0"}
    present = {"python f", "python f(a)", "a required in python f", "c required in python h"}
    assert surface.removed(recorded, present) == ["python g"]
    assert surface.newly_required(recorded, present) == ["a is required in python f"]


def test_an_exception_covers_its_release_and_earlier_ones(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(EXCEPTIONS, SECOND, (r"^python f$",))
    for commit in (FIRST, SECOND):
        assert_deliberate(commit, ["python f"])
    with pytest.raises(AssertionError, match="python f"):
        assert_deliberate(THIRD, ["python f"])
    with pytest.raises(AssertionError, match="python g"):
        assert_deliberate(SECOND, ["python f", "python g"])
