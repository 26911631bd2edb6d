"""Outside services to which this node has sent texts, and the tokens that it has used today.

A provider stays listed after the configuration stops naming it, since it may have kept copies.
"""

from __future__ import annotations

from datetime import date
from urllib.parse import urlsplit

from storage.postgres.pool import Tx
from storage.postgres.queries import load

SQL = load("providers")


async def add(tx: Tx, url: str, service: str) -> None:
    """Record that the server of a URL receives texts. Only its host and port are kept."""
    await tx.execute(SQL.add, host=urlsplit(url).netloc.rpartition("@")[2], service=service)


async def recipients(tx: Tx) -> list[str]:
    """Each provider as `host (service)`."""
    return [f"{row['host']} ({row['service']})" for row in await tx.fetch(SQL.recipients)]


async def spend_tokens(tx: Tx, day: date, tokens: int) -> int:
    """Add to the language model's tokens of a day, or give some back; returns the total."""
    return int(await tx.fetchval(SQL.spend_tokens, day=day, tokens=tokens))


async def tokens_spent(tx: Tx, day: date) -> int:
    """The language model's tokens of a day."""
    return int(await tx.fetchval(SQL.tokens_spent, day=day) or 0)
