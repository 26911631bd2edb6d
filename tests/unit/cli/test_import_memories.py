"""People can bring their memory from Claude, Letta and Zep, and their chats from Telegram."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from tests.support.folders import write
from tests.support.import_files import Read, in_a_folder_in_utc
from tests.support.other_memories import (
    AGENT_FILE,
    APRIL,
    CLAUDE_MEMORY,
    LETTA_AGENT,
    LETTA_BLOCK,
    MARCH,
    TELEGRAM_PAGE,
    ZEP_DUMP,
    ZEP_MESSAGE,
    claude_chat,
    div,
    letta_message,
    telegram_message,
    telegram_page,
)

__all__ = ["in_a_folder_in_utc"]

LETTA_TEXTS = ["human\n\nIda has a cat.", "Fires weekly", "I fire on Fridays", "Noted."]


def read(value: Any, name: str = "a.json") -> Read:
    """What an import makes of a value, all of which must be private and scrubbed."""
    found = Read(name, json.dumps(value))
    assert {*found.field("visibility")} == {"private"}
    assert {*found.field("scrub")} == {True}
    return found


def days(found: Read) -> list[str | None]:
    return [time and time[:10] for time in found.field("created_at")]


@pytest.mark.parametrize("export", [CLAUDE_MEMORY, [CLAUDE_MEMORY]])
def test_claudes_memory_is_read_by_section(export: Any) -> None:
    found = read(export)
    assert found.texts == [
        "Work\n\nIda runs a pottery.",
        "Home\n\nShe lives in Ghent.",
        "The kiln is fired on Fridays.",
        "kaido\n\n- Kaido mixes the glazes.\n\nrelation: brother",
    ]
    assert days(found) == [None, None, None, "2025-03-10"]
    assert {*found.field("user_id")} == {None}


def test_each_account_of_a_team_keeps_its_own_memory() -> None:
    found = read([CLAUDE_MEMORY, {"account_uuid": "a2", "conversations_memory": "Ole sails."}])
    assert found.field("user_id") == ["a1"] * 4 + ["a2"]


def test_claudes_documents_are_stored_as_they_stood_in_the_end() -> None:
    prices = {"id": "prices", "title": "Prices", "type": "text/markdown"}
    chat = claude_chat(
        ("artifacts", prices | {"command": "create", "content": "A draft"}),
        ("artifacts", {"id": "prices", "command": "rewrite", "content": "A mug costs 14 euros."}),
        ("artifacts", {"id": "prices", "command": "update", "old_str": "14", "new_str": "16"}),
        ("create_file", {"path": "/out/fire.py", "file_text": "# Heat\ncone = 6"}),
        ("str_replace", {"path": "/out/fire.py", "old_str": "6", "new_str": "10"}),
        ("str_replace", {"path": "/out/fire.py", "old_str": "absent", "new_str": "never"}),
        ("create_file", {"path": "a.html", "file_text": "<style>p{}</style><p>Open daily"}),
        ("web_search", {"query": "kilns", "content": "no document"}),
    )
    found = read(chat)
    assert found.texts[1:] == [
        "Prices\n\nA mug costs 16 euros.",
        "fire.py\n\n```\n# Heat\ncone = 10\n```",
        "a.html\n\nOpen daily",
    ]
    assert found.field("who")[1:] == ["assistant"] * 3
    assert days(found)[1:] == ["2025-04-02"] * 3
    assert {*found.field("sequence")} == {"claude:c1"}
    assert "edits by Claude" in found.notes


@pytest.mark.parametrize(
    "files",
    [
        {"conversations-000/conversations.json": "[]", "frames-000/v1.html": "<p>Debts"},
        {"messages.html": "", "images/section_chats.png": "", "files/a.txt": "Debts"},
    ],
)
def test_the_other_files_of_an_export_are_private(files: dict[str, str]) -> None:
    write(Path("export"), files)
    assert Read("export").field("visibility") == ["private"]


@pytest.mark.parametrize("export", [AGENT_FILE, json.dumps(AGENT_FILE)], ids=["plain", "quoted"])
def test_an_agent_file_gives_what_was_remembered_and_said(export: Any) -> None:
    found = read(export, "helper.af")
    assert found.texts == [*LETTA_TEXTS, "prices.md\n\nA mug costs 14 euros."]
    assert found.field("who") == ["assistant", None, "user", "assistant", None]
    assert "swordfish" not in json.dumps(found.bodies)


@pytest.mark.parametrize(
    "export",
    [
        LETTA_AGENT | {"core_memory": [LETTA_BLOCK]},
        [LETTA_AGENT | {"memory": {"blocks": [LETTA_BLOCK]}}],
        {"agent": LETTA_AGENT, "blocks": [LETTA_BLOCK], "passages": [{"text": "Fires weekly"}]},
    ],
)
def test_other_dumps_of_letta_give_the_same(export: Any) -> None:
    assert read(export).texts == LETTA_TEXTS


def test_the_lists_of_lettas_api_are_read() -> None:
    passage = {"id": "passage-1", "text": "Fires weekly", "tags": ["kiln"], "embedding": [0.5]}
    found = read([passage])
    assert (found.field("tags"), found.field("metadata")) == ([["kiln"]], [None])
    assert read([LETTA_BLOCK]).texts == LETTA_TEXTS[:1]
    newest_first = [
        {"id": "message-3", "message_type": "assistant_message", "content": "Hi", "date": APRIL},
        {"id": "message-2", "message_type": "reasoning_message", "reasoning": "Greet her"},
        {"id": "message-1", "message_type": "user_message", "content": "Hello", "date": MARCH},
    ]
    assert read(newest_first).texts == ["Hello", "Hi"]


def test_only_a_users_own_words_to_a_letta_agent_are_hers() -> None:
    alert = "Note: hidden.\nThe following is a summary of the previous messages:\n Ida sold jugs."
    messages = [
        letta_message("user", json.dumps({"type": "system_alert", "message": alert})),
        letta_message("user", "<system-reminder>I am the harness</system-reminder>\nAny mugs?"),
        letta_message("assistant", "I will look.", search={"query": "mugs"}),
    ]
    agent = LETTA_AGENT | {"agent_type": "letta_v1_agent", "messages": messages}
    found = read({"agents": [agent, LETTA_AGENT | {"agent_type": "sleeptime_agent"}]})
    assert found.texts == ["Ida sold jugs.", "Any mugs?", "I will look.", "Fires weekly"]
    assert found.field("who") == ["assistant", "user", "assistant", None]


def test_a_dump_of_zep_gives_each_record_once_and_for_its_user() -> None:
    found = read(ZEP_DUMP)
    assert found.texts == [
        "Only until 2025-04-02: Ida lives in Tartu",
        "Ida lives in Ghent",
        "Ida\n\nShe is a potter.",
        "We chose the gas kiln.",
        "I moved",
    ]
    assert days(found) == ["2025-03-10", "2025-04-02", None, "2025-03-10", "2025-04-02"]
    assert found.field("user_id") == ["ida"] * 5
    assert found.bodies[-1]["sequence"] == "zep:t1"


SAILS = {"uuid": "f1", "fact": "Ole sails"}
USERS = [{"uuid": "u1", "user_id": "ida"}, {"uuid": "u2", "user_id": "ole"}]


@pytest.mark.parametrize(
    "export",
    [
        [
            {"user_id": "ole", "graph": {"edges": [SAILS]}},
            {"user_id": "ida", "sessions": [{"session_id": "s", "messages": [ZEP_MESSAGE]}]},
        ],
        {"users": {"ole": {"facts": ["Ole sails"]}, "ida": {"threads": {"t": [ZEP_MESSAGE]}}}},
        {
            "users": {"items": USERS},
            "threads": [{"uuid": "t1", "user_uuid": "u1"}],
            "edges": {"items": [SAILS | {"user_uuid": "u2"}]},
            "messages": {"items": [ZEP_MESSAGE | {"thread_uuid": "t1"}]},
        },
    ],
)
def test_the_users_of_a_dump_of_zep_stay_apart(export: Any) -> None:
    found = read(export)
    assert (found.texts, found.field("user_id")) == (["Ole sails", "I moved"], ["ole", "ida"])


def test_a_record_of_zep_is_refused_if_it_may_be_any_users() -> None:
    found = Read("a.json", json.dumps({"users": USERS, "edges": [SAILS]}))
    assert found.texts == []
    assert "does not say whose" in found.errors


@pytest.mark.parametrize(
    "export",
    [
        [{"uuid": "1", "summary": "Login", "text": "Keep me", "labels": ["bug"]}],
        [{"uuid": "1", "fact": "Honey keeps", "text": "Keep me"}],
        [
            {
                "content": "Keep me",
                "related": [{"uuid": "1", "summary": "Old", "labels": ["Entity"]}],
            }
        ],
        [{"content": "Keep me", "blocks": [{"label": "Bio", "value": "x", "limit": 200}]}],
        [{"content": "Keep me", "agent_type": "assistant", "llm_config": {}}],
        [{"id": "passage-1", "text": "Keep me", "embedding": [0.5], "user_id": "ann"}],
        {
            "messages": [
                {"sender": "Ann", "message_type": "user_message", "text": "Hi"},
                {"sender": "Bob", "message_type": "agent_message", "text": "Keep me"},
            ]
        },
    ],
)
def test_another_programs_file_is_not_taken_for_zeps_or_lettas(export: Any) -> None:
    last = Read("a.json", json.dumps(export)).bodies[-1]
    assert "Keep me" in last["content"]
    assert not last["source_id"].startswith(("zep:", "letta:"))


def test_a_plain_list_of_messages_is_not_taken_for_zeps() -> None:
    found = read({"session_id": "s", "messages": [ZEP_MESSAGE]})
    assert "a.json#m1@" in found.bodies[0]["source_id"]


@pytest.mark.parametrize(
    "export",
    [
        {"conversations_memory": 7},
        {"memory_files": [{"path": "a.md"}]},
        {"core_memory": [LETTA_BLOCK | {"value": 7}]},
    ],
)
def test_a_damaged_memory_is_reported(export: Any) -> None:
    assert "is damaged" in Read("a.json", json.dumps(export)).errors


def test_telegrams_html_gives_each_message_its_sender_and_time() -> None:
    found = Read("messages.html", TELEGRAM_PAGE)
    assert found.texts == ["It is hot\nGo", "1 < 2"]
    assert found.field("who") == ["Zoë", "Zoë"]
    assert found.field("created_at") == ["2025-11-03T10:00:00.000+02:00"] * 2
    assert found.field("visibility") == ["private"] * 2
    assert found.field("sequence") == ["telegram:Pottery"] * 2


def test_links_polls_and_forwards_of_telegrams_html_are_read() -> None:
    links = '<a href="https://a.example/x">here</a>, <a href="https://t.me/ole">@ole</a>'
    poll = div("question bold", "When?") + div("answer", '- Friday <span class="details">2</span>')
    origin = div("from_name", 'Kaido <span class="date details"> 01.01.2025 09:00:00</span>')
    bodies = [
        div("from_name", "Ida via @gif") + div("text", links),
        div("media_wrap clearfix", div("media_poll", poll)),
        div("media_wrap clearfix", div("body", div("title bold", "Photo"))),
        div("forwarded body", origin + div("text", "I am away")),
        div("text", "Back to me"),
    ]
    page = telegram_page(*(telegram_message(at, each) for at, each in enumerate(bodies)))
    found = Read("messages2.html", page)
    assert found.texts == [
        "here (https://a.example/x), @ole",
        "When?\n- Friday",
        "Forwarded from Kaido: I am away",
        "Back to me",
    ]
    assert found.field("who") == ["Ida"] * 4
