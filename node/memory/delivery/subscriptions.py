"""Who listens on this node: its agents, and the subscriptions in which they say what they want.

A subscription is known by a keyed hash of what it asks for, so a watch with the same arguments
resumes it. Its subjects and filters stay in RAM, where it is *active* until a day after its last
use: it gets deliveries, and the node's profile asks peers for its memories. When it becomes active
again, it is offered what the node has stored meanwhile, and repair fetches what peers have.

A subscription with removals gets no deliveries here, since its readers compare; see `watched.py`.
"""

from __future__ import annotations

import hmac
import math
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from itertools import batched
from typing import Final

import msgspec
import trio

from gossip.cores import profile
from gossip.cores.interests import Interest, Vectors
from gossip.cores.traits import conditions_of
from gossip.hooks import LocalInterests
from gossip.settings import PPM
from node.agents.directory import AgentDirectory
from node.agents.interests import AgentInterests, AgentState, Background
from node.embed.embedder import Embedder
from node.memory.delivery.listeners import Listener, Listeners, Source
from node.memory.delivery.local import LocalDelivery
from storage.errors import InvalidInput
from storage.filters import NO_FILTERS, Filters, arguments
from storage.local_node import LocalNode
from storage.model import (
    EPOCH,
    AgentProfile,
    Hlc,
    MemoryId,
    ProjectId,
    ReadPolicy,
    Scope,
    ScopeKind,
)
from storage.postgres.pool import Database, Tx
from storage.rows.deletion import scopes, user_scopes
from storage.rows.memory import memories, memory_lists
from storage.rows.memory.memories import StoredMemory
from storage.rows.mesh import subscriptions
from storage.rows.mesh.feeds import FeedId
from storage.rows.mesh.subscriptions import WRITE_TIME, Coverage, rights_of
from storage.users import EVERYONE

ACTIVE_S: Final = 86_400.0
MAX_ACTIVE: Final = 512
"""Beyond this number, the one that was used longest ago rests. No open watch is among those."""
COVER_S: Final = 3_600.0
"""How often the progress of active subscriptions is saved."""
PAGE: Final = 250


class UnknownSequence(InvalidInput):
    """This watch has no delivery of that number. The number is from another node, from a history
    that a restore has lost or from a watch with other subjects or filters, or the watch was erased.
    """

    code = "unnumbered"


class WatchTerms(msgspec.Struct, frozen=True):
    """What a subscriber asks for; without subjects and filters, that is everything."""

    about: tuple[str, ...] = ()
    filters: Filters = NO_FILTERS
    removals: bool = False
    by_interests: bool = False  # only with removals; otherwise, that is the agent's own feed


@dataclass(eq=False)
class _Active:
    agent: AgentProfile  # with the users that the subscriber sees
    filters: Filters
    removals: bool
    by_interests: bool
    rights: bytes  # the agent's access rights when the stored memories were last matched
    vectors: Vectors  # of its subjects
    subjects: tuple[Interest, ...]
    background: Background | None  # on which the subjects were measured
    since: Hlc
    used_at: float
    has_caught_up: bool = False


