"""Which nodes have which orders, and what they have answered.

Two nodes compare their lists when a link opens, so an order also reaches a node that has joined or
was restored since, and needs only one member that has it.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Annotated, Final, NamedTuple

import msgspec

from erasure.erasure_context import ErasureContext
from erasure.order_rights import Rights
from storage.identity.order_records import Verdict
from storage.identity.records import Id16
from storage.model import NodeId
from storage.postgres.pool import Tx
from storage.rows.privacy import orders, subject_requests
from storage.rows.privacy.orders import Answer, Order
from storage.rows.privacy.subject_requests import Gap, Step

MAX_KNOWN: Final = 20_000
"""So many entries fit into one list. A node is sent the others again, to no effect."""


class Known(msgspec.Struct, frozen=True, array_like=True):
    """An entry in a node's list of orders. It has no verdict until its record is in effect."""

    id: Id16
    is_ended: bool
    verdict: Verdict | None
    changed: Annotated[int, msgspec.Meta(ge=0, lt=1 << 31)]


class RequestStep(NamedTuple):
    """The step of a registered request for which an order was placed."""

    number: int
    step: Step
    not_searched: Sequence[NodeId] = ()
    """These nodes may have more than the order lists, whatever they confirm."""


def rights_of(ctx: ErasureContext) -> Rights:
    node = ctx.node
    return Rights(node.node_id, ctx.access.current, ctx.settings.officer_nodes, node.keys.has_agent)


async def known_to(tx: Tx, rights: Rights, peer: NodeId) -> list[Known]:
    """This node's orders that concern a peer, the open ones first."""
    shared = [each for each in await orders.select(tx) if peer in rights.audience(each)]
    shared.sort(key=lambda each: each.is_ended)
    return [Known(x.id, x.is_ended, x.verdict, x.changed) for x in shared[:MAX_KNOWN]]


async def compare(
    tx: Tx, rights: Rights, peer: NodeId, listed: Sequence[Known], now: datetime
) -> set[bytes]:
    """Queue the records that a peer lacks; returns the orders of which this node lacks one."""
    theirs = {each.id: each for each in listed}
    missing = {*theirs}
    ours = await orders.select(tx)
    answers = await orders.answers(tx, [each.id for each in ours if rights.is_own(each.mandate)])
    for order in ours:
        known = theirs.get(order.id)
        if known is not None and known.is_ended and not order.is_ended:
            continue
        missing.discard(order.id)
        if peer not in rights.audience(order):
            continue
        if known is None or known.is_ended != order.is_ended or known.verdict is None:
            await orders.drop_answers(tx, [order.id], peer)
            await orders.send(tx, order, [peer], now)
        elif rights.is_own(order.mandate):
            answer = Answer(known.verdict, known.changed)
            if answers[order.id].get(peer) != answer:
                await _store_answer(tx, order, peer, answer)
            if known.verdict is not Verdict.CONFIRMED:  # it may know more of the keys by now
                await orders.send(tx, order, [peer], now)
    return missing


async def note_answer(tx: Tx, rights: Rights, peer: NodeId, known: Known) -> None:
    """Store a peer's answer, if it is to the newest record and this node has signed that."""
    order = await orders.get(tx, known.id)
    is_current = order is not None and order.is_ended == known.is_ended
    if order and is_current and known.verdict and rights.is_own(order.mandate):
        await _store_answer(tx, order, peer, Answer(known.verdict, known.changed))


async def _store_answer(tx: Tx, order: Order, peer: NodeId, answer: Answer) -> None:
    await orders.put_answer(tx, order.id, peer, answer)
    made = await orders.lock_step(tx, order.id)
    if made is not None and answer.verdict is Verdict.CONFIRMED:  # also of the order's end
        number, step, not_searched = msgspec.msgpack.decode(made, type=RequestStep)
        if order.is_ended or peer not in not_searched:
            await subject_requests.close_gap(tx, number, Gap(step, peer))


async def answers_to(tx: Tx, rights: Rights, order: Order) -> dict[NodeId, Answer | None]:
    """For an order that this node has signed: each node that is needed, or has confirmed it."""
    if not rights.is_own(order.mandate):
        return {}
    given = (await orders.answers(tx, [order.id]))[order.id]
    confirmed = {node for node, answer in given.items() if answer.verdict is Verdict.CONFIRMED}
    shown = rights.needed(order) | (confirmed & rights.audience(order))
    return {node: given.get(node) for node in shown}


async def unconfirmed(tx: Tx, rights: Rights) -> dict[tuple[NodeId, Verdict | None], list[Order]]:
    """This node's live orders that another has not confirmed, by that node and its verdict."""
    own = [each for each in await orders.select(tx, only_live=True) if rights.is_own(each.mandate)]
    answers = await orders.answers(tx, [each.id for each in own]) if own else {}
    found: dict[tuple[NodeId, Verdict | None], list[Order]] = {}
    for order in own:
        for node_id in rights.needed(order):
            answer = answers[order.id].get(node_id)
            verdict = None if answer is None else answer.verdict
            if verdict is not Verdict.CONFIRMED:
                found.setdefault((node_id, verdict), []).append(order)
    return found


def request_of(order: Order) -> int | None:
    """The number of the registered request for which an order was placed."""
    return None if order.step is None else msgspec.msgpack.decode(order.step, type=RequestStep)[0]


async def note_for_request(tx: Tx, rights: Rights, order: Order, made: RequestStep) -> None:
    """Record in a request which nodes an order lacks; their confirmations close those gaps.

    The lock on the order keeps a confirmation from slipping in between.
    """
    await orders.set_step(tx, order.id, msgspec.msgpack.encode(made))
    answers = await answers_to(tx, rights, order)
    missed = {*made.not_searched}
    missed |= {node for node, x in answers.items() if not x or x.verdict is not Verdict.CONFIRMED}
    reached = rights.access.nodes().keys() - missed
    await subject_requests.note_step(tx, made.number, made.step, reached=reached, missed=missed)


async def note_end(tx: Tx, order: Order) -> None:
    """Let an unanswered request ask for a restriction again, once its last one was lifted."""
    number = request_of(order)
    live = await orders.select(tx, kind="restriction", only_live=True)
    if number is not None and all(each.is_ended or request_of(each) != number for each in live):
        await subject_requests.undo_restriction(tx, number)
