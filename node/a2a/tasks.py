"""The request handler for the Agent2Agent (A2A) SDK; tasks are stored in the node's database.

Runs on the asyncio loop. The SDK parses requests and encodes responses. Its task store is not used,
because it keeps messages in memory and loses them on restart.
"""

from __future__ import annotations

import asyncio
import re
import sys
import uuid
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping
from typing import Any, Final
from weakref import WeakSet

import msgspec
from a2a.helpers.proto_helpers import (
    get_data_parts,
    get_message_text,
    new_artifact,
    new_data_artifact,
    new_data_part,
    new_text_part,
)
from a2a.server.context import ServerCallContext
from a2a.server.request_handlers.request_handler import RequestHandler
from a2a.types import a2a_pb2 as types
from a2a.utils.errors import (
    A2AError,
    ContentTypeNotSupportedError,
    InternalError,
    InvalidParamsError,
    InvalidRequestError,
    PushNotificationNotSupportedError,
    TaskNotCancelableError,
    TaskNotFoundError,
    UnsupportedOperationError,
)
from a2a.utils.proto_utils import Event, validate_proto_required_fields
from a2a.utils.task import validate_history_length, validate_page_size

from node.a2a import skills
from node.a2a.operations.tasks import TaskListInput, cancel_task, list_tasks, write_task_cursor
from node.a2a.skills import Sender, ShownTask
from node.a2a.task_feed import TaskFeed, subscribe
from node.api import problems
from node.api.inputs import parse
from node.services import Services
from storage.errors import Conflict, NotFound
from storage.model import iso_time

CONTEXT: Final = re.compile(r"[!-~]{1,128}")
"""Valid context ids. Clients may choose them, so free text is not allowed."""
POLL_S: Final = 0.5
"""Seconds between polls of an erasure that a client subscribes to."""
PAGE_BYTES: Final = 4 << 20
"""Bytes of tasks after which a page of a list ends."""
STATES: Final[Mapping[str, types.TaskState]] = {
    "working": types.TASK_STATE_WORKING,
    "completed": types.TASK_STATE_COMPLETED,
    "failed": types.TASK_STATE_FAILED,
    "canceled": types.TASK_STATE_CANCELED,
    "rejected": types.TASK_STATE_REJECTED,
}
"""Maps the states in the table `a2a_tasks` to A2A task states."""


