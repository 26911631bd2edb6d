"""Searches every table of a node for a text."""

from __future__ import annotations

from tests.support.memory import Opened


async def tables_with(world: Opened, pattern: str) -> list[str]:
    tables = await world.rows("SELECT tablename FROM pg_tables WHERE schemaname = 'public'")
    found = " UNION ".join(
        f"SELECT '{name}' AS name FROM {name} t WHERE t::text ~* '{pattern}'"
        for name in (row["tablename"] for row in tables)
    )
    return sorted(row["name"] for row in await world.rows(found))
