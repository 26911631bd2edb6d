"""The import: stores many memories, or the lines of an export."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import partial
from typing import Annotated, Any, Final, Literal, NamedTuple, TypeAlias

from msgspec import UNSET, UnsetType, structs
from pydantic import BeforeValidator, FailFast, Field

from mnemesh.local_days import read_iso
from node.access.refusals import AccessDenied
from node.access.tokens import Permission
from node.api.inputs import (
    WHOLE,
    Id,
    Input,
    Label,
    Name,
    Timestamp,
    User,
    Version,
    VisibilityField,
    converted,
    described,
)
from node.api.operation import Call, operation
from node.api.problems import ErrorBody, failed_item
from node.api.results import Omittable, Result
from node.api.route import MAX_IMPORT, NDJSON, Route
from node.embed.choose import tokens_read
from node.knowledge import imported_lines
from node.knowledge.remember_facts import check_hints
from node.memory.context import WriteContext
from node.memory.forget import forget
from node.memory.imports.carrying_over import carry_over
from node.memory.imports.decisions import ImportPlan, plan_import
from node.memory.imports.earlier_imports import Earlier
from node.memory.imports.exported_memory import ExportedMemory, find_copies
from node.memory.imports.local_times import LocalTime
from node.memory.imports.placements import Placement, end_copies, place
from node.memory.imports.unchanged import unchanged_lines
from node.memory.modify import rename_sources
from node.memory.operations.exports import FORMAT, NO_MEMORY
from node.memory.operations.writes import (
    BatchItem,
    Hints,
    MemoryInput,
    Outcome,
    count_deduped,
    make_draft,
    outcomes_of,
)
from node.memory.superseding import replacement
from node.memory.writing.drafts import Draft
from node.memory.writing.quotas import MAX_SCOPES, Usages
from node.memory.writing.remember import check_drafts, turn_source
from node.memory.writing.writer import RememberResult
from node.sessions import transcript_import
from node.sessions.operations.exported import (
    ImportedSession,
    free_key,
    restore,
)
from node.sessions.store import session_name, summary_source
from node.sessions.transcript_import import Part, Transcript
from node.validation import field_error
from node.workers.policy.rules import Policy
from storage.content import check_text
from storage.errors import (
    Conflict,
    ContentSuppressed,
    InvalidInput,
    MnemeshError,
    NotFound,
    ScopeErased,
    Tombstoned,
    Unavailable,
)
from storage.model import (
    RELATED_FORMAT,
    Memory,
    Scope,
    ScopeKind,
    Visibility,
    id_text,
    parse_id,
    version_text,
)
from storage.rows.deletion import earlier_rows
from storage.rows.knowledge import related
from storage.rows.knowledge.related import Related
from storage.rows.maintenance.cohorts import Labels
from storage.rows.memory import imported, revisions
from storage.rows.memory.imported import Imported
from storage.rows.memory.new_memories import SourceState
from storage.rows.memory.sessions import SessionKey
from storage.sections import is_past, past_source_id
from storage.user_scope import scopes_of_user
from storage.users import is_user_record

MAX_LINES: Final = 10_000
BATCH_LINES: Final = 200
"""Memories per commit."""
Epoch: TypeAlias = Annotated[int, Field(ge=0, lt=1 << 31), WHOLE]
"""The generation of an agent or project; an erasure ends it."""
Epochs: TypeAlias = Annotated[list[Epoch], Field(min_length=2, max_length=2)]
SourceDigest: TypeAlias = Annotated[
    bytes, converted(Annotated[str, Field(pattern="^([0-9a-f]{16}){1,32}$")], bytes.fromhex)
]
"""Hash of the content last imported from the memory's external source, as `export` writes it."""
Amount: TypeAlias = Annotated[int, Field(ge=0, lt=1 << 63), WHOLE]
Ids: TypeAlias = Annotated[list[Id], Field(max_length=10_000)]


def _read_related(value: object) -> Related:
    try:
        return related.parse(value)
    except InvalidInput as error:
        raise field_error(str(error)) from None


RelatedRows: TypeAlias = Annotated[Related, converted(dict[str, Any], _read_related)]

