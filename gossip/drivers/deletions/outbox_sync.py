"""Applies what a peer's outbox, repair and walks bring: deletion records and erasure documents.

The sending side is in `outbox_sender`.
"""

from __future__ import annotations

from collections import OrderedDict, defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, TypeAlias

import trio

from erasure import journal, ledger_copies, notices, receipts, tombstone, tree_heads
from erasure.selection import is_fenced
from erasure.tombstone import ForgetResult, SignedTombstone
from gossip.cores.limits import PeerEvent
from gossip.cores.skipped import DRIFT
from gossip.cores.twins import TWIN
from gossip.drivers.copies import inbound
from gossip.drivers.copies.relay_cache import RelayCache
from gossip.drivers.deletions.tombstone_repair import TombstoneRepair
from gossip.drivers.links.channel import PeerChannel
from gossip.questions.digest_pull import MemberDigests
from gossip.replica import Replica
from gossip.wire.field_limits import MAX_OBJECT, MAX_TOMB
from gossip.wire.messages import Deliver, Delivered, DeliveredStatus, Topic
from storage.errors import InvalidInput, MnemeshError, ScopeErased, Tombstoned
from storage.group_commit import CommitItem, GroupCommit
from storage.identity import clock, records
from storage.identity.clock import ObserveResult
from storage.identity.record_verification import WrongOwner, verify_record
from storage.identity.records import (
    InvalidRecord,
    NonCanonical,
    SignedRecord,
    TombstoneBody,
    WithdrawalBody,
)
from storage.local_node import Notifier
from storage.model import AgentId, MemoryId, NodeId, ProjectId, Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.rows.deletion import tombstones
from storage.rows.knowledge import derived_memories
from storage.rows.memory import memories

MAX_DOCUMENTS = 16
"""Maximum number of partly received documents per link."""
MAX_INCOMING = 2 * MAX_OBJECT
"""Maximum total bytes of the partly received documents of a link."""
MALFORMED = frozenset({InvalidRecord.code, NonCanonical.code})
"""Refusal reasons that lower the sender's score: honest nodes forward no such record."""

SignedWithdrawal: TypeAlias = tuple[WithdrawalBody, SignedRecord, bytes]
"""A withdrawal, its signed form and the bytes of that."""


class _Page(NamedTuple):
    """Verified tombstones from one peer."""

    peer: NodeId
    stones: Sequence[SignedTombstone]


@dataclass(slots=True)
class PartialDocuments:
    """Reassembly buffer for chunked documents: at most 16 documents and 2 MiB per link.

    Chunks must arrive in order; offset 0 restarts a document. Above a limit, the oldest document
    is evicted.
    """

    _parts: OrderedDict[tuple[Topic, bytes], tuple[int, bytearray]] = field(
        default_factory=OrderedDict
    )

    @property
    def size(self) -> int:
        """Total bytes buffered."""
        return sum(len(held) for _, held in self._parts.values())

    def add(self, message: Deliver) -> bytes | None:
        """Buffer a chunk; returns the document when it is complete."""
        key = (message.topic, message.subject)
        if message.offset == 0:
            self._parts.pop(key, None)
            self._parts[key] = (message.total, bytearray())
        held = self._parts.get(key)
        if held is None or held[0] != message.total or len(held[1]) != message.offset:
            self._parts.pop(key, None)
            return None
        held[1].extend(message.chunk)
        if len(held[1]) == message.total:
            del self._parts[key]
            return bytes(held[1])
        while len(self._parts) > MAX_DOCUMENTS or self.size > MAX_INCOMING:
            self._parts.popitem(last=False)
        return None


