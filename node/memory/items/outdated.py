"""Deletes the shared items that a colleague has replaced; see `storage/items/sharing.py`.

Reads do not depend on this, since they choose the newest item. But an older one would stay in
recalls, and would return when the newer one expires or is erased. Only its own node can delete it.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterable, Mapping
from typing import Final

from node.memory.context import WriteContext
from node.memory.modify import change_items
from node.memory.soft_delete import hide_rows
from node.memory.writing.drafts import Draft, prepare
from storage.errors import MnemeshError
from storage.items.sharing import is_shared_item, stamp_of
from storage.items.values import deletion_options
from storage.memory_changes import Cause
from storage.model import ITEM, Hlc, Memory, MemoryId, ReadPolicy
from storage.postgres.pool import Tx
from storage.rows.deletion import tombstones
from storage.rows.memory import items, memories
from storage.rows.memory.items import Place, Replaced

log = logging.getLogger(__name__)

REVIEW_S: Final = 60.0
"""Seconds between reviews of all shared items."""
PAGE: Final = 500
ACTOR: Final = "shared items"
REASON: Final = "a colleague has put or deleted its key since"


async def settle(context: WriteContext, places: Collection[Place]) -> None:
    """Delete what was replaced under these keys; after a failure, `review` does it."""
    try:
        await _delete_replaced(context, places)
    except MnemeshError as error:
        log.warning("replaced shared items are deleted later: %s", error)


async def settle_copies(context: WriteContext, copies: Iterable[Memory]) -> None:
    """`settle` for the shared items among the memories that a peer has sent."""
    places = {
        (copy.scope_label or "", copy.source_id or "")
        for copy in copies
        if is_shared_item(copy.source_type, copy.metadata)
    }
    if places:
        await settle(context, places)


async def review(context: WriteContext) -> None:
    """Delete all replaced items, and turn the expired values that hide one into deletions.

    The older item is still there if its node is offline. An expired value would not reach that node
    any more, but a deletion does. Retention leaves such values alone.
    """
    places = await context.db.read(items.contested_places)
    for start in range(0, len(places), PAGE):
        await _delete_replaced(context, places[start : start + PAGE])
    if not places:
        return
    node_id = context.node.node_id
    for item in await context.db.read(items.expired_over_older, node_id, context.now(), PAGE):
        await _turn_into_deletion(context, item)


async def _delete_replaced(context: WriteContext, places: Collection[Place]) -> None:
    found = await context.db.read_committed(items.replaced, context.node.node_id, places)
    versions = {item.id: item.version for item in found if _owner_reads_newer(context, item)}
    if versions:
        await context.publisher.commit(_hide_unchanged, context, versions)


def _owner_reads_newer(context: WriteContext, item: Replaced) -> bool:
    """An agent keeps its value if its read policy hides all newer ones from it."""
    owner = context.agents.get(item.agent_id)
    if owner is None:  # it has left, so only its project reads the item
        return context.node.keys.has_agent(item.agent_id)
    viewer = context.agents.viewer(owner)
    return viewer.policy is ReadPolicy.SHARED or not viewer.group.isdisjoint(item.later_writers)


async def _hide_unchanged(tx: Tx, context: WriteContext, versions: Mapping[MemoryId, Hlc]) -> None:
    rows = await memories.lock_live(tx, [*versions])
    unchanged = [row for row in rows if row.hlc == versions[row.id]]
    await hide_rows(tx, context.node, unchanged, Cause.NEWER_ITEM, actor=ACTOR, reason=REASON)


async def _turn_into_deletion(context: WriteContext, item: Memory) -> None:
    """The deletion keeps the value's stamp, so it hides nothing that was put since."""
    is_held = await context.db.read(tombstones.under_hold, [item.id])
    if is_held or not context.node.keys.has_agent(item.agent_id):
        return
    deletion = Draft(
        content="{}",
        agent_id=item.agent_id,
        project_id=item.project_id,
        user_id=item.user_id,
        scope_label=item.scope_label,
        source_type=ITEM,
        source_id=item.source_id,
        metadata=deletion_options(stamp_of(item)),
        actor=ACTOR,
    )
    prepared, refused = await prepare(context, [deletion])
    if refused:
        raise refused[0]
    await change_items(context, [(item, prepared[0])])
