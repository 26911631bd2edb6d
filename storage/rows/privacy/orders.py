"""Rows of `officer_orders` and `order_answers`; see `storage/identity/order_records.py`."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Sequence
from datetime import datetime
from typing import NamedTuple

import msgspec

from storage.identity.order_records import Header, Kind, OrderRecord, Terms, Verdict, parse
from storage.model import Handle, Hlc, MemoryId, NodeId, ProjectId, Scope, ScopeKind
from storage.postgres.pool import Record, Tx
from storage.postgres.queries import load
from storage.rows.mesh import outbox
from storage.rows.mesh.outbox import OutboxTopic
from storage.user_scope import UserScope

SQL = load("orders")


class Mandate(msgspec.Struct, frozen=True):
    """What this node has verified of a record's signatures."""

    signer: NodeId
    is_authentic: bool  # the signer's own signature is valid
    granted: frozenset[ProjectId]  # it is signed with the keys of these projects


class Order(msgspec.Struct, frozen=True, kw_only=True):
    """An order with its newest record's mandate; the migration describes the fields."""

    id: bytes
    number: int
    header: Header
    mandate: Mandate
    placed_by: str
    ended_at: datetime | None
    user_digest: bytes | None
    sealed_user: bytes | None
    size: int
    homes: Sequence[NodeId] | None
    step: bytes | None
    covered: frozenset[bytes]
    verdict: Verdict | None
    changed: int

    @property
    def is_ended(self) -> bool:
        return self.ended_at is not None


class NewRecord(msgspec.Struct, frozen=True, kw_only=True):
    """A record to store. The log of deletions has it in this form."""

    wire: bytes
    mandate: Mandate
    number: int
    sealed_user: bytes | None = None
    homes: Sequence[NodeId] | None = None


class Answer(NamedTuple):
    """What a node has done with a record. `changed` counts memories, or 1 for a hold."""

    verdict: Verdict
    changed: int = 0


class Unordered(NamedTuple):
    """A hold or a restriction that is in force without an order."""

    kind: Kind
    owner: Scope | None
    terms: Terms
    placed_at: datetime | None
    number: int | None = None


async def select(
    tx: Tx,
    *,
    ids: Sequence[bytes] | None = None,
    kind: Kind | None = None,
    numbers: Sequence[int] | None = None,
    user: bytes | None = None,
    listing: Sequence[MemoryId] | None = None,
    only_live: bool = False,
) -> list[Order]:
    """The orders that meet all given conditions. A live one is open, or its end is on its way."""
    rows = await tx.fetch(
        SQL.select,
        ids=ids,
        kind=kind,
        numbers=numbers,
        user=user,
        listing=listing,
        only_live=only_live,
    )
    return [*map(_order, rows)]


async def get(tx: Tx, order_id: bytes) -> Order | None:
    return next(iter(await select(tx, ids=[order_id])), None)


def _order(row: Record) -> Order:
    fields = dict(row)
    signatures = fields.pop("signer"), fields.pop("is_authentic"), frozenset(fields.pop("granted"))
    fields |= {
        "header": msgspec.msgpack.decode(row["header"], type=Header),
        "covered": frozenset(row["covered"]),
        "verdict": row["verdict"] and Verdict(row["verdict"]),
    }
    return Order(mandate=Mandate(*signatures), **fields)


async def record(tx: Tx, order_id: bytes) -> OrderRecord:
    """The newest record of a stored order."""
    return parse(await tx.fetchval(SQL.wire, id=order_id))[0]


async def next_number(tx: Tx, kind: Kind) -> int:
    return int(await tx.fetchval(SQL.next_number, kind=kind))


async def put(tx: Tx, new: NewRecord) -> None:
    """Store a record, unless its order has ended. Answers and frames of an earlier one go."""
    given, _ = parse(new.wire)
    header = given.header
    terms = given.terms or Terms(placed_by="")
    is_stored = await tx.execute(
        SQL.put,
        id=header.id,
        kind=header.kind,
        number=new.number,
        header=msgspec.msgpack.encode(header),
        wire=new.wire,
        signer=new.mandate.signer,
        is_authentic=new.mandate.is_authentic,
        granted=sorted(new.mandate.granted),
        placed_by=terms.placed_by,
        ended_at=given.ended_at,
        user_digest=terms.user,
        sealed_user=new.sealed_user,
        listed=terms.memories,
        size=len(terms.memories or ()),
        homes=new.homes,
    )
    if is_stored:
        await drop_answers(tx, [header.id])
        await tx.execute(SQL.drop_frames, id=header.id, peers=None)
        tx.log_deletion("order", new)


async def repeat(tx: Tx, new: NewRecord) -> None:
    """`put` for a record that the database has lost; its number is not given out again."""
    if parse(new.wire)[0].header.kind == "restriction":
        await tx.execute(SQL.skip_to, number=new.number)
    await put(tx, new)


async def widen(
    tx: Tx, order_id: bytes, covered: Collection[bytes], hidden: Collection[MemoryId] = ()
) -> None:
    """Record what an order is about to cover."""
    await tx.execute(SQL.widen, id=order_id, covered=[*covered], hidden=[*hidden])


async def set_verdict(tx: Tx, order_id: bytes, answer: Answer) -> None:
    """Record that the newest record is in effect."""
    verdict = answer.verdict.value
    await tx.execute(SQL.set_verdict, id=order_id, verdict=verdict, changed=answer.changed)


