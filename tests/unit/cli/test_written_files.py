"""Files that the command line writes and reads, and text that it shows."""

from __future__ import annotations

import io
import json
import os
import stat
import zipfile
from base64 import b64encode
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result

from node.cli.main import cli
from node.cli.output_file import resumed_file
from node.importing.sources import ImportFault, ImportItem, read_items
from ops.tooling.reference import commands
from tests.support.scripted_node import a_node_that_says

pytestmark = pytest.mark.slow

CONTROLS = "\x1b]0;owned\x07\x9b31m\x7f"
TIERS = b64encode(b'{"predicate": {"tiers": {}}}').decode()
WRITING: dict[str, tuple[tuple[str, ...], dict[str, Any]]] = {
    "agent move": (("ann", "--to", "1" * 32), {"name": "ann", "members": []}),
    "certificate": (("er_1",), {"payload": TIERS}),
    "erasure opening": (("er_1", "1" * 32), {"index": 0}),
    "export": ((), {"content": "x"}),
    "ledger export": ((), {"first": 1}),
    "project admit": (("team", "-"), {"invitation": {"mesh": "m", "addresses": []}}),
    "subject search": (
        ("ann",),
        {"node_id": "n", "memories": [], "not_searched": [], "other_projects": 0},
    ),
    "user export": (("ann",), {"content": "x", "kind": "cell"}),
    "token create": (
        ("--role", "officer", "--all", "--json"),
        {"id": "t", "token": "x", "expiresAt": "1"},
    ),
}
"""Verbs with `-o`, their other arguments, and what the node answers."""


@pytest.fixture
def workspace(tmp_path: Path) -> Path:
    assert run("init", "--path", str(tmp_path / "ws")).exit_code == 0
    return tmp_path / "ws"


def run(*args: str) -> Result:
    return CliRunner().invoke(cli, list(args))


def write_certificate(workspace: Path, place: Path, *options: str) -> Result:
    return run("node", "certificate", "--path", str(workspace), "-o", str(place), *options)


def test_a_written_file_is_the_users_own(workspace: Path, tmp_path: Path) -> None:
    place = tmp_path / "node.pem"
    done = write_certificate(workspace, place)
    assert (done.exit_code, stat.S_IMODE(place.stat().st_mode)) == (0, 0o600)
    assert place.read_text() == run("node", "certificate", "--path", str(workspace)).stdout


def test_an_existing_file_is_replaced_only_by_force(workspace: Path, tmp_path: Path) -> None:
    place = tmp_path / "node.pem"
    place.write_text("mine")
    refused = write_certificate(workspace, place)
    assert (refused.exit_code, place.read_text()) == (1, "mine")
    assert refused.stderr == f"Error: {place} exists; use --force to overwrite it\n"
    assert write_certificate(workspace, place, "--force").exit_code == 0
    assert place.read_text().startswith("-----BEGIN")
    assert sorted(file.name for file in tmp_path.iterdir()) == ["node.pem", "ws"]


def test_a_link_is_never_written_through(workspace: Path, tmp_path: Path) -> None:
    target, place = tmp_path / "target", tmp_path / "link"
    place.symlink_to(target)
    assert write_certificate(workspace, place).exit_code == 1
    assert write_certificate(workspace, place, "--force").exit_code == 0
    assert (target.exists(), place.is_symlink()) == (False, False)


def test_every_verb_that_writes_a_file_is_tried() -> None:
    aliases = {"erasure certificate"}  # of `certificate`
    known = {*WRITING, *aliases, "node certificate", "subject copy"}
    writing = {
        name
        for name, command in commands(cli).items()
        if any("-o" in option.opts for option in command.params)
    }
    assert writing == known


@pytest.mark.parametrize("verb", WRITING)
def test_no_verb_writes_through_a_link_or_for_others(verb: str, tmp_path: Path) -> None:
    arguments, answer = WRITING[verb]
    target, place = tmp_path / "target.json", tmp_path / "file.json"
    place.symlink_to(target)
    command = (*verb.split(), *arguments, "-o", str(place))
    with a_node_that_says([(200, [answer])] * 2) as (url, _):
        assert run(*command, "--url", url).exit_code != 0
        done = run(*command, "--url", url, "--force")
    assert done.exit_code == 0, done.output
    assert (target.exists(), stat.S_IMODE(place.lstat().st_mode)) == (False, 0o600)


