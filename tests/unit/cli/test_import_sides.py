"""Import: the warning that a whole side of a chat is missing."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

import pytest

from node.importing.parsers import exports
from tests.support.import_files import Read, in_a_folder_in_utc

__all__ = ["in_a_folder_in_utc"]

Fields = dict[str, Any]
Export = Callable[..., Read]
"""Reads a chat in which one side asks, and the other sends messages with the given fields."""

ASKED = "Is the kiln hot?"
MISSING = "a whole side of a chat is missing: no text was found for "
ELSEWHERE = {"reply": "It has cooled down."}
PICTURE = [{"name": "the kiln.png"}]


def read(value: Any) -> Read:
    return Read("export.json", json.dumps(value))


def read_lines(lines: list[Fields]) -> Read:
    return Read("session.jsonl", "\n".join(map(json.dumps, lines)))


def slack(*others: Fields) -> Read:
    messages = [{"user": "U1", "text": ASKED}, *({"user": "U2"} | each for each in others)]
    return read([{"type": "message", "ts": f"177261840{n}.1"} | x for n, x in enumerate(messages)])


def telegram(*others: Fields) -> Read:
    messages = [{"from": "Ann Weir", "text": ASKED}, *({"from": "Bo Lind"} | x for x in others)]
    return read({"type": "personal_chat", "id": 7, "messages": messages})


def messenger(*others: Fields) -> Read:
    messages = [{"sender_name": "Bo Lind"} | each for each in others]
    messages.append({"sender_name": "Ann Weir", "content": ASKED})
    return read({"participants": [], "thread_path": "inbox/bo", "messages": messages})


def people(*others: Fields) -> Read:
    """As Discord, Matrix and Google Chat export a room."""
    messages = [{"sender": "Ann", "content": ASKED}, *({"sender": "Bo"} | x for x in others)]
    return read({"messages": messages})


def roles(*others: Fields) -> Read:
    answers = ({"role": "assistant"} | each for each in others)
    return read({"messages": [{"role": "user", "content": ASKED}, *answers]})


def open_webui(*others: Fields) -> Read:
    answers = ({"role": "assistant", "content": "", "modelName": "Owl 2"} | x for x in others)
    return read([{"chat": {"messages": [{"role": "user", "content": ASKED}, *answers]}}])


def claude(*others: Fields) -> Read:
    answers = ({"sender": "assistant", "text": ""} | each for each in others)
    return read([{"chat_messages": [{"sender": "human", "text": ASKED}, *answers]}])


def grok(*others: Fields) -> Read:
    messages = [
        {"sender": "human", "message": ASKED},
        *({"sender": "ASSISTANT"} | x for x in others),
    ]
    responses = [{"response": {"_id": n} | each} for n, each in enumerate(messages)]
    return read({"conversations": [{"conversation": {"id": "c"}, "responses": responses}]})


def tree(*messages: Fields | None) -> Read:
    nodes = {str(n): {"parent": str(n - 1), "message": x} for n, x in enumerate((None, *messages))}
    return read([{"mapping": nodes, "current_node": str(len(messages))}])


def chatgpt(*others: Fields) -> Read:
    blank = {"author": {"role": "assistant"}, "content": {"content_type": "text", "parts": [""]}}
    asked = {"author": {"role": "user"}, "content": {"parts": [ASKED]}}
    return tree(asked, *(blank | each for each in others))


def deepseek(*others: Fields) -> Read:
    return tree(*({"fragments": [x]} for x in ({"type": "REQUEST", "content": ASKED}, *others)))


def gemini(*others: Fields) -> Read:
    about = {"header": "Gemini Apps", "title": f"Prompted {ASKED}", "products": ["Gemini Apps"]}
    return read([about | {"time": f"2025-03-01T10:0{n}:00Z"} | x for n, x in enumerate(others)])


def claude_code(*others: Fields) -> Read:
    messages = [{"role": "user", "content": ASKED}, *({"role": "assistant"} | x for x in others)]
    lines = [{"type": each["role"], "sessionId": "s", "message": each} for each in messages]
    return read_lines([{"type": "summary", "summary": "About a kiln", "leafUuid": "u"}, *lines])


def codex(*others: Fields) -> Read:
    asked = {"type": "message", "role": "user", "content": [{"text": ASKED}]}
    return read_lines([{"type": "response_item", "payload": each} for each in (asked, *others)])


NOTHING_LOST: list[tuple[Export, Fields]] = [
    (slack, {"subtype": "channel_join", "text": "<@U2> has joined the channel"}),
    (slack, {"subtype": "channel_topic", "text": "set the topic", "topic": "Hot kilns"}),
    (slack, {"subtype": "tombstone", "text": "This message was deleted."}),
    (slack, {"subtype": "huddle_thread", "text": "", "room": {"purpose": "A quick call"}}),
    (slack, {"bot_id": "B1", "text": "", "icons": {"emoji": "🤖"}}),
    (slack, {"text": "", "files": PICTURE}),
    (slack, {"text": " ", "user_profile": {"real_name": "Bo Lind"}}),
    (telegram, {"type": "service", "action": "pin_message", "text": ""}),
    (telegram, {"text": "", "file": "(File not included.)", "sticker_emoji": "🔥"}),
    (telegram, {"text": "", "location_information": {"latitude": 1}, "address": "1 Quay Road"}),
    (telegram, {"text": "", "forwarded_from": "Cy Moor"}),
    (messenger, {"photos": [{"uri": "the kiln.png"}]}),
    (messenger, {"share": {"share_text": "Ten fine kilns"}}),
    (messenger, {"is_unsent": True}),
    (messenger, {}),
    (people, {"type": "GuildMemberJoin", "content": "Joined the server."}),
    (people, {"type": "Default", "content": "", "stickers": PICTURE}),
    (people, {"type": "m.room.member", "content": {"displayname": "Bo Lind"}}),
    (people, {"type": "m.reaction", "content": {"m.relates_to": {"key": "👍"}}}),
    (people, {"type": "m.room.message", "content": {}, "unsigned": {"because": "A typo."}}),
    (people, {"attached_files": PICTURE, "created_date": "Monday, 3 March 2025"}),
    (people, {"content": ""}),
    (roles, {"content": None, "tool_calls": [{"function": {"arguments": "the kiln"}}]}),
    (roles, {"content": [{"type": "image_url", "image_url": {"url": "kiln.png"}}]}),
    (roles, {"role": "system", "note": "Be brief."}),
    (open_webui, {"error": {"content": "The model is offline."}}),
    (open_webui, {"content": "<think>Is it hot?"}),
    (open_webui, {"content_list": [{"phase": "image_gen", "content": "A hot kiln"}]}),
    (claude, {"content": [{"type": "thinking", "thinking": "Is it hot?"}]}),
    (claude, {"files": PICTURE}),
    (grok, {"message": "", "generated_image_urls": ["kiln.png"], "query": "A hot kiln"}),
    (grok, {"message": '<grok:render type="image">a kiln</grok:render>'}),
    (chatgpt, {"content": {"content_type": "thoughts", "thoughts": ["Is it hot?"]}}),
    (chatgpt, {"content": {"parts": [{"content_type": "image_asset_pointer"}]}}),
    (chatgpt, {"recipient": "python", "content": {"text": "print(1, 2)"}}),
    (deepseek, {"type": "THINK", "content": "Is it hot?"}),
    (gemini, {"safeHtmlItem": [{"html": '<p><img alt="" src="kiln.png"></p>'}]}),
    (gemini, {"title": "Prompted ", "imageFile": "a.png", "safeHtmlItem": [{"html": "A kiln"}]}),
    (claude_code, {"content": [{"type": "tool_use", "input": {"command": "cat kiln"}}]}),
    (claude_code, {"model": "<synthetic>", "content": [{"text": "No response requested."}]}),
    (codex, {"type": "function_call", "arguments": "cat kiln"}),
]
LOST: list[tuple[Export, Fields, str]] = [
    *((each, ELSEWHERE, "all speakers but one") for each in (slack, telegram, messenger, people)),
    *(
        (each, ELSEWHERE, "the assistant")
        for each in (roles, open_webui, claude, grok, chatgpt, gemini, claude_code)
    ),
    (slack, {"text": "", "body": "Yes"}, "all speakers but one"),
    (people, {"type": "m.room.encrypted", "content": {"ciphertext": "Aw"}}, "all speakers but one"),
    (roles, {"reasoning_content": "Is it hot?", "answer": "是的"}, "the assistant"),
    (open_webui, {"content_list": [{"phase": "final", "content": "It is."}]}, "the assistant"),
    (chatgpt, {"content": "It is."}, "the assistant"),
    (deepseek, {"type": "ANSWER", "content": "It is."}, "the assistant"),
    (codex, {"role": "assistant", "content": [{"value": "It is."}]}, "the assistant"),
    (codex, {"type": "agent_message", "message": "It is."}, "the assistant"),
]


@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.parametrize(("export", "fields"), NOTHING_LOST)
def test_a_message_that_never_had_text_is_no_loss(
    export: Export, fields: Fields, count: int
) -> None:
    found = export(*[fields] * count)
    assert len(set(found.texts)) == 1
    assert found.errors == ""
    assert MISSING not in found.notes


@pytest.mark.parametrize(("export", "fields", "side"), LOST)
def test_text_in_an_unknown_place_is_a_loss(export: Export, fields: Fields, side: str) -> None:
    found = export(fields)
    assert found.texts == [ASKED]
    assert MISSING + side in found.notes


@pytest.mark.parametrize("export", [roles, open_webui, claude, grok, chatgpt, gemini, claude_code])
def test_one_blank_answer_is_no_loss_but_nothing_except_blank_answers_is(export: Export) -> None:
    assert MISSING not in export({}).notes
    assert MISSING + "the assistant" in export({}, {}).notes


def test_notices_do_not_hide_a_loss() -> None:
    assert MISSING in slack({"subtype": "channel_join", "text": "joined"}, ELSEWHERE).notes


def test_blank_answers_after_a_tool_s_pictures_are_no_loss() -> None:
    picture = {"author": {"role": "tool"}, "content": {"parts": [{"asset_pointer": "kiln"}]}}
    assert MISSING not in chatgpt(picture, {}, picture, {}).notes


def test_the_transcript_of_a_subagent_is_left_out_without_a_warning() -> None:
    said = (("user", ASKED), ("user", [{"type": "tool_result"}]), ("assistant", "It is."))
    about = {"sessionId": "s", "isSidechain": True}
    found = read_lines([about | {"type": who, "message": {"content": x}} for who, x in said])
    assert found.texts == []
    assert MISSING not in found.notes


@pytest.mark.parametrize("sent", ["<Media omitted>", "This message was deleted", "null", ""])
def test_whatsapp_s_placeholders_are_no_loss(sent: str) -> None:
    found = Read("_chat.txt", f"13/03/2024, 10:00 - Ann: {ASKED}\n13/03/2024, 10:01 - Bo: {sent}\n")
    assert found.texts == [ASKED]
    assert MISSING not in found.notes


@pytest.mark.parametrize("max_bytes", [10, exports.MAX_BYTES])
def test_blank_answers_of_gemini_are_judged_by_the_whole_log(
    monkeypatch: pytest.MonkeyPatch, max_bytes: int
) -> None:
    monkeypatch.setattr(exports, "MAX_BYTES", max_bytes)
    assert MISSING in gemini({}, {}).notes
    assert MISSING not in gemini({}, {}, {"safeHtmlItem": [{"html": "It is."}]}).notes
