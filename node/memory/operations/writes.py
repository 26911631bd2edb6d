"""Remember and modify memories."""

from __future__ import annotations

import re
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import timedelta
from functools import partial
from operator import ne
from typing import Annotated, Any, ClassVar, Final, NamedTuple, TypeAlias, TypeVar, cast

from msgspec import UNSET, structs
from pydantic import ConfigDict, Field, ValidationError, WrapValidator
from pydantic.json_schema import SkipJsonSchema

from mnemesh.client.chat import is_plain, plain_messages
from mnemesh.scrub import REDACTED, without_context
from node.access.refusals import AccessDenied
from node.access.tokens import Permission
from node.api.inputs import (
    NON_BLANK,
    Flag,
    General,
    Id,
    Importance,
    Input,
    Label,
    Lifetime,
    Metadata,
    Name,
    NonBlank,
    Position,
    Replaced,
    Tags,
    Timestamp,
    TypeLabel,
    User,
    Vector,
    Version,
    VisibilityField,
    described,
    mutually_exclusive,
)
from node.api.operation import Call, count_calls, operation
from node.api.problems import ErrorBody, failed_item
from node.api.results import Count, Omittable, Result
from node.api.route import Reply, Route
from node.knowledge.remember_facts import WithFacts, remember_facts
from node.memory import modify as modifying
from node.memory.modify import Changes, modify_matching
from node.memory.operations.results import (
    ChangedMemory,
    DuplicateMemory,
    FactOutcome,
    NewMemory,
    changed_memory,
    stored_memory,
)
from node.memory.reads import present_ids
from node.memory.writing import remember as remembering
from node.memory.writing.drafts import Draft
from node.memory.writing.queued_writes import check_not_erased, queued_note
from node.memory.writing.remember import (
    MAX_BATCH,
    Chunked,
    Conversation,
    Turn,
    remember_chunks,
    remember_conversation,
    remember_each,
)
from node.memory.writing.scrubbing import Said, place_of
from node.memory.writing.writer import RememberResult
from node.search.operations.recall import OwnFilters, resolve_own_filters
from node.validation import field_error, validation_message
from storage.conversations import TURN
from storage.errors import ContentTooLarge, InvalidInput, MnemeshError
from storage.model import AgentProfile, Memory, MemoryId, ProjectId, default_visibility, id_text
from storage.rows.memory import memories

T = TypeVar("T")
_ETAG: Final = re.compile(r'"([0-9a-f]{16})"')

MAX_FACTS: Final = 100
"""Maximum entities, claims (statements about an entity) or links (edges) sent with a text."""


@dataclass(slots=True, kw_only=True)
class MemoryInput(Input):
    """One memory to store."""

    RULES = mutually_exclusive("ttl_seconds", "expires_at")

    content: NonBlank
    agent_id: Name | None = None
    user_id: User = None
    general: General = False  # it has no user on purpose; needed once the agent serves users
    project: Name | None = None
    type: TypeLabel = "fact"
    tags: Tags = ()
    who: Label | None = None  # the speaker
    importance: Importance = 0.5
    pinned: bool = False  # a flag for filters; also prevents automatic superseding
    # `global`: other agents and peers may read it. The default is `private` with a user.
    visibility: Annotated[VisibilityField, described(enum=["global", "private"])] | None = None
    scope: Label | None = None  # free text; duplicates are detected within one scope
    source_type: Label | None = None
    source_id: Label | None = None
    metadata: Metadata | None = None
    sequence: Label | None = None  # the conversation or file that it is a part of
    position: Position | None = None
    idempotency_key: Label | None = None
    ttl_seconds: Lifetime = None
    expires_at: Timestamp = None
    created_at: Timestamp = None  # when it became true
    replaces: Replaced = ()  # memories of the agent that stop being true then
    vector: Vector | None = None
    # Remove credentials and `<private>` text. By default, only messages and turns are scrubbed.
    scrub: bool | None = None


