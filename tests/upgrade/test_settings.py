"""The `agent.yaml` of each release is rewritten once into today's form."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.config.load import ConfigError, LoadedConfig, load_config, parse_config
from node.config.yaml_file import parse_yaml_text
from node.process.workspace import Workspace
from node.upgrade.context import settings_marker
from node.upgrade.settings import load_upgraded_config
from tests.support.read_only import make_read_only
from tests.upgrade.archives import unpack
from tests.upgrade.replay import COMMITS, FIRST


@pytest.fixture
def workspace(tmp_path: Path) -> Workspace:
    made = Workspace(tmp_path / "node")
    made.prepare()
    return made


def upgraded(workspace: Workspace, text: str) -> LoadedConfig:
    file = workspace.root / "agent.yaml"
    file.touch(0o600)
    file.write_text(text, encoding="utf-8")
    return load_upgraded_config(workspace, {})


@pytest.mark.parametrize("commit", COMMITS)
@pytest.mark.slow
def test_a_configuration_with_every_key_is_accepted(
    commit: str, workspace: Workspace, tmp_path: Path
) -> None:
    example = (unpack(commit, tmp_path / "files") / "agent.example.yaml").read_text("utf-8")
    loaded = upgraded(workspace, example)
    removed = 20 if commit == FIRST else 0
    assert [each.partition(": ")[2] for each in loaded.warnings] == removed * [
        "removed, since it never had an effect"
    ]
    rewritten = (workspace.root / "agent.yaml").read_text("utf-8")
    comments = [line.partition("#")[2] for line in example.splitlines()]
    assert [each for each in comments if each not in rewritten] == []
    assert load_upgraded_config(workspace, {}).warnings == ()


@pytest.mark.parametrize(
    ("then", "now"),
    [
        ("eviction: {idle: 86400000}", "eviction: {idle: 1d}"),
        ("embedding: {timeout: 45000}", "embedding: {timeout: 45s}"),
        ("erasure: {backup_window: 0}", "erasure: {backup_window: 0s}"),
        ("retention: {history_ttl: 86400000}", "retention: {history_ttl: 1d}"),
        ("eviction: {ceiling: 2_000_000}", "eviction: {ceiling: 2000000}"),
        ("gossip: {keep_users: off}", "gossip: {keep_users: false}"),
        (
            "auth:\n  rate_limits:\n    forget:\n      window: 120000",
            "auth: {rate_limits: {forget: {window: 2m}}}",
        ),
        (
            "content: {collapse_storage_whitespace: no}",
            "content: {collapse_storage_whitespace: false}",
        ),
    ],
)
def test_a_value_of_the_first_release_is_rewritten(
    workspace: Workspace, then: str, now: str
) -> None:
    (warning,) = upgraded(workspace, f"{then}  # kept\n").warnings
    assert warning.endswith(f"rewritten as {now.rpartition(' ')[2].rstrip('}')}")
    assert load_config(workspace.root, {}).config == parse_config(parse_yaml_text(now), {}).config
    assert (workspace.root / "agent.yaml").read_text().endswith("  # kept\n")


@pytest.mark.parametrize(
    "text",
    [
        "auth:\n  rate_limits:  # ours\n    login: {window: 1m, max: 5}\n",
        "gossip:\n  limits:\n    repair_in: 1\n    repair_out: 1\n",
        "gossip:\n  eps_min: 0.1\ngossip:\n  kappa: 5\n",
    ],
)
def test_a_section_that_loses_its_last_key_still_loads(workspace: Workspace, text: str) -> None:
    assert upgraded(workspace, text).warnings
    assert load_config(workspace.root, {}).config == parse_config({}, {}).config


@pytest.mark.parametrize(
    ("then", "now"), [("0", False), ("1", True), ('"false"', False), ("", False)]
)
def test_a_loose_flag_is_rewritten(workspace: Workspace, then: str, now: bool) -> None:
    assert upgraded(workspace, f"gossip:\n  keep_users: {then}\n").config.gossip.keep_users is now


def test_a_number_that_may_mean_days_is_not_rewritten(workspace: Workspace) -> None:
    with pytest.raises(ConfigError, match=r"soft_deleted_ttl: expected a duration"):
        upgraded(workspace, "retention: {soft_deleted_ttl: 30}")


def test_old_forms_are_errors_after_the_first_start(workspace: Workspace) -> None:
    settings_marker(workspace).touch()
    with pytest.raises(ConfigError, match=r"gossip.views: unknown key"):
        upgraded(workspace, "gossip: {views: {}}")


def test_a_read_only_file_with_old_forms_is_refused_with_the_changes_to_make(
    workspace: Workspace, monkeypatch: pytest.MonkeyPatch
) -> None:
    make_read_only(monkeypatch, workspace.root / "agent.yaml")
    with pytest.raises(ConfigError, match=r"read-only; remove gossip.views .*idle: write it as 1d"):
        upgraded(workspace, "gossip: {views: {}}\neviction: {idle: 86400000}")
