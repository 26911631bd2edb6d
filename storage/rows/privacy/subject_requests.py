"""Rows of `subject_requests`: the register of data subject requests (GDPR).

Each change logs the whole request, which the log of deletions encrypts, so a restore loses none.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Sequence
from dataclasses import asdict, dataclass
from datetime import datetime
from typing import Final, NamedTuple

import msgspec

from storage.model import NodeId
from storage.postgres.pool import Tx
from storage.postgres.queries import load

SQL = load("subject_requests")
EXPORT: Final = "export"
RESTRICTION: Final = "restriction"
CHECK: Final = "check"
"""The kind of step that looks for what the erasure of a user has left."""
SEARCH: Final = "search"
"""A search of every node since the last erasure, which has found nothing more."""
FOUND: Final = "found"
"""An export that has found data."""
MATCHES: Final = "matches"
"""The person of a step for the matches of a search."""
NOBODY: Final = "nobody"
"""The person of a step for a user id that has matched nothing, and may have been mistyped."""


@dataclass(frozen=True, slots=True)
class SubjectRequest:
    """A request. `decided_at` is None until it is answered."""

    number: int
    reference: str  # of the external case file; the person's name is only there
    basis: str  # legal basis, such as gdpr-15
    received_at: datetime
    due_at: datetime
    identity_checked_at: datetime | None
    extension_reason: str | None
    decision: str | None  # granted, partly or refused
    refusal_ground: str | None
    decided_at: datetime | None
    erasures: Sequence[str]  # ids
    last_at: datetime  # the latest date to which `due_at` can be extended
    unreached: Sequence[str] = ()
    """The steps that a node has missed, each as `STEP/NODE` with the node's id in hex."""
    steps: Sequence[str] = ()  # the kinds of steps that were taken

    @property
    def gaps(self) -> set[Gap]:
        return {*map(Gap.from_text, self.unreached)}


class WaitingRequest(msgspec.Struct, frozen=True):
    """An unanswered request; `state` is open, due_soon (after 80 % of its time) or overdue."""

    number: int
    due_at: datetime
    state: str


async def insert(
    tx: Tx,
    *,
    reference: str,
    basis: str,
    received_at: datetime,
    identity_checked_at: datetime | None,
) -> int:
    """Insert a request that is due in a month; returns its number."""
    number: int = await tx.fetchval(
        SQL.insert,
        reference=reference,
        basis=basis,
        received_at=received_at,
        identity_checked_at=identity_checked_at,
    )
    await _log(tx, number)
    return number


async def repeat(tx: Tx, request: SubjectRequest) -> None:
    """Store a logged request. It gets a new number if another request has taken its own."""
    values = asdict(request)
    del values["last_at"]
    await tx.execute(SQL.repeat, **values)
    await tx.execute(SQL.skip_used_numbers)


async def get(tx: Tx, number: int, *, lock: bool = False) -> SubjectRequest | None:
    """A request by its number."""
    if lock:
        await tx.execute(SQL.lock, number=number)
    found = await page(tx, number=number)
    return found[0] if found else None


async def page(
    tx: Tx,
    *,
    number: int | None = None,
    answered: bool = True,
    before: int | None = None,
    limit: int = 1,
) -> list[SubjectRequest]:
    """Requests by descending number: the one with `number`, or those below `before`.

    `answered` includes the answered ones; otherwise only unanswered ones are returned.
    """
    rows = await tx.fetch(SQL.page, number=number, answered=answered, before=before, limit=limit)
    return [SubjectRequest(**dict(row)) for row in rows]


async def check_identity(tx: Tx, number: int, now: datetime) -> None:
    """Record that the identity of the person was checked."""
    await tx.execute(SQL.check_identity, number=number, now=now)
    await _log(tx, number)


async def extend(tx: Tx, number: int, due_at: datetime, reason: str) -> None:
    """Extend the due date."""
    await tx.execute(SQL.extend, number=number, due_at=due_at, reason=reason)
    await _log(tx, number)


async def decide(
    tx: Tx, number: int, decision: str, refusal_ground: str | None, now: datetime
) -> None:
    """Record the decision, which closes the request."""
    await tx.execute(
        SQL.decide, number=number, decision=decision, refusal_ground=refusal_ground, now=now
    )
    await _log(tx, number)


async def add_erasure(tx: Tx, number: int, erasure_id: str) -> None:
    """Record an erasure that fulfils the request. Idempotent."""
    if await tx.fetchval(SQL.add_erasure, number=number, erasure_id=erasure_id):
        await _log(tx, number)


