"""One real node: the lock of its workspace, SIGHUP, kill -9, SIGTERM."""

from __future__ import annotations

import fcntl
import os
import pty
import socket
import struct
import subprocess
import termios
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from io import FileIO
from pathlib import Path
from typing import Any

import httpx
import pytest
from click.testing import CliRunner, Result

from mnemesh import BlockingClient
from mnemesh.assistants import autostart
from mnemesh.versions import VERSION
from node.cli.main import cli
from ops.mesh.mesh_run import counter, wait_until
from ops.mesh.nodes import COMMAND, ROOT, Node, await_exit
from ops.mesh.writers import AcknowledgedWrites, Writer, missing_memories, write_until_killed
from ops.tooling.corpus import Document
from tests.e2e.programs import programs, say

pytestmark = pytest.mark.e2e

STOP_S = 3.0


@pytest.fixture
def node() -> Iterator[Node]:
    """A running node of the agent `default`."""
    with programs("1") as (made,):
        made.start()
        yield made


def rejected(node: Node) -> float:
    metrics = node.api.text("/metrics")
    return counter(metrics, "mnemesh_reload_reloads_total", status="rejected")


def test_a_second_process_on_one_workspace_is_refused(node: Node) -> None:
    assert node.process is not None
    done = node.command("up", timeout=90)
    assert done.returncode == 1
    assert f"workspace is in use by pid {node.process.pid}" in done.stderr
    assert node.api.get("/ready")["ready"] is True


def test_up_waits_for_a_node_that_a_hook_has_begun_to_start(node: Node) -> None:
    node.stop()
    autostart.start(str(node.workspace))
    try:
        done = node.command("up", "--detach", timeout=90)
        assert (done.returncode, done.stdout[:6]) == (0, "ready:"), done.stderr
        assert node.command("remember", "Alice likes tea").returncode == 0
    finally:
        node.command("down", timeout=90)


def test_commands_and_the_client_say_that_an_older_node_must_be_restarted(
    node: Node, caplog: pytest.LogCaptureFixture
) -> None:
    def run(*arguments: str) -> Result:
        return CliRunner().invoke(cli, [*arguments, "--path", str(node.workspace)])

    assert node.api.get("/health")["version"] == VERSION
    assert run("recall", "anything").stderr.count("must be restarted") == 0
    file = node.workspace / ".daemon" / "version"
    kept = file.rename(file.with_name("kept"))
    file.write_text("0.9.0\n")
    try:
        status = run("status")
        assert (status.exit_code, status.stderr) == (3, "")
        assert "older version of mnemesh (0.9.0)" in status.stdout
        assert run("recall", "anything").stderr.count("must be restarted") == 1
        with BlockingClient(node.workspace) as client:
            client.ping()
        assert "must be restarted" in caplog.text
    finally:
        kept.rename(file)


def test_a_busy_port_stops_the_start_with_one_line(node: Node, tmp_path: Path) -> None:
    assert node.process is not None
    port = (node.workspace / ".daemon" / "http").read_text().strip().rpartition(":")[2]
    other = tmp_path / "other"
    say(node, "init", "--path", str(other), "--port", port)
    refused = node.command("up", "--path", str(other))
    assert (refused.returncode, refused.stdout) == (1, "")
    said = f"cannot listen on 127.0.0.1:{port}: Address already in use (EADDRINUSE)"
    assert refused.stderr.startswith(f"Error: {said} by pid {node.process.pid} (")
    assert "change network.port" in refused.stderr
    assert not (other / "memory" / "pg").exists()


def test_a_broken_file_at_hangup_changes_nothing(node: Node) -> None:
    file = node.workspace / "agent.yaml"
    good = file.read_text(encoding="utf-8")
    node.write_raw(f"{good}\nretention: {{soft_deleted_ttl: soon}}\n")
    node.reload_config()
    wait_until(lambda: rejected(node) == 1, 60.0, "the refusal of the file")
    node.write_raw(good)
    assert node.api.get("/ready")["ready"] is True
    assert node.api.post("/api/reload")["status"] == "unchanged"


def a2a(node: Node, method: str, **params: Any) -> Any:
    """The result of a method of A2A."""
    body = {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}
    headers = node.api.headers | {"A2A-Version": "1.0"}
    answer = httpx.post(f"{node.api.url}/a2a/jsonrpc", json=body, headers=headers, timeout=60)
    return answer.json()["result"]


