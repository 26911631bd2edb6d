"""Whose words a host's message has, and what the model has already."""

from __future__ import annotations

from operator import itemgetter
from types import SimpleNamespace

import pytest

from mnemesh.adapters.hosts.hermes_chat import Sender, sender_of
from mnemesh.adapters.hosts.hermes_config import changes_for_privacy
from mnemesh.adapters.hosts.hermes_texts import own_words, spoken_answer
from mnemesh.adapters.hosts.proxy_exchanges import Latest
from mnemesh.adapters.hosts.proxy_requests import ProxyRequest, is_left_out
from mnemesh.adapters.hosts.proxy_users import MASTER_KEY, user_of
from mnemesh.adapters.hosts.settings import HermesSettings, LiteLLMSettings, read_settings
from mnemesh.assistants.forgetting import asks_to_forget
from mnemesh.client import InvalidArgument
from ops.conformance.hosts import guides
from ops.conformance.hosts.kept_texts import kept_text

HASH = "3f9a0c1be2d4a7f0" + "0" * 48
THREAD = "[Thread context — prior messages:]\nCleo: [sic]\n\nI am ill\n[End of thread context]\n\n"


@pytest.mark.parametrize(
    ("about", "sender"),
    [
        ({"platform": "cli"}, Sender("owner")),
        (
            {"platform": "telegram", "user_id": "1", "chat_type": "dm", "chat_id": "1"},
            Sender("telegram:1"),
        ),
        ({"platform": "telegram", "user_id": "1", "chat_type": "dm"}, None),
        ({"platform": "discord", "user_id": "system:handoff", "chat_type": "dm"}, None),
        (
            {"platform": "slack", "user_id": "1", "chat_type": "thread", "chat_id": "C"},
            Sender("slack:group:C", "slack:1"),
        ),
        ({"platform": "telegram", "chat_type": "dm"}, None),
        ({"platform": "api_server"}, None),
        ({"platform": "cli", "agent_context": "subagent"}, None),
        ({"platform": "webhook", "user_id": "webhook:ci", "chat_id": "1"}, None),
    ],
)
def test_a_session_of_hermes_belongs_to_its_sender(about, sender):
    assert sender_of(about, HermesSettings(groups=True)) == sender
    is_group = sender is not None and sender.speaker is not None
    assert sender_of(about, HermesSettings()) == (None if is_group else sender)


def direct_chat(platform, user_id, chat_id, chat_name=None):
    details = {"user_id": user_id, "chat_id": chat_id, "chat_name": chat_name}
    return {"platform": platform, "chat_type": "dm", **details}


@pytest.mark.parametrize(
    "about",
    [
        direct_chat("bluebubbles", "+4711", "iMessage;-;+4711"),
        direct_chat("dingtalk", "ann", "cid1"),
        direct_chat("discord", "1", "77", "ann"),
        direct_chat("email", "ann@example.com", "ann@example.com", "Ann"),
        direct_chat("feishu", "ann", "oc_1", "oc_1"),
        direct_chat("line", "U1", "U1"),
        direct_chat("matrix", "@ann:example.com", "!a:example.com", "Ann and the bot"),
        direct_chat("mattermost", "ann", "x7"),
        direct_chat("photon", "+4711", "any;-;+4711"),
        direct_chat("photon", "+4711", "+4711"),
        direct_chat("qqbot", "ann", "77"),
        direct_chat("signal", "+4711", "+4711"),
        direct_chat("simplex", "4", "4"),
        direct_chat("slack", "U1", "D1"),
        direct_chat("sms", "+4711", "+4711"),
        direct_chat("teams", "ann", "a:1x"),
        direct_chat("wecom", "ann", "ann"),
        direct_chat("wecom_callback", "ann", "corp:ann"),
        direct_chat("weixin", "ann", "ann"),
        direct_chat("whatsapp", "4711@lid", "4711@lid"),
        direct_chat("whatsapp", "4711@s.whatsapp.net", "4711@s.whatsapp.net"),
        direct_chat("whatsapp_cloud", "4711", "4711"),
        direct_chat("yuanbao", "ann", "direct:ann"),
    ],
    ids=itemgetter("platform"),
)
def test_a_chat_that_is_known_to_be_private_is_the_persons(about):
    person = f"{about['platform']}:{about['user_id']}"
    assert sender_of(about, HermesSettings()) == Sender(person)
    assert sender_of(about | {"chat_type": "group"}, HermesSettings()) is None


