"""What the scripted model says, as the streams of Anthropic's and OpenAI's APIs."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from typing import Any, Final

import msgspec

from ops.conformance.assistants.waiting import DEADLINE_S

Json = dict[str, Any]
USAGE: Final = {"input_tokens": 500, "output_tokens": 20, "total_tokens": 520}
EMPTY_TEXT: Final = {"type": "text", "text": ""}


class Call(msgspec.Struct, frozen=True):
    """A call of a tool. Arguments that are a text are the input of a custom tool of Codex."""

    tool: str
    arguments: Json | str
    namespace: str | None = None


class Reply(msgspec.Struct, frozen=True):
    """One message of the model. With a `gate`, the stream pauses after the text until it is set."""

    text: str = ""
    call: Call | None = None
    gate: threading.Event | None = None


def call_id(number: int) -> str:
    """The id of the tool call in the reply to the request with this number."""
    return f"call_{number:04}"


def as_messages(reply: Reply, number: int, model: str) -> Iterator[Json]:
    """The events of Anthropic's Messages API."""
    message = {"id": f"msg_{number:04}", "type": "message", "role": "assistant", "model": model}
    yield {"type": "message_start", "message": message | {"content": [], "usage": USAGE}}
    if reply.text:
        delta = {"type": "text_delta", "text": reply.text}
        yield {"type": "content_block_start", "index": 0, "content_block": EMPTY_TEXT}
        yield {"type": "content_block_delta", "index": 0, "delta": delta}
        _pause(reply)
        yield {"type": "content_block_stop", "index": 0}
    if reply.call:
        index = 1 if reply.text else 0
        block = {"type": "tool_use", "id": call_id(number), "name": reply.call.tool, "input": {}}
        delta = {"type": "input_json_delta", "partial_json": json.dumps(reply.call.arguments)}
        yield {"type": "content_block_start", "index": index, "content_block": block}
        yield {"type": "content_block_delta", "index": index, "delta": delta}
        yield {"type": "content_block_stop", "index": index}
    reason = "tool_use" if reply.call else "end_turn"
    yield {"type": "message_delta", "delta": {"stop_reason": reason}, "usage": USAGE}
    yield {"type": "message_stop"}


def as_responses(reply: Reply, number: int, model: str) -> Iterator[Json]:
    """The events of OpenAI's Responses API."""
    response = {"id": f"resp_{number:04}", "model": model}
    yield {"type": "response.created", "response": response}
    if reply.text:
        phase = "commentary" if reply.call else "final_answer"
        message = {"id": f"msg_{number:04}", "type": "message", "role": "assistant", "phase": phase}
        content = [{"type": "output_text", "text": reply.text}]
        yield {"type": "response.output_item.added", "item": message | {"content": []}}
        yield {"type": "response.output_text.delta", "delta": reply.text}
        _pause(reply)
        yield {"type": "response.output_item.done", "item": message | {"content": content}}
    if reply.call:
        yield {"type": "response.output_item.done", "item": _call_item(reply.call, number)}
    yield {"type": "response.completed", "response": response | {"usage": USAGE}}


def _call_item(call: Call, number: int) -> Json:
    item = {"call_id": call_id(number), "name": call.tool}
    if call.namespace:
        item["namespace"] = call.namespace
    if isinstance(call.arguments, str):
        return item | {"type": "custom_tool_call", "input": call.arguments}
    return item | {"type": "function_call", "arguments": json.dumps(call.arguments)}


def _pause(reply: Reply) -> None:
    if reply.gate:
        reply.gate.wait(DEADLINE_S)
