"""Conversations from which a scripted language model extracts claims."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from typing import Any, Final
from uuid import uuid4

import pytest

from node.memory.superseding import corrections
from storage.model import find_id
from tests.support.chat_server import ChatServer, serve_chat
from tests.support.memory_calls import post
from tests.support.services import Edge
from tests.support.sessions import append

WORKS: Final = "Mira Holt has worked at Acme since March 2024."
EMPLOYER: Final = {
    "quote": "mira holt has worked at Acme since March 2024",
    "entity": "Mira Holt",
    "aspect": "work",
    "key": "employer",
    "value": "Mira Holt works at Acme",
    "date": "2024-03-01",
}


def fact(quote: str, key: str, value: str, **fields: str) -> dict[str, str]:
    """A claim about the user as a model gives it."""
    slot = {"entity": "The user", "aspect": "personal", "key": key, "values": "one"}
    return slot | {"quote": quote, "value": value} | fields


async def tell(
    edge: Edge, chat: ChatServer, turns: str | list[str], *claims: dict[str, str], **fields: Any
) -> list[str]:
    """Store a session of the user `ann`, in which the model finds `claims`; returns its ids."""
    texts = [turns] if isinstance(turns, str) else turns
    stored = await append(edge, uuid4().hex, *texts, **{"user_id": "ann"} | fields)
    chat.script.append({"claims": claims})
    await tick(edge)
    assert not chat.script
    return [*stored["ids"]]


async def current_claims(edge: Edge) -> list[str]:
    """The claims in the profile of the user `ann`, sorted."""
    profile = (await edge.get("/api/profile", params={"user_id": "ann"})).json()
    return sorted(each["content"] for each in profile["entries"] if each["kind"] == "claim")


async def store(edge: Edge, text: str, **fields: Any) -> str:
    return str((await post(edge, "memory/remember", content=text, **fields))["id"])


async def turn_on(edge: Edge, chat: ChatServer, **settings: Any) -> None:
    edge.world.pass_time(seconds=1)
    edge.configure(language_model=chat.settings(**settings))
    await tick(edge, 0)


async def tick(edge: Edge, seconds: float = 400) -> None:
    edge.world.pass_time(seconds=seconds)
    await edge.services.workers.model_worker.tick()


async def proposals(edge: Edge, status: str = "pending", **query: Any) -> list[Any]:
    found = await edge.get("/api/ontology/proposals", params={"status": status} | query)
    return found.json()["items"][::-1]  # type: ignore[no-any-return]


def raw(text: str) -> bytes:
    found = find_id(text)
    assert found is not None
    return found


async def note(
    edge: Edge, chat: ChatServer, day: str, text: str, *claims: Any, **lists: Any
) -> str:
    """Store a note of the user `ann` from a day, in which the model finds `claims`; returns its id.

    The `replaces` of a claim has words of the known claims that it replaces, instead of labels.
    """
    stored = await store(edge, text, user_id="ann", created_at=f"{day}T18:00:00Z")
    chat.script.append(lambda: {"claims": [_labelled(chat, each) for each in claims]} | lists)
    await tick(edge)
    assert not chat.script
    return stored


def _labelled(chat: ChatServer, claim: dict[str, str]) -> dict[str, str]:
    known = re.findall(r"^\[(K\d+)\] (.*)", chat.prompts[-1], re.MULTILINE)
    words = claim.get("replaces", "").split()
    labels = [next((label for label, line in known if word in line), word) for word in words]
    return claim | {"replaces": ", ".join(labels)}


async def context_of(edge: Edge, query: str, **fields: Any) -> str:
    """The text of a context for the user `ann`."""
    return str((await post(edge, "context", query=query, user_id="ann", **fields))["text"])


async def profile_of(edge: Edge, **query: Any) -> str:
    """The text of the profile of the user `ann`."""
    return str((await edge.get("/api/profile", params={"user_id": "ann"} | query)).json()["text"])


async def settle(edge: Edge) -> None:
    """Do what the worker for corrections does every half minute."""
    await corrections.review(edge.world.context)


@pytest.fixture(name="chat")
async def profiling_chat(edge: Edge) -> AsyncIterator[ChatServer]:
    """The fixture `chat`, as the model that keeps the profiles of users."""
    with serve_chat() as server:
        await turn_on(edge, server, profiles=True)
        yield server