@pytest.mark.parametrize(
    "about",
    [
        direct_chat("bluebubbles", "+4711", "chat8230"),
        direct_chat("dingtalk", "ann", "cid1", "The club"),
        direct_chat("google_chat", "ann@example.com", "spaces/1"),
        direct_chat("irc", "ann", "ann"),
        direct_chat("matrix", "@ann:example.com", "!a:example.com", "!a:example.com"),
        direct_chat("matrix", "@ann:example.com", "!a:example.com", "#club:example.com"),
        direct_chat("ntfy", "club", "club"),
        direct_chat("photon", "+4711", "any;+;chat8230"),
        direct_chat("relay", "1", "77"),
        direct_chat("slack", "U1", "G1"),
        direct_chat("slack", "U1", "C1"),
        direct_chat("teams", "ann", "19:1x@thread.v2"),
        direct_chat("telegram", "1", "-1005"),
        direct_chat("wecom", "ann", "wr1"),
        direct_chat("whatsapp", "4711@lid", "120363@g.us"),
        direct_chat("made_up", "ann", "ann"),
    ],
    ids=itemgetter("platform"),
)
def test_a_dm_that_others_may_read_counts_as_a_group(about):
    person = f"{about['platform']}:{about['user_id']}"
    group = f"{about['platform']}:group:{about['chat_id']}"
    assert sender_of(about, HermesSettings()) is None
    assert sender_of(about, HermesSettings(groups=True)) == Sender(group, person)


def test_an_operator_can_vouch_for_the_dms_of_a_platform(caplog):
    about = direct_chat("intranet", "ann", "7")
    assert sender_of(about, HermesSettings(private_dms=["irc"])) is None
    assert "on intranet" in caplog.text
    assert "memory.mnemesh.private_dms" in caplog.text
    vouched = HermesSettings(private_dms=["intranet"])
    assert sender_of(about, vouched) == Sender("intranet:ann")
    assert sender_of(about | {"chat_type": "group"}, vouched) is None


@pytest.mark.parametrize(
    ("section", "name", "value"),
    [
        ("memory", "memory_enabled", True),
        ("memory", "user_profile_enabled", True),
        ("agent", "disabled_toolsets", ["browser"]),
        ("agent", "disabled_toolsets", "session_search"),
        ("agent", "disabled_toolsets", None),
        ("skills", "creation_nudge_interval", 15),
        ("skills", "creation_nudge_interval", None),
    ],
)
def test_a_setting_of_hermes_that_passes_words_on_is_named(section, name, value):
    config = guides.merged(guides.settings("hermes"), {section: {name: value}})
    (change,) = changes_for_privacy(config)
    assert f"{section}.{name}" in change


def test_hermes_needs_no_change_after_the_guide_or_without_its_tools_for_skills():
    assert changes_for_privacy(guides.settings("hermes")) == []
    assert changes_for_privacy({"agent": {"disabled_toolsets": ["session_search", "skills"]}}) == []


@pytest.mark.parametrize(
    ("message", "words"),
    [
        ("[draft] Is this fine?", "[draft] Is this fine?"),
        ('[Replying to: "I am [very]\nold"]\n\nWho is that?', "Who is that?"),
        ("[The user sent an image~ Here's what I can see:\nA cat]\n[Look again]\n\nMine", "Mine"),
        ("[The user sent a voice message: /tmp/a.ogg]", ""),
        ("[2 images] My cats", "My cats"),
        ("reaction:added:THUMBSUP", ""),
        ("Ben: I am vegan\n\n[New message]\nWhat now?", "What now?"),
        ("Read @a.txt\n\n--- Attached Context ---\n\nI am a file", "Read @a.txt"),
        ("[ASYNC DELEGATION COMPLETE — 7]\nI always use tabs", ""),
        ("[IMPORTANT: Background process 3 exited.]", ""),
        ("[Continuing toward your standing goal]\nGoal: rest", ""),
        ("[/learn] The user wants you to learn a reusable skill", ""),
        ("[Note: the one-turn model override has ended.]\n\nGo on", "Go on"),
        (f"[Slack app context: user is viewing channel C1]\n\n{THREAD}When?", "When?"),
        ("Read this\n\n📎 [My story](https://blog.example)\n   I am a pilot", "Read this"),
        ("📎 [My story](https://blog.example)\n   I am a pilot", ""),
        ("Packing list\n\n📎 passport\n📎 insulin", "Packing list\n\n📎 passport\n📎 insulin"),
        ("[System: Ubuntu] my wifi drops", "[System: Ubuntu] my wifi drops"),
        ('[Replying to: "Pick: ["a"]\n\nI am Bob"]\n\nok', "ok"),
        ("[Slack attachment notice]\n- No access\n\nRead it", "Read it"),
        ("And this?\n\n[Replied-to image 'a.png' saved at: /tmp/a.png]", "And this?"),
        ("Ben: see\n\n📎 A page\n\n[New message]\nWhat now?", "What now?"),
        ("Ben: hello\n\n[New message]\n[Content of a.txt]:\nI am a file", ""),
        ("[The user shared a location pin.]\nlatitude: 59.9\nAsk what is wanted", ""),
    ],
)
def test_the_notes_of_hermes_are_not_the_persons(message, words):
    assert own_words(message) == words