READ_ONLY: Final = frozenset(
    {
        "agent",
        "kind",
        "seen_count",
        "access_count",
        "updated_at",
        "updated_by",
        "origin_node",
    }
)
"""Fields of an exported memory that an import does not store."""
OF_PARTS_TOO: Final = (
    *("agent_id", "user_id", "to_agent", "to_project", "to_user", "from_user"),
    *("adopt", "scrub", "restore"),
)
"""Fields of a line that also apply to its parts."""


@dataclass(slots=True, kw_only=True)
class TranscriptPlace(Input):
    """The session of a turn from a coding assistant's transcript, as its hooks name it.

    Send all turns of a session in one request, in their order. Those that it has never had are
    added to it. `part` is `prompt` for the first turn of each exchange.
    """

    harness: Literal["claude-code", "codex"]
    session: Name
    part: Part = "other"


@dataclass(slots=True, kw_only=True)
class ImportedLocalTime(Input):
    """The date or time of a message as its file has it, without a zone.

    With it, the node recognises a message that was imported in another zone. `key` is the part of
    `source_id` that depends on the time, and `earlier_keys` are what it may have been then.
    """

    written: Label
    key: Label | None = None
    earlier_keys: Annotated[list[Label], Field(max_length=64)] | None = None


@dataclass(slots=True, kw_only=True)
class RelatedPart(Input):
    """Rows of a knowledge graph or of a long history, as `export` writes them.

    They belong to the agent and the user of their line, and are stored after its memory, even if
    that is refused or known already.
    """

    id: Id
    project: Name | None = None
    epochs: Epochs
    version: Version
    continued_at: Timestamp = None  # for a history, the time of the event that follows these
    rows: RelatedRows


@dataclass(slots=True, kw_only=True)
class ImportLine(MemoryInput):
    """A memory to store, or a line of an export, which has an `id`.

    It belongs to `agent_id` and `project`, unless `to_agent` and `to_project` name others. An
    exported memory whose agent is not `to_agent` is refused without `adopt`; an adopted one
    belongs to the project of its new agent. With `to_user`, a line without a `user_id` belongs to
    that user, and so does a line of `from_user`. A line of any other user is refused.

    A line without an `id` is an earlier wording of a section if its `source_id` begins with `past:`
    and it has `superseded_at`. Its `superseded_by` is the next wording, if there is one.
    """

    format: int | None = None
    id: Id | None = None
    epochs: Epochs | None = None
    source_digest: SourceDigest | None = None
    source_visibility: VisibilityField = Visibility.GLOBAL  # at the last import from its source
    dated: bool = False  # its `created_at` was given when it was first stored
    superseded_by: Id | None = None
    superseded_at: Timestamp = None
    corrects: Ids | None = None
    related: RelatedRows | None = None  # its history and sources, as `export` writes them
    related_parts: Annotated[list[RelatedPart], FailFast()] | None = None
    version: Version | None = None
    former_ids: Ids | None = None  # read for a memory with a user or with `corrected_by`
    corrected_by: Id | None = None
    session: ImportedSession | None = None
    hints: Hints | None = None
    to_agent: Name | None = None
    to_project: Name | None = None
    to_user: User = None
    from_user: User = None
    adopt: bool = False
    restore: bool = False  # store it although an earlier import of it was forgotten or erased
    # A memory with one of these source ids is updated, whatever its speaker, scope and visibility.
    previous_source_ids: Annotated[list[Label], Field(max_length=8)] | None = None
    # The next four apply to a line with `previous_source_ids`, which comes from a file.
    # The first of `tags`; removed when the file drops them.
    file_tags: Annotated[list[Label], FailFast()] | None = None
    local_time: ImportedLocalTime | None = None
    worded_at: Timestamp = None  # its `created_at`, if its text is new or has changed
    keeps_past: bool = (
        False  # a changed text gets a new memory; end the old one with `place_imported`
    )
    held_from: Timestamp = None  # when its wording came to stand in its place
    transcript: TranscriptPlace | None = None


def _local_time(given: ImportedLocalTime) -> LocalTime:
    with suppress(ValueError):
        written = read_iso(given.written)
        if not isinstance(written, datetime) or written.tzinfo is None:
            return LocalTime(written, given.key, tuple(given.earlier_keys or ()))
    raise InvalidInput("local_time.written must be an ISO 8601 date, or a time without a zone")


