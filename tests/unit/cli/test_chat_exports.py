"""Import of chat exports: who said what, when and in which order."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Iterator
from copy import deepcopy
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from node.importing.parsers import (
    front_matter,
    markdown,
    restructured_text,
    signal,
    slack,
    whatsapp,
)
from node.importing.sources import Entry, ImportFault, ImportItem, SkippedFile, read_items

Turn = tuple[str | None, str, str | None]
"""Speaker, text and time."""


@pytest.fixture(autouse=True)
def in_utc() -> Iterator[None]:
    """Times without a zone are in that of the machine."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "UTC")
        time.tzset()
        yield
    time.tzset()


def read(source: Path) -> list[Entry]:
    return list(read_items(source, {}))


def turns(source: Path) -> list[Turn]:
    found = read(source)
    assert [each for each in found if isinstance(each, ImportFault)] == []
    bodies = [each.body for each in found if isinstance(each, ImportItem)]
    assert {body["type"] for body in bodies} <= {"turn"}
    return [(one.get("who"), one["content"], one.get("created_at")) for one in bodies]


def write(file: Path, value: Any) -> Path:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(json.dumps(value, ensure_ascii=False), encoding="utf-8")
    return file


# --- assistants -----------------------------------------------------------------------------------


def node(
    name: str,
    parent: str | None,
    role: str,
    parts: list[Any],
    created: float | None = None,
    **more: Any,
) -> dict[str, Any]:
    """A message in the tree of a ChatGPT talk."""
    content = {"content_type": more.pop("content_type", "text"), "parts": parts}
    message = {
        "id": name,
        "author": {"role": role, "name": None, "metadata": {}},
        "create_time": created,
        "content": content,
        "recipient": "all",
        "metadata": {},
    }
    return {"id": name, "message": message | more, "parent": parent, "children": []}


def chatgpt_talk() -> dict[str, Any]:
    nodes = [
        {"id": "root", "message": None, "parent": None, "children": ["sys"]},
        node("sys", "root", "system", [""]),
        node("me", "sys", "user", ["I live in Oslo"], content_type="user_editable_context"),
        node("q1", "me", "user", ["When do we deploy?"], 1_700_000_000.25),
        node("a1", "q1", "assistant", ["On Monday."], 1_700_000_001.0),
        node("t2", "q1", "assistant", ["let me think"], content_type="thoughts"),
        node("c2", "t2", "assistant", ["search('deploy')"], recipient="browser"),
        node("r2", "c2", "tool", ["result of the search"]),
        node("a2", "r2", "assistant", ["On Friday.", ""], 1_700_000_002.0),
        node(
            "q2",
            "a2",
            "user",
            [
                {"content_type": "image_asset_pointer", "asset_pointer": "file-service://x"},
                "And this?",
            ],
            1_700_000_003.0,
            content_type="multimodal_text",
        ),
    ]
    return {
        "title": "Deploys",
        "create_time": 1_700_000_000.0,
        "conversation_id": "c-1",
        "mapping": {one["id"]: one for one in nodes},
        "current_node": "q2",
    }


CHATGPT_TURNS: list[Turn] = [
    ("user", "When do we deploy?", "2023-11-14T22:13:20.250+00:00"),
    ("assistant", "On Friday.", "2023-11-14T22:13:22.000+00:00"),
    ("user", "And this?", "2023-11-14T22:13:23.000+00:00"),
]


def test_of_a_chatgpt_talk_the_current_branch_is_read(tmp_path: Path) -> None:
    assert turns(write(tmp_path / "conversations.json", [chatgpt_talk()])) == CHATGPT_TURNS


def test_a_chatgpt_talk_without_a_current_message_ends_with_the_newest(tmp_path: Path) -> None:
    talk = chatgpt_talk()
    del talk["current_node"]
    assert turns(write(tmp_path / "one talk.json", talk)) == CHATGPT_TURNS


