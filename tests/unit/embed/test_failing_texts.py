"""The remote embedder tells a text on which its server fails from an outage."""

from __future__ import annotations

import math

import numpy as np
import pytest
import trio

from node.embed import remote
from node.embed.embedder import EmbeddingFailed, EmbeddingUnavailable, embed_each
from tests.support.embedding_server import NAN, embedding_server, vector_of

NOTES = [f"note {number}" for number in range(20)]
CRASH = (500, "llama runner process no longer running")


@pytest.fixture(autouse=True)
def short_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(remote, "BACKOFF_S", 0.001)


def is_bad(text: str) -> bool:
    return text.startswith("bad")


@pytest.mark.parametrize(
    ("failure", "cause"),
    [
        (NAN, "NaN"),
        ((400, "embedding contains NaN or Inf values"), "NaN"),
        ((500, "Out of range float values are not JSON compliant"), "NaN"),
        ((200, [math.nan] * 64), "NaN"),
        ((200, [1.0] * 63 + [None]), "NaN"),
        ((200, [0.0] * 64), "empty vector"),
        ((200, None), "empty vector"),
        ((200, []), "empty vector"),
        (CRASH, "500 each time"),
        ((500, "input is too large to process"), "too long"),
        ((413, ""), "too long"),
    ],
)
async def test_only_the_text_fails(failure: tuple[int, object], cause: str) -> None:
    texts = dict(enumerate(NOTES)) | {7: "bad secret"}
    with embedding_server(fails_on=is_bad, failure=failure) as server:
        async with server.embedder() as embedder:
            vectors, errors = await embed_each(embedder, texts)
    assert errors.keys() == {7}
    assert cause in str(errors[7])
    assert "secret" not in str(errors[7])
    assert len(vectors) == 19
    for at, vector in vectors.items():
        np.testing.assert_allclose(vector, vector_of(texts[at], 64), 1e-6)
    assert len(server.requests) < len(texts)


async def test_a_long_text_with_nan_is_not_shortened() -> None:
    long = "harbour " * 500 + "bad"
    with embedding_server(fails_on=lambda text: text == long) as server:
        async with server.embedder() as embedder:
            _, errors = await embed_each(embedder, {0: long})
    assert "NaN" in str(errors[0])


async def test_concurrent_callers_do_not_share_the_fault_of_one() -> None:
    texts = [*NOTES, "bad", *NOTES]
    refused = []

    async def call(text: str) -> None:
        _, errors = await embed_each(embedder, {text: text})
        refused.extend(errors)

    with embedding_server(fails_on=is_bad) as server:
        async with server.embedder() as embedder, trio.open_nursery() as nursery:
            for text in texts:
                nursery.start_soon(call, text)
    assert refused == ["bad"]


@pytest.mark.parametrize(
    ("failure", "error", "requests"),
    [
        (NAN, EmbeddingUnavailable, 2),
        (CRASH, EmbeddingUnavailable, 5),
        ((502, "NaN"), EmbeddingUnavailable, 4),
        ((503, "loading"), EmbeddingUnavailable, 4),
        ((200, [math.nan] * 64), EmbeddingFailed, 2),
    ],
)
async def test_a_server_that_fails_on_every_text_gets_few_requests(
    failure: tuple[int, object], error: type[Exception], requests: int
) -> None:
    with embedding_server(failure=failure) as server:
        async with server.embedder() as embedder:
            await embedder.embed(["it worked before"])
            server.requests.clear()
            server.fails_on = lambda _: True
            with pytest.raises(error):
                await embedder.embed(NOTES)
    assert len(server.requests) == requests


@pytest.mark.parametrize("text", ["tea", "tea " * 500])
async def test_no_text_is_blamed_for_an_outage_that_ends_before_the_probe(text: str) -> None:
    with embedding_server(failure=CRASH) as server:
        server.fails_on = lambda _: len(server.requests) <= remote.RETRIES + 1
        async with server.embedder() as embedder:
            await embedder.embed([text])
    assert server.requests[-1].body["input"] == [text]


async def test_no_text_is_blamed_for_an_outage_that_begins_after_the_probe() -> None:
    with embedding_server() as server:
        server.fails_on = lambda text: is_bad(text) or len(server.requests) > 2
        async with server.embedder() as embedder:
            with pytest.raises(EmbeddingUnavailable):
                await embedder.embed([*NOTES, "bad"])
    assert len(server.requests) < 10