PER_MESSAGE_FIELDS: Final = (
    "vector",
    "who",
    "source_type",
    "source_id",
    "idempotency_key",
    "facts",
    "hints",
)
"""Fields that cannot be given for a whole conversation."""


@dataclass(slots=True, kw_only=True)
class MessageInput(Input):
    """A chat message; tool calls, reasoning and media are left out.

    The forms of OpenAI, Anthropic and Gemini are read too, such as `content` as a list of parts.
    """

    __pydantic_config__ = ConfigDict(**Input.__pydantic_config__ | {"extra": "ignore"})

    role: Annotated[Label, Field(min_length=1)]
    content: str | None = None
    name: Label | None = None
    created_at: Timestamp = None


@dataclass(slots=True, kw_only=True)
class _MixedMessage(MessageInput):
    """A message with the texts of several speakers, such as a user and an attached document."""

    parts: Sequence[MessageInput]


def _read_message(given: object, validate: Callable[[object], MessageInput]) -> MessageInput:
    if is_plain(given) and given.get("name") is None and given.get("created_at") is None:
        return MessageInput(role=given["role"], content=given["content"])
    try:
        of_each_speaker = plain_messages(given)
    except ValueError as error:
        raise field_error(str(error)) from None
    parts = [validate(each) for each in of_each_speaker]
    return parts[0] if len(parts) == 1 else _MixedMessage(role=parts[0].role, parts=parts)


def turns_of(messages: Sequence[MessageInput]) -> list[Turn]:
    """A turn for each speaker in each message.

    Injected contexts are removed, since a forgotten fact would survive in them.
    """
    turns = []
    for message in messages:
        for part in message.parts if isinstance(message, _MixedMessage) else [message]:
            text = without_context(part.content or "")
            turns.append(Turn(part.name or part.role, part.role, text, part.created_at))
    return turns


Message: TypeAlias = Annotated[MessageInput, WrapValidator(_read_message)]
_WITH_TEXT: Final = {"required": ["content"], "properties": {"content": NON_BLANK}}
Payloads: TypeAlias = Annotated[list[dict[str, Any]], Field(max_length=MAX_FACTS)]


Hints: TypeAlias = Annotated[list[Annotated[NonBlank, Field(max_length=256)]], Field(max_length=8)]


# An ontology operation is one change of the knowledge graph; a proposed one waits for review.
@dataclass(slots=True, kw_only=True)
class FactsInput(Input):
    """The facts of a text, for the knowledge graph: payloads of ontology operations.

    They are proposed; with `apply`, which needs the permission `modify`, they are applied.
    """

    entities: Annotated[Payloads, described(description="Payloads of create_entity")] = field(
        default_factory=list
    )
    claims: Annotated[Payloads, described(description="Payloads of add_claim_value")] = field(
        default_factory=list
    )
    links: Annotated[Payloads, described(description="Payloads of create_link")] = field(
        default_factory=list
    )
    apply: Flag = False


@dataclass(slots=True, kw_only=True)
class RememberInput(MemoryInput):
    """One memory, or several: a text in `chunks`, or `messages`, in place of `content`."""

    RULES = MemoryInput.RULES | {
        "oneOf": [
            {"required": ["content"], "properties": dict.fromkeys(("chunks", "messages"), False)},
            {
                "required": ["chunks"],
                "properties": dict.fromkeys(
                    ("vector", "source_type", "source_id", "facts", "hints"), False
                ),
            },
            {
                "required": ["messages"],
                "properties": dict.fromkeys(PER_MESSAGE_FIELDS, False)
                | {"sequence": {"minLength": 1}},
                "dependentRequired": {"sequence": ["position"], "position": ["sequence"]},
            },
        ]
    }

    content: NonBlank = ""
    chunks: Annotated[list[NonBlank], described(minItems=1, maxItems=MAX_BATCH)] | None = None
    messages: (
        Annotated[
            list[Message],
            described(minItems=1, maxItems=MAX_BATCH, contains=_WITH_TEXT),
        ]
        | None
    ) = None
    facts: FactsInput | None = None
    hints: Hints | None = None  # questions that it answers; a recall with their words finds it
    # The time of a call that may have waited in a queue. A forget or an erasure since then wins.
    captured_at: Timestamp = None
    # When the run began that this text comes from. An erasure since then wins.
    unless_erased_since: Timestamp = None