@dataclass(eq=False)
class Subscriptions:
    """Keeps the listeners of `delivery` current, and tells gossip what they want."""

    node: LocalNode
    db: Database
    agents: AgentDirectory
    interests: AgentInterests
    delivery: LocalDelivery
    embedder: Embedder
    kept: Callable[[], timedelta]  # how long deliveries are kept
    tell_peers: Callable[[], Awaitable[None]]
    version: int = field(default=0, init=False)
    """Grows whenever the listeners change."""
    _active: dict[FeedId, _Active] = field(default_factory=dict, init=False)
    _updating: trio.Lock = field(default_factory=trio.Lock, init=False)
    _activating: trio.Lock = field(default_factory=trio.Lock, init=False)
    _built_for: object = field(default=None, init=False)
    _erasures: int = field(default=0, init=False)
    _covered_at: float = field(default=-math.inf, init=False)

    def feed_of(self, agent: AgentProfile, terms: WatchTerms) -> FeedId:
        """The id of a subscription."""
        filters = {key: each for key, each in arguments(terms.filters).items() if each is not None}
        asked = ("subscription", agent.id, agent.users, sorted({*terms.about}), filters)
        with_removals = (terms.by_interests,) if terms.removals else ()
        encoded = msgspec.msgpack.encode((*asked, *with_removals))
        return hmac.digest(self.node.scopes.handle_key, encoded, "sha256")[:16]

    async def begin(self, agent: AgentProfile, terms: WatchTerms, *, with_stored: bool) -> None:
        """Let a subscription cover all from now on, or `with_stored` also the recent past.

        With removals, that is all of the past. Such a subscription is stored without its user, so
        that it can tell of the user's erasure. Raises ScopeErased and UserRestricted.
        """
        feed = self.feed_of(agent, terms)
        now = self.node.wall()
        oldest = self._oldest(terms)
        coverage = Coverage.beginning(oldest if with_stored else now)
        user_id = None if terms.removals else agent.user_id

        async def save(tx: Tx) -> bool:
            await self.node.scopes.epochs_for_write(tx, agent.id, agent.project_id)
            await user_scopes.check_writable(tx, agent.id, agent.project_id, agent.user_id)
            return await subscriptions.begin(
                tx, feed, agent, user_id, coverage, now, expired_before=oldest
            )

        async with self._activating:
            if await self.db.transact(save):
                await self._activate(feed, agent, terms, may_have_missed=with_stored)

    def _oldest(self, terms: WatchTerms) -> datetime:
        """The time of the oldest memories that a subscription can be offered."""
        return EPOCH if terms.removals else self.node.wall() - self.kept()

    async def use(self, feed: FeedId, agent: AgentProfile, terms: WatchTerms) -> None:
        """Keep a subscription active, or make it so. Raises UnknownSequence if it is gone."""
        while not self._touch(feed, agent):
            async with self._activating:
                if not self._touch(feed, agent):
                    await self._activate(feed, agent, terms, may_have_missed=True)

    def listener(self, feed: FeedId) -> Listener:
        """What a subscription may read and wants; call it right after `use`."""
        return self._listener_of(feed, self._active[feed])

    def _touch(self, feed: FeedId, agent: AgentProfile) -> bool:
        active = self._active.get(feed)
        if active is None or not active.has_caught_up:
            return False
        active.used_at = trio.current_time()
        return active.agent.project_id == agent.project_id

    async def _activate(
        self, feed: FeedId, agent: AgentProfile, terms: WatchTerms, *, may_have_missed: bool
    ) -> None:
        if (earlier := self._active.get(feed)) is not None:
            earlier.has_caught_up = False
        viewer = self.agents.viewer(self.agents.get(agent.id) or agent)
        coverage = await self.db.transact(
            subscriptions.resume, feed, viewer, self._oldest(terms), self.node.wall()
        )
        if coverage is None:
            raise UnknownSequence
        vectors = await self.embedder.embed(sorted({*terms.about}))
        background = self.interests.backgrounds.get(agent.project_id)
        subjects = await self.interests.in_subjects(agent, vectors)
        since = coverage.since
        if terms.removals:  # peers are asked for no more than for other subscriptions
            since = max(since, Coverage.beginning(self.node.wall() - self.kept()).since)
        active = _Active(
            agent,
            terms.filters,
            terms.removals,
            terms.by_interests,
            rights_of(viewer),
            vectors,
            subjects,
            background,
            since,
            used_at=trio.current_time(),
        )
        self._active[feed] = active
        if len(self._active) > MAX_ACTIVE:
            del self._active[min(self._active, key=lambda each: self._active[each].used_at)]
        self._build()
        if not terms.removals:
            if may_have_missed:
                await self._catch_up(self._listener_of(feed, active), agent, coverage.covered_until)
            await self.db.transact(subscriptions.cover, [feed], self.node.wall() - WRITE_TIME)
        active.has_caught_up = active.rights == rights_of(self._listener_of(feed, active).viewer)
        await self.tell_peers()

    async def _catch_up(self, listener: Listener, agent: AgentProfile, since: datetime) -> None:
        """Offer what was stored while the subscription was not active."""
        await self.db.changes.wait_for_writers("memories")  # they have not seen this listener
        model = self.embedder.model_id
        stored = await self.db.read(
            subscriptions.stored_since,
            listener.feed,
            agent,
            listener.filters,
            since,
            self.node.wall(),
        )
        interests = Listeners([listener])

        async def on_subjects(tx: Tx, page: Sequence[MemoryId]) -> list[MemoryId]:
            vectors = await memory_lists.vectors_of(tx, page, model)
            return [
                memory_id
                for memory_id in page
                if memory_id in vectors
                and (stored[memory_id] or interests.has_subject_of(vectors[memory_id]))
            ]

        async def offer(tx: Tx, page: Sequence[MemoryId]) -> None:
            # They are locked so that an erasure finds the new deliveries.
            live = {each.id: each for each in await memories.lock_live(tx, page)}
            vectors = await memory_lists.vectors_of(tx, page, model)
            found = [each for each in page if each in live and each in vectors]
            rows = [StoredMemory(live[each], vectors[each]) for each in found]
            await self.delivery.catch_up(tx, listener, rows)

        ids = [*stored]
        if not listener.takes_any_subject:
            pages = batched(stored, PAGE, strict=False)
            ids = [one for page in pages for one in await self.db.read_committed(on_subjects, page)]
        for page in batched(ids, PAGE, strict=False):
            await self.db.transact(offer, page)

    async def update(self, *, at_once: bool = False) -> None:
        """Follow changes of agents, memories and subscriptions; no query while there are none.

        With `at_once`, agents learn from their new memories even on a busy node.
        """
        async with self._updating:
            has_changed = await self.interests.refresh(at_once=at_once)
            has_changed |= await self._drop_unused()
            has_changed |= await self._measure_subjects()
            inputs = self.agents.all(), self.agents.project_ids, self.agents.groups()
            if has_changed or inputs != self._built_for:
                self._built_for = inputs
                self._build()

    async def _drop_unused(self) -> bool:
        """Let unused subscriptions rest, and forget erased ones; True if there were any."""
        now = trio.current_time()
        if now - self._covered_at >= COVER_S:
            self._covered_at = now
            if complete := [feed for feed, each in self._fed().items() if each.has_caught_up]:
                await self.db.transact(subscriptions.cover, complete, self.node.wall() - WRITE_TIME)
        ended = {
            feed
            for feed, each in self._active.items()
            if now - each.used_at > ACTIVE_S or self.agents.get(each.agent.id) is None
        }
        erasures = self.db.changes.version("erasures", "erasure_batches")
        if erasures != self._erasures and (active := {*self._active}):
            ended |= active - await self.db.read_committed(subscriptions.existing, active)
            # These rows do not say whose they are. An open watch becomes active again.
            ended |= {
                feed for feed, each in self._active.items() if each.removals and each.agent.user_id
            }
        self._erasures = erasures
        for feed in ended:
            self._active.pop(feed, None)
        return bool(ended)

    async def _measure_subjects(self) -> bool:
        has_changed = False
        for each in [*self._active.values()]:
            background = self.interests.backgrounds.get(each.agent.project_id)
            if each.subjects and background is not each.background:
                each.subjects = await self.interests.in_subjects(each.agent, each.vectors)
                each.background = background
                has_changed = True
        return has_changed

    def _build(self) -> None:
        states = self.interests.states.values()
        readers = [each for each in states if each.agent.read_policy is not ReadPolicy.ISOLATED]
        listeners = [*map(self._listener_of_agent, readers)]
        for feed, each in self._active.items():
            listener = self._listener_of(feed, each)
            if not each.removals:
                listeners.append(listener)
            if rights_of(listener.viewer) != each.rights:
                each.has_caught_up = False
                self.delivery.wake([feed])
        self.delivery.listeners = Listeners(listeners)
        self.version += 1

    def _fed(self) -> dict[FeedId, _Active]:
        """The active subscriptions that writers deliver to."""
        return {feed: each for feed, each in self._active.items() if not each.removals}

    def _listener_of_agent(self, state: AgentState) -> Listener:
        """Its feed has the memories of all users; a watch shows only those of its own."""
        interests: list[tuple[Source, Interest]] = []
        if state.description is not None:
            interests.append(("description", state.description.interest))
        if state.shared is not None:
            interests.append(("shared_memories", state.shared.interest))
        if state.private is not None:
            interests.append(("private_memories", state.private))
        agent = state.agent
        viewer = self.agents.viewer(replace(agent, users=EVERYONE))
        return Listener(agent.id, viewer, self._handle(agent), tuple(interests))

    def _listener_of(self, feed: FeedId, active: _Active) -> Listener:
        agent = self.agents.get(active.agent.id) or active.agent
        interests: tuple[tuple[Source, Interest], ...]
        interests = tuple(("subscription", each) for each in active.subjects)
        if active.by_interests and (state := self.interests.states.get(agent.id)):
            interests = self._listener_of_agent(state).interests
        return Listener(
            feed,
            self.agents.viewer(replace(agent, users=active.agent.users)),
            self._handle(agent),
            interests,
            active.filters,
            takes_any_subject=not (active.subjects or active.by_interests),
        )

    def _handle(self, agent: AgentProfile) -> bytes:
        return self.node.handle(Scope(ScopeKind.AGENT, agent.id))

    async def for_profile(self, project_id: ProjectId) -> LocalInterests | None:
        """What peers are asked for in a project; None if that is erased."""
        scope = Scope(ScopeKind.PROJECT, project_id)
        row = await self.db.read(scopes.by_handle, scope.kind, self.node.handle(scope))
        if row is not None and row.open_epoch is None:
            return None
        await self.update()
        interests = self.interests
        states = [one for one in interests.states.values() if one.agent.project_id == project_id]
        states.sort(key=lambda each: each.agent.id)
        background = interests.backgrounds.get(project_id)
        rule = interests.plain_rule() if background is None else background.rule
        return LocalInterests(
            tuple(each for state in states for each in state.published),
            tuple(self._for_peers(project_id)),
            plain_ppm=round(rule.tau * PPM),
            valid_from=interests.valid_from[project_id],
        )

    def _for_peers(self, project_id: ProjectId) -> list[profile.Subscription]:
        """The subscriptions of end users become one for everything, which reveals none of them."""
        general = []
        users_since = []
        for _, each in sorted(self._active.items()):
            agent = self.agents.get(each.agent.id)
            if agent is None or agent.project_id != project_id:
                continue
            if agent.read_policy is ReadPolicy.ISOLATED or each.by_interests:
                continue
            if each.agent.user_id is not None:
                users_since.append(each.since)
                continue
            conditions = conditions_of(each.filters)
            general.append(
                profile.Subscription(
                    agent.id,
                    each.since,
                    with_users=False,
                    subjects=each.subjects,
                    conditions=conditions,
                )
            )
        if users_since:
            return [*general, profile.Subscription(None, min(users_since), with_users=True)]
        return general
