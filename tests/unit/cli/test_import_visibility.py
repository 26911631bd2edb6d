"""A person's own chats are imported as private; a team's channels are shared."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.support.folders import write
from tests.support.import_files import Read, in_a_folder_in_utc

__all__ = ["in_a_folder_in_utc"]

TIME = "2024-01-05T10:00:00Z"
SLACK = [{"type": "message", "user": "U1", "text": "When?", "ts": "1704448800.000100"}]


def discord(kind):
    message = {"author": {"name": "Ann"}, "content": "When?", "timestamp": TIME}
    return {"channel": {"name": "general", "type": kind}, "messages": [message]}


def zulip(kind):
    message = {"sender_full_name": "Ann", "text": "When?", "timestamp": 1704448800, "type": kind}
    return {"messages": [message]}


PERSONAL = {
    "claude": [
        {"uuid": "1", "name": "Trip", "chat_messages": [{"sender": "human", "text": "When?"}]}
    ],
    "roles": [{"role": "user", "content": "When?"}, {"role": "assistant", "content": "Soon"}],
    "named": {
        "messages": [{"sender": "Ann", "text": "When?"}, {"sender": "assistant", "text": "Soon"}]
    },
    "messenger": {
        "participants": [{"name": "Ann"}],
        "thread_path": "inbox/ann_1",
        "messages": [{"sender_name": "Ann", "timestamp_ms": 1704448800123, "content": "When?"}],
    },
    "matrix": {"room_name": "Ann", "messages": [{"sender": "Ann", "content": {"body": "When?"}}]},
    "google": {"messages": [{"creator": {"name": "Ann"}, "text": "When?"}]},
    "discord": discord("DirectTextChat"),
    "zulip": zulip("private"),
}
OF_TEAM = {"discord": discord("GuildTextChat"), "zulip": zulip("stream")}


def visibilities(name, value, **options):
    read = Read(name, json.dumps(value), **options)
    assert read.bodies, read.errors
    return set(read.field("visibility"))


@pytest.mark.parametrize("kind", PERSONAL)
def test_a_persons_chat_is_private_unless_it_is_shared(kind):
    assert visibilities("chat.json", PERSONAL[kind]) == {"private"}
    assert "see --share" in Read("chat.json").notes
    assert visibilities("chat.json", PERSONAL[kind], share=True) == {"global"}


@pytest.mark.parametrize("kind", OF_TEAM)
def test_a_teams_channel_has_the_default_visibility(kind):
    assert visibilities("chat.json", OF_TEAM[kind]) == {None}


def test_a_chat_of_whatsapp_is_private():
    assert Read("_chat.txt", "[05/01/2024, 10:00:00] Ann: When?\n").field("visibility") == [
        "private"
    ]


@pytest.mark.parametrize(
    ("channel", "visibility"),
    [("general", None), ("board", "private"), ("D01ABCDEF", "private"), ("mpdm-a--b-1", "private")],
)
def test_only_the_open_channels_of_slack_are_shared(channel, visibility):
    Path("groups.json").write_text(json.dumps([{"id": "G1", "name": "board"}]))
    Path(channel).mkdir()
    assert visibilities(f"{channel}/2024-01-05.json", SLACK) == {visibility}


LOGS = {
    "messages.json": '[{"ID": 1, "Timestamp": "2024-01-05 10:00:00", "Contents": "When?"}]',
    "messages.csv": "ID,Timestamp,Contents,Attachments\n1,2024-01-05 10:00:00+00:00,When?,\n",
    "chat.csv": "timestamp,sender,message\n2024-01-05 10:00,Ann,When?\n",
    "channel.csv": "AuthorID,Author,Date,Content\n1,Ann,2024-01-05 10:00,When?\n",
    "chat.json": '[{"sender": "Ann", "text": "When?"}]',
    "typed.json": '[{"sender": "Ann", "text": "When?", "type": "message"}]',
    "room.json": '{"messages": [{"sender": "Ann", "text": "When?"}]}',
    "thread.json": json.dumps(discord("GuildPrivateThread")),
    "log.chat": "[2024-01-05 10:00] ann: When?\n",
}


@pytest.mark.parametrize("name", LOGS)
def test_a_chat_that_is_not_known_to_be_a_teams_is_private_and_scrubbed(name):
    read = Read(name, LOGS[name])
    assert (read.field("visibility"), read.field("scrub")) == (["private"], [True])
    assert Read(name, share=True).field("visibility") == ["global"]


@pytest.mark.parametrize(
    "record",
    [
        {"text": "Opens at nine", "date": TIME},
        {"content": "Opens at nine", "who": "Ann", "created_at": TIME},
        {"title": "Hours", "content": "Opens at nine", "author": "Ann", "date": TIME},
        {"text": "Fix the clock", "author": "Ann", "date": TIME, "type": "commit"},
        {"body": "Fix the clock", "user": "Ann", "date": TIME, "type": "Pull request"},
    ],
)
def test_a_record_that_is_no_message_has_the_default_visibility(record):
    assert visibilities("facts.json", [record]) == {None}


@pytest.mark.parametrize(
    ("signs", "visibility"),
    [
        (("conversations.json", "user.json"), "private"),
        (("conversations.json", "users.json"), "private"),
        (("Messages/index.json", "Account/user.json"), "private"),
        (("users.json", "channels.json"), None),
    ],
)
def test_every_file_in_a_persons_export_is_private_and_scrubbed(signs, visibility):
    write(Path("export"), dict.fromkeys(signs, "[]"))
    files = {"feedback.json": '[{"content": "Wrong dose"}]', "uploads/letter.md": "Dear Ann"}
    write(Path("export"), files)
    for name in ("export", "export/uploads", "export/feedback.json"):
        read = Read(name)
        assert set(read.field("visibility")) == {visibility}
        assert set(read.field("scrub")) == {visibility and True}


def test_of_hidden_folders_only_the_guides_of_a_repository_are_read():
    hidden = (".github/settings.json", ".github/.draft.md", ".notes/plan.md", ".github/.old/a.md")
    read = (".github/SECURITY.md", ".gitlab/issue_templates/bug.md")
    write(Path("repo"), {name: f'["The text of {name}"]' for name in (*hidden, *read)})
    texts = "".join(Read("repo").field("content"))
    assert tuple(name for name in (*hidden, *read) if name in texts) == read
