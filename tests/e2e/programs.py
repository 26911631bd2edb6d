"""Starts real nodes for tests by the command line, and stops and deletes them afterwards."""

from __future__ import annotations

import json
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from ops.mesh.nodes import Node, await_exit, free_port
from tests.support import prepared_cluster
from tests.support.warm_program import WarmNode


@contextmanager
def programs(*names: str, kind: type[Node] = WarmNode) -> Iterator[list[Node]]:
    """Initialised workspaces with a gossip address each; whatever was started ends with it.

    The folder has a short path, because a socket's name has room for 107 bytes only.
    """
    root = Path(tempfile.mkdtemp(prefix="mne-"))
    root.chmod(0o755)
    nodes = [kind(name, root / name, root / f"{name}.log", free_port(), {}) for name in names]
    try:
        for node in nodes:
            prepared_cluster.initialise(node.workspace)
            file = node.workspace / "agent.yaml"
            text = file.read_text(encoding="utf-8")
            gossip = f"gossip:\n  listen: {node.address}\n  repair: {{period_s: 2}}\n"
            if len(nodes) > 1:  # these meshes select by interest, and ask only when told to
                text += "search: {reach: local}\n"
                gossip += "  keep_all: 0\n  min_copies: 0\n"
            file.write_text(f"{text}\n{gossip}", encoding="utf-8")
        yield nodes
    finally:
        for node in nodes:
            node.kill()
        assert await_exit(root) == []
        shutil.rmtree(root, ignore_errors=True)


def say(node: Node, *arguments: str) -> str:
    """What a command printed; it must end well."""
    done = node.command(*arguments)
    assert done.returncode == 0, f"mnemesh {' '.join(arguments)}: {done.stderr}{done.stdout}"
    return done.stdout


def ask(node: Node, *arguments: str) -> Any:
    """The JSON that a command printed; it must end well."""
    return json.loads(say(node, *arguments))


def hits(node: Node, agent: str, query: str) -> list[str]:
    """Contents that a recall finds, best first."""
    return [hit["content"] for hit in node.api.recall(agent, query)]


def add_agents(node: Node, project: str, description: str, *names: str) -> None:
    """Agents of a project whose memories others may read."""
    for name in names:
        agent = {"name": name, "project": project, "read_policy": "shared"}
        node.api.post("/api/agents", agent | {"description": description})
