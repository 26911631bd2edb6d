"""Fills the files of ops/ha for machines that are all this one, and starts their programs.

As in the manual, each of two machines has a PostgreSQL member, a node, a reader on that member, and
HAProxy. There is a single etcd, so that losing it means losing all of it.
"""

from __future__ import annotations

import os
import secrets
import shlex
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from string import Template
from typing import Any, Final

import httpx
import yaml

from ops.cluster.processes import Process, Stuck, until
from ops.cluster.programs import Programs
from ops.mesh.nodes import COMMAND, ROOT, free_port

FILES: Final = ROOT / "ops" / "ha"
HOST: Final = "127.0.0.1"
LIMITS: Final = ("forget", "batchForget", "erase", "admin")
"""Rate limits that the run's agents would exceed."""
PROBE_S: Final = 2.0
START_S: Final = 300.0


def example_values() -> dict[str, str]:
    """The variables of machine.env."""
    words = shlex.split((FILES / "machine.env").read_text("utf-8"), comments=True)
    return dict(word.partition("=")[::2] for word in words)


def render(name: str, values: Mapping[str, object]) -> str:
    """A file of ops/ha, filled in as by envsubst."""
    return Template((FILES / name).read_text("utf-8")).substitute(values)


@dataclass(slots=True)
class Member:
    """Patroni with its PostgreSQL server."""

    name: str
    patroni: Process
    url: str
    port: int
    data: Path


@dataclass(slots=True)
class Served:
    """A mnemesh process or a balancer."""

    process: Process
    port: int
    agent_port: int

    @property
    def name(self) -> str:
        return self.process.name

    @property
    def url(self) -> str:
        return f"http://{HOST}:{self.port}"


