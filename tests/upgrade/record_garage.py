"""Stores what `garage.py` describes, and records what the tests need to continue it."""

from __future__ import annotations

import json
import shlex
import tempfile
from pathlib import Path
from typing import Any

from tests.support.assistants import make_repository
from tests.support.chat_server import Status, serve_chat
from tests.upgrade import garage
from tests.upgrade.garage import ADVISER, AUTHOR, CODER, PROJECT, REMOTE_AUTHOR, WATCHER, Assistant
from tests.upgrade.launch import for_user
from tests.upgrade.released import Released
from tests.upgrade.replay import until


def store_garage(a: Released, b: Released) -> dict[str, Any]:
    """Store all but the waiting text; returns the `mirrors`, `hook_options` and `sources`."""
    a.post("/api/projects", name=PROJECT)
    ticket = a.post(f"/api/projects/{PROJECT}/tickets", ttl_seconds=86_400, uses=1)["ticket"]
    b.cli("join", ticket)
    a.post("/api/agents", name=REMOTE_AUTHOR, project=PROJECT)
    for agent in garage.AGENTS:
        policy = "shared" if agent == WATCHER else "isolated"
        b.post("/api/agents", name=agent, project=PROJECT, read_policy=policy)
    return {
        "mirrors": {name: store_mirror(a, b, name) for name in garage.MIRRORS},
        "hook_options": capture_sessions(b),
        "sources": store_claims(b),
    }


def store_mirror(a: Released, b: Released, name: str) -> dict[str, Any]:
    """Let a mirror fall behind; returns its saved `position` and the `ids` of its notes."""
    mirror, ids = garage.MIRRORS[name], dict[str, str]()
    user = for_user(mirror.user)

    def share(fate: str, author: str, text: str) -> None:
        home = a if author == REMOTE_AUTHOR else b
        fields = {"visibility": "global", "tags": mirror.tags} | user
        ids[fate] = home.remember(author, garage.note(name, text), **fields)
        until(lambda: b.has(WATCHER, ids[fate], mirror.user))

    def change(verb: str, fate: str, **fields: str) -> None:
        author, _ = garage.NOTES[fate]
        home = a if author == REMOTE_AUTHOR else b
        home.post(f"/api/memory/{verb}", agent_id=author, id=ids[fate], **user, **fields)

    for fate, (author, text) in garage.NOTES.items():
        share(fate, author, text)
    news, position = garage.follow(b.workspace, mirror, 0)
    assert news.keys() == {*ids.values()}
    change("forget", "removed before the position")
    news, position = garage.follow(b.workspace, mirror, position)
    assert news == {ids["removed before the position"]: None}

    change("forget", "forgotten")
    change("forget", "forgotten at the peer")
    change("delete", "deleted")
    change("modify", "made private", visibility="private")
    change("modify", "edited", content=garage.note(name, garage.WRITTEN_UNSEEN["edited"]))
    share("added", AUTHOR, garage.WRITTEN_UNSEEN["added"])
    until(lambda: not b.has(WATCHER, ids["forgotten at the peer"], mirror.user))
    return {"position": position, "ids": ids}


def capture_sessions(b: Released) -> list[str]:
    """Begin three sessions; returns the options of the installed hook, apart from its path."""
    with tempfile.TemporaryDirectory() as scratch:
        folder = make_repository(Path(scratch, "garage"), garage.REMOTE)
        command = install_hook(b, folder)
        transcript = b.workspace.with_name(garage.TRANSCRIPT)
        interrupt_answer(Assistant(command, "interrupted", folder, transcript))
        until(lambda: garage.turns_of(b, "interrupted") == [*garage.CAPTURED])

        informed = Assistant(command, "informed", folder)
        informed.send("SessionStart", source="startup")
        b.remember(CODER, garage.SHOWN, visibility="private")
        until(lambda: garage.SHOWN in informed.prompt(garage.SHOWN_PROMPT))

        personal = install_hook(b, folder, "--user", garage.DEVELOPER)
        Assistant(personal, "personal", folder).prompt(garage.PERSONAL_PROMPT)
        until(lambda: garage.turns_of(b, "personal", user_id=garage.DEVELOPER))
    return [each for each in command if each.startswith("--") and not each.startswith("--path=")]


