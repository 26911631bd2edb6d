"""Other names of retention periods, wherever they are written in agent.yaml."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.config.load import ConfigError, LoadedConfig, load_config


def loaded(folder: Path, text: str) -> LoadedConfig:
    (folder / "agent.yaml").write_text(text)
    return load_config(folder, {})


@pytest.mark.parametrize(
    "place", ["%s", "retention: {%s}", "eviction: {%s}", "gossip: {%s}", "retention.%s"]
)
@pytest.mark.parametrize(
    ("other", "usual"),
    [
        ("diff_retention: 2d", "retention: {diff_grace_h: 48}"),
        ("diff_retention: 48", "retention: {diff_grace_h: 48}"),
        ("delivery_retention: 7d", "retention: {delivery_retention_d: 7}"),
        ("cell_idle_eviction: 36h", "eviction: {idle: 36h}"),
        ("cell_idle_eviction: null", "eviction: {idle: null}"),
        ("task_retention_days: 7", "a2a: {task_retention_days: 7}"),
    ],
)
def test_another_name_sets_its_setting(tmp_path: Path, place: str, other: str, usual: str) -> None:
    assert loaded(tmp_path, place % other) == loaded(tmp_path, usual)


@pytest.mark.parametrize(
    "text",
    [
        "a2a.task_retention_days: 7",
        "retention: {a2a.task_retention_days: 7}",
        "retention: {a2a: {task_retention_days: 7d}}",
    ],
)
def test_the_period_of_tasks_can_be_written_with_its_section(tmp_path: Path, text: str) -> None:
    assert loaded(tmp_path, text).config.a2a.task_retention_days == 7


def test_a_period_between_two_units_is_rounded_up(tmp_path: Path) -> None:
    found = loaded(tmp_path, "delivery_retention: 25h")
    assert found.config.retention.delivery_retention_d == 2
    assert found.warnings == ("delivery_retention: rounded up to 2d",)


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        (
            "eviction: {idle: 7d}\ncell_idle_eviction: 1d",
            "cell_idle_eviction: is the same setting as eviction.idle; remove one of the two",
        ),
        (
            "diff_retention: 1d\nretention: {diff_retention: 2d}",
            "retention.diff_retention: is the same setting as diff_retention;",
        ),
        ("\ndiff_retention: soon", "diff_retention: expected a duration"),
        ("\ncell_idle_eviction: 7", "cell_idle_eviction: expected a duration"),
        ("\ndelivery_retention: 20y", "delivery_retention: input should be less"),
        ("diff_retention: 1d\nretention: 5", "retention: expected a map"),
    ],
)
def test_an_error_names_the_key_as_it_was_written(tmp_path: Path, text: str, problem: str) -> None:
    with pytest.raises(ConfigError) as raised:
        loaded(tmp_path, text)
    (found,) = raised.value.problems
    assert found.startswith(problem)
    assert found.endswith("(line 2)")