async def hidden(tx: Tx, order_id: bytes) -> list[MemoryId]:
    """The listed memories that a restriction hides here, with those derived from them."""
    return [*await tx.fetchval(SQL.hidden, id=order_id)]


async def listed(tx: Tx, order_id: bytes) -> set[MemoryId]:
    return {*(await tx.fetchval(SQL.listed, id=order_id) or ())}


async def retire(tx: Tx, order_id: bytes) -> None:
    """Drop all that an ended order has covered, and with that its user."""
    await tx.execute(SQL.retire, id=order_id)


async def set_step(tx: Tx, order_id: bytes, step: bytes) -> None:
    """Let a step of a registered request wait for an order, which stays locked."""
    await tx.execute(SQL.set_step, id=order_id, step=step)


async def lock_step(tx: Tx, order_id: bytes) -> bytes | None:
    found: bytes | None = await tx.fetchval(SQL.lock_step, id=order_id)
    return found


async def still_restricted(tx: Tx, ids: Sequence[MemoryId]) -> set[MemoryId]:
    """Those of the memories that an open restriction lists, or whose user is restricted."""
    return {row["id"] for row in await tx.fetch(SQL.still_restricted, ids=list(ids))}


async def restricted_users(tx: Tx, digest: bytes | None = None) -> set[UserScope]:
    """The scopes in which users are restricted, or in which one is."""
    rows = await tx.fetch(SQL.restricted_users, user=digest)
    return {UserScope.of_digest(Scope(ScopeKind(kind), owner), user) for kind, owner, user in rows}


async def erased_since(tx: Tx, handles: Sequence[Handle], hlc: Hlc) -> bool:
    """Whether one of these scopes was erased after a timestamp."""
    return bool(await tx.fetchval(SQL.erased_since, handles=handles, hlc=hlc))


async def has_waiting_erasures(tx: Tx) -> bool:
    """Whether a peer has yet to hear of an erasure."""
    return bool(await tx.fetchval(SQL.has_waiting_erasures))


async def user_id(tx: Tx, digest: bytes) -> str | None:
    """The id with this digest, if a memory has it."""
    found: str | None = await tx.fetchval(SQL.user_id, user=digest)
    return found


async def count_with_users(tx: Tx, scope: Scope) -> int:
    """The number of orders that name a user, or any user of an agent or project."""
    digest = scope.digest if isinstance(scope, UserScope) else None
    return int(await tx.fetchval(SQL.count_with_users, user=digest, owner=scope.id))


async def unordered_holds(tx: Tx) -> list[Unordered]:
    """The open holds that no order stands for."""
    found = []
    for row in await tx.fetch(SQL.holds_without_order):
        owner = row["owner_id"] and Scope(ScopeKind(row["owner_kind"]), row["owner_id"])
        terms = Terms(
            user=row["user_digest"] if owner else None,
            memories=None if owner else tuple(row["memories"] or ()),
            placed_by=row["placed_by"],
            ground=row["ground"],
            review_at=row["review_at"],
        )
        found.append(Unordered("hold", owner, terms, row["placed_at"], row["hold_id"]))
    return found


async def unordered_lists(tx: Tx) -> list[tuple[datetime, list[MemoryId]]]:
    """The restricted memories that no order or restricted user accounts for, by their time."""
    return [(at, ids) for at, ids in await tx.fetch(SQL.restrictions_without_order)]


async def answers(tx: Tx, ids: Sequence[bytes]) -> defaultdict[bytes, dict[NodeId, Answer]]:
    """The answers of other nodes, by order."""
    found: defaultdict[bytes, dict[NodeId, Answer]] = defaultdict(dict)
    for order_id, node_id, verdict, changed in await tx.fetch(SQL.answers, ids=ids):
        found[order_id][node_id] = Answer(Verdict(verdict), changed)
    return found


async def put_answer(tx: Tx, order_id: bytes, node_id: NodeId, answer: Answer) -> None:
    values = {"verdict": answer.verdict.value, "changed": answer.changed}
    await tx.execute(SQL.put_answer, id=order_id, node_id=node_id, **values)


async def drop_answers(tx: Tx, ids: Sequence[bytes], node_id: NodeId | None = None) -> None:
    await tx.execute(SQL.drop_answers, ids=ids, node_id=node_id)


async def queued(tx: Tx) -> defaultdict[bytes, set[NodeId]]:
    """By order, the peers for which a record waits in the outbox."""
    found: defaultdict[bytes, set[NodeId]] = defaultdict(set)
    for order_id, peer in await tx.fetch(SQL.queued):
        found[order_id].add(peer)
    return found


def topic_of(order: Order) -> OutboxTopic:
    return OutboxTopic.ORDER_ENDED if order.is_ended else OutboxTopic.ORDER_PLACED


async def send(tx: Tx, order: Order, peers: Collection[NodeId], now: datetime) -> None:
    """Queue the newest record for these peers, even if they have had it before."""
    wire = await tx.fetchval(SQL.wire, id=order.id)
    await tx.execute(SQL.drop_frames, id=order.id, peers=[*peers])
    await outbox.enqueue(tx, topic_of(order), [*peers], order.id, wire, project_id=None, now=now)
