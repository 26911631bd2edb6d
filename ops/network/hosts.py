"""Hosts on a small internet, each with a home folder and a node that its own commands operate.

A host has its own ports, so nodes run with default settings and a guide can be followed as written.
"""

from __future__ import annotations

import json
import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import count
from pathlib import Path
from typing import Any, Final

import yaml

from ops.mesh.api import Api
from ops.mesh.nodes import COMMAND, ROOT, NodeFailed, await_exit, compile_kernels, processes_below
from ops.network.namespaces import Namespace, check_support

PUBLIC: Final = "198.51.100"  # reserved for documentation
GOSSIP_PORT: Final = 3851
RELEASE: Final = "23549ae6"
WAIT_S: Final = 90.0


class HostApi(Api):
    """The HTTP API of a node, which listens only inside its namespace."""

    def __init__(self, namespace: Namespace, url: str, token: str) -> None:
        super().__init__(url, token)
        self._namespace = namespace

    def raw(self, path: str) -> bytes:
        with self._namespace.entered():
            return super().raw(path)

    def _call(self, method: str, path: str, **options: Any) -> Any:
        with self._namespace.entered():
            return super()._call(method, path, **options)


class Host:
    """A machine. `ip` is its own address, which is private if it is behind NAT."""

    def __init__(self, name: str, home: Path, namespace: Namespace, ip: str) -> None:
        self.name, self.home, self.namespace, self.ip = name, home, namespace, ip
        self.workspace = home / ".mnemesh"
        self.checkout = ROOT  # whose code it runs
        self._api: HostApi | None = None
        home.mkdir()

    @property
    def address(self) -> str:
        return f"{self.ip}:{GOSSIP_PORT}"

    @property
    def api(self) -> Api:
        """The API of its running node."""
        if self._api is None:
            url, token = self._daemon_file("http"), self._daemon_file("credential")
            self._api = HostApi(self.namespace, url, token)
        return self._api

    @property
    def node_id(self) -> str:
        return str(self.api.get("/api/node")["node_id"])

    @property
    def pid(self) -> int:
        return int(self._daemon_file("pid"))

    def environment(self) -> dict[str, str]:
        """The environment of its programs."""
        foreign = ("MNEMESH_", "XDG_", "CLAUDE_", "CODEX_")
        kept = {k: v for k, v in os.environ.items() if not k.startswith(foreign)}
        own = {"HOME": str(self.home), "PYTHONPATH": str(self.checkout)}
        return kept | own | {"OPENBLAS_NUM_THREADS": "1", "OMP_NUM_THREADS": "1"}

    def run(self, *arguments: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        """Run `mnemesh` in the home folder. With `check`, raises NodeFailed unless it succeeds."""
        with self.namespace.entered():
            done = subprocess.run(
                [*COMMAND, *arguments],
                cwd=self.home,
                env=self.environment(),
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                check=False,
                timeout=2 * WAIT_S,
            )
        if check and done.returncode:
            raise NodeFailed(f"{self.name}: mnemesh {arguments[0]} failed: {done.stderr.strip()}")
        return done

    def configure(self, **sections: Any) -> None:
        """Replace sections of `agent.yaml`, and create the workspace if there is none."""
        file = self.workspace / "agent.yaml"
        if not file.exists():
            self.run("init")
        config = yaml.safe_load(file.read_text(encoding="utf-8")) or {}
        file.write_text(yaml.safe_dump(config | sections), encoding="utf-8")

    def select(self) -> None:
        """From the next start or reload on, take only wanted copies and ask only when told to."""
        self.configure()
        file = self.workspace / "agent.yaml"
        config = yaml.safe_load(file.read_text(encoding="utf-8"))
        config.setdefault("gossip", {}).update(keep_all=0, min_copies=0)
        config.setdefault("search", {}).update(reach="local")
        file.write_text(yaml.safe_dump(config), encoding="utf-8")

    def listen(self) -> None:
        """Accept peers from the next start on."""
        self.configure(gossip={"listen": f"0.0.0.0:{GOSSIP_PORT}", "advertise": self.address})

    def up(self) -> None:
        self.forget_api()
        self.run("up", "--detach")

    def down(self) -> None:
        self.forget_api()
        self.run("down")

    def forget_api(self) -> None:
        """Read the node's credential again; each start makes a new one."""
        if self._api is not None:
            self._api.close()
            self._api = None

    def member(self, other: Host) -> dict[str, Any]:
        """What this node knows about another; empty if that is no member."""
        rows, wanted = self.api.get("/api/members")["members"], other.node_id
        return next((row for row in rows if row["node_id"] == wanted), {})

    def block(self, *others: Host) -> None:
        """Silently drop all packets to and from these public hosts, or from everybody."""
        ips = ", ".join(each.ip for each in others) or "0.0.0.0/0"
        self.namespace.nft(
            f"""table ip blocked {{
                chain input {{ type filter hook input priority 0; iif eth0 ip saddr {{ {ips} }} drop; }}
                chain output {{ type filter hook postrouting priority 0; oif eth0 ip daddr {{ {ips} }} drop; }}
            }}"""  # noqa: E501
        )

    def unblock(self) -> None:
        self.namespace.nft("delete table ip blocked")

    def _daemon_file(self, name: str) -> str:
        return (self.workspace / ".daemon" / name).read_text(encoding="ascii").strip()


class Network:
    """Makes hosts below a folder."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.hosts: list[Host] = []
        self._internet = Namespace()
        self._internet.ip("link add internet type bridge", "link set internet up")
        self._namespaces = [self._internet]
        self._numbers = count(10)

    def server(self, name: str) -> Host:
        """A host with a public address."""
        namespace = self._namespace()
        return self._host(name, namespace, self._plug_in(namespace, "eth0"))

    def laptop(self, name: str) -> Host:
        """A host behind a router of its own. All have the same private address, as at home."""
        router, namespace = self._namespace(), self._namespace()
        self._plug_in(router, "wan")
        router.connect("lan", namespace, "eth0")
        router.ip("address add 192.168.1.1/24 dev lan")
        router.route_with_nat()
        namespace.ip("address add 192.168.1.2/24 dev eth0", "route add default via 192.168.1.1")
        return self._host(name, namespace, "192.168.1.2")

    def move(self, server: Host) -> None:
        """Give a server another public address."""
        server.ip = f"{PUBLIC}.{next(self._numbers)}"
        server.namespace.ip("address flush dev eth0", f"address add {server.ip}/24 dev eth0")

    def release(self, commit: str = RELEASE) -> Path:
        """The code of an earlier commit, for `Host.checkout`."""
        folder = self.folder / commit
        if not folder.exists():
            command = ["git", "archive", commit]
            archive = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, check=True)
            folder.mkdir()
            subprocess.run(["tar", "-x"], cwd=folder, input=archive.stdout, check=True)
            compile_kernels(folder)
        return folder

    def close(self) -> None:
        """End all processes of the hosts, and with them the namespaces."""
        for host in self.hosts:
            host.forget_api()
            with suppress(FileNotFoundError, ProcessLookupError):
                if (pid := host.pid) in processes_below(host.home):
                    os.kill(pid, signal.SIGTERM)
                    os.kill(pid, signal.SIGCONT)
        for pid in await_exit(self.folder, 20.0):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        for namespace in self._namespaces:
            namespace.close()

    def _namespace(self) -> Namespace:
        self._namespaces.append(Namespace())
        return self._namespaces[-1]

    def _plug_in(self, namespace: Namespace, interface: str) -> str:
        number = next(self._numbers)
        self._internet.connect(f"port{number}", namespace, interface)
        self._internet.ip(f"link set port{number} master internet")
        namespace.ip(f"address add {PUBLIC}.{number}/24 dev {interface}")
        return f"{PUBLIC}.{number}"

    def _host(self, name: str, namespace: Namespace, ip: str) -> Host:
        self.hosts.append(Host(name, self.folder / name, namespace, ip))
        return self.hosts[-1]


@contextmanager
def open_network() -> Iterator[Network]:
    """An empty network in a temporary folder. Raises Unsupported."""
    check_support()
    with tempfile.TemporaryDirectory(prefix="mnn-") as scratch:
        Path(scratch).chmod(0o755)  # PostgreSQL runs as another user
        network = Network(Path(scratch))
        try:
            yield network
        finally:
            network.close()


def on_each[T](hosts: Iterable[Host], work: Callable[[Host], T]) -> list[T]:
    """Do something on several hosts at once."""
    with ThreadPoolExecutor() as pool:
        return list(pool.map(work, hosts))


def until[T](condition: Callable[[], T | None], what: str, seconds: float = WAIT_S) -> T:
    """The first true value of `condition`. Raises TimeoutError."""
    deadline = time.monotonic() + seconds
    while not (value := condition()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"not within {seconds:g} s: {what}")
        time.sleep(0.2)
    return value


def start_project(name: str, *hosts: Host) -> None:
    """Start nodes that form a project; the first creates it. Servers listen, laptops do not.

    Uses invitation files, which every release understands. The nodes select by interest.
    """
    founder = hosts[0]

    def prepare(host: Host) -> None:
        if host.ip.startswith(PUBLIC):
            host.listen()
        host.select()
        if host is founder:
            host.up()
            host.api.post("/api/projects", {"name": name})
        else:
            host.run("node", "certificate", "-o", "node.pem")

    def join(host: Host) -> None:
        admitted = founder.api.post(
            f"/api/projects/{name}/admit",
            {"certificate_pem": (host.home / "node.pem").read_text(encoding="ascii")}
            | ({"address": host.address} if host.ip.startswith(PUBLIC) else {}),
        )
        file = host.home / "invitation.json"
        file.write_text(json.dumps(admitted["invitation"]), encoding="utf-8")
        host.run("init", "--join", file.name)
        host.up()

    on_each(hosts, prepare)
    on_each(hosts[1:], join)


def await_links(*hosts: Host) -> None:
    """Wait until these nodes are linked to each other, and none is in quarantine."""
    ids = {host.node_id for host in hosts}

    def is_ready(host: Host) -> bool:
        found = host.api.get("/api/members")
        linked = {row["node_id"] for row in found["members"] if row["connection"]}
        return len(linked & ids) == len(ids) - 1 and not found["quarantines"]

    until(lambda: all(map(is_ready, hosts)), "links between all nodes")
