"""One client serves the overlapping requests of gunicorn's workers, and works under gevent."""

from __future__ import annotations

import socket
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx
import pytest

import mnemesh
from ops.mesh.nodes import await_exit
from tests.support import prepared_cluster

pytestmark = pytest.mark.e2e

APPLICATION = """
import mnemesh

def create(opener, workspace):
    memory = getattr(mnemesh, opener)(workspace)
    memory.ping()  # with --preload, the workers inherit this connection

    def application(environ, start_response):
        name = environ["QUERY_STRING"]
        user = memory.for_user(name)
        user.append_turns("monday", [{"role": "user", "content": f"My boat is called {name}."}])
        text = user.context("What is my boat called?").text
        start_response("200 OK", [])
        return [text.encode()]

    return application
"""

GREENLETS = """
from gevent import monkey
monkey.patch_all()

import os, signal, gevent, mnemesh, psutil, pytest
from mnemesh.adapters.langgraph import MnemeshStore

memory = mnemesh.open("memory")
(node,) = (child.pid for child in psutil.Process().children())

with MnemeshStore(["unix:absent", "memory"]) as store:
    store.put(("users",), "ann", {"boat": "Petrel"})
    assert store.get(("users",), "ann").value == {"boat": "Petrel"}
with pytest.raises(mnemesh.ClientError, match="gevent"):
    memory.run(lambda client: client.ping())

# A waiting subscription lets other greenlets run.
deliveries = memory.watch()
gevent.spawn_later(0.1, deliveries.close)
with pytest.raises(mnemesh.Closed):
    next(deliveries)

# Calls that time out, running or queued, give their places back.
os.kill(node, signal.SIGSTOP)
try:
    calls = [
        gevent.spawn(gevent.with_timeout, 0.2, memory.list, timeout_value="late") for _ in range(20)
    ]
    assert {call.get() for call in calls} == {"late"}
finally:
    os.kill(node, signal.SIGCONT)
memory.ping()

# A call that cannot be repeated notices the dead socket before it sends, and starts a new node.
os.kill(node, signal.SIGKILL)
while psutil.pid_exists(node):
    gevent.sleep(0.05)
memory.append_turns("monday", [{"role": "user", "content": "Hello"}])
"""


@pytest.fixture(scope="module")
def workspace(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """The folder of a running node."""
    folder = tmp_path_factory.mktemp("web") / "memory"
    prepared_cluster.initialise(folder)
    with mnemesh.open(folder):
        yield folder


def check_overlapping_chats(folder: Path, opener: str, workspace: Path, options: str) -> None:
    (folder / "chat.py").write_text(APPLICATION)
    names = [f"{folder.name}-{number}" for number in range(40)]
    with socket.create_server(("127.0.0.1", 0)) as listener:
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        command = [sys.executable, "-m", "gunicorn", "--workers=2", "--timeout=120"]
        command += ["--no-control-socket", f"--bind=fd://{listener.fileno()}", *options.split()]
        command.append(f"chat:create({opener!r}, {str(workspace)!r})")
        server = subprocess.Popen(command, cwd=folder, pass_fds=[listener.fileno()])
    try:
        with httpx.Client(timeout=120, trust_env=False) as http, ThreadPoolExecutor(40) as threads:
            replies = list(threads.map(http.get, [f"{url}/?{name}" for name in names]))
    finally:
        server.terminate()
        server.wait(120)
    for name, reply in zip(names, replies, strict=True):
        assert f"My boat is called {name}." in reply.text


@pytest.mark.parametrize("opener", ["open", "BlockingClient"])
@pytest.mark.parametrize("preload", ["", "--preload"])
@pytest.mark.parametrize("worker", ["sync", "gthread --threads=12", "gevent"])
def test_overlapping_requests_get_their_own_answers(
    workspace: Path, tmp_path: Path, worker: str, preload: str, opener: str
) -> None:
    check_overlapping_chats(tmp_path, opener, workspace, f"--worker-class={worker} {preload}")


@pytest.mark.parametrize("preload", ["", "--preload"])
def test_a_node_that_gunicorn_has_started_stops_with_it(tmp_path: Path, preload: str) -> None:
    workspace = tmp_path / "memory"
    prepared_cluster.initialise(workspace)
    check_overlapping_chats(tmp_path, "open", workspace, f"--worker-class=gevent {preload}")
    assert await_exit(tmp_path, 60) == []


def test_failover_subscriptions_timeouts_and_restarts_work_under_gevent(tmp_path: Path) -> None:
    prepared_cluster.initialise(tmp_path / "memory")
    subprocess.run([sys.executable, "-c", GREENLETS], cwd=tmp_path, timeout=300, check=True)
    assert await_exit(tmp_path, 60) == []
