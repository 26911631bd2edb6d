"""Ends the claims, links and pending proposals that an edited memory no longer supports."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace
from datetime import datetime
from typing import Any, Final

from storage.model import Memory
from storage.postgres.pool import Tx
from storage.rows.deletion import tombstones
from storage.rows.knowledge import derived_memories, entity_links, hints, proposals
from storage.rows.maintenance import model_jobs
from storage.rows.memory import memories
from storage.text.compare.evidence import TextEdit

REASON: Final = "Its source was edited"
_VALUES: Final = ("value", "new_value", "content")
_NAMES: Final = ("entity", "name", "source_entity", "target_entity")


async def end_unsupported(
    tx: Tx, old: Memory, new: Memory, keep: Collection[bytes], now: datetime
) -> list[Memory]:
    """Follow a change of a memory's text; returns the claims and assertions to delete, locked.

    Links are archived and proposals rejected. Summaries and
    hints go with any change. `keep` has the ids of those that came with the new text, and the
    memory's own id if hints did. The caller has locked the agent's graphs.
    """
    if old.id not in keep:
        await hints.delete(tx, old.id)
    facts = await derived_memories.facts_of(tx, old.id)
    pending = await proposals.pending_from(tx, old.id)
    if not facts and not pending:
        return []
    edit = TextEdit(old.content, new.content)
    actor = new.updated_by
    for each in pending:
        value = _texts(each.payload, _VALUES)
        names = _texts(each.payload, _NAMES)
        if each.id not in keep and not edit.keeps(value or _name_of(each.payload), names):
            result = {"reason": REASON}
            rejected = replace(each, status=proposals.REJECTED, settled_by=actor, result=result)
            await proposals.settle(tx, rejected, now)
    ended = [
        one
        for one in facts
        if one.id not in keep and (one.is_summary or not edit.keeps(one.value, one.names))
    ]
    await entity_links.archive(tx, [one.id for one in ended if one.is_link], now, actor, REASON)
    ids = [one.id for one in ended if not one.is_link]
    ids += await derived_memories.derived_from(tx, ids)
    if ids:
        await model_jobs.read_again(tx, lost=ids, gone=[old.id])
    return await memories.by_ids(tx, [*{*ids} - await tombstones.existing(tx, ids)], lock=True)


def _texts(payload: Mapping[str, Any], fields: tuple[str, ...]) -> str:
    return " ".join(each for name in fields if isinstance(each := payload.get(name), str))


def _name_of(payload: Mapping[str, Any]) -> str:
    """The name of a proposed entity, which is all that the text has to keep for it."""
    return _texts(payload, ("name",))
