"""Finds this node's data about a person, for local and remote compliance officers.

A person has no id, so memories are matched by names, texts and fields such as tags, and a reviewer
decides which to erase. A remote officer gets only the memories and logged queries of this node's
agents, not its replicas: each memory is reported by the node that owns it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Final

import msgspec

from gossip.wire.messages import SubjectAsk
from node.agents.directory import AgentDirectory
from node.config.load import Config
from node.privacy.periods import reported_periods
from node.privacy.viewers import find_viewers
from node.search.context import SearchContext
from node.search.query import embed_queries
from node.search.recall_log import RecallLog
from node.sessions.spool import Spool
from storage.content import normal_label
from storage.errors import InvalidInput
from storage.metadata import parse_conditions
from storage.model import AgentId, MemoryId, NodeId, ProjectId
from storage.postgres.pool import Tx
from storage.rows.deletion import holdings
from storage.rows.deletion.holdings import Inventory
from storage.rows.privacy import data_subjects
from storage.rows.privacy.data_subjects import SearchedPart, SubjectMatch, SubjectTraces
from storage.text.entity_names import canonical

MAX_WHOLE: Final = 50  # maximum memories per page when full texts are requested
MAX_TEXTS: Final = 4 << 20
"""Maximum characters of text per page; a page with a single memory may exceed it."""
MAX_REPORTED: Final = 100_000
"""Maximum memories in a report."""


class Conditions(msgspec.Struct, frozen=True, kw_only=True):
    """Search conditions for a person; a memory that matches any of them is found."""

    who: Sequence[str]  # persons or agents that said a memory's text
    words: Sequence[str]  # names
    near: Sequence[str]  # similar texts
    entity: Sequence[str]  # names in knowledge graphs
    metadata: str | None  # as `storage.metadata.conditions_text` writes it


@dataclass(frozen=True, slots=True)
class SubjectPage:
    """Memories and logged queries in id order."""

    rows: list[SubjectMatch]
    next: MemoryId | None  # cursor: the last id, if there may be more
    names: dict[AgentId, str]  # agent names, where this node knows them
    other_projects: int = 0  # projects of the node that the search did not cover


@dataclass(frozen=True, slots=True)
class SubjectHoldings:
    """What a node has about a person, as counts."""

    at: datetime
    reasons: dict[str, int]  # memory counts by matching condition
    found: Inventory
    readers: tuple[tuple[str, int], ...]  # (agent of the node, live memories that it may read)
    retention: list[dict[str, str]]
    names: dict[AgentId, str] = field(default_factory=dict)
    other_projects: int = 0  # as in `SubjectPage`


class SubjectFinder(msgspec.Struct, frozen=True):
    """Data subject searches on this node."""

    context: SearchContext
    recall_log: RecallLog
    spool: Spool
    config: Callable[[], Config]

    async def search(
        self,
        given: Conditions,
        part: SearchedPart,
        *,
        after: MemoryId | None = None,
        limit: int,
        whole: bool = False,
    ) -> SubjectPage:
        """The memories after an id that may be about the person, at most 50 with `whole` texts.

        `part` restricts the search to certain agents or projects.
        Raises InvalidInput for unusable conditions, and what the embedder raises.
        """
        await self.recall_log.store()
        await self.spool.catch_up()
        limit = min(limit, MAX_WHOLE) if whole else limit
        found = await self.context.db.read(
            data_subjects.search,
            await self._prepare_conditions(given),
            self.context.embedder.model_id,
            part,
            after=after or b"",
            limit=limit,
            whole=whole,
        )
        rows = _fitting(found)
        is_last = len(found) < limit and len(rows) == len(found)
        names = _names(self.context.agents, (row.agent_id for row in rows))
        return SubjectPage(rows, None if is_last else rows[-1].id, names)

    async def report(self, given: Conditions, part: SearchedPart) -> SubjectHoldings:
        """How much this node has about the person, where, since when, and who may read it."""
        await self.recall_log.store()
        await self.spool.catch_up()
        conditions = await self._prepare_conditions(given)
        now = self.context.now()
        found, reasons = await self.context.db.read(
            _read, conditions, self.context.embedder.model_id, part, now, self.context.node.node_id
        )
        agents = self.context.agents
        return SubjectHoldings(
            at=now,
            reasons=reasons,
            found=found,
            readers=find_viewers(agents, found.groups),
            retention=reported_periods(
                self.context, self.config(), found, sees_whole_node=part == SearchedPart()
            ),
            names=_names(agents, (each.agent_id for each in found.groups)),
        )

    async def answer(self, asked: SubjectAsk, within: Collection[ProjectId | None]) -> bytes:
        """The answer to an officer of another node: a SubjectPage or SubjectHoldings in msgpack.

        Covers the memories of this node's agents in the projects `within`; None means no project.
        Raises as `search`.
        """
        given = Conditions(
            who=asked.who,
            words=asked.words,
            near=asked.near,
            entity=asked.entity,
            metadata=parse_conditions(asked.metadata or "{}") or None,
        )
        part = SearchedPart(home=self.context.node.node_id, within=within)
        others = 0 if asked.project else len(self.context.access.current.project_ids - {*within})
        found: SubjectPage | SubjectHoldings
        if asked.counted:  # counts instead of a list
            found = await self.report(given, part)
        else:
            found = await self.search(
                given, part, after=asked.after, limit=asked.limit, whole=asked.whole
            )
        return msgspec.msgpack.encode(replace(found, other_projects=others))

    async def _prepare_conditions(self, given: Conditions) -> SubjectTraces:
        if not (given.who or given.words or given.near or given.entity or given.metadata):
            raise InvalidInput("one of who, words, near, entity or metadata is required")
        texts = _checked(given.near, "near")
        vectors = await embed_queries(self.context, texts) if texts else ()
        return SubjectTraces(
            who=_checked(given.who, "who"),
            texts=_checked(given.words, "words"),
            near=tuple(zip(texts, vectors, strict=True)),
            entities=[canonical(name) for name in _checked(given.entity, "entity")],
            metadata=given.metadata,
        )


async def _read(
    tx: Tx, conditions: SubjectTraces, model: str, part: SearchedPart, now: datetime, own: NodeId
) -> tuple[Inventory, dict[str, int]]:
    rows = await data_subjects.search(tx, conditions, model, part, limit=MAX_REPORTED + 1)
    if len(rows) > MAX_REPORTED:
        raise InvalidInput(
            f"more than {MAX_REPORTED} memories match; use more specific names or phrases"
        )
    found = await holdings.inventory(tx, None, [row.id for row in rows], now, own)
    return found, Counter(reason.partition(":")[0] for row in rows for reason in row.reasons)


def _fitting(rows: Sequence[SubjectMatch]) -> list[SubjectMatch]:
    """The leading rows whose texts total at most MAX_TEXTS characters, but at least one row."""
    room = MAX_TEXTS
    kept: list[SubjectMatch] = []
    for row in rows:
        room -= len(row.text)
        if kept and room < 0:
            break
        kept.append(row)
    return kept


def _checked(texts: Sequence[str], field_name: str) -> list[str]:
    found = [normal_label(text, field_name) for text in texts]
    if not all(found):
        raise InvalidInput(f"{field_name} is blank")
    return found


def _names(agents: AgentDirectory, ids: Iterable[AgentId]) -> dict[AgentId, str]:
    found = {one: agents.display_name(one) for one in ids}
    return {one: name for one, name in found.items() if name}