def test_a_deepseek_talk_is_read_without_thoughts(tmp_path: Path) -> None:
    asked = [{"type": "REQUEST", "content": "When?"}]
    answered = [{"type": "THINK", "content": "hm"}, {"type": "RESPONSE", "content": "Friday."}]
    when = "2025-02-01T10:00:00.123000+08:00"
    mapping = {
        "root": {"id": "root", "parent": None, "message": None},
        "1": {"id": "1", "parent": "root", "message": {"inserted_at": when, "fragments": asked}},
        "2": {"id": "2", "parent": "1", "message": {"inserted_at": when, "fragments": answered}},
    }
    talk = {"id": "d-1", "title": "Deploys", "inserted_at": when, "mapping": mapping}
    time_ = "2025-02-01T10:00:00.123+08:00"
    assert turns(write(tmp_path / "conversations.json", [talk])) == [
        ("user", "When?", time_),
        ("assistant", "Friday.", time_),
    ]


def claude_message(name: str, sender: str, text: str, **more: Any) -> dict[str, Any]:
    created = f"2024-05-01T10:00:0{len(name)}.123456Z"
    return {"uuid": name, "text": text, "sender": sender, "created_at": created} | more


def test_a_claude_talk_is_read_with_content_parts_and_branches(tmp_path: Path) -> None:
    old = [
        claude_message("a", "human", "When do we deploy?"),
        claude_message("bb", "assistant", "On Friday."),
    ]
    parts = [
        {"type": "thinking", "thinking": "hm"},
        {"type": "text", "text": "On Monday."},
        {"type": "tool_use", "name": "artifacts", "input": {}},
    ]
    root = "00000000-0000-4000-8000-000000000000"
    new = [
        claude_message("a", "human", "Again?", parent_message_uuid=root),
        claude_message("bb", "assistant", "an abandoned answer", parent_message_uuid="a"),
        claude_message("ccc", "assistant", "not supported", content=parts, parent_message_uuid="a"),
    ]
    file = write(
        tmp_path / "conversations.json",
        [
            {"uuid": "1", "name": "Deploys", "chat_messages": old},
            {"uuid": "2", "name": "", "chat_messages": new},
            {"uuid": "3", "name": "empty", "chat_messages": []},
        ],
    )
    assert turns(file) == [
        ("human", "When do we deploy?", "2024-05-01T10:00:01.123+00:00"),
        ("assistant", "On Friday.", "2024-05-01T10:00:02.123+00:00"),
        ("human", "Again?", "2024-05-01T10:00:01.123+00:00"),
        ("assistant", "On Monday.", "2024-05-01T10:00:03.123+00:00"),
    ]


def test_files_of_a_claude_message_are_read_with_their_names(tmp_path: Path) -> None:
    paste = {"file_name": "paste.txt", "extracted_content": "one\n\n  two"}
    messages = [
        claude_message("a", "human", "Read this", attachments=[paste, {"file_name": "a.png"}]),
        claude_message("bb", "human", "", attachments=[{"extracted_content": "only a paste"}]),
    ]
    file = write(tmp_path / "c.json", [{"uuid": "1", "name": "x", "chat_messages": messages}])
    assert [text for _, text, _ in turns(file)] == [
        "Read this",
        "paste.txt\n\none\n\n  two",
        "only a paste",
    ]


def test_a_question_to_gemini_and_its_answer_are_two_messages(tmp_path: Path) -> None:
    """The newest is first in the file; an activity that is no question has no message."""
    page = {"titleUrl": "https://gemini.google.com/app/a1"}
    asked = [
        ("Prompted And lunch?", "2025-03-01T10:01:00.123Z", "<p>At <b>noon</b>.</p>"),
        ("Used an Assistant feature", "2025-03-01T10:00:30Z", None),
        ("Prompted When do we deploy?", "2025-03-01T10:00:00Z", "<ul><li>Friday</li></ul>"),
    ]
    activities = [
        {"header": "Gemini Apps", "title": title, "time": time}
        | page
        | ({"safeHtmlItem": [{"html": answer}]} if answer else {})
        for title, time, answer in asked
    ]
    search = {"header": "Search", "title": "Searched for tea", "time": "2025-03-01T09:00:00Z"}
    file = write(tmp_path / "MyActivity.json", [*activities, search])
    assert turns(file) == [
        ("user", "When do we deploy?", "2025-03-01T10:00:00.000+00:00"),
        ("assistant", "- Friday", "2025-03-01T10:00:00.000+00:00"),
        ("user", "And lunch?", "2025-03-01T10:01:00.123+00:00"),
        ("assistant", "At **noon**.", "2025-03-01T10:01:00.123+00:00"),
    ]
    bodies = [each.body for each in read(file) if isinstance(each, ImportItem)]
    assert [(one["sequence"], one["position"]) for one in bodies] == [
        ("gemini:a1", number) for number in range(4)
    ]


