"""Chat messages as the APIs of models have them."""

from __future__ import annotations

from datetime import UTC, datetime

import pytest
from langchain_core.load import dumpd
from langchain_core.messages import AIMessage, HumanMessage, ToolMessage, messages_to_dict

from mnemesh.client.chat import plain_messages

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
    "document": (
        user({"type": "document", "source": {"type": "text", "data": "Terms"}}),
        "document",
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
    "messages_to_dict": (messages_to_dict([HumanMessage("Hi")])[0], "user", "Hi"),
    "guarded": (user({"guardContent": {"text": {"text": "Hi"}}}), "user", "Hi"),
    "cited": (user({"citationsContent": {"content": [{"text": "Hi"}]}}), "user", "Hi"),
    "web search": (
        user(
            {
                "type": "web_search_tool_result",
                "content": [{"title": "T", "encrypted_content": "A"}],
            }
        ),
        "tool",
        '[{"title": "T"}]',
    ),
    "dumpd": (dumpd(AIMessage("Hi")), "assistant", "Hi"),
    "content and parts": ({"role": "user", "content": "Hi", "parts": [text("Hi")]}, "user", "Hi"),
    "thought": ({"role": "assistant", "content": "<think>Hmm</think>\nHi"}, "assistant", "Hi"),
    "thought cut off": ({"role": "assistant", "content": "<think>Hmm"}, "assistant", ""),
    **{
        f"reasoning as {form}": ({"role": "assistant", "content": f"{form}Hi"}, "assistant", "Hi")
        for form in (
            "Hmm</think>",
            "Hmm\n</think>\n\n",
            "<thought>Hmm</thought>",
            "[THINK]Hmm[/THINK]",
            "<reasoning>Hm</reasoning><reasoning>m</reasoning>\n",
            "<|channel|>analysis<|message|>Hmm<|end|><|start|>assistant<|channel|>final<|message|>",
        )
    },
    **{
        f"talk of {said}": ({"role": "assistant", "content": said}, "assistant", said)
        for said in (
            "End it with </think> now",
            "Qwen ends with **</think>** or “</think>”",
            "[THINK] is the token of Magistral",
            "Write <reasoning>why</reasoning> first",
        )
    },
    "quoted tag": ({"role": "assistant", "content": "Use `<think>`"}, "assistant", "Use `<think>`"),
    "user's tag": (user(text("<think>Hmm</think>")), "user", "<think>Hmm</think>"),
}
DOCUMENT = {
    "type": "document",
    "source": {"type": "text", "media_type": "text/plain", "data": "Terms"},
}
VERCEL_TOOL = {"toolCallId": "1", "state": "output-available", "input": {}, "output": "17"}
MIXED = {
    "result": (user(result("17"), text("Go on")), [("tool", "17"), ("user", "Go on")]),
    "document": (user(text("Read"), DOCUMENT), [("user", "Read"), ("document", "Terms")]),
    "vercel": (
        {"id": "1", "role": "assistant", "parts": [{"type": "tool-f", **VERCEL_TOOL}, text("So")]},
        [("tool", "17"), ("assistant", "So")],
    ),
    "bedrock": (
        user({"toolResult": {"toolUseId": "1", "content": [{"text": "17"}]}}, {"text": "Go on"}),
        [("tool", "17"), ("user", "Go on")],
    ),
}


@pytest.mark.parametrize(("given", "turns"), MIXED.values(), ids=MIXED)
def test_each_part_has_its_own_speaker(given, turns):
    assert [(each["role"], each["content"]) for each in plain_messages(given)] == turns


@pytest.mark.parametrize(
    "given", [{"role": "user", "body": "Hi"}, user({"type": "text", "body": "Hi"})]
)
def test_text_under_an_unknown_name_is_refused(given):
    with pytest.raises(ValueError, match="unknown field body"):
        plain_messages(given)


@pytest.mark.parametrize(("given", "role", "content"), FORMS.values(), ids=FORMS)
def test_a_message_is_reduced_to_its_role_and_text(given, role, content):
    (plain,) = plain_messages(given)
    assert (plain["role"], plain["content"]) == (role, content)


def test_a_time_may_be_unix_seconds():
    (plain,) = plain_messages({"role": "user", "content": "Hi", "created_at": 86_400})
    assert plain["created_at"] == datetime(1970, 1, 2, tzinfo=UTC)


def test_endless_nesting_is_refused():
    part = text("Hi")
    for _ in range(2_000):
        part = {"content": [part]}
    with pytest.raises(ValueError, match="nested more than 8 levels"):
        plain_messages(user(part))
