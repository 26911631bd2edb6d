"""Keeps the interests of this node's agents current; `gossip/cores/interests.py` has the method.

An agent has up to three: its description, what its shared memories show, and what its other
memories show. Peers get the first two, so nothing private shapes what they see.

No vector of a memory is cached, only the versions that went into each interest. If one of those is
edited or deleted, the interest is renewed at once. Mere growth can wait on a busy node.
"""

from __future__ import annotations

import random
from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Final, TypeAlias

import msgspec
import numpy as np
import trio

from gossip.cores import interests
from gossip.cores.affinity import measure_tau, tau_range
from gossip.cores.interests import Interest, Rule, Vectors
from gossip.cores.profile import AgentInterest
from gossip.settings import GossipSettings
from node.agents.directory import AgentDirectory
from node.embed.calibration import Calibration
from storage.local_node import LocalNode
from storage.model import AgentId, AgentProfile, Hlc, MemoryId, ProjectId, ReadPolicy
from storage.postgres.pool import Database, Tx
from storage.rows.memory import memories
from storage.rows.memory.memories import StoredMemory
from storage.rows.mesh import interest_vectors
from storage.rows.mesh.interest_vectors import Note

OWN_NOTES: Final = 500
"""The newest memories of an agent from which it learns."""
CANDIDATES: Final = 4_000
EXAMINED: Final = 1_000
BACKGROUND: Final = 400
"""Of a project's CANDIDATES, so many are EXAMINED, and at most so many become its BACKGROUND."""
RESAMPLE_SHARE: Final = 0.25
"""The growth, as a share of its candidates, after which a background is sampled again."""
WORK_SHARE: Final = 0.02
"""The share of the time that following growth may take."""
REMOVALS: Final = ("tombstones", "withdrawals", "fences", "scopes", "erasures")
"""The tables that are written when a memory's row is deleted."""

Team: TypeAlias = ProjectId | None
"""A project; None for the agents without one, which can read each other too."""
Versions: TypeAlias = dict[MemoryId, Hlc]


@dataclass(eq=False)
class Background:
    """The memories that stand for what is usual in a team, and the rule that goes with them."""

    rule: Rule
    versions: Versions
    authors: dict[MemoryId, AgentId]
    candidates: int  # how many memories it was sampled from
    growth: int = 0  # shared memories that were written since

    def has_grown_by(self, share: float) -> bool:
        """Whether the team has new memories, and at least this share of the candidates."""
        return self.growth >= max(1, share * self.candidates)


class AgentState(msgspec.Struct, frozen=True, eq=False):
    """The interests of an agent, and what they were made from."""

    agent: AgentProfile
    background: Background
    description: AgentInterest | None
    shared: AgentInterest | None
    private: Interest | None
    shared_versions: Versions
    private_versions: Versions

    @property
    def published(self) -> list[AgentInterest]:
        """The interests that peers get."""
        return [each for each in (self.description, self.shared) if each is not None]


