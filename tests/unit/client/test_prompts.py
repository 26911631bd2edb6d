"""A context in a conversation, and the thinking that Claude then accepts."""

from __future__ import annotations

import json
from copy import deepcopy

import pytest

from mnemesh import InvalidArgument, with_context
from mnemesh.adapters.hosts.proxy_answers import Answer, answer_of, streamed_answer
from mnemesh.adapters.hosts.proxy_requests import ProxyRequest, mark_for_prompt
from mnemesh.adapters.hosts.proxy_thinking import SentConversations, with_thinking_from

THOUGHT = {"type": "thinking", "thinking": "Hmm", "signature": "bound"}
CALL = {"type": "tool_use", "id": "1", "input": {}}
MARK = {"cache_control": {"type": "ephemeral"}}


def text(words):
    return {"type": "text", "text": words}


def user(content):
    return {"role": "user", "content": content}


def assistant(*parts):
    return {"role": "assistant", "content": [*parts]}


STEP = [assistant(THOUGHT, CALL), user([{"type": "tool_result", "content": "Sunny"}])]
CHAT = [user("Hi"), assistant(THOUGHT, text("Hello")), user("Will it rain?")]


def test_earlier_thinking_goes_and_that_of_the_tool_loop_stays():
    given = deepcopy([*CHAT, *STEP])
    sent = with_context(given, "Known")
    assert sent == [user("Hi"), assistant(text("Hello")), user("Known\n\nWill it rain?"), *STEP]
    assert given == [*CHAT, *STEP]
    assert with_context(CHAT, "") == [user("Hi"), assistant(text("Hello")), CHAT[-1]]


@pytest.mark.parametrize(
    ("reply", "kept"),
    [
        (
            {"role": "assistant", "content": "Hello", "thinking_blocks": [THOUGHT]},
            [{"role": "assistant", "content": "Hello"}],
        ),
        (assistant({"reasoningContent": {}}, {"text": "Hello"}), [assistant({"text": "Hello"})]),
        (assistant({"type": "redacted_thinking"}), []),
        ({"type": "reasoning", "provider_data": {"model": "anthropic/claude-opus-5-5"}}, []),
        ({"type": "reasoning", "id": "rs_1"}, [{"type": "reasoning", "id": "rs_1"}]),
    ],
)
def test_only_claudes_thinking_is_left_out(reply, kept):
    assert with_context([user("Hi"), reply, user("Why?")], "Known")[1:-1] == kept


@pytest.mark.parametrize(
    ("prompt", "sent"),
    [
        (user([text("Why?") | MARK]), user([text("Why?") | MARK, text("Known")])),
        (user("Why?") | MARK, user([text("Why?") | MARK, text("Known")])),
        (
            user([{"type": "input_text", "text": "Why?"}]),
            user([{"type": "input_text", "text": each} for each in ("Known", "Why?")]),
        ),
        (
            {"role": "user", "parts": [{"text": "Why?"}]},
            {"role": "user", "parts": [{"text": "Known"}, {"text": "Why?"}]},
        ),
    ],
)
def test_a_context_has_the_form_of_its_message_and_stays_out_of_the_cache(prompt, sent):
    assert with_context([prompt], "Known") == [sent]


def test_a_conversation_without_a_user_is_refused():
    with pytest.raises(InvalidArgument, match="none has the role user"):
        with_context([assistant(text("Hello"))], "Known")
    with pytest.raises(InvalidArgument, match="has no content"):
        with_context([user(None)], "Known")


def test_a_request_that_is_cached_to_its_end_gets_a_mark_while_it_has_room():
    request = {"messages": [user("Why?")], "system": [text("Be brief") | MARK] * 2} | MARK
    mark = mark_for_prompt(request)
    sent = ProxyRequest(request["messages"]).with_context(
        "Known", part_type="text", cache_mark=mark
    )
    assert sent == [user([text("Why?") | MARK, text("Known")])]
    assert mark_for_prompt(request | {"tools": [MARK]}) is None


def kept_thoughts(sent, items, context):
    kept_from = sent.kept_from("ann", ProxyRequest(items), context)
    return json.dumps(with_thinking_from(items, kept_from)).count("signature")


def test_a_gateway_keeps_thinking_only_after_the_beginning_that_it_had_sent():
    sent = SentConversations()
    assert kept_thoughts(sent, CHAT[:1], "") == 0
    assert kept_thoughts(sent, CHAT, "Second") == 0
    assert kept_thoughts(sent, [*CHAT, *STEP], "Second") == 1
    assert kept_thoughts(sent, [*CHAT, *STEP * 2], "Second") == 2
    assert kept_thoughts(sent, [*CHAT, *STEP * 3], "Changed") == 0
    assert kept_thoughts(sent, [*CHAT, *STEP * 4], "Changed") == 1
    assert kept_thoughts(SentConversations(), [*CHAT, *STEP * 5], "Changed") == 0


@pytest.mark.parametrize("context", ["", "Known"])
def test_thinking_goes_if_its_request_was_sent_with_several_contexts(context):
    sent = SentConversations()
    for each in ("", "Known", "Known"):
        kept_thoughts(sent, CHAT[:1], each)
    assert kept_thoughts(sent, [CHAT[0], *STEP], context) == 0


def test_a_person_may_interrupt_a_tool_loop():
    assert ProxyRequest([CHAT[0], *STEP, user([text("Stop")])]).words == "Stop"
    of_tool = user([text("Its picture:"), {"type": "image", "source": {}}])
    assert ProxyRequest([CHAT[0], *STEP, of_tool]).words == "Hi"


def chunk(content=None, reason=None, **delta):
    return {
        "choices": [{"index": 0, "delta": {"content": content, **delta}, "finish_reason": reason}]
    }


def as_bytes(*events):
    whole = "".join(f"event: {x['type']}\ndata: {json.dumps(x)}\n\n" for x in events).encode()
    return [whole[at : at + 7] for at in range(0, len(whole), 7)]


LIMA = {"type": "content_block_delta", "delta": {"type": "text_delta", "text": "Lima"}}
FAILED = Answer("failed")


@pytest.mark.parametrize(
    ("chunks", "answer"),
    [
        ([chunk("Li"), chunk("ma"), chunk(reason="stop")], Answer("final", "Lima")),
        ([chunk("Li")], FAILED),
        ([chunk("Li"), chunk(reason="content_filter")], Answer("failed", "Li")),
        ([chunk("Lima", "stop"), {"error": {"message": "blocked"}}], FAILED),
        ([chunk("Wait", "stop", tool_calls=[{"id": "1"}])], Answer("calls_tool")),
        (
            [chunk("Wait", "tool_calls", tool_calls=[{"id": "1"}]), chunk("Lima", "stop")],
            Answer("final", "Lima"),
        ),
        (as_bytes(LIMA), FAILED),
        (
            as_bytes(LIMA, {"type": "message_delta", "delta": {"stop_reason": "end_turn"}}),
            Answer("final", "Lima"),
        ),
    ],
)
def test_only_a_whole_stream_is_an_answer(chunks, answer):
    assert streamed_answer(chunks) == answer


def test_a_response_may_be_queued_or_cut_off():
    assert answer_of({"status": "queued", "output": []}).state == "queued"
    message = {"type": "message", "content": [{"type": "output_text", "text": "Li"}]}
    cut_off = {"status": "incomplete", "incomplete_details": {"reason": "max_output_tokens"}}
    assert answer_of(cut_off | {"output": [message]}) == Answer("final", "Li")
