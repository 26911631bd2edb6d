"""The TypeScript client invites, joins and watches on two nodes, one of which is killed."""

from __future__ import annotations

import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest
import trio

from ops.mesh.nodes import await_exit, free_port
from tests.support import prepared_cluster
from tests.support.node_process import LIMIT_S, started
from tests.support.typescript import compiled_project, environment

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


def test_a_team_on_two_nodes_watches_across_a_crash(tmp_path: Path, optional_program) -> None:
    project = trio.run(compiled_project, tmp_path, optional_program("npm"), {})
    here, there = tmp_path / "here", tmp_path / "there"
    prepared_cluster.initialise(here)
    prepared_cluster.initialise(there)
    output = []
    with ExitStack() as running:
        running.enter_context(started(str(here)))
        watched = running.enter_context(started(str(there)))
        program = subprocess.Popen(
            ["node", "two-nodes.test.mjs"],
            cwd=project,
            env=environment(HERE=str(here), THERE=str(there), LISTEN=f"127.0.0.1:{free_port()}"),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        running.enter_context(program)
        running.callback(program.kill)
        for line in program.stdout:  # each of its tests has a deadline
            output.append(line)
            if line == "please kill the node\n":
                watched.kill()
                watched.wait(LIMIT_S)
                print("done", file=program.stdin, flush=True)
            elif line == "please start the node\n":
                watched = running.enter_context(started(str(there)))
                print("done", file=program.stdin, flush=True)
        status = program.wait(LIMIT_S)
    assert await_exit(tmp_path, LIMIT_S) == []
    assert status == 0, "".join(output)
    assert "please start the node\n" in output