class NodeTasks(RequestHandler):
    """Handles JSON-RPC and REST requests; their call context must contain the Sender."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._followed: WeakSet[TaskFeed] = WeakSet()
        """Modified only in the trio thread."""

    async def on_message_send(
        self, params: types.SendMessageRequest, context: ServerCallContext
    ) -> types.Task:
        """Run a skill and return its task; only erasures and subscriptions are left unfinished."""
        return task_of(await self._start(params, context))

    async def on_message_send_stream(
        self, params: types.SendMessageRequest, context: ServerCallContext
    ) -> AsyncGenerator[Event]:
        """Yield the task, then its events until it ends."""
        task = await self._start(params, context)
        yield task_of(task)
        async for event in self._follow(task, context):
            yield event

    async def on_subscribe_to_task(
        self, params: types.SubscribeToTaskRequest, context: ServerCallContext
    ) -> AsyncGenerator[Event]:
        """Yield the task, then its events from now on."""
        validate_proto_required_fields(params)
        task = await self._run(context, skills.read_to_follow, params.id)
        if not task.is_open:
            raise UnsupportedOperationError("the task has ended")
        yield task_of(task)
        async for event in self._follow(task, context):
            yield event

    async def on_get_task(
        self, params: types.GetTaskRequest, context: ServerCallContext
    ) -> types.Task:
        """The task, with its answer rebuilt from the current rows."""
        validate_proto_required_fields(params)
        validate_history_length(params)
        return task_of(await self._run(context, skills.read, params.id))

    async def on_list_tasks(
        self, params: types.ListTasksRequest, context: ServerCallContext
    ) -> types.ListTasksResponse:
        """A page of the tasks of an agent."""
        validate_history_length(params)
        if params.HasField("page_size"):
            validate_page_size(params.page_size)
        return await self._run(context, _page, params, context.tenant)

    async def on_cancel_task(
        self, params: types.CancelTaskRequest, context: ServerCallContext
    ) -> types.Task:
        """Cancel a subscription and return its task; other tasks cannot be cancelled."""
        validate_proto_required_fields(params)
        return task_of(await self._run(context, self._cancel, params.id))

    async def on_create_task_push_notification_config(
        self, params: types.TaskPushNotificationConfig, context: ServerCallContext
    ) -> types.TaskPushNotificationConfig:
        """Refused: the node sends nothing to addresses that a client names."""
        raise PushNotificationNotSupportedError

    async def on_get_task_push_notification_config(
        self, params: types.GetTaskPushNotificationConfigRequest, context: ServerCallContext
    ) -> types.TaskPushNotificationConfig:
        """Refused."""
        raise PushNotificationNotSupportedError

    async def on_list_task_push_notification_configs(
        self, params: types.ListTaskPushNotificationConfigsRequest, context: ServerCallContext
    ) -> types.ListTaskPushNotificationConfigsResponse:
        """Refused."""
        raise PushNotificationNotSupportedError

    async def on_delete_task_push_notification_config(
        self, params: types.DeleteTaskPushNotificationConfigRequest, context: ServerCallContext
    ) -> None:
        """Refused."""
        raise PushNotificationNotSupportedError

    async def on_get_extended_agent_card(
        self, params: types.GetExtendedAgentCardRequest, context: ServerCallContext
    ) -> types.AgentCard:
        """Refused: all callers get the same card."""
        raise UnsupportedOperationError

    async def _start(
        self, params: types.SendMessageRequest, context: ServerCallContext
    ) -> ShownTask:
        _check_required(params)
        validate_history_length(params.configuration)
        message = params.message
        if params.configuration.HasField("task_push_notification_config"):
            raise PushNotificationNotSupportedError
        if message.task_id:
            await self._run(context, skills.read, message.task_id)
            raise UnsupportedOperationError("a task does not accept further messages")
        if message.context_id and not CONTEXT.fullmatch(message.context_id):
            raise InvalidParamsError("contextId must have 1 to 128 characters and no whitespace")
        name, given = asked(message)
        if context.tenant:
            given.setdefault("agent_id", context.tenant)
        context_id = message.context_id or str(uuid.uuid4())
        task = await self._run(context, skills.start, name, given, context_id)
        if task.is_open and name == "watch" and given.get("user_id") is not None:
            # The stream will read this task, and only a call for the task's user may do that.
            sender = context.state["sender"]
            context.state["sender"] = msgspec.structs.replace(sender, user_id=given["user_id"])
        return task

    async def _follow(self, task: ShownTask, context: ServerCallContext) -> AsyncIterator[Event]:
        """Yield the events of an unfinished task."""
        if task.is_open and task.id.startswith(skills.ERASURE):
            events = self._follow_erasure(task, context)
        elif task.is_open:
            events = self._follow_subscription(task, context)
        else:
            return
        async for event in events:
            yield event

    async def _follow_erasure(
        self, task: ShownTask, context: ServerCallContext
    ) -> AsyncIterator[Event]:
        """Yield each state of the erasure, then its certificate."""
        while task.is_open:
            await asyncio.sleep(POLL_S)
            former = task
            task = await self._run(context, skills.read, task.id)
            if task.answer is not None:
                yield types.TaskArtifactUpdateEvent(
                    task_id=task.id,
                    context_id=task.context,
                    artifact=answer_of(task.answer),
                    last_chunk=True,
                )
            if task.note != former.note:  # `note`: the progress, or the reason for a rejection
                yield change_of(task)

    async def _follow_subscription(
        self, task: ShownTask, context: ServerCallContext
    ) -> AsyncIterator[Event]:
        """Yield an artifact part for each delivered memory, then the final status."""
        noted = task.note or {}  # the progress; `after` numbers the last delivery read
        followed = await self._run(context, self._subscribe, task.id, noted["after"])
        is_first = True
        while (found := await self._run(context, _read, followed)) is not None:
            for each in found:
                part = new_data_part(_representable(each))
                yield types.TaskArtifactUpdateEvent(
                    task_id=task.id,
                    context_id=task.context,
                    artifact=new_artifact([part], "deliveries", None, "deliveries"),
                    append=not is_first,
                )
                is_first = False
        yield change_of(await self._run(context, skills.read, task.id))

    async def _subscribe(self, sender: Sender, task_id: str, after: int) -> TaskFeed:
        followed = await subscribe(sender, task_id, after)
        self._followed.add(followed)
        return followed

    async def _cancel(self, sender: Sender, task_id: str) -> ShownTask:
        if task_id.startswith(skills.ERASURE):
            await skills.read(sender, task_id)
            raise Conflict("an erasure cannot be cancelled")
        task = await sender.call(cancel_task).run(skills.named(task_id))
        for each in [*self._followed]:
            if each.task_id == task_id:
                each.end()
        return skills.task_view(task)

    async def _run[T](
        self, context: ServerCallContext, work: Callable[..., Awaitable[T]], *given: Any
    ) -> T:
        """Run `work` in the trio thread for the request's sender. Raises A2AError."""
        sender: Sender = context.state["sender"]
        try:
            return await self._services.asyncio_thread.to_trio(work, sender, *given)
        except Exception as error:  # noqa: BLE001 - becomes the answer, logged when unexpected
            problems.count_refusal(self._services, error)
            raise refusal_of(error, sender.request_id) from None


async def _read(sender: Sender, followed: TaskFeed) -> list[dict[str, Any]] | None:
    return await followed.read()


