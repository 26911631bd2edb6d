"""What the knowledge graph says about memories: when they were said, and what of them is outdated.

    note, 12 January:  I live in Leipzig with my cat.     claims: city (replaced), pet (current)
    note, 20 June:     We moved to Hamburg.               claim:  city

The first note is not superseded, since the cat is still true. Its verdict says that its `city` is
outdated since 20 June. Verdicts are derived when they are read, so they are gone as soon as the
successor is, unless a user has had it forgotten.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from typing import Final, NamedTuple, TypeAlias

import trio

from gossip.wire.messages import WireEnding
from node.search.context import SearchContext
from storage.conversations import TURN
from storage.errors import MnemeshError
from storage.filters import visible
from storage.model import NO_DETAILS, MemoryId, Resident, Viewer, to_ms
from storage.postgres.pool import Tx
from storage.rows.knowledge import claim_sources
from storage.rows.knowledge.claim_sources import StatedClaim, Version
from storage.rows.knowledge.claims import CLAIM
from storage.rows.memory import sessions
from storage.text.calendar_dates import (
    CalendarDate,
    day_of,
    end_moment,
    first_moment,
    without_mentions,
)
from storage.text.compare.wording import restates, topic_keys
from storage.text.dates import find_periods
from storage.text.standing import is_own_words

QUERY_S: Final = 1.0
DERIVED: Final = ("ontology", sessions.SUMMARY)
"""The source types of the memories that may be derived from others."""


class Ending(NamedTuple):
    """A claim that has stopped being true."""

    claim_id: MemoryId
    fact: str
    """What a reader is told is outdated: the claim's key, or its text if the key is ambiguous."""
    since: CalendarDate
    topics: frozenset[int] = frozenset()
    successor: Version | None = None
    """What is true instead, if this node has it."""
    is_replaced: bool = False
    """False if its time has run out."""

    @classmethod
    def of_peer(cls, memory_id: MemoryId, told: WireEnding) -> Ending:
        """An ending of a memory whose claims are on another node."""
        return cls(memory_id, told.fact, told.since, is_replaced=told.is_replaced)

    def is_in(self, text: str) -> bool:
        """Whether a text that may repeat the claim has two of its topics, or half of them."""
        shared = len(self.topics & topic_keys(text))
        return shared > 0 and shared >= min(2, len(self.topics) / 2)

    def touches(self, part: str) -> bool:
        """Whether a part of the claim's source may be the one that states it."""
        return not self.topics.isdisjoint(topic_keys(part))


class Verdict(NamedTuple):
    """What the graph adds to one memory."""

    dated: Version | None = None
    """For a derived memory, its dates."""
    endings: tuple[Ending, ...] = ()
    current: tuple[MemoryId, ...] = ()
    """Beside endings, the claims of the memory that still hold."""


NO_VERDICT: Final = Verdict()
Verdicts: TypeAlias = dict[MemoryId, Verdict]


async def verdicts_on(
    context: SearchContext,
    viewer: Viewer,
    memories: Iterable[Resident],
    as_of: datetime | None,
    known: Mapping[MemoryId, Version] | None = None,
) -> Verdicts | None:
    """The verdicts that say anything; None if the database does not answer in time.

    `known` has the result of `claim_sources.versions` for some claims that the viewer may see. By
    default, those are the claims that a recent context has read.
    """
    if not context.graph_owners:
        return {}
    shown = {each.id: each for each in memories if each.agent_id in context.graph_owners}
    if not shown:
        return {}
    if known is None:
        recent = context.known_claims.get(viewer, to_ms(context.now()))
        known = {} if recent is None else recent.versions
    unknown = [each for each in shown.values() if each.id not in known or each.type != CLAIM]
    stated: list[StatedClaim] = []
    versions: dict[MemoryId, Version] = {}
    if unknown:
        try:
            with trio.fail_after(QUERY_S):
                stated, versions = await context.db.read_committed(_read, unknown)
        except (MnemeshError, trio.TooSlowError):
            return None
    now = context.now()
    readable = {
        key: each
        for key, each in versions.items()
        if visible(
            Resident.of(each.memory, context.node.node_id), viewer, to_ms(now), superseded=True
        )
    }
    if len(unknown) < len(shown):
        readable = {**known, **readable}
    return _Judge(readable, as_of, now).verdicts(shown, stated)


async def _read(
    tx: Tx, memories: Sequence[Resident]
) -> tuple[list[StatedClaim], dict[MemoryId, Version]]:
    derived = [each for each in memories if (each.details or NO_DETAILS).source_type in DERIVED]
    stated = await claim_sources.stated_claims(
        tx,
        [each.id for each in memories if each.type != CLAIM],
        replies=[each.id for each in memories if _is_reply(each)],
        paraphrases=[each.id for each in derived if each.type != CLAIM],
    )
    wanted = {each.id for each in derived} | {each.claim_id for each in stated}
    return stated, await claim_sources.versions(tx, wanted) if wanted else {}


def _is_reply(memory: Resident) -> bool:
    details = memory.details or NO_DETAILS
    return details.source_type == TURN and not is_own_words(details)


