"""Descriptions of the MCP tools, resources and prompts; available without a running node.

Tool descriptions are part of every model prompt, so they total at most 12 kB. The operations
validate the arguments; the schemas only describe them.

An entity of the knowledge graph has aspects (topics), which hold groups of claims (facts).
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from mnemesh.generated import filters
from storage.text.entity_names import LINK_TYPES

HEADERS: Final = {"Accept": "application/json", "MCP-Protocol-Version": "2025-11-25"}
"""Headers of the requests from `mnemesh mcp` to the node, which need no prior handshake."""
REPOSITORY_HEADER: Final = "Mnemesh-Repository"
"""The caller's code repository, percent-encoded."""
INSTRUCTIONS: Final = (
    "Persistent memory. Call context before answering about earlier work, people or decisions. "
    "Call remember for anything that will matter later: one self-contained fact per memory."
)
UNKNOWN_AUDIENCE: Final = (
    "Other agents and people may be able to read what you store; memory_status says who."
)
"""Follows INSTRUCTIONS if the node cannot say more; see `audience.py`."""
WHOLE: Final = "whole"
"""Marks a text that is one value of a list, although it may have commas, as in "Doe, Jo"."""
CLEARS: Final = "clears"
"""Schema keyword of an argument whose empty list or object is a value: it removes what is there."""
UNOFFERED: Final = "unoffered"
"""Schema keyword of an argument that the node accepts, but does not list."""
IDS: Final = "ids"
"""Schema keyword of a text that may have short ids. Its value is one of the next three."""
ONE_ID: Final = "one id"
ID_OR_TEXT: Final = "one id, or a text"
AMONG_WORDS: Final = "one id, or a text that may have some"
LIST_VIEWS: Final = ("full", "brief", "overview", "diff", "news")
_UNLISTED: Final = ("additionalProperties", WHOLE, CLEARS, IDS)
"""Keywords that the node applies but does not list, since Gemini's SDK refuses them."""


class ToolDescription(msgspec.Struct, frozen=True):
    """A tool: its name, what it does, its arguments as JSON schema, and hints for the host."""

    name: str
    about: str
    fields: Mapping[str, Any]
    required: tuple[str, ...] = ()
    writes: bool = False
    destroys: bool = False
    idempotent: bool = True

    def schema(self, *, any_user: bool = False) -> dict[str, Any]:
        """The JSON schema of its arguments, as listed to clients."""
        listed = _listed(self.full_schema)
        if not any_user:
            del listed["properties"]["user_id"]
        return listed

    @property
    def full_schema(self) -> dict[str, Any]:
        """The schema by which the node reads its arguments."""
        fields = {**self.fields, "user_id": _text("End user to act for")}
        shape = {"type": "object", "properties": fields, "additionalProperties": False}
        return shape | ({"required": [*self.required]} if self.required else {})


def _listed(schema: Mapping[str, Any]) -> dict[str, Any]:
    found = {key: value for key, value in schema.items() if key not in _UNLISTED}
    if "items" in found:
        found["items"] = _listed(found["items"])
    if "properties" in found:
        offered = {
            name: each for name, each in found["properties"].items() if UNOFFERED not in each
        }
        found["properties"] = {name: _listed(each) for name, each in offered.items()}
    return found


def _text(about: str = "", **more: Any) -> dict[str, Any]:
    return {"type": "string"} | ({"description": about} if about else {}) | more


def _number(low: int, high: int, default: int | None = None, about: str = "") -> dict[str, Any]:
    found: dict[str, Any] = {"type": "integer", "minimum": low, "maximum": high}
    if about:
        found["description"] = about
    return found if default is None else found | {"default": default}


def _list(of: Mapping[str, Any], most: int, about: str = "") -> dict[str, Any]:
    found: dict[str, Any] = {"type": "array", "items": of, "minItems": 1, "maxItems": most}
    return found | ({"description": about} if about else {})


def _texts(*names: str, **more: Any) -> dict[str, Any]:
    """The schema of an open object with required string fields and the required fields `more`."""
    fields = {name: _text() for name in names} | more
    return {"type": "object", "properties": fields, "required": [*fields]}


def _object(about: str) -> dict[str, Any]:
    return {"type": "object", "description": about}


