"""What a database knows of its keyring: which one it is, and how much of its journal was applied.

A keyring is only of use if it has seen every deletion. So once a database has one, the node refuses
to run without it, and a keyring that was given up is never accepted again.
"""

from __future__ import annotations

import asyncio
from typing import Final, NamedTuple

from storage.backups.keyring import Keyring, KeyringRefused, position_key
from storage.postgres.pool import Tx
from storage.rows.deletion import deletion_log
from storage.rows.local import node_state

_ID: Final = "keyring"
_TAG_KEY: Final = "keyring_tags"
_GIVEN_UP: Final = 2**63


class Binding(NamedTuple):
    """The keyring of a database."""

    id: str
    tag_key: bytes
    """Hashes users for the keyring, which therefore confirms no guess on its own."""


async def bound(tx: Tx) -> Binding | None:
    """The database's keyring, if it has one."""
    keyring_id = await node_state.get(tx, _ID)
    tag_key = await node_state.get(tx, _TAG_KEY)
    return Binding(keyring_id.decode(), tag_key) if keyring_id and tag_key else None


async def bind(tx: Tx, keyring: Keyring, tag_key: bytes) -> None:
    """Make a keyring that `position` has accepted the database's."""
    await node_state.put(tx, _ID, keyring.id.encode())
    await node_state.put(tx, _TAG_KEY, tag_key)
    if await deletion_log.position(tx, keyring.key) is None:
        await deletion_log.set_position(tx, 0, keyring.key)


async def give_up(tx: Tx) -> None:
    """Go on without the keyring, if there is one."""
    if (binding := await bound(tx)) is not None:
        await deletion_log.set_position(tx, _GIVEN_UP, position_key(binding.id))
        await node_state.drop(tx, _ID)


async def position(tx: Tx, keyring: Keyring) -> int | None:
    """The last entry that the database has applied; None if it is older than the keyring.

    Raises KeyringRefused if the keyring is another one, or lacks some of the database's deletions.
    """
    owner = (await node_state.get(tx, "owner") or b"").decode().partition(" ")[0]
    if owner not in ("", keyring.node_id):
        raise KeyringRefused(f"the keyring {keyring.path} belongs to node {keyring.node_id}")
    applied = await deletion_log.position(tx, keyring.key)
    if applied == _GIVEN_UP:
        raise KeyringRefused(
            f"the keyring {keyring.path} is outdated, because the node has run without it; name a "
            "new file in backup.keyring"
        )
    binding = await bound(tx)
    if binding is not None and binding.id != keyring.id:
        raise KeyringRefused(f"{keyring.path} is not the keyring that this database uses")
    if (applied or 0) > await asyncio.to_thread(keyring.newest):
        raise KeyringRefused(
            f"the keyring {keyring.path} is an outdated copy that lacks later deletions; use the "
            "current one"
        )
    return applied
