"""Backups: what they contain, and what a restore refuses."""

from __future__ import annotations

import errno
import json
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

import msgspec
import pytest
from click.testing import CliRunner, Result

from gossip.service import quarantine_content
from node.access.refusals import Unauthenticated
from node.access.tokens import load_or_create_secret, verify
from node.admin.backup import BackupRefused, Manifest, ProgressCallback, read_backup
from node.admin.restore import finish_restore
from node.cli.main import cli
from node.config.load import Config
from node.config.secret_store import SecretStore
from node.process.workspace import Workspace
from storage.identity.clock import to_bytes
from storage.rows.local import node_state
from storage.rows.mesh import peers
from tests.support.agent_calls import Caller
from tests.support.memory import World
from tests.support.services import Edge, edge

__all__ = ["edge"]

pytestmark = pytest.mark.postgres

ROOT = Path(__file__).resolve().parents[3]


def command(*args: str | Path) -> Result:
    """Run a command in this process."""
    return CliRunner().invoke(cli, [str(arg) for arg in args])


@pytest.fixture(scope="module")
def workspace(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """The workspace of a stopped node; files are made as by the program."""
    mask = os.umask(0o077)
    place = tmp_path_factory.mktemp("node") / "ws"
    assert command("init", "--path", place).exit_code == 0
    assert command("migrate", "--path", place).exit_code == 0
    yield place
    os.umask(mask)


@pytest.fixture(scope="module")
def backup(workspace: Path) -> Path:
    """A backup of that node."""
    folder = workspace.with_name("backup")
    SecretStore(workspace / ".secrets", {}).put("API_KEY", b"x")
    done = command("backup", folder, "--path", workspace)
    assert done.exit_code == 0, done.stderr
    assert "keep it secret" in done.stderr
    return folder


def changed(file: Path, data: bytes, backup: Path, target: Path) -> Result:
    """The result of a restore while a file of the backup has other bytes."""
    whole = file.read_bytes()
    file.write_bytes(data)
    try:
        return command("restore", backup, "--path", target)
    finally:
        file.write_bytes(whole)


@pytest.mark.slow
def test_a_backup_has_keys_and_settings_for_its_owner_alone(backup: Path) -> None:
    names = {file.relative_to(backup).as_posix() for file in backup.rglob("*") if file.is_file()}
    manifest = json.loads((backup / "manifest.json").read_text())
    assert names - {"manifest.json"} == set(manifest["files"])
    assert {"database.dump", "workspace/agent.yaml", "workspace/keys/node.key"} <= names
    assert "workspace/.secrets/secrets.enc" in names
    assert not any("ledger" in name or "/pg" in name or "/.key" in name for name in names)
    modes = {(each.is_dir(), each.stat().st_mode & 0o777) for each in [backup, *backup.rglob("*")]}
    assert modes == {(True, 0o700), (False, 0o600)}


def test_a_restore_refuses_a_folder_with_files(backup: Path, tmp_path: Path) -> None:
    (tmp_path / "notes.txt").write_text("mine")
    done = command("restore", backup, "--path", tmp_path)
    assert done.exit_code == 1
    assert f"{tmp_path} is not empty" in done.stderr
    assert [each.name for each in tmp_path.iterdir()] == ["notes.txt"]


def test_a_restore_leaves_what_came_while_it_checked(
    backup: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Another restore or a node can fill the folder meanwhile."""
    place = tmp_path / "new"

    def check(folder: Path, say: ProgressCallback) -> Manifest:
        place.mkdir()
        (place / "notes.txt").write_text("mine")
        return read_backup(folder, say)

    monkeypatch.setattr("node.admin.restore.read_backup", check)
    done = command("restore", backup, "--path", place)
    assert done.exit_code == 1
    assert f"{place} is not empty" in done.stderr
    assert [each.name for each in place.iterdir()] == ["notes.txt"]


@pytest.mark.parametrize("name", ["database.dump", "workspace/keys/node.key", "manifest.json"])
def test_a_restore_names_a_damaged_file_and_makes_nothing(
    backup: Path, tmp_path: Path, name: str
) -> None:
    data = bytearray((backup / name).read_bytes())
    data[len(data) // 2] ^= 1
    done = changed(backup / name, data, backup, tmp_path / "new")
    assert done.exit_code == 1
    assert f"{backup / name} is damaged" in done.stderr
    assert not (tmp_path / "new").exists()


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        (
            {"version": "9.1", "schema": 900, "compat": 900},
            "created by mnemesh 9.1 with schema 900",
        ),
        ({"created_at": datetime(2020, 1, 1, tzinfo=UTC)}, "older than 90 days"),
    ],
)
def test_a_restore_refuses_a_backup_of_a_newer_version_or_too_old(
    backup: Path, tmp_path: Path, changes: dict[str, Any], reason: str
) -> None:
    file = backup / "manifest.json"
    written = msgspec.json.decode(file.read_bytes(), type=Manifest)
    other = msgspec.structs.replace(written, **changes)
    signed = msgspec.structs.replace(other, sha256=other.digest())
    done = changed(file, msgspec.json.encode(signed), backup, tmp_path / "new")
    assert done.exit_code == 1
    assert reason in done.stderr
    assert not (tmp_path / "new").exists()


def test_a_backup_never_replaces_another(backup: Path, workspace: Path) -> None:
    done = command("backup", backup, "--path", workspace)
    assert done.exit_code == 1
    assert f"{backup} exists" in done.stderr


def test_a_backup_is_not_written_into_the_workspace(workspace: Path) -> None:
    """The next backup would contain it, with what was erased since."""
    done = command("backup", workspace / "backups" / "1", "--path", workspace)
    assert done.exit_code == 1
    assert "is inside the workspace" in done.stderr
    assert not (workspace / "backups").exists()


@pytest.mark.slow
def test_a_terminated_backup_leaves_no_copy(workspace: Path, tmp_path: Path) -> None:
    command = [sys.executable, "-m", "node.cli", "backup", tmp_path / "new", "--path", workspace]
    for _ in range(10):  # a backup may end before the signal arrives
        with subprocess.Popen(command, cwd=ROOT, stderr=subprocess.PIPE, text=True) as process:
            while process.poll() is None and not any(tmp_path.iterdir()):
                time.sleep(0.005)
            process.terminate()
            _, said = process.communicate(timeout=60)
        if not (tmp_path / "new").exists():
            break
        shutil.rmtree(tmp_path / "new")
    assert (process.returncode, said.strip()) == (1, "aborted")
    assert not any(tmp_path.iterdir())


def test_a_full_disk_is_one_line(
    workspace: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr("node.admin.backup.copy_file", refuse)
    done = command("backup", tmp_path / "new", "--path", workspace)
    assert (done.exit_code, done.stderr) == (1, "Error: cannot write: No space left on device\n")
    assert not any(tmp_path.iterdir())


def test_a_folder_that_cannot_be_written_is_named(workspace: Path) -> None:
    done = command("backup", "/proc/backup", "--path", workspace)
    assert done.exit_code == 1
    assert done.stderr.startswith("Error: /proc/.backup.")


def test_a_failed_restore_leaves_nothing(
    backup: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("MNEMESH_DSN", "no address")
    done = command("restore", backup, "--path", tmp_path / "new")
    assert done.exit_code == 1
    assert not (tmp_path / "new").exists()


@pytest.mark.parametrize("verb", [("up", "--detach"), ("restore", "--finish"), ("doctor",)])
def test_an_empty_data_folder_is_not_taken_for_a_restored_backup(
    tmp_path: Path, verb: tuple[str, ...]
) -> None:
    place = Workspace(tmp_path / "ws")
    assert command("init", "--path", place.root, "--port", "0").exit_code == 0
    (place.ledger / "hlc").write_bytes(to_bytes(1 << 60))
    place.pg.mkdir()
    done = command(*verb, "--path", place.root)
    assert (done.exit_code != 0, [*place.pg.iterdir()]) == (True, [])
    assert all(each in " ".join(done.output.split()) for each in ("is empty", "mount it"))


def test_a_workspace_of_an_interrupted_restore_is_refused(workspace: Path) -> None:
    (workspace / ".restoring").touch()
    done = command("migrate", "--path", workspace)
    (workspace / ".restoring").unlink()
    assert done.exit_code == 1
    assert "its restore was interrupted" in done.stderr


def test_a_database_older_than_the_nodes_files_is_accepted_by_finish(workspace: Path) -> None:
    """After a restore to a point in time; `hlc` is what the start compares."""
    (workspace / "ledger" / "hlc").write_bytes(to_bytes(1 << 60))
    (workspace / "ledger" / "ledger.jsonl").write_text("{}\n")
    secret = load_or_create_secret(Workspace(workspace).auth_secret)
    done = command("restore", "--finish", "--accept", "--keep-tokens", "--path", workspace)
    assert done.exit_code == 0, done.stderr
    assert load_or_create_secret(Workspace(workspace).auth_secret) == secret
    (kept,) = (workspace / "ledger").iterdir()
    assert kept.name.startswith("ledger-until-")


@pytest.mark.parametrize("options", [(), ("--alone",)])
def test_a_restore_that_cannot_learn_the_later_deletions_needs_accept(
    backup: Path, tmp_path: Path, options: tuple[str, ...]
) -> None:
    place = tmp_path / "new"
    refused = command("restore", backup, "--path", place, *options)
    assert (refused.exit_code, place.exists()) == (1, False)
    assert "cannot learn what was deleted" in refused.stderr
    assert command("restore", backup, "--path", place, "--accept", *options).exit_code == 0
    assert "pass --accept" in command("restore", "--finish", "--alone", "--path", place).stderr


async def test_a_restore_relies_on_peers_only_if_it_has_some_and_waits_for_them(edge: Edge) -> None:
    world, node_id = edge.world, edge.world.node.node_id
    finish = partial(finish_restore, edge.services.workspace, world.db, Config(), world.now[0])
    await node_state.claim_database(world.db, node_id, "here")
    await edge.post("/api/projects", {"name": "team"})
    project = await world.value("SELECT project_id FROM projects")
    await world.db.transact(peers.put_members, project, [node_id])
    with pytest.raises(BackupRefused, match="the node has no peers"):
        await finish(catch_up=True)
    await world.db.transact(peers.put_members, project, [world.node.new_id()])
    assert not (await finish(catch_up=True)).knows_deletions
    with pytest.raises(BackupRefused, match="--alone asks no peer"):
        await finish(catch_up=False)
    assert await world.db.read(node_state.get, node_state.RESTORED) is not None


@pytest.mark.parametrize("is_private", [False, True])
async def test_peers_vouch_only_for_a_backup_whose_memories_are_all_shared(
    edge: Edge, is_private: bool
) -> None:
    world, node_id = edge.world, edge.world.node.node_id
    finish = partial(finish_restore, edge.services.workspace, world.db, Config(), world.now[0])
    await node_state.claim_database(world.db, node_id, "here")
    for name in ("team", "solo"):
        await edge.post("/api/projects", {"name": name})
        await edge.post("/api/agents", {"name": name, "project": name, "read_policy": "shared"})
    project = await world.value("SELECT project_id FROM projects WHERE name = 'team'")
    await world.db.transact(peers.put_members, project, [node_id, world.node.new_id()])
    await Caller(edge.services, "team")("remember", content="The gate is open.")
    await finish(catch_up=True)

    caller = Caller(edge.services, "team" if is_private else "solo")
    await caller(
        "remember", content="It is 4711.", visibility="private" if is_private else "global"
    )
    with pytest.raises(BackupRefused, match="which of its unshared memories were forgotten"):
        await finish(catch_up=True)
    await finish(catch_up=True, accept=True)
    assert await world.db.read(node_state.get, node_state.RESTORED) is not None  # it still waits


@pytest.mark.parametrize("verb", ["backup", "restore-check"])
def test_an_empty_mount_point_does_not_become_a_workspace(tmp_path: Path, verb: str) -> None:
    (root := tmp_path / "disk").mkdir()
    done = command(verb, *([tmp_path / "new"] if verb == "backup" else []), "--path", root)
    assert (done.exit_code, [*root.iterdir()]) == (1, [])
    assert "is empty; if the workspace is on another disk, mount it" in done.stderr


async def test_a_restore_alone_ends_the_quarantine_of_an_earlier_start(world: World) -> None:
    await world.db.transact(quarantine_content, world.node.new_id())
    await world.db.transact(node_state.mark_restored, catch_up=False)
    assert await world.rows("SELECT key FROM node_state WHERE key LIKE 'quarantine:%'") == []


async def test_finish_refuses_a_database_older_than_the_tombstones_of_peers(
    world: World, tmp_path: Path
) -> None:
    await world.db.transact(node_state.put, "last_seen_wall", world.ms().to_bytes(8, "big"))
    world.pass_time(days=91)
    with pytest.raises(BackupRefused, match="older than 90 days"):
        await finish_restore(Workspace(tmp_path), world.db, Config(), world.now[0], catch_up=True)


async def test_a_restore_without_a_log_of_revocations_ends_all_tokens(edge: Edge) -> None:
    """Also one without a record, as a token that was issued after the backup."""
    listed = (await edge.post("/api/auth/token", {"role": "admin", "scope": "all"})).json()["token"]
    workspace, world = edge.services.workspace, edge.world
    finish = partial(finish_restore, workspace, world.db, Config(), world.now[0], accept=True)
    done = await finish(catch_up=True)
    assert done.ended_tokens
    secret = load_or_create_secret(workspace.auth_secret)
    for token in (listed, edge.token("admin")):
        with pytest.raises(Unauthenticated, match="invalid signature"):
            verify(token, secret, 0)
    assert await world.value("SELECT bool_and(revoked_at IS NOT NULL) FROM issued_tokens")
    again = await finish(catch_up=False)
    assert not again.ended_tokens


def test_a_backup_never_takes_an_embedded_database_for_the_external_one(
    workspace: Path, tmp_path: Path
) -> None:
    """The node last ran with MNEMESH_DSN, which this command lacks."""
    assert command("init", "--path", tmp_path / "new").exit_code == 0
    for place in (tmp_path / "new", workspace):  # the second had an embedded database before
        reserve = Workspace(place).ledger / node_state.FILE_NAME
        reserve.write_bytes(to_bytes(1 << 60))
        done = command("backup", tmp_path / "backup", "--path", place)
        reserve.unlink()
        assert (done.exit_code, "set MNEMESH_DSN" in done.stderr) == (1, True)
    assert not Workspace(tmp_path / "new").pg.exists()
