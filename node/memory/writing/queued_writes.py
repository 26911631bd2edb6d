"""Lets a forget win over a write that was made before it, and has waited in a queue since.

`earlier_rows` does that for erasures. A forget of stored memories leaves the marks of their texts.
A forget by filters also means memories that have not arrived, so it leaves the marks of its
conditions, which a queued write meets if it has an attribute with each of those marks.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from itertools import product
from typing import Final, TypeAlias

from mnemesh.spool import MAX_AGE_DAYS
from node.memory.context import WriteContext
from node.memory.writing.drafts import Draft, field_digest
from node.memory.writing.late_writes import marks_of
from storage.conversations import TURN
from storage.errors import Tombstoned
from storage.filters import Filters
from storage.identity import clock
from storage.metadata import required_values, scalar_values, tests_only_values
from storage.model import AgentProfile, to_ms
from storage.postgres.pool import Tx
from storage.rows.deletion import queue_marks
from storage.rows.deletion.queue_marks import FilterMark

LONGEST_WAIT: Final = timedelta(days=MAX_AGE_DAYS)
AT_ONCE: Final = timedelta(seconds=1)
"""A note that arrives within this time gets no date, so it can restate an equal one."""
_SINGLE_FIELDS: Final = (
    "sequence",
    "scope_label",
    "source_type",
    "source_id",
    "visibility",
    "pinned",
)

Attribute: TypeAlias = tuple[object, ...]
"""The name of a field with one of its values."""


async def mark_filters(context: WriteContext, agent: AgentProfile, filters: Filters) -> None:
    """Note a forget by filters, unless it compares what only a stored memory has."""
    now = context.now()
    stamp = context.node.clock.now()
    last_ms = filters.period_ms[1]
    if last_ms is not None:
        stamp = min(stamp, clock.from_millis(max(last_ms, 0)))
    if not _tests_only_attributes(filters) or clock.millis(stamp) < to_ms(now - LONGEST_WAIT):
        return
    of_agent = marks_of(context, agent.id, None)
    owner = marks_of(context, agent.id, agent.user_id).filters(all_users=agent.users.all_users)
    found = [
        FilterMark(owner, frozenset(map(of_agent.attribute, conditions)), filters.since, stamp)
        for conditions in _alternatives(filters)
    ]
    await context.db.transact(queue_marks.add_filters, agent, found, now + LONGEST_WAIT)


async def queued_note(context: WriteContext, draft: Draft, captured_at: datetime) -> Draft:
    """The draft of a call that was made at this time. Raises Tombstoned."""
    now = context.now()
    at = min(captured_at, now)
    if await context.db.read_committed(forgotten_since, context, [draft], at):
        raise Tombstoned("this memory was forgotten while it was waiting")
    created_at = draft.created_at or (at if now - at > AT_ONCE else None)
    return replace(draft, captured_at=at, created_at=created_at)


async def forgotten_since(
    tx: Tx, context: WriteContext, drafts: Sequence[Draft], at: datetime
) -> set[int]:
    """The indexes of the drafts that a forget after `at` covers. All have one owner and session."""
    first = drafts[0]
    marks = marks_of(context, first.agent_id, first.user_id)
    of_agent = marks_of(context, first.agent_id, None)
    texts = []
    for draft in drafts:
        digest = draft.content_digest or field_digest(draft.content)
        if draft.source_type == TURN and draft.sequence is not None:
            texts.append(marks.turn(draft.sequence, digest))
        else:
            texts.append(marks.write(draft.scope_label, draft.source_id, digest))
    found = await queue_marks.left_since(
        tx,
        at,
        session=None if first.sequence is None else marks.session(first.sequence),
        texts=texts,
        owners=[marks.filters(all_users=False), of_agent.filters(all_users=True)],
    )

    def is_covered(draft: Draft) -> bool:
        attributes = set(map(of_agent.attribute, _attributes(draft)))
        return any(conditions <= attributes for conditions in found.filters)

    return {
        index
        for index, draft in enumerate(drafts)
        if found.has_session or texts[index] in found.texts or (found.filters and is_covered(draft))
    }


def _tests_only_attributes(filters: Filters) -> bool:
    has_others = filters.kinds or filters.importance_min is not None or filters.repository
    return not has_others and tests_only_values(filters.metadata or "[]")


def _alternatives(filters: Filters) -> Iterator[list[Attribute]]:
    """The lists of attributes of which a matching memory has one in full."""
    required: list[Attribute] = [("tag", each) for each in filters.tags]
    required += [("metadata", *each) for each in required_values(filters.metadata or "[]")]
    required += _single_attributes(filters)
    choices: dict[str, frozenset[object]] = {
        "type": filters.types,
        "who": filters.who,
        "project": filters.projects,
    }
    any_of = [[(name, each) for each in values] for name, values in choices.items() if values]
    for chosen in product(*any_of):
        yield [*required, *chosen]


def _attributes(draft: Draft) -> list[Attribute]:
    return [
        *(("tag", each) for each in draft.tags),
        *(("metadata", *each) for each in scalar_values(draft.metadata or "{}")),
        *_single_attributes(draft),
        ("type", draft.type),
        ("who", draft.who),
        ("project", draft.project_id),
    ]


def _single_attributes(source: Filters | Draft) -> list[Attribute]:
    values = ((name, getattr(source, name)) for name in _SINGLE_FIELDS)
    return [(name, value) for name, value in values if value is not None]
