"""What is wrong with an external PostgreSQL server: access, replication, lost commits."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import timedelta
from typing import Final

from node.services import Services
from node.telemetry.problem_list import NodeProblem
from storage.postgres.connector import servers
from storage.postgres.pool import Database
from storage.rows.local import server_setup
from storage.rows.maintenance import rewrite

ROLLBACK_SHOWN: Final = timedelta(days=1)
SYNCHRONOUS: Final = (
    "set synchronous_standby_names on the servers and leave synchronous_commit on "
    "(Patroni: synchronous_mode: true)"
)


async def setup_problems(
    db: Database, dsn: str | None, *, is_shared: bool = False
) -> list[NodeProblem]:
    """Other roles with access, long transactions, and replicas that commits do not wait for.

    `is_shared` says that the node has a cluster key, and so may have standbys.
    """
    if dsn is None:
        return []
    found = []
    access = await db.read(server_setup.outside_access)
    if access.roles:
        found.append(
            NodeProblem(
                "database_exposed",
                f"other database roles can read or change the memories: {', '.join(access.roles)}",
                f"run in this database as an administrator: {' '.join(access.statements)}",
            )
        )
    if holders := await db.read(server_setup.long_transactions):
        found.append(
            NodeProblem(
                "long_transaction",
                "PostgreSQL cannot remove old versions of rows, which slows queries down and "
                f"holds up physical erasure, because of {'; '.join(holders)}",
                "commit or end the transaction, for example with pg_terminate_backend(pid) or "
                "ROLLBACK PREPARED",
            )
        )
    has_hosts = len(set(servers(dsn))) > 1
    has_replicas = has_hosts or (is_shared and (await db.read(rewrite.server)).replicates)
    if has_replicas and not await db.read(server_setup.waits_for_standby):
        cause = "database.dsn names several hosts" if has_hosts else "the database has a replica"
        text = (
            f"{cause}, but replication is not synchronous: a failover can lose acknowledged writes"
        )
        if is_shared:
            text += (
                "; if the active node fails with the primary, deleted memories can come back until "
                "it runs again, and a primary that is cut off can keep a second node active"
            )
        found.append(NodeProblem("replication_async", text, SYNCHRONOUS))
    return found


def rollback_problems(services: Services) -> Iterator[NodeProblem]:
    """A database that went back in time within the last day."""
    rollback = services.lifecycle.failover.rollback if services.lifecycle.failover else None
    if rollback is not None and services.local.wall() - rollback.at < ROLLBACK_SHOWN:
        yield NodeProblem(
            "database_went_back",
            "the database went back in time, as after a failover to a standby that was behind; "
            f"deletions, restrictions, holds and revocations were applied again (transactions: "
            f"{rollback.deletions}), but other recent changes, such as new memories, edits and new "
            "tokens, may be lost",
            f"repeat those changes, and {SYNCHRONOUS}; this notice ends after a day or a restart",
            rollback.at,
        )
