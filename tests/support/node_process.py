"""A new workspace, and `mnemesh up` on it as a process of its own."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from ops.mesh.nodes import ROOT
from tests.support import prepared_cluster

LIMIT_S = 60


@pytest.fixture
def workspace(tmp_path: Path) -> str:
    """A workspace whose node takes any free port."""
    prepared_cluster.initialise(tmp_path / "ws")
    return str(tmp_path / "ws")


@contextmanager
def started(workspace: str, **environment: str) -> Iterator[subprocess.Popen[str]]:
    """A node that is ready; it stops with the body."""
    process = subprocess.Popen(
        [sys.executable, "-m", "node.cli", "up", "--path", workspace],
        cwd=ROOT,
        env={**os.environ, **environment},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    try:
        assert process.stdout is not None
        told = ""
        for line in process.stdout:
            told += line
            if line.startswith("ready:"):
                break
        assert "ready:" in told, told
        yield process
        process.terminate()
        process.wait(LIMIT_S)
    finally:
        process.kill()
        process.communicate(timeout=LIMIT_S)
