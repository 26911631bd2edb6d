"""Search hits returned by other members: decoded for ranking, verified before they are shown.

Verifying a signature takes longer than decoding and ranking a hit, and most hits are not shown. So
`decode_hits` decodes all of them, and `forged` verifies only those that the ranking chose.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from datetime import datetime
from functools import cache, partial
from typing import Final

import msgspec
import numpy as np
import trio
from numpy.typing import NDArray

from gossip.cores.merge_hits import MemberHit, MemberReply, unpack_context
from gossip.drivers.copies.inbound import (
    CopyRefused,
    Inbound,
    as_memory,
    checked_content,
    read_diff,
    verify_diff,
)
from gossip.replica import Replica
from gossip.wire.messages import Tell, WireEnding, WireHit
from storage.model import EPOCH, AgentId, NodeId, ProjectId, Resident, Scope, ScopeKind
from storage.rows.mesh import shared_rows
from storage.rows.mesh.shared_rows import RemoteVersion

FEW: Final = 16
"""Maximum number of hits processed inline; decoding, signing or verifying them takes up to 4 ms."""


async def run_inline_or_in_thread[**P, T](
    hits: int, work: Callable[P, T], *args: P.args, **kwargs: P.kwargs
) -> T:
    """Run `work` inline for up to 16 hits, and in a worker thread for more.

    Python code in another thread is no faster, and waits up to 5 ms each time that it needs the
    interpreter lock.
    """
    if hits <= FEW:
        return work(*args, **kwargs)
    return await trio.to_thread.run_sync(partial(work, *args, **kwargs))


class MeshQuestion(msgspec.Struct, frozen=True, eq=False):
    """A search query to the members of a project."""

    project: ProjectId
    vector: NDArray[np.float32]
    """Shape (dim,), length 1."""
    words: tuple[tuple[str, ...], ...]
    """Per word of the query, its exact form and stems; see `storage.text.terms.query_words`."""
    filters: tuple[tuple[str, str], ...]
    limit: int
    """Maximum number of hits per member, 1 to 50."""
    alpha: float
    """Weight of the cosine in a score."""
    accept: Callable[[Resident], bool]
    """Whether a memory of the project is visible to the asking agent and matches the filters."""
    text: str = ""
    """The question as it was put, for members that read it; empty for a long one."""
    now: datetime = EPOCH
    """From which its dates count, in the asker's time zone."""
    user: tuple[str, str] | None = None
    """A filter that adds the shared memories of one user, for members that know users."""


class RemoteRecord(msgspec.Struct, frozen=True, eq=False):
    """A decoded hit of a member. Compared by identity, so `forged` verifies each separately."""

    resident: Resident  # the memory in the in-memory index's compact form
    home: NodeId
    inbound: Inbound  # the record as received, with its signature and vector
    endings: tuple[WireEnding, ...] = ()  # its outdated facts, according to the member


def decode_hits(
    replica: Replica, question: MeshQuestion, member: NodeId, told: Tell
) -> tuple[MemberHit, ...]:
    """Decode the hits that belong to the project and that the agent may see; not verified yet.

    Takes about 0.2 ms a hit.
    """
    found = []
    is_own = cache(replica.node.keys.has_agent)  # cached, since it checks for a key file
    for hit in told.hits[: question.limit]:
        try:
            found.append(_open(replica, question, member, hit, is_own))
        except CopyRefused as error:
            replica.hooks.count("told_refused_total", error.refusal.value)  # metric of refused hits
    return tuple(each for each in found if each is not None)


def _open(
    replica: Replica,
    question: MeshQuestion,
    member: NodeId,
    hit: WireHit,
    is_own: Callable[[AgentId], bool],
) -> MemberHit | None:
    """Decode a hit; None if the querying agent may not see it or its author is a local agent."""
    inbound = read_diff(
        replica, hit.body, hit.sig, member
    )  # a diff is a signed version of a memory
    record = inbound.record
    text = record.content if record.content is not None else checked_content(inbound, hit.text)
    memory = as_memory(replica, inbound, text, replica.node.wall(), is_home=False)
    resident = Resident.of(memory, replica.node.node_id)
    if not question.accept(resident) or is_own(record.agent):
        return None
    return MemberHit(
        memory.id,
        memory.hlc,
        memory.searched_text,
        _cosine(replica, question, inbound),
        RemoteRecord(resident, memory.origin_node, inbound, hit.endings),
        verified=bool(hit.sig),
        context=unpack_context(hit.context),
    )


def _cosine(replica: Replica, question: MeshQuestion, inbound: Inbound) -> float:
    """The cosine of hit and question, at least 0; 0 for a vector of another model."""
    vector = inbound.vector
    if inbound.record.model != replica.model or vector.shape != question.vector.shape:
        return 0.0
    return max(0.0, float(vector @ question.vector) / float(np.linalg.norm(vector)))


def records_of(replies: Iterable[MemberReply]) -> set[RemoteRecord]:
    """The records of all hits."""
    records = {hit.record for each in replies for hit in each.hits}
    return {each for each in records if isinstance(each, RemoteRecord)}


def without(replies: Iterable[MemberReply], wrong: Collection[RemoteRecord]) -> list[MemberReply]:
    """The replies without the hits in `wrong`."""
    return [
        each._replace(hits=tuple(hit for hit in each.hits if hit.record not in wrong))
        for each in replies
    ]


async def outdated(
    replica: Replica, project: ProjectId, records: Collection[RemoteRecord]
) -> set[RemoteRecord]:
    """Those hits that were deleted, erased, unshared or changed, as far as this node knows now.

    Each is judged by itself, since an unverified hit may name any memory. Database errors are
    propagated.
    """
    if not records:
        return set()
    # The keyed hash of the project's id.
    handle = replica.node.handle(Scope(ScopeKind.PROJECT, project))
    named = {each: _version_of(replica, each) for each in records}
    gone = await replica.db.read_committed(shared_rows.outdated, [*named.values()], project, handle)
    return {each for each, version in named.items() if version in gone}


async def forged(replica: Replica, records: Collection[RemoteRecord]) -> set[RemoteRecord]:
    """Those hits whose signature or origin is invalid; a missing signature is accepted."""
    return await run_inline_or_in_thread(len(records), _forged, replica, records)


def _forged(replica: Replica, records: Collection[RemoteRecord]) -> set[RemoteRecord]:
    """The records that fail verification; takes about 0.2 ms a hit."""
    found = set()
    for each in records:
        try:
            verify_diff(replica, each.inbound, signed=False)
        except CopyRefused as error:
            replica.hooks.count("told_refused_total", error.refusal.value)
            found.add(each)
    return found


def _version_of(replica: Replica, remote: RemoteRecord) -> RemoteVersion:
    record = remote.inbound.record
    return RemoteVersion(
        record.memory,
        record.agent,
        replica.node.handle(Scope(ScopeKind.AGENT, record.agent)),
        record.agent_epoch,  # epochs are generations, each ended by an erasure
        record.project_epoch,
        remote.inbound.hlc,
    )