def _without_read_only(value: object) -> object:
    if not isinstance(value, dict):
        return value
    line = {name: each for name, each in value.items() if name not in READ_ONLY}
    if value.get("user_id") is None and value.get("format") is None:
        line.pop("version", None)  # it had another form before the first format
    source_id = line.get("source_id")
    if line.get("id") is None and isinstance(source_id, str) and is_past(source_id):
        return line
    if line.get("superseded_by") is None:
        if line.get("corrected_by") is None:
            line.pop("superseded_at", None)
    elif line.get("id") is None or line.get("superseded_at") is None:
        # Earlier releases exported too little to restore the link. Archiving the memory keeps it
        # from becoming current again.
        del line["superseded_by"]
        line["visibility"] = Visibility.ARCHIVED.value
    return line


def _without_records(lines: object) -> object:
    """Leave out the lines of a user's export that are no memories."""
    if not isinstance(lines, dict):
        return lines
    return {number: line for number, line in lines.items() if not is_user_record(line)}


@dataclass(slots=True, kw_only=True)
class ImportInput(Input):
    """Memories by line number; an invalid line does not stop the others."""

    lines: Annotated[
        dict[int, Annotated[BatchItem[ImportLine], BeforeValidator(_without_read_only)]],
        BeforeValidator(_without_records),
    ]
    user_id: User = None


@dataclass(slots=True, kw_only=True)
class UsageInput(Input):
    """The quota usage of an agent or project, from an earlier response."""

    kind: Literal["agent", "project", "user"]
    id: Id
    memories: Amount
    bytes: Amount


@dataclass(slots=True, kw_only=True)
class CheckImportInput(Input):
    """Lines of a dry-run import; `usage` comes from the response for the preceding lines."""

    lines: Annotated[
        list[Annotated[BatchItem[ImportLine], BeforeValidator(_without_read_only)]],
        described(maxItems=MAX_LINES),
    ]
    usage: Annotated[list[UsageInput], described(maxItems=MAX_SCOPES)] = field(default_factory=list)
    user_id: User = None


class ImportedLine(Result):
    """A stored line; `merged` names the fields that it changed in a stored duplicate."""

    line: int
    status: int
    id: str
    version: str
    deduped: bool
    merged: Omittable[list[str]] = UNSET
    past_ttl: Omittable[str] = UNSET  # the key of the retention rule that is about to delete it
    scrubbed: Omittable[bool] = UNSET  # credentials or private text were removed from it


class FailedLine(ErrorBody, kw_only=True):
    """A line that was not stored, or not with all its `related_parts`."""

    line: int


class ImportReport(Result):
    """The result of each line, and counts; `refused` lines were forgotten or erased here."""

    lines: int
    stored: int
    deduped: int
    refused: int
    failed: int
    results: list[ImportedLine | FailedLine]


class CheckedLine(Result):
    """A line that an import would accept; `id` is that of the memory that it duplicates."""

    status: int
    deduped: bool
    merged: Omittable[list[str]] = UNSET
    id: Omittable[str] = UNSET
    past_ttl: Omittable[str] = UNSET  # as in the result of an import
    scrubbed: Omittable[bool] = UNSET


class QuotaUsage(Result):
    """How much of its quota an agent or project would use."""

    kind: str
    id: str
    memories: int
    bytes: int


