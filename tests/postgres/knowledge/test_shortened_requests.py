"""A server that shortens a request without an error, as Ollama does."""

from __future__ import annotations

import pytest

from tests.support.chat_server import NOTHING, chat
from tests.support.model_claims import EMPLOYER, WORKS, proposals, store, tick, turn_on
from tests.support.services import edge

__all__ = ["chat", "edge"]

pytestmark = pytest.mark.slow

ANSWER = {"claims": [EMPLOYER]}


async def problems(edge):
    return str((await edge.get("/api/status")).json()["problems"])


@pytest.mark.parametrize("shortened_to", [4_096, 2_050])
async def test_the_texts_of_a_shortened_request_are_sent_again_in_smaller_ones(
    edge, chat, shortened_to
):
    def fits():
        return len(chat.prompts[-1]) < 2_500

    await turn_on(edge, chat)
    chat.prompt_tokens = lambda: 3_500 if fits() else shortened_to
    chat.script += [lambda: ANSWER if fits() and WORKS in chat.prompts[-1] else NOTHING] * 20
    await store(edge, WORKS)
    await store(edge, "The weather was fine. " * 150)
    await tick(edge)
    assert "OLLAMA_CONTEXT_LENGTH" in await problems(edge)
    for _ in range(3):
        await tick(edge)
    assert len(await proposals(edge)) == 1


@pytest.mark.parametrize("counts", [[3_500], [4_096, 4_105]])
async def test_a_request_is_repeated_only_if_its_count_looks_like_a_limit(edge, chat, counts):
    await turn_on(edge, chat)
    chat.prompt_tokens = iter(counts).__next__
    chat.script += [ANSWER] * 2
    await store(edge, WORKS)
    await tick(edge)
    assert (len(chat.requests), len(await proposals(edge))) == (len(counts), 1)
    assert "language model" not in await problems(edge)