def _item_or_error(value: object, validate: Callable[[object], object]) -> object:
    """An invalid item becomes its error, so that the others are stored."""
    if isinstance(value, InvalidInput):
        return value
    try:
        return validate(value if isinstance(value, dict) else {})
    except ValidationError as error:
        return InvalidInput(validation_message(error))


BatchItem: TypeAlias = Annotated[T, WrapValidator(_item_or_error)] | SkipJsonSchema[InvalidInput]
"""A memory to store, or the error of an invalid one."""


@dataclass(slots=True, kw_only=True)
class BatchInput(Input):
    """Memories to store; `user_id` is that of all, and the other fields are their defaults.

    With `brief`, the result has only the id of each memory, and what became of it.
    """

    memories: Annotated[list[BatchItem[MemoryInput]], described(minItems=1, maxItems=MAX_BATCH)]
    agent_id: Name | None = None
    user_id: User = None
    general: General = False  # it has no user on purpose; needed once the agent serves users
    project: Name | None = None
    brief: bool = False


@dataclass(slots=True, kw_only=True)
class ModifyInput(Input):
    """Changes of a memory, or of all of the agent's that match `filters`.

    Fields that are None keep their value. With `if_version`, only if that is still the memory's
    version.
    """

    RULES: ClassVar[Mapping[str, Any]] = {
        "anyOf": [
            {"required": [name]}
            for name in (
                "content",
                "type",
                "tags",
                "add_tags",
                "remove_tags",
                "importance",
                "pinned",
                "visibility",
                "metadata",
            )
        ],
        "allOf": [
            mutually_exclusive("tags", "add_tags"),
            mutually_exclusive("tags", "remove_tags"),
        ],
        "oneOf": [
            {"required": ["id"]},
            {"required": ["filters"], "properties": {"content": False, "if_version": False}},
        ],
    }

    id: Id | None = None
    filters: Annotated[OwnFilters, described(minProperties=1)] | None = None
    agent_id: Name | None = None
    user_id: User = None
    general: General = False  # it has no user on purpose; needed once the agent serves users
    if_version: Version | None = None
    content: NonBlank | None = None
    type: TypeLabel | None = None
    tags: Tags | None = None
    add_tags: Annotated[Tags, described(minItems=1)] = ()
    remove_tags: Annotated[Tags, described(minItems=1)] = ()
    importance: Importance | None = None
    pinned: bool | None = None
    visibility: VisibilityField | None = None
    metadata: Metadata | None = None
    # Remove credentials and `<private>` text from `content`. By default, only a turn is scrubbed.
    scrub: bool | None = None


class Modified(NamedTuple):
    """A changed memory, and whether something was removed from its new text."""

    memory: Memory
    is_scrubbed: bool


class StoredChunks(Result):
    """The memories of a text that was stored in chunks."""

    chunked: bool
    chunk_count: int
    group_id: str
    ids: list[str]
    deduped: bool
    scrubbed: Omittable[bool] = UNSET


class StoredMessages(Result):
    """The memories of a conversation, and the position of its next message.

    The node has removed credentials or private text from `scrubbed` of the messages.
    """

    sequence: str
    next_position: int
    ids: list[str]
    deduped: bool
    scrubbed: int


class BatchFault(Result):
    """Why a memory of a batch was not stored."""

    error: str
    code: str
    retryable: bool


class BriefOutcome(Result):
    """What became of a memory of a `brief` batch; it has either an `id` or a `fault`."""

    id: Omittable[str] = UNSET
    deduped: Omittable[bool] = UNSET
    merged: Omittable[list[str]] = UNSET
    scrubbed: Omittable[bool] = UNSET
    fault: Omittable[BatchFault] = UNSET