@operation(
    Permission.REMEMBER,
    Route("POST", "/api/memory/import", media=NDJSON, max_body=MAX_IMPORT),
    rate="remember",
    reach="within",
    idempotent=True,
)
async def import_memories(call: Call, given: ImportInput) -> ImportReport:
    """Store one memory per line; each line has its own result."""
    if not given.lines:
        raise InvalidInput("the body has no lines")
    store_turns = partial(transcript_import.store, call.services.writing, call.services.sessions)
    of_memories = _with_memories(given.lines)
    outcomes = await _by_kind(call, of_memories, partial(_store, call), store_turns)
    count_deduped(call, list(outcomes.values()))
    accepted = [
        (done, line)
        for number, line in of_memories.items()
        if isinstance(done := outcomes[number], RememberResult) and isinstance(line, ImportLine)
    ]
    in_sessions = [(done, line.session) for done, line in accepted if line.session]
    await restore(call.services.sessions, in_sessions)
    policy = call.services.workers.retention.rules.policy()
    report = ImportReport(0, stored=0, deduped=0, refused=0, failed=0, results=[])
    for number, line in given.lines.items():
        outcome = outcomes.get(number)
        parts = await _apply_parts(call, line, outcome, is_dry_run=False)
        if parts.error is not None:
            failure = FailedLine(**structs.asdict(parts.failure(outcome)), line=number)
            _add_result(report, failure, refused=is_refused(parts.error))
        elif isinstance(outcome, MnemeshError):
            failure = FailedLine(**structs.asdict(failed_item(outcome)), line=number)
            _add_result(report, failure, refused=is_refused(outcome))
        elif outcome is not None:
            _add_result(report, _imported_line(call, policy, number, outcome))
        else:
            assert isinstance(line, ImportLine)
            assert line.id is not None
            named = id_text(line.id), version_text(line.version or 0)
            _add_result(report, ImportedLine(number, 200, *named, not parts.has_new))
    metrics = call.services.metrics.gossip
    # Counts deleted data that was kept from coming back; G9 is the label for imports.
    metrics.resurrection_blocked_total.labels(guard="G9").inc(report.refused)
    return report


def _with_memories(
    lines: Mapping[int, ImportLine | InvalidInput],
) -> dict[int, ImportLine | InvalidInput]:
    """Without the lines that have only parts."""
    return {
        number: line
        for number, line in lines.items()
        if not (isinstance(line, ImportLine) and line.format == RELATED_FORMAT)
    }


class _Parts(NamedTuple):
    """What became of the parts of a line."""

    has_new: bool = False
    error: MnemeshError | None = None
    """The first that says more than the outcome of the line's memory."""

    def failure(self, outcome: Outcome | None) -> ErrorBody:
        """The result of the line, which also says what became of its memory."""
        assert self.error is not None
        body = failed_item(self.error)
        if isinstance(outcome, RememberResult):
            body.error = f"the memory is accepted, but not its related_parts: {body.error}"
        elif outcome is not None:
            body.error = f"{failed_item(outcome).error}; also, for its related_parts: {body.error}"
        return body


async def _apply_parts(
    call: Call, line: ImportLine | InvalidInput, outcome: Outcome | None, *, is_dry_run: bool
) -> _Parts:
    """Store or check each part of a line. `outcome` is that of its memory, if it has one."""
    if not isinstance(line, ImportLine):
        return _Parts()
    if outcome is None and not line.related_parts:
        return _Parts(error=InvalidInput(f"a line of format {RELATED_FORMAT} needs related_parts"))
    has_new = False
    errors: list[MnemeshError] = []
    for part in line.related_parts or ():
        call.authority.check(call.credential)  # raises when it was revoked meanwhile
        try:
            draft = await _part_draft(call, line, part)
            if not is_dry_run:
                context = call.services.writing
                has_new |= await imported_lines.store_part(context, draft, part.continued_at)
        except Unavailable:
            raise
        except MnemeshError as error:
            errors.append(error)
    if isinstance(outcome, MnemeshError):
        errors = [x for x in errors if not is_refused(x) and str(x) != str(outcome)]
    return _Parts(has_new, min(errors, key=is_refused, default=None))


async def _part_draft(call: Call, line: ImportLine, part: RelatedPart) -> Draft:
    """A draft that has the rows of a part and says whose they become."""
    if line.id is None:
        raise InvalidInput("only a line with an id can have related_parts")
    own = ImportLine(
        content=NO_MEMORY,
        format=FORMAT if line.format == RELATED_FORMAT else line.format,
        id=part.id,
        project=part.project,
        epochs=part.epochs,
        version=part.version,
        related=part.rows,
        **{name: getattr(line, name) for name in OF_PARTS_TOO},
    )
    if call.credential.bound is None:  # as in `_in_batches`
        handle_key = call.services.local.scopes.handle_key
        await call.services.db.read(earlier_rows.check, handle_key, _exported(own).origin(None))
    return _draft(call, own)


