"""Workspaces that share a database under a cluster key: keys, files, lease and fence."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest
import trio
import yaml

from erasure import requests
from node.access.cluster_keys import KEY, KEY_FILE, cluster_key, take_new_token_secret
from node.access.tokens import load_or_create_secret
from node.config.load import load_config
from node.config.reload import Reloader
from node.config.secret_store import SecretStore
from node.process.roles import Role
from node.process.workspace import Workspace
from node.runtime.app import open_node
from node.runtime.failover import StartAgain
from node.runtime.failover_start import WAS_ACTIVE, Candidate
from node.services import Services
from node.serving import standby
from storage.errors import NotActive, StartRefused, ungrouped
from storage.identity.keyring import KeyStore
from storage.model import Scope, ScopeKind
from storage.postgres.connector import NotConnected
from storage.postgres.database_errors import DRIVER_ERRORS
from storage.postgres.failover_lock import FailoverLock
from storage.postgres.migrate import run_script
from storage.postgres.pool import Tx
from storage.postgres.queries import Query
from storage.rows.deletion import deletion_log, erasures
from storage.rows.local.node_files import ClusterKeyError
from storage.settings import DatabaseSettings
from tests.support.erasure_nodes import request

pytestmark = pytest.mark.slow

CLUSTER_KEY = bytes(range(32))
ROWS = Query("rows", "SELECT id || sealed AS data FROM node_files", ())


class Machines:
    """Workspaces by name, all with one database."""

    def __init__(self, folder: Path, target: dict[str, Any]) -> None:
        self.folder = folder
        host, port = quote(str(target["host"]), safe=""), target["port"]
        self.dsn = f"postgresql://{target['user']}@/{target['database']}?host={host}&port={port}"

    def workspace(self, name: str) -> Workspace:
        workspace = Workspace(self.folder / name)
        workspace.prepare()
        config = {
            "database": {"dsn": self.dsn, "lease": "10m"},
            "embedding": {"provider": "precomputed", "model": "plain", "dimensions": 8},
        }
        (workspace.root / "agent.yaml").write_text(yaml.safe_dump(config), encoding="utf-8")
        return workspace

    @asynccontextmanager
    async def node(
        self, name: str, key: bytes | None = CLUSTER_KEY, *, waits: bool = True
    ) -> AsyncIterator[Services]:
        workspace = self.workspace(name)
        load = partial(load_config, workspace.root, {})
        candidate = None if key is None else Candidate(key, waits)
        with ungrouped():
            async with (
                trio.open_nursery() as nursery,
                open_node(workspace, Reloader(load().config, load), nursery, candidate) as node,
            ):
                if node.lifecycle.role is Role.ACTIVE:
                    await node.workers.clock_reserve.extend()
                yield node

    async def refusal(self, name: str, key: bytes | None, *, waits: bool = True) -> str:
        with pytest.raises(StartRefused) as refused:
            async with self.node(name, key, waits=waits):
                pass
        return f"{refused.value.code}: {refused.value}"


@pytest.fixture
def machines(
    tmp_path: Path, database_target: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> Machines:
    monkeypatch.setattr("storage.postgres.failover_lock.RENEW_S", 0.05)
    return Machines(tmp_path, database_target)


def test_the_cluster_key_is_64_hex_digits_in_a_variable_or_a_file(tmp_path: Path) -> None:
    file = tmp_path / "key"
    file.write_text(f"{CLUSTER_KEY.hex()}\n", encoding="ascii")
    assert cluster_key({}) is None
    assert (
        cluster_key({KEY: CLUSTER_KEY.hex()}) == cluster_key({KEY_FILE: str(file)}) == CLUSTER_KEY
    )
    for environ, text in (
        ({KEY: "password"}, "must be 64 hex digits"),
        ({KEY_FILE: __file__}, "must contain 64 hex digits"),
        ({KEY_FILE: str(tmp_path / "none")}, "cannot read"),
        ({KEY: CLUSTER_KEY.hex(), KEY_FILE: str(file)}, "not both"),
    ):
        with pytest.raises(ClusterKeyError, match=text):
            cluster_key(environ)


async def test_a_workspace_moves_its_keys_in_and_only_the_right_key_starts(
    machines: Machines,
) -> None:
    async with machines.node("a", None) as single:
        bob = await single.registry.put("bob")
        node_id, folder = single.local.node_id, single.workspace.keys
        secret = load_or_create_secret(single.workspace.auth_secret)
    pem = (folder / "node.key").read_bytes()
    assert "restart that node with the cluster key" in await machines.refusal("b", CLUSTER_KEY)

    async with machines.node("a", waits=False) as active:
        assert active.local.node_id == node_id
        assert active.local.keys.has_agent(bob.id)
        assert active.shared is not None
        assert active.shared.read(".daemon/auth-secret") == secret
        assert {each.name for each in folder.iterdir()} == {"in-database", "node.crt"}
        assert not active.workspace.auth_secret.exists()
        stored = b"".join(row["data"] for row in await active.db.autocommit(ROWS))
        assert not any(each in stored for each in (pem[30:60], secret, bob.id.hex().encode()))

        assert "cluster_key: the cluster key does not" in await machines.refusal("b", bytes(32))
        for name in ("a", "c"):
            assert "cluster_key: the node's keys are" in await machines.refusal(name, None)
        assert "add --standby" in await machines.refusal("b", CLUSTER_KEY, waits=False)
        other = KeyStore(machines.workspace("other").keys)
        other.node()
        other.own_handle_key()
        assert "database_taken" in await machines.refusal("other", CLUSTER_KEY)

        active.workspace.auth_secret.write_bytes(bytes(32))
        take_new_token_secret(active.workspace, active.shared)
        assert active.shared.read(".daemon/auth-secret") == bytes(32)

    async with machines.node("b") as second, machines.node("a", waits=False) as former:
        assert (second.lifecycle.role, former.lifecycle.role) == (Role.ACTIVE, Role.STANDBY)
        assert second.local.node_id == former.local.node_id == node_id


async def test_keys_and_files_reach_a_standby_and_an_erasure_removes_them_there(
    machines: Machines,
) -> None:
    async with machines.node("a") as active, machines.node("b") as waiting:
        assert active.shared
        assert active.shared.on_change
        assert waiting.shared
        bob = await active.registry.put("bob")
        for node, text in ((active, "Bob likes tea."), (waiting, "A draft.")):
            (node.workspace.agents / "bob").mkdir()
            (node.workspace.agents / "bob" / "USER.md").write_text(text, encoding="utf-8")
        SecretStore(active.workspace.secrets, {}).put("API_KEY", b"value")
        await active.shared.on_change()
        await waiting.shared.refresh()
        copies = {each.name: each.read_bytes() for each in waiting.workspace.agents.glob("bob/*")}
        assert copies == {"USER.md": b"Bob likes tea.", "USER.md.local": b"A draft."}
        assert SecretStore(waiting.workspace.secrets, {}).get("API_KEY") == b"value"
        key = waiting.local.keys.agent(bob.id)
        assert key is not None
        with pytest.raises(NotActive):
            key.sign(b"anything")
        with pytest.raises(NotActive):
            waiting.local.keys.create_agent()

        done = await requests.erase(active.erasure, request(Scope(ScopeKind.AGENT, bob.id)))
        row = await active.db.read(erasures.get, done.erasure_id)
        assert row is not None
        assert row.tiers is not None
        tiers = row.tiers["tiers"]
        assert tiers["file.agent"]["level"] == "L1"
        assert tiers["file.agent"]["n"] >= 2
        await waiting.shared.refresh()
        for node in (active, waiting):
            assert node.shared is not None
            assert not node.shared.names("agents/")
            assert not node.local.keys.has_agent(bob.id)
            assert not [*node.workspace.agents.iterdir()]


async def test_a_successor_ends_the_open_transactions_of_a_leader_that_stopped_renewing(
    machines: Machines,
) -> None:
    async def depose_a_frozen_leader() -> None:
        old, new = (FailoverLock(machines.dsn, DatabaseSettings(), name, 600) for name in "ab")
        try:
            assert await old.take_unless_used() is None
            connection = await old.dial()
            assert old._heart is not None
            old._heart.cancel()  # its connections stay open, as those of a paused process do
            old.drop = lambda: None  # type: ignore[method-assign]
            await connection.execute("UPDATE node_lease SET seconds = 0.1")
            await connection.execute("BEGIN; INSERT INTO node_state VALUES ('late', '')")
            await new.take_when_free()
            with pytest.raises(DRIVER_ERRORS):
                await connection.execute("COMMIT")
            with pytest.raises(NotConnected):
                await old.dial()
            with pytest.raises(StartRefused, match="taken over"):
                await old.take_again()
        finally:
            await old.release()
            await new.hand_over(restarts=False)

    async with machines.node("a") as node:
        assert isinstance(node.db.lock, FailoverLock)
        await node.asyncio_thread.call(lambda: node.db.lock.hand_over(restarts=False))  # type: ignore[union-attr]
        with pytest.raises(NotActive):
            node.local.identity.private_key.sign(b"anything")
        assert not node.mesh.links.may_serve()
        await node.asyncio_thread.call(depose_a_frozen_leader)


async def test_a_standby_with_deletions_that_a_failover_lost_takes_over_to_apply_them(
    machines: Machines,
) -> None:
    async def delete(tx: Tx) -> None:
        tx.log_deletion("sessions", [])

    async with machines.node("a") as first:
        assert first.lifecycle.failover is not None
        key = first.lifecycle.failover.deletions.key
        before = await first.db.read(deletion_log.position, key) or 0
        await first.db.transact(delete)
        await first.db.transact(deletion_log.set_position, before, key)
    (first.workspace.ledger / WAS_ACTIVE).write_text("an earlier timeline", encoding="ascii")

    async with machines.node("b") as second, machines.node("a") as former:
        assert second.db.lock is not None
        assert former.lifecycle.role is Role.STANDBY
        async with trio.open_nursery() as nursery:
            nursery.start_soon(standby.wait_for_lock, former)
            await second.asyncio_thread.call(second.db.lock.wait_lost)
            await second.asyncio_thread.call(shorten_lease, machines.dsn)
        with pytest.raises(StartAgain, match="went back"):
            async with AsyncExitStack() as stack:
                await stack.enter_async_context(standby.take_over(former))
    async with machines.node("a") as again:
        assert again.lifecycle.failover is not None
        assert again.lifecycle.failover.rollback is not None
        assert again.lifecycle.failover.rollback.deletions == 1


async def shorten_lease(dsn: str) -> None:
    await run_script(dsn, "UPDATE node_lease SET seconds = 0.1")