def grok_response(name: str, parent: str | None, text: str, time: Any) -> dict[str, Any]:
    sender = "human" if text.endswith("?") else "ASSISTANT"
    response = {"_id": name, "parent_response_id": parent, "message": text, "sender": sender}
    return {"response": response | {"create_time": time}, "share_link": None}


@pytest.mark.parametrize("seen", [None, "r2"])
def test_of_a_grok_talk_the_branch_that_was_seen_last_is_read(
    tmp_path: Path, seen: str | None
) -> None:
    second = {"$date": {"$numberLong": "1740823201000"}}
    card = 'On Friday.<grok:render type="citation"><argument>1</argument></grok:render>'
    talk = {
        "conversation": {"id": "c1", "title": "Deploys", "leaf_response_id": seen},
        "responses": [
            grok_response("r1", None, "When?", "2025-03-01T10:00:00Z"),
            grok_response("r2", "r1", "On Monday.", second),
            grok_response("r3", "r1", card, second),
        ],
    }
    file = write(tmp_path / "prod-grok-backend.json", {"conversations": [talk], "projects": []})
    assert turns(file) == [
        ("human", "When?", "2025-03-01T10:00:00.000+00:00"),
        ("assistant", "On Monday." if seen else "On Friday.", "2025-03-01T10:00:01.000+00:00"),
    ]


PARTS = [{"type": "text", "text": "When?"}, {"type": "image_url", "image_url": {"url": "x"}}]


@pytest.mark.parametrize(
    "value",
    [
        [{"role": "user", "content": "When?"}, {"role": "assistant", "content": "Friday."}],
        [
            {"role": "user", "content": PARTS},
            {"role": "assistant", "content": None, "tool_calls": []},
            {"role": "assistant", "content": [{"type": "output_text", "text": "Friday."}]},
        ],
        {
            "model": "m",
            "messages": [
                {"role": "user", "content": PARTS},
                {"role": "assistant", "content": "Friday."},
            ],
        },
    ],
)
def test_lists_of_role_and_content_are_messages(tmp_path: Path, value: Any) -> None:
    wanted: list[Turn] = [("user", "When?", None), ("assistant", "Friday.", None)]
    assert turns(write(tmp_path / "talk.json", value)) == wanted
    if isinstance(value, dict):
        assert turns(write(tmp_path / "talks.jsonl", value)) == wanted


def test_a_message_may_be_json(tmp_path: Path) -> None:
    answer = '{"day": "Friday"}'
    talk = [{"role": "user", "content": "When?"}, {"role": "assistant", "content": answer}]
    wanted: list[Turn] = [("user", "When?", None), ("assistant", answer, None)]
    assert turns(write(tmp_path / "talk.json", talk)) == wanted


# --- messengers -----------------------------------------------------------------------------------


def test_a_slack_export_is_read_with_names(tmp_path: Path) -> None:
    """Times are text."""
    write(
        tmp_path / "users.json",
        [
            {"id": "U1", "name": "ann", "profile": {"display_name": "", "real_name": "Ann Lee"}},
            {"id": "U2", "name": "bob", "profile": {"display_name": "bobby"}},
        ],
    )
    write(tmp_path / "channels.json", [{"id": "C1", "name": "general", "members": ["U1"]}])
    write(
        tmp_path / "general" / "2024-01-05.json",
        [
            {
                "type": "message",
                "subtype": "channel_join",
                "user": "U1",
                "ts": "1704448800.000100",
                "text": "<@U1> has joined the channel",
            },
            {
                "type": "message",
                "user": "U1",
                "ts": "1704448801.000200",
                "text": "<@U2> see <https://x.org/a|plan> &amp; <#C1|general>",
            },
            {
                "type": "message",
                "user": "U9",
                "ts": "1704448802.000300",
                "text": "ok",
                "user_profile": {"real_name": "Eve"},
            },
            {
                "type": "message",
                "subtype": "bot_message",
                "username": "CI",
                "ts": "1704448803.000300",
                "text": "green",
                "bot_id": "B1",
            },
            {"type": "message", "user": "U2", "ts": "1704448804.000300", "text": "", "files": [{}]},
        ],
    )
    assert turns(tmp_path) == [
        (
            "Ann Lee",
            "@bobby see plan (https://x.org/a) & #general",
            "2024-01-05T10:00:01.000+00:00",
        ),
        ("Eve", "ok", "2024-01-05T10:00:02.000+00:00"),
        ("CI", "green", "2024-01-05T10:00:03.000+00:00"),
    ]
    skipped = [each.place for each in read(tmp_path) if isinstance(each, SkippedFile)]
    assert skipped == ["channels.json", "users.json"]