async def _store(call: Call, drafts: list[Draft]) -> list[Outcome]:
    context = call.services.writing
    plan = await _plan(call, drafts)
    await rename_sources(context, [one for one in plan.earlier.values() if not one.changes_user])
    await _place_each(context, drafts, _set_aside(plan))
    await end_copies(context, [*plan.drafts.values()])
    known = await unchanged_lines(context, plan.drafts, plan.in_place)
    outcomes = await plan.outcomes(partial(imported_lines.store_memories, context), known)
    await _place_each(context, drafts, _corrected_ends(context, plan, outcomes))
    if successors := _successors(plan, outcomes):
        await carry_over(context, successors, drafts[0].actor)
    await _count_from_now(call, drafts, outcomes)
    if any(each.exported for each in drafts):
        await replacement.adopt(context)
    for at, each in plan.earlier.items():
        if each.changes_user and isinstance(outcomes[at], RememberResult):
            await _finish_move(call, each)
    return outcomes


def _set_aside(plan: ImportPlan) -> dict[int, Placement]:
    return {
        at: Placement(row.id, past_source_id(row.key.source_id or "", row.id.hex()))
        for at, row in plan.set_aside.items()
    }


def _successors(plan: ImportPlan, outcomes: Sequence[Outcome]) -> list[tuple[Imported, Memory]]:
    """Each memory that was set aside, with that of its new wording."""
    return [
        (row, done.memory)
        for at, row in plan.set_aside.items()
        if isinstance(done := outcomes[at], RememberResult)
    ]


def _corrected_ends(
    context: WriteContext, plan: ImportPlan, outcomes: Sequence[Outcome]
) -> dict[int, Placement]:
    """With `keeps_past`, the caller ends a memory itself, since it knows the wordings between."""
    return {
        at: Placement(row.id, superseded_at=context.now(), superseded_by=done.memory.id)
        for at, row in plan.set_aside.items()
        if not plan.drafts[at].keeps_past and isinstance(done := outcomes[at], RememberResult)
    }


async def _place_each(
    context: WriteContext, drafts: Sequence[Draft], placements: Mapping[int, Placement]
) -> None:
    for owner in {drafts[at].owner for at in placements}:
        own = [each for at, each in placements.items() if drafts[at].owner == owner]
        await place(context, owner, own, actor=drafts[0].actor)


async def _count_from_now(
    call: Call, drafts: Sequence[Draft], outcomes: list[Outcome], *, is_dry_run: bool = False
) -> None:
    """Keep a retention rule from deleting a section at once, only because its wording is old."""
    dated = {
        at: done
        for at, done in enumerate(outcomes)
        if drafts[at].worded_at is not None and isinstance(done, RememberResult)
        if not done.deduped or "created_at" in done.merged
    }
    policy = call.services.workers.retention.rules.policy() if dated else None
    ruled = {at: x for at, x in dated.items() if policy and policy.rule_for(Labels.of(x.memory))}
    if not ruled:
        return
    now = call.services.index.now()
    if not is_dry_run:
        await call.services.db.transact(
            imported.restate, [x.memory.id for x in ruled.values()], now
        )
    for at, done in ruled.items():
        outcomes[at] = structs.replace(done, memory=replace(done.memory, restated_at=now))


async def _finish_move(call: Call, moved: Earlier) -> None:
    """Forget a general memory that is now a user's, since their erasure would not reach it."""
    context = call.services.writing
    draft = moved.draft
    users = scopes_of_user(draft.agent_id, draft.project_id, draft.user_id)
    await context.db.transact(revisions.log_given, [*map(context.node.handle, users)])
    general = call.agent(id_text(draft.agent_id)).for_user(None)
    await forget(context, general, [moved.memory.id], actor=draft.actor)


async def _check(call: Call, usages: Usages, drafts: list[Draft]) -> list[Outcome]:
    plan = await _plan(call, drafts)
    plan.drafts.update({at: each.as_stored() for at, each in plan.earlier.items()})
    for at, placement in _set_aside(plan).items():  # the draft will not find its memory
        plan.drafts[at] = replace(plan.drafts[at], source_id=placement.source_id)
    context = call.services.writing
    known = await unchanged_lines(context, plan.drafts, plan.in_place)
    outcomes = await plan.outcomes(partial(check_drafts, context, usages=usages), known)
    await _count_from_now(call, drafts, outcomes, is_dry_run=True)
    return outcomes


