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


async def _candidates(tx: Tx, folded: str, owner_id: bytes | None) -> set[str]:
    found: set[str] = set()
    for table in user_tables(await check_catalog(tx)):
        found.update(await user_scopes.possible_spellings(tx, table.name, folded, owner_id))
    return found
