"""Backups with a keyring: what an erasure makes unreadable, and what a restore repeats."""

# ruff: noqa: E501
from __future__ import annotations

import errno
import shutil
from contextlib import AsyncExitStack
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from erasure import bundle
from erasure.offline.verify import verify_files
from node.admin import restore
from node.admin.backup import BackupRefused, KeyringManifest, read_manifest, write_backup
from node.admin.backup_expiry import expire
from node.admin.doctor.keyring_check import check_backups
from node.process.workspace import Workspace
from node.runtime import app
from storage.backups.keyring import KeyringRefused, create_keyring, open_keyring
from storage.backups.owners import OWNED
from storage.backups.sealed_file import SealedReader, SealedWriter
from storage.postgres.dump import DumpFailed
from tests.support.evidence import write_files
from tests.support.hostile_histories import stored_bytes
from tests.support.rollback_histories import CONFIG, RollbackHistory
from tests.support.rollbacks import CLUSTER_KEY, Site, servers, site
from tests.support.services import Edge
from tests.support.users import OWNER, SECRET, seed

__all__ = ["servers", "site"]

pytestmark = pytest.mark.postgres

GONE = "quetzalcoatl"
KEPT = "bob@example.org"
REMAINING_ROWS = (
    "INSERT INTO memory_accesses (memory_id, n) SELECT id, 1 FROM memories",
    "INSERT INTO diff_marks (diff_id, mark) SELECT diff_id, 'promoted' FROM diffs",
    """INSERT INTO withdrawals SELECT id, agent_id, project_id, 1, 1, 1, convert_to(content, 'UTF8'), 1
    FROM memories WHERE project_id IS NOT NULL AND user_id IS NOT NULL ORDER BY hlc LIMIT 1""",
    """INSERT INTO deliveries (memory_id, project_id, recipient_kind, recipient, status, at)
    SELECT id, project_id, 'agent', agent_id, 'served', now() FROM memories WHERE project_id IS NOT NULL""",
    """INSERT INTO session_contexts (session_id, position, tokens, max_tokens, items, created_at)
    SELECT id, 0, 1, 1, 1, now() FROM sessions""",
    """INSERT INTO session_memories (context_id, rank, memory_id, matched)
    SELECT DISTINCT ON (c.id) c.id, 1, m.id, true FROM session_contexts c, memories m ORDER BY c.id, m.hlc""",
    """INSERT INTO entity_communities (entity_id, graph_id, community_id, created_at, updated_at)
    SELECT id, graph_id, id, now(), now() FROM entities""",
    """INSERT INTO entity_comparisons (graph_id, entity_id, won, margin, created_at)
    SELECT graph_id, id, true, 0, now() FROM entities""",
    """INSERT INTO memory_hints (memory_id, number, graph_id, hint, terms, words)
    SELECT id, 1, graph_id, content, '{}', 1 FROM memories JOIN graphs USING (agent_id, user_id)
    ON CONFLICT DO NOTHING""",
    "INSERT INTO task_meta (entity_id, graph_id, status) SELECT id, graph_id, 'open' FROM entities",
)
"""Rows for the tables that only peers and workers fill."""


def with_keyring(site: Site) -> Path:
    keyring = site.folder / "keyring"
    site.config = CONFIG | {"backup": {"keyring": str(keyring), "keyring_copies": "7d"}}
    return keyring


async def back_up(site: Site, edge: Edge, name: str = "backup", **options: Any) -> Path:
    services, folder = edge.services, site.folder / name
    config = site._reloader(services.workspace).current
    await write_backup(
        services.workspace, config, services.db, site.dsn, folder, app.wall(), len, **options
    )
    return folder


async def restore_elsewhere(site: Site, folder: Path, keyring: Path | None) -> restore.Restored:
    """Destroy the database and the workspace, and restore into the workspace `new`."""
    site.servers.primary.sql(
        f"DROP DATABASE {site.database} WITH (FORCE)",
        f"CREATE DATABASE {site.database} OWNER mnemesh",
        database="postgres",
    )
    shutil.rmtree(site.folder / "node")
    _, done = await restore.restore_backup(
        Workspace(site.folder / "new"), folder, {}, app.wall(), len, catch_up=False,
        keyring_path=keyring,
    )  # fmt: skip
    site.sql("UPDATE node_lease SET seconds = 0.1")  # instead of waiting for ten minutes
    return done