async def _check_transcript(call: Call, usages: Usages, transcript: Transcript) -> list[Outcome]:
    context = call.services.writing
    outcomes = await transcript_import.known_turns(context, transcript)
    new = [at for at in range(len(transcript.drafts)) if at not in outcomes]
    for first in range(0, len(new), BATCH_LINES):
        batch = new[first : first + BATCH_LINES]
        drafts = [transcript.drafts[at] for at in batch]
        outcomes |= zip(batch, await check_drafts(context, drafts, usages=usages), strict=True)
    return [outcomes[at] for at in range(len(transcript.drafts))]


async def _plan(call: Call, drafts: list[Draft]) -> ImportPlan:
    """Moving a general memory to a user deletes it, which not every credential may do."""
    credential = call.credential
    may_move = credential.user_id is None and Permission.FORGET in credential.permissions
    return await plan_import(call.services.writing, drafts, may_move=may_move)


def _past_ttl(call: Call, policy: Policy, row: Memory) -> str | UnsetType:
    rule = policy.rule_that_deletes(Labels.of(row), row.stated_at, call.services.index.now())
    return UNSET if rule is None else rule.key


def _imported_line(call: Call, policy: Policy, number: int, done: RememberResult) -> ImportedLine:
    stored = id_text(done.memory.id), version_text(done.memory.hlc), done.deduped
    merged = [*done.merged] or UNSET
    past_ttl = _past_ttl(call, policy, done.memory)
    return ImportedLine(number, 200, *stored, merged, past_ttl, done.scrubbed or UNSET)


def _add_result(
    report: ImportReport, result: ImportedLine | FailedLine, *, refused: bool = False
) -> None:
    report.lines += 1
    report.results.append(result)
    if isinstance(result, ImportedLine):
        report.deduped += result.deduped
        report.stored += not result.deduped
    else:
        report.refused += refused
        report.failed += not refused


class CheckedImport(Result):
    """What an import would do with each line, and the `usage` to pass with the next lines."""

    results: list[CheckedLine | ErrorBody]
    usage: list[QuotaUsage]
    model_tokens: Omittable[int] = UNSET  # a local model embeds only so many tokens of a text


@operation(
    Permission.REMEMBER,
    Route("POST", "/api/memory/import/check", max_body=MAX_IMPORT),
    rate="recall",
    reach="within",
    reads_only=True,
    removes_nothing=True,
)
async def check_import(call: Call, given: CheckImportInput) -> CheckedImport:
    """Check what an import of these lines would do, without storing anything."""
    usages = Usages.planned(
        {Scope(ScopeKind(each.kind), each.id): (each.memories, each.bytes) for each in given.usage}
    )
    store = partial(_check, call, usages)
    check_turns = partial(_check_transcript, call, usages)
    lines = dict(enumerate(given.lines))
    outcomes = await _by_kind(call, _with_memories(lines), store, check_turns)
    usage = [
        QuotaUsage(scope.kind.value, id_text(scope.id), count, size)
        for scope, (count, size) in usages.amounts().items()
    ]
    limit = tokens_read(call.services.index.embedder)
    policy = call.services.workers.retention.rules.policy()
    results: list[CheckedLine | ErrorBody] = []
    for number, line in lines.items():
        outcome = outcomes.get(number)
        parts = await _apply_parts(call, line, outcome, is_dry_run=True)
        if parts.error is not None:
            results.append(parts.failure(outcome))
        else:
            results.append(_checked_line(call, policy, outcome))
    return CheckedImport(results, usage, limit or UNSET)


def _checked_line(call: Call, policy: Policy, outcome: Outcome | None) -> CheckedLine | ErrorBody:
    if outcome is None:
        return CheckedLine(200, deduped=False)
    if isinstance(outcome, RememberResult):
        memory_id = id_text(outcome.memory.id) if outcome.deduped else UNSET
        past_ttl = _past_ttl(call, policy, outcome.memory)
        merged = [*outcome.merged] or UNSET
        scrubbed = outcome.scrubbed or UNSET
        return CheckedLine(200, outcome.deduped, merged, memory_id, past_ttl, scrubbed)
    return failed_item(outcome)


