"""The tools that a host's model gets, and what they answer. No argument names a user."""

from __future__ import annotations

from typing import Any, Final

RECALL: Final = "mnemesh_recall"
REMEMBER: Final = "mnemesh_remember"
FORGET: Final = "mnemesh_forget"

GUIDANCE: Final = (
    "You have a long-term memory. This conversation is stored in it automatically, and what may "
    "matter now comes with a message, inside a mnemesh-context element. Search for more with "
    f"{RECALL}. When asked to forget something, find it with {RECALL} and pass its ids to {FORGET}."
)
ANSWERS: Final = {
    "nothing": "Nothing is stored about that.",
    "stored": "Stored for this conversation's user, with the id",
    "shared": "Shared with the team, with the id",
    "waiting": "The memory is out of reach for now. The note will be stored once it is back.",
    "scrubbed": "Credentials or private text were removed from the note.",
    "not_shared": "The operator has not allowed sharing, so nothing was stored.",
    "no_user": "Nobody is talking to you in this run, so it has no personal memories.",
    "forgotten": "Memories forgotten, including the replies to them:",
    "held": "A legal hold keeps these until it is released:",
    "not_theirs": "Not forgotten, because they are unknown, or the team's or another agent's:",
}

_IDS: Final = {"type": "array", "items": {"type": "string"}}
_SHARE: Final = {
    "type": "boolean",
    "description": "Give it to the whole team: every agent, and everyone who talks to one. "
    "Only for findings about the world or the work, never for anything about a person.",
}


def tool_schemas(*, may_share: bool) -> list[dict[str, Any]]:
    """The tools as functions in OpenAI's form."""
    note = {
        "content": {"type": "string", "description": "One fact, as a sentence that stands alone."},
        "replaces": _IDS | {"description": "The ids of the memories that it corrects."},
    }
    return [
        _tool(
            RECALL,
            "Search the long-term memory for what this user has said before, and for findings of "
            "the team. Each entry begins with its id.",
            {"query": {"type": "string", "description": "What you want to know."}},
        ),
        _tool(
            REMEMBER,
            "Store a fact in the long-term memory. The conversation is stored anyway, so use this "
            "for what you have found out, for corrections, and when the user asks for it.",
            note | {"share": _SHARE} if may_share else note,
        ),
        _tool(
            FORGET,
            "Permanently delete memories of this user, when the user asks for that. Pass the id of "
            f"every entry from {RECALL} that has the fact. Do not repeat the fact afterwards.",
            {"ids": _IDS},
        ),
    ]


def _tool(name: str, description: str, properties: dict[str, Any]) -> dict[str, Any]:
    """Only the first property is required."""
    parameters = {"type": "object", "properties": properties, "required": [next(iter(properties))]}
    return {"name": name, "description": description, "parameters": parameters}
