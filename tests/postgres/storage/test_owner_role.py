"""The two roles of the embedded server."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import asyncpg
import pytest
import trio

from storage.errors import StartRefused
from storage.postgres.asyncio_thread import AsyncioThread
from storage.postgres.data_folder import SUPERUSER
from storage.postgres.embedded import EmbeddedServer, run_embedded
from storage.postgres.migrate import MIGRATIONS, migrate, read_migrations, run_script
from storage.postgres.owner_role import OWNER, migrate_as_owner
from storage.settings import EmbeddedSettings
from tests.support import prepared_cluster
from tests.support.postgres import FOR_THE_OWNER, run_sql

pytestmark = pytest.mark.postgres

LIMIT = 120


@pytest.fixture(scope="module")
def server(
    session_asyncio_thread: AsyncioThread, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[EmbeddedServer]:
    """A server whose tables the role of the node made, as in earlier versions, after a start."""
    root = tmp_path_factory.mktemp("roles")
    (root / "memory").mkdir()
    prepared_cluster.place(root / "memory" / "pg")
    settings = EmbeddedSettings(durable=False)
    with run_embedded(root / "memory" / "pg", root / "pg.log", settings) as made:
        trio.run(migrate, session_asyncio_thread, made.connect_kwargs)
        trio.run(migrate_as_owner, session_asyncio_thread, made.connect_kwargs, made.data_dir)
        yield made


async def assert_no_other_login(thread: AsyncioThread, server: EmbeddedServer) -> None:
    for user in (OWNER, SUPERUSER):
        with pytest.raises(asyncpg.InvalidAuthorizationSpecificationError, match="Peer"):
            await thread.call(run_sql, server.connect_kwargs | {"user": user}, "SELECT")


@pytest.mark.slow
async def test_no_role_that_can_log_in_can_switch_the_triggers_off(
    asyncio_thread: AsyncioThread, server: EmbeddedServer
) -> None:
    with trio.fail_after(LIMIT):
        await assert_no_other_login(asyncio_thread, server)
        for statement in FOR_THE_OWNER:
            with pytest.raises(asyncpg.InsufficientPrivilegeError):
                await asyncio_thread.call(run_sql, server.connect_kwargs, statement)


EVIDENCE = """
INSERT INTO scopes (kind, handle, open_epoch) VALUES ('agent', sha256(''), 1);
INSERT INTO erasure_holds (scope_id, ground, placed_by, released_at)
SELECT scope_id, 'law', 'file 1', unnest(ARRAY[NULL, now()]) FROM scopes;
INSERT INTO witnessed_heads SELECT sha256(unnest('{a,b}'::bytea[])), 2, sha256(''), '';
INSERT INTO ledger_forks VALUES (sha256('a'), 2, sha256(''), '', '', now(), now()),
                                (sha256('b'), 2, sha256(''), '', '', now(), NULL);
INSERT INTO erasures (erasure_id, scope_id, epoch, role, state, basis, requested_at, due_by,
                      started_at, intent_seq)
SELECT 'er_1', scope_id, 1, 'origin', 'intended', 'other', now(), now(), now(), 1 FROM scopes;
INSERT INTO erasure_requests VALUES (sha256(''), 'er_1');
INSERT INTO erasure_recipients VALUES ('er_1', substr(sha256(''), 17), 'pending', 'member');
INSERT INTO erasure_documents (sha256, erasure_id, doc, node_id, n, envelope)
VALUES (sha256(''), 'er_1', 'notice', substr(sha256(''), 17), 0, '');
INSERT INTO gossip_floors (project_id, floor_hlc) VALUES (substr(sha256(''), 17), 1);
INSERT INTO subject_requests (reference, basis, received_at, due_at, decision, decided_at)
VALUES ('open', 'other', now(), now(), NULL, NULL),
       ('done', 'other', now(), now(), 'granted', now())
"""
TAMPERING = (
    "DELETE FROM erasure_holds WHERE released_at IS NULL",
    "UPDATE erasure_holds SET ground = 'other' WHERE released_at IS NULL",
    "UPDATE erasure_holds SET released_at = '2000-01-01' WHERE released_at IS NOT NULL",
    "DELETE FROM witnessed_heads WHERE log_id = sha256('a')",
    "DELETE FROM witnessed_heads WHERE log_id = sha256('b')",
    "UPDATE witnessed_heads SET root = sha256('other')",
    "UPDATE witnessed_heads SET log_id = sha256(log_id)",
    "DELETE FROM ledger_forks",
    "UPDATE ledger_forks SET rival = 'other' WHERE settled_at IS NULL",
    "UPDATE ledger_forks SET settled_at = now() WHERE settled_at IS NOT NULL",
    "DELETE FROM erasures",
    "UPDATE erasures SET due_by = due_by + interval '1 year'",
    "UPDATE erasures SET config = '{}'",
    "DELETE FROM erasure_requests",
    "UPDATE erasure_requests SET erasure_id = 'er_2'",
    "DELETE FROM erasure_recipients",
    "UPDATE erasure_recipients SET erasure_id = 'er_2'",
    "DELETE FROM erasure_documents",
    "UPDATE erasure_documents SET envelope = 'other'",
    "DELETE FROM gossip_floors",
    "UPDATE gossip_floors SET project_id = substr(sha256('other'), 17)",
    "DELETE FROM subject_requests WHERE decided_at IS NULL",
    "UPDATE subject_requests SET received_at = now() WHERE decided_at IS NULL",
    "UPDATE subject_requests SET decided_at = '2000-01-01' WHERE decided_at IS NOT NULL",
)
"""Changes of the rows of EVIDENCE that no node needs to make."""


@pytest.mark.slow
async def test_the_role_of_the_node_cannot_delete_or_rewrite_evidence(
    asyncio_thread: AsyncioThread, server: EmbeddedServer
) -> None:
    allowed = []
    with trio.fail_after(LIMIT):
        await asyncio_thread.call(run_script, server.connect_kwargs, EVIDENCE)
        for statement in TAMPERING:
            with suppress(asyncpg.InsufficientPrivilegeError):
                await asyncio_thread.call(run_sql, server.connect_kwargs, statement)
                allowed.append(statement)
    assert allowed == []


async def test_a_failed_upgrade_leaves_no_login_of_the_owner_and_can_be_repeated(
    asyncio_thread: AsyncioThread, server: EmbeddedServer, tmp_path: Path
) -> None:
    newer, last = shutil.copytree(MIGRATIONS, tmp_path / "newer"), len(read_migrations())
    (newer / f"{last + 1:04d}_pre_t.sql").write_text("CREATE TABLE t (n serial)")
    (newer / f"{last + 2:04d}_pre_broken.sql").write_text("SELECT 1 / 0")
    target = server.connect_kwargs
    with trio.fail_after(LIMIT):
        with pytest.raises(StartRefused, match="pre_broken"):
            await migrate_as_owner(asyncio_thread, target, server.data_dir, directory=newer)
        await assert_no_other_login(asyncio_thread, server)
        (newer / f"{last + 2:04d}_pre_broken.sql").unlink()
        await migrate_as_owner(asyncio_thread, target, server.data_dir, directory=newer)
        await asyncio_thread.call(run_sql, target, "INSERT INTO t DEFAULT VALUES")