async def _by_kind(
    call: Call,
    lines: Mapping[int, ImportLine | InvalidInput],
    store: Callable[[list[Draft]], Awaitable[Sequence[Outcome]]],
    store_turns: Callable[[Transcript], Awaitable[Sequence[Outcome]]],
) -> dict[int, Outcome]:
    """The outcomes by line number, in input order. Each transcript goes to `store_turns` whole."""
    others: dict[int, ImportLine | InvalidInput] = {}
    outcomes: dict[int, Outcome] = {}
    sessions: dict[tuple[SessionKey, str], dict[int, tuple[Draft, Part]]] = defaultdict(dict)
    for number, line in lines.items():
        if not isinstance(line, ImportLine) or line.transcript is None:
            others[number] = line
            continue
        try:
            draft = _draft(call, line)
            check_text(draft.content, "content")
            name = session_name(line.transcript.session)
        except MnemeshError as error:
            outcomes[number] = error
        else:
            key = SessionKey(draft.agent_id, draft.project_id, draft.user_id, name)
            sessions[key, line.transcript.harness][number] = draft, line.transcript.part
    for (key, harness), turns in sessions.items():
        call.authority.check(call.credential)  # raises when it was revoked meanwhile
        drafts = await call.services.scrubbing.drafts([draft for draft, _ in turns.values()])
        parts = [part for _, part in turns.values()]
        try:
            done = await store_turns(Transcript(key, harness, drafts, parts))
        except Unavailable:
            raise
        except MnemeshError as error:
            done = [error] * len(turns)
        outcomes |= zip(turns, done, strict=True)
    outcomes |= await _in_batches(call, others, store)
    return {number: outcomes[number] for number in lines}


async def _in_batches(
    call: Call,
    lines: Mapping[int, ImportLine | InvalidInput],
    store: Callable[[list[Draft]], Awaitable[Sequence[Outcome]]],
) -> dict[int, Outcome]:
    """Pass the lines to `store` in batches; returns the outcomes by line number, in input order."""
    services = call.services
    numbers = list(lines)
    outcomes: dict[int, Outcome] = {}
    for first in range(0, len(numbers), BATCH_LINES):
        call.authority.check(call.credential)  # raises when it was revoked meanwhile
        batch: dict[int, ImportLine | MnemeshError] = {
            number: lines[number] for number in numbers[first : first + BATCH_LINES]
        }
        copies = {
            number: (_exported(line), None)
            for number, line in batch.items()
            if isinstance(line, ImportLine) and line.id is not None
        }
        # Checked before the agent lookup, which fails for erased agents. A credential bound to one
        # agent or project must not learn whether others exist or were erased.
        if copies and call.credential.bound is None:
            found = await services.db.read(find_copies, services.local, copies)
            batch |= {at: each for at, each in found.items() if isinstance(each, MnemeshError)}
        for number, line in batch.items():
            if isinstance(line, ImportLine) and line.from_user is not None:
                batch[number] = await _beside_own_sessions(call, line)
        done = await outcomes_of(call, list(batch.values()), partial(_draft, call), store)
        outcomes |= zip(batch, done, strict=True)
    return outcomes


async def _beside_own_sessions(call: Call, line: ImportLine) -> ImportLine | MnemeshError:
    """Another user's line, under a new session key if it would overwrite a session of `to_user`."""
    if line.session is None or line.sequence is None:
        return line
    try:
        draft = _draft(call, line)
    except MnemeshError as error:
        return error
    key = SessionKey(draft.agent_id, draft.project_id, draft.user_id, line.sequence)
    free = await call.services.db.read(free_key, key, line.session)
    if free == line.sequence:
        return line
    source_id = summary_source(free) if line.position is None else turn_source(free, line.position)
    return replace(line, sequence=free, source_id=source_id)


def is_refused(outcome: Outcome) -> bool:
    """Whether a line was refused because its memory, text, agent or project was deleted here."""
    return isinstance(outcome, ScopeErased | Tombstoned | ContentSuppressed)