class StoredBatch(Result):
    """The result of each memory of a batch, and their counts."""

    results: list[NewMemory | DuplicateMemory | ErrorBody | BriefOutcome]
    stored: int
    deduped: int
    failed: int


Outcome: TypeAlias = RememberResult | MnemeshError
"""The stored memory of an item, or why it was not stored."""


Stored: TypeAlias = RememberResult | WithFacts | Chunked | Conversation


def _remembered(
    call: Call, given: RememberInput, done: Stored
) -> NewMemory | DuplicateMemory | StoredChunks | StoredMessages:
    if isinstance(done, RememberResult):
        return stored_memory(call.services, done)
    if isinstance(done, WithFacts):
        result = stored_memory(call.services, done.stored)
        result.operations = [
            FactOutcome(id_text(one.id), one.operation, one.status, dict(one.result or {}) or UNSET)
            for one in done.operations
        ]
        return result
    if isinstance(done, Conversation):
        ids = [id_text(turn.id) for turn in done.turns]
        return StoredMessages(done.sequence, done.next_position, ids, done.deduped, done.scrubbed)
    ids = [id_text(part.id) for part in done.parts]
    return StoredChunks(
        chunked=True,
        chunk_count=len(ids),
        group_id=done.group_id,
        ids=ids,
        deduped=done.deduped,
        scrubbed=done.scrubbed or UNSET,
    )


@operation(
    Permission.REMEMBER,
    Route("POST", "/api/memory/remember"),
    view=_remembered,
    rate="remember",
    counted=True,
    reach="within",
    idempotent=True,
    removes_nothing=True,
)
async def remember(call: Call, given: RememberInput) -> Stored:
    """Store a memory, a text in `chunks`, or `messages`; a duplicate raises its `seen_count`."""
    is_one_text = not (given.messages or given.chunks or given.facts or given.hints)
    if given.captured_at is not None and not is_one_text:
        raise InvalidInput("captured_at cannot be combined with messages, chunks, facts or hints")
    if given.messages is not None:
        return await _remember_messages(call, given, given.messages)
    draft = make_draft(call, given)
    if given.chunks is not None:
        return await _remember_chunks(call, given, draft, given.chunks)
    facts = given.facts or FactsInput()
    if facts.apply and Permission.MODIFY not in call.credential.permissions:
        raise AccessDenied(
            f"facts.apply needs the permission 'modify', which role '{call.credential.role}' lacks"
        )
    if facts.entities or facts.claims or facts.links or given.hints:
        return await _remember_facts(call, given, draft, facts)
    (draft,) = await call.services.scrubbing.drafts([draft])
    if given.captured_at is not None:
        draft = await queued_note(call.services.writing, draft, given.captured_at)
    result = await remembering.remember(call.services.writing, draft)
    count_deduped(call, [result])
    return _with_scrubbed(result, draft)


def _with_scrubbed[T](result: T, draft: Draft) -> T:
    """The result of a draft, which says if something was removed from it."""
    if draft.is_scrubbed and isinstance(result, RememberResult):
        return cast("T", structs.replace(result, scrubbed=True))
    return result


async def _remember_chunks(
    call: Call, given: RememberInput, draft: Draft, chunks: list[str]
) -> Chunked:
    if given.content:
        raise InvalidInput("content and chunks cannot be combined")
    if given.facts is not None:
        raise InvalidInput("facts and chunks cannot be combined")
    if given.hints is not None:
        raise InvalidInput("hints and chunks cannot be combined")
    texts = await call.services.scrubbing.fields(place_of(draft), chunks) if draft.scrub else chunks
    done = await remember_chunks(call.services.writing, draft, texts)
    call.services.metrics.memory.deduped_total.inc(done.duplicates)
    return structs.replace(done, scrubbed=texts != chunks)


