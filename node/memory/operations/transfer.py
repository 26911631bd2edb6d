"""Operations over many memories: export and import."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Annotated, Final, Literal, TypeAlias

from msgspec import UNSET, UnsetType, structs
from pydantic import BeforeValidator, Field

from node.access.tokens import Permission
from node.api.inputs import (
    WHOLE,
    AllUsers,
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
from node.api.results import Omittable, Result, Time, encode
from node.api.route import MAX_IMPORT, NDJSON, Reply, Route
from node.embed.choose import tokens_read
from node.knowledge.remember_facts import check_hints, restore_hints
from node.memory import reads
from node.memory.forget import forget
from node.memory.imports.decisions import ImportPlan, plan_import
from node.memory.imports.earlier_imports import Earlier
from node.memory.imports.exported_memory import ExportedMemory, find_copies
from node.memory.modify import rename_sources
from node.memory.operations.results import RowFields, memory_info, stored_fields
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
from node.memory.writing.remember import check_drafts, remember_batch, turn_source
from node.memory.writing.writer import RememberResult
from node.services import Services
from node.sessions import transcript_import
from node.sessions.operations.exported import (
    ExportedSession,
    ImportedSession,
    free_key,
    restore,
    sessions_of,
)
from node.sessions.store import session_name, summary_source
from node.sessions.transcript_import import Part, Transcript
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
    AgentProfile,
    Memory,
    MemoryId,
    Scope,
    ScopeKind,
    Visibility,
    id_text,
    may_own,
    parse_id,
    version_text,
)
from storage.rows.knowledge import hints
from storage.rows.maintenance.cohorts import Labels
from storage.rows.memory import former_ids, revisions
from storage.rows.memory.new_memories import SourceState, source_states
from storage.rows.memory.sessions import SessionKey
from storage.user_scope import scopes_of_user
from storage.users import is_user_record

MAX_LINES: Final = 10_000
BATCH_LINES: Final = 200
"""Memories per commit."""
Epoch: TypeAlias = Annotated[int, Field(ge=0, lt=1 << 31), WHOLE]
"""The generation of an agent or project; an erasure ends it."""
SourceDigest: TypeAlias = Annotated[
    bytes, converted(Annotated[str, Field(pattern="^([0-9a-f]{16}){1,32}$")], bytes.fromhex)
]
"""Hash of the content last imported from the memory's external source, as `export` writes it."""
Amount: TypeAlias = Annotated[int, Field(ge=0, lt=1 << 63), WHOLE]
Ids: TypeAlias = Annotated[list[Id], Field(max_length=10_000)]

FORMAT: Final = 1
"""The version of exported lines."""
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
OF_USERS: Final = frozenset({"version", "former_ids", "corrects", "corrected_by"})
"""Fields that an import reads only if the memory has a user."""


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
class ImportLine(MemoryInput):
    """A memory to store, or a line of an export, which has an `id`.

    It belongs to `agent_id` and `project`, unless `to_agent` and `to_project` name others. An
    exported memory whose agent is not `to_agent` is refused without `adopt`; an adopted one
    belongs to the project of its new agent. With `to_user`, a line without a `user_id` belongs to
    that user, and so does a line of `from_user`. A line of any other user is refused.
    """

    format: int | None = None
    id: Id | None = None
    epochs: Annotated[list[Epoch], Field(min_length=2, max_length=2)] | None = None
    source_digest: SourceDigest | None = None
    source_visibility: VisibilityField = Visibility.GLOBAL  # at the last import from its source
    dated: bool = False  # its `created_at` was given when it was first stored
    superseded_by: Id | None = None
    superseded_at: Timestamp = None
    # The next four are read only for a memory with a user.
    version: Version | None = None
    former_ids: Ids | None = None
    corrects: Ids | None = None
    corrected_by: Id | None = None
    session: ImportedSession | None = None
    hints: Hints | None = None
    to_agent: Name | None = None
    to_project: Name | None = None
    to_user: User = None
    from_user: User = None
    adopt: bool = False
    # A memory with one of these source ids is updated, whatever its speaker, scope and visibility.
    previous_source_ids: Annotated[list[Label], Field(max_length=8)] | None = None
    # The next two apply to a line with `previous_source_ids`, which comes from a file.
    file_tags: list[Label] | None = None  # the first of `tags`; removed when the file drops them
    restore: bool = False  # store it although its text was forgotten
    transcript: TranscriptPlace | None = None


