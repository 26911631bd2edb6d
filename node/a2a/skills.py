"""The Agent2Agent (A2A) skills: each runs an operation and returns the same JSON as the HTTP API.

Runs in trio. A task stores the memory ids of its answer, so a later read returns the current state
of those memories.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Any, Final

import msgspec

from erasure.erasure_context import State, reached
from erasure.requests import ErasureStatus
from node.a2a.operations.tasks import TaskInput, check_control, get_task, keep_task
from node.access.authority import Authority, Credential
from node.api import problems
from node.api.inputs import Input, parse
from node.api.operation import Call, Operation
from node.api.results import JsonObject, as_json
from node.memory.delivery.feed import Feed
from node.memory.operations.deletion import forget
from node.memory.operations.reads import GetManyInput, get_many
from node.memory.operations.watch import watch
from node.memory.operations.writes import remember
from node.memory.reads import MAX_PAGE
from node.privacy.operations.erasures import ErasureId, erase, get_erasure
from node.privacy.operations.results import erasure_info
from node.search.operations.recall import recall, session_agent
from node.services import Services
from storage.errors import InvalidInput, NotFound
from storage.model import id_text, parse_id
from storage.rows.maintenance.a2a_tasks import OPEN, StoredTask

ERASURE: Final = "er_"
"""Prefix of erasure ids. An erasure task uses the erasure's id and has no task row, since the
erasure would delete it."""


class Sender(msgspec.Struct, frozen=True):
    """The sender of a request, and the request's `size` in bytes."""

    services: Services
    authority: Authority
    credential: Credential
    size: int
    request_id: str
    user_id: str | None = None
    """The end user of the request, from its header or its message."""

    def call(self, operation: Operation[Any, Any]) -> Call:
        """Authorize a call. Raises Unauthenticated, AccessDenied, TooManyRequests, Unavailable."""
        self.authority.check(self.credential)  # a stream can outlive its token
        call = Call(self.services, self.authority, self.credential, operation)
        call.admit(size=self.size)
        return call.for_user(self.user_id)


@dataclass(frozen=True, slots=True)
class ShownTask:
    """A task as returned to its agent; `answer` and `note` are JSON values."""

    id: str
    context: str
    state: str
    created_at: datetime | None = None
    changed_at: datetime | None = None
    answer: Mapping[str, Any] | None = None
    note: Mapping[str, Any] | None = None
    """The reason for a rejection, or the progress."""

    @property
    def is_open(self) -> bool:
        """Whether the task is still running."""
        return self.state == OPEN


Start = Callable[[Sender, Mapping[str, Any], str], Awaitable[ShownTask]]
"""Runs a skill for one message in an A2A context."""


class Skill(msgspec.Struct, frozen=True):
    """A skill; a message has the fields of the operation's HTTP route."""

    operation: Operation[Any, Any]
    about: str
    example: str
    start: Start


async def start(sender: Sender, name: object, given: Mapping[str, Any], context: str) -> ShownTask:
    """Run the skill that a message requests. Rejected tasks are not stored."""
    try:
        skill = SKILLS.get(name) if isinstance(name, str) else None
        if skill is None:
            raise InvalidInput(f"skill must be one of {', '.join(SKILLS)}")
        return await skill.start(sender, given, context)
    except Exception as error:  # noqa: BLE001 - becomes the answer, logged when unexpected
        problems.count_refusal(sender.services, error)
        problem = problems.problem(error, sender.request_id)
        state = "failed" if problem.status >= 500 else "rejected"
        task_id = id_text(sender.services.local.new_id())
        return ShownTask(task_id, context, state, note=problem.body)


def named(task_id: str) -> TaskInput:
    """The operation input for a task id. Raises NotFound for a malformed id."""
    try:
        return parse(TaskInput, {"id": task_id})
    except InvalidInput:
        raise NotFound("task not found") from None


async def read(sender: Sender, task_id: str) -> ShownTask:
    """A task, with its answer rebuilt from the current rows. Raises NotFound."""
    given = named(task_id)
    if task_id.startswith(ERASURE):
        return _of_erasure(sender, await sender.call(get_erasure).run(ErasureId(id=task_id)))
    return await read_again(sender, await sender.call(get_task).run(given))


async def read_to_follow(sender: Sender, task_id: str) -> ShownTask:
    """A task that the sender may subscribe to. Raises NotFound, AccessDenied."""
    if not task_id.startswith(ERASURE):
        call = sender.call(get_task)
        check_control(call, await call.run(named(task_id)))
    return await read(sender, task_id)


async def read_again(sender: Sender, task: StoredTask) -> ShownTask:
    """A stored task, with its answer rebuilt from the current rows."""
    kept = task.payload
    if "memories" not in kept:
        return task_view(task, kept.get("answer"))
    memories: list[Any] = []
    gone: list[str] = []
    ids: Sequence[str] = kept["memories"]
    for first in range(0, len(ids), MAX_PAGE):
        wanted = [parse_id(each, "id") for each in ids[first : first + MAX_PAGE]]
        given = GetManyInput(ids=wanted, agent_id=id_text(task.agent_id))
        view = await _answer(sender.call(get_many), given)
        memories += view["memories"]
        gone += view["missing"]
    answer = {"memories": memories, "gone": gone}
    if "elsewhere" in kept:
        answer["elsewhere"] = kept["elsewhere"]
    return task_view(task, answer)


def task_view(task: StoredTask, answer: Mapping[str, Any] | None = None) -> ShownTask:
    """A stored task with the given answer, if any; nothing is read."""
    kept = task.payload
    note = {name: kept[name] for name in ("after", "missed") if name in kept} or None  # of a watch
    return ShownTask(
        task.task_id,
        kept["context"],
        task.state,
        created_at=task.created_at,
        changed_at=task.updated_at,
        answer=answer,
        note=note,
    )


