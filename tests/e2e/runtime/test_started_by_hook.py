"""A hook starts a node that has ended, unless `mnemesh down` stopped it."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from mnemesh import hook
from mnemesh.assistants import autostart
from mnemesh.lease import PROGRAM
from node.process.workspace import Workspace
from tests.support import prepared_cluster
from tests.support.mesh import until

pytestmark = [pytest.mark.postgres, pytest.mark.e2e]


def run(*command: object, given: str = "") -> str:
    arguments = [*map(str, command)]
    done = subprocess.run(arguments, input=given, capture_output=True, text=True, check=True)
    return done.stdout


async def test_a_hook_starts_the_node_until_it_is_stopped_on_purpose(tmp_path: Path) -> None:
    workspace = Workspace(tmp_path / "ws")
    prepared_cluster.initialise(workspace.root)
    path, attempt = f"--path={workspace.root}", workspace.root / autostart.ATTEMPT

    def fire(name: str, **fields: str) -> str:
        event = json.dumps({"hook_event_name": name, "session_id": "s", "cwd": "/"} | fields)
        return run(sys.executable, "-I", "-S", hook.__file__, "--harness=codex", path, given=event)

    async def is_ready() -> bool:
        return not attempt.exists()

    try:
        assert "is starting" in fire("SessionStart")
        fire("UserPromptSubmit", prompt="The staging database is heron-7")
        await until(is_ready, "the node did not start")
        assert "heron-7" in run(*PROGRAM, "session", "show", "s", path)
    finally:
        run(*PROGRAM, "down", path)
    assert "after `mnemesh up`" in fire("SessionStart")
    assert (attempt.exists(), workspace.running_pid()) == (False, None)