class Cluster:
    """All parts of a run in the folder `root`; none is started yet."""

    def __init__(self, root: Path, programs: Programs, members: int) -> None:
        self.root = root
        self.token = ""
        self._programs = programs
        self._http = httpx.Client(timeout=PROBE_S, trust_env=False)
        self._plain = {"PATH": "/usr/bin:/bin", "LD_LIBRARY_PATH": programs.libraries}
        self._key = secrets.token_hex(32)
        ports = [free_port() for _ in range(members)]
        etcd, peer = free_port(), free_port()
        passwords = (name for name in example_values() if name.endswith("_PASSWORD"))
        self.values: dict[str, Any] = {name: secrets.token_hex(16) for name in passwords} | {
            "ADDRESS": HOST,
            "NETWORK": f"{HOST}/32",
            "PUBLIC_URLS": example_values()["PUBLIC_URLS"],
            "ETCD_DATA": root / "etcd",
            "ETCD_PORT": etcd,
            "ETCD_PEER_PORT": peer,
            "ETCD_MEMBERS": f"etcd=http://{HOST}:{peer}",
            "ETCD_HOSTS": f"{HOST}:{etcd}",
            "POSTGRES_BIN": programs.postgres,
            "POSTGRES_HOSTS": ",".join(f"{HOST}:{port}" for port in ports),
            "SHARED_BUFFERS": "512MB",
        }
        self.etcd_url = f"http://{HOST}:{etcd}"
        file = self._write(root, "etcd.yml", NAME="etcd")
        self.etcd = Process("etcd", root, [programs.etcd, "--config-file", file], self._plain)
        self.members = [self._member(f"postgres{n}", port) for n, port in enumerate(ports, 1)]
        self.nodes = [self._mnemesh(f"node{n + 1}", "--standby", ports[n]) for n in range(2)]
        self.readers = [self._mnemesh(f"reader{n + 1}", "--reader", ports[n]) for n in range(2)]
        for each in (*self.nodes, *self.readers):
            self.values[f"{each.name.upper()}_HTTP"] = f"{HOST}:{each.port}"
            self.values[f"{each.name.upper()}_AGENTS"] = f"{HOST}:{each.agent_port}"
        self.balancers = [self._balancer(f"haproxy{n}") for n in (1, 2)]

    def _write(self, folder: Path, name: str, **own: object) -> str:
        folder.mkdir(0o700, exist_ok=True)
        (folder / name).write_text(render(name, self.values | own), encoding="utf-8")
        return str(folder / name)

    def _member(self, name: str, port: int) -> Member:
        folder, api, programs = self.root / name, free_port(), self._programs
        file = self._write(
            folder,
            "patroni.yml",
            NAME=name,
            PATRONI_PORT=api,
            POSTGRES_PORT=port,
            POSTGRES_DATA=folder / "data",
            POSTGRES_SOCKETS=folder,
            BOOTSTRAP_SQL=self._write(folder, "bootstrap.sql"),
        )
        for path in (folder, *folder.iterdir()):
            os.chown(path, programs.account.uid, programs.account.gid)
        environment = {"PATH": self._plain["PATH"], "PYTHONPATH": str(programs.patroni)}
        command = [programs.python, "-s", "-m", "patroni", file]
        patroni = Process(name, self.root, command, environment, programs.account.popen())
        return Member(name, patroni, f"http://{HOST}:{api}", port, folder / "data")

    def _mnemesh(self, name: str, role: str, member_port: int) -> Served:
        port, agent_port, workspace = free_port(), free_port(), self.root / name
        own = {"HTTP_PORT": port, "AGENT_PORT": agent_port, "POSTGRES_PORT": member_port}
        file = Path(self._write(workspace, "agent.yaml", **own))
        settings = yaml.safe_load(file.read_text("utf-8"))
        settings["auth"]["rate_limits"] = {each: {"window": "1s", "max": 1_000} for each in LIMITS}
        file.write_text(yaml.safe_dump(settings), encoding="utf-8")
        file.chmod(0o600)
        process = Process(name, self.root, [*COMMAND, "up", role], self._environment(workspace))
        return Served(process, port, agent_port)

    def _environment(self, workspace: Path) -> dict[str, str]:
        kept = {key: one for key, one in os.environ.items() if not key.startswith("MNEMESH_")}
        return kept | {
            "MNEMESH_WORKSPACE": str(workspace),
            "MNEMESH_CLUSTER_KEY": self._key,
            "PYTHONPATH": str(ROOT),
            "OPENBLAS_NUM_THREADS": "1",
            "OMP_NUM_THREADS": "1",
        }

    def _balancer(self, name: str) -> Served:
        port, agent_port = free_port(), free_port()
        file = self._write(
            self.root / name,
            "haproxy.cfg",
            BALANCER_HTTP=f"{HOST}:{port}",
            BALANCER_AGENTS=f"{HOST}:{agent_port}",
            BALANCER_METRICS=f"{HOST}:{free_port()}",
        )
        command = [self._programs.haproxy, "-db", "-f", file]
        return Served(Process(name, self.root, command, self._plain), port, agent_port)

    # --- what the parts say about themselves -----------------------------------------------------

    def answers(self, url: str) -> bool:
        """Whether a GET succeeds."""
        try:
            return self._http.get(url).is_success
        except httpx.TransportError:
            return False

    def is_ready(self, served: Served, role: str) -> bool:
        return self.answers(f"{served.url}/ready?role={role}")

    def node(self, role: str, other_than: Served | None = None) -> Served | None:
        """The node that is ready in a role."""
        others = (each for each in self.nodes if each is not other_than)
        return next((each for each in others if self.is_ready(each, role)), None)

    def member(self, role: str, other_than: Member | None = None) -> Member | None:
        """The member that Patroni calls `primary`, `replica` or `synchronous`."""
        others = (each for each in self.members if each is not other_than)
        return next((each for each in others if self.answers(f"{each.url}/{role}")), None)

    def streaming(self, leader: Member) -> list[str]:
        """The `sync_state` of each replica that receives a member's log."""
        try:
            found = self._http.get(f"{leader.url}/patroni").json().get("replication", [])
        except (httpx.TransportError, ValueError):
            return []
        return [each["sync_state"] for each in found if each["state"] == "streaming"]

    def switch_over(self, leader: Member) -> None:
        """Have Patroni move the leader, as `patronictl switchover` does. Raises Stuck."""
        done = self._http.post(
            f"{leader.url}/switchover",
            json={"leader": leader.name},
            auth=("patroni", self.values["PATRONI_PASSWORD"]),
            timeout=60.0,
        )
        if done.is_client_error:  # it answers 503 when it only stops waiting
            raise Stuck(f"Patroni refused the switchover: {done.text}")

    def await_database(self) -> Member:
        """Wait until Patroni could fail over; returns the leader. Raises Stuck."""

        def leader() -> Member | None:
            self.check()
            found = self.member("primary")
            if found is None or len(self.streaming(found)) < len(self.members) - 1:
                return None
            return found if self.member("synchronous") else None

        return until(leader, "a PostgreSQL leader with a synchronous replica")

    def await_ready(self, served: Served, role: str) -> None:
        """Raises Stuck."""

        def is_ready() -> bool:
            self.check()
            return self.is_ready(served, role)

        until(is_ready, f"{served.name} to be {role}", START_S)

    def await_whole(self) -> None:
        """Wait until every part runs in its role. Raises Stuck."""
        until(lambda: self.answers(f"{self.etcd_url}/health"), "etcd")
        self.await_database()
        for node in self.nodes:
            self.await_ready(node, "active,standby")
        until(lambda: self.node("active") and self.node("standby"), "an active node and a standby")
        for reader in self.readers:
            self.await_ready(reader, "reader")
        for balancer in self.balancers:
            self.await_ready(balancer, "reader")

    def check(self) -> None:
        """Raise Stuck if a process has exited by itself."""
        served = (each.process for each in (*self.nodes, *self.readers, *self.balancers))
        for process in (self.etcd, *(each.patroni for each in self.members), *served):
            process.check()

    def command(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run `mnemesh` on the machine of the first node."""
        return subprocess.run(
            [*COMMAND, *arguments],
            cwd=self.root,
            env=self.nodes[0].process.environment,
            capture_output=True,
            text=True,
            check=False,
            timeout=120,
        )
