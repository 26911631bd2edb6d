"""Memories in MCP answers: the fields that a model needs, within a budget, and as text."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

BYTES_PER_TOKEN: Final = 4
"""Approximate, for English text."""
SIDES: Final = ("before", "after")
"""Fields of a hit that hold the texts of adjacent memories in its conversation or file."""
SHOWN: Final = (
    *(
        "id",
        "score",
        "relevance",
        "content",
        "claim",  # for a fact of the knowledge graph, its path there
        "agent",
        "node",  # of an agent on another node
        "user_id",
        "project",
        "type",
        "tags",
        "who",
        "importance",
        "pinned",
    ),
    *("created_at", "expires_at", "metadata", "sequence", "position", "scope", "superseded_by"),
    *("superseded_at", "source_type", "source_id", "version", "unconfirmed", "conflicts_with"),
)
"""Memory fields included in results; the other HTTP fields are of little use to a model. `sequence`
names the conversation or file of a memory, and `scope` is a label of the agent's choice."""


def shown_fields(memory: Mapping[str, Any]) -> dict[str, Any]:
    return without_empty({name: memory[name] for name in SHOWN if name in memory})


def with_around(hit: Mapping[str, Any]) -> dict[str, Any]:
    """A hit with the texts `before` and `after` it."""
    shown = shown_fields(hit)
    for each in hit.get("around", ()):
        side = "before" if each["position"] < hit["position"] else "after"
        shown.setdefault(side, []).append(each["content"])
    return shown


def without_empty(fields: Mapping[str, Any]) -> dict[str, Any]:
    """The fields that are not None, False or empty; the number 0 stays."""
    return {
        name: value
        for name, value in fields.items()
        if value is not False and value not in (None, "", [], {})
    }


def fitting(memories: Sequence[dict[str, Any]], tokens: int) -> list[dict[str, Any]]:
    """The leading memories that fit the token budget; at least one.

    A text that exceeds the whole budget is truncated; `characters` gives its full length.
    """
    left = tokens * BYTES_PER_TOKEN
    kept: list[dict[str, Any]] = []
    for memory in memories:
        left -= len(json.dumps(memory, ensure_ascii=False).encode("utf-8", "replace"))
        if left < 0 and kept:
            break
        if left < 0:
            memory = {name: value for name, value in memory.items() if name not in SIDES}
            text: str = memory["content"]
            cut = shortened(text, tokens)
            if len(cut) < len(text):
                memory = memory | {"content": f"{cut}…", "characters": len(text)}
        kept.append(memory)
    return kept


def shortened(text: str, tokens: int) -> str:
    """The start of a text that fits the token budget."""
    room = tokens * BYTES_PER_TOKEN
    return text[:room].encode("utf-8", "replace")[:room].decode("utf-8", "ignore")


def numbered(memories: Iterable[Mapping[str, Any]]) -> list[str]:
    return [f"{number}. {as_text(memory)}" for number, memory in enumerate(memories, 1)]


def as_text(memory: Mapping[str, Any]) -> str:
    """A memory as text: content, date, type, tags, author on another node, speaker and id."""
    facts = [memory["created_at"][:10], memory["type"], *memory.get("tags", ())]
    if "claim" in memory:
        facts.insert(0, memory["claim"])
    if "node" in memory:
        facts.append(f"from {memory.get('agent', 'an agent')} on {memory['node']}")
    if "who" in memory:
        facts.append(f"said by {memory['who']}")
    if "superseded_at" in memory:
        facts.append(f"replaced on {memory['superseded_at'][:10]}")
    if "unconfirmed" in memory:
        facts.append("unconfirmed copy")
    if "conflicts_with" in memory:
        rivals = ", ".join(memory["conflicts_with"])
        facts.append(f"conflicts with {rivals} until one memory replaces them all")
    if "characters" in memory:
        facts.append(
            f"truncated from {memory['characters']} characters; use get_memory for the full text"
        )
    around = "".join(f"\n   {side}: {text}" for side in SIDES for text in memory.get(side, ()))
    return f"{memory['content']}\n   ({', '.join(facts)}; id {memory['id']}){around}"
