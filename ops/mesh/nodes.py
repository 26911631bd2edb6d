"""Node processes of a run: configuration, start, stop and kill.

Nodes are started with `mnemesh up` in their own sessions, so that Ctrl-C only reaches the run,
which then stops them. Signals are sent by process id, and only to these processes.
"""

from __future__ import annotations

import errno
import itertools
import os
import random
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import yaml

from ops.mesh.api import Api, ApiError, Unreachable

ROOT: Final = Path(__file__).resolve().parents[2]
START_S: Final = 60.0
STOP_S: Final = 20.0
POLL_S: Final = 0.05
COMMAND: Final = (sys.executable, "-m", "node.cli.main")
UP: Final = (*COMMAND, "up")


class NodeFailed(Exception):
    """A node did not start or stop; the text has the path of its log."""


_PORTS: Final = itertools.cycle(random.SystemRandom().sample(range(10_000, 32_000), 22_000))
"""Below the ephemeral range, so that no outgoing connection takes a port before it is used."""


def free_port() -> int:
    """A free TCP port of 127.0.0.1, another one at each call."""
    while True:
        port = next(_PORTS)
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError as error:
                if error.errno != errno.EADDRINUSE:
                    raise
            else:
                return port


def compile_kernels(checkout: Path, python: str = sys.executable) -> None:
    """Let the nodes of another checkout start with that Python; releases up to 0.4 have none."""
    if (checkout / "storage" / "kernels" / "__init__.py").exists():
        subprocess.run([python, checkout / "hatch_build.py"], check=True)


def settings(gossip_port: int, ceiling: int, *, tuned: bool = True) -> dict[str, Any]:
    """Configuration of a node on loopback addresses, with high limits on requests.

    The node takes only the copies that it wants, asks other nodes and rewrites its files only when
    told to, and promises nothing about backups. `tuned` adds a fixed threshold, repair every 5 s
    and high limits on peers.
    """
    gossip: dict[str, Any] = {"listen": f"127.0.0.1:{gossip_port}", "keep_all": 0, "min_copies": 0}
    if tuned:
        limits = {"peer_bytes_per_s": 1 << 30, "repair_per_min": 6_000, "tombstones_per_s": 100_000}
        gossip |= {"tau": 0.40, "repair": {"period_s": 5.0}, "limits": limits}
    return {
        "network": {"port": 0},
        "auth": {
            "mode": "team",
            "rate_limits": {
                operation: {"window": "1s", "max": 10_000}
                for operation in ("forget", "modify", "batchForget", "forceDelete", "admin")
            },
        },
        "eviction": {"ceiling": ceiling},
        "erasure": {"physical": "manual", "backup_window": None},
        "search": {"reach": "local"},
        "gossip": gossip,
    }