def test_slack_bots_have_names_and_texts(tmp_path: Path) -> None:
    """A user without a name does not take those of the others."""
    users = [{"id": "U3", "profile": {}}, {"id": "U1", "name": "ann"}]
    write(tmp_path / "users.json", users)
    bot = {"type": "message", "bot_id": "B1", "bot_profile": {"name": "CI"}}
    rich = {"type": "rich_text", "elements": [{"elements": [{"type": "text", "text": "build 6"}]}]}
    blocks = [{"type": "section", "text": {"type": "mrkdwn", "text": "*Failed*"}}, rich]
    merged = {"title": "PR 5", "text": "Fix <!subteam^S1|@ops>", "fallback": "merged"}
    write(
        tmp_path / "general" / "2024-01-05.json",
        [
            bot | {"ts": "1704448800.0001", "text": "", "attachments": [merged]},
            bot | {"ts": "1704448801.0001", "attachments": [{"fallback": "red"}]},
            {"type": "message", "ts": "1704448802.0001", "user": "U1", "text": "<mailto:a@b|a@b>"},
            bot | {"ts": "1704448803.0001", "text": "", "blocks": blocks},
        ],
    )
    assert [each[:2] for each in turns(tmp_path)] == [
        ("CI", "PR 5\nFix @ops"),
        ("CI", "red"),
        ("ann", "a@b"),
        ("CI", "*Failed*\n\nbuild 6"),
    ]


def test_a_message_of_teams_has_its_writer_and_time(tmp_path: Path) -> None:
    message = {
        "createdDateTime": "2024-05-06T10:11:12Z",
        "from": {"user": {"displayName": "Ann"}},
        "body": {"contentType": "text", "content": "hi"},
    }
    file = write(tmp_path / "teams.json", {"messages": [message]})
    assert turns(file) == [("Ann", "hi", "2024-05-06T10:11:12.000+00:00")]


TELEGRAM = {
    "name": "Ann",
    "type": "personal_chat",
    "id": 4242,
    "messages": [
        {
            "id": 1,
            "type": "service",
            "date": "2024-01-05T10:00:00",
            "actor": "Ann",
            "action": "phone_call",
            "text": "",
        },
        {
            "id": 2,
            "type": "message",
            "date": "2024-01-05T11:00:00",
            "date_unixtime": "1704448800",
            "from": "Ann",
            "from_id": "user1",
            "text": "When do we deploy?",
        },
        {
            "id": 3,
            "type": "message",
            "date": "2024-01-05T10:00:01",
            "from": "Bob",
            "from_id": "user2",
            "text": [
                "see ",
                {"type": "link", "text": "https://x.org"},
                " and ",
                {"type": "bold", "text": "Friday"},
            ],
        },
        {
            "id": 4,
            "type": "message",
            "date": "2024-01-05T10:00:02",
            "from": None,
            "from_id": "user3",
            "photo": "a.jpg",
            "text": "",
        },
    ],
}


@pytest.mark.parametrize("of", ["one chat", "all chats"])
def test_a_telegram_export_is_read(tmp_path: Path, of: str) -> None:
    """A text is a list of runs."""
    every = {"about": "Here is the data you requested", "chats": {"about": "", "list": [TELEGRAM]}}
    file = write(tmp_path / "result.json", TELEGRAM if of == "one chat" else every)
    assert turns(file) == [
        ("Ann", "When do we deploy?", "2024-01-05T10:00:00.000+00:00"),
        ("Bob", "see https://x.org and Friday", "2024-01-05T10:00:01.000+00:00"),
    ]


