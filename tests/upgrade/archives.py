"""Puts the recorded workspaces of a release in place."""

from __future__ import annotations

import asyncio
import json
import shutil
import tarfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import asyncpg
import yaml

from ops.mesh.nodes import COMMAND, Node
from storage.postgres.embedded import run_embedded
from storage.settings import EmbeddedSettings
from tests.e2e.programs import programs
from tests.support import prepared_cluster
from tests.upgrade.launch import COPIES
from tests.upgrade.replay import COMMITS, RELEASES, Caller, run_import, until


def unpack(commit: str, folder: Path) -> Path:
    with tarfile.open(RELEASES / commit / "workspaces.tar.xz") as archive:
        archive.extractall(folder, filter="tar")
    return folder


def recorded_answers(commit: str) -> dict[str, Any]:
    return json.loads((RELEASES / commit / "answers.json").read_bytes())


def recorded_surface() -> set[str]:
    """The facts of the last release, as `surface.py` lists them."""
    return set((RELEASES / COMMITS[-1] / "surface.txt").read_text(encoding="utf-8").splitlines())


async def load_database(target: dict[str, Any], workspace: Path) -> None:
    """Execute the SQL of an unpacked workspace in an empty database."""
    script = await asyncio.to_thread((workspace / "database.sql").read_text, encoding="utf-8")
    connection = await asyncpg.connect(**target)
    try:
        await connection.execute(script)
    finally:
        await connection.close()


def install(workspace: Path, node: Node, **gossip: Any) -> None:
    """Replace the files and the database of a node that never ran by an unpacked workspace."""
    shutil.rmtree(node.workspace / "keys")
    shutil.rmtree(node.workspace / "memory" / "pg")
    prepared_cluster.place(node.workspace / "memory" / "pg")
    for folder in (workspace, workspace / "memory"):
        shutil.copymode(node.workspace / folder.relative_to(workspace), folder)
    shutil.copytree(workspace, node.workspace, dirs_exist_ok=True)
    node.config = yaml.safe_load((workspace / "agent.yaml").read_bytes())
    if "backup" in node.config:
        node.config["backup"]["keyring"] = str(workspace.with_name("keyring"))
    # An overdue rewrite of the files at the start would change the recorded answers.
    node.config.setdefault("erasure", {}).setdefault("physical", "manual")
    node.write_config({"gossip": {"repair": {"period_s": 1}} | gossip})
    settings = EmbeddedSettings(durable=False)
    with run_embedded(node.workspace / "memory" / "pg", node.log, settings) as server:
        asyncio.run(load_database(server.connect_kwargs, workspace))


@contextmanager
def running_alone(files: Path, name: str) -> Iterator[Node]:
    """A node without peers on one of the unpacked workspaces."""
    with programs(name) as (node,):
        install(files / name, node, name=name)
        node.start()
        yield node


@contextmanager
def running_mesh(files: Path) -> Iterator[tuple[Node, Node]]:
    """Nodes on the unpacked workspaces `a` and `b`, once they have compared what they hold."""
    with programs("a", "b") as (a, b):
        install(files / "a", a, name="a", listen=a.address, **COPIES)
        install(files / "b", b, name="b", peers=[a.address], **COPIES)
        a.start()
        b.start()
        until(lambda: _is_in_step(a, "b") and _is_in_step(b, "a"))
        yield a, b


def _is_in_step(node: Node, other: str) -> bool:
    members = node.api.get("/api/members")["members"]
    return any(each["name"] == other and each["in_step"] for each in members)


def import_again(node: Node, files: Path, *arguments: str) -> Any:
    """Import from the unpacked `home`, as on the release's machine; returns the report."""
    return run_import([*COMMAND, "import", *arguments], files, node.environment())


def caller(node: Node) -> Caller:
    """Calls of a running node's own user."""
    return Caller(node.api.url, (node.workspace / ".daemon" / "credential").read_text().strip())