@dataclass(eq=False)
class Deletions:
    """Applies the deletions of peers to the rows and to what gossip holds in memory."""

    replica: Replica
    relay: RelayCache
    digests: MemberDigests
    tombstone_repair: TombstoneRepair
    retry_unverified: Callable[[], None]
    outbox_due: Notifier
    has_twin: Callable[[NodeId], bool]

    def __post_init__(self) -> None:
        # All links share it. Copies have their own, so that no deletion queues behind them. Nor
        # does a memory stay visible while the vectors of earlier ones are overwritten.
        self._commits = GroupCommit[_Page, ForgetResult](publishes_in_order=False)

    async def apply(self, peer: NodeId, wires: Sequence[bytes]) -> dict[bytes, str]:
        """Apply a page of tombstones, withdrawals and fences; returns why any were refused.

        Known tombstones are skipped; the new ones are applied in one transaction, and so are the
        withdrawals of each agent. Idempotent.
        """
        received: list[tuple[SignedTombstone, SignedRecord]] = []
        withdrawn: defaultdict[tuple[AgentId, ProjectId], list[SignedWithdrawal]] = defaultdict(
            list
        )
        refused: dict[bytes, str] = {}
        for wire in wires:
            try:
                signed = records.parse_signed(wire, max_bytes=MAX_TOMB)
                record = records.decode_deletion(signed.b)
            except InvalidInput as error:
                refused[wire] = error.code
                continue
            if isinstance(record, TombstoneBody):
                received.append((SignedTombstone(record, wire), signed))
            elif isinstance(record, WithdrawalBody):
                withdrawn[record.agent, record.project].append((record, signed, wire))
            elif (verdict := await self.accept_fence(peer, wire)).startswith("refused:"):
                refused[wire] = verdict.removeprefix("refused:")
        for of_one_agent in withdrawn.values():
            refused |= await self._apply_withdrawals(peer, of_one_agent)
        if received:
            keys = [each.key for each, _ in received]
            known = await self.replica.db.read_committed(tombstones.known, keys)
            if new := [each for each in received if each[0].key not in known]:
                refused |= await self._apply_tombstones(peer, new)
        self._note_refused(peer, wires, refused)
        return refused

    async def accept_fence(self, peer: NodeId, wire: bytes) -> str:
        """Apply a fence and return the verdict. After a new one, retry unverified records."""
        verdict = await notices.accept_fence(self.replica.erasure, wire, peer)
        if verdict == notices.APPLIED:
            self.retry_unverified()
            fence, *_ = records.open_fence(wire)
            # A node's digest, the summary of its memories for searches, may cover erased ones.
            self.digests.after_fence(self.replica, fence)
        return verdict

    async def take_document(self, channel: PeerChannel, message: Deliver, body: bytes) -> Delivered:
        """Pass a whole document to the erasure layer and answer."""
        verdict = await self._accept(channel.peer_id, message.topic, body)
        status, _, reason = verdict.partition(":")
        if message.topic is Topic.LEDGER_HEAD and status != "refused":
            await ledger_copies.follow_head(self.replica.erasure, channel.peer_id)
        if reason in MALFORMED:
            self.replica.record(channel.peer_id, PeerEvent.MALFORMED)
        answers = {
            "applied": DeliveredStatus.STORED,
            "accepted": DeliveredStatus.STORED,
            "refused": DeliveredStatus.REFUSED,
        }
        return Delivered(
            message.topic,
            message.subject,
            answers.get(status, DeliveredStatus.DUP),
            reason[:48],
            channel.peer_nonce,
        )

    async def _apply_tombstones(
        self, peer: NodeId, received: Sequence[tuple[SignedTombstone, SignedRecord]]
    ) -> dict[bytes, str]:
        """Apply the tombstones that verify; returns the refusal reasons.

        Any other one in an erased scope is acknowledged without effect: the fence covers it.
        """
        replica = self.replica
        parts = [(each.body, signed, each.wire) for each, signed in received]
        refused = await trio.to_thread.run_sync(_verify_all, replica, parts)
        valid = [each for each, _ in received if each.wire not in refused]
        for each, _ in received:
            if each.wire in refused and await replica.db.read(
                is_fenced, replica.erasure, each.body, each.body.agent
            ):
                del refused[each.wire]
        if not valid:
            return refused
        item = CommitItem[_Page, ForgetResult](_Page(peer, valid), is_dropped=lambda: False)
        await self._commits.submit([item], self._commit, self._publish)
        if item.error is not None:
            raise item.error
        assert item.result is not None
        return refused | dict.fromkeys(item.result.void, WrongOwner.code)

    async def _commit(self, pages: Sequence[_Page]) -> list[tuple[_Page, ForgetResult]]:
        return await self.replica.db.transact(_apply_pages, self.replica, pages)

    async def _publish(self, applied: Sequence[tuple[_Page, ForgetResult]]) -> list[ForgetResult]:
        """Remove what committed tombstones name from memory."""
        for page, done in applied:
            self.relay.drop_memories([(each.body.target, each.body.agent) for each in page.stones])
            for each in page.stones:
                if each.wire not in done.void:
                    self.digests.after_tombstone(self.replica, each.body)
        if held := [memory_id for _, done in applied for memory_id in done.held]:
            await self.replica.hooks.forgotten(held)
        self.outbox_due.notify()
        return [done for _, done in applied]

    def _note_refused(
        self, peer: NodeId, wires: Sequence[bytes], refused: Mapping[bytes, str]
    ) -> None:
        """Count refused records, track them per peer, and lower its score for malformed ones."""
        skipped = self.tombstone_repair.skipped[peer]
        for wire in wires:
            reason = refused.get(wire)
            digest = records.record_id(b"", wire)
            if reason is None:
                skipped.settle(digest)
                continue
            skipped.add(digest, reason)
            self.replica.hooks.count("refused_total", reason)
            if reason in MALFORMED:
                self.replica.record(peer, PeerEvent.MALFORMED)

    async def _accept(self, peer: NodeId, topic: Topic, body: bytes) -> str:
        replica = self.replica
        try:
            match topic:
                case Topic.FENCE:
                    return await self.accept_fence(peer, body)
                case Topic.DOCUMENT if body.startswith(ledger_copies.PREFIX):
                    return await ledger_copies.receive(replica.erasure, peer, body)
                case _ if replica.erasure.is_restoring:
                    return journal.RESTORING
                case Topic.NOTICE:
                    return await notices.accept_notice(replica.erasure, body, peer)
                case Topic.DOCUMENT if self.has_twin(peer):  # a receipt speaks for one machine
                    return f"refused:{TWIN}"
                case Topic.DOCUMENT:
                    return await receipts.record_document(replica.erasure, peer, body)
                case _:
                    return await tree_heads.record_head(replica.erasure, peer, body)
        except InvalidInput as error:
            replica.hooks.count("refused_total", error.code)
            return f"refused:{error.code}"
        except MnemeshError as error:
            if error.retryable:
                raise
            return f"refused:{error.code}"

    async def _apply_withdrawals(
        self, peer: NodeId, received: Sequence[SignedWithdrawal]
    ) -> dict[bytes, str]:
        """Apply withdrawals of one agent; returns the refusal reasons.

        One in an erased scope counts as applied.
        """
        replica = self.replica
        agent = replica.node.handle(Scope(ScopeKind.AGENT, received[0][0].agent))
        refused = await trio.to_thread.run_sync(_verify_all, replica, received)
        valid = []
        ahead = {}
        for each in received:
            body, _, wire = each
            if wire in refused:
                continue
            if replica.node.clock.observe(clock.from_bytes(body.hlc)) is ObserveResult.ACCEPTED:
                valid.append(each)
            else:
                ahead[wire] = DRIFT
        if valid:
            gone, void = await replica.db.transact(_withdraw_all, replica, peer, valid)
            refused |= void
            self.relay.drop_memories(
                [(body.memory, agent) for body, _, w in valid if w not in void]
            )
            if gone and replica.node.keys.has_agent(valid[0][0].agent):
                archived = await replica.db.read(memories.with_vectors, gone, replica.model)
                await replica.hooks.stored(archived)
            elif gone:
                await replica.hooks.forgotten(gone)
            self.outbox_due.notify()
        for body, _, wire in received:
            if wire in refused and await replica.db.read(is_fenced, replica.erasure, body, agent):
                del refused[wire]
        return refused | ahead