def test_links_and_polls_of_telegram_are_read(tmp_path: Path) -> None:
    link = {"type": "text_link", "text": "the plan", "href": "https://x.org"}
    poll = {"question": "Pizza?", "answers": [{"text": "Yes", "voters": 2}, {"text": "No"}]}
    messages = [
        {"id": 1, "type": "message", "from": "Ann", "text": ["see ", link, "!"]},
        {"id": 2, "type": "message", "from": "Ann", "text": "", "poll": poll},
    ]
    file = write(tmp_path / "result.json", TELEGRAM | {"messages": messages})
    texts = ["see the plan (https://x.org)!", "Pizza?\n- Yes\n- No"]
    assert [text for _, text, _ in turns(file)] == texts


def test_googles_export_in_html_is_refused_by_name(tmp_path: Path) -> None:
    page = '<div class="outer-cell"><div class="content-cell">Prompted Hi<br>Hello</div></div>'
    (tmp_path / "messages.html").write_text(page)
    (found,) = read(tmp_path)
    assert isinstance(found, SkippedFile)
    assert "JSON" in found.reason


IPHONE = """\
[05.01.24, 21:41:07] Team: \u200eMessages and calls are end-to-end encrypted.
[05.01.24, 21:41:08] Ann: Shopping:
- milk

- 12:30 eggs
\u200e[06.01.24, 07:00:00] Bob: \u200eimage omitted
[06.01.24, 07:00:01] ~\u202fBob: ok: fine \u200e<This message was edited>
"""
AMERICAN = """\
[1/5/24, 9:41:07\u202fPM] Ann: Shopping:
- milk

- 12:30 eggs
[1/6/24, 7:00:01\u202fAM] Bob: ok: fine
"""
ANDROID = """\
05/01/2024, 9:41 pm - Messages and calls are end-to-end encrypted.
05/01/2024, 9:41 pm - Ann: Shopping:
- milk

- 12:30 eggs
06/01/2024, 7:00 am - Bob: <Media omitted>
06/01/2024, 7:00 am - Bob: ok: fine
"""
PLAIN = """\
2024-01-05, 21:41 - Ann: Shopping:
- milk

- 12:30 eggs
2024-01-06, 07:00 - Bob: ok: fine
"""


@pytest.mark.parametrize("text", [IPHONE, AMERICAN, ANDROID, PLAIN])
@pytest.mark.parametrize("name", ["_chat.txt", "WhatsApp Chat with Ann.txt"])
def test_a_whatsapp_chat_is_read_in_the_format_of_each_phone(
    tmp_path: Path, text: str, name: str
) -> None:
    """Dotted dates, narrow blanks, and lines that continue a message."""
    (tmp_path / name).write_text(text, encoding="utf-8")
    (first, second) = turns(tmp_path / name)
    assert first[:2] == ("Ann", "Shopping:\n- milk\n\n- 12:30 eggs")
    assert second[:2] == ("Bob", "ok: fine")
    assert [str(when)[:16] for _, _, when in (first, second)] == [
        "2024-01-05T21:41",
        "2024-01-06T07:00",
    ]


@pytest.mark.parametrize(
    "head",
    [
        "31/05/2024 à 21:05 - ",
        "31.05.24, 21:05 Uhr - ",
        "[31.05.24 kl. 21.05.12] ",
        "2024. 05. 31. 21:05 - ",
        "24. 5. 31. 오후 9:05, ",
        "2024년 5월 31일 오후 9:05, ",
        "[2024/5/31 下午9:05:12] ",
        "[31/05/2024 下午9:05:12] ",
        "٣١\u200f/٥\u200f/٢٠٢٤، ٩:٠٥ م - ",
    ],
)
def test_whatsapp_writes_times_in_the_language_of_the_phone(tmp_path: Path, head: str) -> None:
    (tmp_path / "_chat.txt").write_text(f"{head}Ann: hi\nthere\n{head}Bob: ho\n")
    found = [(who, text, str(time)[:16]) for who, text, time in turns(tmp_path)]
    assert found == [("Ann", "hi\nthere", "2024-05-31T21:05"), ("Bob", "ho", "2024-05-31T21:05")]


