"""`mnemesh watch` while the node restarts."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

from node.cli import watch
from node.cli.main import cli
from tests.support.scripted_node import Script, a_node_that_says

pytestmark = pytest.mark.slow


def delivery(seq: int) -> dict[str, object]:
    return {"seq": seq, "memory": {"agent_id": "bob", "agent": "bob"} | {"content": f"time {seq}"}}


def test_a_watch_goes_on_behind_what_it_showed_while_the_node_starts_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(watch, "PAUSE_S", 0.0)
    script: Script = [
        (200, [{"watching": True, "after": 0}, delivery(1)]),
        (503, [{"error": "starting"}]),
        (200, [{"watching": True, "after": 1}, delivery(2)]),
    ]
    with a_node_that_says(script) as (url, asked):
        done = CliRunner().invoke(cli, ["watch", "--after", "0", "--count", "2", "--url", url])
    assert (done.exit_code, done.stdout) == (0, "1  bob  time 1\n2  bob  time 2\n")
    assert done.stderr == "the node is not reachable; waiting for it\n"
    assert [path.partition("after=")[2] for path in asked] == ["0", "1", "1"]


def test_a_notice_is_printed_and_resumed_like_a_delivery(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watch, "PAUSE_S", 0.0)
    script: Script = [
        (200, [{"watching": True, "after": 0}, {"seq": 1, "removed": "an-id"}]),
        (200, [{"watching": True, "after": 1}, delivery(2)]),
    ]
    with a_node_that_says(script) as (url, asked):
        done = CliRunner().invoke(cli, ["watch", "--removals", "--count", "2", "--url", url])
    assert (done.exit_code, done.stdout) == (0, "1  removed  an-id\n2  bob  time 2\n")
    assert "after=1" in asked[1]
    assert all("removals=true" in path for path in asked)


def test_a_watch_whose_output_was_blocked_asks_again_for_what_has_waited(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    clock = Mock(monotonic=Mock(return_value=0.0))
    waits_s = iter([0.0, 0.6, 0.6, 0.0])

    def wait_for_room(wanted: int, timeout_ms: int | None) -> int:
        if timeout_ms is None:
            clock.monotonic.return_value += next(waits_s)
        return 0

    monkeypatch.setattr(watch, "time", clock)
    monkeypatch.setattr(watch, "_poll_output", wait_for_room)
    script: Script = [
        (200, [{"watching": True, "after": 0}, *map(delivery, (1, 2, 3, 4))]),
        (200, [{"watching": True, "after": 2}, delivery(4)]),
    ]
    with a_node_that_says(script) as (url, asked):
        done = CliRunner().invoke(cli, ["watch", "--after", "0", "--count", "3", "--url", url])
    assert [line.split()[0] for line in done.stdout.splitlines()] == ["1", "2", "4"]
    assert [path.partition("after=")[2] for path in asked] == ["0", "2"]
    clock.sleep.assert_not_called()


def test_ctrl_c_before_a_reconnection_is_no_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watch, "time", Mock(sleep=Mock(side_effect=KeyboardInterrupt)))
    with a_node_that_says([(200, [{"watching": True, "after": 0}])]) as (url, _):
        done = CliRunner().invoke(cli, ["watch", "--url", url])
    assert (done.exit_code, done.stderr) == (0, "")


def test_a_watch_ends_when_nobody_reads_it_any_more(monkeypatch: pytest.MonkeyPatch) -> None:
    script: Script = [(200, [{"watching": True, "after": 0}, {}])]
    reading, writing = os.pipe()
    os.close(reading)
    with a_node_that_says(script) as (url, asked), os.fdopen(writing, "w") as unread:
        monkeypatch.setattr(watch.sys, "stdout", unread)
        assert watch.watch.main(["--url", url], standalone_mode=False) is None
    assert len(asked) == 1


def test_a_watch_without_a_node_fails_like_every_command() -> None:
    done = CliRunner().invoke(cli, ["watch", "--url", "http://127.0.0.1:1"])
    assert done.exit_code == 2
    assert done.stderr.startswith("Error: no node is responding at http://127.0.0.1:1; start one")


@pytest.mark.skipif(not Path("/dev/full").exists(), reason="needs a disk that is always full")
@pytest.mark.parametrize("unbuffered", ["", "1"])
def test_a_full_disk_is_one_line_of_error(unbuffered: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTHONUNBUFFERED", unbuffered)
    with Path("/dev/full").open("w") as full:
        done = subprocess.run(
            [sys.executable, "-m", "node.cli.main", "--help"],
            stdout=full,
            stderr=subprocess.PIPE,
            text=True,
            check=False,
            timeout=60,
        )
    assert (done.returncode, done.stderr) == (1, "Error: cannot write: No space left on device\n")


def test_a_watch_that_is_refused_at_first_ends() -> None:
    with a_node_that_says([(503, [{"error": "starting"}])]) as (url, _):
        done = CliRunner().invoke(cli, ["watch", "--url", url])
    assert (done.exit_code, done.stderr) == (1, "Error: starting\n")
