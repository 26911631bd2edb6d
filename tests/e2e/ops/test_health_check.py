"""The image's HEALTHCHECK, as the Dockerfile writes it, against real nodes."""

from __future__ import annotations

import json
import re
import secrets
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from ops.mesh.mesh_run import wait_until
from ops.mesh.nodes import ROOT, START_S, UP, Node, free_port
from tests.e2e.programs import programs
from tests.support.cluster import make_server, readable_folder
from tests.support.https import TLS, make_certificate


def fault_of(node: Node) -> str:
    """What the check prints; nothing if it passes."""
    dockerfile = (ROOT / "ops" / "Dockerfile").read_text("utf-8")
    command = json.loads(re.search(r"^HEALTHCHECK.*?CMD (\[.*?\])", dockerfile, re.M | re.S)[1])
    variables = {"PATH": str(Path(sys.executable).parent), "MNEMESH_WORKSPACE": str(node.workspace)}
    variables["MNEMESH_TOKEN"] = "outdated"
    done = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=START_S)
    assert done.returncode == (1 if done.stderr else 0)
    return done.stderr


def start_healthy(node: Node) -> None:
    node.spawn()
    wait_until((node.workspace / ".daemon" / "pid").exists, START_S, "the start")
    wait_until(lambda: not fault_of(node), START_S, "a passing check")


@pytest.mark.parametrize(
    ("mode", "network"),
    [
        ("local", {}),
        ("hybrid", {"tls": TLS, "bind": "127.0.0.2"}),
        ("team", {"tls": TLS, "bind": "0.0.0.0", "host": "balancer.invalid"}),
    ],
)
def test_the_check_passes_only_while_the_node_runs(mode: str, network: dict) -> None:
    with programs("1") as (node,):
        make_certificate(node.workspace)
        node.write_config({"auth": {"mode": mode}, "network": {"port": 0, **network}})
        start_healthy(node)
        node.stop()
        assert "no node is running" in fault_of(node)


def test_the_check_passes_in_each_role_until_the_process_or_its_database_fails() -> None:
    with readable_folder() as folder, programs("1", "2", "3") as (active, standby, reader):
        server = make_server(folder / "pg")
        given = ("env", f"MNEMESH_DSN={server.dsn}", f"MNEMESH_CLUSTER_KEY={secrets.token_hex(32)}")
        shutil.rmtree(standby.workspace)
        shutil.rmtree(reader.workspace)
        for node, role in ((active, "--standby"), (standby, "--standby"), (reader, "--reader")):
            node.write_config({"database": {"lease": "10m"}})
            node.program = (*given, *UP, role, "--port", str(free_port()))
            start_healthy(node)
        reader.process.send_signal(signal.SIGSTOP)
        assert "does not answer" in fault_of(reader)
        reader.kill()
        assert "no node is running" in fault_of(reader)
        server.stop()
        assert fault_of(active)
        assert fault_of(standby)