@dataclass(slots=True)
class Node:
    """One node of the run."""

    name: str
    workspace: Path
    log: Path
    gossip_port: int
    config: dict[str, Any]
    process: subprocess.Popen[bytes] | None = None
    node_id: str = ""
    agent_ids: dict[str, str] = field(default_factory=dict)
    token: str = field(default="", repr=False)
    program: Sequence[str] = UP
    root: Path = ROOT
    """The checkout whose code it runs."""
    _api: Api | None = None

    @property
    def address(self) -> str:
        """Address for its peers."""
        return f"127.0.0.1:{self.gossip_port}"

    @property
    def api(self) -> Api:
        """Its HTTP API. Raises Unreachable while it is down."""
        if self._api is None:
            raise Unreachable(f"node {self.name} is not up")
        return self._api

    @property
    def socket_dir(self) -> Path:
        """Folder of its PostgreSQL socket, if the path of the workspace is short."""
        return self.workspace / "memory" / "pg.sock"

    def environment(self) -> Mapping[str, str]:
        """Environment of its commands: this workspace, this checkout, one BLAS thread."""
        kept = {k: v for k, v in os.environ.items() if not k.startswith("MNEMESH_")}
        one = {"OPENBLAS_NUM_THREADS": "1", "OMP_NUM_THREADS": "1", "TOKENIZERS_PARALLELISM": "0"}
        own = {"MNEMESH_WORKSPACE": str(self.workspace), "PYTHONPATH": str(self.root)}
        return kept | one | own | ({"MNEMESH_TOKEN": self.token} if self.token else {})

    def write_config(self, changes: Mapping[str, Any] | None = None) -> None:
        """Write `agent.yaml` from `config`; `changes` replaces whole sections."""
        self.workspace.mkdir(mode=0o700, parents=True, exist_ok=True)
        text = yaml.safe_dump({**self.config, **(changes or {})}, sort_keys=False)
        self.write_raw(text)

    def write_raw(self, text: str) -> None:
        """Write a text as `agent.yaml`, atomically."""
        fresh = self.workspace / "agent.yaml.new"
        fresh.write_text(text, encoding="utf-8")
        fresh.chmod(0o600)
        fresh.replace(self.workspace / "agent.yaml")

    def command(self, *arguments: str, timeout: float = 90.0) -> subprocess.CompletedProcess[str]:
        """Run a `mnemesh` command on this workspace; any exit code is returned."""
        return subprocess.run(
            [*COMMAND, *arguments],
            cwd=self.root,
            env=dict(self.environment()),
            capture_output=True,
            text=True,
            check=False,
            timeout=timeout,
        )

    def spawn(self) -> None:
        """Start the process; `wait_ready` waits until it serves."""
        if self.process is not None and self.process.poll() is None:
            raise NodeFailed(f"node {self.name} runs already")
        (self.workspace / ".daemon" / "http").unlink(missing_ok=True)
        self._issue_token()
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                self.program,
                cwd=self.root,
                env=dict(self.environment()),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def wait_ready(self, timeout: float = START_S) -> float:
        """Wait until the node serves; returns the seconds waited. Raises NodeFailed."""
        begun = time.monotonic()
        url_file = self.workspace / ".daemon" / "http"
        while time.monotonic() - begun < timeout:
            if self.process is None or self.process.poll() is not None:
                code = None if self.process is None else self.process.returncode
                raise NodeFailed(f"node {self.name} ended with {code}: {self.log_tail()}")
            if url_file.exists():
                credential = (self.workspace / ".daemon" / "credential").read_text(encoding="ascii")
                token = self.token or credential.strip()
                api = Api(url_file.read_text(encoding="ascii").strip(), token)
                try:
                    api.get("/ready")
                except (ApiError, Unreachable):
                    api.close()
                else:
                    self._api = api
                    self.node_id = api.get("/api/node")["node_id"]
                    return time.monotonic() - begun
            time.sleep(POLL_S)
        raise NodeFailed(f"node {self.name} was not ready after {timeout:.0f} s: {self.log_tail()}")

    def start(self) -> float:
        """Start the node; returns the seconds until it serves."""
        begun = time.monotonic()
        self.spawn()
        self.wait_ready()
        return time.monotonic() - begun

    def stop(self) -> float:
        """Send SIGTERM and wait for the exit; returns the seconds waited.

        After 20 s, kills the node and raises NodeFailed.
        """
        begun = time.monotonic()
        if self._finish(signal.SIGTERM, STOP_S):
            return time.monotonic() - begun
        self._finish(signal.SIGKILL, STOP_S)
        raise NodeFailed(f"node {self.name} did not stop within {STOP_S:.0f} s, see {self.log}")

    def kill(self) -> None:
        """Send SIGKILL and wait."""
        self._finish(signal.SIGKILL, STOP_S)

    def reload_config(self) -> None:
        """Send SIGHUP, which reloads `agent.yaml`."""
        if self.process is not None and self.process.poll() is None:
            os.kill(self.process.pid, signal.SIGHUP)

    def log_tail(self) -> str:
        """The last 3 lines of its log."""
        try:
            lines = self.log.read_text(encoding="utf-8", errors="replace").splitlines()
        except FileNotFoundError:
            lines = []
        return " | ".join(line.strip() for line in lines[-3:]) + f" (see {self.log})"

    def _issue_token(self) -> None:
        """Create an admin token for a day, unless the mode is `local`, which needs none."""
        if self.token or self.config.get("auth", {}).get("mode", "local") == "local":
            return
        signed = self.command("token", "create", "--role", "admin", "--all", "--offline")
        if signed.returncode:
            raise NodeFailed(f"node {self.name} issues no token: {signed.stderr.strip()[-300:]}")
        self.token = signed.stdout.strip()

    def _finish(self, number: signal.Signals, timeout: float) -> bool:
        process = self.process
        if process is None:
            return True
        if process.poll() is None:
            process.send_signal(number)
        try:
            process.wait(timeout)
        except subprocess.TimeoutExpired:
            return False
        self.process = None
        if self._api is not None:
            self._api.close()
            self._api = None
        return True


def create_nodes(root: Path, names: str, ceiling: int, *, tuned: bool = True) -> list[Node]:
    """Nodes with a workspace and configuration below `root`, not started."""
    nodes = []
    for name in names:
        port = free_port()
        node = Node(
            name, root / name, root / f"{name}.log", port, settings(port, ceiling, tuned=tuned)
        )
        node.write_config()
        nodes.append(node)
    return nodes


def processes_below(root: Path) -> list[int]:
    """Ids of processes that run in `root` or name it in their command line; needs /proc."""
    found = []
    here = str(root.resolve())
    for entry in Path("/proc").glob("[0-9]*"):
        try:
            words = (entry / "cmdline").read_bytes().decode("utf-8", "replace")
            place = str((entry / "cwd").readlink())
            state = (entry / "stat").read_text("utf-8", "replace").rpartition(")")[2].split()[0]
        except OSError:
            continue
        own = int(entry.name) == os.getpid()
        if not own and state != "Z" and (f"{place}/".startswith(f"{here}/") or here in words):
            found.append(int(entry.name))
    return found


def await_exit(root: Path, timeout: float = 10.0) -> list[int]:
    """Wait up to `timeout` seconds for the processes of `root` to exit; returns those left."""
    deadline = time.monotonic() + timeout
    while (left := processes_below(root)) and time.monotonic() < deadline:
        time.sleep(POLL_S * 2)
    return left
