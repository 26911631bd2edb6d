"""Stores a user's conversations, and reads the contexts and profiles that they lead to."""

from __future__ import annotations

from typing import Any

from tests.support.memory_calls import post
from tests.support.services import Edge
from tests.support.sessions import append

TIERS = ("resident", "cold", "no cold index")
DAYS = ("2025-01-05", "2025-03-05", "2025-06-05")
TOPICS = ("bond yields", "a sorting function", "the Roman senate", "a cover letter", "tax brackets")
WAYS = (
    "in detail",
    "in short",
    "in prose",
    "in verse",
    "in steps",
    "in jest",
    "in full",
    "in turn",
)
"""Without them, the texts of `pad` would differ only in their numbers, and count as one."""


async def move_to(edge: Edge, tier: str) -> None:
    """Put all memories into one of TIERS."""
    if tier != "resident":
        index = edge.services.index
        assert index.residency.evict([each.id for each in index.residency.graph.residents()])
        assert await index.cold.catch_up()
        if tier == "no cold index":
            index.cold.report_damage(OSError())


async def sections(edge: Edge, query: str = "", **body: Any) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for part in (await post(edge, "context", query=query, **body))["parts"]:
        found.setdefault(part["section"], []).append(part["content"])
    return found


async def text(edge: Edge, query: str, **body) -> str:
    asked = {"user_id": "ann", "session": "today", "own_turns": False} | body
    return (await post(edge, "context", query=query, **asked))["text"]


async def pad(edge: Edge, day: str, **more) -> None:
    """A history of several times the budget."""
    turns = [
        each
        for n in range(40)
        for each in (
            f"Could you go over {TOPICS[n % 5]} once more and give example {n} {WAYS[n // 5]}?",
            f"Here is example {n}. It is {WAYS[n // 5]}. "
            + f"There is a great deal to say about {TOPICS[n % 5]}. " * 6,
        )
    ]
    await append(edge, day, *turns, **{"user_id": "ann"} | more)


async def say(edge: Edge, day: str, *texts: str, **more) -> list[str]:
    """Alternating turns of the user and the assistant, in a session of that day."""
    messages = [
        {
            "role": ("user", "assistant")[n % 2],
            "content": text,
            "created_at": f"{day}T10:{n:02}:00Z",
        }
        for n, text in enumerate(texts)
    ]
    fields = {"user_id": "ann"} | more
    return (await post(edge, "sessions/append", session=day, messages=messages, **fields))["ids"]


async def profile(edge: Edge, **query) -> list[str]:
    found = await edge.get("/api/profile", params={"user_id": "ann"} | query)
    return [each["content"] for each in found.json()["entries"]]
