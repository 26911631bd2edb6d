"""A session shows each context where, and as, the model got it."""

from __future__ import annotations

from datetime import timedelta
from typing import Any

import pytest

from storage.model import ReadPolicy
from tests.support.services import Edge, edge
from tests.support.sessions import append, transcript
from tests.support.user_erasures import ok

__all__ = ["edge"]

pytestmark = pytest.mark.postgres


async def prompt(edge: Edge, tokens: int, **fields: Any) -> Any:
    """Ask for a context, which the tests recognise by its budget."""
    body = {"session": "s", "query": "harbour boats", "max_tokens": tokens} | fields
    return await ok(edge, "/api/context", body)


async def places(edge: Edge) -> tuple[dict[int, int], list[Any]]:
    found = await transcript(edge, "s")
    return {each["max_tokens"]: each["position"] for each in found["contexts"]}, found["edits"]


async def test_an_edited_prompt_has_its_own_context(edge: Edge) -> None:
    history: list[str] = []
    for tokens in (100, 200, 300):
        await prompt(edge, tokens)
        history += [f"Question {tokens}", f"Answer {tokens}"]
        await append(edge, "s", *history)
    assert await places(edge) == ({100: 0, 200: 2, 300: 4}, [])

    await prompt(edge, 400)
    await append(edge, "s", *history[:2], "Another question", "Another answer")
    assert await places(edge) == ({100: 0, 400: 2}, [{"position": 2, "replaced": 4}])

    await prompt(edge, 500)
    await append(edge, "s", *history[:2], "Another question", "A better answer")
    contexts, edits = await places(edge)
    assert contexts == {100: 0, 400: 2, 500: 3}
    assert [each["position"] for each in edits] == [2, 3]


async def test_a_context_names_colleagues_in_the_order_of_its_text(edge: Edge) -> None:
    project = await edge.world.project("team")
    for name in ("lead", "coder", "tester"):
        await edge.world.agent(name, ReadPolicy.SHARED, project_id=project)
    said = [
        ("coder", "I begin with the gulls"),
        ("tester", "Nine is too many"),
        ("coder", "The harbour has eight boats"),
    ]
    for agent, text in said:
        edge.world.now[0] += timedelta(minutes=1)
        messages = [{"role": "assistant", "content": text}]
        body = {"agent_id": agent, "session": "s", "messages": messages, "only_new": True}
        await ok(edge, "/api/sessions/append", body)
    text = (await prompt(edge, 500, agent_id="lead"))["text"]
    assert sorted(said, key=lambda each: text.index(each[1])) == said
    (context,) = (await transcript(edge, "s", agent_id="lead"))["contexts"]
    assert [(each["agent"], each["content"]) for each in context["memories"]] == said
