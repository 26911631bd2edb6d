"""A server that silently embeds only the beginning of a text still gives a vector of all of it."""

from __future__ import annotations

import numpy as np

from tests.support.embedding_server import embedding_server, vector_of

BEGINNING = "The harbour opens at six. " * 60


async def test_the_end_of_a_text_that_the_server_cuts_off_counts() -> None:
    texts = [BEGINNING + "ferry " * 100, BEGINNING, "A short text"]
    with embedding_server(read_tokens=128) as server:
        async with server.embedder() as embedder:
            with_ferry, without, short = await embedder.embed(texts)
    ferry = np.array(vector_of("ferry", server.dimension))
    assert with_ferry @ ferry > without @ ferry + 0.2
    assert np.isclose(np.linalg.norm(with_ferry), 1)
    assert np.allclose(short, vector_of("A short text", server.dimension))


async def test_a_server_that_reads_whole_texts_is_checked_once_for_the_longest() -> None:
    texts = [BEGINNING[:900], BEGINNING + "ferry", BEGINNING]
    with embedding_server(read_tokens=8_192) as server:
        async with server.embedder() as embedder:
            for _ in range(2):
                vectors = await embedder.embed(texts)
                assert np.allclose(vectors, [vector_of(each, server.dimension) for each in texts])
    assert [len(each.body["input"]) for each in server.requests] == [3, 1, 1, 3]
