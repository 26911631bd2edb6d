"""Calls of the session routes that must succeed."""

from __future__ import annotations

from typing import Any

from tests.support.services import Edge


def said(*texts: str) -> list[dict[str, str]]:
    """Messages of a user and an assistant in turn."""
    return [
        {"role": ("user", "assistant")[at % 2], "content": text} for at, text in enumerate(texts)
    ]


async def call(edge: Edge, verb: str, **body: Any) -> Any:
    answer = await edge.post(f"/api/sessions/{verb}", body)
    assert answer.is_success, answer.text
    return answer.json()


async def append(edge: Edge, session: str, *texts: str, **fields: Any) -> Any:
    return await call(edge, "append", session=session, messages=said(*texts), **fields)


async def transcript(edge: Edge, session: str, **fields: Any) -> Any:
    answer = await edge.get("/api/sessions/transcript", params={"session": session, **fields})
    assert answer.is_success, answer.text
    return answer.json()


async def texts(edge: Edge, session: str = "s", **fields: Any) -> list[str]:
    return [turn["content"] for turn in (await transcript(edge, session, **fields))["turns"]]
