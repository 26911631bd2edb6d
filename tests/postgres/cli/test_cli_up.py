"""The whole program as a user runs it: init, up, a few commands, stop."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from itertools import islice
from pathlib import Path

import pytest
import trio

from ops.mesh.nodes import ROOT, free_port
from tests.support.mesh import until
from tests.support.node_process import LIMIT_S, started, workspace
from tests.support.warm_program import WarmNode

__all__ = ["workspace"]

pytestmark = pytest.mark.slow

EARLY_HANGUP = """
import os, signal, sys

def hang_up(event, args):
    if event == "import" and args[0] == "click":
        os.kill(os.getpid(), signal.SIGHUP)

sys.addaudithook(hang_up)
"""


def command(*args: str) -> subprocess.CompletedProcess[str]:
    environment = {name: value for name, value in os.environ.items() if "MNEMESH" not in name}
    return subprocess.run(
        [sys.executable, "-m", "node.cli", *args],
        cwd=ROOT,
        env=environment,
        capture_output=True,
        text=True,
        timeout=LIMIT_S,
        check=False,
    )


def quick(workspace: str, *args: str) -> subprocess.CompletedProcess[str]:
    """A command that need not import anything."""
    return WarmNode("", Path(workspace), Path(), 0, {}).command(*args, "--path", workspace)


@pytest.fixture
def running(workspace: str) -> Iterator[subprocess.Popen[str]]:
    """A node that is ready."""
    with started(workspace) as process:
        yield process


def test_a_node_is_used_and_stopped(workspace: str, running: subprocess.Popen[str]) -> None:
    stored = quick(workspace, "remember", "Alice likes green tea", "--json")
    found = command("recall", "what does Alice like?", "--path", workspace, "--json")
    assert stored.returncode == 0, stored.stderr
    hits = json.loads(found.stdout)["results"]
    assert [hit["id"] for hit in hits] == [json.loads(stored.stdout)["id"]]

    (Path(workspace) / "agent.yaml").write_text("colour: red")
    running.send_signal(signal.SIGHUP)
    assert running.stdout is not None
    (line,) = islice((each for each in running.stdout if "rejected" in each), 1)
    assert json.loads(line)["data"]["problem"] == ["colour: unknown key (line 1)"]

    running.send_signal(signal.SIGTERM)
    assert running.wait(LIMIT_S) == 0
    assert not (Path(workspace) / ".daemon" / "http").exists()
    gone = quick(workspace, "recall", "x")
    assert (gone.returncode, gone.stdout) == (2, "")


def test_a_hangup_during_the_first_imports_is_a_reload(workspace: str, tmp_path: Path) -> None:
    (tmp_path / "sitecustomize.py").write_text(EARLY_HANGUP)
    logs = Path(workspace) / ".daemon" / "logs"

    async def reloaded() -> bool:
        return any("agent.yaml was read again" in file.read_text() for file in logs.iterdir())

    with started(workspace, PYTHONPATH=str(tmp_path)):
        trio.run(until, reloaded, "the log has the reload")


def test_a_detached_node_is_ready_when_the_command_returns(workspace: str) -> None:
    begun = command("up", "--path", workspace, "--detach")
    try:
        assert (begun.returncode, begun.stderr) == (0, "")
        assert begun.stdout.splitlines()[-1].startswith("ready: ")
        assert quick(workspace, "status").returncode == 0
        examined = quick(workspace, "doctor")
        assert (examined.returncode, "fault" in examined.stdout) == (0, False), examined.stdout
    finally:
        ended = command("down", "--path", workspace)
    assert (ended.returncode, ended.stdout[:8]) == (0, "stopped "), ended.stderr
    assert quick(workspace, "status").returncode == 2
    assert quick(workspace, "down").stdout == "no node is running\n"


def test_a_detached_node_that_cannot_start_says_why_and_where_its_log_is(workspace: str) -> None:
    (Path(workspace) / "agent.yaml").write_text("version: 1\ncolour: red")
    begun = command("up", "--path", workspace, "--detach")
    assert (begun.returncode, begun.stdout) == (1, "")
    assert begun.stderr.splitlines() == [
        "Error: agent.yaml: colour: unknown key (line 2)",
        f"the node did not start; its log is in {workspace}/.daemon/logs",
    ]


def test_status_waits_for_a_node_that_is_just_started(workspace: str) -> None:
    program = [sys.executable, "-m", "node.cli", "up", "--path", workspace]
    early = quick(workspace, "status", "--wait", "0.1")
    assert (early.returncode, "is not running" in early.stderr) == (2, True)
    with subprocess.Popen(
        program, cwd=ROOT, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
    ) as up:
        try:
            waited = quick(workspace, "status", "--wait")
            assert waited.returncode == 0, waited.stderr
        finally:
            up.terminate()
            up.communicate(timeout=LIMIT_S)


def test_init_says_that_an_existing_port_stays(workspace: str) -> None:
    again = quick(workspace, "init", "--port", "3999")
    assert again.returncode == 0
    assert "not changed: " in again.stderr
    assert "has port 0. To use 3999, set network.port" in again.stderr
    assert quick(workspace, "init", "--port", "0").stderr == ""


def test_a_wrong_port_of_the_database_is_one_line_with_the_address(workspace: str) -> None:
    port = free_port()
    dsn = f"postgresql://mnemesh:secret@127.0.0.1:{port}/mnemesh"
    with (Path(workspace) / "agent.yaml").open("a") as file:
        file.write(f"database: {{dsn: '{dsn}'}}\n")
    refused = quick(workspace, "up")
    assert (refused.returncode, refused.stdout) == (1, "")
    place = f"127.0.0.1:{port}"
    assert refused.stderr == (
        f"Error: the database cannot be used: no PostgreSQL server is listening at {place}\n"
    )
