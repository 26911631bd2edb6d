"""Signs the diffs of local memories, and re-signs them for members that joined later.

Diffs expire; memories do not. When a comparison shows that a peer lacks a local memory, the memory
gets a new diff, which is not pushed (its energy, the forwarding budget, is 0) but fetched. So do
memories that were signed with the vectors of an embedding model that the node no longer uses.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from datetime import datetime, timedelta

import numpy as np
from msgspec import UNSET, UnsetType
from numpy.typing import NDArray

from gossip.cores.affinity import quantise_stored
from gossip.drivers.copies.inbound import not_erased
from gossip.replica import Replica
from storage.errors import InvalidInput, NotHome
from storage.identity import clock, records
from storage.identity.records import DiffKind
from storage.local_node import LocalNode
from storage.model import Memory, MemoryId, NodeId, ProjectId, to_ms
from storage.postgres.pool import Tx
from storage.rows.deletion import tombstones
from storage.rows.memory import memories
from storage.rows.memory.memories import StoredMemory
from storage.rows.mesh import diffs, walk_steps
from storage.rows.mesh.diffs import DiffRow

PAGE = 250
"""Memories that are read per batch."""
HOUR_MS = 3_600_000
WIRE_DTYPE = "<f2"
REVIVED = "revived"  # outcome of a diff that was signed again for repair


def sign_diff(
    node: LocalNode,
    memory: Memory,
    vector: NDArray[np.float32],
    kind: DiffKind,
    *,
    model: str,
    energy: int,
    ttl_ms: int,
    hop_max: int,
    grace_ms: int,
    now: datetime,
) -> DiffRow:
    """The signed diff of a local memory, with `energy` in milli-units.

    Raises NotHome unless the agent's key is on this node, InvalidInput without a project.
    """
    key = node.keys.agent(memory.agent_id)
    if key is None:
        raise NotHome()
    if memory.project_id is None:
        raise InvalidInput("only a memory of a project is announced")
    body = encode_diff(
        memory,
        memory.project_id,
        vector,
        kind,
        origin=node.node_id,
        model=model,
        nonce=node.random_bytes(16),
        energy=energy,
        ttl_ms=ttl_ms,
        hop_max=hop_max,
    )
    expires_at = now + timedelta(milliseconds=ttl_ms)
    return DiffRow(
        diff_id=records.record_id(records.DOMAIN_DIFF, body),
        kind=kind,
        project_id=memory.project_id,
        agent_id=memory.agent_id,
        agent_epoch=memory.agent_epoch,  # generation; each erasure ends one
        project_epoch=memory.project_epoch,
        memory_id=memory.id,
        origin_node=node.node_id,
        hlc=memory.hlc,
        model=model,
        q8=quantise_stored(vector).raw,
        body=body,
        sig=records.sign(key, records.DOMAIN_DIFF, body),
        expires_at=expires_at,
        drop_after=expires_at + timedelta(milliseconds=grace_ms),
    )


def encode_diff(
    memory: Memory,
    project_id: ProjectId,
    vector: NDArray[np.float32],
    kind: DiffKind,
    *,
    origin: NodeId,
    model: str,
    nonce: bytes,
    energy: int,
    ttl_ms: int,
    hop_max: int,
) -> bytes:
    """The bytes that a diff's signature covers."""
    encoded = memory.content.encode("utf-8")
    metadata = len((memory.metadata or "").encode("utf-8"))
    inline = len(encoded) + metadata <= records.INLINE_BYTES
    end = memory.expires_at
    expires_ms = min(int(end.timestamp() * 1000), records.LAST_MS) if end else None
    return records.encode(
        records.DiffBody(
            kind=kind,
            project=project_id,
            agent=memory.agent_id,
            origin=origin,
            agent_epoch=memory.agent_epoch,
            project_epoch=memory.project_epoch,
            hlc=clock.to_bytes(memory.hlc),
            nonce=nonce,
            memory=memory.id,
            mkind=memory.kind.value,
            model=model,
            emb=vector.astype(WIRE_DTYPE).tobytes(),
            content=memory.content if inline else None,
            content_ref=None
            if inline
            else records.ContentRef(digest=records.content_digest(encoded), length=len(encoded)),
            meta=records.DiffMeta(
                type=memory.type,
                tags=memory.tags,
                who=memory.who,  # the speaker
                importance_ppm=round(memory.importance * 1_000_000),
                pinned=memory.pinned,
                created_ms=to_ms(memory.created_at),
                expires_ms=expires_ms,
                scope_label=memory.scope_label,  # duplicates are detected within one label
                source_type=records.or_unset(memory.source_type),
                source_id=records.or_unset(memory.source_id),
                sequence=records.or_unset(memory.sequence),  # its conversation or file
                position=records.or_unset(memory.position),
                metadata=records.or_unset(memory.metadata),
                user_id=records.or_unset(memory.user_id),
                held_ms=to_ms(memory.held_from) if memory.held_from else UNSET,
                ended=_ended(memory),
                stated=_stated(memory),
            ),
            parents=memory.corrects[: records.MAX_CORRECTED],
            e0_milli=energy,
            ttl_ms=ttl_ms,
            hop_max=hop_max,
        )
    )


def _ended(memory: Memory) -> records.Ended | UnsetType:
    """A colleague's correction is left out: each node derives that mark from the correction."""
    if memory.superseded_by is None or memory.corrected:
        return UNSET
    ended_at = memory.superseded_at or memory.updated_at
    return records.Ended(by=memory.superseded_by, at_ms=to_ms(ended_at))


def _stated(memory: Memory) -> records.Stated | UnsetType:
    if memory.stated_in is None or memory.stated_as is None:
        return UNSET
    return records.Stated(source=memory.stated_in, key=memory.stated_as)


async def sign_for_new_model(replica: Replica) -> None:
    """Replace this node's diffs from before a re-embedding; peers refuse their vectors."""
    after = b""
    while page := await replica.db.read(
        diffs.of_other_models, replica.node.node_id, replica.model, replica.node.wall(), after, PAGE
    ):
        revised = {stored.memory.id for stored, is_revision in page if is_revision}
        await replica.db.transact(sign_again, replica, [stored for stored, _ in page], revised)
        after = page[-1][0].memory.id


async def sign_again(
    tx: Tx, replica: Replica, wanted: Sequence[StoredMemory], revised: Collection[MemoryId] = ()
) -> int:
    """Insert new diffs and mark them as seen (outcome `revived`), so that no walk starts."""
    by_id = {each.memory.id: each for each in wanted}
    live = await memories.lock_live(tx, [*by_id])
    ended = await tombstones.existing(tx, [*by_id])  # also while the lock was awaited
    rows = [
        row
        for row in live
        if row.hlc == by_id[row.id].memory.hlc  # else it has changed since it was read
        and row.id not in ended
        and replica.node.keys.agent(row.agent_id) is not None
    ]
    now = replica.node.wall()
    signed = [
        sign_diff(
            replica.node,
            row,
            by_id[row.id].vector,
            "revise" if row.id in revised else "add",
            model=replica.model,
            energy=0,
            ttl_ms=replica.settings.ttl_s * 1000,
            hop_max=replica.settings.hop_max,
            grace_ms=replica.diff_grace_h * HOUR_MS,
            now=now,
        )
        for row in await not_erased(tx, replica, rows)
    ]
    await walk_steps.save(tx, [walk_steps.ended(each, REVIVED, now) for each in signed])
    await diffs.purge_other_models(tx, [each.memory_id for each in signed], replica.model)
    await diffs.insert_all(tx, signed)
    return len(signed)