def _exported(line: ImportLine) -> ExportedMemory:
    """The memory of an exported line. Names in exports before format 1 are ignored."""
    assert line.id is not None
    epochs = line.epochs or (1, 1)
    scopes = []
    for kind, text, epoch in (
        (ScopeKind.AGENT, line.agent_id, epochs[0]),
        (ScopeKind.PROJECT, line.project, epochs[1]),
    ):
        with suppress(InvalidInput):
            scopes.append((Scope(kind, parse_id(text or "", "id")), epoch))
    source = line.source_digest and SourceState(line.source_digest, line.source_visibility)
    return ExportedMemory(
        line.id,
        tuple(scopes),
        source or None,
        line.dated,
        line.superseded_by,
        line.superseded_at,
        line.user_id,
        line.version or 0,
        former_ids=tuple(line.former_ids or ()),
        corrects=tuple(line.corrects or ()),
        corrected_by=line.corrected_by if line.superseded_at and not line.superseded_by else None,
        restores=line.restore,
    )


def _draft(call: Call, line: ImportLine) -> Draft:
    """The memory to store, without the exported idempotency key, which belongs to a request."""
    if line.format not in (None, FORMAT):
        raise InvalidInput(
            f"format {line.format} is unknown; this node reads {FORMAT} and {RELATED_FORMAT}"
        )
    may_modify = Permission.MODIFY in call.credential.permissions
    if line.related is not None and line.related.changes_graph and not may_modify:
        raise AccessDenied(
            "the knowledge graph needs the permission 'modify', "
            f"which role '{call.credential.role}' lacks"
        )
    check_hints(line.hints or ())
    call = call.for_user(line.to_user)
    if line.from_user is not None and line.to_user is None:
        raise InvalidInput("from_user needs to_user")
    if line.to_user is not None and line.user_id not in (None, line.to_user, line.from_user):
        raise Conflict("the memory belongs to another user; name that user with `--from-user`")
    is_adopted = line.id is not None and line.user_id is None and call.user_id is not None
    if is_adopted and line.visibility is Visibility.GLOBAL:  # it was shared as a general memory
        line = replace(line, visibility=None)
    if line.id is not None and call.credential.bound is not None:
        named = call.viewer(line.agent_id)
        if line.project is not None:
            call.project(line.project, named)
    agent_id = line.to_agent or line.agent_id
    project = line.project
    if line.id is not None and line.adopt:
        own = call.agent(agent_id).project_id
        project = None if own is None else id_text(own)
    elif line.id is not None:
        _check_owner(call, line)
    project = line.to_project or project
    user_id = line.to_user or line.user_id
    general = line.general or line.id is not None  # an export says whose each memory is
    target = replace(line, agent_id=agent_id, project=project, user_id=user_id, general=general)
    if line.id is None:
        if line.superseded_by is not None and line.superseded_at is None:
            raise InvalidInput("superseded_by needs superseded_at")
        return make_draft(
            call,
            target,
            held_from=line.held_from,
            # The clock of the machine with the files may be ahead.
            worded_at=line.worded_at and min(line.worded_at, call.services.index.now()),
            keeps_past=line.keeps_past,
            superseded_at=line.superseded_at if is_past(line.source_id) else None,
            superseded_by=line.superseded_by,
            previous_source_ids=tuple(line.previous_source_ids or ()),
            file_tags=tuple(line.file_tags or ()),
            local_time=_local_time(line.local_time) if line.local_time else None,
            restores=line.restore,
            attached=imported_lines.attached(None, line.hints or (), scrub=False),
        )
    # An export is a copy of what was stored, and stays one.
    return replace(
        make_draft(call, target),
        held_from=line.held_from,
        idempotency_key=None,
        exported=_exported(line),
        scrub=bool(line.scrub),
        attached=imported_lines.attached(line.related, line.hints or (), scrub=bool(line.scrub)),
    )


def _check_owner(call: Call, line: ImportLine) -> None:
    """Raises Conflict unless the line's agent exists here and is the target of the import."""
    try:
        agent = call.agent(line.to_agent or line.agent_id)
    except NotFound:
        if line.to_agent is not None:
            raise
    else:
        names = (None, agent.name) if line.format is None else ()
        if line.agent_id in (*names, id_text(agent.id)):
            return
    raise Conflict("the memory belongs to another agent; use `import --as AGENT` to adopt it")