class Step(NamedTuple):
    """An export, a restriction or a check that was made for a request."""

    kind: str  # EXPORT, RESTRICTION or CHECK
    person: str  # a short hash of a user id, MATCHES or NOBODY; for a check, why data may be left
    owner: str | None = None  # the start of an agent's or project's id; None for all agents

    def covers(self, other: Step) -> bool:
        """Whether this step does all that the other does."""
        if self.kind != other.kind:
            return False
        if other.person == NOBODY and self.person not in (MATCHES, NOBODY):
            return True  # the right id was found since
        return self.person == other.person and self.owner in (None, other.owner)


class Gap(NamedTuple):
    """A node that a step has missed."""

    step: Step
    node_id: NodeId

    @classmethod
    def from_text(cls, text: str) -> Gap:
        """Read an entry of the column `unreached`."""
        step, _, node = text.rpartition("/")
        return cls(Step(*step.split()), bytes.fromhex(node))

    def to_text(self) -> str:
        """The entry of the column `unreached`."""
        return f"{' '.join(filter(None, self.step))}/{self.node_id.hex()}"


async def note_step(
    tx: Tx, number: int, step: Step, *, reached: Container[NodeId], missed: Iterable[NodeId]
) -> None:
    """Record a step with the nodes that it has missed, and close the gaps that it makes up for."""
    request = await get(tx, number, lock=True)
    if request is None:
        return
    gaps = request.gaps
    closed = {gap for gap in gaps if step.covers(gap.step) and gap.node_id in reached}
    opened = {Gap(step, node_id) for node_id in missed}
    await _set_gaps(tx, request, step.kind, (gaps - closed) | opened)


async def close_gap(tx: Tx, number: int, gap: Gap) -> None:
    """Record that a node has caught up with a step, and so with those that this step covers."""
    request = await get(tx, number, lock=True)
    if request is not None and gap in request.gaps:
        await note_step(tx, number, gap.step, reached={gap.node_id}, missed=())


async def note_check(tx: Tx, number: int, leftovers: Iterable[tuple[str, NodeId]]) -> None:
    """Record why and where data may be left, in place of what the last check has found."""
    request = await get(tx, number, lock=True)
    if request is None:
        return
    others = {gap for gap in request.gaps if gap.step.kind != CHECK}
    found = {Gap(Step(CHECK, cause), node_id) for cause, node_id in leftovers}
    await _set_gaps(tx, request, CHECK, others | found)


async def note_kind(tx: Tx, number: int, kind: str) -> None:
    """Record that a step of this kind was taken."""
    if request := await get(tx, number, lock=True):
        await _set_gaps(tx, request, kind, request.gaps)


async def undo_restriction(tx: Tx, number: int) -> None:
    """Forget that step and its gaps, unless the request was answered or has led to an erasure."""
    request = await get(tx, number, lock=True)
    if request is not None and request.decision is None and not request.erasures:
        steps = [each for each in request.steps if each != RESTRICTION]
        unreached = sorted(x.to_text() for x in request.gaps if x.step.kind != RESTRICTION)
        await tx.execute(SQL.set_steps, number=number, steps=steps, unreached=unreached)
        await _log(tx, number)


async def _set_gaps(tx: Tx, request: SubjectRequest, kind: str, gaps: Iterable[Gap]) -> None:
    unreached = {gap.to_text() for gap in gaps}
    if unreached != {*request.unreached} or kind not in request.steps:
        number = request.number
        steps = sorted({*request.steps, kind})
        await tx.execute(SQL.set_steps, number=number, steps=steps, unreached=sorted(unreached))
        await _log(tx, number)


async def with_reference(tx: Tx, reference: str) -> list[int]:
    """The numbers of the requests with this reference, answered or not."""
    return [row["number"] for row in await tx.fetch(SQL.with_reference, reference=reference)]


async def waiting(tx: Tx, now: datetime, limit: int) -> list[WaitingRequest]:
    """Unanswered requests, by due date."""
    rows = await tx.fetch(SQL.waiting, now=now, limit=limit)
    return [WaitingRequest(**dict(row)) for row in rows]


async def _log(tx: Tx, number: int) -> None:
    if (request := await get(tx, number)) is not None:
        tx.log_deletion("request", request)


async def references_of(tx: Tx, erasure_ids: list[str]) -> dict[str, str]:
    """The reference of the newest request that each of these erasures fulfils, if there is one."""
    rows = await tx.fetch(SQL.references_of, erasure_ids=erasure_ids)
    return {row["erasure_id"]: row["reference"] for row in rows}
