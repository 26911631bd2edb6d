"""Reads what a gateway sends its caller, in the form of Chat Completions, Responses or Messages."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, Literal, NamedTuple, TypeAlias

from mnemesh.client.chat import plain_messages

Json: TypeAlias = Mapping[str, Any]
State: TypeAlias = Literal["final", "calls_tool", "queued", "failed"]

CALLS_FOR_CLIENT: Final = (
    *("function_call", "custom_tool_call", "computer_call", "local_shell_call", "shell_call"),
    *("apply_patch_call", "mcp_approval_request"),
)
"""The items of a response after which the client sends the next step."""
_STATES: Final[dict[str | None, State]] = {
    **dict.fromkeys(("stop", "length", "end_turn", "stop_sequence", "max_tokens"), "final"),
    **dict.fromkeys(("model_context_window_exceeded", "max_output_tokens", "completed"), "final"),
    **dict.fromkeys(("tool_calls", "function_call", "tool_use", "pause_turn"), "calls_tool"),
    **dict.fromkeys(("queued", "in_progress"), "queued"),
}
"""By the reason for which a model has stopped. Any other, such as a filter's, is a failure."""
_LAST_EVENTS: Final = ("response.completed", "response.incomplete", "response.failed")


class Answer(NamedTuple):
    state: State
    text: str = ""


def answer_of(response: Any) -> Answer:
    """The answer in a response that was not streamed."""
    fields = _fields(response)
    if "output" in fields:
        return _of_response(fields)
    if "choices" in fields:
        choice = fields["choices"][0]
        message = choice["message"]
        return _of_choice(message.get("content"), message.get("tool_calls"), choice)
    return Answer(_state(fields.get("stop_reason")), _text(fields.get("content")))


def streamed_answer(chunks: Sequence[Any]) -> Answer:
    """The answer in a stream, which has failed unless it has come to its end.

    A gateway that runs tools itself streams several responses in a row, of which the last counts.
    """
    answer = Answer("failed")
    pieces: list[str] = []
    calls: list[Json] = []
    for event in _events(chunks):
        kind = event.get("type")
        if kind == "error" or event.get("error"):
            return Answer("failed")
        if kind in _LAST_EVENTS:
            answer = _of_response(event["response"])
        elif kind == "content_block_delta":
            pieces.append(event["delta"].get("text", ""))
        elif kind == "message_delta" and (reason := event["delta"].get("stop_reason")):
            answer = Answer(_state(reason), "".join(pieces))
            pieces = []
        for choice in event.get("choices", ()):
            if choice.get("index"):  # an alternative to the first answer
                continue
            delta = choice.get("delta", {})
            pieces.append(delta.get("content") or "")
            calls += [each for each in delta.get("tool_calls") or () if each.get("id")]
            if choice.get("finish_reason") and (calls or any(pieces)):
                answer = _of_choice("".join(pieces), calls, choice)
                pieces, calls = [], []
    return Answer("failed") if any(pieces) else answer


def id_of(response: Any) -> str | None:
    return response.get("id") if isinstance(response, Mapping) else getattr(response, "id", None)


def _of_response(response: Json) -> Answer:
    items = response.get("output") or []
    reason = (response.get("incomplete_details") or {}).get("reason")
    state = _state(reason or response.get("status", "completed"))
    if state == "final" and any(each.get("type") in CALLS_FOR_CLIENT for each in items):
        return Answer("calls_tool")
    texts = [_text(each.get("content")) for each in items if each.get("type") == "message"]
    return Answer(state, "\n\n".join(texts))


def _of_choice(content: object, calls: Sequence[Json] | None, choice: Json) -> Answer:
    # Anthropic has already run the calls of its own tools.
    if any(not str(each.get("id")).startswith("srvtoolu_") for each in calls or ()):
        return Answer("calls_tool")
    state = _state(choice.get("finish_reason"))
    return Answer("final" if state == "calls_tool" and calls else state, _text(content))


def _state(reason: str | None) -> State:
    return _STATES.get(reason, "failed")


def _text(content: object) -> str:
    messages = plain_messages({"role": "assistant", "content": content or ""})
    return "\n\n".join(each["content"] for each in messages if each["role"] == "assistant")


def _events(chunks: Sequence[Any]) -> Iterator[Json]:
    """The events of a stream, which come as objects, or as the bytes of server-sent events."""
    unfinished = b""
    for chunk in chunks:
        if not isinstance(chunk, str | bytes):
            yield _fields(chunk)
            continue
        data = chunk.encode() if isinstance(chunk, str) else chunk
        *lines, unfinished = (unfinished + data).split(b"\n")
        payloads = (each.removeprefix(b"data:").lstrip() for each in lines)
        yield from (json.loads(each) for each in payloads if each.startswith(b"{"))


def _fields(given: Any) -> Json:
    if isinstance(given, Mapping):
        return given
    fields: Json = given.model_dump(exclude_none=True, warnings=False)
    return fields
