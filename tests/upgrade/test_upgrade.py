"""A node opens the workspace of an earlier version, with everything in it, and continues."""

from __future__ import annotations

import asyncio
import json
import shutil
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import asyncpg
import pytest

from ops.mesh import evidence
from ops.mesh.nodes import Node
from storage.identity.keyring import KeyStore, agent_id_of, public_bytes
from storage.model import id_text
from storage.postgres.embedded import run_embedded
from storage.settings import EmbeddedSettings
from tests.e2e.programs import ask, hits, programs, say
from tests.upgrade.write import ARCHIVE, FOLDERS

pytestmark = [pytest.mark.postgres, pytest.mark.e2e]


def restore(node: Node) -> dict[str, Any]:
    """Put the archive in the place of the node's own files."""
    for name in FOLDERS:
        shutil.rmtree(node.workspace / name, ignore_errors=True)
    with tarfile.open(ARCHIVE) as archive:
        archive.extractall(node.workspace, filter="tar")
    script = (node.workspace / "database.sql").read_text(encoding="utf-8")

    async def load(target: dict[str, Any]) -> None:
        connection = await asyncpg.connect(**target)
        await connection.execute(script)
        await connection.close()

    with run_embedded(node.workspace / "memory" / "pg", node.log, EmbeddedSettings()) as server:
        asyncio.run(load(server.connect_kwargs))
    expected: dict[str, Any] = json.loads((node.workspace / "expected.json").read_bytes())
    return expected


@pytest.fixture(scope="module")
def upgraded() -> Iterator[tuple[Node, dict[str, Any]]]:
    """A running node on the archive, and what is in it."""
    with programs("1") as (node,):
        expected = restore(node)
        node.start()
        yield node, expected


def test_every_memory_is_there_and_found(upgraded: tuple[Node, dict[str, Any]]) -> None:
    node, expected = upgraded
    listed = ask(node, "list", "--agent", "writer", "--json")["memories"]
    assert {each["id"]: each["content"] for each in listed} == expected["kept"]
    for text in expected["kept"].values():
        assert hits(node, "writer", text)[0] == text
    assert ask(node, "audit", "graph", "--json")["drift"] == {}


def test_agents_have_ids_that_are_made_from_their_keys(
    upgraded: tuple[Node, dict[str, Any]],
) -> None:
    node, _ = upgraded
    keys = KeyStore(node.workspace / "keys")
    found = {each["name"]: each["id"] for each in ask(node, "agent", "list", "--json")["agents"]}
    assert {"default", "writer"} <= found.keys()
    assert {id_text(agent_id) for agent_id in keys.agent_ids()} == set(found.values())
    for agent_id in keys.agent_ids():
        key = keys.agent(agent_id)
        assert key is not None
        assert agent_id_of(public_bytes(key)) == agent_id


def test_the_role_of_the_node_owns_no_table_any_more(upgraded: tuple[Node, dict[str, Any]]) -> None:
    owners = "SELECT DISTINCT tableowner FROM pg_tables WHERE schemaname = 'public'"
    assert [row[0] for row in evidence.query(upgraded[0], owners)] == ["mnemesh_owner"]


def test_an_old_certificate_verifies(upgraded: tuple[Node, dict[str, Any]], tmp_path: Path) -> None:
    node, expected = upgraded
    say(
        node,
        "erasure",
        "certificate",
        expected["erasure"],
        "-o",
        str(tmp_path),
        "--with",
        "proof,head,trust",
    )
    files = [f"--{name}={tmp_path / name}.json" for name in ("proof", "head", "trust")]
    checked = node.command("erasure", "verify", str(tmp_path / "certificate.json"), *files)
    assert checked.returncode == 2, checked.stdout  # valid; a single node has no witness


def test_it_continues(upgraded: tuple[Node, dict[str, Any]]) -> None:
    node, expected = upgraded
    ask(node, "recover", expected["deleted"], "--agent", "writer", "--json")
    ask(node, "remember", "Written after the upgrade", "--agent", "writer", "--json")
    assert hits(node, "writer", "after the upgrade")[0] == "Written after the upgrade"
    done = node.command("erase", "agent", "writer", "--yes", "--json")
    assert done.returncode == 2, done.stderr  # bytes and backups are pending
    assert json.loads(done.stdout)["state"] in ("certified", "closed")
