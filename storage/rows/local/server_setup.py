"""How the operator has set up an external server: who else has access, and how it replicates."""

from __future__ import annotations

import re
from dataclasses import dataclass
from datetime import timedelta
from functools import cache
from typing import Final

from storage.postgres.migrate import SCHEMA_FILE
from storage.postgres.pool import Tx
from storage.postgres.queries import load

SQL = load("server_setup")
LONG_TRANSACTIONS: Final = 1_000
LONG_TIME: Final = timedelta(seconds=5)
"""A transaction is long once it is this many transactions and this much time old."""


@dataclass(frozen=True, slots=True)
class OutsideAccess:
    """Other roles with access to the node's tables, and the statements that end it."""

    roles: list[str]
    statements: list[str]


@cache
def own_tables() -> list[str]:
    """The names of the node's tables and views; the schema may have those of others too."""
    schema = SCHEMA_FILE.read_text(encoding="utf-8")
    return re.findall(r"^CREATE (?:UNLOGGED )?(?:TABLE|VIEW) public\.(\w+)", schema, re.MULTILINE)


async def outside_access(tx: Tx) -> OutsideAccess:
    """Roles other than the node's, the owner and superusers that can read or change its tables."""
    grants = await tx.fetch(SQL.outside_grants, tables=own_tables())
    members = await tx.fetch(SQL.outside_members)
    statements = []
    if grants:
        roles = [row["role"] for row in grants]
        tables = "ALL TABLES IN SCHEMA public"
        if await tx.fetchval(SQL.has_other_tables, tables=own_tables()):
            tables = ", ".join(sorted({name for row in grants for name in row["tables"]}))
        statements.append(f"REVOKE ALL ON {tables} FROM {', '.join(roles)};")
        for row in await tx.fetch(SQL.default_grants):
            if row["role"] in roles:
                where = " IN SCHEMA public" if row["in_schema"] else ""
                statements.append(
                    f"ALTER DEFAULT PRIVILEGES FOR ROLE {grants[0]['owner']}{where} "
                    f"REVOKE ALL ON TABLES FROM {row['role']};"
                )
    statements += [f"REVOKE {row['member_of']} FROM {row['role']};" for row in members]
    return OutsideAccess(sorted({row["role"] for row in (*grants, *members)}), statements)


async def waits_for_standby(tx: Tx) -> bool:
    """Whether replication is synchronous, so that a failover loses no commit."""
    return bool(await tx.fetchval(SQL.waits_for_standby))


async def long_transactions(tx: Tx) -> list[str]:
    """Up to three open transactions that keep the server from removing old rows, in words."""
    rows = await tx.fetch(SQL.long_transactions, later=LONG_TRANSACTIONS, least=LONG_TIME)
    return [f"{row['holder']}, {row['later']:,} transactions old" for row in rows]
