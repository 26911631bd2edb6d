"""A model that follows scripts, in the APIs of OpenAI and Anthropic, streamed or not."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from ops.conformance.assistants.model import CONTEXT, UNSCRIPTED, text_of
from ops.conformance.assistants.replies import (
    USAGE,
    Json,
    Reply,
    as_messages,
    as_responses,
    call_id,
)
from ops.conformance.hosts.servers import JsonServer

MODELS: Final = {"object": "list", "data": [{"id": "mock", "object": "model"}]}
CHAT_USAGE: Final = {"prompt_tokens": 500, "completion_tokens": 20, "total_tokens": 520}


class Script(NamedTuple):
    """Each reply answers one request that has the cue outside of a context."""

    cue: str
    replies: tuple[Reply, ...]
    requests: list[Json]

    @property
    def is_done(self) -> bool:
        return len(self.requests) == len(self.replies)

    @property
    def text(self) -> str:
        """All that the model has read for its last reply."""
        return text_of(self.requests[-1])

    @property
    def context(self) -> str:
        """The contexts in that text."""
        return "\n".join(CONTEXT.findall(self.text))


class Model(JsonServer):
    def __init__(self) -> None:
        super().__init__()
        self._scripts: list[Script] = []
        self._count = 0
        self._lock = threading.Lock()

    def on(self, cue: str, *replies: Reply) -> Script:
        self._scripts.append(Script(cue, replies, []))
        return self._scripts[-1]

    def answer(self, path: str, request: Json) -> Json | Iterable[Json]:
        if not path.endswith(("/completions", "/responses", "/messages")):
            return MODELS
        with self._lock:
            self._count += 1
            number, reply = self._count, self._reply_to(request)
        is_stream = request.get("stream")
        if path.endswith("/completions"):
            return _chunks(reply, number) if is_stream else _completion(reply, number)
        if path.endswith("/responses"):
            return _response_events(reply, number) if is_stream else _response(reply, number)
        return as_messages(reply, number, "mock") if is_stream else _message(reply, number)

    def _reply_to(self, request: Json) -> Reply:
        text = CONTEXT.sub("", text_of(request))
        waiting = [each for each in self._scripts if not each.is_done and each.cue in text]
        if not waiting:
            return UNSCRIPTED
        # A script that has begun comes first, since its own call may have the cue of a subagent.
        script = max(waiting, key=lambda each: (bool(each.requests), text.rfind(each.cue)))
        script.requests.append(request)
        return script.replies[len(script.requests) - 1]


def _completion(reply: Reply, number: int) -> Json:
    message: Json = {"role": "assistant", "content": reply.text}
    if reply.call:
        function = {"name": reply.call.tool, "arguments": json.dumps(reply.call.arguments)}
        call = {"index": 0, "id": call_id(number), "type": "function", "function": function}
        message["tool_calls"] = [call]
    choice = {
        "index": 0,
        "message": message,
        "finish_reason": "tool_calls" if reply.call else "stop",
    }
    head = {"id": f"chat_{number}", "object": "chat.completion", "created": 1, "model": "mock"}
    return head | {"choices": [choice], "usage": CHAT_USAGE}


def _chunks(reply: Reply, number: int) -> Iterator[Json]:
    whole = _completion(reply, number)
    (choice,) = whole.pop("choices")
    usage = whole.pop("usage")
    head = whole | {"object": "chat.completion.chunk"}
    yield head | {"choices": [{"index": 0, "delta": choice["message"]}]}
    end = {"index": 0, "delta": {}, "finish_reason": choice["finish_reason"]}
    yield head | {"choices": [end], "usage": usage}


def _response(reply: Reply, number: int) -> Json:
    events = as_responses(reply, number, "mock")
    output = [each["item"] for each in events if each["type"] == "response.output_item.done"]
    head = {"id": f"resp_{number:04}", "object": "response", "created_at": 1, "model": "mock"}
    return head | {"status": "completed", "output": output, "usage": USAGE}


def _response_events(reply: Reply, number: int) -> Iterator[Json]:
    response = _response(reply, number)
    yield {"type": "response.created", "response": response | {"output": []}}
    for index, item in enumerate(response["output"]):
        if item["type"] == "message":
            place = {"output_index": index, "item_id": item.get("id"), "content_index": 0}
            yield {"type": "response.output_item.added", "output_index": index, "item": item}
            yield {"type": "response.output_text.delta", "delta": reply.text, **place}
        yield {"type": "response.output_item.done", "output_index": index, "item": item}
    yield {"type": "response.completed", "response": response}


def _message(reply: Reply, number: int) -> Json:
    content: list[Json] = [{"type": "text", "text": reply.text}]
    if call := reply.call:
        use = {"id": call_id(number), "name": call.tool, "input": call.arguments}
        content.append({"type": "tool_use", **use})
    head = {"id": f"msg_{number:04}", "type": "message", "role": "assistant", "model": "mock"}
    reason = "tool_use" if reply.call else "end_turn"
    return head | {"content": content, "stop_reason": reason, "usage": USAGE}
