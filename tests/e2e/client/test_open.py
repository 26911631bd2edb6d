"""`mnemesh.open` and `mnemesh mcp --start`: a node that lives as long as it has users."""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from datetime import date
from pathlib import Path

import pytest

import mnemesh
from mnemesh import lease
from node.process.workspace import Workspace
from ops.mesh.nodes import await_exit, processes_below
from tests.support import prepared_cluster
from tests.support.mcp_calls import over_stdio
from tests.support.onnx_models import write_encoder
from tests.support.port import Port, port
from tests.support.services import edge

__all__ = ["edge", "port"]

pytestmark = pytest.mark.e2e

PROGRAM = """
import sys
import mnemesh, node

assert node.MINE
with mnemesh.open("./memory") as memory:
    memory.remember(sys.argv[1])
    print("ready", flush=True)
    for query in sys.stdin:
        print(memory.recall(query).hits[0].content, flush=True)
"""

FORKING = """
import os, mnemesh

memory = mnemesh.open("./memory")
ann, deliveries = memory.for_user("ann"), memory.watch()
ann.remember("The parent was here")
if os.fork() == 0:
    ann.remember("A worker was here")
    memory.run(lambda client: client.ping())
    raise SystemExit  # closes its client
os.wait()
memory.run(lambda client: client.ping())
print(len(ann.list().memories), flush=True)
reading, writing = os.pipe()
if os.fork() == 0:  # as a daemon, it outlives its parent
    os.close(writing)
    os.read(reading, 1)
    print(len(ann.list().memories))
"""

DROPPING = """
import mnemesh, psutil

program = psutil.Process()
for _ in range(20):
    mnemesh.open("./memory").ping()
    print(program.children()[0].pid, program.num_fds())
"""

WITHOUT_LINUX = """
import os, _socket
from pathlib import Path

vars(os).pop("memfd_create", None)  # a Python that was built for an old glibc lacks it
del os.fdatasync, os.fork, _socket.SO_PEERCRED, _socket.TCP_USER_TIMEOUT

from storage.hot import forked_child
from storage.postgres import embedded

forked_child.IS_SAFE = False
embedded.PROC = Path("/no/proc")
"""


@pytest.fixture
def folder(tmp_path: Path) -> Iterator[Path]:
    """A folder in which no process may be left."""
    yield tmp_path
    left = await_exit(tmp_path, 30)
    for pid in left:
        os.kill(pid, signal.SIGKILL)
    assert left == []


def ask(program: subprocess.Popen[str], query: str | None = None) -> str:
    assert program.stdin is not None
    assert program.stdout is not None
    if query is not None:
        print(query, file=program.stdin, flush=True)
    return program.stdout.readline().strip()


def test_two_programs_share_a_node_that_survives_kills_and_stops_after_the_last(
    folder: Path,
) -> None:
    (folder / "program.py").write_text(PROGRAM)
    (folder / "node.py").write_text("MINE = True")
    (folder / "gossip.py").write_text("raise SystemExit('the user has a gossip.py')")
    for name in ("storage", "erasure"):
        (folder / name).mkdir()
        (folder / name / "__init__.py").write_text(f"raise SystemExit('the user has {name}')")
    environment = {**os.environ, "PYTHONPATH": str(folder)}
    workspace = Workspace(folder / "memory")
    with ExitStack() as stack:

        def start(text: str) -> subprocess.Popen[str]:
            program = subprocess.Popen(
                [sys.executable, "program.py", text],
                cwd=folder,
                env=environment,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
            )
            stack.enter_context(program)
            stack.callback(program.kill)
            return program

        first, second = start("Deploys run on Friday"), start("Lunch is at noon")
        assert (ask(first), ask(second)) == ("ready", "ready")
        pid = workspace.running_pid()
        assert pid is not None
        assert ask(first, "when is lunch?") == "Lunch is at noon"
        first.communicate(timeout=60)
        assert (first.returncode, workspace.running_pid()) == (0, pid)

        (folder / "click.py").write_text("raise SystemExit('the user has a click.py')")
        command = [sys.executable, "-m", "mnemesh", "list", "--path", "memory"]
        assert "Lunch" in subprocess.check_output(command, cwd=folder, text=True)
        (folder / "click.py").unlink()

        os.kill(pid, signal.SIGKILL)
        assert ask(second, "when do we deploy?") == "Deploys run on Friday"
        assert workspace.running_pid() not in (None, pid)
        second.kill()
    assert await_exit(folder, 30) == []


