"""Removes corrected memories from a recall over the mesh.

A node that has only one of the two memories cannot mark the old one, so the asker compares its own
corrections and those in the replies with all hits.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection

from gossip.cores.merge_hits import MemberReply
from gossip.questions.remote_hits import RemoteRecord, records_of, without
from node.index.correction_index import Role
from node.search.context import SearchContext
from node.search.hits import RecallHit
from storage.model import Resident
from storage.rows.memory import corrections

Check = Callable[[Collection[RemoteRecord]], Awaitable[set[RemoteRecord]]]


async def without_corrected(
    context: SearchContext,
    own: Collection[RecallHit],
    replies: Collection[MemberReply],
    *checks: Check,
) -> tuple[Collection[RecallHit], Collection[MemberReply]]:
    """The local hits and the replies without what a correction names.

    Each of `checks` returns the remote hits that are invalid; their corrections do not count.
    """
    index = context.residency.corrections
    records = records_of(replies)
    for each in records:
        found = each.resident
        if found.user_id is None:
            role = Role(found.type, each.inbound.record.meta.pinned, found.importance)
            names = _corrected_ids(each)
            index.found_remotely(found.id, found.agent_id, found.project_id, names, role)
    valid_corrections = {each for each in records if _corrected_ids(each) and each.inbound.sig}
    for check in checks:
        if valid_corrections:
            valid_corrections -= await check(valid_corrections)
    claims = [
        (corrected_id, each.resident.project_id, each.resident.user_id, each.resident.agent_id)
        for each in valid_corrections
        for corrected_id in _corrected_ids(each)
    ]
    ids = {each.resident.id for each in records}
    if index.may_name(ids):
        claims += await context.db.read_committed(corrections.claims, ids, context.now())
    if not claims:
        return own, replies
    correctors = defaultdict(list)
    for memory_id, project_id, user_id, agent_id in claims:
        correctors[memory_id, project_id, user_id].append(agent_id)

    def is_corrected(memory: Resident) -> bool:
        return any(
            context.agents.may_correct(each, memory.agent_id, memory.project_id)
            for each in correctors.get((memory.id, memory.project_id, memory.user_id), ())
        )

    return (
        [hit for hit in own if not is_corrected(hit.memory)],
        without(replies, {each for each in records if is_corrected(each.resident)}),
    )


def _corrected_ids(remote: RemoteRecord) -> tuple[bytes, ...]:
    record = remote.inbound.record
    return tuple(each for each in record.parents if each != record.memory)