async def _remember_facts(
    call: Call, given: RememberInput, draft: Draft, facts: FactsInput
) -> WithFacts:
    payloads = {"entities": facts.entities, "claims": facts.claims, "links": facts.links}
    hints = given.hints or []
    if draft.scrub:  # together, since a fact may repeat what is removed from its text
        sent = [draft.content, payloads, hints]
        content, payloads, hints = await call.services.scrubbing.fields(place_of(draft), sent)
        draft = replace(draft, content=content, is_scrubbed=[content, payloads, hints] != sent)
    agent = call.agent(given.agent_id)
    done = await remember_facts(
        call.services.writing, agent, draft, payloads, apply=facts.apply, hints=hints
    )
    count_deduped(call, [done.stored])
    return replace(done, stored=_with_scrubbed(done.stored, draft))


async def _remember_messages(
    call: Call, given: RememberInput, messages: Sequence[MessageInput]
) -> Conversation:
    if given.content or given.chunks is not None:
        raise InvalidInput("content, chunks and messages cannot be combined")
    for name in PER_MESSAGE_FIELDS:
        if getattr(given, name) is not None:
            raise InvalidInput(f"{name} and messages cannot be combined")
    draft = make_draft(call, given)
    sent = turns = turns_of(messages)
    if given.scrub is not False:
        said = [Said(turn.text, turn.role) for turn in sent]
        scrubbed = await call.services.scrubbing.messages(place_of(draft, draft.sequence), said)
        turns = [
            structs.replace(turn, text=each.text or (turn.text and REDACTED))
            for turn, each in zip(sent, scrubbed, strict=True)
        ]
    done = await remember_conversation(call.services.writing, draft, turns, sent)
    call.services.metrics.memory.deduped_total.inc(done.duplicates)
    return structs.replace(done, scrubbed=sum(map(ne, sent, turns)))


async def remember_group(
    call: Call, given: Sequence[MemoryInput], is_cancelled: Callable[[int], bool]
) -> list[RememberResult | Exception | None]:
    """`remember` for independent requests: the result or error of each.

    `is_cancelled` is called with each position when the commit begins; a cancelled request is not
    stored and its result is None. Each request counts as one call. Raises errors that concern
    all of them.
    """
    started = time.perf_counter()
    results: dict[int, RememberResult | Exception | None] = {}
    drafts: dict[int, Draft] = {}
    for position, each in enumerate(given):
        try:
            drafts[position] = make_draft(call, each)
        except MnemeshError as error:
            results[position] = error
    if drafts:
        positions = list(drafts)
        ready = await call.services.scrubbing.drafts(list(drafts.values()))
        done = await remember_each(
            call.services.writing, ready, lambda index: is_cancelled(positions[index])
        )
        results |= zip(positions, map(_with_scrubbed, done, ready), strict=True)
        await call.services.user_guard.save()
    found = [results[position] for position in range(len(given))]
    stored = [each for each in found if each is not None]
    errors = [each if isinstance(each, Exception) else None for each in stored]
    count_calls(call.services, call.operation.name, errors, time.perf_counter() - started)
    count_deduped(call, stored)
    return found


def _stored_batch(call: Call, given: BatchInput, outcomes: list[Outcome]) -> StoredBatch:
    stored = [each for each in outcomes if isinstance(each, RememberResult)]
    deduped = sum(each.deduped for each in stored)
    describe = _brief_outcome if given.brief else partial(_full_outcome, call)
    return StoredBatch(
        results=[*map(describe, outcomes)],
        stored=len(stored) - deduped,
        deduped=deduped,
        failed=len(outcomes) - len(stored),
    )


def _full_outcome(call: Call, outcome: Outcome) -> NewMemory | DuplicateMemory | ErrorBody:
    if not isinstance(outcome, RememberResult):
        return failed_item(outcome)
    result = stored_memory(call.services, outcome)
    result.status = 200
    return result


def _brief_outcome(outcome: Outcome) -> BriefOutcome:
    if not isinstance(outcome, RememberResult):
        return BriefOutcome(fault=BatchFault(str(outcome), outcome.code, outcome.retryable))
    return BriefOutcome(
        id=id_text(outcome.memory.id),
        deduped=outcome.deduped,
        merged=list(outcome.merged) or UNSET,
        scrubbed=outcome.scrubbed or UNSET,
    )