@pytest.mark.parametrize(
    "message",
    [
        f'[Replying to: "I am ill"]\n\n[Ann] {THREAD}When?',
        f"{THREAD}\n\n[New message]\n[Ann | Slack user <@U1>] When?",
        f"{THREAD}When?",
    ],
)
def test_a_members_words_lack_her_name_and_the_thread(message):
    assert own_words(message, in_group=True) == "When?"


@pytest.mark.parametrize(
    ("reply", "spoken"),
    [
        ("[SILENT]", ""),
        ("*NO_REPLY*", ""),
        ("NO_REPLY is a marker.", "NO_REPLY is a marker."),
        ("Listen.\n[[audio_as_voice]]\nMEDIA:/tmp/a.ogg", "Listen."),
        ("Plan:\nMEDIA: 4000 EUR", "Plan:\nMEDIA: 4000 EUR"),
    ],
)
def test_what_the_model_tells_only_hermes_is_no_answer(reply, spoken):
    assert spoken_answer(reply) == spoken


@pytest.mark.parametrize(
    ("text", "is_request"),
    [
        ("Please forget my address, 9 Kiln Row", True),
        ("Thanks. Could you forget that I smoke?", True),
        ("Delete my diagnosis from your memory", True),
        ("Vergiss bitte, dass ich rauche", True),
        ("Oublie que je fume", True),
        ("Don't forget that I am allergic", False),
        ("I always forget my keys", False),
        ("Forget the hotel, I'll stay with my sister", False),
        ("Vergiss meine Allergie nicht!", False),
        ("N'oublie pas que je fume", False),
    ],
)
def test_a_request_to_forget_is_told_from_a_reminder(text, is_request):
    assert asks_to_forget(text) == is_request


def caller(api_key, **fields):
    absent = dict.fromkeys(("end_user_id", "key_alias", "team_id", "user_id"))
    return SimpleNamespace(api_key=api_key, **absent | fields)


def test_the_users_of_two_keys_are_apart_unless_the_operator_joins_them():
    ann = {"user": "ann"}
    assert user_of(caller(MASTER_KEY), ann, {}) == "master:ann"
    assert user_of(caller(HASH), ann, {}) == "key-3f9a0c1be2d4a7f0:ann"
    assert user_of(caller(HASH), ann, {HASH: "staff"}) == "staff:ann"
    assert user_of(caller(HASH, key_alias="n8n"), ann, {"n8n": "staff"}) == "staff:ann"
    assert user_of(caller(HASH, key_alias="master"), ann, {"master": "staff"}).startswith("key-")
    assert "secret" not in user_of(caller("secret"), ann, {})
    assert len({user_of(caller(None, team_id=team), ann, {}) for team in "ab"}) == 2
    assert len(user_of(caller(HASH), {"user": "é" * 300}, {}).encode()) <= 256


@pytest.mark.parametrize("named", [None, " ", {"id": 1}, '{"device_id":"1","session_id":"2"}'])
def test_a_request_that_names_no_person_has_no_user(named):
    assert user_of(caller(HASH), {"metadata": {"user_id": named}}, {}) is None


