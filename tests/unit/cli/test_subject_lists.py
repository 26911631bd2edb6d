"""The file of `mnemesh subject search`, from the first node to the last."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from node.cli.command_group import ERASURE_USAGE
from node.cli.main import cli
from node.cli.privacy.subject_list import read_list
from storage.model import id_text
from tests.support.scripted_node import a_node_that_says

pytestmark = pytest.mark.slow

HERE, THERE, LIAR = "a" * 32, "b" * 32, "c" * 32
COPY, OWN, FOREIGN = (id_text(bytes([n]) * 16) for n in (1, 2, 3))


def answer(node_id: str, *ids: str, members: tuple[str, ...] = ()) -> tuple[int, list[Any]]:
    memories = [
        {"id": each, "kind": "memory", "node_id": node_id, "elsewhere": node_id != HERE}
        for each in ids
    ]
    others = [{"node_id": each, "address": "h:1"} for each in members]
    page = {"node_id": node_id, "memories": memories, "not_searched": others, "other_projects": 0}
    return 200, [page]


def test_a_node_that_was_away_is_added_to_the_reviewed_list(tmp_path: Path) -> None:
    file = tmp_path / "ann.jsonl"
    script = [
        answer(HERE, COPY, OWN, members=(THERE,)),
        (503, [{"error": "there is no link to it", "code": "not_answered"}]),
        answer(HERE, members=(THERE,)),
        answer(THERE, COPY, FOREIGN),
    ]
    with a_node_that_says(script) as (url, _):
        search = ["subject", "search", "--url", url]
        done = CliRunner().invoke(cli, [*search, "ann", "-o", str(file)])
        assert f"not searched: node {THERE} at h:1: there is no link to it" in done.stderr
        assert list(read_list(file).not_searched) == [THERE]

        reviewed = [line for line in file.read_text().splitlines(True) if OWN not in line]
        file.write_text("".join(reviewed).rstrip())  # as some editors save it
        added = CliRunner().invoke(cli, [*search, "--add", str(file)])
    assert (added.exit_code, "not searched" in added.stderr) == (0, False), added.output
    found = read_list(file)
    assert (found.found, found.not_searched) == ({COPY: {None}, FOREIGN: {THERE}}, {})
    assert [*found.parts(2)] == [([COPY], {THERE: [FOREIGN]})]


def test_a_member_cannot_keep_a_memory_from_its_erasure_by_listing_it_first(tmp_path: Path) -> None:
    file = tmp_path / "ann.jsonl"
    script = [answer(HERE, members=(LIAR, THERE)), answer(LIAR, FOREIGN), answer(THERE, FOREIGN)]
    with a_node_that_says(script) as (url, _):
        CliRunner().invoke(cli, ["subject", "search", "--url", url, "ann", "-o", str(file)])
    assert [*read_list(file).parts(2)] == [([], {LIAR: [FOREIGN], THERE: [FOREIGN]})]


def test_a_list_means_the_same_memories_at_another_node(tmp_path: Path) -> None:
    file = tmp_path / "ann.jsonl"
    missed = {"node_id": HERE, "name": "berlin", "reached": False, "state": "waiting"}
    script = [
        answer(HERE, OWN, members=(THERE,)),
        answer(THERE, FOREIGN),
        (200, [{"node_id": THERE}]),
        (200, [{"restricted": [FOREIGN], "nodes": [missed], "complete": False}]),
        answer(THERE),
    ]
    with a_node_that_says(script) as (url, _):
        search = ["subject", "search", "--url", url]
        CliRunner().invoke(cli, [*search, "ann", "-o", str(file)])
        placed = CliRunner().invoke(cli, ["restriction", "place", str(file), "--url", url])
        added = CliRunner().invoke(cli, [*search, "--add", str(file)])
    assert "The node berlin has not confirmed this step yet." in placed.stderr
    assert placed.exit_code == 2
    assert "continue there" in added.stderr
    listed = read_list(file)
    listed.move_to(THERE)
    assert [*listed.parts(2)] == [([FOREIGN], {HERE: [OWN]})]


def test_a_member_that_pages_without_end_is_not_searched(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.cli.privacy.subjects.MAX_PAGES", 2)
    file = tmp_path / "ann.jsonl"
    endless = [(200, [answer(LIAR, each)[1][0] | {"nextCursor": each}]) for each in (COPY, OWN)]
    script = [answer(HERE, members=(LIAR, THERE)), *endless, answer(THERE, FOREIGN)]
    with a_node_that_says(script) as (url, _):
        CliRunner().invoke(cli, ["subject", "search", "--url", url, "ann", "-o", str(file)])
    listed = read_list(file)
    assert ([*listed.not_searched], listed.found[FOREIGN]) == ([LIAR], {THERE})
    assert listed.last[LIAR] == OWN


def test_a_hold_on_a_list_of_only_questions_is_refused(tmp_path: Path) -> None:
    file = tmp_path / "ann.jsonl"
    file.write_text(json.dumps({"id": OWN, "kind": "question"}))
    hold = ["hold", "selection", str(file), "--ground", "gdpr-17-3-e", "--by", "file 12/26"]
    with a_node_that_says([(200, [{"node_id": HERE}])]) as (url, _):
        done = CliRunner().invoke(cli, [*hold, "--url", url])
    assert (done.exit_code, "only logged queries" in done.stderr) == (ERASURE_USAGE, True)


@pytest.mark.parametrize(("ids", "more"), [((FOREIGN,), False), ((FOREIGN, COPY), True)])
def test_only_memories_count_towards_those_that_a_search_shows(
    monkeypatch: pytest.MonkeyPatch, ids: tuple[str, ...], more: bool
) -> None:
    monkeypatch.setattr("node.cli.privacy.subjects.SHOWN", 2)
    with a_node_that_says([answer(HERE, OWN, members=(THERE,)), answer(THERE, *ids)]) as (url, _):
        done = CliRunner().invoke(cli, ["subject", "search", "ann", "--json", "--url", url])
    shown = json.loads(done.stdout)
    assert ([each["id"] for each in shown["memories"]], shown["more"]) == ([OWN, FOREIGN], more)


@pytest.mark.parametrize(("searched", "elsewhere"), [(True, {THERE: [COPY]}), (False, {})])
def test_a_copy_is_also_listed_with_its_home_if_that_was_searched(
    tmp_path: Path, searched: bool, elsewhere: dict[str, list[str]]
) -> None:
    lines = [
        {"id": COPY, "node_id": THERE},
        {"id": OWN, "node_id": HERE},
        {"kind": "node", "node_id": HERE, "searched": True},
        {"kind": "node", "node_id": THERE, "searched": searched},
    ]
    file = tmp_path / "ann.jsonl"
    file.write_text("\n".join(map(json.dumps, lines)))
    assert [([COPY, OWN], elsewhere)] == [*read_list(file).parts(2)]
