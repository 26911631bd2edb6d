"""The holds and restrictions of a node, whether placed here or received from a member.

A record is stored first and put into effect afterwards. `reconcile` finishes what a crash has
interrupted, and extends open orders to the agents, projects and members that have come since.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Collection, Sequence
from datetime import datetime
from itertools import batched
from operator import is_not
from typing import Final, NamedTuple

import trio

from erasure import order_progress, sealed_evidence
from erasure.order_progress import rights_of
from erasure.order_rights import Rights
from gossip.gossip_context import GossipContext
from node.memory.context import WriteContext
from node.privacy.order_effects import Effect, OrderEffects
from storage.errors import Conflict, ScopeErased
from storage.identity import clock, order_records
from storage.identity.order_records import MAX_LISTED, Header, Kind, OrderRecord, Terms, Verdict
from storage.identity.record_verification import Unverifiable
from storage.model import MemoryId, NodeId, Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.rows.privacy import orders
from storage.rows.privacy.orders import Answer, Mandate, NewRecord, Order, Unordered
from storage.user_scope import UserScope

log = logging.getLogger(__name__)

ACTOR: Final = "officer"
CONFIRM_S: Final = 10.0
"""How long a call waits for the members that are within reach."""
RECHECK_S: Final = 0.25
FIRST_RETRY_S: Final = 0.5
LAST_RETRY_S: Final = 30.0
"""How soon `follow` looks again at what had to wait; the pause doubles up to the second value."""


class Done(NamedTuple):
    """An order after a step, and the memories that the step has hidden or given back here."""

    order: Order
    memories: Sequence[MemoryId] = ()


class Orders:
    def __init__(
        self,
        writing: WriteContext,
        mesh: GossipContext,
        store_waiting: Callable[[], Awaitable[object]],
    ) -> None:
        self._node = writing.node
        self._db = writing.db
        self._mesh = mesh
        self._erasure = mesh.replica.erasure
        self._effects = OrderEffects(writing, self._erasure, store_waiting)
        self._lock = trio.Lock()
        self._has_live = False
        self._seen: tuple[object, ...] = ()
        self._retry_at: float | None = None
        self._retry_s = FIRST_RETRY_S

    @property
    def rights(self) -> Rights:
        return rights_of(self._erasure)

    async def start(self) -> None:
        """Bring the stored orders into effect, before the node serves or meets its peers."""
        self._has_live = True
        await self.reconcile()
        await self.adopt()

    async def place(
        self,
        kind: Kind,
        owner: Scope | None,
        terms: Terms,
        *,
        actor: str,
        user_id: str | None = None,
        homes: Collection[NodeId] | None = None,
    ) -> Done:
        """Place an order here, and queue it for the members.

        Raises Conflict or ScopeErased if it covers what is being erased; nothing is placed then.
        """
        async with self._lock:
            header = self._header(kind, owner, self._node.wall())
            sealed = None if user_id is None else sealed_evidence.seal(self._node, user_id)
            order = await self._store_own(header, terms, sealed_user=sealed, homes=homes)
            try:
                done = await self._enforce(order, actor)
            except (Conflict, ScopeErased):
                await self._end(order, actor)
                raise
            await self._send(done.order)
            return done

    async def end(self, order_id: bytes, actor: str) -> Done:
        """End an order here, and queue that for the members. Idempotent. Raises Conflict."""
        async with self._lock:
            order = await self._get(order_id)
            return Done(order) if order.is_ended else await self._end(order, actor)

    def ends_on(self, order: Order) -> str | None:
        """Where an order can be ended, or None for this node. Reads no keys, so it serves lists."""
        rights = self.rights
        holders = self._mesh.links.roster.key_holders
        held = (key for key, each in rights.access.projects.items() if rights.own in holders(each))
        return self._ends_on(order, Mandate(rights.own, True, frozenset(held)))

    def _ends_on(self, order: Order, mandate: Mandate) -> str | None:
        rights = self.rights
        origin = order.header.origin
        if rights.may_end(order.header, mandate) or rights.is_left_alone(order):
            return None
        return self.name_of(origin) if origin in rights.access.nodes() else "a key holder"

    async def check_may_end(self, order: Order) -> None:
        """Raises Conflict unless this node may end an order."""
        await self._signed_end(order)

    async def _signed_end(self, order: Order) -> tuple[bytes, Mandate]:
        header = order.header
        record = OrderRecord(
            header=header, signer=self._node.node_id, hlc=self._stamp(), ended_at=self._node.wall()
        )
        wire, mandate = await trio.to_thread.run_sync(self._sign, record)
        if place := self._ends_on(order, mandate):
            raise Conflict(f"another node has placed this {header.kind}; end it on {place}")
        return wire, mandate

    async def _end(self, order: Order, actor: str) -> Done:
        header = order.header
        wire, mandate = await self._signed_end(order)
        new = NewRecord(wire=wire, mandate=mandate, number=order.number)
        done = await self._enforce(await self._store(new, header.id), actor)
        await self._send(done.order)
        return done

    async def send_again(self, order: Order) -> None:
        """Ask once more those who have not confirmed an order."""
        answers = await self._db.read(order_progress.answers_to, self.rights, order)
        peers = [node for node, x in answers.items() if x and x.verdict is not Verdict.CONFIRMED]
        for peer in peers:
            await self._db.transact(orders.drop_answers, [order.id], peer)
        await self._send(order, peers)

    async def await_answers(self, placed: Sequence[Order]) -> None:
        """Wait a short time for the members within reach. The others get the records later."""
        with trio.move_on_after(CONFIRM_S):
            for order in placed:
                while True:
                    answered = self._mesh.orders.answered.event
                    silent = await self._db.read_committed(self._unanswered, order)
                    if not any(map(self._mesh.members.is_within_reach, silent)):
                        break
                    with trio.move_on_after(RECHECK_S):
                        await answered.wait()
        if any(each.is_ended for each in placed):
            await self.reconcile()

    async def user_of(self, order: Order) -> str | None:
        """The id of an order's user, if this node has placed it or has memories of the user."""
        if order.sealed_user is not None:
            return sealed_evidence.unseal(self._node, order.sealed_user, str)
        if order.user_digest is None:
            return None
        return await self._db.read(orders.user_id, order.user_digest)

    def name_of(self, node_id: NodeId) -> str:
        return self._mesh.links.roster.name_of(node_id) or node_id.hex()[:8]

    # Records

    def _stamp(self) -> bytes:
        return clock.to_bytes(self._node.clock.now())

    def _header(
        self, kind: Kind, owner: Scope | None, at: datetime, *, is_adopted: bool = False
    ) -> Header:
        return Header(
            nonce=self._node.random_bytes(16),
            kind=kind,
            origin=self._node.node_id,
            owner=owner,
            placed_at=at,
            hlc=self._stamp(),
            is_adopted=is_adopted,
        )

    def _sign(self, record: OrderRecord) -> tuple[bytes, Mandate]:
        """Reads key files."""
        rights = self.rights
        keys = self._node.keys
        projects = (rights.access.projects[x] for x in rights.projects_of(record.header.owner))
        held = {each.project_id: key for each in projects if (key := each.held_key(keys))}
        rotated = keys.rotated_node_key()
        node_key = self._node.identity.private_key if rotated is None else rotated[0]
        mandate = Mandate(self._node.node_id, True, frozenset(held))
        return order_records.sign(record, node_key, held), mandate

    async def _store_own(
        self,
        header: Header,
        terms: Terms,
        *,
        number: int | None = None,
        sealed_user: bytes | None = None,
        homes: Collection[NodeId] | None = None,
    ) -> Order:
        record = OrderRecord(
            header=header, signer=self._node.node_id, hlc=self._stamp(), terms=terms
        )
        wire, mandate = await trio.to_thread.run_sync(self._sign, record)
        new = NewRecord(
            wire=wire,
            mandate=mandate,
            number=number or await self._db.transact(orders.next_number, header.kind),
            sealed_user=sealed_user,
            homes=None if homes is None else sorted(homes),
        )
        return await self._store(new, header.id)

    async def _store(self, new: NewRecord, order_id: bytes) -> Order:
        self._has_live = True
        self._retry_at = trio.current_time() + LAST_RETRY_S  # in case its effect fails
        await self._db.transact(orders.put, new)
        return await self._get(order_id)

    async def _get(self, order_id: bytes) -> Order:
        found = await self._db.read_committed(orders.get, order_id)
        assert found is not None
        return found

    async def _enforce(self, order: Order, actor: str) -> Done:
        effect: Effect
        if order.is_ended:
            effect = await self._effects.undo(order, actor)
        else:
            effect = await self._effects.apply(order, self.rights, actor)
        await self._db.transact(orders.set_verdict, order.id, effect.answer)
        if order.is_ended and order.step is not None:
            await self._db.transact(order_progress.note_end, order)
        if order.is_ended and not self.rights.is_own(order.mandate):
            await self._db.transact(orders.retire, order.id)
        if order.verdict not in (None, effect.answer.verdict):
            self._mesh.orders.widened.notify()
        return Done(await self._get(order.id), effect.memories)

    async def _unanswered(self, tx: Tx, order: Order) -> set[NodeId]:
        rights = self.rights
        if not rights.is_own(order.mandate):
            return set()
        return rights.audience(order) - (await orders.answers(tx, [order.id]))[order.id].keys()

    async def _send(self, order: Order, peers: Collection[NodeId] | None = None) -> None:
        """Queue the newest record, by default for all who get the order."""
        if peers := self.rights.audience(order) if peers is None else peers:
            await self._db.transact(orders.send, order, peers, self._node.wall())
            self._mesh.outbox_due.notify()

    # The records of peers

    async def take(self, wire: bytes, peer: NodeId) -> Answer:
        """Put a peer's record into effect. Raises MnemeshError if it should be sent again."""
        record, signed = order_records.parse(wire)
        mandate = await trio.to_thread.run_sync(self._verify, record, signed)
        header = record.header
        actor = f"officer on {self.name_of(record.signer)}"
        async with self._lock:
            order = await self._db.read_committed(orders.get, header.id)
            if record.terms is None and not self.rights.may_end(header, mandate):
                return Answer(Verdict.NOT_ALLOWED)
            if order is not None and order.is_ended and record.terms is not None:
                await self._send(order, [peer])
                return Answer(Verdict.NOT_ALLOWED)
            if order is None or _is_news(order, record, mandate):
                number = await self._number_for(record) if order is None else order.number
                new = NewRecord(wire=wire, mandate=mandate, number=number)
                order = await self._store(new, header.id)
            if order.verdict is not Verdict.CONFIRMED:
                order = (await self._enforce(order, actor)).order
            if record.terms is None:
                await self._end_own_parts(header, mandate, actor)
            assert order.verdict is not None
            return Answer(order.verdict, order.changed)

    async def _number_for(self, record: OrderRecord) -> int:
        """It is 0 for what has no effect: a mere end, or a hold of which this node has a part."""
        header = record.header
        if record.terms is None or (header.kind == "hold" and await self._other_parts(header)):
            return 0
        return await self._db.transact(orders.next_number, header.kind)

    def _verify(self, record: OrderRecord, signed: order_records.SignedOrder) -> Mandate:
        """Raises Unverifiable if neither the signer nor a key of the record is known here."""
        access = self.rights.access
        entry = access.nodes().get(record.signer)
        chain = self._mesh.links.roster.chain_of(record.signer)
        is_authentic = entry is not None and order_records.is_signed_by(
            signed, entry.public_key if chain is None else chain.current
        )
        granted = order_records.granted(signed, record.hlc, access.projects.values())
        if not is_authentic and not granted:
            raise Unverifiable("the order has no signature that this node can verify")
        return Mandate(record.signer, is_authentic, frozenset(granted))

    # Keeping the effects up to date

    async def follow(self) -> None:
        """`reconcile` if a member, a setting, an erasure or an answer may call for it."""
        seen = (
            self._erasure.access.current,
            self._erasure.settings,
            self._erasure.certified.event,
            self._mesh.orders.answered.event,
        )
        is_due = self._retry_at is not None and trio.current_time() >= self._retry_at
        if is_due or not self._seen or any(map(is_not, seen, self._seen)):
            await self.reconcile()
            self._seen = seen

    async def reconcile(self) -> None:
        """Let the effect of each order match what this node has now."""
        if not self._has_live:
            self._retry_at = None
            return
        async with self._lock:
            self._retry_at = trio.current_time() + self._retry_s
            self._retry_s = min(2 * self._retry_s, LAST_RETRY_S)
            live = await self._db.read_committed(orders.select, only_live=True)
            restricted = await self._db.read_committed(orders.restricted_users) if live else set()
            waits = False
            for order in live:
                try:
                    waits |= await self._reconcile(order, restricted)
                except (Conflict, ScopeErased) as error:
                    log.info("an order waits for an erasure: %s", error)
                    waits = True
            await self._queue_unanswered([each.id for each in live])
            self._has_live = bool(live)
            if not waits:
                self._retry_at = None
                self._retry_s = FIRST_RETRY_S

    async def _reconcile(self, order: Order, restricted: Collection[UserScope]) -> bool:
        """Returns whether the order has to be looked at again."""
        rights = self.rights
        if order.verdict is None:
            order = (await self._enforce(order, ACTOR)).order
        elif not order.is_ended and order.header.kind == "restriction" and order.user_digest:
            erased, lapsed = await self._db.read(self._parts_without_effect, order, restricted)
            if erased >= order.covered and self._answers_for(order):
                if await self._db.read(orders.has_waiting_erasures):
                    return True  # or a member would serve the user until it hears of the erasure
                order = (await self._end(order, ACTOR)).order
            elif lapsed:
                order = (await self._enforce(order, ACTOR)).order
        if order.is_ended:
            answers = await self._db.read(order_progress.answers_to, rights, order)
            if None not in answers.values():
                await self._db.transact(orders.retire, order.id)
            return False
        if not self._effects.reach(order, rights) <= order.covered:
            order = (await self._enforce(order, ACTOR)).order
        if rights.is_own(order.mandate):
            await self._sign_with_new_keys(order)
        return False

    def _answers_for(self, order: Order) -> bool:
        """Whether this node has placed an order, or may end it in place of a former member."""
        rights = self.rights
        origin = order.header.origin
        return origin == rights.own or (rights.is_gone(origin) and self.ends_on(order) is None)

    async def _parts_without_effect(
        self, tx: Tx, order: Order, restricted: Collection[UserScope]
    ) -> tuple[set[bytes], set[bytes]]:
        """The owners at which a user is not restricted: by a later erasure, or an earlier one."""
        assert order.user_digest is not None
        erased = set()
        lapsed = set()
        for owner_id in order.covered:
            is_project = owner_id in self.rights.access.project_ids
            owner = Scope(ScopeKind.PROJECT if is_project else ScopeKind.AGENT, owner_id)
            user = UserScope.of_digest(order.header.owner or owner, order.user_digest)
            if user in restricted:
                continue
            if await self._effects.is_erased_since(tx, order, user):
                erased.add(owner_id)
            else:
                lapsed.add(owner_id)
        return erased, lapsed

    async def _sign_with_new_keys(self, order: Order) -> None:
        """For a project that this node has created, or got the key of, since it placed an order."""
        rights = self.rights
        unsigned = rights.projects_of(order.header.owner) - order.mandate.granted
        projects = [rights.access.projects[each] for each in unsigned]
        if any(rights.own in self._mesh.links.roster.key_holders(each) for each in projects):
            record = await self._db.read(orders.record, order.id)
            assert record.terms is not None
            renewed = await self._store_own(order.header, record.terms, number=order.number)
            await self._enforce(renewed, ACTOR)

    async def _queue_unanswered(self, ids: Sequence[bytes]) -> None:
        """Queue this node's records for the members that have none, such as a new one."""

        async def queue(tx: Tx, rights: Rights) -> None:
            answers = await orders.answers(tx, ids)
            queued = await orders.queued(tx)
            for order in await orders.select(tx, ids=ids):
                peers = rights.audience(order) - answers[order.id].keys() - queued[order.id]
                if peers and rights.is_own(order.mandate):
                    await orders.send(tx, order, peers, self._node.wall())

        if ids and self.rights.access.nodes():
            await self._db.transact(queue, self.rights)
            self._mesh.outbox_due.notify()

    # Stored data

    async def _other_parts(self, header: Header) -> list[Order]:
        """Each node has adopted its own part of a hold or a list. Those have the same time."""
        if not header.is_adopted:
            return []
        live = await self._db.read_committed(orders.select, kind=header.kind, only_live=True)
        return [
            each
            for each in live
            if each.header.is_adopted and each.header.placed_at == header.placed_at
            if each.header.origin != header.origin and not each.is_ended
        ]

    async def _end_own_parts(self, header: Header, mandate: Mandate, actor: str) -> None:
        for part in await self._other_parts(header):
            is_own = part.header.origin == self._node.node_id
            if is_own and self.rights.may_end(part.header, mandate):
                await self._end(part, actor)

    async def adopt(self) -> None:
        """Make an order of each hold and restriction without one, as up to release 0.9."""
        async with self._lock:
            for each in await self._db.read_committed(_unordered):
                at = each.placed_at or self._node.wall()
                header = self._header(each.kind, each.owner, at, is_adopted=True)
                homes = None if each.terms.memories is None else ()
                order = await self._store_own(header, each.terms, number=each.number, homes=homes)
                try:
                    await self._send((await self._enforce(order, ACTOR)).order)
                except (Conflict, ScopeErased) as error:  # `reconcile` tries again
                    log.info("an order waits for an erasure: %s", error)


def _is_news(order: Order, record: OrderRecord, mandate: Mandate) -> bool:
    """Whether a record ends an open order, or places it with a wider mandate."""
    if order.is_ended:
        return False
    known = order.mandate
    is_wider = mandate.granted >= known.granted and mandate.is_authentic >= known.is_authentic
    return record.terms is None or (is_wider and mandate != known)


async def _unordered(tx: Tx) -> list[Unordered]:
    found = await orders.unordered_holds(tx)
    placed = await orders.select(tx, kind="restriction", only_live=True)
    ordered = {(order.user_digest, owner_id) for order in placed for owner_id in order.covered}
    for user in await orders.restricted_users(tx):
        if (user.digest, user.owner.id) not in ordered:
            terms = Terms(user=user.digest, placed_by=ACTOR)
            found.append(Unordered("restriction", user.owner, terms, None))
    for at, ids in await orders.unordered_lists(tx):
        for part in batched(ids, MAX_LISTED, strict=False):
            found.append(Unordered("restriction", None, Terms(memories=part, placed_by=ACTOR), at))
    return found
