"""Only an error about a text's length may give it the vector of a sample."""

from __future__ import annotations

import json
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from email.utils import format_datetime

import httpx
import numpy as np
import pytest
import trio

from node.embed.embedder import EmbeddingFailed, EmbeddingUnavailable, Vectors, embed_each
from node.embed.error_responses import requested_wait_s
from tests.support.embedding_server import EmbeddingServer, vector_of

TEXT = " ".join(f"step{number}" for number in range(600))
GEMINI_QUOTA = {
    "message": "You exceeded your current quota.",
    "details": [
        {"violations": [{"quotaId": "InputTokensPerMinute", "quotaDimensions": {"model": "m"}}]},
        {"retryDelay": "40s"},
    ],
}
RATE_LIMITS = [
    (429, GEMINI_QUOTA),
    (429, {"message": "Request too large for m on tokens per min (TPM): Limit 40, Requested 900"}),
    (413, {"message": "Request too large for m on tokens per minute", "code": "rate_limit"}),
    (400, {"message": "Too many tokens: the quota is used up"}),
    (500, {"message": "ThrottlingException: Too many tokens, please wait"}),
]


async def embed(
    texts: list[str], refuses: Callable[[list[str]], bool], status: int, error: object = None
) -> dict[int, Vectors | Exception]:
    """The results from a server that has worked before. Without `error`, it quotes the texts."""

    def respond(request: httpx.Request) -> httpx.Response:
        body = json.loads(request.content)
        if body["input"] != ["first"] and refuses(body["input"]):
            return httpx.Response(status, json={"error": error or f"refused: {body['input']}"})
        return httpx.Response(200, json=server.answer(body)[1])

    server = EmbeddingServer(url="http://127.0.0.1", dimension=2_048)
    async with server.embedder(transport=httpx.MockTransport(respond)) as embedder:
        await embedder.embed(["first"])
        vectors, errors = await embed_each(embedder, dict(enumerate(texts)))
    return {**vectors, **errors}


def is_whole(result: Vectors | Exception, text: str = TEXT) -> bool:
    return not isinstance(result, Exception) and np.allclose(result, vector_of(text, 2_048))


def is_long(texts: list[str]) -> bool:
    return sum(map(len, texts)) > 2_000


@pytest.mark.parametrize(("status", "error"), RATE_LIMITS)
async def test_a_rate_limit_is_waited_out(status: int, error: object, autojump_clock) -> None:
    end = trio.current_time() + (40 if error is GEMINI_QUOTA else 2)
    results = await embed([TEXT], lambda x: is_long(x) and trio.current_time() < end, status, error)
    assert is_whole(results[0])


@pytest.mark.parametrize(("status", "error"), RATE_LIMITS)
async def test_a_lasting_rate_limit_shortens_no_text(
    status: int, error: object, autojump_clock
) -> None:
    with pytest.raises(EmbeddingUnavailable, match=str(status)):
        await embed([TEXT], is_long, status, error)


async def test_a_batch_beyond_the_quota_of_a_whole_minute_is_halved(autojump_clock) -> None:
    results = await embed([TEXT] * 4, lambda texts: len(texts) > 1, 429, "token rate limit")
    assert [is_whole(results[at]) for at in range(4)] == [True] * 4


@pytest.mark.parametrize("status", [400, 422, 500])
@pytest.mark.parametrize("error", ["content filter", "invalid token <|endoftext|>", None])
async def test_a_refused_word_is_not_sampled_away(
    status: int, error: str | None, autojump_clock
) -> None:
    text = f"{TEXT} secret, too long for the context length"
    results = await embed([text], lambda texts: "secret" in texts[0], status, error)
    assert "refused this text" in str(results[0])


@pytest.mark.parametrize("failures", range(1, 9))
async def test_a_passing_fault_with_status_400_shortens_no_text(
    failures: int, autojump_clock
) -> None:
    answers = iter([True] * failures)
    error = "do embedding request: EOF"  # Ollama, when its runner has crashed
    results = await embed([TEXT], lambda _: next(answers, False), 400, error)
    assert is_whole(results[0])


async def test_a_key_that_is_refused_with_400_is_not_blamed_on_the_text(autojump_clock) -> None:
    with pytest.raises(EmbeddingFailed, match="even to one short word"):
        await embed([TEXT], lambda _: True, 400, "the token has expired")


@pytest.mark.parametrize(
    ("status", "error"),
    [
        (400, "This model's maximum context length is 512 tokens."),
        (400, "The prompt (length 900) is longer than the maximum model length of 512."),
        (400, "Request contains an invalid argument."),
        (500, "EOF"),
    ],
)
async def test_a_text_that_is_too_long_is_sampled(status: int, error: str, autojump_clock) -> None:
    results = await embed([TEXT], is_long, status, error)
    assert 0.4 < np.dot(results[0], vector_of(TEXT, 2_048)) < 0.9


@pytest.mark.parametrize(
    ("headers", "seconds"),
    [
        ({"retry-after-ms": "1500", "retry-after": "2"}, 1.5),
        ({"retry-after": "0.5"}, 0.5),
        ({"retry-after": "soon"}, None),
        ({}, None),
    ],
)
def test_the_wait_is_read_from_the_headers(headers: dict[str, str], seconds: float | None) -> None:
    assert requested_wait_s(httpx.Response(429, headers=headers), b"") == seconds


def test_the_wait_may_be_given_as_a_date() -> None:
    end = format_datetime(datetime.now(UTC) + timedelta(hours=1), usegmt=True)
    wait_s = requested_wait_s(httpx.Response(429, headers={"retry-after": end}), b"")
    assert wait_s == pytest.approx(3_600, abs=120)


@pytest.mark.parametrize(
    "message", ["The queue is too long", "Rate limit exceeded: too many tokens"]
)
async def test_a_complaint_that_passes_shortens_no_text(message: str, autojump_clock) -> None:
    text = f"{TEXT} about a rate limit"
    failures = [True]
    results = await embed([text], lambda _: bool(failures) and failures.pop(), 400, message)
    assert is_whole(results[0], text)


async def test_a_text_that_has_the_words_of_the_complaint_is_still_sampled() -> None:
    complaint = "The input is too long. See https://example.com/quotas"
    results = await embed([f"{TEXT} The meeting was too long."], is_long, 400, complaint)
    assert not isinstance(results[0], Exception)