def test_in_a_running_loop_at_a_long_path_without_the_calls_of_linux(
    folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    workspace = folder / ("long name " * 12).strip() / "mémoire"
    prepared_cluster.initialise(workspace)
    (folder / "sitecustomize.py").write_text(WITHOUT_LINUX)
    monkeypatch.setenv("PYTHONPATH", str(folder))

    async def cell() -> None:
        with mnemesh.open(workspace) as memory:
            stored = memory.remember("Deploys run on Friday")
            async with mnemesh.open_async(workspace) as other:
                assert (await other.recall("when do we deploy?")).hits[0].id == stored.id
            assert memory.get(stored.id).content == "Deploys run on Friday"
        with pytest.raises(mnemesh.Closed):
            memory.ping()

    asyncio.run(cell())
    assert processes_below(folder) == []
    assert any(Workspace(workspace).hot.iterdir()), "a snapshot is written at the stop"
    assert "Error" not in (Workspace(workspace).logs / "output.log").read_text()


@pytest.mark.postgres
async def test_a_node_that_was_running_keeps_running(port: Port) -> None:
    root = port.edge.services.workspace.root
    async with mnemesh.open_async(root) as memory:
        stored = await memory.remember("Deploys run on Friday")
    async with mnemesh.open_client(root) as client:
        assert (await client.get(stored.id)).id == stored.id


def test_a_node_that_cannot_start_says_why(folder: Path) -> None:
    (folder / "agent.yaml").write_text("auth: {mode: nobody}")
    with pytest.raises(mnemesh.NodeUnavailable, match=r"did not start: .*auth\.mode"):
        mnemesh.open(folder)


def test_a_node_that_crashes_at_its_start_says_why(folder: Path, monkeypatch) -> None:
    (folder / "hnswlib.py").write_text("raise ImportError('built for another Python')")
    monkeypatch.setenv("PYTHONPATH", str(folder))
    with pytest.raises(mnemesh.NodeUnavailable, match="ImportError: built for another Python"):
        mnemesh.open(folder / "memory")


def test_a_workspace_opens_again_after_a_mount_with_fs_group(folder: Path) -> None:
    with mnemesh.open(folder / "memory") as memory:
        memory.remember("The pod was moved")
    subprocess.run(["chmod", "-R", "g+rwXs", folder / "memory"], check=True)
    with mnemesh.open(folder / "memory") as memory:
        assert memory.recall("pod").hits[0].content == "The pod was moved"


def test_an_unusable_folder_is_refused(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    (tmp_path / "shared").mkdir()
    (tmp_path / "shared").chmod(0o777)
    for path, reason in {
        "": "must not be empty",
        str(tmp_path / "file"): "is not a folder",
        str(tmp_path / "file" / "below"): "cannot create a workspace",
        str(tmp_path / "shared"): "is writable by other users",
    }.items():
        with pytest.raises(mnemesh.InvalidArgument, match=reason):
            mnemesh.open(path)


async def test_mcp_starts_its_own_node(folder: Path) -> None:
    prepared_cluster.initialise(folder / "memory")
    command = [sys.executable, "-m", "mnemesh", "mcp", "--start", "--path", str(folder / "memory")]
    async with over_stdio(command, {}, "legacy") as client:
        assert (await client.call_tool("memory_status")).structured_content["ready"] is True


def test_importing_the_package_loads_nothing_of_the_server() -> None:
    program = """
import sys, mnemesh
assert not {"numpy", "trio", "anyio"} & sys.modules.keys()
mnemesh.open, mnemesh.AsyncClient
assert not {"node", "gossip", "erasure", "storage"} & sys.modules.keys()
"""
    subprocess.run([sys.executable, "-c", program], check=True)


def test_a_client_works_on_both_sides_of_a_fork(folder: Path) -> None:
    command = [sys.executable, "-c", FORKING]
    done = subprocess.run(
        command, cwd=folder, capture_output=True, text=True, timeout=300, check=False
    )
    assert done.stdout.split() == ["2", "2"], done.stderr


def test_dropped_clients_leave_no_descriptors_and_keep_one_node_until_the_exit(
    folder: Path,
) -> None:
    prepared_cluster.initialise(folder / "memory")
    command = [sys.executable, "-c", DROPPING]
    output = subprocess.check_output(command, cwd=folder, text=True, timeout=300)
    assert len(set(output.splitlines())) == 1
    assert processes_below(folder) == []


def test_a_user_is_erased_by_name_or_through_the_bound_client(folder: Path) -> None:
    prepared_cluster.initialise(folder / "memory")
    with mnemesh.open(folder / "memory") as client:
        for name in ("ann", "bob", "cat"):
            client.remember(f"{name} sails", user_id=name)
        with pytest.raises(mnemesh.InvalidArgument, match="user_id"):
            client.erase_user()
        with pytest.raises(mnemesh.InvalidArgument, match="bound to one user"):
            client.for_user("ann").erase_user("cat")
        client.erase_user("cat", dry_run=True)
        assert client.erase_user("ann", request_date=date(2024, 5, 1)).state == "closed"
        assert client.for_user("bob").erase_user().state == "closed"
        assert [each.user_id for each in client.list(all_users=True).memories] == ["cat"]


def test_an_import_fits_the_model_of_a_node_that_a_program_has_opened(folder: Path) -> None:
    words = {"quay": [1, 0, 0], "[UNK]": [0, 1, 0]}
    model = write_encoder(folder / "tiny", words, max_tokens=32)
    (folder / "port.txt").write_text(" ".join(f"A ship is at quay {n}." for n in range(30)))
    with mnemesh.open(folder / "memory", model=model) as memory:
        command = [
            *lease.PROGRAM,
            "import",
            "port.txt",
            "--path",
            "memory",
        ]  # the first use of HTTP
        subprocess.run(command, cwd=folder, check=True)
        texts = [each.content for each in memory.list().memories]
    assert sum(text.count("quay") for text in texts) == 30
    assert max(len(text.split()) for text in texts) <= 30


def test_only_a_first_start_explains_itself_on_a_terminal(
    folder: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    for is_first in (True, False):
        mnemesh.open(folder / "memory").close()
        assert ("creating the database" in capsys.readouterr().err) is is_first


@pytest.mark.parametrize(
    ("module", "later"),
    [
        ("mnemesh.embedded", "anyio trio msgspec"),
        ("node.serving.run", "httpx uvicorn starlette networkx node.knowledge.relations"),
    ],
)
def test_a_start_does_not_wait_for_what_can_be_imported_later(module: str, later: str) -> None:
    command = [sys.executable, "-c", f"import sys, {module}; print(*sys.modules)"]
    assert {*subprocess.check_output(command, text=True).split()} & {*later.split()} == set()
