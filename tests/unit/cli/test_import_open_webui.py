"""Import: the exports of Open WebUI."""

from __future__ import annotations

import json
from typing import Any

import pytest

from node.importing.parsers import exports
from tests.support.import_files import Read, in_a_folder_in_utc

__all__ = ["in_a_folder_in_utc"]

START = 1_710_000_000


def message(name: str, parent: str | None, content: str, second: int) -> dict[str, Any]:
    return {
        "id": name,
        "parentId": parent,
        "role": "assistant" if parent else "user",
        "content": content,
        "timestamp": START + second,
    }


def record(chat_id: str = "c1", user: str = "ann", current: str | None = "d", **answer: Any) -> Any:
    """A chat whose question was edited. Its list of messages still has the first branch."""
    messages = [
        message("a", None, "I like coffee.", 0),
        message("b", "a", "Coffee it is.", 1),
        message("c", None, "I like tea.", 2),
        message("d", "c", "Noted.", 3) | answer,
    ]
    history = {"currentId": current, "messages": {each["id"]: each for each in messages}}
    chat = {"title": "Drinks", "history": history, "messages": messages[:2]}
    return {"id": chat_id, "user_id": user, "title": "Drinks", "chat": chat, "created_at": START}


def read(value: Any, name: str = "chat-export.json") -> Read:
    return Read(name, json.dumps(value))


@pytest.mark.parametrize(
    "value",
    [
        [record()],
        record(),
        [record()["chat"]],
        [record(current=None)],
        [record(timestamp=(START + 3) * 1000)],
    ],
)
def test_the_current_branch_is_read_with_its_speakers_and_times(value: Any) -> None:
    found = read(value)
    assert found.texts == ["I like tea.", "Noted."]
    assert found.field("who") == ["user", "assistant"]
    assert found.field("created_at") == [f"2024-03-09T16:00:0{s}.000+00:00" for s in (2, 3)]
    assert found.field("metadata") == [{"title": "Drinks"}] * 2
    assert found.field("user_id") == [None, None]
    assert "edited or regenerated" in found.notes


def test_an_older_branch_can_be_the_current_one() -> None:
    assert read([record(current="b")]).texts == ["I like coffee.", "Coffee it is."]


def test_a_chat_without_a_tree_is_read_from_its_list() -> None:
    messages = [{"role": "system", "content": "Be brief."}, {"role": "user", "content": "Hello"}]
    found = read([{"chat": {"messages": messages}, "created_at": START}])
    assert found.texts == ["Hello"]
    assert found.field("created_at") == ["2024-03-09T16:00:00.000+00:00"]


@pytest.mark.parametrize(
    "answer",
    [
        {"content": '<details type="reasoning" done="true">\n> Hm.\n</details>\nNoted.'},
        {"content": 'Noted.\n<details type="tool_calls" done="false">\n<summary>Running'},
        {"content": "<think>Hm.</think>\nNoted."},
        {
            "content": "",
            "output": [
                {"type": "reasoning", "content": [{"type": "output_text", "text": "Hm."}]},
                {"type": "message", "content": [{"type": "output_text", "text": "Noted."}]},
            ],
        },
    ],
)
def test_reasoning_and_tool_calls_are_left_out(answer: dict[str, Any]) -> None:
    found = read([record(**answer)])
    assert found.texts == ["I like tea.", "Noted."]
    assert "reasoning and tool calls" in found.notes


def test_other_markup_in_an_answer_stays() -> None:
    text = "<details><summary>More</summary>Some models write `<think>`.</details>"
    assert read([record(content=text)]).texts[1] == text


def test_a_chat_has_the_same_ids_in_every_export() -> None:
    one = read([record()], "one.json")
    both = read([record("c2"), record()], "all.json")
    assert both.field("source_id")[2:] == one.field("source_id")
    assert both.field("sequence") == ["open-webui:c2"] * 2 + ["open-webui:c1"] * 2


def test_temporary_chats_do_not_replace_each_other() -> None:
    first = read([record("local")], "first.json")
    second = read([record("local")], "second.json")
    assert len({*first.field("source_id"), *second.field("source_id")}) == 4


@pytest.mark.parametrize("max_bytes", [exports.MAX_BYTES, 10])
def test_the_chats_of_several_users_stay_apart(monkeypatch, max_bytes: int) -> None:
    monkeypatch.setattr(exports, "MAX_BYTES", max_bytes)
    found = read([record(), record("c2", "shared-c1"), record("c3", "bob"), record("c4", "")])
    assert found.field("user_id") == ["ann", "ann", "bob", "bob"]
    assert "shared as links" in found.notes
    assert "has no user_id" in found.errors


def test_a_damaged_chat_does_not_stop_the_others() -> None:
    found = read([{"chat": None}, record()])
    assert found.texts == ["I like tea.", "Noted."]
    assert "is damaged" in found.errors


@pytest.mark.parametrize("wrap", [lambda x: [x], lambda x: {"data": [x]}, lambda x: {"data": x}])
def test_the_answers_of_qwen_chat_are_read_without_its_reasoning(wrap) -> None:
    phases = {"think": "They like tea.", "web_search": "Tea is a drink.", "answer": "Tea it is."}
    parts = [{"phase": phase, "content": text} for phase, text in phases.items()]
    found = read(wrap(record(content="", content_list=parts)))
    assert found.texts == ["I like tea.", "Tea it is."]
    assert "whole side" not in found.notes


def test_every_format_says_when_a_whole_side_has_no_text() -> None:
    asked = {"role": "user", "content": "Is it late?"}
    unreadable = {"role": "assistant", "reply": "It is."}
    claude = [{"sender": "human", "prompt": "Late?"}, {"sender": "assistant", "text": "It is."}]
    events = [{"type": x["role"], "uuid": x["role"], "message": x} for x in (asked, unreadable)]
    people = [{"from": "Ann", "text": "Is it late?"}, {"from": "Bo", "reply": "It is."}]
    for found, side in (
        (read([record("whole"), record(content="", reply="Noted.")]), "the assistant"),
        (read({"messages": [asked, unreadable]}), "the assistant"),
        (read([{"chat_messages": claude}]), "the user"),
        (Read("session.jsonl", "\n".join(map(json.dumps, events))), "the assistant"),
        (read({"messages": people}), "all speakers but one"),
    ):
        assert f"a whole side of a chat is missing: no text was found for {side}" in found.notes
    assert "whole side" not in read({"messages": [{"role": "system"}, asked]}).notes