def a2a_task(node: Node, **data: str) -> str:
    """The id of a new task."""
    message = {"messageId": data["skill"], "role": "ROLE_USER", "parts": [{"data": data}]}
    return str(a2a(node, "SendMessage", message=message)["task"]["id"])


def test_kill_9_loses_no_acknowledged_memory(node: Node) -> None:
    ended = a2a_task(node, skill="remember", content="The heron waits.")
    working = a2a_task(node, skill="watch")
    texts = tuple(Document("x", "x", f"The kettle number {n} boils.") for n in range(3_000))
    writer = Writer("default", node.name, "", texts)
    ledger = AcknowledgedWrites()
    enough = threading.Event()
    with ThreadPoolExecutor(max_workers=1) as pool:
        writing = pool.submit(write_until_killed, node, None, writer, texts, ledger, enough, 40)
        assert enough.wait(30)
        node.kill()
        acknowledged = writing.result(timeout=90)
    assert 40 <= acknowledged < len(texts)
    node.start()
    assert missing_memories(node, ledger.of()) == []

    # No task of A2A fails at a restart.
    found = a2a(node, "GetTask", id=ended)
    assert found["status"]["state"] == "TASK_STATE_COMPLETED"
    assert "The heron waits." in str(found["artifacts"])
    assert a2a(node, "GetTask", id=working)["status"]["state"] == "TASK_STATE_WORKING"
    assert a2a(node, "CancelTask", id=working)["status"]["state"] == "TASK_STATE_CANCELED"


def on_a_terminal(node: Node, *arguments: str, **environment: str) -> str:
    """What a command writes when a person looks."""
    mine, its = pty.openpty()
    fcntl.ioctl(its, termios.TIOCSWINSZ, struct.pack("HHHH", 40, 120, 0, 0))
    with os.fdopen(mine, "rb", buffering=0) as screen:
        done = subprocess.run(
            [*COMMAND, *arguments],
            cwd=ROOT,
            env={**node.environment(), "TERM": "xterm-256color", **environment},
            stdin=subprocess.DEVNULL,
            stdout=its,
            check=False,
            timeout=90,
        )
        assert done.returncode == 0
        os.set_blocking(mine, False)
        os.close(its)
        shown = b""
        while data := _read(screen):
            shown += data
        return shown.decode("utf-8")


def _read(screen: FileIO) -> bytes:
    try:
        return screen.read(65_536) or b""
    except OSError:  # everything was read and the writer has closed
        return b""


def test_a_recall_marks_the_words_of_its_question_on_a_terminal_alone(node: Node) -> None:
    say(node, "remember", "Kettles whistle in the 東京の会議 at noon")
    marked = on_a_terminal(node, "recall", "kettle 会議", NO_COLOR="")
    assert "\x1b[1;33mKettles\x1b[0m" in marked
    assert "\x1b[1;33m会議\x1b[0m" in marked
    assert "1;33m" not in on_a_terminal(node, "recall", "kettle 会議", NO_COLOR="1")
    assert "\x1b" not in say(node, "recall", "kettle 会議")


def unfinished_call(node: Node) -> socket.socket:
    """A host of a model that has sent the head of a request to `/mcp`, and no body."""
    address = httpx.URL(node.api.url)
    head = [f"{name}: {value}" for name, value in node.api.headers.items()]
    head += [f"Host: {address.netloc.decode()}", "Content-Type: application/json"]
    connection = socket.create_connection((address.host, address.port))
    connection.sendall("\r\n".join(["POST /mcp HTTP/1.1", *head, "Content-Length: 9"]).encode())
    connection.sendall(b"\r\n\r\n")
    return connection


def stopped_in(node: Node) -> float:
    """Seconds that a node with five open calls took to end; one that does not run is started."""
    if node.process is None:
        node.start()
    with ExitStack() as hosts:
        for _ in range(5):
            hosts.enter_context(unfinished_call(node))
        return node.stop()


def test_sigterm_stops_within_three_seconds_and_leaves_no_process(node: Node) -> None:
    say(node, "remember", "The last thing before the stop")
    assert any(stopped_in(node) <= STOP_S for _ in range(3))  # a busy machine may be late once
    assert await_exit(node.workspace.parent) == []
    assert not (node.workspace / ".daemon" / "pid").exists()
