"""An import keeps the name of its progress file, so that it can be resumed after an upgrade."""

from __future__ import annotations

import hashlib
import json
from pathlib import Path

import pytest
from click.testing import CliRunner

from node.cli.importing.checkpoints import state_folder
from node.cli.main import cli
from tests.support.scripted_node import URL, answer_with

NO_EXTRAS = {"project": None, "type": None, "tags": []}


@pytest.fixture(autouse=True)
def scripted_node(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.chdir(tmp_path)
    # One answer has all that the import reads from any of its requests.
    answer = json.dumps({"projects": [], "results": [{"id": "1", "deduped": False}]})
    answer_with(monkeypatch, answer, answer, answer, answer)


def uses_key(arguments: str, key: list[object]) -> bool:
    """Whether the import deletes the progress file of this key when it is done."""
    name = hashlib.sha256(json.dumps(key).encode()).hexdigest()[:32]
    file = state_folder() / f"{name}.json"
    file.parent.mkdir(parents=True)
    file.touch()
    done = CliRunner().invoke(cli, f"import {arguments}", input="Ann likes tea.")
    assert done.exit_code == 0, done.output
    return not file.exists()


@pytest.mark.parametrize(
    ("options", "ending"),
    [
        ("", []),
        ("--date-order dmy --header-row 2 --restart --json", []),
        ("--user ann", ["ann"]),
        ("--user ann --from-user ''", ["ann"]),
        ("--share", [True]),
        ("--restore", ["restore"]),
        ("--restore --share --from-user bea --user ann", ["ann", "bea", True, "restore"]),
    ],
)
def test_optional_parts_are_appended_only_when_given(options: str, ending: list[object]) -> None:
    key = [URL, None, None, NO_EXTRAS, None, None, ["-"], *ending]
    assert uses_key(f"- --url {URL} {options}", key)


@pytest.mark.parametrize(
    ("option", "agents"), [("--agent", ["bob", None]), ("--as", [None, "bob"])]
)
def test_the_other_parts_have_fixed_places(option: str, agents: list[str | None]) -> None:
    notes = Path("notes")
    notes.mkdir()
    options = "--project team --type fact --tag b --tag a --format html --encoding utf-8"
    extras = {"project": "team", "type": "fact", "tags": ["b", "a"]}
    key = [URL, *agents, extras, "html", "utf-8", [str(notes.resolve()), "-"]]
    assert uses_key(f"notes - --url {URL} {option} bob {options}", key)