@operation(
    Permission.REMEMBER,
    Route("POST", "/api/memory/remember/batch"),
    view=_stored_batch,
    rate="remember",
    counted=True,
    reach="within",
    idempotent=True,
    removes_nothing=True,
)
async def remember_batch(call: Call, given: BatchInput) -> list[Outcome]:
    """Store up to 500 memories; each has its own result."""
    if not 1 <= len(given.memories) <= MAX_BATCH:
        raise InvalidInput(f"memories must have 1 to {MAX_BATCH} items")

    def draft(item: MemoryInput) -> Draft:
        agent_id = item.agent_id or given.agent_id
        project = item.project or given.project
        general = item.general or given.general
        if (agent_id, project, general) != (item.agent_id, item.project, item.general):
            item = replace(item, agent_id=agent_id, project=project, general=general)
        return make_draft(call, item)

    store = partial(remembering.remember_batch, call.services.writing)
    outcomes = await outcomes_of(call, given.memories, draft, store)
    count_deduped(call, outcomes)
    return outcomes


async def outcomes_of[T](
    call: Call,
    items: Sequence[T | MnemeshError],
    make: Callable[[T], Draft],
    store: Callable[[list[Draft]], Awaitable[Sequence[Outcome]]],
) -> list[Outcome]:
    """The outcomes of `store` for the drafts that `make` returns, in the order of the items.

    An item that is an error, or whose draft cannot be made, has that error as its outcome.
    """
    outcomes: dict[int, Outcome] = {}
    drafts: dict[int, Draft] = {}
    # An item of a user shows that the agent serves users, also to the items that precede it.
    for position, item in sorted(enumerate(items), key=lambda each: not _names_user(each[1])):
        if isinstance(item, MnemeshError):
            outcomes[position] = item
            continue
        try:
            drafts[position] = make(item)
        except MnemeshError as error:
            outcomes[position] = error
    if call.run_began_at is not None:  # an item may name a user of its own
        for owner in {each.owner for each in drafts.values()}:
            await check_not_erased(call.services.writing, owner, call.run_began_at)
    if drafts:
        positions = sorted(drafts)
        ready = await call.services.scrubbing.drafts([drafts[each] for each in positions])
        outcomes |= zip(positions, map(_with_scrubbed, await store(ready), ready), strict=True)
    return [outcomes[position] for position in range(len(items))]


def _names_user(item: object) -> bool:
    return isinstance(item, MemoryInput) and item.user_id is not None


def count_deduped(call: Call, results: Sequence[object]) -> None:
    """Count the results that are memories which existed before."""
    deduped = sum(isinstance(each, RememberResult) and each.deduped for each in results)
    if deduped:
        call.services.metrics.memory.deduped_total.inc(deduped)


def make_draft(call: Call, given: MemoryInput, **more: Any) -> Draft:
    """The unsaved memory for an input, with `more` fields.

    Raises InvalidInput, and as `Call.writer` does.
    """
    context = call.services.writing
    agent = call.for_user(given.user_id).writer(given.agent_id, general=given.general)
    if len(given.content) > context.settings.max_bytes:  # characters: fewer than bytes
        raise ContentTooLarge(f"content exceeds {context.settings.max_bytes} bytes")
    if given.ttl_seconds is not None and given.expires_at is not None:
        raise InvalidInput("ttl_seconds and expires_at cannot be combined")
    return Draft(
        content=given.content,
        agent_id=agent.id,
        project_id=_project_for(call, agent, given.project),
        confined=agent.confined,
        type=given.type,
        tags=given.tags,
        who=given.who,
        importance=given.importance,
        pinned=given.pinned,
        user_id=agent.user_id,
        visibility=given.visibility or default_visibility(agent.user_id),
        scope_label=given.scope,
        source_type=given.source_type,
        source_id=given.source_id,
        metadata=given.metadata or None,
        sequence=given.sequence,
        position=given.position,
        idempotency_key=given.idempotency_key,
        expires_at=given.expires_at,
        ttl=None if given.ttl_seconds is None else timedelta(seconds=given.ttl_seconds),
        created_at=given.created_at,
        replaces=given.replaces,
        vector=given.vector,
        actor=call.credential.actor,
        seen=call.seen,
        scrub=given.type == TURN if given.scrub is None else given.scrub,
        **more,
    )


