"""Updates the values of existing items: JSON objects stored as memories under a key.

Items never sent to peers are updated by one autocommit statement, as new memories are in
`writing/writer.py`. `modify.change_items` handles the rest.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from node.memory.context import WriteContext
from node.memory.modify import RECORDED, change_items
from node.memory.settings import Quotas
from node.memory.writing.drafts import PreparedDraft
from storage.memory_changes import MemoryChanges
from storage.model import Memory, MemoryId, Visibility
from storage.postgres.database_errors import CommitUnknown
from storage.rows.deletion.scopes import OpenEpochs
from storage.rows.memory import items
from storage.rows.memory.items import NewValue
from storage.rows.memory.new_memories import NewMemory


async def replace_items(
    context: WriteContext, found: Sequence[tuple[Memory, PreparedDraft]]
) -> None:
    """Replace each stored item of one agent by the draft (validated new value) that has its key.

    Items deleted meanwhile stay deleted. Raises as `modify`, possibly after replacing some.
    """
    context.db.check_space()
    done = await _replace_private(context, found)
    left = [(old, draft) for old, draft in found if old.id not in done]
    if left:
        await change_items(context, left)


async def _replace_private(
    context: WriteContext, found: Sequence[tuple[Memory, PreparedDraft]]
) -> set[MemoryId]:
    """Run the single update; returns the ids of the items that now have their draft's value."""
    # Epochs are the generations of the agent and the project; an erasure ends one.
    epochs = context.epochs.get(found[0][1].scope)
    if epochs is None or context.settings.quotas != Quotas():
        return set()
    if context.db.commit_deletions is not None:  # only a transaction can log the edits
        return set()
    values: dict[MemoryId, tuple[NewValue, PreparedDraft]] = {}
    unchanged = set[MemoryId]()
    for old, draft in found:
        # GLOBAL: readable by other agents. `announced_at`: when it was first sent to peers.
        if Visibility.GLOBAL in (old.visibility, draft.draft.visibility) or old.announced_at:
            continue
        new = _new_version(context, old, draft, epochs)
        # RECORDED: the fields whose changes are named in a memory's history.
        changed = [name for name in RECORDED if getattr(old, name) != getattr(new, name)]
        if not changed:
            unchanged.add(old.id)
            continue
        values[old.id] = NewValue(NewMemory(new, draft.vector), old.hlc, changed), draft
    if not values:
        return unchanged
    given = [value for value, _ in values.values()]
    changes = MemoryChanges(are_in_order=True)
    async with context.publisher.turns.take(found[0][0].agent_id):
        try:
            done = await items.replace_autocommit(
                context.db, context.embedder.model_id, given, epochs.expected
            )
        except CommitUnknown:
            await context.publisher.publish_doubt(MemoryChanges(marked={*values}))
            raise
        for value in given:
            if value.item.memory.id in done:
                changes.revise(value.item.memory, value.item.vector)
        await context.publisher.publish(changes)
    return unchanged | done


def _new_version(
    context: WriteContext, old: Memory, draft: PreparedDraft, epochs: OpenEpochs
) -> Memory:
    given = draft.draft
    text = draft.content
    now = context.now()
    return replace(
        old,
        content=text.given,
        storage_form=text.storage_form,  # with whitespace collapsed
        normalized_content=text.normalized,
        content_hash=text.content_hash,
        hash_version=text.hash_version,
        metadata=given.metadata,
        expires_at=None if given.ttl is None else now + given.ttl,
        updated_at=now,
        updated_by=given.actor,
        origin_node=context.node.node_id,
        agent_epoch=epochs.written.agent,
        project_epoch=epochs.written.project,
        hlc=context.node.clock.now(),
    )
