"""Python names, commands and settings of the last release are still there.

Routes, MCP tools and metrics need a running node; `test_workspaces.py` compares them.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from node.config.load import parse_config
from node.config.yaml_file import parse_yaml_map
from tests.upgrade import surface
from tests.upgrade.archives import recorded_surface, unpack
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


@pytest.mark.parametrize("commit", COMMITS)
@pytest.mark.slow
def test_a_configuration_with_every_key_is_accepted(commit: str, tmp_path: Path) -> None:
    example = (unpack(commit, tmp_path) / "agent.example.yaml").read_bytes()
    ignored = 20 if commit == FIRST else 0
    warnings = parse_config(parse_yaml_map(example), {}).warnings
    assert [each.partition(": ")[2] for each in warnings] == ignored * [
        "no longer has any effect and is ignored; remove it"
    ]


@pytest.mark.parametrize(
    ("then", "now"),
    [
        ("eviction: {idle: 604800000}", "eviction: {idle: 7d}"),
        ("embedding: {timeout: 45000}", "embedding: {timeout: 45s}"),
        ("erasure: {backup_window: 0}", "erasure: {backup_window: 0s}"),
        ("retention: {history_ttl: 86400000}", "retention: {history_ttl: 1d}"),
        ("eviction: {ceiling: 2_000_000}", "eviction: {ceiling: 2000000}"),
        (
            "content: {collapse_storage_whitespace: no}",
            "content: {collapse_storage_whitespace: false}",
        ),
    ],
)
def test_values_as_the_first_release_read_them_work_with_a_warning(then: str, now: str) -> None:
    old, new = (parse_config(parse_yaml_map(text.encode()), {}) for text in (then, now))
    assert old.config == new.config
    (warning,) = old.warnings
    assert warning.endswith(f"read as {now.rpartition(' ')[2][:-1]}; write it that way")
