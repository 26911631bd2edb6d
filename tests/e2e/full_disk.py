"""A node on a disk of 256 MiB that fills up; run in a mount namespace of its own.

The disk is a tmpfs, so that `test_full_disk` needs no privileges beyond a namespace.
"""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from ops.mesh.api import ApiError
from ops.mesh.mesh_run import wait_until
from ops.mesh.nodes import Node
from storage.postgres.embedded import _occupants
from tests.e2e.programs import programs

SIZE_MIB = 256
HEALED_S = 15.0
DOWN_S = 2.5
"""Longer than the intervals of all loops that need the database."""


def fill(file: Path) -> None:
    """Write until no byte is left."""
    with file.open("wb", buffering=0) as data, suppress(OSError):
        while data.write(bytes(1 << 16)):
            pass
    assert shutil.disk_usage(file).free == 0


def refusal(call: Callable[[], Any]) -> tuple[int, str] | None:
    """Status and code of a refused call, None for one that succeeds."""
    try:
        call()
    except ApiError as error:
        return error.status, error.body["code"]
    return None


def database_problem(node: Node) -> str:
    """The text of the database's problem in the node's status; empty without one."""
    found = node.api.get("/api/status")["problems"]
    return "".join(one["text"] for one in found if one["code"] in ("database", "no_space"))


def check(node: Node, filler: Path) -> None:
    api = node.api
    server = node.workspace / "memory" / "pg"

    def remember() -> tuple[int, str] | None:
        return refusal(lambda: api.remember("default", None, "Kettles whistle at noon."))

    assert remember() is None
    fill(filler)
    wait_until(lambda: remember() == (503, "no_space"), HEALED_S, "the refusal")
    assert refusal(lambda: api.get("/ready")) == (503, "unavailable")
    wait_until(lambda: str(server) in database_problem(node), HEALED_S, "the reason")
    assert [hit["content"] for hit in api.recall("default", "kettles")]
    for session in range(300):  # more than the last page of their table has room for
        asked = {"query": "When do kettles whistle?", "session": str(session)}
        assert "at noon" in api.post("/api/context", asked)["text"]

    for pid in _occupants(server):  # as PostgreSQL ends itself when its log finds no space
        os.kill(pid, signal.SIGKILL)
    time.sleep(DOWN_S)
    assert remember() == (503, "no_space")
    assert api.recall("default", "kettles", fast=True)

    filler.unlink()
    wait_until(lambda: remember() is None, HEALED_S, "memories are stored again")
    wait_until(lambda: refusal(lambda: api.get("/ready")) is None, HEALED_S, "readiness")
    assert database_problem(node) == ""


def check_start(node: Node, filler: Path) -> None:
    """Wherever the space runs out during a start, one line says so."""
    node.stop()
    for free_kib in (0, 4, 8):
        fill(filler)
        os.truncate(filler, filler.stat().st_size - free_kib * 1024)
        done = node.command("up")
        assert done.returncode == 1
        assert "Traceback" not in done.stderr, done.stderr
        assert "No space left on device" in done.stderr.splitlines()[-1]


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="mne-") as disk:
        size = f"size={SIZE_MIB}m,mode=755"
        subprocess.run(["mount", "-t", "tmpfs", "-o", size, "none", disk], check=True)
        tempfile.tempdir = disk
        try:
            with programs("1", kind=Node) as (node,):
                node.start()
                check(node, Path(disk) / "filler")
                check_start(node, Path(disk) / "filler")
        finally:
            subprocess.run(["umount", "--lazy", disk], check=True)


if __name__ == "__main__":
    main()
