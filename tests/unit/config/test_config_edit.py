"""Keys are set in agent.yaml without disturbing the rest."""

from __future__ import annotations

import json
import os
from pathlib import Path

import pytest
import yaml

from node.config.edit import edit_file, edited
from node.config.load import ConfigError, load_config
from node.config.yaml_file import YamlProblem, parse_yaml_map
from storage.errors import Conflict

VALUES = {"listen": "[::]:3851", "name": 'Zoë\'s "laptop": #1'}


def with_keys(path, section, values):
    return edited(path, {f"{section}.{key}": value for key, value in values.items()})


@pytest.mark.parametrize(
    "text",
    [
        "# kept",
        '{"version": 1}  # kept',
        "{gossip: null}  # kept",
        "gossip: null  # kept",
        "# kept\nversion: 1\n# gossip:\n#   listen: x\n",
        "gossip:  # kept\n    kappa: 5\nversion: 1\n",
        "gossip: {kappa: 5}  # kept\n",
        "gossip: {}  # kept\n",
        "gossip:\n# kept\nversion: 1\n",
        "gossip:\n  listen: null  # kept\n  name:\n  kappa: 5\n",
    ],
)
def test_keys_are_set_and_comments_stay(tmp_path: Path, text: str) -> None:
    (tmp_path / "agent.yaml").write_text(text)
    changed = with_keys(tmp_path / "agent.yaml", "gossip", VALUES).decode()
    before = yaml.safe_load(text) or {}
    assert yaml.safe_load(changed) == before | {"gossip": (before.get("gossip") or {}) | VALUES}
    assert "# kept" in changed


def test_a_new_key_leaves_a_comment_with_the_key_that_it_describes(tmp_path: Path) -> None:
    described = "  # How many copies are kept.\n  keep_all: 5\n"
    (tmp_path / "agent.yaml").write_text(f"gossip:  # the mesh\n{described}")
    changed = with_keys(tmp_path / "agent.yaml", "gossip", {"listen": "a:1"}).decode()
    assert changed == f'gossip:  # the mesh\n  listen: "a:1"\n{described}'


def test_a_layout_that_cannot_be_extended_is_left_to_the_user(tmp_path: Path) -> None:
    (tmp_path / "agent.yaml").write_text("version: 1\n...\n")
    with pytest.raises(Conflict, match=r"set gossip\.listen and gossip\.name"):
        with_keys(tmp_path / "agent.yaml", "gossip", VALUES)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("a:\n  b: 1  # old\n  # about c\n  c: 2\n", "a:\n  # b: 1  # old\n  # about c\n  c: 2\n"),
        (
            "a:\n  b:\n    - x: 1\n\n# about c\nc: 2\n",
            "a: {}\n  # b:\n  #   - x: 1\n\n# about c\nc: 2\n",
        ),
        ("a:\n  b: |\n    text\n  c: 2\n", "a:\n  # b: |\n  #   text\n  c: 2\n"),
        ("a:\n  b:\n  c: 2\n", "a:\n  # b:\n  c: 2\n"),
        ("a: {b: [1, 2], c: 2}\n", "a: {c: 2}\n"),
        ("a: {b: 1}\n", "a: {}\n"),
    ],
)
def test_a_key_is_removed_and_comments_stay(tmp_path: Path, text: str, expected: str) -> None:
    (tmp_path / "agent.yaml").write_text(text)
    assert edited(tmp_path / "agent.yaml", {}, ["a.b"]).decode() == expected


def test_a_linked_file_is_changed_at_its_target(tmp_path: Path) -> None:
    target = tmp_path / "shared.yaml"
    target.write_text("version: 1\n")
    (tmp_path / "agent.yaml").symlink_to(target)
    edit_file(tmp_path / "agent.yaml", {"gossip.limits.relayed_links": 0})
    assert (tmp_path / "agent.yaml").is_symlink()
    assert target.read_text() == "version: 1\n\ngossip:\n  limits:\n    relayed_links: 0\n"


def test_a_file_keeps_its_mode_and_line_ends(tmp_path: Path) -> None:
    file = tmp_path / "agent.yaml"
    file.write_bytes(b"version: 1\r\n")
    file.chmod(0o640)
    edit_file(file, {"gossip.kappa": 5})
    assert file.read_bytes() == b"version: 1\r\n\r\ngossip:\r\n  kappa: 5\r\n"
    assert file.stat().st_mode & 0o777 == 0o640


def test_a_file_of_a_foreign_group_is_edited_and_closed_to_the_own(tmp_path: Path, monkeypatch):
    file = tmp_path / "agent.yaml"
    file.write_text("version: 1\n")
    file.chmod(0o660)
    monkeypatch.setattr(os, "geteuid", lambda: 4_711)
    monkeypatch.setattr(os, "getegid", lambda: 4_711)
    monkeypatch.setattr(os, "getgroups", list)
    edit_file(file, {"gossip.kappa": 5})
    assert "kappa: 5" in file.read_text()
    assert file.stat().st_mode & 0o777 == 0o600


def test_a_file_that_nobody_may_write_stays_also_for_root(tmp_path: Path) -> None:
    file = tmp_path / "agent.yaml"
    file.write_text("version: 1\n")
    file.chmod(0o444)
    with pytest.raises(Conflict, match="it is read-only"):
        edit_file(file, {"gossip.kappa": 5})
    assert file.read_text() == "version: 1\n"


def test_a_file_in_json_stays_json(tmp_path: Path) -> None:
    file = tmp_path / "agent.yaml"
    file.write_text('{"version": 1, "gossip": {"kappa": 5}}')
    edit_file(file, {"gossip.keep_users": False, "erasure.backup_window": None})
    assert json.loads(file.read_text()) == {
        "version": 1,
        "gossip": {"kappa": 5, "keep_users": False},
        "erasure": {"backup_window": None},
    }


def test_an_appended_key_replaces_a_null() -> None:
    text = b"erasure:\n  backup_window: null\nerasure: {backup_window: 30d}"
    assert parse_yaml_map(text) == {"erasure": {"backup_window": "30d"}}


def test_a_section_that_a_script_appended_adds_to_the_first(tmp_path: Path) -> None:
    file = tmp_path / "agent.yaml"
    file.write_text("gossip:\n  keep_all: 5\nversion: 1\ngossip: {listen: 'a:1'}\n")
    changed = parse_yaml_map(with_keys(file, "gossip", VALUES))
    assert changed == {"gossip": {"keep_all": 5, **VALUES}, "version": 1}
    with pytest.raises(YamlProblem, match="line 2, column 10: key kappa appears twice"):
        parse_yaml_map(b"gossip: {kappa: 5}\ngossip: {kappa: 6}")


@pytest.mark.parametrize(
    ("text", "named"),
    [
        ("network:\n\tport: 1", "line 3, column 1: remove the tab"),
        ("network:\n  port:\t1", "line 3, column 8: remove the tab"),
        ("network:\n  port:\xa01", "line 3, column 8: remove the no-break space"),
        ("network:\n\xa0\xa0port: 1", "line 3, column 1: remove the no-break space"),
        ("auth:\n  mode: local\u200b", "line 3, column 14: remove the zero width space"),
        ("version:\u30001", "line 2, column 9: remove the ideographic space"),
    ],
)
def test_a_character_that_looks_like_a_space_is_named(tmp_path, text: str, named: str) -> None:
    (tmp_path / "agent.yaml").touch(0o600)
    (tmp_path / "agent.yaml").write_text(f"# a\tharmless\xa0comment\n{text}\n", encoding="utf-8")
    with pytest.raises(ConfigError, match=named):
        load_config(tmp_path, {})
