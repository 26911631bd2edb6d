"""Requests of the command line: repeated ones, lines of answers, and texts that are no UTF-8."""

from __future__ import annotations

import json
import os
import time
from pathlib import Path

import pytest
from click.testing import CliRunner

from mnemesh.versions import VERSION
from node.cli import node_api, progress
from node.cli.command_group import Failure
from node.cli.main import cli
from node.cli.mcp_command import NodeLink
from node.cli.node_api import Node
from node.cli.progress import shown_progress
from node.cli.transport import TransportError
from node.mcp.stdio_server import NoNode
from tests.support.scripted_node import SILENCE, URL, a_node_that_says, answer_with

pytestmark = pytest.mark.slow

BREAKS = "a\u2028b\u2029c\x85d"
"""Characters at which Python's `splitlines` splits, too."""
RESULT = '{"jsonrpc": "2.0", "result": {}}'


@pytest.fixture(autouse=True)
def pauses(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """The pauses between attempts, which take no time."""
    taken: list[float] = []
    monkeypatch.setattr(node_api.time, "sleep", taken.append)
    return taken


def test_lines_of_an_import_are_sent_again_to_a_busy_node(
    pauses: list[float], capsys: pytest.CaptureFixture[str]
) -> None:
    busy = {"error": "the node is starting"}
    with a_node_that_says([(503, [busy]), (429, [busy]), (200, [{"lines": 1}])]) as (url, asked):
        assert Node(url, None).post_lines("/import", [{"content": "x"}]) == {"lines": 1}
    assert (len(asked), pauses) == (3, [1.0, 7.0])
    assert capsys.readouterr().err.splitlines() == [
        "the node is starting; retrying in 1 s",
        "the node is starting; retrying in 7 s",
    ]


def test_lines_of_an_import_are_sent_again_after_no_answer(
    monkeypatch: pytest.MonkeyPatch, pauses: list[float]
) -> None:
    monkeypatch.setattr(node_api, "TIMEOUT_S", 0.5)
    with a_node_that_says([(SILENCE, []), (200, [{"lines": 1}])]) as (url, _):
        assert Node(url, None).post_lines("/import", [{"content": "x"}]) == {"lines": 1}
    assert pauses == [1.0]


def test_a_node_that_stays_busy_is_given_up(
    monkeypatch: pytest.MonkeyPatch, pauses: list[float]
) -> None:
    monkeypatch.setattr(node_api, "RETRY_S", 5.0)
    with (
        a_node_that_says([(503, [{"error": "starting"}])] * 9) as (url, _),
        pytest.raises(Failure, match="starting"),
    ):
        Node(url, None).post_lines("/import", [{"content": "x"}])
    assert pauses == [1.0, 2.0, 4.0]


def test_an_export_has_one_line_for_each_memory(tmp_path: Path) -> None:
    rows = [{"content": BREAKS}, {"content": "é"}]
    file = tmp_path / "all.jsonl"
    with a_node_that_says([(200, list(rows))]) as (url, _):
        done = CliRunner().invoke(cli, ["export", "-o", str(file), "--url", url])
    assert done.stderr == f"2 memories in {file}\n"
    assert [json.loads(line) for line in file.read_text("utf-8").rstrip("\n").split("\n")] == rows


def test_a_watch_shows_a_memory_with_other_line_ends(tmp_path: Path) -> None:
    deliveries = [{"seq": n, "memory": {"agent_id": "bob", "content": BREAKS}} for n in (1, 2)]
    with a_node_that_says([(200, list(deliveries))]) as (url, _):
        done = CliRunner().invoke(cli, ["watch", "--count", "2", "--json", "--url", url])
    assert done.exit_code == 0, done.output
    assert [json.loads(line) for line in done.stdout.rstrip("\n").split("\n")] == deliveries


@pytest.mark.parametrize(
    "command", [("remember", "{}"), ("recall", "{}"), ("export", "--agent", "{}")]
)
def test_an_argument_that_is_no_utf8_is_not_taken_for_a_dead_node(command: tuple[str, ...]) -> None:
    text = os.fsdecode(b"caf\xe9")
    with a_node_that_says([(200, [{}])]) as (url, asked):
        done = CliRunner().invoke(cli, [each.format(text) for each in command] + ["--url", url])
    assert (done.exit_code, asked) == (1, [])
    assert done.stderr == "Error: an argument contains invalid UTF-8\n"


@pytest.mark.parametrize(
    ("option", "text"),
    [
        (("--token", "é"), "the token contains invalid characters"),
        (("--url", "http://[::1"), "http://[::1 is not a valid node URL: Invalid IPv6 URL"),
        (("--url", "ftp://h"), "ftp://h is not a valid node URL: the scheme must be http or https"),
    ],
)
def test_an_invalid_address_or_token_is_one_line(option: tuple[str, str], text: str) -> None:
    done = CliRunner().invoke(cli, ["status", "--url", "http://127.0.0.1:1", *option])
    assert (done.exit_code, done.stderr) == (1, f"Error: {text}\n")


def test_long_work_prints_a_line_now_and_then_on_a_pipe(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    clock = iter([0.0, 4.0, 10.0, 15.0, 25.0])
    monkeypatch.setattr(progress.time, "monotonic", lambda: next(clock))
    with shown_progress("importing", 5_000) as advance:
        for _ in range(4):
            advance(1_000)
    assert capsys.readouterr().err.splitlines() == [
        "importing: 2,000 of 5,000, 200/s",
        "importing: 4,000 of 5,000, 160/s",
    ]
    assert time.monotonic is progress.time.monotonic


def test_a_recall_marks_what_came_without_a_signature() -> None:
    hit = {"score": 0.5, "tier": "mesh", "source_id": None, "created_at": "2026-01-01T00:00:00Z"}
    hits = [
        hit | {"agent": None, "agent_id": "a", "content": f"{each}", "verified": each, "tags": []}
        for each in (True, False)
    ]
    answer = {"results": hits, "constraints": [], "meta": {"weak": False, "degraded": []}}
    with a_node_that_says([(200, [answer])]) as (url, _):
        done = CliRunner().invoke(cli, ["recall", "x", "--reach", "mesh", "--url", url])
    tiers = [line.split()[-2:] for line in done.stdout.splitlines() if " ago " in line]
    assert tiers == [["mesh", "True"], ["unsigned", "False"]]


@pytest.mark.parametrize("error", [TimeoutError, ConnectionResetError])
def test_an_mcp_call_that_may_have_run_is_not_sent_again(
    monkeypatch: pytest.MonkeyPatch, error: type[OSError]
) -> None:
    sent = answer_with(monkeypatch, RESULT, TransportError(error()), RESULT)
    link = NodeLink(None, URL, None, None)
    link.ask({"id": 1})
    with pytest.raises(NoNode):
        link.ask({"id": 2})
    assert [json.loads(each.body)["id"] for each in sent] == [1, 2]


@pytest.mark.parametrize("error", [ConnectionRefusedError, TimeoutError])
def test_an_mcp_call_that_got_no_connection_is_sent_again(
    monkeypatch: pytest.MonkeyPatch, error: type[OSError]
) -> None:
    answer_with(monkeypatch, RESULT, TransportError(error(), was_sent=False), RESULT)
    link = NodeLink(None, URL, None, None)
    assert [link.ask({"id": 1}), link.ask({"id": 2})] == [json.loads(RESULT)] * 2


@pytest.mark.parametrize(
    ("command", "text"),
    [
        ("reload", "the server at 127.0.0.1 is not a mnemesh node"),
        ("watch", f"{URL} sent a line that is not JSON"),
    ],
)
def test_an_answer_that_is_not_json_is_one_line(
    monkeypatch: pytest.MonkeyPatch, command: str, text: str
) -> None:
    answer_with(monkeypatch, "<html>")
    done = CliRunner().invoke(cli, [command, "--url", URL])
    assert (done.exit_code, done.stderr) == (1, f"Error: {text}\n")


def test_a_damaged_line_of_a_move_file_is_named(tmp_path: Path) -> None:
    file = tmp_path / "ann.move"
    file.write_text('{"key": "00", "name": "ann", "home": "00"}\n{"id\n{"memories":1}\n')
    done = CliRunner().invoke(cli, ["agent", "adopt", str(file), "--url", URL])
    text = f"Error: {file}:2: invalid JSON, so the agent was not adopted; copy it again\n"
    assert (done.exit_code, done.stderr) == (1, text)


def test_status_prints_labelled_readable_values(monkeypatch: pytest.MonkeyPatch) -> None:
    state = {
        "problems": [],
        "warnings": [],
        "name": "desk",
        "version": VERSION,
        "role": "active",
        "node_id": "ab" * 16,
        "mesh_id": "cd" * 16,
        "ready": True,
        "startedAt": "2020-08-01T14:00:00.250+02:00",
        "model": "bundled",
        "agents": ["ann", "bob"],
        "projects": [],
        "resident": 12_345,
        "ceiling": 1_000_000,
        "cold": True,
        "disk": {"free_bytes": 1_500_000_000, "total_bytes": 20_000_000_000},
        "hot": {
            "degraded": None,
            "started_from": "snapshot",
            "snapshot_refused": None,
            "snapshot_at": None,
            "snapshot_bytes": None,
            "index": "exact",
            "index_reason": None,
            "measured_recall": None,
            "graph_searches": 0,
        },
        "mesh": {
            "listening": ["0.0.0.0:3851"],
            "members": 3,
            "alive": 2,
            "linked": 1,
            "quarantined": False,
            "profile_entries": 4,
            "tau_ppm": 300_000,
            "backlog": 0,
            "unanswered_copies": 0,
            "relay_cache_bytes": 0,
            "keeps_all": [],
            "only_here": 0,
            "in_step": True,
        },
    }
    away = {"node_id": "ef" * 16, "name": "laptop", "status": "dead", "last_contact": None}
    members = {"members": [away | {"address": "10.0.0.2:3851", "backlog": 1_200, "model": "other"}]}
    answer_with(monkeypatch, json.dumps(state), json.dumps(members))
    lines = CliRunner().invoke(cli, ["status", "--url", URL]).stdout.splitlines()[2:]
    shown = {label: value.strip() for label, value in (line.split("  ", 1) for line in lines)}
    assert shown["Started"].startswith("2020-08-01 12:00:00 UTC (")
    assert shown["Memories"].startswith("12,345 resident in RAM (limit 1,000,000); older")
    assert shown["Disk"] == "1.5 GB free of 20.0 GB"
    assert shown["Peers"] == "2 of 3 alive, 1 connected"
    assert shown[""] == "laptop (efefefef): dead, never reached, backlog 1,200, model other"
    assert shown["Interests"] == "4 published, similarity threshold 0.30"
    assert (shown["Agents"], shown["Projects"]) == ("ann, bob", "none")


@pytest.mark.parametrize(
    ("version", "fix"),
    [("0.9.0", "upgrade and restart the node"), ("99.0.0", "upgrade this installation")],
)
def test_status_says_what_to_upgrade_for_a_node_of_another_version(
    monkeypatch: pytest.MonkeyPatch, version: str, fix: str
) -> None:
    answer_with(monkeypatch, json.dumps({"version": version, "problems": []}))
    done = CliRunner().invoke(cli, ["status", "--url", URL])
    code, text, todo = done.stdout.strip().splitlines()
    assert (done.exit_code, code, todo) == (3, "other_version", f"  fix: {fix}")
    assert version in text


@pytest.mark.parametrize("url", ["HTTP://h:1", "h:1/"])
def test_the_scheme_of_a_url_has_any_case_or_is_left_out(url: str) -> None:
    assert node_api.open_node(None, url, None).url == "http://h:1"


def test_a_failed_step_of_retention_is_an_error() -> None:
    with a_node_that_says([(200, [{"failedSteps": ["history"]}])]) as (url, _):
        done = CliRunner().invoke(cli, ["retention", "run", "--url", url])
    assert (done.exit_code, done.stderr) == (
        1,
        "Error: steps failed: history; see the node's log\n",
    )


def test_a_run_of_retention_says_what_is_still_due() -> None:
    left = {"retention": [{"due": 440, "held": 5}, {"due": None, "held": None}]}
    answers = [(200, [{"failedSteps": []}]), (200, [left])]
    with a_node_that_says(answers) as (url, _):
        done = CliRunner().invoke(cli, ["retention", "run", "--url", url])
    assert (done.exit_code, done.stderr.split(";")[0]) == (0, "435 rows are still due")


@pytest.mark.parametrize(
    ("command", "text"),
    [
        (("remember", "x", "--importance", "nan"), "nan is not a number"),
        (("agent", "report", "caf\udce9"), "invalid UTF-8"),
        (("restore", "--finish", "--json"), "there is no manifest to print"),
    ],
)
def test_an_unusable_argument_is_named(command: tuple[str, ...], text: str, tmp_path: Path) -> None:
    env = {"MNEMESH_URL": "http://127.0.0.1:1", "HOME": str(tmp_path)}
    done = CliRunner(env=env).invoke(cli, command)
    assert (done.exit_code, done.stderr[-len(text) - 1 :]) == (1, f"{text}\n")