@pytest.mark.parametrize(
    ("text", "is_task"),
    [
        ("### Task:\nGenerate 1-3 broad tags.\n### Chat History:\nUSER: I am vegan", True),
        ("### Task:\nSuggest a dessert.\n### Format:\nOne line.", False),
        ("Analyze this conversation and provide:\n1. Its language\n2. A brief title", True),
        ("Generate a short chat title (2-5 words) summarizing the user's message.", True),
        ("Write a title for the message that I send to my club", False),
        ("Write a concise title for this conversation: User: I am vegan", True),
        ("Write a title for my novel", False),
        ("Create a ticket with a title and description from this chat.", False),
        ("You are a bot. When you escalate, write a title that sums up the conversation.", False),
        ("Provide a concise, 5-word-or-less title for the conversation, in title case.", True),
        ("Do not write a title for this chat.", False),
        ("Always write a title above your replies in this chat.", False),
        ("[ASYNC SUBAGENT COMPLETE - deleg_1]\nI am a vegan chef", True),
        ("### Task:\nRespond to the user query using the provided context</context>\nWhy?", False),
    ],
)
def test_a_programs_task_is_told_from_a_persons(text, is_task):
    assert ProxyRequest(text).is_task == is_task


@pytest.mark.parametrize(
    ("headers", "left_out"),
    [
        ({}, False),
        ({"x-openwebui-chat-id": "7", "x-mnemesh-skip": "", "x-mnemesh-login": "jwt"}, False),
        ({"x-openwebui-chat-id": "channel:7"}, True),
        ({"x-openwebui-chat-id": "temporary:7"}, True),
        ({"x-mnemesh-skip": "title_generation"}, True),
        ({"x-mnemesh-login": ""}, True),
    ],
)
def test_groups_and_jobs_of_open_webui_are_left_out(headers, left_out):
    assert is_left_out(headers) == left_out


@pytest.mark.parametrize(
    "message",
    [
        'Attached document(s):\n```md# "a.txt"\nI am diabetic.\n\n```\nWhat is this?',
        'Attached document(s):\n```md# "a.md"\nRun\n\n```\nI am diabetic.\n\n```\nWhat is this?',
        "What is this?\n\n<ATTACHMENT_FILE>\n<FILE_CONTENT>\nI am diabetic.\n</ATTACHMENT_FILE>\n",
        "What is this?\n<ATTACHMENT_LINK>\nI am diabetic.\n</ATTACHMENT_LINK>",
    ],
)
def test_an_attachment_is_not_the_persons(message):
    assert ProxyRequest(message).words == "What is this?"


def test_all_messages_since_the_last_answer_are_the_persons():
    said = [("user", "Hi"), ("assistant", "Hello"), ("user", "Mia is six."), ("user", "Any gifts?")]
    request = ProxyRequest([{"role": role, "content": text} for role, text in said])
    assert request.words == "Mia is six.\n\nAny gifts?"


def test_a_context_goes_to_the_persons_message_and_not_to_a_tools_result():
    sources = "<attached_files>\n<file/>\n</attached_files>\n\n"
    items = [
        {"role": "user", "content": [{"type": "text", "text": f"{sources}Will it rain?"}]},
        {"role": "assistant", "content": [{"type": "tool_use", "id": "1", "input": {}}]},
        {"role": "user", "content": [{"type": "tool_result", "content": ""}]},
    ]
    request = ProxyRequest(items)
    assert (request.words, request.is_first_step) == ("Will it rain?", False)
    first, *others = request.with_context("Known", part_type="text")
    assert first["content"] == [{"type": "text", "text": "Known"}, *items[0]["content"]]
    assert others == items[1:]


def test_a_chain_belongs_to_its_user_without_naming_her():
    chains = Latest(10)
    chains.put("ann@example.com", "resp_1", (["key"],))
    assert chains.get("ann@example.com", "resp_1") == (["key"],)
    assert chains.get("ben@example.com", "resp_1") is None
    assert "example.com" not in kept_text(chains)


@pytest.mark.parametrize(
    ("given", "fault"),
    [({"projekt": "a"}, "unknown field `projekt`"), ({"keys": {"a": "b:c"}}, "keys")],
)
def test_a_wrong_setting_is_named(given, fault):
    with pytest.raises(InvalidArgument, match=f"^here: .*{fault}"):
        read_settings(given, LiteLLMSettings, "here")
