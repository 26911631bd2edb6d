"""The background work of the language model: extraction, session summaries and dreaming passes.

Jobs are derived from the history table, so they add no cost to a write, and a job is completed in
the transaction that stores its proposals. An outage or a spent budget therefore only delays work.
After an unusable answer a text is tried again alone and in smaller passages; after the third, the
rules extract it and the job stays for `mnemesh pipeline retry`. A failure that a setting may cause
counts against a text only if the model answered the request before, so no job is lost to one.
A job that was given up because its answer was cut off starts again when the limit is raised.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import Final

import trio

from node.config.sections import LanguageModelSection
from node.knowledge.model.batches import ATTEMPTS, BATCH_LIMITS, batch_of, room_beside
from node.knowledge.model.conversation import MAX_CONTEXT_CHARACTERS
from node.knowledge.model.dreams import dream
from node.knowledge.model.errors import (
    BadAnswer,
    BudgetSpent,
    CutOff,
    ModelGaveUp,
    ModelMisconfigured,
    ModelUnavailable,
    UnclearFault,
)
from node.knowledge.model.extraction import extract_passages
from node.knowledge.model.gateway import ACTOR, LanguageModel, SourceChanged
from node.knowledge.model.known_claims import MAX_KNOWN_BYTES
from node.knowledge.model.passages import Passage
from node.knowledge.model.second_reading import only_lost_facts
from node.knowledge.model.summaries import summarise_turns
from node.knowledge.sourced_facts import THE_USER, SourcedFact, apply_each, by_rules, propose_facts
from node.process.periodic import every
from storage.activity import REST_S
from storage.errors import MnemeshError, NotFound, Unavailable
from storage.health import TaskKind
from storage.model import AgentProfile, Memory
from storage.postgres.pool import Tx
from storage.rows.knowledge import model_inputs
from storage.rows.maintenance import model_jobs
from storage.rows.maintenance.model_jobs import EXTRACT, Job
from storage.rows.memory import sessions
from storage.rows.memory.sessions import Session, SessionKey

log = logging.getLogger(__name__)

TASK: Final = "language model"
INTERVAL_S: Final = 5.0
STEPS: Final = 20
"""Batches per tick."""
LOOKBACK: Final = timedelta(seconds=90)
"""How long after its history row a write may commit."""
FIRST_WAIT: Final = timedelta(seconds=5)
LONGEST_WAIT: Final = timedelta(minutes=5)
LONGEST_RETRY_AFTER_S: Final = 3_600.0
DREAM_CHECK: Final = timedelta(minutes=1)
MAX_TURNS: Final = 5_000
"""The last turns of a session that its summary can draw on."""


class ModelWorker:
    """The worker of one node. It sends one request at a time."""

    def __init__(self, model: LanguageModel) -> None:
        self.model = model
        self._context = model.context
        now = self._context.now()
        self._on_since: datetime | None = now if model.settings().in_background else None
        self._may_resume = model.settings().in_background
        """Whether the position of the last run applies, because the model was never off."""
        self._is_reset = False
        self._paused_until = self._next_dream = now
        self._wait = FIRST_WAIT
        self._has_bad_answer = False
        """Whether the last answer was unusable, which is reported until a better one comes."""
        self._revived_for: int | None = None
        """The `max_output_tokens` for which jobs that were cut off have been queued again."""

    def configure(self, settings: LanguageModelSection) -> None:
        """Follow a reload. Texts that were stored while the model was off are not extracted."""
        self._paused_until = self._context.now()
        self._wait = FIRST_WAIT
        self._has_bad_answer = self.model.has_answered = False
        self._switch(settings.in_background)

    def _switch(self, is_on: bool) -> None:
        self._on_since = (self._on_since or self._context.now()) if is_on else None
        self._may_resume &= is_on

    async def run(self) -> None:
        """Call `tick` every few seconds until cancelled."""
        health = self._context.node.health
        await every(
            lambda: INTERVAL_S,
            self.tick,
            name="extraction",
            health=health,
            first_after=0,
            activity=self._context.db.activity,
            resting_s=lambda: REST_S if self._on_since is None else INTERVAL_S,
        )

    async def session_ended(self, session: Session) -> None:
        """Queue the summary of a session that has none for its last turns."""
        if self.model.settings().in_background and session.summarised_to < session.next_position:
            await self._context.db.transact(
                model_jobs.enqueue_summary, session, self._context.now()
            )

    async def tick(self) -> None:
        """Queue new texts, then work until the queue is empty or the model fails."""
        context = self._context
        health = self._context.node.health
        self._switch(self.model.settings().in_background)
        if self._on_since is None:
            if not self._is_reset:
                await context.db.transact(model_jobs.set_position, None)
            self._is_reset = True
            health.succeeded(TaskKind.WORKER, TASK)
            return
        await self._enqueue(self._on_since)
        await self._revive_cut_off()
        if context.now() < self._paused_until:
            return
        try:
            for _ in range(STEPS):
                if not (await self._next_job() or await self._next_dream_pass()):
                    break
        except BudgetSpent as error:
            log.info("the language model pauses: %s", error)
            self._paused_until = context.now() + LONGEST_WAIT
        except (ModelUnavailable, BadAnswer) as error:
            log.warning("the work is retried later: %s", error)
            is_setup = isinstance(error, ModelMisconfigured | UnclearFault)
            health.failed(TaskKind.WORKER, TASK, error, tolerated=0 if is_setup else 1)
            if self.model.has_answered:  # so one text does not slow down the others more and more
                self._wait = FIRST_WAIT
            self._has_bad_answer = isinstance(error, BadAnswer)
            self.model.has_answered = False
            asked_s = error.wait_s or 0 if isinstance(error, ModelUnavailable) else 0
            asked = timedelta(seconds=min(asked_s, LONGEST_RETRY_AFTER_S))
            self._paused_until = context.now() + max(self._wait, asked)
            if isinstance(error, ModelUnavailable | UnclearFault):
                self._wait = min(2 * self._wait, LONGEST_WAIT)
        else:
            if self.model.has_answered or not self._has_bad_answer:
                health.succeeded(TaskKind.WORKER, TASK)
            self._wait = FIRST_WAIT

    async def _enqueue(self, on_since: datetime) -> None:
        rule = self.model.sendable()
        may_resume = self._may_resume

        async def work(tx: Tx) -> None:
            since = (await model_jobs.position(tx) if may_resume else None) or on_since
            await model_jobs.enqueue(tx, rule, since)
            await model_jobs.set_position(tx, max(since, rule.now - LOOKBACK))

        await self._context.db.transact(work)
        self._may_resume = self._on_since == on_since
        self._is_reset = False

    async def _revive_cut_off(self) -> None:
        limit = self.model.settings().max_output_tokens
        if limit != self._revived_for:
            await self._context.db.transact(model_jobs.revive_cut_off, limit)
            self._revived_for = limit

    async def _next_job(self) -> bool:
        """Work on the oldest due job and those that share its request; False if there is none."""
        db = self._context.db
        jobs = await db.read(model_jobs.next_batch, BATCH_LIMITS, self._context.now())
        if not jobs:
            return False
        rows = {each.id: each for each in await self.model.read([job.memory_id for job in jobs])}
        agents = {key: agent for key, row in rows.items() if (agent := self._owner(row))}
        if gone := [job for job in jobs if job.memory_id not in agents]:
            await db.transact(model_jobs.complete, gone, self._context.now())
            return True
        first = rows[jobs[0].memory_id]
        agent = agents[jobs[0].memory_id]
        batch = await trio.to_thread.run_sync(batch_of, jobs, rows)
        try:
            if jobs[0].kind == EXTRACT:
                await self._extract(agent, batch)
            else:
                await self._summarise(agent, jobs[0], first)
        except (SourceChanged, NotFound):
            return True  # read them again
        except MnemeshError as error:
            is_unclear = isinstance(error, UnclearFault) and not self.model.has_answered
            if is_unclear or isinstance(
                error, ModelGaveUp
            ):  # others go first, in case it is the text
                await db.transact(model_jobs.postpone, [x for x, _ in batch], self._context.now())
                raise
            if isinstance(error, Unavailable) and not isinstance(error, BadAnswer):
                raise
            await self._failed(agent, [job for job, _ in batch], first, error)
            raise
        return True

    def _owner(self, row: Memory) -> AgentProfile | None:
        agent = self._context.agents.get(row.agent_id)
        if agent is None or agent.project_id != row.project_id:
            return None
        return agent.for_user(row.user_id)

    async def _extract(self, agent: AgentProfile, batch: Sequence[tuple[Job, Passage]]) -> None:
        passages = [passage for _, passage in batch if passage.text.strip()]
        head, _ = batch[0]
        known_room = room_beside(head, MAX_KNOWN_BYTES)
        context_room = room_beside(head, MAX_CONTEXT_CHARACTERS)
        facts = []
        if passages:
            facts = await extract_passages(self.model, passages, known_room, context_room)
        if ended_by := {job.memory_id: job.ended_by for job, _ in batch if job.is_repeat}:
            facts = await self._context.db.read(only_lost_facts, facts, ended_by)

        async def finish(tx: Tx) -> None:
            done = [job for job, passage in batch if passage.end is None]
            await model_jobs.complete(tx, done, self._context.now())
            for job, passage in batch:
                if passage.end is not None:
                    await model_jobs.advance(tx, job, passage.end)

        # If a text has changed meanwhile, all are read again, since others may have lent it words.
        made = await propose_facts(
            self._context, agent, facts, ACTOR, only_news=True, whole=True, also=finish
        )
        settings = self.model.settings()
        if not (settings.apply or (settings.profiles and agent.user_id is not None)):
            made = [x for x in made if settings.profiles and x.payload.get("entity") == THE_USER]
        await apply_each(self._context, agent, made, ACTOR)

    async def held_back_by(self) -> str | None:
        """What keeps the model from updating the profiles of users, unless that was chosen."""
        settings = self.model.settings()
        if not settings.in_background or settings.profiles is not None:
            return None
        if settings.private and settings.apply:
            return None
        if not await self._context.db.read(model_inputs.has_users, self.model.sendable()):
            return None
        if settings.private:
            return "facts about users wait for review, because language_model.apply is false"
        return "users' turns are not sent to it, because language_model.private is false"

    async def _summarise(self, agent: AgentProfile, job: Job, last: Memory) -> None:
        db = self._context.db
        now = self._context.now()
        key = SessionKey(last.agent_id, last.project_id, last.user_id, last.sequence or "")
        session = await db.read(sessions.get, key)
        if session is not None and session.summarised_to < session.next_position:
            first = max(session.next_position - MAX_TURNS, 0)
            turns = await db.read(sessions.turns, session, now, MAX_TURNS, first)
            if len(turns := await self.model.read([each.id for each in turns])) > 1:
                await summarise_turns(self.model, agent, session.key, turns)
        await db.transact(model_jobs.complete, [job], now)

    async def _failed(
        self, agent: AgentProfile, jobs: Sequence[Job], first: Memory, error: MnemeshError
    ) -> None:
        context = self._context
        cut_off_at = error.limit if isinstance(error, CutOff) else None
        now = context.now()
        await context.db.transact(model_jobs.fail, jobs, ATTEMPTS, error.code, now, cut_off_at)
        is_last = jobs[0].kind == EXTRACT and jobs[0].attempts + 1 >= ATTEMPTS
        if is_last and isinstance(error, BadAnswer):
            facts: list[SourcedFact] = await trio.to_thread.run_sync(by_rules, [first])
            await propose_facts(context, agent, facts, "rules", only_news=True)

    async def _next_dream_pass(self) -> bool:
        """Dream about one graph that has changed since its last pass; False if none is due."""
        context = self._context
        now = self._context.now()
        interval = self.model.settings().dream_interval
        if now < self._next_dream or interval is None:
            return False
        before = now - timedelta(milliseconds=interval)
        graph = await context.db.read(model_inputs.due_graph, self.model.sendable(), before)
        if graph is None:
            self._next_dream = now + DREAM_CHECK
            return False
        agent = context.agents.get(graph.agent_id)
        try:
            if agent is not None and agent.project_id == graph.project_id:
                await dream(self.model, agent.for_user(graph.user_id), graph.graph_id)
        except MnemeshError as error:
            if not isinstance(error, Unavailable) or isinstance(error, ModelGaveUp):
                await context.db.transact(model_inputs.mark_dreamed, graph.graph_id, now)
            raise
        await context.db.transact(model_inputs.mark_dreamed, graph.graph_id, now)
        return True