def _types_only(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Fields that another tool already describes, without their descriptions and defaults."""
    return {
        name: {key: value for key, value in shape.items() if key not in ("description", "default")}
        for name, shape in fields.items()
    }


_TAGS: Final = _list(_text(), 32)
_IMPORTANCE: Final = {"type": "number", "minimum": 0, "maximum": 1}
_ID: Final = _text() | {IDS: ONE_ID}
_TIME: Final = "ISO date or time"
_CURSOR: Final = _text("From the last page")
_AS_OF: Final = _text(f"What was true then; {_TIME}")
_HOLDS_EVERYWHERE: Final = {
    "type": "boolean",
    "description": "True for what holds in every repository, such as who the user is",
}
MEMORY_FIELDS: Final = {
    "content": _text("One self-contained fact"),
    "type": _text("fact, decision, preference, task, ...", default="fact"),
    "tags": _TAGS,
    "importance": _IMPORTANCE | {"default": 0.5},
    "project": _text("Must be the agent's own"),
    "who": _text("Who said it"),
    "scope": _text("Label to filter by"),
    "ttl_days": _number(1, 36_500, about="Forget after this many days"),
    "created_at": _text(f"When it was true; {_TIME}"),
    "replaces": _list(_ID, 100, "Ids of memories this supersedes, also colleagues'"),
    "private": {"type": "boolean", "description": "Do not share it"},
    "metadata": _object("Extra key-value data"),
}
_FILTER_FORMS: Final = {
    "text": _text(),
    "texts": _text(),  # separated by commas
    "time": _text(_TIME),
    "number": {"type": "number"},
    "flag": {"type": "boolean", "description": "Omit for both"},
    "object": {"type": "object"},
}
_EXPLAINED_FILTERS: Final = {
    "tags": _TAGS | {"description": "Must have all"},
    "who": _text() | {WHOLE: True},
    "agent": _text("Stored by"),
    "sequence": _text("Session or file name"),
    "kind": _text("cell, l1, l2 or beacon"),
    "visibility": _text("global or private"),
    "importance_min": _IMPORTANCE,
    "since": _text(f"Created at or after; {_TIME}"),
    "until": _text("Created before"),
    "as_of": _AS_OF,
    "metadata": _object('{"status": "open", "year": {"$gte": 2024}}; $eq $ne $gt $gte $lt $lte'),
}
"""The filters whose name and form do not tell a model enough. Every prompt pays for these words."""
FILTERS: Final = {
    name: _EXPLAINED_FILTERS.get(name, _FILTER_FORMS[declared.form])
    for name, declared in filters.FILTERS.items()
}
"""The fields of `HitFilters`, as arguments of the tools that search and list memories."""

_ITEM: Final = {
    "type": "object",
    "properties": _types_only(MEMORY_FIELDS),
    "required": ["content"],
    "additionalProperties": False,
}

_LINK_TYPE: Final = _text("If none fits: related_to", enum=[*LINK_TYPES])
_FACTS: Final = {
    "type": "object",
    "description": "Facts it states, proposed for human review",
    "properties": {
        "claims": _list(_texts("entity", "aspect", "claim_key", "value"), 100),
        "links": _list(
            _texts("source_entity", "target_entity", "reason", link_type=_LINK_TYPE), 100
        ),
    },
}

TOOLS: Final = (
    ToolDescription(
        "remember",
        "Store one memory; skips a duplicate.",
        {**MEMORY_FIELDS, "facts": _FACTS, "everywhere": _HOLDS_EVERYWHERE},
        ("content",),
        writes=True,
    ),
    ToolDescription(
        "remember_many",
        "Store several memories at once.",
        {"memories": _list(_ITEM, 100), "everywhere": _HOLDS_EVERYWHERE},
        ("memories",),
        writes=True,
    ),
    ToolDescription(
        "recall",
        "Search by meaning and keyword, best match first.",
        {
            "query": _text("A question or keywords"),
            "limit": _number(1, 50, 10),
            "around": _number(0, 3, 0, "Turns or chunks before and after each hit"),
            "max_tokens": _number(100, 100_000, 4_000, "Response size"),
            **FILTERS,
            "now": _text("For 'yesterday': the user's time with offset, or zone (Asia/Tokyo)"),
            "everywhere": {"type": "boolean", "description": "Also search other repositories"},
            "include_superseded": {"type": "boolean"},
            "reach": {
                "type": "string",
                "enum": ["local", "auto", "mesh"],
                "description": "mesh: also ask other nodes; auto: if local hits are weak",
            },
        },
        ("query",),
    ),
    ToolDescription(
        "context",
        "Start here: the passages, notes and rules for a question or task, with sources.",
        {
            "query": _text("The task or question"),
            "max_tokens": _number(50, 32_000, 1_000),
            "filters": _object("As in recall"),
        },
    ),
    ToolDescription(
        "profile",
        "List what the user has said about themselves, with ids to correct or forget.",
        {},
    ),
    ToolDescription(
        "save_conversation",
        "Store chat messages without their secrets; skips resent history unless only_new.",
        {
            "session": _text("The chat's name"),
            "messages": _list(_texts("role", "content"), 500),
            "only_new": {"type": "boolean"},
            "ttl_days": {"type": "integer"},
            "summary": _text("Ends the session"),
            "scrub": {"type": "boolean", UNOFFERED: True},  # a model cannot turn it off
        },
        ("session", "messages"),
        writes=True,
    ),
    ToolDescription(
        "get_memory",
        "Read one memory in full, even a replaced one.",
        {
            "id": _ID,
            "history": {"type": "boolean", "description": "Add its versions and events"},
            "max_tokens": {"type": "integer"},
            "cursor": _CURSOR,
        },
        ("id",),
    ),
    ToolDescription(
        "list_memories",
        "List memories, newest first; a sequence (a file, a team's run) in order. "
        "Filters as in recall.",
        {
            "show": _text(
                "overview: which files, types, tags, authors exist; diff: changes of sequence "
                "since..until; news: since you last asked",
                enum=[*LIST_VIEWS],
            ),
            "exact": _text("Show lines with this string, as grep -iF"),
            "include_superseded": {"type": "boolean", "description": "exact: when it came, went"},
            "contains": _text("Words it must have"),
            **_types_only(FILTERS),
            "max_tokens": {"type": "integer"},
            "limit": _number(1, 200, 20),
            "cursor": _CURSOR,
        },
    ),
    ToolDescription(
        "update_memory",
        "Change fields of your memory; its history keeps the old text. Always pass if_version. "
        "After version_conflict, get_memory and redo your edit.",
        {
            "id": _ID,
            "if_version": _text("The version that you read"),
            "content": _text(),
            "tags": _TAGS | {"description": "Replaces existing tags", "minItems": 0, CLEARS: True},
            "importance": _IMPORTANCE,
            "pinned": {"type": "boolean"},
            "metadata": _object("Replaces existing metadata") | {CLEARS: True},
        },
        ("id",),
        writes=True,
    ),
    ToolDescription(
        "forget",
        "Permanently delete memories on every node. Ask the user first.",
        {"ids": _list(_ID, 100), "reason": _text("Recorded in the history")},
        ("ids",),
        writes=True,
        destroys=True,
    ),
    ToolDescription(
        "knowledge",
        "What is known about a person, project or thing: claims, rules and links.",
        {
            "entity": _text("Entity name; omit to list all"),
            "aspect": _text("Only this aspect"),
            "claim": _text("With aspect: all values of a claim, including past ones"),
            "as_of": _AS_OF,
            "max_tokens": _number(100, 10_000, 2_000),
            "cursor": _CURSOR,
        },
    ),
    ToolDescription(
        "propose_fact",
        "Propose a fact about a person, project or thing for review.",
        {
            "entity": _text("Alice, Mnemesh, ..."),
            "aspect": _text("work, runtime, ..."),
            "claim": _text("Attribute: city, database, ..."),
            "value": _text("The fact, self-contained"),
            "group": _text(),
            "replaces": _text("Id or text of the value this supersedes") | {IDS: ID_OR_TEXT},
            "created_at": _text("When it became true"),
            "evidence": _text("Its memory's id, or a quote. Keeps a private fact private")
            | {IDS: AMONG_WORDS},
        },
        ("entity", "aspect", "claim", "value"),
        writes=True,
        idempotent=False,
    ),
    ToolDescription(
        "memory_status",
        "Check health, the agent and its permissions.",
        {},
    ),
)

RECENT_URI: Final = "mnemesh://recent"
IDENTITY_URI: Final = "mnemesh://identity"  # the files that describe the agent
MEMORY_URI_TEMPLATE: Final = "mnemesh://memory/{id}"
ENTITY_URI_TEMPLATE: Final = "mnemesh://entity/{name}"


class PromptDescription(msgspec.Struct, frozen=True):
    """A prompt with one argument, which is put in place of `{}` in the text."""

    name: str
    about: str
    argument: str
    text: str
    has_identity: bool = False
    """Whether the content of IDENTITY_URI precedes the text."""


PROMPTS: Final = (
    PromptDescription(
        "start_task",
        "Start a task by recalling what is known about it",
        "topic",
        "I am about to work on this: {}\n\nCall recall with two or three questions about it, then "
        "tell me in a few lines what is known, decided and open, with the date of each.",
        has_identity=True,
    ),
    PromptDescription(
        "wrap_up",
        "Save what should be remembered next time",
        "summary",
        "This is what happened: {}\n\nCall remember_many with the facts, decisions and open tasks "
        "that will matter later, each as one self-contained memory. If one supersedes an earlier "
        "memory, pass that memory's id in replaces.",
    ),
)
