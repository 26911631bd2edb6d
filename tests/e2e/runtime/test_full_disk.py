"""A full disk: memories are refused, recalls go on, and the node heals by itself."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from ops.mesh.nodes import ROOT
from tests.support.namespaces import ORDINARY_USER

pytestmark = pytest.mark.e2e


def test_a_node_on_a_full_disk_refuses_memories_and_heals() -> None:
    """The checks are in `full_disk`."""
    namespace = ["unshare", "--mount", *(ORDINARY_USER if os.geteuid() else ())]
    done = subprocess.run(
        [*namespace, sys.executable, "-m", "tests.e2e.full_disk"],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
        timeout=120,
    )
    assert done.returncode == 0, done.stderr[-3000:]