def _without_read_only(value: object) -> object:
    if not isinstance(value, dict):
        return value
    line = {name: each for name, each in value.items() if name not in READ_ONLY}
    if value.get("user_id") is None:
        line = {name: each for name, each in line.items() if name not in OF_USERS}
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
class ExportInput(Input):
    """The agent whose memories are exported."""

    agent_id: Name | None = None
    user_id: User = None
    all_users: AllUsers | None = None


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


class ExportLine(RowFields):
    """An exported memory. `agent_id` and `project` are ids, since names can be reused."""

    tags: list[str]
    format: int
    epochs: list[int | None]  # of the agent and the project
    superseded_at: Omittable[Time] = UNSET
    dated: Omittable[bool] = UNSET
    source_digest: Omittable[str] = UNSET
    source_visibility: Omittable[str] = UNSET
    session: Omittable[ExportedSession] = UNSET
    hints: Omittable[list[str]] = UNSET
    former_ids: Omittable[list[str]] = UNSET  # of a user's memory, before earlier imports
    corrects: Omittable[list[str]] = UNSET  # the memories that a user's memory replaces
    corrected_by: Omittable[str] = UNSET  # the colleague's memory that hides a user's memory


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
    """A line that was not stored."""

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
    Permission.RECALL,
    Route("GET", "/api/memory/export", answers=(NDJSON,)),
    rate="recall",
    reach="within",
)
async def export_memories(call: Call, given: ExportInput) -> Reply[ExportLine]:
    """Export the memories of an agent, or those of one user.

    An export is meant to be complete, so `all_users` is on by default for a credential that has
    this permission. For any other it has the general memories.
    """
    may_see_all = Permission.ALL_USERS in call.credential.permissions
    if given.all_users is None and call.user_id is None and may_see_all:
        call = call.for_user(None, all_users=True)
    agent = call.agent(given.agent_id)
    own = agent if agent.user_id is None else agent.for_user(agent.user_id)
    return Reply(stream=_export_lines(call, own), media_type=NDJSON)


async def _export_lines(call: Call, agent: AgentProfile) -> AsyncGenerator[bytes]:
    call.set_database_caller()  # another task streams the response
    async for rows in reads.export(call.services.index, agent):
        call.current(agent.id)  # raises when the credential was revoked meanwhile
        yield await encode_export(call.services, rows)


async def encode_export(services: Services, rows: Sequence[Memory]) -> bytes:
    """The lines of an export for these memories."""
    ids = [row.id for row in rows if row.source_id is not None]
    sources = await services.db.read(source_states, ids) if ids else {}
    known = await services.db.read(sessions_of, rows) if ids else {}
    questions = await services.db.read(hints.of_memories, [row.id for row in rows])
    of_users = [row.id for row in rows if row.user_id is not None]
    former = await services.db.read(former_ids.of_memories, of_users) if of_users else {}
    lines = [_export_line(services, row, sources.get(row.id)) for row in rows]
    for row, line in zip(rows, lines, strict=True):
        line.session, line.hints = known.get(row.id, UNSET), questions.get(row.id, UNSET)
        line.former_ids = [*map(id_text, former.get(row.id, ()))] or UNSET
    return b"".join(encode(line) + b"\n" for line in lines)


def _export_line(services: Services, row: Memory, source: SourceState | None) -> ExportLine:
    # A correction may still be removed, but an import keeps a `superseded_by` for good.
    corrected_by = _corrected_by(row)
    if corrected_by is not None:
        since = None if row.user_id is None else row.superseded_at
        row = replace(row, superseded_by=None, superseded_at=since)
    info = memory_info(services, row)
    line = ExportLine(
        **stored_fields(info), format=FORMAT, epochs=[row.agent_epoch, row.project_epoch]
    )
    line.agent, line.agent_id = info.agent or info.agent_id, id_text(row.agent_id)
    line.project = None if row.project_id is None else id_text(row.project_id)
    line.superseded_at, line.dated = info.superseded_at or UNSET, row.dated or UNSET
    if source is not None:
        line.source_digest, line.source_visibility = source.digest.hex(), source.visibility.value
    if row.user_id is not None:
        line.corrects = [*map(id_text, row.corrects)] or UNSET
        line.corrected_by = UNSET if corrected_by is None else id_text(corrected_by)
    return line


