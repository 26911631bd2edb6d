"""The call of the agent port: any operation by name, with the JSON of the HTTP API."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import aclosing
from typing import Any, Final

from mnemesh.client.wire import messages
from mnemesh.client.wire.codec import encode as frame
from node.api.inputs import as_utf8, parse, parse_json
from node.api.operation import Call, Operation
from node.api.results import encode
from node.api.route import NDJSON
from node.api.table import OPERATIONS
from node.json_limits import MAX_BULK_ELEMENTS, too_many_elements
from node.memory.operations.transfer import MAX_LINES
from node.memory.operations.watch import watch
from node.validation import printable_name
from storage.errors import InvalidInput

PART_BYTES: Final = 256 * 1024
"""Maximum bytes of a result per frame, so that other replies need not wait for a long one."""


def operation_named(name: str) -> Operation[Any, Any]:
    """The operation that an `Invoke` names. Raises InvalidInput."""
    operation = OPERATIONS.get(name)
    if operation is watch:
        raise InvalidInput("watch needs flow control: send a Watch message")
    if operation is None or operation.route is None:
        raise InvalidInput(f"unknown operation: {printable_name(name)}")
    return operation


async def invoke(
    call: Call, request: messages.Invoke, send: Callable[[bytes], Awaitable[None]]
) -> messages.Result:
    """Run an admitted call, and `send` the frames of all parts of its result but the last."""
    reply = await call.reply(read_input(call.operation, request.input))

    async def send_parts(data: bytes) -> None:
        for start in range(0, len(data), PART_BYTES):
            await send(frame(messages.ResultPart(request.id, data[start : start + PART_BYTES])))

    if reply.stream is not None:
        async with aclosing(reply.stream) as stream:
            async for data in stream:
                await send_parts(data)
        return messages.Result(request.id, reply.media_type, b"")
    body = encode(reply.body) if reply.raw is None else reply.raw
    if len(body) > PART_BYTES:
        await send_parts(body[:-PART_BYTES])
    return messages.Result(request.id, reply.media_type, body[-PART_BYTES:])


def read_input(operation: Operation[Any, Any], raw: bytes) -> Any:
    """The validated input of a request. Raises InvalidInput."""
    if problem := too_many_elements([as_utf8(raw)], MAX_BULK_ELEMENTS):
        raise InvalidInput(f"the input {problem}")
    if raw.lstrip()[:1] != b"{":
        raise InvalidInput("the input must be a JSON object")
    data = parse_json(raw)
    if operation.route is not None and operation.route.media == NDJSON:
        lines = data.get("lines")
        if not isinstance(lines, list) or len(lines) > MAX_LINES:
            raise InvalidInput(f"lines must be a list of at most {MAX_LINES} objects")
        data["lines"] = dict(enumerate(lines, 1))
    return parse(operation.input_type, data)