def test_a_persons_copy_is_not_written_through_a_link_or_for_others(tmp_path: Path) -> None:
    listed, target, place = (tmp_path / name for name in ("ann.jsonl", "target", "ann.zip"))
    listed.write_text(json.dumps({"id": "1" * 32}))
    place.symlink_to(target)
    copy = io.BytesIO()
    with zipfile.ZipFile(copy, "w") as archive:
        archive.comment = b"1 texts"
    command = ("subject", "copy", str(listed), "-o", str(place))
    with a_node_that_says([(200, [{}]), (200, [{}]), (200, [copy.getvalue()])]) as (url, _):
        assert run(*command, "--url", url).exit_code != 0
        done = run(*command, "--url", url, "--force")
    assert done.exit_code == 0, done.output
    assert (target.exists(), stat.S_IMODE(place.lstat().st_mode)) == (False, 0o600)


def test_the_documents_of_an_erasure_are_not_written_through_a_linked_folder(
    tmp_path: Path,
) -> None:
    (tmp_path / "elsewhere").mkdir()
    (tmp_path / "proof").symlink_to(tmp_path / "elsewhere")
    with a_node_that_says([(200, [{}])]) as (url, _):
        done = run("certificate", "er_1", "-o", str(tmp_path / "proof"), "--url", url)
    assert (done.exit_code, "is a symbolic link" in done.stderr) == (1, True)
    assert list((tmp_path / "elsewhere").iterdir()) == []


def test_a_broken_export_leaves_no_file(tmp_path: Path) -> None:
    place = tmp_path / "all.jsonl"
    with a_node_that_says([(500, [{"error": "no"}])]) as (url, _):
        assert run("export", "-o", str(place), "--url", url).exit_code == 1
    assert list(tmp_path.iterdir()) == []


def test_an_interrupted_list_continues_behind_its_last_whole_line(tmp_path: Path) -> None:
    place = tmp_path / "ann.jsonl"

    def begin() -> None:
        with resumed_file(place, "ann", force=False) as lines:
            lines.add("one")
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        begin()
    (part,) = tmp_path.iterdir()
    part.write_text(part.read_text() + "tw")
    with resumed_file(place, "ann", force=False) as lines:
        assert (lines.count, lines.last) == (1, b"one\n")
        lines.add("two")
    assert place.read_text() == "one\ntwo\n"
    assert list(tmp_path.iterdir()) == [place]


def test_an_import_reads_nothing_outside_its_folder(tmp_path: Path) -> None:
    notes = tmp_path / "notes"
    notes.mkdir()
    (tmp_path / "key.txt").write_text("secret")
    (notes / "a.txt").write_text("mine")
    (notes / "inside.txt").symlink_to(notes / "a.txt")
    (notes / "outside.txt").symlink_to(tmp_path / "key.txt")
    (notes / "folder").symlink_to(tmp_path)
    items = list(read_items(notes, {}))
    texts = [each.body["content"] for each in items if isinstance(each, ImportItem)]
    assert texts == ["mine", "inside\n\nmine"]  # a file's name is its title
    assert [each for each in items if isinstance(each, ImportFault)] == [
        ImportFault("outside.txt", "is a link that leads out of the folder")
    ]


@pytest.mark.parametrize(
    ("command", "answer"),
    [
        (("export",), {"content": CONTROLS}),
        (("get", "0" * 32, "--json"), {"content": CONTROLS}),
        (("watch", "--count", "1", "--json"), {"seq": 1, "memory": {"content": CONTROLS}}),
    ],
)
def test_json_has_no_control_characters_and_the_same_value(
    command: tuple[str, ...], answer: dict[str, object]
) -> None:
    with a_node_that_says([(200, [answer])]) as (url, _):
        shown = run(*command, "--url", url).stdout.rstrip("\n")
    assert [sign for sign in shown if not sign.isprintable()] == []
    assert json.loads(shown) == answer


@pytest.mark.parametrize(
    ("command", "status", "answer"),
    [
        (("agent", "info", "x"), 200, {"name": CONTROLS}),
        (("project", "list"), 500, {"error": CONTROLS}),
        (("agent", "info", "x"), 404, {"error": f"agent not found: {CONTROLS}"}),
    ],
)
def test_text_for_people_has_no_control_characters(
    command: tuple[str, ...], status: int, answer: dict[str, object]
) -> None:
    with a_node_that_says([(status, [answer])]) as (url, _):
        done = run(*command, "--url", url)
    assert "owned" in done.output
    assert [sign for sign in done.output if not sign.isprintable() and sign != "\n"] == []


def test_force_replaces_no_device_or_pipe(tmp_path: Path) -> None:
    place = tmp_path / "pipe"
    os.mkfifo(place)
    with a_node_that_says([(200, [{"content": "x"}])]) as (url, _):
        done = run("export", "-o", str(place), "--force", "--url", url)
    assert (done.stderr, place.is_fifo()) == (f"Error: {place} is not a regular file\n", True)