def decrypted(folder: Path, path: Path) -> bytes:
    """All that the keyring opens in a backup."""
    manifest, found = read_manifest(folder), []
    assert isinstance(manifest, KeyringManifest)
    with open_keyring(path) as keyring:
        for name in manifest.files:
            reader = SealedReader(folder / name, keyring, manifest.backup_id)
            for record in reader.records():
                found += [
                    (reader.open(record.subject, x) or b"") + x.remains for x in record.pieces
                ]
    return b"".join(found)


async def owned_rows(edge: Edge) -> dict[str, set[str]]:
    """The times at which an erasure closed a scope and ended tokens are those of its repetition."""
    shown = {
        "scopes": "(to_jsonb(t) - 'erased_hlc')::text",
        "issued_tokens": "concat(to_jsonb(t) - 'revoked_at', revoked_at IS NULL)",
    }
    query = " UNION ALL ".join(
        f"SELECT '{name}', {shown.get(name, 'to_jsonb(t)::text')} FROM {name} t" for name in OWNED
    )
    rows = await edge.world.rows(query)
    return {name: {row for table, row in rows if table == name} for name in OWNED}


async def erase(site: Site, edge: Edge, path: str, **fields: Any) -> str:
    history = RollbackHistory(site, AsyncExitStack())
    history.edge = edge
    await history._erase(path, **fields)
    return history.erasures[0]


async def keys_claim(edge: Edge, erasure_id: str, folder: Path) -> list[str]:
    files = write_files(folder, await bundle.collect(edge.services.erasure, erasure_id))
    report = verify_files(files["certificate"], files["trust"])
    assert not report.causes
    return report.destroyed_keys


async def test_erased_data_cannot_be_decrypted_and_all_else_is_restored(site: Site) -> None:
    keyring = with_keyring(site)
    async with site.node() as edge:
        await seed(edge)
        await edge.services.registry.put(GONE)
        for whose, text in (({"agent_id": GONE}, GONE), ({"user_id": KEPT}, "tea"), ({}, "shop")):
            said = [{"role": "user", "content": f"They speak of {text}"}]
            claim = {"entity": text, "aspect": "visits", "claim_key": "day", "value": text}
            for path, body in (
                ("memory/remember", {"content": text, "facts": {"claims": [claim], "apply": True}}),
                ("sessions/append", {"session": text, "messages": said}),
            ):
                assert (await edge.post(f"/api/{path}", body | whose)).is_success
        issue = {"role": "agent", "scope": {"agent": "default"}, "user_id": OWNER, "label": SECRET}
        assert (await edge.post("/api/auth/token", issue)).is_success
        site.sql(*REMAINING_ROWS)
        assert [name for name, rows in (await owned_rows(edge)).items() if not rows] == []
        folder = await back_up(site, edge)
        canaries = [each.encode() for each in (SECRET, OWNER, GONE)]
        assert all(each in decrypted(folder, keyring) for each in canaries)
        for erasure_id in (
            await erase(site, edge, "/user", user_id=OWNER),
            await erase(site, edge, "", scope={"kind": "agent", "id": GONE}),
        ):
            (claim,) = await keys_claim(edge, erasure_id, site.folder / erasure_id)
            assert "from then on, the data in its encrypted backups is cryptographically" in claim
        before = await owned_rows(edge)
        (checked,) = check_backups(site._reloader(edge.services.workspace).current)
        assert checked.verdict == "ok"

    done = await restore_elsewhere(site, folder, keyring)

    assert (done.knows_deletions, done.ended_tokens) == (True, False)
    files = [keyring, *folder.iterdir()]
    left = decrypted(folder, keyring) + b"".join(each.read_bytes() for each in files)
    async with site.node("new") as edge:
        left += await stored_bytes(edge.world)
        after = await owned_rows(edge)
        state = await restore.check_restore(edge.services.db, edge.services.workspace.ledger)
    assert [x for x in canaries if x in left or x.hex().encode() in left] == []
    for name in OWNED:
        assert sorted(after[name]) == sorted(before[name]), name
    assert state.exit_code == 0


