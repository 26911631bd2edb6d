"""Records when tokens are used, so that an operator can be warned before one expires.

A request only notes the time in RAM. Each process stores its notes in the background.
"""

from __future__ import annotations

import hashlib
from datetime import datetime
from typing import Final, TypeAlias

from node.access.tokens import TokenSecret
from storage.postgres.pool import Database
from storage.rows.local import issued_tokens
from storage.rows.local.issued_tokens import ExpiringToken, Uses

STORE_INTERVAL_S: Final = 10.0

Notes: TypeAlias = dict[str, tuple[datetime, bytes]]
"""By the id of a token: when it was last accepted, and under which secret."""


class TokenUses:
    """The uses of tokens in one process. Any thread may add to `notes`."""

    def __init__(self, secret: TokenSecret) -> None:
        self._secret = secret
        self.notes: Notes = {}

    async def store(self, db: Database) -> None:
        """Move the notes into the database. After a failure they remain for the next call."""
        notes = self.notes.copy()
        if not notes:
            return
        await db.transact(issued_tokens.record_uses, self._under_current_secret(notes))
        for token_id, note in notes.items():
            if self.notes.get(token_id) is note:  # else it was used again meanwhile
                del self.notes[token_id]

    async def expiring(self, db: Database, now: datetime) -> list[ExpiringToken]:
        """The tokens in use that expire soon. It only reads, since a commit may hang."""
        unstored = self._under_current_secret(self.notes.copy())
        return await db.read(issued_tokens.expiring, unstored, now)

    def _under_current_secret(self, notes: Notes) -> Uses:
        current = self._secret.current()
        times = {token_id: at for token_id, (at, secret) in notes.items() if secret == current}
        return Uses(times, secret_digest=hashlib.sha256(current).digest())