async def _apply_pages(
    tx: Tx, replica: Replica, pages: Sequence[_Page]
) -> list[tuple[_Page, ForgetResult]]:
    if len(pages) > 1:  # locking page by page would break the order of locks
        ids = [each.body.target for page in pages for each in page.stones]
        await tombstones.lock_memories(tx, ids)
    return [
        (page, await tombstone.apply_tombstones(tx, replica.node, page.stones, peer=page.peer))
        for page in pages
    ]


def _verify_all(
    replica: Replica,
    received: Iterable[tuple[TombstoneBody | WithdrawalBody, SignedRecord, bytes]],
) -> dict[bytes, str]:
    access, handle_key = (
        replica.access.current,
        replica.node.scopes.handle_key,
    )  # for scope pseudonyms
    refused: dict[bytes, str] = {}
    for body, signed, wire in received:
        try:
            verify_record(body, signed, access, handle_key)
        except InvalidInput as error:
            refused[wire] = error.code
    return refused


async def _withdraw_all(
    tx: Tx, replica: Replica, peer: NodeId, valid: Sequence[SignedWithdrawal]
) -> tuple[list[MemoryId], dict[bytes, str]]:
    """The deleted memories, and the reasons of the withdrawals that do not match their memory."""
    ids = sorted({body.memory for body, _, _ in valid})
    await derived_memories.lock_graphs(tx, ids)  # lock order: graphs, rows, tombstones
    await memories.by_ids(tx, ids, lock=True)
    gone: list[MemoryId] = []
    void: dict[bytes, str] = {}
    for body, _, wire in valid:
        try:  # each of these errors is raised before anything is written
            gone += await inbound.apply_withdrawal(tx, replica, body, wire, peer)
        except (ScopeErased, Tombstoned):
            continue
        except WrongOwner as error:
            void[wire] = error.code
    return gone, void
