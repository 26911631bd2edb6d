"""Saves the embedded server's database as a template, and replaces it with a copy of that."""

from __future__ import annotations

from typing import Final

from storage.postgres.asyncio_thread import AsyncioThread
from storage.postgres.data_folder import DATABASE, SUPERUSER
from storage.postgres.embedded import EmbeddedServer, allow_login
from storage.postgres.migrate import run_script
from storage.postgres.owner_role import OWNER

_SAVED: Final = f"{DATABASE}_saved"


async def save_database(thread: AsyncioThread, server: EmbeddedServer) -> None:
    """Save the migrated database, to which nothing may be connected. Raises StartRefused."""
    await _run_as_superuser(thread, server, _copy(DATABASE, _SAVED))


async def restore_database(thread: AsyncioThread, server: EmbeddedServer) -> None:
    """Discard everything since `save_database`. Raises StartRefused."""
    drop = f"DROP DATABASE {DATABASE} WITH (FORCE)"
    await _run_as_superuser(thread, server, drop, _copy(_SAVED, DATABASE))


def _copy(source: str, target: str) -> str:
    return f"CREATE DATABASE {target} TEMPLATE {source} OWNER {OWNER} STRATEGY FILE_COPY"


async def _run_as_superuser(
    thread: AsyncioThread, server: EmbeddedServer, *statements: str
) -> None:
    target = {**server.connect_kwargs, "user": SUPERUSER, "database": "postgres"}
    with allow_login(server.data_dir, SUPERUSER):
        for statement in statements:  # none of them may share a transaction
            await thread.call(run_script, target, statement)
