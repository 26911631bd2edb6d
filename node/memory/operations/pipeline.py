"""Jobs and decisions of the pipeline, which compares each new memory with earlier ones.

A decision is the result: whether the new memory repeats, contradicts or supersedes an earlier one.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, Final

import msgspec

from node.access.tokens import Permission
from node.api.inputs import Flag, Id, Input, Name, Nothing, User, clamped
from node.api.operation import Call, operation
from node.api.results import CamelResult, Result, Time
from node.api.route import Route
from node.memory.operations.results import MemoryInfo, memory_info
from node.memory.pipeline import decisions
from node.memory.pipeline.decisions import DecisionWithMemories
from storage.model import id_text, iso_time
from storage.rows.maintenance import memory_jobs, model_jobs
from storage.rows.maintenance.model_jobs import ToReview

MAX_DEAD: Final = 20
"""Maximum permanently failed jobs that the status lists."""
MAX_GRAPHS: Final = 20
"""Maximum graphs with waiting proposals that the status lists."""


@dataclass(slots=True, kw_only=True)
class DecisionListInput(Input):
    """A page of decisions; with `review`, those that wait for an answer."""

    agent_id: Name | None = None
    user_id: User = None
    review: Flag = False
    limit: Annotated[int, clamped(50, 1, 200)] = 50
    offset: Annotated[int, clamped(0, 0, 100_000)] = 0


@dataclass(slots=True, kw_only=True)
class SettleInput(Input):
    """An answer to the decision about a memory: whether it replaces the earlier one."""

    id: Id
    replace: bool
    agent_id: Name | None = None
    user_id: User = None


class JobCounts(Result):
    """Jobs by state."""

    pending: int = 0
    leased: int = 0
    completed: int = 0
    dead: int = 0


class FailedJob(CamelResult):
    """A job that failed permanently; `id` is that of its memory."""

    id: str
    error: str
    attempts: int
    failed_at: Time


class Retried(Result):
    """The number of jobs that are queued again."""

    retried: int


class DecisionInfo(CamelResult):
    """Whether a memory supersedes an earlier one; `settled` is the outcome of a `review`."""

    id: str
    action: str
    reason: str
    review: bool
    settled: str | None
    decided_at: Time | None
    memory: MemoryInfo
    earlier: MemoryInfo


class DecisionPage(Result):
    """A page of decisions."""

    items: list[DecisionInfo]
    limit: int
    offset: int


class WaitingProposals(CamelResult):
    """The proposals of one graph that wait for review. Only an administrator sees the user's id."""

    agent: str
    is_of_user: bool
    user_id: str | None
    count: int


class LanguageModelState(CamelResult):
    """The language model: its waiting jobs, which `jobs` includes, and today's tokens.

    The facts of all its answers so far were accepted, replaced by their quotation, or dropped.
    `proposals` wait for review, most of them in the graphs `toReview`.
    """

    model: str | None
    waiting: int
    tokens_today: int
    daily_tokens: int
    facts_accepted: int
    facts_quoted: int
    facts_dropped: int
    proposals: int = 0
    to_review: list[WaitingProposals] = msgspec.field(default_factory=list)


class PipelineState(Result):
    """The queue, and the newest failed jobs. If `destructive`, it supersedes without review."""

    enabled: bool
    destructive: bool
    jobs: JobCounts
    dead: list[FailedJob]
    language_model: LanguageModelState | None


@operation(Permission.DIAGNOSTICS, Route("GET", "/api/pipeline"))
async def pipeline_state(call: Call, given: Nothing) -> PipelineState:
    """Whether new memories are compared with earlier ones, and the job queue."""
    settings = call.services.reloader.current.pipeline
    db = call.services.db
    jobs = msgspec.convert(await db.read(memory_jobs.counts), JobCounts)
    dead = [
        FailedJob(id_text(each.memory_id), each.error, each.attempts, iso_time(each.failed_at))
        for each in await db.read(memory_jobs.dead, MAX_DEAD)
    ]
    model = call.services.workers.model_worker.model
    state = None
    if (chosen := model.settings()).is_on:
        waiting = await db.read(model_jobs.waiting)
        facts = await db.read(model_jobs.fact_counts)
        pending, owners = await db.read(model_jobs.to_review, MAX_GRAPHS)
        state = LanguageModelState(
            model=chosen.model,
            waiting=waiting,
            tokens_today=await model.spent_today(),
            daily_tokens=chosen.daily_tokens,
            facts_accepted=facts.accepted,
            facts_quoted=facts.quoted,
            facts_dropped=facts.dropped,
            proposals=pending,
            to_review=[_waiting_info(call, each) for each in owners],
        )
    return PipelineState(settings.enabled, settings.destructive, jobs, dead, state)


def _waiting_info(call: Call, waiting: ToReview) -> WaitingProposals:
    agent = call.services.agents.display_name(waiting.agent_id) or id_text(waiting.agent_id)
    user_id = waiting.user_id if Permission.ADMIN in call.credential.permissions else None
    return WaitingProposals(agent, waiting.user_id is not None, user_id, waiting.proposals)


@operation(Permission.ADMIN, Route("POST", "/api/pipeline/retry"), rate="admin")
async def retry_jobs(call: Call, given: Nothing) -> Retried:
    """Retry the jobs of the pipeline and of the language model that failed permanently."""
    return Retried(await call.services.db.transact(memory_jobs.revive))


@operation(
    Permission.RECALL, Route("GET", "/api/pipeline/decisions"), rate="recall", reach="within"
)
async def list_decisions(call: Call, given: DecisionListInput) -> DecisionPage:
    """New memories that replace, deny or repeat an earlier one."""
    agent = call.agent(given.agent_id)
    found = await decisions.list_decisions(
        call.services.index, agent, review=given.review, limit=given.limit, offset=given.offset
    )
    return DecisionPage([_decision_info(call, each) for each in found], given.limit, given.offset)


@operation(
    Permission.MODIFY, Route("POST", "/api/pipeline/decisions/{id}"), rate="modify", reach="within"
)
async def settle_decision(call: Call, given: SettleInput) -> DecisionInfo:
    """Let a new memory replace the earlier one that it is about, or keep both."""
    decided = await decisions.resolve(
        call.services.writing,
        call.agent(given.agent_id),
        given.id,
        replaces=given.replace,
        actor=call.credential.actor,
    )
    return _decision_info(call, decided)


def _decision_info(call: Call, decided: DecisionWithMemories) -> DecisionInfo:
    note = decided.row.payload
    return DecisionInfo(
        id=id_text(decided.memory.id),
        action=note["action"],
        reason=note["reason"],
        review=note["review"],
        settled=note.get("settled"),
        decided_at=iso_time(decided.row.decided_at),
        memory=memory_info(call.services, decided.memory),
        earlier=memory_info(call.services, decided.target),
    )
