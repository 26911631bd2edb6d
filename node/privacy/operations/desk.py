"""Carries out what an officer asks of this node, whether the officer is here or at a member.

A member's officer sees only the projects that both nodes share, and what is in no project.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final
from urllib.parse import urlsplit

import msgspec
import trio

from erasure import legal_holds, users
from erasure.requests import requester_of
from erasure.user_holdings import read_holdings
from node.memory.forget import MAX_IDS
from node.privacy import asks, restriction
from node.privacy.finder import SubjectHoldings
from node.privacy.operations.names import node_names
from node.privacy.operations.user_lines import RecordPlans, memory_lines
from node.privacy.periods import reported_periods
from node.privacy.viewers import find_viewers
from node.services import Services
from storage.errors import Conflict, InvalidInput, NotFound, ScopeErased
from storage.model import OWNERS, AgentId, NodeId, ProjectId, Scope, ScopeKind, id_text
from storage.rows.deletion import holdings
from storage.rows.privacy import holds, personal_texts, restrictions
from storage.rows.privacy.personal_texts import TextFilter, Within
from storage.user_scope import UserScope, user_digest

MAX_ENTRIES: Final = 10_000
"""In one answer."""


class OfficersDesk:
    def __init__(self, services: Services) -> None:
        self._services = services
        self._plans = RecordPlans(services)

    async def answer_peer(
        self, body: bytes, peer: NodeId, within: Collection[ProjectId | None]
    ) -> bytes:
        """The encoded answer to a member's `OfficerRequest`. Raises InvalidInput."""
        try:
            ask = msgspec.msgpack.decode(body, type=asks.Ask)
        except (msgspec.MsgspecError, ValueError, OverflowError, RecursionError) as error:
            raise InvalidInput("the request cannot be read") from error
        name = node_names(self._services).get(peer.hex(), peer.hex()[:8])
        try:
            answer = await self.answer(ask, f"officer on {name}", within)
        except (Conflict, NotFound, ScopeErased) as error:
            answer = asks.Failed(str(error))
        return msgspec.msgpack.encode(answer)

    async def answer(self, ask: asks.Ask, actor: str, within: Within = None) -> asks.Answer:
        services = self._services
        if not isinstance(ask, asks.ListRestricted | asks.ReleaseHold):
            _check(ask.whose, type(ask))
        match ask:
            case asks.Describe(whose):
                return await self._describe(whose, within)
            case asks.ListTexts(whose, after):
                return await self._list_texts(whose, within, after)
            case asks.ReadTexts(whose):
                now = services.local.wall()
                texts = await services.db.read(personal_texts.texts, whose, within, now)
                return asks.Texts(texts, self._names(each.agent_id for each in texts))
            case asks.ExportMemories(whose):
                ids = await services.db.read(personal_texts.memory_ids, whose, within)
                return asks.Lines(await memory_lines(services, ids))
            case asks.ExportRecords(whose, start):
                return await self._plans.lines(actor, whose, within, start)
            case asks.Restrict() | asks.Lift():
                changed = await self._restrict_or_lift(ask, actor, within)
                return asks.Changed(changed, await self._is_partial(ask.whose, within))
            case asks.ListRestricted(after, limit):
                read = services.db.read
                rows = await read(restrictions.page, within=within, after=after, limit=limit)
                return asks.Restrictions(rows, self._names(each.agent_id for each in rows))
            case asks.PlaceHold():
                return asks.Changed(await self._place_hold(ask, within))
            case asks.ReleaseHold(at):
                requester = requester_of(services.local, actor)
                numbers = await services.db.read(holds.parts, at)
                for number in numbers:
                    await legal_holds.release(services.erasure, number, requester)
                return asks.Changed(len(numbers))

    async def _describe(self, whose: TextFilter, within: Within) -> asks.Description:
        services = self._services
        config = services.reloader.current
        now = services.local.wall()
        await services.store_waiting()
        ids = await services.db.read(personal_texts.memory_ids, whose, within)
        found = await services.db.read(holdings.inventory, None, ids, now, services.local.node_id)
        held = SubjectHoldings(
            at=now,
            reasons={},
            found=found,
            readers=find_viewers(services.agents, found.groups),
            retention=reported_periods(services.index, config, found, sees_whole_node=False),
            names=self._names(each.agent_id for each in found.groups),
        )
        is_remote = config.embedding.provider == "remote"
        urls = (config.language_model.base_url, config.embedding.base_url if is_remote else None)
        servers = sorted({urlsplit(url).hostname or "" for url in urls if url})
        return asks.Description(held, servers, await self._is_partial(whose, within))

    async def _is_partial(self, whose: TextFilter, within: Within) -> bool:
        """The answer is the same for every user, so it does not tell who is out of sight."""
        if within is None or whose.user_id is None or whose.owner is not None:
            return False
        digest = user_digest(whose.user_id)
        found = await self._services.db.read(read_holdings, digest, (), projects=within)
        return found.has_unseen_users

    async def _list_texts(self, whose: TextFilter, within: Within, after: bytes) -> asks.Entries:
        own = self._services.local.node_id
        entries = await self._services.db.read(
            personal_texts.entries, whose, within, own, after=after, limit=MAX_ENTRIES
        )
        return asks.Entries(entries, len(entries) == MAX_ENTRIES)

    async def _restrict_or_lift(
        self, ask: asks.Restrict | asks.Lift, actor: str, within: Within
    ) -> int:
        writing = self._services.writing
        changed = 0
        if ask.whose.ids is None:
            for user in await self._user_scopes(ask, within):
                if isinstance(ask, asks.Lift):
                    changed += await restriction.lift_user(writing, user, actor=actor)
                else:
                    changed += await restriction.restrict_user(
                        writing, user, actor=actor, at=ask.at
                    )
            return changed
        ids = await self._services.db.read(personal_texts.memory_ids, ask.whose, within)
        if isinstance(ask, asks.Lift):
            return len(await restriction.lift(writing, ids, actor=actor))
        for start in range(0, len(ids), MAX_IDS):
            part = ids[start : start + MAX_IDS]
            changed += len((await restriction.restrict(writing, part, actor=actor, at=ask.at)).new)
        return changed

    async def _user_scopes(self, ask: asks.Restrict | asks.Lift, within: Within) -> list[UserScope]:
        """The ask's scope. For all agents: each project in sight, then agents outside of projects.

        A lift also covers the other agents, each of which can have a restriction of its own.
        """
        services = self._services
        user_id = ask.whose.user_id
        assert user_id is not None
        if ask.whose.owner is not None:
            return [UserScope.of(self._scope(TextFilter(owner=ask.whose.owner), within), user_id)]
        await services.store_waiting()
        own = await trio.to_thread.run_sync(services.local.keys.agent_ids)
        profiles = filter(None, map(services.agents.known, own))
        places = {(each.id, each.project_id) for each in profiles}
        places |= {each for each in await services.db.read(users.owners, user_id) if each[0] in own}
        known = services.access.current.project_ids
        projects = {each for each in known if within is None or each in within}
        agents = {
            agent for agent, project in places if isinstance(ask, asks.Lift) or project not in known
        }
        agents -= {
            agent for agent, project in places if within is not None and project not in within
        }
        owners = [Scope(ScopeKind.PROJECT, each) for each in sorted(projects)]
        owners += [Scope(ScopeKind.AGENT, each) for each in sorted(agents)]
        return [UserScope.of(each, user_id) for each in owners]

    async def _place_hold(self, ask: asks.PlaceHold, within: Within) -> int:
        """Places nothing that an earlier attempt has placed."""
        services = self._services
        if ask.facts.ground not in legal_holds.GROUNDS:
            raise InvalidInput("unknown ground")
        placed = await services.db.read(holds.parts, ask.at)
        held: Scope | list[bytes]
        if ask.whose.ids is None:
            held = [] if placed else self._scope(ask.whose, within)
        else:
            ids = await services.db.read(personal_texts.memory_ids, ask.whose, within)
            held = sorted({*ids}.difference(*placed.values()))
        if held == []:
            return 0
        await legal_holds.place(services.erasure, held, ask.facts, at=ask.at, is_part=True)
        return 1

    def _scope(self, whose: TextFilter, within: Within) -> Scope:
        """The agent, the project or its user. Raises NotFound unless the officer may see it."""
        owner = whose.owner
        if owner is None:
            raise InvalidInput("an agent or a project is required")
        cards = self._services.access.current.cards_of(owner.id)
        projects = {owner.id} if owner.project_id else {card.project_id for card in cards}
        if within is not None and not (projects and projects <= {*within}):
            raise NotFound(f"the {owner.kind} is not among those that both nodes share")
        return owner if whose.user_id is None else UserScope.of(owner, whose.user_id)

    def _names(self, ids: Iterable[AgentId]) -> dict[AgentId, str]:
        return {each: self._services.agents.display_name(each) or id_text(each) for each in {*ids}}


def _check(whose: TextFilter, kind: type[asks.Ask]) -> None:
    """Raise InvalidInput for an ask that would cover more than one person's data."""
    if whose.owner is not None and whose.owner.kind not in OWNERS:
        raise InvalidInput("the owner must be an agent or a project")
    needs_ids = kind in (asks.ReadTexts, asks.ExportMemories)
    needs_person = kind is not asks.PlaceHold
    if whose.ids is None and (needs_ids or (needs_person and whose.user_id is None)):
        raise InvalidInput("a user or memories are required")