@dataclass(eq=False)
class AgentInterests:
    """The interests of the agents that have colleagues."""

    node: LocalNode
    db: Database
    agents: AgentDirectory
    model: str
    dimension: int
    calibration: Calibration
    settings: Callable[[], GossipSettings]
    k_min: Callable[[], int]
    states: dict[AgentId, AgentState] = field(default_factory=dict, init=False)
    backgrounds: dict[Team, Background] = field(default_factory=dict, init=False)
    valid_from: defaultdict[Team, Hlc] = field(default_factory=lambda: defaultdict(int), init=False)
    """Published interests from before this time were shaped by a memory that is gone."""
    _writers: set[AgentId] = field(default_factory=set, init=False)  # since they last learnt
    _snapshot: str | None = field(default=None, init=False)  # up to which writes were noted
    _writes: int = field(default=-1, init=False)
    _removals: int = field(default=-1, init=False)
    _settings_used: Hashable = field(default=None, init=False)
    _grow_at: float = field(default=-float("inf"), init=False)

    async def refresh(self, *, at_once: bool = False) -> bool:
        """Renew what is outdated; True if anything was. Makes no query while nothing changes.

        With `at_once`, even the smallest growth does not wait. Calls must not overlap.
        """
        settings = self.settings()
        if self._settings_used != (used := (settings.tau, settings.tau_floor, self.k_min())):
            self._settings_used = used
            self.backgrounds.clear()
        teams = self._teams()
        listed = {agent.id for agents in teams.values() for agent in agents}
        has_changed = not listed >= self.states.keys()
        self.states = {key: each for key, each in self.states.items() if key in listed}
        self.backgrounds = {key: each for key, each in self.backgrounds.items() if key in teams}
        if not teams:
            self._snapshot = None
            return has_changed

        begun = trio.current_time()
        await self._note_changes()
        may_grow = at_once or begun >= self._grow_at
        resample_share = 0 if at_once else RESAMPLE_SHARE
        for team, agents in teams.items():
            has_changed |= await self._refresh_team(team, agents, resample_share, may_grow=may_grow)
        if may_grow:
            self._grow_at = begun + (trio.current_time() - begun) / WORK_SHARE
        return has_changed

    async def in_subjects(self, agent: AgentProfile, subjects: Vectors) -> tuple[Interest, ...]:
        """The interests of an agent in subjects that a subscription names."""
        if not len(subjects):
            return ()
        background = self.backgrounds.get(agent.project_id)
        if background is None:  # the agent has no colleagues yet
            background = await self._sample(agent.project_id)
        notes = await self._read_notes([*background.versions], agent.project_id)
        others = self._of_others(notes, background, agent)
        return tuple(interests.described(each, others, background.rule) for each in subjects)

    def _teams(self) -> dict[Team, list[AgentProfile]]:
        """The agents that need interests. In a project, they also select copies for the node."""
        teams: defaultdict[Team, list[AgentProfile]] = defaultdict(list)
        for agent in self.agents.all():
            teams[agent.project_id].append(agent)
        without_project = teams.pop(None, [])
        readers = [each for each in without_project if each.read_policy is not ReadPolicy.ISOLATED]
        if readers and len(without_project) > 1:
            teams[None] = readers
        return teams

    async def _note_changes(self) -> None:
        """Find who has written, and drop what was made from a memory that has changed."""
        writes = self.db.changes.version("memories")
        removals = self.db.changes.version(*REMOVALS)
        if (writes, removals) == (self._writes, self._removals) and self._snapshot is not None:
            return
        written, snapshot = await self.db.read_committed(interest_vectors.written, self._snapshot)
        writers = {each.agent_id for each in written}
        has_removals = removals != self._removals
        if writers or has_removals:
            suspects = [one for key, one in self.states.items() if has_removals or key in writers]
            await self._drop_outdated(suspects)
        for each in written:
            if (background := self.backgrounds.get(each.project_id)) is not None:
                background.growth += each.shared
        self._writers |= writers & self.states.keys()
        self._snapshot = snapshot
        self._writes = writes
        self._removals = removals

    async def _drop_outdated(self, suspects: Sequence[AgentState]) -> None:
        versions: Versions = {}
        for background in self.backgrounds.values():
            versions |= background.versions
        for state in suspects:
            versions |= state.shared_versions | state.private_versions
        outdated = await self.db.read_committed(interest_vectors.outdated, versions)
        for team, background in [*self.backgrounds.items()]:
            if not outdated.isdisjoint(background.versions):
                del self.backgrounds[team]
                self.valid_from[team] = self.node.clock.now()
        for state in suspects:
            if not outdated.isdisjoint(state.shared_versions):
                self.valid_from[state.agent.project_id] = self.node.clock.now()
            if not outdated.isdisjoint(state.shared_versions | state.private_versions):
                del self.states[state.agent.id]

    async def _refresh_team(
        self, team: Team, agents: Sequence[AgentProfile], resample_share: float, *, may_grow: bool
    ) -> bool:
        background = self.backgrounds.get(team)
        if background is None or (may_grow and background.has_grown_by(resample_share)):
            background = self.backgrounds[team] = await self._sample(team, background)

        def is_due(agent: AgentProfile) -> bool:
            state = self.states.get(agent.id)
            if state is None or state.agent != agent or state.background is not background:
                return True
            return may_grow and agent.id in self._writers

        due = [*filter(is_due, agents)]
        notes = await self._read_notes([*background.versions], team) if due else []
        for agent in due:
            self.states[agent.id] = await self._learn(agent, background, notes)
            self._writers.discard(agent.id)
        return bool(due)

    async def _sample(self, team: Team, old: Background | None = None) -> Background:
        """A new background, or the old one if the agents' interests would be the same."""
        authors = await self.db.read(interest_vectors.sample, team, CANDIDATES)
        notes = await self._read_notes(_in_turns(authors)[:EXAMINED], team)
        vectors = self._vectors(notes)
        rule = self._rule(vectors)
        is_substantial = await trio.to_thread.run_sync(interests.substantial, vectors, rule)
        chosen = [notes[at] for at in np.flatnonzero(is_substantial)[:BACKGROUND]]
        if len(chosen) < interests.MIN_BACKGROUND:
            chosen = []
        versions = _versions(chosen)
        if old is not None and (old.rule, old.versions) == (rule, versions):
            old.candidates = len(authors)
            old.growth = 0
            return old
        return Background(rule, versions, {each: authors[each] for each in versions}, len(authors))

    def plain_rule(self) -> Rule:
        """The rule for a team without memories."""
        return self._rule(self._vectors([]))

    def _rule(self, sample: Vectors) -> Rule:
        settings = self.settings()
        calibration = self.calibration
        tau, highest = tau_range(settings, calibration.tau)
        if tau < highest:  # the model is not calibrated
            tau = round(min(measure_tau([*sample], tau, random.Random(0)), highest), 2)
        tau_of_means = tau
        if settings.tau is None and calibration.tau_of_means is not None:
            tau_of_means = max(tau, calibration.tau_of_means)
        is_fixed = settings.tau is not None or settings.tau_floor is not None
        return Rule(tau, tau_of_means, self.k_min(), is_fixed, calibration.routine)

    async def _learn(
        self, agent: AgentProfile, background: Background, notes: Sequence[Note]
    ) -> AgentState:
        description, shared, private = await self.db.read(self._read_own, agent)
        others = self._of_others(notes, background, agent)
        rule = background.rule

        def work() -> AgentState:
            of_shared = interests.learnt(self._vectors(shared), others, rule)
            of_description = None
            if description is not None:
                interest = interests.described(
                    description.vector, others, rule, beside_learnt=of_shared is not None
                )
                of_description = AgentInterest(description.memory.id, agent.id, interest)
            return AgentState(
                agent,
                background,
                of_description,
                shared=None if of_shared is None else AgentInterest(agent.id, agent.id, of_shared),
                private=interests.learnt(self._vectors(private), others, rule),
                shared_versions=_versions(shared),
                private_versions=_versions(private),
            )

        return await trio.to_thread.run_sync(work)

    async def _read_own(
        self, tx: Tx, agent: AgentProfile
    ) -> tuple[StoredMemory | None, list[Note], list[Note]]:
        shared, private = await interest_vectors.own_notes(
            tx, agent, self.model, self.node.node_id, self.node.wall(), OWN_NOTES
        )
        row = await memories.description_memory(tx, agent.id) if agent.description else None
        described = await memories.with_vectors(tx, [row.id], self.model) if row else []
        return next(iter(described), None), shared, private

    async def _read_notes(self, ids: Sequence[MemoryId], team: Team) -> list[Note]:
        if not ids:
            return []
        return await self.db.read(interest_vectors.notes, ids, team, self.model, self.node.wall())

    def _of_others(
        self, notes: Sequence[Note], background: Background, agent: AgentProfile
    ) -> Vectors:
        return self._vectors([each for each in notes if background.authors[each.id] != agent.id])

    def _vectors(self, notes: Sequence[Note]) -> Vectors:
        vectors = np.array([each.vector for each in notes], np.float32)
        return vectors.reshape(len(notes), self.dimension)


def _in_turns(authors: dict[MemoryId, AgentId]) -> list[MemoryId]:
    """The first memory of each author, then the second, and so on.

    So a sample is not dominated by a talkative agent, or by those whose memories this node wants.
    """
    counts: Counter[AgentId] = Counter()
    ranks: dict[MemoryId, int] = {}
    for memory_id, author in authors.items():
        ranks[memory_id] = counts[author]
        counts[author] += 1
    return sorted(ranks, key=ranks.__getitem__)


def _versions(notes: Iterable[Note]) -> Versions:
    return {each.id: each.version for each in notes}
