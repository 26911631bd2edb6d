"""Chat messages as the APIs of models have them."""

from __future__ import annotations

from datetime import UTC, datetime

import pytest
from langchain_core.messages import AIMessage, HumanMessage, ToolMessage

from mnemesh.client.chat import plain_message

PICTURE = {"type": "image_url", "image_url": {"url": "data:image/png;base64,AAAA"}}
SOURCE = {"type": "base64", "media_type": "image/png", "data": "AAAA"}


def text(words, kind="text"):
    return {"type": kind, "text": words}


def user(*parts):
    return {"role": "user", "content": [*parts]}


def result(content):
    return {"type": "tool_result", "tool_use_id": "1", "content": content}


FORMS = {
    "parts": (user(text("one"), PICTURE, text("two")), "user", "one\n\ntwo"),
    "refusal": ({"role": "assistant", "content": None, "refusal": "No"}, "assistant", "No"),
    "spoken": (
        {"role": "assistant", "audio": {"id": "1", "data": "AAAA", "transcript": "Hello"}},
        "assistant",
        "Hello",
    ),
    "tool call": ({"role": "assistant", "tool_calls": [{"id": "1"}]}, "assistant", ""),
    "tool parts": ({"role": "tool", "content": [text("17"), PICTURE]}, "tool", "17"),
    "tool object": ({"role": "tool", "content": {"city": "Köln"}}, "tool", '{"city": "Köln"}'),
    "tool data like a part": (
        {"role": "tool", "content": [{"type": "file", "path": "a"}]},
        "tool",
        '[{"type": "file", "path": "a"}]',
    ),
    "unstorable": ({"role": "tool", "content": "a\x00b\ud83d"}, "tool", "a\ufffdb\ufffd"),
    "thread message": (user({"type": "text", "text": {"value": "one"}}), "user", "one"),
    "response": (
        {"type": "message", "role": "assistant", "content": [text("Hi", "output_text")]},
        "assistant",
        "Hi",
    ),
    "call item": ({"type": "function_call", "name": "f", "arguments": "{}"}, "assistant", ""),
    "reasoning item": ({"type": "reasoning", "content": [text("Hmm")]}, "assistant", ""),
    "output item": ({"type": "function_call_output", "output": "17"}, "tool", "17"),
    "output parts": (
        {
            "type": "custom_tool_call_output",
            "output": [text("17", "input_text"), {"type": "input_image", "image_url": "data:"}],
        },
        "tool",
        "17",
    ),
    "screenshot": (
        {
            "type": "computer_call_output",
            "output": {"type": "computer_screenshot", "image_url": "data:"},
        },
        "tool",
        "",
    ),
    "shell": (
        {"type": "shell_call_output", "output": [{"stdout": "ok", "stderr": "", "outcome": {}}]},
        "tool",
        "ok",
    ),
    "blocks": (
        {
            "role": "assistant",
            "content": [
                {"type": "thinking", "thinking": "Hmm"},
                text("Let me look"),
                {"type": "tool_use", "name": "f", "input": {"text": "x"}},
            ],
        },
        "assistant",
        "Let me look",
    ),
    "result": (user(result([text("17"), {"type": "image", "source": SOURCE}])), "tool", "17"),
    "result and text": (user(result("17"), text("Go on")), "user", "17\n\nGo on"),
    "document": (
        user({"type": "document", "source": {"type": "text", "data": "Terms"}}),
        "user",
        "Terms",
    ),
    "gemini": (
        {"role": "model", "parts": [{"text": "Hmm", "thought": True}, {"text": "Hi"}]},
        "model",
        "Hi",
    ),
    "gemini result": (
        {"role": "user", "parts": [{"functionResponse": {"name": "f", "response": {"c": 17}}}]},
        "tool",
        '{"c": 17}',
    ),
    "human object": (HumanMessage("Hi"), "user", "Hi"),
    "ai object": (AIMessage([text("Hi")]), "assistant", "Hi"),
    "tool message object": (ToolMessage("17", tool_call_id="1"), "tool", "17"),
}


@pytest.mark.parametrize(("given", "role", "content"), FORMS.values(), ids=FORMS)
def test_a_message_is_reduced_to_its_role_and_text(given, role, content):
    plain = plain_message(given)
    assert (plain["role"], plain["content"]) == (role, content)


def test_a_time_may_be_unix_seconds():
    plain = plain_message({"role": "user", "content": "Hi", "created_at": 86_400})
    assert plain["created_at"] == datetime(1970, 1, 2, tzinfo=UTC)


def test_endless_nesting_is_refused():
    part = text("Hi")
    for _ in range(2_000):
        part = {"content": [part]}
    with pytest.raises(ValueError, match="nested more than 8 levels"):
        plain_message(user(part))