@pytest.mark.parametrize("kind", ["encrypted", "plain", "standby"])
async def test_a_restore_repeats_every_protection_since_the_backup(site: Site, kind: str) -> None:
    keyring, site.key = with_keyring(site), CLUSTER_KEY if kind == "standby" else None
    async with AsyncExitStack() as stack:
        history = RollbackHistory(site, stack)
        await history.run(" ".join(f"remember:{n}" for n in range(9)) + " talk token token")
        folder = await back_up(site, history.edge, plain=kind == "plain")
        if kind == "standby":  # another process of the node takes over
            await stack.aclose()
            history.edge = await stack.enter_async_context(site.node("standby"))
        await history.take(
            "delete:0 forget:1 restrict:2 end_talk revoke hold_user:1 erase_user:0 restrict_user:4"
        )
        claims = await keys_claim(history.edge, history.erasures[0], site.folder / "evidence")
        assert bool(claims) == (kind != "plain"), "no key protects a plain backup"
        granted, protected = await history._granted(), await history._protected()
        await stack.aclose()
        await restore_elsewhere(site, folder, keyring)
        history.edge = await stack.enter_async_context(site.node("new"))
        assert (await history._granted(), await history._protected()) == (granted, protected)


async def test_a_restore_without_a_keyring_passes_only_on_the_operators_word(site: Site) -> None:
    async with site.node() as edge:
        folder = await back_up(site, edge)
    assert read_manifest(folder).format == 1
    done = await restore_elsewhere(site, folder, None)
    assert (done.knows_deletions, done.ended_tokens) == (False, True)
    async with site.node("new") as edge:
        db, ledger = edge.services.db, edge.services.workspace.ledger
        assert (await restore.check_restore(db, ledger)).exit_code == 3
        await restore.accept_unknown(db)
        assert (await restore.check_restore(db, ledger)).exit_code == 0


async def test_faults_of_the_keyring_the_backup_and_the_disk_are_named(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    keyring, (old, other, new) = with_keyring(site), (site.folder / x for x in "abc")
    async with site.node() as edge:
        shutil.copy(keyring, old)
        folder = await back_up(site, edge)
        await edge.post("/api/auth/token", {"role": "admin", "scope": "all"})

        def refuse(*_: object) -> None:
            raise OSError(errno.ENOSPC, "No space left on device")

        with monkeypatch.context() as patch, pytest.raises(OSError, match="No space left"):  # noqa: PT012
            patch.setattr(SealedWriter, "finish", refuse)
            await back_up(site, edge, "failed")
        site.sql("CREATE TABLE reminders (note text)")
        with pytest.raises(DumpFailed, match="whose data these tables have: reminders"):
            await back_up(site, edge, "failed")
        site.sql("DROP TABLE reminders")
        assert [*site.folder.glob("*failed*")] == []

    async def refused(path: Path | None, reason: str) -> None:
        with pytest.raises((BackupRefused, KeyringRefused), match=reason):
            await restore.restore_backup(
                Workspace(new), folder, {}, app.wall(), len, catch_up=False, keyring_path=path
            )
        assert not new.exists()

    manifest, tables = read_manifest(folder), folder / "database.enc"
    await refused(None, "is encrypted: name the node's keyring")
    await refused(other, "is missing")
    await refused(tables, "is not a keyring")
    await refused(old, "is older than the backup")
    create_keyring(other, manifest.node_id, app.wall(), None)
    await refused(other, "was made with another keyring")
    data = bytearray(tables.read_bytes())
    data[len(data) // 2] ^= 1
    tables.write_bytes(data)
    await refused(keyring, r"database\.enc is damaged")
    tables.unlink()
    await refused(keyring, r"database\.enc is missing")

    for backup, reason in (({"keyring": str(old)}, "outdated copy"), ({}, "has a keyring")):
        with pytest.raises(KeyringRefused, match=reason):
            async with replace(site, config={"backup": backup}).node():
                pass

    window = timedelta(days=30)
    for node_id, days in (("another", 40), (manifest.node_id, 28)):
        assert expire(site.folder, node_id, window, app.wall() + timedelta(days=days)) == []
    assert expire(site.folder, manifest.node_id, window, app.wall() + timedelta(29)) == [folder]
    assert not folder.exists()
