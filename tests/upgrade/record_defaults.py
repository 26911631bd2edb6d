"""Stores what `defaults.py` describes, and records what the node shows of it."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

from tests.upgrade import defaults
from tests.upgrade.defaults import FORGOTTEN_SESSION, HISTORY, UNSCRUBBED_SESSION
from tests.upgrade.released import Released

CHAT_BEGAN_S = 1_700_000_000


def store_defaults(a: Released) -> None:
    store_sessions(a)
    import_chat(a)
    store_notes(a)


def store_sessions(a: Released) -> None:
    a.post("/api/agents", name=UNSCRUBBED_SESSION["agent_id"])
    for session in (UNSCRUBBED_SESSION, FORGOTTEN_SESSION):
        for end in range(2, len(HISTORY) + 1, 2):
            a.post("/api/sessions/append", messages=HISTORY[:end], **session)
        turns = a.get("/api/sessions/transcript", **session)["turns"]
        assert [each["content"] for each in turns] == [each["content"] for each in HISTORY]

    turns = a.get("/api/sessions/transcript", **FORGOTTEN_SESSION)["turns"]
    (turn,) = (each for each in turns if each["content"] == defaults.PASSWORD_MESSAGE)
    owner = {key: FORGOTTEN_SESSION[key] for key in ("agent_id", "user_id")}
    a.post("/api/memory/forget", id=turn["id"], **owner)


def import_chat(a: Released) -> None:
    a.post("/api/agents", name=defaults.IMPORTER)
    export = json.dumps([chatgpt_conversation()], indent=1)
    a.write_at_home(defaults.CHATGPT_EXPORT, export)
    a.import_from_home(defaults.CHATGPT_EXPORT, "--agent", defaults.IMPORTER)
    stored = a.texts_by_id(defaults.IMPORTER).values()
    assert len(stored) == len(defaults.CHATGPT_MESSAGES)
    assert any(defaults.PASSWORD in each for each in stored)


def chatgpt_conversation() -> dict[str, Any]:
    """`CHATGPT_MESSAGES` as a tree with one branch."""
    last = "root"
    mapping: dict[str, Any] = {last: {"id": last, "message": None, "parent": None, "children": []}}
    for number, said in enumerate(defaults.CHATGPT_MESSAGES):
        name = f"message-{number}"
        message = {
            "id": name,
            "author": {"role": said["role"]},
            "create_time": CHAT_BEGAN_S + 10 * number,
            "content": {"content_type": "text", "parts": [said["content"]]},
            "recipient": "all",
        }
        mapping[name] = {"id": name, "message": message, "parent": last, "children": []}
        mapping[last]["children"].append(name)
        last = name
    return {
        "title": "Nightly backups",
        "create_time": CHAT_BEGAN_S,
        "conversation_id": defaults.CHATGPT_CONVERSATION,
        "mapping": mapping,
        "current_node": last,
    }


def store_notes(a: Released) -> None:
    for agent in (defaults.WITHOUT_USERS, defaults.WITH_ERASED_USER, defaults.WITH_USERS):
        a.post("/api/agents", name=agent)
    for text in defaults.WITHOUT_USERS_NOTES:
        a.remember(defaults.WITHOUT_USERS, text)

    a.remember(defaults.WITH_ERASED_USER, defaults.ERASED_NOTE, user_id=defaults.ERASED_USER)
    a.erase("user", defaults.ERASED_USER, "--agent", defaults.WITH_ERASED_USER)

    a.remember(defaults.WITH_USERS, defaults.GUEST_NOTE, user_id=defaults.GUEST)
    for visibility, text in defaults.GENERAL_NOTES.items():
        a.remember(defaults.WITH_USERS, text, visibility=visibility)


def ask_defaults(values: Callable[..., None]) -> None:
    """Ask for all that was stored."""
    for session in (UNSCRUBBED_SESSION, FORGOTTEN_SESSION):
        values("/api/sessions/transcript", **session)
    for agent in (defaults.IMPORTER, defaults.WITHOUT_USERS, defaults.WITH_USERS):
        values("/api/memories", agent_id=agent)
    for agent, user in (
        (defaults.WITH_ERASED_USER, defaults.ERASED_USER),
        (defaults.WITH_USERS, defaults.GUEST),
    ):
        values("/api/memories", agent_id=agent, user_id=user, include_general=False)