async def _page(
    sender: Sender, params: types.ListTasksRequest, tenant: str
) -> types.ListTasksResponse:
    given: dict[str, Any] = {
        "agent_id": tenant or None,
        "context": params.context_id or None,
        "cursor": params.page_token or None,
        "limit": params.page_size or 50,
    }
    if params.status:
        words = {state: word for word, state in STATES.items()}
        given["state"] = words.get(params.status, "")
    if params.HasField("status_timestamp_after"):
        given["since"] = params.status_timestamp_after.ToJsonString()
    page = await sender.call(list_tasks).run(parse(TaskListInput, given))
    tasks: list[types.Task] = []
    size = 0
    cursor = page.cursor
    for row in page.rows:
        if params.include_artifacts:
            tasks.append(task_of(await skills.read_again(sender, row)))
        else:
            tasks.append(task_of(skills.task_view(row)))
        size += tasks[-1].ByteSize()
        if size >= PAGE_BYTES and len(tasks) < len(page.rows):
            cursor = write_task_cursor(row)
            break
    return types.ListTasksResponse(
        tasks=tasks,
        next_page_token=cursor or "",
        page_size=given["limit"],
        total_size=page.total,
    )


# --- messages -------------------------------------------------------------------------------------


def _check_required(params: types.SendMessageRequest) -> None:
    """Raise InvalidParamsError if the message lacks required fields.

    The SDK's own check also visits every value in the parts, which can take seconds.
    """
    given = params.message
    parts = [types.Part(text="-")] if given.parts else []
    head = types.Message(message_id=given.message_id, role=given.role, parts=parts)
    is_there = params.HasField("message")
    validate_proto_required_fields(types.SendMessageRequest(message=head if is_there else None))


def asked(message: types.Message) -> tuple[object, dict[str, Any]]:
    """The skill that a message names, and its input.

    A text is a question, or a memory if it begins with `remember`. Raises InvalidParamsError,
    ContentTypeNotSupportedError.
    """
    data = get_data_parts(message.parts)
    if len(data) > 1 or (data and not isinstance(data[0], dict)):
        raise InvalidParamsError(
            "a message must have exactly one data part: an object with a skill field"
        )
    if data:
        given = _whole(data[0])
        return given.pop("skill", None), given
    text = get_message_text(message).strip()
    if not text:
        raise ContentTypeNotSupportedError("only text and data parts are supported")
    word, _, rest = text.partition(" ")
    if word.rstrip(":").lower() == "remember" and rest:
        return "remember", {"content": rest}
    return "recall", {"query": text}


def _whole(value: Any) -> Any:
    """The value with floats such as 5.0 converted to int; all A2A numbers are doubles."""
    if isinstance(value, dict):
        return {name: _whole(each) for name, each in value.items()}
    if isinstance(value, list):
        return [*map(_whole, value)]
    return int(value) if isinstance(value, float) and value.is_integer() else value


def _representable(value: Any) -> Any:
    """The value with integers beyond the range of a double, as in metadata, converted to str."""
    if isinstance(value, Mapping):
        return {name: _representable(each) for name, each in value.items()}
    if isinstance(value, list | tuple):
        return [*map(_representable, value)]
    return str(value) if isinstance(value, int) and abs(value) > sys.float_info.max else value


def task_of(task: ShownTask) -> types.Task:
    """The task as a message of the protocol."""
    found = types.Task(id=task.id, context_id=task.context, status=_status(task))
    if task.answer is not None:
        found.artifacts.append(answer_of(task.answer))
    if task.created_at is not None:
        found.metadata["createdAt"] = iso_time(task.created_at)
    return found


def answer_of(answer: Mapping[str, Any]) -> types.Artifact:
    """The artifact of an answer."""
    data = _representable(answer)
    return new_data_artifact("answer", data, "application/json", artifact_id="answer")


def change_of(task: ShownTask) -> types.TaskStatusUpdateEvent:
    """The current state of the task as a status update event."""
    return types.TaskStatusUpdateEvent(
        task_id=task.id, context_id=task.context, status=_status(task)
    )


def _status(task: ShownTask) -> types.TaskStatus:
    status = types.TaskStatus(state=STATES[task.state])
    if task.changed_at is not None:
        status.timestamp.FromDatetime(task.changed_at)
    if task.note is not None:
        text = f"{task.note['code']}: {task.note['error']}" if "error" in task.note else None
        parts = [] if text is None else [new_text_part(text)]
        # Every stream of a task gets the same events, with the same ids.
        message_id = uuid.uuid5(uuid.NAMESPACE_OID, ascii((task.id, task.state, task.note)))
        status.message.CopyFrom(
            types.Message(
                message_id=str(message_id),
                role=types.ROLE_AGENT,
                parts=[*parts, new_data_part(dict(task.note))],
            )
        )
    return status


def refusal_of(error: Exception, request_id: str) -> A2AError:
    """The A2A error for an exception from an operation."""
    if isinstance(error, NotFound):
        return TaskNotFoundError()
    if isinstance(error, Conflict):
        return TaskNotCancelableError(str(error))
    problem = problems.problem(error, request_id)
    kind = InternalError if problem.status >= 500 else InvalidRequestError
    return kind(f"{problem.body['code']}: {problem.body['error']}", problem.body)
