"""The marks against which a write is checked that has waited in a queue; see `removal_marks.py`.

A forget by filters is a row of `forgotten_texts` too, so that it expires, moves and is erased like
the others. Its `session_mark` stands for the owner, and its `turn_mark` has the encrypted filters.
The log of deletions outlasts erasures, so it gets only the owner's mark. A database that has lost
the forget therefore refuses all of that owner's earlier writes.
"""

from __future__ import annotations

import hmac
from collections.abc import Sequence
from datetime import datetime
from hashlib import blake2b
from typing import Final, NamedTuple

import msgspec
from cryptography.hazmat.primitives.ciphers.aead import AESSIV

from storage.filters import Filters
from storage.identity import clock
from storage.model import AgentProfile, to_ms
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.deletion import removal_marks
from storage.rows.deletion.removal_marks import MARK_BYTES, QUEUE_PERIOD, OwnerMarks, Removal

SQL = load("queue_marks")
KEY_LABEL: Final = b"mnemesh/forget/filters/v1"


class Left(NamedTuple):
    """What removals have left since a write was made."""

    covers_all: bool  # the session was removed, or the filters of a forget are lost
    texts: set[bytes]
    filters: list[Filters]


async def add_filters(tx: Tx, removal: Removal, agent: AgentProfile, filters: Filters) -> None:
    """Store the mark of a forget by filters."""
    owner = OwnerMarks.of(removal.keys, agent.name, agent.user_id)
    owner_mark = owner.forgets(all_users=agent.users.all_users)
    sealed = _cipher(owner).encrypt(msgspec.msgpack.encode(filters), None)
    expiry = removal.now + QUEUE_PERIOD
    await tx.execute(
        SQL.add_filters,
        agent_id=agent.id,
        project_id=agent.project_id,
        user_id=agent.user_id,
        identity=blake2b(owner_mark + sealed, digest_size=MARK_BYTES).digest(),
        owner=owner_mark,
        filters=sealed,
        stamp=removal.stamp,
        expires_at=expiry,
    )
    removal_marks.log_only(tx, removal, {owner_mark: owner.until(expiry)})


async def left_since(
    tx: Tx, owner: OwnerMarks, at: datetime, *, session: str | None, texts: Sequence[bytes]
) -> Left:
    """What was removed or forgotten since `at`."""
    (row,) = await tx.fetch(
        SQL.left_since,
        stamp=clock.from_millis(max(to_ms(at), 0)),
        session=None if session is None else owner.session(session),
        texts=texts,
        owners=[owner.forgets(all_users=False), owner.forgets(all_users=True)],
    )
    filters = [
        msgspec.msgpack.decode(_cipher(owner).decrypt(each, None), type=Filters)
        for each in row["filters"]
    ]
    return Left(row["covers_all"], set(row["texts"]), filters)


def _cipher(owner: OwnerMarks) -> AESSIV:
    return AESSIV(hmac.digest(owner.node_key, KEY_LABEL + owner.agent(), "sha512"))
