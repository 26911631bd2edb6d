"""What the project `garage` holds on the node `b`, from 0.8 on.

All of it is work that an upgrade interrupts: mirrors that are behind, sessions of a coding
assistant that go on, and a language model with a text in its queue. `record_garage.py` stores it
and `test_garage.py` continues it.
"""

from __future__ import annotations

import json
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

from mnemesh import BlockingClient
from tests.support.chat_server import ChatServer
from tests.upgrade.replay import Caller

PROJECT = "garage"
REMOTE_AUTHOR = "dispatcher"
"""The only agent of the project on `a`."""
AUTHOR, WATCHER, CODER, ADVISER = AGENTS = ("clerk", "fitter", "coder", "adviser")

# Watches with removals


class Mirror(NamedTuple):
    """A watch with removals. Each has notes of its own, which are shared with `tags`."""

    wish: dict[str, Any]
    tags: tuple[str, ...] = ()
    user: str | None = None


MIRRORS = {
    "vans": Mirror({"filters": {"tags": "van"}}, tags=("van",)),
    "orders": Mirror({"filters": {"tags": "order"}}, tags=("order",), user="olga"),
}
NOTES = {
    "removed before the position": (AUTHOR, "the horn is too quiet"),
    "untouched": (REMOTE_AUTHOR, "new wipers arrive on Monday"),
    "forgotten after the upgrade": (AUTHOR, "the spare key hangs in the office"),
    "forgotten": (AUTHOR, "oil drips from the sump"),
    "forgotten at the peer": (REMOTE_AUTHOR, "a headlight flickers"),
    "deleted": (AUTHOR, "winter tyres are in the cellar"),
    "made private": (AUTHOR, "the invoice is disputed"),
    "edited": (AUTHOR, "the brakes are worn"),
}
"""The author and text of the notes that each mirror has received, by what becomes of them."""
REMOVED_UNSEEN = ("forgotten", "forgotten at the peer", "deleted", "made private")
WRITTEN_UNSEEN = {"edited": "the brakes have failed", "added": "the roof rack rattles"}
"""The release made these changes after the mirrors had saved their positions."""


def note(mirror: str, text: str) -> str:
    return f"About the {mirror}: {text}"


def follow(workspace: Path, mirror: Mirror, after: int) -> tuple[dict[str, str | None], int]:
    """The latest text of each memory with news, None for a removal; and where to go on."""
    news: dict[str, str | None] = {}
    with BlockingClient(workspace, agent=WATCHER) as client:
        watcher = client if mirror.user is None else client.for_user(mirror.user)
        with watcher.watch(after=after, removals=True, idle_s=1, **mirror.wish) as deliveries:
            for each in deliveries:
                news[each.id] = None if each.memory is None else each.memory.content
                after = each.seq
            assert deliveries.missed == 0
    return news, after


# The hooks of a coding assistant

REMOTE = "https://example.com/acme/garage"
TRANSCRIPT = "garage-transcript.jsonl"
"""The transcript of the session `interrupted`, beside the workspaces."""
CAPTURED = (
    ("user", "Why does the booking form reject Saturdays?"),
    ("assistant", "The calendar module treats Saturday as a holiday."),
    ("user", "Then change the calendar module."),
)
"""The turns of that session that the release has stored."""
INTERRUPTED_ANSWER = "Saturday is now a working day in the calendar module, and its tests pass."
"""It is only in the transcript. The progress file tells the next hook to look for it."""
SHOWN = "The invoice exporter writes its files to the folder outbox"
SHOWN_PROMPT = "Where does the invoice exporter write its files?"
"""The session `informed` has asked this, and its progress file says that it was given `SHOWN`."""
DEVELOPER = "dana"
"""The user of the session `personal`."""
PERSONAL_PROMPT = "Rename the branch for the parts catalogue"


class Assistant(NamedTuple):
    """A session that calls a hook as Claude Code does."""

    command: Sequence[str | Path]
    session: str
    folder: Path
    transcript: Path | None = None

    def send(self, name: str, **fields: str) -> str:
        """Run the hook for an event; returns the context that it injects."""
        event = {"hook_event_name": name, "session_id": self.session, "cwd": str(self.folder)}
        if self.transcript is not None:
            event["transcript_path"] = str(self.transcript)
        given = json.dumps(event | fields)
        printed = subprocess.check_output(self.command, input=given, text=True, env={}, timeout=60)
        assert "the hook failed" not in printed
        return (
            json.loads(printed or "{}").get("hookSpecificOutput", {}).get("additionalContext", "")
        )

    def prompt(self, text: str) -> str:
        return self.send("UserPromptSubmit", prompt=text)


def turns_of(http: Caller, session: str, **user: str) -> list[tuple[str, str]]:
    """The role and text of each stored turn of a session, which need not exist yet."""
    asked = {"agent_id": CODER, "sequence": session, "type": "turn"} | user
    turns = http.get("/api/memories", **asked)["memories"]
    return [(each["metadata"]["role"], each["content"]) for each in turns]


def progress_files(workspace: Path, session: str) -> list[Path]:
    return list((workspace / ".daemon" / "hooks").glob(f"{session}-*"))


# Claims from a language model

MODEL = {"agents": [ADVISER], "private": True, "profiles": True}
"""The section `language_model`, without the server. The archive has neither."""


class Said(NamedTuple):
    """A text, and the claim that the model finds in it."""

    user: str | None
    text: str
    key: str
    claim: str


CAR = Said("gus", "My car is a green Volvo.", "car", "The user drives a green Volvo")
OLD_TOWN = Said("gus", "My flat is in Ghent.", "home", "The user lives in Ghent")
TOWN = Said("gus", "Last week my flat moved to Bruges.", "home", "The user lives in Bruges")
"""It has replaced `OLD_TOWN`."""
DOG = Said("hedda", "My dog is called Fiete.", "dog", "The user has a dog called Fiete")
SUPPLIER = Said(None, "Mira Holt supplies our gaskets.", "trade", "Mira Holt supplies gaskets")
"""It has no user, so its claim waits for a review."""
WAITING = Said("ines", "My bike is a red Gazelle.", "bike", "The user rides a red Gazelle")
"""The model was down, so this text is still in the queue."""


def tell(http: Caller, said: Said) -> str:
    """Store a text for the model to read, a user's as a session of one turn; returns its id."""
    if said.user is None:
        return http.post("/api/memory/remember", agent_id=ADVISER, content=said.text)["id"]
    session = {"agent_id": ADVISER, "user_id": said.user, "session": said.text}
    messages = [{"role": "user", "content": said.text}]
    return http.post("/api/sessions/append", messages=messages, **session)["ids"][0]


def script_claim(chat: ChatServer, said: Said) -> None:
    """Let the model answer its next request with the claim of a text."""
    entity = "Mira Holt" if said.user is None else "The user"
    slot = {"entity": entity, "aspect": "personal", "key": said.key, "values": "one"}
    chat.script.append({"claims": [slot | {"quote": said.text, "value": said.claim}]})


def claims_of(http: Caller, user: str | None) -> set[str]:
    """The claims in a user's profile."""
    entries = http.get("/api/profile", agent_id=ADVISER, user_id=user)["entries"]
    return {each["content"] for each in entries if each["kind"] == "claim"}


def pending_proposals(http: Caller) -> list[dict[str, Any]]:
    return http.get("/api/ontology/proposals", agent_id=ADVISER, status="pending")["items"]
