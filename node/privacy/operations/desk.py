"""Answers what an officer asks of this node, whether the officer is here or at a member.

A member's officer sees only the projects that both nodes share, and what is in no project.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final
from urllib.parse import urlsplit

import msgspec

from erasure.user_holdings import read_holdings
from node.privacy import asks
from node.privacy.finder import SubjectHoldings
from node.privacy.operations.names import node_names
from node.privacy.operations.user_lines import RecordPlans, memory_lines
from node.privacy.periods import reported_periods
from node.privacy.viewers import find_viewers
from node.services import Services
from storage.errors import Conflict, InvalidInput, NotFound, ScopeErased
from storage.model import OWNERS, AgentId, NodeId, ProjectId, id_text
from storage.rows.deletion import holdings
from storage.rows.privacy import personal_texts, restrictions
from storage.rows.privacy.personal_texts import TextFilter, Within
from storage.user_scope import user_digest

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
        if not isinstance(ask, asks.ListRestricted):
            _check(ask.text_filter, type(ask))
        match ask:
            case asks.Describe(text_filter):
                return await self._describe(text_filter, within)
            case asks.ListTexts(text_filter, after):
                return await self._list_texts(text_filter, within, after)
            case asks.ReadTexts(text_filter):
                now = services.local.wall()
                texts = await services.db.read(personal_texts.texts, text_filter, within, now)
                return asks.Texts(texts, self._names(each.agent_id for each in texts))
            case asks.ExportMemories(text_filter):
                ids = await services.db.read(personal_texts.memory_ids, text_filter, within)
                return asks.Lines(await memory_lines(services, ids))
            case asks.ExportRecords(text_filter, start):
                return await self._plans.lines(actor, text_filter, within, start)
            case asks.ListRestricted(after, limit):
                read = services.db.read
                rows = await read(restrictions.page, within=within, after=after, limit=limit)
                return asks.Restrictions(rows, self._names(each.agent_id for each in rows))

    async def _describe(self, text_filter: TextFilter, within: Within) -> asks.Description:
        services = self._services
        config = services.reloader.current
        now = services.local.wall()
        await services.store_waiting()
        ids = await services.db.read(personal_texts.memory_ids, text_filter, within)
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
        return asks.Description(held, servers, await self._is_partial(text_filter, within))

    async def _is_partial(self, text_filter: TextFilter, within: Within) -> bool:
        """The answer is the same for every user, so it does not tell who is out of sight."""
        if within is None or text_filter.user_id is None or text_filter.owner is not None:
            return False
        digest = user_digest(text_filter.user_id)
        found = await self._services.db.read(read_holdings, digest, (), projects=within)
        return found.has_unseen_users

    async def _list_texts(
        self, text_filter: TextFilter, within: Within, after: bytes
    ) -> asks.Entries:
        own = self._services.local.node_id
        entries = await self._services.db.read(
            personal_texts.entries, text_filter, within, own, after=after, limit=MAX_ENTRIES
        )
        return asks.Entries(entries, len(entries) == MAX_ENTRIES)

    def _names(self, ids: Iterable[AgentId]) -> dict[AgentId, str]:
        return {each: self._services.agents.display_name(each) or id_text(each) for each in {*ids}}


def _check(text_filter: TextFilter, kind: type[asks.Ask]) -> None:
    """Raise InvalidInput for an ask that would cover more than one person's data."""
    if text_filter.owner is not None and text_filter.owner.kind not in OWNERS:
        raise InvalidInput("the owner must be an agent or a project")
    needs_ids = kind in (asks.ReadTexts, asks.ExportMemories)
    if text_filter.ids is None and (needs_ids or text_filter.user_id is None):
        raise InvalidInput("a user or memories are required")
