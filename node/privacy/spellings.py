"""Finds the stored user ids that are probably another spelling of one id.

Ids are compared exactly, because "aB3" and "Ab3" can be two people. So an erasure only names the
other spellings, and leaves the decision to the caller. They are compared here and not in SQL,
because PostgreSQL's case mapping does not turn "ß" into "ss".
"""

from __future__ import annotations

import unicodedata

import trio

from erasure.tier_registry import check_catalog, user_tables
from storage.postgres.pool import Database, Tx
from storage.rows.deletion import user_scopes


def folded_id(user_id: str) -> str:
    """The id without letter case, Unicode form, invisible characters and surrounding spaces."""
    visible = "".join(each for each in user_id if unicodedata.category(each) != "Cf")
    decomposed = unicodedata.normalize("NFKD", visible)
    # Turkish pairs I with a dotless i, which `upper` covers, and i with a dotted I.
    caseless = decomposed.upper().casefold().replace("i\N{COMBINING DOT ABOVE}", "i")
    return unicodedata.normalize("NFKD", caseless).strip()


async def other_spellings(db: Database, user_id: str, owner_id: bytes | None) -> list[str]:
    """The other spellings that have rows here; with `owner_id`, of that agent or project."""
    wanted = folded_id(user_id)
    candidates = await db.read(_candidates, wanted, owner_id) - {user_id}
    return await trio.to_thread.run_sync(
        lambda: sorted(each for each in candidates if folded_id(each) == wanted)
    )


async def ids_containing(db: Database, text: str, owner_id: bytes | None, limit: int) -> set[str]:
    """At least the `limit` shortest ids that contain a text in any spelling."""
    wanted = _composed(folded_id(text))
    candidates = await db.read(_candidates_containing, wanted, owner_id, limit)
    return await trio.to_thread.run_sync(
        lambda: {each for each in candidates if wanted in _composed(folded_id(each))}
    )


def _composed(text: str) -> str:
    """The text with its accents joined to their letters, so that "e" is no part of "é"."""
    return unicodedata.normalize("NFC", text)


async def _candidates_containing(
    tx: Tx, folded: str, owner_id: bytes | None, limit: int
) -> set[str]:
    found = await _candidates(tx, folded, owner_id)  # these include all ids that are not ASCII
    for table in user_tables(await check_catalog(tx)):
        found.update(await user_scopes.ids_containing(tx, table.name, folded, owner_id, limit))
    return found


async def _candidates(tx: Tx, folded: str, owner_id: bytes | None) -> set[str]:
    found: set[str] = set()
    for table in user_tables(await check_catalog(tx)):
        found.update(await user_scopes.possible_spellings(tx, table.name, folded, owner_id))
    return found