def install_hook(b: Released, folder: Path, *options: str) -> list[str]:
    """The command that the release writes into the settings of Claude Code."""
    settings = folder.with_name("settings.json")
    chosen = ("--agent", CODER, "--settings", str(settings), "--no-mcp", *options)
    b.cli("hooks", "install", "claude-code", *chosen)
    (hook,) = json.loads(settings.read_text())["hooks"]["UserPromptSubmit"][0]["hooks"]
    settings.unlink()
    return shlex.split(hook["command"])


def interrupt_answer(assistant: Assistant) -> None:
    """Play the captured turns, and an answer after which no Stop event comes."""

    def write(role: str, text: str) -> None:
        assert assistant.transcript is not None
        line = {
            "type": role,
            "message": {"role": role, "content": [{"type": "text", "text": text}]},
        }
        with assistant.transcript.open("a") as file:
            print(json.dumps(line), file=file)

    assistant.send("SessionStart", source="startup")
    for role, text in garage.CAPTURED:
        write(role, text)
        if role == "user":
            assistant.prompt(text)
        else:
            assistant.send("Stop", last_assistant_message=text)
    write("assistant", garage.INTERRUPTED_ANSWER)


def store_claims(b: Released) -> dict[str, str]:
    """Let a scripted model read one text after another; returns their ids by claim."""
    sources = {}
    with serve_chat() as chat:
        b.configure(language_model=chat.settings(**garage.MODEL))
        b.post("/api/reload")
        for said in (garage.CAR, garage.OLD_TOWN, garage.TOWN, garage.DOG):
            garage.script_claim(chat, said)
            sources[said.claim] = garage.tell(b, said)
            until(lambda said=said: said.claim in garage.claims_of(b, said.user))
        garage.script_claim(chat, garage.SUPPLIER)
        garage.tell(b, garage.SUPPLIER)
        until(lambda: garage.SUPPLIER.claim in json.dumps(garage.pending_proposals(b)))
        b.configure(language_model={})
        b.post("/api/reload")
    return sources


def leave_text_waiting(b: Released) -> None:
    """Stop the node while its model is down, and take the model's address out of its settings."""
    with serve_chat() as chat:
        chat.script.extend(100 * [Status(503)])
        b.configure(language_model=chat.settings(**garage.MODEL))
        b.post("/api/reload")
        garage.tell(b, garage.WAITING)
        until(lambda: any(garage.WAITING.text in each for each in chat.prompts))
        b.stop()
    b.configure(language_model={})


def record_garage(b: Released) -> dict[str, Any]:
    """The `values` that the node must answer again."""
    values = []

    def ask(route: str, **query: Any) -> None:
        request = {"route": route, "body": None, "query": query}
        values.append(request | b.answer(request))

    for mirror in garage.MIRRORS.values():
        ask("/api/memories", agent_id=WATCHER, tags=mirror.tags[0], **for_user(mirror.user))
    for session in ("interrupted", "informed"):
        ask("/api/sessions/transcript", agent_id=CODER, session=session)
    ask("/api/sessions/transcript", agent_id=CODER, session="personal", user_id=garage.DEVELOPER)
    ask("/api/ontology/proposals", agent_id=ADVISER)
    for user in (garage.CAR.user, garage.DOG.user):
        owner = {"agent_id": ADVISER, "user_id": user}
        claims = {"entity": "The user", "aspect": "personal", "status": "all"}
        ask("/api/knowledge/navigation/attributes", **claims, **owner)
        ask("/api/ontology/proposals", status="applied", **owner)
    assert {each["status"] for each in values} == {200}, values
    return {"values": values}
