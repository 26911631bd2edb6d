"""Backups with a keyring: what an erasure makes unreadable, and what a restore repeats."""

# ruff: noqa: E501
from __future__ import annotations

import errno
import shutil
import sys
from contextlib import AsyncExitStack
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
import trio

from erasure import bundle
from erasure.offline.verify import verify_files
from node.admin import keyring_start, restore
from node.admin.backup import BackupRefused, KeyringManifest, read_manifest
from node.admin.backup_expiry import expire
from node.admin.doctor.keyring_check import check_backups
from node.process.workspace import Workspace
from node.runtime import app
from node.workers.memory_summary import HEAD
from storage.backups.keyring import KeyringRefused, create_keyring, open_keyring
from storage.backups.sealed_file import SealedReader, SealedWriter
from storage.errors import Unavailable
from storage.model import id_text
from storage.postgres.dump import DumpFailed
from storage.rows.deletion import scopes
from storage.table_registry import OWNED, TABLES
from tests.support.evidence import write_files
from tests.support.hostile_histories import stored_bytes
from tests.support.rollback_histories import CONFIG, RollbackHistory
from tests.support.rollbacks import CLUSTER_KEY, Site, servers, site
from tests.support.services import Edge
from tests.support.users import OWNER, SECRET, seed

__all__ = ["servers", "site"]

pytestmark = pytest.mark.slow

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
    """INSERT INTO subscriptions (id, agent_id, project_id, user_id, since, covered_until)
    SELECT id, agent_id, project_id, user_id, 1, now() FROM sessions""",
    "INSERT INTO task_meta (entity_id, graph_id, status) SELECT id, graph_id, 'open' FROM entities",
)
"""Rows for the tables that only peers and workers fill."""