def _corrected_by(row: Memory) -> MemoryId | None:
    """Its successor if that is a colleague's, also if the mark is for a former id."""
    successor = row.superseded_by
    if successor is None or row.corrected:
        return successor
    return None if row.user_id is None or may_own(row.agent_id, successor) else successor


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
    outcomes = await _by_kind(call, given.lines, partial(_store, call), store_turns)
    count_deduped(call, list(outcomes.values()))
    accepted = [
        (done, line)
        for number, line in given.lines.items()
        if isinstance(done := outcomes[number], RememberResult) and isinstance(line, ImportLine)
    ]
    in_sessions = [(done, line.session) for done, line in accepted if line.session]
    await restore(call.services.sessions, in_sessions)
    for done, line in accepted:
        if line.hints and not done.deduped:
            await restore_hints(call.services.writing, done.memory, line.hints)
    report = _report(call, outcomes)
    metrics = call.services.metrics.gossip
    # Counts deleted data that was kept from coming back; G9 is the label for imports.
    metrics.resurrection_blocked_total.labels(guard="G9").inc(report.refused)
    return report


async def _store(call: Call, drafts: list[Draft]) -> list[Outcome]:
    context = call.services.writing
    plan = await _plan(call, drafts)
    await rename_sources(context, [one for one in plan.earlier.values() if not one.changes_user])
    outcomes = await plan.outcomes(partial(remember_batch, context))
    if any(each.exported for each in drafts):
        await replacement.adopt(context)
    for at, each in plan.earlier.items():
        if each.changes_user and isinstance(outcomes[at], RememberResult):
            await _finish_move(call, each)
    return outcomes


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
    return await plan.outcomes(partial(check_drafts, call.services.writing, usages=usages))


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


def _report(call: Call, outcomes: Mapping[int, Outcome]) -> ImportReport:
    policy = call.services.workers.retention.rules.policy()
    report = ImportReport(len(outcomes), stored=0, deduped=0, refused=0, failed=0, results=[])
    for number, each in sorted(outcomes.items()):
        if isinstance(each, RememberResult):
            report.deduped += each.deduped
            report.stored += not each.deduped
            stored = id_text(each.memory.id), version_text(each.memory.hlc), each.deduped
            merged = [*each.merged] or UNSET
            past_ttl = _past_ttl(call, policy, each.memory)
            scrubbed = each.scrubbed or UNSET
            report.results.append(ImportedLine(number, 200, *stored, merged, past_ttl, scrubbed))
        else:
            report.refused += is_refused(each)
            report.failed += not is_refused(each)
            report.results.append(FailedLine(**structs.asdict(failed_item(each)), line=number))
    return report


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
    outcomes = await _by_kind(call, dict(enumerate(given.lines)), store, check_turns)
    usage = [
        QuotaUsage(scope.kind.value, id_text(scope.id), count, size)
        for scope, (count, size) in usages.amounts().items()
    ]
    limit = tokens_read(call.services.index.embedder)
    policy = call.services.workers.retention.rules.policy()
    results = [_checked_line(call, policy, each) for each in outcomes.values()]
    return CheckedImport(results, usage, limit or UNSET)


def _checked_line(call: Call, policy: Policy, outcome: Outcome) -> CheckedLine | ErrorBody:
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
    )


def _draft(call: Call, line: ImportLine) -> Draft:
    """The memory to store, without the exported idempotency key, which belongs to a request."""
    if line.format not in (None, FORMAT):
        raise InvalidInput(f"format {line.format} is unknown; this node reads {FORMAT}")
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
    draft = make_draft(call, target)
    if line.id is None:
        return replace(
            draft,
            previous_source_ids=tuple(line.previous_source_ids or ()),
            file_tags=tuple(line.file_tags or ()),
            restores=line.restore,
        )
    # An export is a copy of what was stored, and stays one.
    return replace(draft, idempotency_key=None, exported=_exported(line), scrub=bool(line.scrub))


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
