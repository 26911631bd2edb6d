"""A node tells its service manager that it is ready, reloads, runs and stops."""

from __future__ import annotations

import os
import signal
import socket
from pathlib import Path

import pytest

from tests.support.node_process import started, workspace

__all__ = ["workspace"]

pytestmark = [pytest.mark.postgres, pytest.mark.e2e]


def test_a_node_reports_its_state_to_systemd(workspace: str, tmp_path: Path) -> None:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(tmp_path / "notify"))
        manager.settimeout(30)

        def until(wanted: str) -> list[str]:
            """Messages up to the one that contains an assignment, status texts left out."""
            heard: list[str] = []
            while not heard or wanted not in heard[-1].split("\n"):
                text = manager.recv(4_096).decode()
                heard += (
                    [] if text.startswith(("STATUS=", "WATCHDOG=")) and text != wanted else [text]
                )
            return heard

        notify = {"NOTIFY_SOCKET": str(tmp_path / "notify"), "WATCHDOG_USEC": "1000000"}
        with started(workspace, **notify) as node:
            assert until("READY=1") == ["READY=1"]
            assert until("WATCHDOG=1")[-1] == "WATCHDOG=1"
            (Path(workspace) / "agent.yaml").write_text("search: {top_k: 30}\n")
            os.kill(node.pid, signal.SIGHUP)
            reloading, ready = until("READY=1")
            name, time = reloading.split("\n")[1].split("=")
            assert reloading.startswith("RELOADING=1\n")
            assert (name, time.isdigit(), ready) == ("MONOTONIC_USEC", True, "READY=1")
            node.terminate()
            assert until("STOPPING=1") == ["STOPPING=1"]
