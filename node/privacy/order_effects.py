"""Puts an order into effect on this node, and undoes that. Both may be repeated."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from itertools import batched
from typing import Final, NamedTuple

from erasure import legal_holds
from erasure.erasure_context import ErasureContext
from erasure.order_rights import Rights
from erasure.requests import requester_of
from erasure.user_holdings import read_holdings
from node.memory.context import WriteContext
from node.memory.forget import MAX_IDS
from node.privacy import restriction
from storage.identity import clock
from storage.identity.order_records import Terms, Verdict
from storage.model import MemoryId, Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.rows.deletion import user_scopes
from storage.rows.privacy import data_subjects, holds, orders, personal_texts, restrictions
from storage.rows.privacy.holds import HoldFacts
from storage.rows.privacy.orders import Answer, Order
from storage.rows.privacy.personal_texts import TextFilter
from storage.user_scope import UserScope

OUTSIDE: Final = bytes(16)
"""In what a list covers, it stands for the memories outside of any project."""


class Effect(NamedTuple):
    """This node's answer to a record, and the memories that it has just hidden or given back."""

    answer: Answer
    memories: Sequence[MemoryId] = ()


class OrderEffects:
    def __init__(
        self,
        writing: WriteContext,
        erasure: ErasureContext,
        store_waiting: Callable[[], Awaitable[object]],
    ) -> None:
        self._writing = writing
        self._erasure = erasure
        self._db = writing.db
        self._store_waiting = store_waiting

    def reach(self, order: Order, rights: Rights) -> set[bytes]:
        """The ids of the agents and projects that an open order has to cover now."""
        if order.number == 0:
            return set()
        if order.size == 0:
            return {each.id for each in self._owners(order, rights)}
        within = rights.within(order.mandate)
        return {OUTSIDE} if within is None else {each or OUTSIDE for each in within}

    def _owners(self, order: Order, rights: Rights) -> list[Scope]:
        """For a user at all agents: the projects in reach, and the agents that are in none."""
        owner = order.header.owner
        if owner is not None:
            return [owner] if rights.covers(order.mandate, owner) else []
        within = rights.within(order.mandate)
        known = rights.access.project_ids
        projects = known if within is None else known & within
        owners = [Scope(ScopeKind.PROJECT, each) for each in sorted(projects)]
        if within is None or None in within:
            agents = self._writing.agents.all()
            owners += [Scope(ScopeKind.AGENT, x.id) for x in agents if x.project_id not in known]
        return owners

    async def apply(self, order: Order, rights: Rights, actor: str) -> Effect:
        """Raises Conflict or ScopeErased while something that the order covers is being erased."""
        reach = self.reach(order, rights)
        if not reach:
            is_done = order.covered or order.number == 0 or rights.is_anywhere(order.header.owner)
            return Effect(Answer(Verdict.CONFIRMED if is_done else Verdict.NOT_ALLOWED))
        terms = (await self._db.read(orders.record, order.id)).terms
        assert terms is not None
        if terms.memories is not None:
            await self._db.transact(orders.widen, order.id, reach)
            return await self._apply_to_list(order, terms, rights, actor)
        owners = self._owners(order, rights)
        verdict = Verdict.CONFIRMED
        if terms.user is not None and order.header.owner is None:
            further, is_partial = await self._further_agents(order, terms.user, rights)
            owners += [each for each in further if each not in owners]
            verdict = Verdict.PARTIAL if is_partial else verdict
        await self._db.transact(orders.widen, order.id, [each.id for each in owners])
        scopes = [UserScope.of_digest(each, terms.user) for each in owners] if terms.user else []
        if order.header.kind == "hold":
            for scope in scopes or owners:
                await self._hold(order, terms, scope)
            return Effect(Answer(verdict, 1))
        hidden: list[MemoryId] = []
        for user in scopes:
            if not await self._db.read(self.is_erased_since, order, user):
                at = order.header.placed_at
                hidden += await restriction.restrict_user(self._writing, user, actor=actor, at=at)
        return Effect(Answer(verdict, order.changed + len(hidden)), hidden)

    async def _further_agents(
        self, order: Order, digest: bytes, rights: Rights
    ) -> tuple[list[Scope], bool]:
        """The agents with rows of a user from outside of any project, and whether some are unseen.

        The second is the same for every user, so it does not tell who is out of sight.
        """
        await self._store_waiting()
        within = rights.within(order.mandate)
        found = await self._db.read(read_holdings, digest, (), projects=within)
        agents = {
            each.agent_id
            for each in found.holders
            if each.agent_id and each.project_id not in rights.access.project_ids
        }
        return [Scope(ScopeKind.AGENT, each) for each in sorted(agents)], found.has_unseen_users

    async def _apply_to_list(
        self, order: Order, terms: Terms, rights: Rights, actor: str
    ) -> Effect:
        listed = terms.memories or ()
        within = rights.within(order.mandate)
        homes = await self._db.read(data_subjects.homes, listed)
        in_sight = await self._db.read(personal_texts.memory_ids, TextFilter(ids=listed), within)
        unseen = set() if within is None else homes.keys() - {*in_sight}
        is_partial = any(homes[each] == rights.own for each in unseen)
        verdict = Verdict.PARTIAL if is_partial else Verdict.CONFIRMED
        if order.header.kind == "hold":  # also those that are absent, since a copy may yet arrive
            await self._hold(order, terms, [each for each in listed if each not in unseen])
            return Effect(Answer(verdict, int(bool(in_sight))))
        covered = await self._db.read(restriction.covered_by, in_sight)
        await self._db.transact(orders.widen, order.id, (), covered)
        hidden: list[MemoryId] = []
        at = order.header.placed_at
        for part in batched(in_sight, MAX_IDS, strict=False):
            hidden += await restriction.restrict(self._writing, part, actor=actor, at=at)
        return Effect(Answer(verdict, order.changed + len(hidden)), hidden)

    async def _hold(self, order: Order, terms: Terms, held: Scope | list[MemoryId]) -> None:
        ground = terms.ground if terms.ground in legal_holds.GROUNDS else "other"
        facts = HoldFacts(ground=ground, placed_by=terms.placed_by, review_at=terms.review_at)
        if held != []:
            at = order.header.placed_at
            await legal_holds.place(self._erasure, held, facts, at=at, number=order.number)

    async def is_erased_since(self, tx: Tx, order: Order, user: UserScope) -> bool:
        """Whether a later erasure has covered this part of a restriction, and so ended it."""
        scopes = [user, user.owner]
        agent = self._writing.agents.known(user.owner.id)
        if agent is not None and agent.project_id is not None:
            project = Scope(ScopeKind.PROJECT, agent.project_id)
            scopes += [UserScope.of_digest(project, user.digest), project]
        handles = [*map(self._writing.node.handle, scopes)]
        return await orders.erased_since(tx, handles, clock.from_bytes(order.header.hlc))

    async def undo(self, order: Order, actor: str) -> Effect:
        """Undo an ended order, as far as no other one covers the same."""
        if order.header.kind == "hold":
            is_here = bool(await self._db.read(holds.page, hold_id=order.number))
            if is_here:
                requester = requester_of(self._writing.node, actor)
                await legal_holds.release(self._erasure, order.number, requester)
            return Effect(Answer(Verdict.CONFIRMED, int(is_here)))
        ids = await self._db.read(orders.hidden, order.id)
        if order.user_digest is not None:
            ids += await self._admit_user(order, order.user_digest)
        hidden = await self._db.read(restrictions.among, ids)
        back = await restriction.lift(self._writing, sorted(hidden), actor=actor)
        return Effect(Answer(Verdict.CONFIRMED, len(back)), back)

    async def _admit_user(self, order: Order, digest: bytes) -> list[MemoryId]:
        """Accept a user's writes again; returns their memories that the order has covered."""
        others = await self._db.read(orders.select, kind="restriction", user=digest)
        freed = order.covered.difference(*(each.covered for each in others if not each.is_ended))
        for user in await self._db.read(orders.restricted_users, digest):
            if user.owner.id in freed:
                await restriction.admit_user(self._writing, user)
        ids = []
        for owner_id in order.covered:  # the query needs only the owner's id
            user = UserScope.of_digest(Scope(ScopeKind.AGENT, owner_id), digest)
            ids += [row.id for row in await self._db.read(user_scopes.memories, user)]
        return ids
