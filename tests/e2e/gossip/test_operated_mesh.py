"""Two nodes that are run as ops/ says: joined by the commands of the compose file, then restored.

The containers of ops/compose.yaml are processes here: `docker compose exec` runs a command on the
workspace of a node.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from node.access.refusals import Unauthenticated
from node.access.tokens import load_or_create_secret, verify
from node.process.workspace import Workspace
from ops.mesh.evidence import rows_with
from ops.mesh.mesh_run import wait_until
from ops.mesh.nodes import ROOT, Node
from tests.e2e.programs import ask, programs, say
from tests.support.warm_program import shell_command

pytestmark = pytest.mark.e2e

COMPOSE = ROOT / "ops" / "compose.yaml"
DOCKER = """\
#!{python}
import os, sys
name, *command = sys.argv[6:]  # after: docker compose -f FILE exec -T
os.environ["MNEMESH_WORKSPACE"] = {root!r} + "/" + name
command = [{addresses!r}.get(each, each) for each in command]
os.execvp(command[0], command)
"""
MNEMESH = """\
#!/bin/sh
[ "$1" = init ] && set -- "$@" --port 0
cd {here} && exec {program} "$@"
"""


CHICKEN = "Roast the chicken with garlic"
FORGOTTEN = "Cook the soup of leek and potato slowly for dinner"
ERASED = "Bake bread with rye flour and honey, a recipe for dinner"
LATER = "Fry the potatoes in butter and sage for dinner"
NEW = "Steam the rice with saffron for dinner"
WAIT_S = 60.0


def blocks() -> list[str]:
    """The indented commands in the head of the file, one text for each block."""
    head = COMPOSE.read_text("utf-8").partition("\nname:")[0]
    lines = [line.removeprefix("#") for line in head.splitlines()]
    found = re.findall(r"(?:^   .*\n?)+", "\n".join(lines), re.M)
    return [re.sub(r"^   ", "", block, flags=re.M) for block in found]


def run(commands: str) -> str:
    """The output of some shell commands, which must end well."""
    done = subprocess.run(
        ["sh", "-euc", commands], capture_output=True, text=True, timeout=90, check=False
    )
    assert done.returncode == 0, done.stderr + done.stdout
    return done.stdout


def start_as_container(node: Node) -> None:
    """Start a node by the command of its container, in a workspace without settings."""
    (node.workspace / "agent.yaml").unlink()
    service = yaml.safe_load(COMPOSE.read_text("utf-8"))["services"][node.name]
    *shell, script = service["command"]
    for there, here in {
        "$$(hostname):3851": node.address,
        "0.0.0.0:3851": node.address,
        "/data": str(node.workspace),
    }.items():
        assert there in script
        script = script.replace(there, here)
    node.program = (*shell, script)
    node.start()


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Node, Node]]:
    """The first two nodes of the compose file in one project, with the agents ann and bob."""
    _, join, use = blocks()
    join, restart = join.rstrip().rsplit("\n", 1)
    assert restart == "docker compose -f ops/compose.yaml restart node2 node3"
    with programs("node1", "node2") as nodes, pytest.MonkeyPatch.context() as patched:
        programs_folder = tmp_path_factory.mktemp("bin")
        patched.setenv("PATH", f"{programs_folder}{os.pathsep}{os.environ['PATH']}")
        _write_stubs(programs_folder, nodes)
        for node in nodes:
            start_as_container(node)
        run(join.replace("node2 node3", "node2"))
        nodes[1].stop()
        nodes[1].start()
        run(f"{join.partition(chr(10))[0]}\n{use.rstrip().rpartition(chr(10))[0]}")
        yield nodes[0], nodes[1]


def _write_stubs(folder: Path, nodes: list[Node]) -> None:
    """Programs `docker` and `mnemesh` for these nodes."""
    root = str(nodes[0].workspace.parent)
    addresses = {f"{node.name}:3851": node.address for node in nodes}
    for name, text in {
        "docker": DOCKER.format(python=sys.executable, root=root, addresses=addresses),
        "mnemesh": MNEMESH.format(program=shell_command(), here=ROOT),
    }.items():
        (folder / name).write_text(text)
        (folder / name).chmod(0o755)


def recalled(node: Node, agent: str, text: str) -> bool:
    """Whether a recall by its own words finds a memory."""
    return text in [hit["content"] for hit in node.api.recall(agent, text)]


def test_the_commands_of_the_compose_file_make_a_mesh(pair: tuple[Node, Node]) -> None:
    _, two = pair
    wait_until(lambda: recalled(two, "bob", CHICKEN), WAIT_S, "the memory on node2")


def test_a_restore_beside_another_node_brings_back_nothing_that_was_deleted(
    pair: tuple[Node, Node],
) -> None:
    one, two = pair
    eve = {"name": "eve", "project": "team", "read_policy": "shared", "description": "cooking food"}
    one.api.post("/api/agents", eve)
    notes = one.workspace.parent / "notes.csv"
    notes.write_text(f"content\n{FORGOTTEN}\n", encoding="utf-8")
    importing = ("import", str(notes), "--agent", "ann", "--json")
    assert ask(one, *importing)["stored"] == 1
    forgotten = one.api.recall("ann", FORGOTTEN)[0]["id"]
    one.api.remember("eve", None, ERASED)
    for text in (CHICKEN, FORGOTTEN, ERASED):
        wait_until(lambda text=text: recalled(two, "bob", text), WAIT_S, text)

    token = one.api.post("/api/auth/token", {"role": "admin", "scope": "all"})["token"]
    folder = one.workspace.parent / "backup"
    manifest = ask(one, "backup", str(folder), "--json")
    assert (manifest["memories"], manifest["node_id"]) == (3, one.node_id)
    say(one, "forget", forgotten, "--agent", "ann")
    erased = one.command("erase", "agent", "eve", "--yes", "--wait", "closed")
    assert erased.returncode in (0, 2), erased.stderr
    one.api.remember("ann", None, LATER)
    wait_until(lambda: recalled(two, "bob", LATER), WAIT_S, LATER)
    one.stop()
    two.stop()
    shutil.rmtree(one.workspace)

    say(one, "restore", str(folder))
    one.spawn()
    waiting = "waiting for the deletions of the other nodes in team"
    wait_until(lambda: waiting in one.log.read_text(encoding="utf-8"), WAIT_S, "the wait")
    refused = one.command("recall", FORGOTTEN, "--agent", "ann")
    assert (refused.returncode, waiting in refused.stderr) == (1, True)
    assert not (one.workspace / ".daemon" / "agent.sock").exists()
    assert one.command("restore-check").returncode == 2

    two.start()
    one.wait_ready()
    (repeated,) = ask(one, "restore-check", "--json")["repeated"]
    status = one.command("erasure", "status", repeated["erasure_id"])
    assert (status.returncode, "physical at node" in status.stdout) == (2, True)
    assert one.api.get(f"/api/erasures/{repeated['erasure_id']}/certificate")
    with pytest.raises(Unauthenticated, match="invalid signature"):
        verify(token, load_or_create_secret(Workspace(one.workspace).auth_secret), 0)
    assert ask(one, *importing)["stored"] == 0
    assert rows_with(one, [], [FORGOTTEN, ERASED]) == []
    assert [recalled(one, "ann", text) for text in (FORGOTTEN, ERASED)] == [False, False]
    assert recalled(one, "ann", CHICKEN)
    assert "eve" not in [agent["name"] for agent in one.api.get("/api/agents")["agents"]]
    wait_until(lambda: recalled(one, "ann", LATER), WAIT_S, "the memory since the backup")
    one.api.remember("ann", None, NEW)
    wait_until(lambda: recalled(two, "bob", NEW), WAIT_S, "a memory since the restore")