class _Judge:
    """Follows claims through their versions, up to now or to `as_of`. No IO."""

    def __init__(
        self, versions: Mapping[MemoryId, Version], as_of: datetime | None, now: datetime
    ) -> None:
        self._versions = versions
        self._as_of = as_of
        self._now = as_of or now

    def verdicts(
        self, shown: Mapping[MemoryId, Resident], stated: Iterable[StatedClaim]
    ) -> Verdicts:
        """The verdicts on those of the memories that are derived or have an ending."""
        claims_of: dict[MemoryId, list[StatedClaim]] = defaultdict(list)
        for each in stated:
            if each.claim_id in self._versions:
                claims_of[each.memory_id].append(each)
        found = {}
        for memory_id, memory in shown.items():
            dated = self._versions.get(memory_id)
            if dated is not None and (since := self._lapsed_since(dated)):
                found[memory_id] = Verdict(dated, (Ending(memory_id, "", since),))
            elif dated is not None or memory_id in claims_of:
                found[memory_id] = self._verdict(memory, dated, claims_of[memory_id])
        return found

    def _verdict(
        self, memory: Resident, dated: Version | None, claims: Sequence[StatedClaim]
    ) -> Verdict:
        ended = {each.claim_id: ending for each in claims if (ending := self._ending(each))}
        current = [each for each in claims if each.claim_id not in ended]
        current_keys = {each.claim_key for each in current}
        endings = []
        for each in claims:
            ending = ended.get(each.claim_id)
            is_own = each.source_id == memory.id
            if ending is None or not (is_own or _repeats(memory, dated, ending)):
                continue
            if each.claim_key in current_keys:
                ending = ending._replace(fact=f'"{self._versions[each.claim_id].memory.content}"')
            endings.append(ending)
        return Verdict(dated, tuple(endings), tuple(each.claim_id for each in current))

    def _ending(self, stated: StatedClaim) -> Ending | None:
        """None for a claim that holds, also if it was only said again or has come true again."""
        chain = self._chain(self._versions[stated.claim_id])
        claim, newest = chain[0], chain[-1]
        text = claim.memory.content
        fact = stated.claim_key.replace("_", " ")
        topics = topic_keys(text) - topic_keys(stated.entity)
        if _continues(newest, claim):
            since = self._lapsed_since(newest) or self._ended_since(claim, newest)
            since = since or self._forgotten_since(newest)
            return Ending(stated.claim_id, fact, since, topics) if since else None
        if newest.source_id == stated.source_id:  # "I used to live in Rome, and now in Graz"
            return None
        at = next(at for at, x in enumerate(chain) if not _continues(x, claim))
        since = _replaced_since(chain[at - 1], chain[at])
        return Ending(stated.claim_id, fact, since, topics, newest, is_replaced=True)

    def _chain(self, claim: Version) -> list[Version]:
        chain = [claim]
        while len(chain) <= len(self._versions):
            memory = chain[-1].memory
            successor = self._versions.get(memory.superseded_by or b"")
            is_later = self._as_of is not None and (memory.superseded_at or self._now) > self._now
            if successor is None or is_later:
                break
            chain.append(successor)
        return chain

    def _lapsed_since(self, claim: Version) -> CalendarDate | None:
        """What was over when it was told, as in "I lived in Rome until 2019", stays true."""
        if claim.holds_until is None:
            return None
        end = end_moment(claim.holds_until)
        return day_of(end) if claim.said_at < end <= self._now else None

    def _forgotten_since(self, last: Version) -> CalendarDate | None:
        """The last claim of a user's chain is superseded only if its successor was forgotten."""
        ended_at = last.memory.superseded_at
        if last.memory.user_id is None or ended_at is None or ended_at > self._now:
            return None
        return day_of(ended_at)

    def _ended_since(self, claim: Version, restated: Version) -> CalendarDate | None:
        """For "works at Helio", which was later given as "worked at Helio" with an end."""
        until = restated.holds_until
        if until is None or restated is claim or claim.holds_until == until:
            return None
        return until if end_moment(until) <= self._now else None


def _continues(later: Version, claim: Version) -> bool:
    """Whether a later value only says a claim again, perhaps with a detail or with its end."""
    if later is claim:
        return True
    text = later.memory.content
    if later.holds_until is not None and later.holds_until != claim.holds_until:
        text = without_mentions(text, find_periods(text, later.said_at))
    return restates(text, claim.memory.content)


def _repeats(memory: Resident, dated: Version | None, ending: Ending) -> bool:
    """Whether a reply or summary has the old value. One that has seen the change has the new."""
    if (successor := ending.successor) is not None:
        position = (memory.details or NO_DETAILS).position
        said_ms = memory.created_ms if dated is None else to_ms(dated.said_at)
        changed = (to_ms(successor.said_at), successor.said_position or 0)
        if changed <= (said_ms, math.inf if position is None else position):
            return False
    return ending.is_in(memory.content)


def _replaced_since(old: Version, new: Version) -> CalendarDate:
    """The date that the successor gives for the change, if that lies between the two statements."""
    replaced_at = old.memory.superseded_at or new.said_at
    latest = max(replaced_at, new.said_at)
    start, until = new.holds_from, new.holds_until
    if until is not None and old.said_at < end_moment(until) <= latest:  # "I took it until May"
        return until
    if start is not None and old.said_at < end_moment(start) and first_moment(start) <= latest:
        return start
    return day_of(replaced_at)