def _project_for(call: Call, agent: AgentProfile, name: str | None) -> ProjectId | None:
    """The agent's project, in which it stores all memories. Raises for any other `name`."""
    if name is not None and call.project(name, agent) != agent.project_id:
        raise AccessDenied(
            f"agent '{agent.name}' can only write to its own project; change it with `mnemesh "
            f"agent add {agent.name} --project {name}`"
        )
    return agent.project_id


def _modified(call: Call, given: ModifyInput, done: Modified | int) -> Reply[ChangedMemory | Count]:
    if isinstance(done, int):
        return Reply(Count(done))
    former_id = given.id or done.memory.id
    return changed_memory(call, former_id, done.memory, is_scrubbed=done.is_scrubbed)


@operation(
    Permission.MODIFY,
    Route("POST", "/api/memory/modify"),
    view=_modified,
    rate="modify",
    counted=True,
    reach="within",
    idempotent=True,
    idempotent_without="if_version",  # a second attempt would conflict with the first
)
async def modify(call: Call, given: ModifyInput) -> Modified | int:
    """Change a memory, or all that match; returns the memory or the number changed."""
    given = _with_if_match(given, call.headers.get("if-match", "*").strip())
    if given.id is None and given.filters is None:
        raise InvalidInput("id is required")
    if given.id is not None and given.filters is not None:
        raise InvalidInput("id and filters cannot be combined")
    changes = Changes(
        content=given.content,
        type=given.type,
        tags=given.tags,
        add_tags=given.add_tags,
        remove_tags=given.remove_tags,
        importance=given.importance,
        pinned=given.pinned,
        visibility=given.visibility,
        metadata=given.metadata,
    )
    context = call.services.writing
    actor = call.credential.actor
    has_text = bool(given.content or given.metadata or given.tags or given.add_tags)
    agent = call.writer(given.agent_id, general=given.general or not has_text)
    if given.id is not None:
        (memory_id,) = await present_ids(context, agent, [given.id])
        content = await _new_text(call, agent, memory_id, given)
        changes = replace(changes, content=content)
        memory = await modifying.modify(
            context, agent, memory_id, changes, if_version=given.if_version, actor=actor
        )
        return Modified(memory, is_scrubbed=content != given.content)
    if given.if_version is not None:
        raise InvalidInput("if_version and filters cannot be combined")
    return await modify_matching(
        context,
        agent,
        await resolve_own_filters(call, agent, given.filters),
        changes,
        actor=actor,
        check=lambda: call.current(agent.id),
    )


async def _new_text(
    call: Call, agent: AgentProfile, memory_id: MemoryId, given: ModifyInput
) -> str | None:
    """The `content` of a change, scrubbed on request or if the memory is a turn."""
    if given.content is None or given.scrub is False:
        return given.content
    as_note: str = await call.services.scrubbing.fields(place_of(agent), given.content)
    if given.scrub or as_note == given.content:
        return as_note
    rows = await call.services.db.read_committed(memories.by_ids, [memory_id])
    turn = next((row for row in rows if TURN in (row.type, row.source_type, given.type)), None)
    if turn is None or not agent.owns(turn):
        return given.content
    said = [Said(given.content, turn.who)]
    (done,) = await call.services.scrubbing.messages(place_of(turn, turn.sequence), said)
    return done.text or REDACTED


def _with_if_match(given: ModifyInput, tag: str) -> ModifyInput:
    """The input with the version of an `If-Match` header. Raises InvalidInput."""
    if tag == "*":
        return given
    match = _ETAG.fullmatch(tag)
    if match is None:
        raise InvalidInput("If-Match is not the ETag of a memory")
    if given.if_version is not None:
        raise InvalidInput("If-Match and if_version cannot be combined")
    return replace(given, if_version=int(match[1], 16))