# --- skills ---------------------------------------------------------------------------------------


def _answering(
    operation: Operation[Any, Any], keep: Callable[[Mapping[str, Any]], dict[str, Any]]
) -> Start:
    """The `Start` of a skill that completes at once; `keep` selects the part to store."""

    async def run(sender: Sender, given: Mapping[str, Any], context: str) -> ShownTask:
        call = sender.call(operation)
        parsed = parse(operation.input_type, given)
        if getattr(parsed, "all_users", False):
            raise InvalidInput("all_users is not available over A2A: a task belongs to one user")
        call = call.for_user(parsed.user_id)
        # The `session_key` field of a recall may name the agent: `agent:NAME:...`.
        named = parsed.agent_id or session_agent(getattr(parsed, "session_key", None))
        agent = call.agent(named)  # raises for an erased agent, instead of an empty result
        answer = await _answer(call, parsed)
        task = await keep_task(call, agent, "completed", keep(answer) | {"context": context})
        return task_view(task, answer)

    return run


async def _answer(call: Call, given: Input) -> JsonObject:
    result = (await call.reply(given)).body
    assert result is not None  # no skill streams its result
    return as_json(result)


async def _remember(sender: Sender, given: Mapping[str, Any], context: str) -> ShownTask:
    """The sender is another agent, so no person has chosen the text."""
    return await _answering(remember, _stored)(sender, {**given, "scrub": True}, context)


def _stored(answer: Mapping[str, Any]) -> dict[str, Any]:
    return {"memories": answer["ids"] if "ids" in answer else [answer["id"]]}


def _found(answer: Mapping[str, Any]) -> dict[str, Any]:
    """The hit ids to store; remote hits are listed apart, since they cannot be read again here."""
    hits = answer["results"]
    kept = {"memories": [each["id"] for each in hits if each["tier"] != "mesh"]}
    elsewhere = [each["id"] for each in hits if each["tier"] == "mesh"]
    return kept | ({"elsewhere": elsewhere} if elsewhere else {})


def _deleted(answer: Mapping[str, Any]) -> dict[str, Any]:
    """The part of a forget answer to store: all of it, or only the ids that its query found."""
    if "candidates" in answer:
        return {"memories": [each["id"] for each in answer["candidates"]]}
    return {"answer": answer}


async def _erase(sender: Sender, given: Mapping[str, Any], context: str) -> ShownTask:
    call = sender.call(erase)
    return _of_erasure(sender, await call.run(parse(erase.input_type, given)), context)


def _of_erasure(sender: Sender, erasure: ErasureStatus, context: str = "") -> ShownTask:
    """The task of an erasure, completed once it is certified; a dry run completes at once."""
    body = as_json(erasure_info(erasure, sender.services))
    erasure_id = erasure.erasure_id
    if erasure_id is None:
        task_id = id_text(sender.services.local.new_id())
        return ShownTask(task_id, context, "completed", answer=body)
    task = ShownTask(erasure_id, context or erasure_id, OPEN, note={"state": erasure.state})
    if not reached(erasure.state, State.CERTIFIED):
        return task
    return replace(task, state="completed", answer=body)


async def _watch(sender: Sender, given: Mapping[str, Any], context: str) -> ShownTask:
    call = sender.call(watch)
    if isinstance(filters := given.get("filters"), Mapping):  # as in a recall
        given = {**filters, **{name: each for name, each in given.items() if name != "filters"}}
    parsed = parse(watch.input_type, given)
    call = call.for_user(parsed.user_id)
    agent = call.agent(parsed.agent_id)
    feed: Feed = await call.run(parsed)
    kept = {"context": context, "after": feed.after}
    kept |= {} if parsed.include_general else {"include_general": False}
    kept |= {"missed": feed.missed} if feed.missed else {}
    not_terms = ("agent_id", "user_id", "include_general", "after")
    if terms := {name: each for name, each in given.items() if name not in not_terms}:
        kept["wish"] = terms  # stored tasks have this key
    return task_view(await keep_task(call, agent, OPEN, kept))


SKILLS: Final[Mapping[str, Skill]] = {
    "remember": Skill(
        remember,
        "Store a memory. Duplicates are not stored twice. replaces: ids of memories it supersedes.",
        '{"skill": "remember", "content": "The deploy is on Friday", "tags": ["deploy"]}',
        _remember,
    ),
    "recall": Skill(
        recall,
        "Search memories by meaning and keyword; reach mesh includes other nodes. as_of: what was "
        "true at that time. now: reference time and zone for words like 'yesterday'.",
        '{"skill": "recall", "query": "when do we deploy?", "reach": "mesh"}',
        _answering(recall, _found),
    ),
    "forget": Skill(
        forget,
        "Permanently delete memories on every node.",
        '{"skill": "forget", "ids": ["..."], "reason": "it was wrong"}',
        _answering(forget, _deleted),
    ),
    "erase": Skill(
        erase,
        "Erase an agent or a project on every node. The task ends with a signed certificate.",
        '{"skill": "erase", "scope": {"kind": "agent", "id": "ann"}}',
        _erase,
    ),
    "watch": Skill(
        watch,
        "Receive other agents' new memories as they arrive, until you cancel the task. about, "
        "filters or everything replace the agent's interests. removals: also get edits, and a "
        "notice when a memory is gone.",
        '{"skill": "watch", "about": "suppliers and prices"}',
        _watch,
    ),
}