def test_a_time_of_whatsapp_at_the_end_of_the_calendar_is_one_fault(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TZ", "EST5")
    time.tzset()
    (tmp_path / "_chat.txt").write_text("[31.12.9999, 23:59:59] Ann: hi\n")
    assert read(tmp_path) == [
        ImportFault("_chat.txt:1", "the date does not exist; check --date-order")
    ]


def test_marks_in_a_text_of_whatsapp_do_not_end_it(tmp_path: Path) -> None:
    """The program puts the same mark before what it adds."""
    (tmp_path / "_chat.txt").write_text(
        "[05.01.24, 10:00:00] Ann: שלום \u200e(Ann) ok\n"
        "[05.01.24, 10:00:01] Ann: a.pdf • \u200e2 pages \u200edocument omitted\n"
        "[05.01.24, 10:00:02] Ann: look \u200e<attached: a.jpg> \u200e<This message was edited>\n"
        "[05.01.24, 10:00:03] Ann: \u200eYou deleted this message.\n",
        encoding="utf-8",
    )
    assert [text for _, text, _ in turns(tmp_path)] == ["שלום \u200e(Ann) ok", "a.pdf", "look"]


def test_many_marks_in_a_line_of_whatsapp_are_read_without_backtracking(tmp_path: Path) -> None:
    text = "a" + " • \u200eb" * 60 + "\nc"
    (tmp_path / "_chat.txt").write_text(f"[05.01.24, 10:00:00] Ann: {text}\n", encoding="utf-8")
    assert [said for _, said, _ in turns(tmp_path)] == [text]


@pytest.mark.parametrize(
    ("pattern", "start", "repeated"),
    [
        (front_matter._PLAIN, "a: b", " "),
        (markdown._ANCHOR, "", " "),
        (markdown._ANCHOR, "", "{#"),
        (markdown._TAGS, "", "<"),
        (markdown._TAGS, "", "<!-- >"),
        (restructured_text._ROLE, "", ":a"),
        (restructured_text._ROLE, "", "`"),
        (signal._ADDED, "", "["),
        (signal._ADDED, "", "[](./media/"),
        (slack._MARKUP, "", "<"),
        (slack._MARKUP, "", "<a|"),
        (whatsapp._ADDED, "", " "),
        (whatsapp._ADDED, "a", "\u200e<>"),
    ],
)
def test_markup_that_is_never_closed_is_searched_in_linear_time(
    pattern: re.Pattern[str], start: str, repeated: str
) -> None:
    """In quadratic time these texts take from minutes to hours."""
    text = start + repeated * (500_000 // len(repeated)) + "x"
    assert len(pattern.findall(text)) <= 1


def test_a_date_before_many_blanks_begins_no_message_of_whatsapp() -> None:
    assert not whatsapp.fits("1/5/24, " + " " * 500_000 + "x", "_chat.txt")


def test_a_notice_of_whatsapp_with_a_colon_has_no_speaker(tmp_path: Path) -> None:
    (tmp_path / "_chat.txt").write_text(
        '1/5/24, 9:41 AM - Ann created group "Trip: Rome"\n'
        "1/5/24, 9:42 AM - Ann changed the subject from “Trip: Rome” to “Rome”\n"
        '1/5/24, 9:43 AM - Bob "the boss" Lee: "quoted": yes\n',
        encoding="utf-8",
    )
    assert [each[:2] for each in turns(tmp_path)] == [('Bob "the boss" Lee', '"quoted": yes')]


def test_day_and_month_follow_from_the_order_of_messages(tmp_path: Path) -> None:
    (tmp_path / "_chat.txt").write_text(
        "[2/1/2024, 10:00:00] Ann: one\n"
        "[2/3/2024, 10:00:00] Ann: two\n"
        "[2/25/2024, 10:00:00] Ann: three\n"
    )
    assert [str(when)[:10] for _, _, when in turns(tmp_path)] == [
        "2024-02-01",
        "2024-02-03",
        "2024-02-25",
    ]


def test_a_diary_is_not_taken_for_a_chat(tmp_path: Path) -> None:
    text = (
        "2024-01-05 10:00 - bought milk\n2024-01-06 11:00 - repaired the old bicycle of my sister"
    )
    (tmp_path / "diary.txt").write_text(text)
    (entry,) = read(tmp_path)
    assert isinstance(entry, ImportItem)
    assert entry.body["content"] == f"diary\n\n{text}"


def test_a_chat_of_signal_export_is_read_as_messages(tmp_path: Path) -> None:
    text = (
        "[2024-01-05 10:00:00] Me: When?  \n"
        "[2024-01-05 10:00:07] Ann é: \n\n> When?\n\nOn Friday,\nat noon  \n(- Me: 👍 -)\n"
        "[2024-01-05 10:01:00] Ann é:   ![map.png](./media/map.png)  \n"
        "[2024-01-05 10:02:00] Me: Incoming call  \n"
        "[2024-01-05 10:03:00] Me: [plan](https://example.org) (- no -)  \n"
    )
    (tmp_path / "Ann é").mkdir()
    (tmp_path / "Ann é" / "chat.md").write_text(text, encoding="utf-8")
    assert turns(tmp_path) == [
        ("Me", "When?", "2024-01-05T10:00:00.000+00:00"),
        ("Ann é", "> When?\n\nOn Friday,\nat noon", "2024-01-05T10:00:07.000+00:00"),
        ("Me", "[plan](https://example.org) (- no -)", "2024-01-05T10:03:00.000+00:00"),
    ]


def test_the_embeds_of_discord_are_a_part_of_their_message(tmp_path: Path) -> None:
    url = "https://example.org/plan"
    embed = {
        "title": "The plan",
        "url": url,
        "description": "Deploys run on Friday.",
        "fields": [{"name": "Owner", "value": "Ann"}],
    }
    messages = [
        {"id": "1", "content": f"See {url}", "embeds": [embed], "author": {"name": "ann"}},
        {"id": "2", "content": "", "embeds": [embed], "author": {"name": "bot"}},
        {"id": "3", "content": "Good", "embeds": [], "author": {"name": "bob"}},
    ]
    told = "The plan\nDeploys run on Friday.\n"
    assert turns(write(tmp_path / "general.json", {"messages": messages})) == [
        ("ann", f"See {url}\n\n{told}Owner\nAnn", None),
        ("bot", f"{told}{url}\nOwner\nAnn", None),
        ("bob", "Good", None),
    ]


OTHERS: list[Any] = [
    {  # Discord
        "guild": {"id": "1", "name": "Team"},
        "channel": {"id": "2", "name": "general"},
        "messages": [
            {
                "id": "3",
                "type": "Default",
                "timestamp": "2024-01-05T10:00:00.123+00:00",
                "content": "When?",
                "author": {"id": "4", "name": "ann", "nickname": "Ann é"},
            },
            {
                "id": "5",
                "type": "Default",
                "timestamp": "2024-01-05T10:00:01.123+00:00",
                "content": "",
                "author": {"id": "4", "name": "ann", "nickname": "Ann é"},
            },
            {
                "id": "6",
                "type": "GuildMemberJoin",
                "timestamp": "2024-01-05T10:00:02.123+00:00",
                "content": "Joined the server.",
                "author": {"id": "4", "name": "ann", "nickname": "Ann é"},
            },
        ],
    },
    {  # Messenger
        "participants": [{"name": "Ann Ã©"}],
        "thread_path": "inbox/ann_1",
        "title": "Ann Ã©",
        "messages": [
            {"sender_name": "Ann Ã©", "timestamp_ms": 1704448801000, "photos": []},
            {"sender_name": "Ann Ã©", "timestamp_ms": 1704448800123, "content": "When?"},
        ],
    },
    {  # Matrix
        "room_name": "general",
        "messages": [
            {
                "type": "m.room.member",
                "sender": "x",
                "content": {"membership": "join"},
                "origin_server_ts": 1,
            },
            {
                "type": "m.room.message",
                "sender": "Ann é",
                "content": {"msgtype": "m.text", "body": "When?"},
                "origin_server_ts": 1704448800123,
                "event_id": "$1",
            },
        ],
    },
]


OTHERS += [
    {"messages": [{"text": "When?"} | others]}
    for others in (
        {  # Google Chat
            "creator": {"name": "Ann é", "email": "ann@example.org"},
            "created_date": "Friday, January 5, 2024 at 10:00:00\u202fAM UTC",
        },
        {"sender": "Ann é", "createdAt": "2024-01-05T10:00:00Z"},  # LibreChat
        {"sender_full_name": "Ann é", "timestamp": 1704448800},  # Zulip
    )
]


@pytest.mark.parametrize("value", OTHERS)
def test_exports_of_other_messengers_are_read(tmp_path: Path, value: Any) -> None:
    (found,) = turns(write(tmp_path / "export.json", value))
    assert (*found[:2], str(found[2])[:19]) == ("Ann é", "When?", "2024-01-05T10:00:00")


@pytest.mark.parametrize(
    "value",
    [
        {"name": "app", "version": "1.0"},
        [1, 2],
        [],
        {},
        "text",
        [{"id": 1, "total": 3}],
        [{"id": "1", "rating": "up", "content": '{"tags": []}'}],
    ],
)
def test_other_json_is_refused_by_name(tmp_path: Path, value: Any) -> None:
    """It never becomes a memory of raw JSON."""
    file = write(tmp_path / "package.json", value)
    reason = "is neither a chat export nor a list of memories"
    assert read(tmp_path) == [SkippedFile("package.json", reason)]
    assert read(file) == [ImportFault("package.json", reason)]


@pytest.mark.parametrize(
    "value",
    [
        [{"content": "tea is hot", "tags": ["t"]}],
        {"memories": [{"content": "tea is hot", "tags": ["t"]}], "limit": 50},
    ],
)
def test_lists_of_memories_are_read(tmp_path: Path, value: Any) -> None:
    (found,) = read(write(tmp_path / "memories.json", value))
    assert isinstance(found, ImportItem)
    assert (found.body["content"], found.body["tags"]) == ("tea is hot", ["t"])


def test_two_exports_of_a_talk_have_the_same_sources(tmp_path: Path) -> None:
    """A newer export adds only what is new."""
    first = write(tmp_path / "may" / "conversations.json", [chatgpt_talk()])
    second = write(tmp_path / "june" / "conversations.json", [chatgpt_talk()])
    one, other = (
        [each.body["source_id"] for each in read(file) if isinstance(each, ImportItem)]
        for file in (first, second)
    )
    assert one == other == ["chatgpt:c-1#q1", "chatgpt:c-1#a2", "chatgpt:c-1#q2"]


ACTIVITY = {"header": "Gemini Apps", "title": "Prompted When?", "safeHtmlItem": [{"html": "Now"}]}
CANVAS = {
    "header": "Gemini",
    "title": "Created Gemini Canvas titled A",
    "subtitles": [{"name": "B"}],
}
GROK = {
    "conversations": [
        {"conversation": {"id": "c"}, "responses": [grok_response("r", None, "When?", 1e9)]}
    ]
}
SHAPES = [
    [chatgpt_talk()],
    [ACTIVITY],
    [CANVAS],
    GROK,
    TELEGRAM,
    *OTHERS,
    [{"uuid": "1", "chat_messages": [{"uuid": "a"}]}],
]
VALUES = st.sampled_from([None, 1, float("nan"), "x", [], {}, [[]], [None], {"type": []}, 1e300])


@pytest.mark.slow
@settings(max_examples=300)
@given(st.data())
def test_no_value_makes_an_export_unreadable(
    tmp_path_factory: pytest.TempPathFactory, data: st.DataObject
) -> None:
    """A damaged message is a fault or left out."""
    value = deepcopy(data.draw(st.sampled_from(SHAPES)))
    place: Any = value
    while True:
        keys = [*place] if isinstance(place, dict) else [*range(len(place))]
        key = data.draw(st.sampled_from(keys))
        if not (isinstance(place[key], dict | list) and place[key]) or data.draw(st.booleans()):
            break
        place = place[key]
    place[key] = data.draw(VALUES)
    assert read(write(tmp_path_factory.getbasetemp() / "export.json", value))
