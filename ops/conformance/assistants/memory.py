"""What the node in a sandbox has stored."""

from __future__ import annotations

import json

import msgspec

from mnemesh import spool
from ops.conformance.assistants.sandbox import Sandbox
from ops.conformance.assistants.waiting import wait_until


class Turn(msgspec.Struct, frozen=True):
    id: str
    speaker: str
    text: str

    def __str__(self) -> str:
        return f"{self.speaker}: {self.text!r}"


def wait_until_stored(sandbox: Sandbox) -> None:
    """Wait until the node has taken all that the hooks have left for it."""
    folder = sandbox.home / ".mnemesh" / spool.FOLDER
    wait_until(lambda: not any(folder.glob("*.json")), "the node to empty its spool")


def stored_turns(sandbox: Sandbox, agent: str = "default") -> list[Turn]:
    wait_until_stored(sandbox)
    exported = map(json.loads, sandbox.run("mnemesh", "export", "--agent", agent).splitlines())
    turns = (each for each in exported if each.get("type") == "turn")
    return [Turn(each["id"], each["who"], each["content"]) for each in turns]
