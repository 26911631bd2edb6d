"""Finds the standing statements in memories that an earlier version stored.

A write records the statements of its memories. This step reads the older rows once, and again
when the rules change. It saves its position, so that a restart continues the scan.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import trio

from node.upgrade.context import UpgradeContext
from storage.postgres.pool import Tx
from storage.rows.local import node_state
from storage.rows.memory import standing
from storage.rows.memory.standing import Text
from storage.text.standing import VERSION, weight_of

KEY: Final = "statement_scan"
"""Its value is the version of the rules, then the first bytes of the next id or DONE."""
DONE: Final = b"done"
PREFIX: Final = 3
BATCH: Final = 500


async def scan(context: UpgradeContext) -> None:
    """Read the rows that the present rules have not read."""
    db = context.db
    version = bytes([VERSION])
    saved = await db.read(node_state.get, KEY) or b""
    if saved == version + DONE:
        return
    after = saved[1:] if saved.startswith(version) else b""
    while True:
        started = trio.current_time()
        texts = await db.read(standing.texts_after, after, BATCH)
        changes = await trio.to_thread.run_sync(_changes, texts)
        is_last = len(texts) < BATCH
        position = DONE if is_last else texts[-1].id[:PREFIX]
        await db.transact(_save, changes, version + position)
        if is_last:
            return
        after = texts[-1].id
        await trio.sleep(trio.current_time() - started)  # leaves half of a core to requests


def _changes(texts: Sequence[Text]) -> list[tuple[Text, int | None]]:
    weights = ((each, weight_of(each, each.content)) for each in texts)
    return [(each, weight) for each, weight in weights if weight != each.standing]


async def _save(tx: Tx, changes: Sequence[tuple[Text, int | None]], position: bytes) -> None:
    if changes:
        await standing.set_weights(tx, changes)
    await node_state.put(tx, KEY, position)
