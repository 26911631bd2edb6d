"""Conversations from which a scripted language model extracts claims."""

from __future__ import annotations

from typing import Any
from uuid import uuid4

from tests.postgres.knowledge.test_language_model import tick
from tests.support.chat_server import ChatServer
from tests.support.services import Edge
from tests.support.sessions import append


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