def with_keyring(site: Site) -> Path:
    site.config = CONFIG
    return site.use_keyring()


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
    """The times at which an erasure closed a scope and ended tokens are those of its repetition.

    Transaction ids belong to one server, and a restore moves the numbers of deliveries on.
    """
    feed = "(to_jsonb(t) - 'delivered' - 'lost_numbers')::text"
    shown = {
        "agents": feed,
        "subscriptions": feed,
        "watched_memories": "(to_jsonb(t) - 'number')::text",
        "memories": "(to_jsonb(t) - 'changed')::text",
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
        for whose, text in (
            ({"agent_id": GONE}, GONE),
            ({"user_id": KEPT}, "tea"),
            ({"general": True}, "shop"),
        ):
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
        folder = await site.back_up(edge)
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

    done = await site.restore_backup(folder, keyring)

    assert (done.knows_deletions, done.ended_tokens) == (True, False)
    files = [keyring, *folder.iterdir()]
    left = decrypted(folder, keyring) + b"".join(each.read_bytes() for each in files)
    async with site.node() as edge:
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
        folder = await site.back_up(history.edge, plain=kind == "plain")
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
        await site.restore_backup(folder, keyring)
        history.edge = await stack.enter_async_context(site.node())
        assert (await history._granted(), await history._protected()) == (granted, protected)


@pytest.mark.parametrize("kind", ["encrypted", "plain"])
async def test_restored_rows_do_not_pass_for_later_changes(site: Site, kind: str) -> None:
    keyring = with_keyring(site)
    async with site.node() as edge:
        assert (await edge.post("/api/memory/remember", {"content": "tea at five"})).is_success
        # As on a server that has run many more transactions than the one that restores.
        site.sql(
            "UPDATE memories SET changed = '900000000', seen_count = seen_count + 1",
            "INSERT INTO deleted_memories SELECT '800000000', id_key(id), now() FROM memories",
        )
        folder = await site.back_up(edge, plain=kind == "plain")

    await site.restore_backup(folder, keyring)

    async with site.node() as edge:
        are_past = "SELECT bool_and(changed < '800000000') FROM memories"
        assert await edge.world.value(are_past) is True
        assert await edge.world.value("SELECT count(*) FROM deleted_memories") == 0


async def test_a_restore_without_a_keyring_passes_only_on_the_operators_word(site: Site) -> None:
    async with site.node() as edge:
        folder = await site.back_up(edge)
    assert read_manifest(folder).format == 1
    done = await site.restore_backup(folder, None, accept=True)
    assert (done.knows_deletions, done.ended_tokens) == (False, True)
    async with site.node() as edge:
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
        folder = await site.back_up(edge)
        await edge.post("/api/auth/token", {"role": "admin", "scope": "all"})

        def refuse(*_: object) -> None:
            raise OSError(errno.ENOSPC, "No space left on device")

        with monkeypatch.context() as patch, pytest.raises(OSError, match="No space left"):  # noqa: PT012
            patch.setattr(SealedWriter, "finish", refuse)
            await site.back_up(edge, "failed")
        with monkeypatch.context() as patch, pytest.raises(DumpFailed, match="have: outbox"):  # noqa: PT012
            others = [each for each in TABLES if each.name != "outbox"]
            patch.setattr("storage.backups.tables.TABLES", others)
            await site.back_up(edge, "failed")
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


async def restore_state(edge: Edge) -> restore.RestoreState:
    return await restore.check_restore(edge.services.db, edge.services.workspace.ledger)


@pytest.mark.parametrize(
    ("steps", "is_claimed"),
    [
        ("backup share:0 erase_project:0", False),
        ("backup share:1 erase_project:1", False),  # the project is newer than the backup
        ("backup move:0 erase_project:0", False),
        ("share:0 backup erase_project:0", True),
        ("backup share:1 erase_project:0", True),
    ],
)
async def test_keys_are_only_claimed_for_a_project_that_had_its_memories_at_every_backup(
    site: Site, steps: str, is_claimed: bool
) -> None:
    with_keyring(site)
    async with AsyncExitStack() as stack:
        history = RollbackHistory(site, stack)
        await history.run(f"remember:1 remember_alone {steps}")
        claims = await keys_claim(history.edge, history.erasures[0], site.folder / "evidence")
        assert bool(claims) == is_claimed
        await history.take("go_back")


@pytest.mark.parametrize(
    ("steps", "is_claimed"),
    [
        ("backup import_for_user:0 erase_user:0", False),
        ("backup import_for_user:0 erase_user:2", False),  # in the agent's project
        ("import_for_user:0 backup erase_user:0", True),
        ("import_for_user:0 import_for_nobody:1 backup import_for_user:1 erase_user:0", True),
    ],
)
async def test_an_erasure_reaches_what_an_import_gave_to_the_user(
    site: Site, steps: str, is_claimed: bool
) -> None:
    with_keyring(site)
    left = "SELECT id FROM memories WHERE content = 'quagga row0'"
    async with AsyncExitStack() as stack:
        history = RollbackHistory(site, stack)
        await history.run(f"import_for_nobody:0 {steps}")
        claims = await keys_claim(history.edge, history.erasures[0], site.folder / "evidence")
        assert (bool(claims), await history.edge.world.rows(left)) == (is_claimed, [])
        await history.take("go_back")
        assert await history.edge.world.rows(left) == []


async def test_what_the_last_release_shared_is_logged_at_the_upgrade(site: Site) -> None:
    with_keyring(site)
    async with AsyncExitStack() as stack:
        history = RollbackHistory(site, stack)
        await history.run("remember_alone remember_alone backup")
        history.edge.services.db.commit_deletions = None
        await history.take("share:0 remember_alone")
        site.sql("DELETE FROM node_state WHERE key = 'revisions_logged'")
        await history.take("restart erase_project:0")
        assert len(history.erased) == 3
        assert await keys_claim(history.edge, history.erasures[0], site.folder / "evidence") == []
        await history.take("go_back")


async def test_memories_that_were_shared_in_a_later_mesh_stay_erased(site: Site) -> None:
    with_keyring(site)
    async with AsyncExitStack() as stack:
        history = RollbackHistory(site, stack)
        await history.run("remember_alone backup")
        services, key = history.edge.services, bytes(range(32))
        assert await services.db.transact(scopes.change_mesh, key)
        services.local.keys.change_handle_key(key)
        await history.take("restart share:1 erase_project:1")
        assert len(history.erased) == 1
        await stack.aclose()
        await site.restore_backup(site.folder / "backup", site.folder / "keyring")
        await history.restart()
        assert await history.edge.world.rows("SELECT content FROM memories") == []


async def test_restore_check_names_the_memories_whose_edits_removed_something(site: Site) -> None:
    keyring, text = with_keyring(site), "The office is in Oslo. Grace has diabetes."
    edits = [
        {"content": "The office is in Oslo."},
        {"tags": []},
        {"metadata": {"room": 4}},
        {"content": f"3. {text} It opens at nine."},
        {"importance": 0.9},
    ]
    stored = {"tags": ["grace"], "metadata": {"room": 4, "about": "Grace"}}
    async with site.node() as edge:
        bodies = [{"content": f"{n}. {text}", **stored} for n in range(len(edits))]
        ids = [(await edge.post("/api/memory/remember", x)).json()["id"] for x in bodies]
        item = {"namespace": ["people"], "key": "one"}
        assert (
            await edge.post("/api/items/put", {"items": [item | {"value": {"a": "Grace"}}]})
        ).is_success
        folder = await site.back_up(edge)
        for memory_id, edit in zip(ids, edits, strict=True):
            assert (await edge.post("/api/memory/modify", {"id": memory_id, **edit})).is_success
        assert (await edge.post("/api/items/put", {"items": [item | {"value": {}}]})).is_success
        ((item_id,),) = await edge.world.rows("SELECT id FROM memories WHERE source_id IS NOT NULL")
    done = await site.restore_backup(folder, keyring)
    async with site.node() as edge:
        state = await restore_state(edge)
        assert ({*state.outdated}, state.exit_code) == ({*ids[:3], id_text(item_id)}, 3)
        assert state.known_until == done.keyring_changed_at is not None
        command = [sys.executable, "-m", "mnemesh", "restore-check", "--path"]
        with trio.fail_after(60):
            check = await trio.run_process(
                [*command, edge.services.workspace.root], capture_stdout=True, check=False
            )
        shown = check.stdout.decode()
        assert f"none until {state.known_until:%Y-%m-%d %H:%M:%S} UTC" in shown
        assert ([each for each in ids if each in shown], check.returncode) == (ids[:3], 3)
        await edge.post("/api/memory/modify", {"id": ids[0], **edits[0]})
        await edge.post("/api/memory/forget", {"id": ids[1]})
        assert {*(await restore_state(edge)).outdated} == {ids[2], id_text(item_id)}
        await restore.accept_unknown(edge.services.db)
        assert (await restore_state(edge)).exit_code == 0


async def test_the_register_of_requests_outlasts_a_restore_and_goes_on_counting(site: Site) -> None:
    keyring = with_keyring(site)
    async with AsyncExitStack() as stack:
        history = RollbackHistory(site, stack)
        await history.run("request:0 backup request:1 request:2 go_back request:4")
        rows = await history.edge.world.rows("SELECT number, decision FROM subject_requests")
    assert dict(map(tuple, rows)) == {1: None, 2: "granted", 3: None, 4: None}
    assert b"quagga" not in keyring.read_bytes()


@pytest.mark.parametrize("has_keyring_already", [False, True])
async def test_a_release_that_recorded_no_backups_may_have_made_one_before_the_upgrade(
    site: Site, has_keyring_already: bool
) -> None:
    with_keyring(site)
    site.config |= {"erasure": {"backup_window": "30d"}}
    if has_keyring_already:
        async with site.node():
            pass
    site.sql(
        "UPDATE schema_migrations SET applied_at = now() - interval '1 year' WHERE version < 63"
    )
    async with site.node() as edge:
        await edge.post("/api/memory/remember", {"content": "tea", "user_id": OWNER})
        erasure_id = await erase(site, edge, "/user", user_id=OWNER)
        assert await keys_claim(edge, erasure_id, site.folder / "evidence") == []
        assert edge.services.erasure.has_made_backup()


@pytest.mark.parametrize("is_generated", [False, True])
async def test_only_a_generated_summary_is_left_out(site: Site, is_generated: bool) -> None:
    keyring, summary = with_keyring(site), site.workspace().memory_summary
    async with site.node() as edge:
        summary.write_text(f"{HEAD * is_generated}Two years of notes\n")
        folder = await site.back_up(edge)
    await site.restore_backup(folder, keyring)
    assert summary.exists() != is_generated


async def test_status_names_a_keyring_whose_volume_is_gone(site: Site) -> None:
    volume, away = site.folder / "volume", site.folder / "unmounted"
    volume.mkdir()
    site.config = {"backup": {"keyring": str(volume / "keyring")}}

    async def named() -> list[str]:
        found = (await edge.get("/api/status")).json()["problems"]
        return [each["code"] for each in found if str(volume) in each["text"]]

    async with site.node() as edge:
        volume.rename(away)
        assert await named() == ["keyring_missing"]
        with pytest.raises(Unavailable, match="cannot be used"):
            await keyring_start.upkeep(edge.services)
        away.rename(volume)
        await keyring_start.upkeep(edge.services)
        assert await named() == []
