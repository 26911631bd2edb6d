"""Vectors from a server with the OpenAI `/v1/embeddings` interface.

The server is trusted only with the texts. Responses are size-limited and validated, redirects are
not followed, and proxies or credentials from the environment are not used. Errors never quote the
server's messages, which may echo a text.
"""

from __future__ import annotations

import json
import re
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from enum import Enum
from pathlib import Path
from typing import Any, Final, NamedTuple

import httpx
import numpy as np
import trio
from tenacity import AsyncRetrying, RetryCallState, retry_if_exception, stop_after_attempt

from node.embed.connection import certificate_problem, endpoint, new_client, read_body
from node.embed.embedder import (
    EmbeddingFailed,
    EmbeddingUnavailable,
    TextsRefused,
    Vectors,
    batches,
    check_texts,
    make_model_id,
    sample,
    unit_rows,
)
from node.embed.error_responses import RATE_LIMIT, complaint_of, requested_wait_s, says
from node.embed.run_queue import RunQueue

MAX_REQUESTS: Final = 8
"""Requests that run at once. Further callers wait, and then share a request."""
SHARED_CHARACTERS: Final = 32_000
"""The size of a shared request, so that a query does not wait for a large import."""
RETRIES: Final = 3
CONFIRMATIONS: Final = 2
"""How often a text must fail again after the probe has worked, to rule out a passing fault."""
BACKOFF_S: Final = 0.5
MAX_WAIT_S: Final = 30.0
SHORTEST_IF_TOO_LONG: Final = 32
"""Characters down to which a text is shortened while the server says that it is too long."""
SHORTEST: Final = 512
"""Characters down to which a text is shortened while the server gives no such reason."""
ALWAYS_READ_BYTES: Final = 256
"""No server cuts off a text of this size."""
LEAST_CONTEXT_TOKENS: Final = 64
"""A count that stays below this is a placeholder, and not the length of a model's context."""
PROBE: Final = "memory"
"""A text that any working server takes."""
_RETRY_STATUSES = frozenset({408, 425, 429, 500, 502, 503, 504})
_REFUSAL_STATUSES = frozenset({400, 413, 422})
_TOO_LONG = re.compile(
    rb"(?<!took )(?<!taking )too (?:large|long|big)|too many tokens|"
    rb"context[ _](?:length|size|window)|"
    rb"(?:input|model|sequence) length|(?:longer|less|more) than \d+ (?:tokens|characters)|"
    rb"max(?:imum)? (?:allowed |number of |input )?tokens|at most \d+ (?:tokens|characters)"
)
_ABOUT_DIMENSIONS = re.compile(rb"dimensions")
_NOT_A_NUMBER = re.compile(rb"\bnan\b|unsupported value: [+-]inf|not json compliant")
"""How servers say that the model has computed a vector that JSON cannot hold."""
_ERROR_BYTES = 1 << 16  # of an error's body, searched for its reason
_BYTES_PER_NUMBER = 32  # response size allowed per vector component
_BYTES_PER_ANSWER = 1 << 16  # response size allowed in addition to the vectors


class _Answer(NamedTuple):
    vectors: Vectors
    tokens: int
    """How many the server has read, or 0 if it does not say."""


class RemoteEmbedder:
    """Requests vectors in batches, which concurrent callers share.

    Servers limit the texts and tokens of a request, and neither their limits nor their tokenizers
    are known here. So a refused batch is halved. A refused text is sampled at half its length, but
    only if its length is the cause: the server says so, or also refuses as long a repetition of a
    sample that it takes. A rate limit never shortens a text.

    Other servers, such as Ollama, embed only the beginning of a long text, and do not say so. A
    text was cut off if a further word does not raise the server's count of tokens. It then gets the
    mean of the vectors of its halves. Only texts longer than any that was read whole are checked.

    Some servers answer 500 to certain texts every time, and also when they are broken. A probe with
    one harmless word tells the two apart: if it fails too, that is an outage.

    A request is retried up to three times after a timeout, a lost connection or a retryable status.
    The backoff doubles from 0.5 s, or is what the server asks for, up to 30 s.
    """

    def __init__(
        self,
        client: httpx.AsyncClient,
        url: httpx.URL,
        *,
        model: str,
        dimension: int,
        batch_size: int,
    ) -> None:
        self._client = client
        self._url = url
        self._model = model
        self._batch_size = batch_size
        self._queue = RunQueue(self._embed_whole_texts, self._may_share, MAX_REQUESTS)
        self._has_answered = False
        self._takes_dimensions = True
        self._counts_tokens = False
        self._longest_read_bytes = ALWAYS_READ_BYTES
        self.dimension = dimension
        self.model_id = make_model_id(model, dimension, "remote")

    async def embed(self, texts: Sequence[str]) -> Vectors:
        """See `Embedder`."""
        results: list[Vectors | str] = []
        for batch in batches([sample(text) for text in check_texts(texts)], self._batch_size):
            results += await self._queue.embed(batch)
        vectors = np.zeros((len(results), self.dimension), np.float32)
        reasons: dict[int, str] = {}
        for at, result in enumerate(results):
            if isinstance(result, str):
                reasons[at] = result
            else:
                vectors[at] = result
        if reasons:
            raise TextsRefused(reasons, vectors)
        return vectors

    def _may_share(self, texts: list[str]) -> bool:
        return len(texts) <= self._batch_size and sum(map(len, texts)) <= SHARED_CHARACTERS

    async def _embed_whole_texts(self, batch: list[str]) -> list[Vectors | str]:
        """Like `_embed_batch`, but a text that the server has cut off is embedded in halves."""
        results = await self._embed_batch(batch)
        for at in sorted(range(len(batch)), key=lambda at: -len(batch[at])):
            if isinstance(results[at], str) or not await self._is_cut_off(batch[at]):
                continue
            text = batch[at].strip()
            middle = len(text) // 2
            first, second = await self._embed_whole_texts([text[:middle], text[middle:]])
            if not isinstance(first, str) and not isinstance(second, str):
                results[at] = (first + second) / np.linalg.norm(first + second)
        return results

    async def _is_cut_off(self, text: str) -> bool:
        size = len(text.strip().encode())
        if not self._counts_tokens or size <= self._longest_read_bytes:
            return False
        try:
            alone = await self._request([text], self._takes_dimensions, retries_500=False)
            longer = await self._request(
                [f"{text} {PROBE}"], self._takes_dimensions, retries_500=False
            )
        except _Refused:  # a server that refuses long texts does not cut them off
            return False
        if alone.tokens == longer.tokens and alone.tokens >= LEAST_CONTEXT_TOKENS:
            return True
        self._longest_read_bytes = max(self._longest_read_bytes, size)
        return False

    async def _embed_batch(self, batch: list[str], is_part: bool = False) -> list[Vectors | str]:
        """For each text its vector, or why the server refuses it.

        A batch `is_part` of one that was refused by a working server.
        """
        with_dimensions = self._takes_dimensions
        try:
            answer = await self._request(batch, with_dimensions, retries_500=not is_part)
            return list(answer.vectors)
        except _Refused as error:
            refusal = error
        half = len(batch) // 2
        is_final = not half and not refusal.may_shorten(batch[0])
        may_be_outage = refusal.is_failure and not (is_part and half)
        if is_final or may_be_outage or not self._has_answered:
            await self._probe()
        if with_dimensions != self._takes_dimensions:
            return await self._embed_batch(batch)
        if half:
            first = await self._embed_batch(batch[:half], is_part=True)
            return first + await self._embed_batch(batch[half:], is_part=True)
        if refusal.cause is _Cause.TOO_LONG:
            return [refusal.reason if is_final else await self._embed_too_long(batch[0])]
        return [await self._embed_unexplained(batch[0], refusal)]

    async def _embed_too_long(self, text: str) -> Vectors | str:
        """The vector of a sample, unless the server's complaint turns out to have passed."""
        (of_sample,) = await self._embed_batch([sample(text, len(text) // 2)], is_part=True)
        whole = await self._try_again(text, attempts=1)
        return of_sample if whole is None else whole

    async def _embed_unexplained(self, text: str, refusal: _Refused) -> Vectors | str:
        """The vector of a text that was refused with no word about its length, or the reason."""
        if (whole := await self._try_again(text)) is not None:
            return whole
        part = text
        while refusal.may_shorten(part):
            part = sample(text, len(part) // 2)
            if (partial := await self._try_again(part)) is None:
                continue
            repetition = " ".join([part] * (len(text) // len(part) + 1))[: len(text)]
            is_too_long = await self._try_again(repetition) is None
            if (whole := await self._try_again(text)) is not None:  # the fault has passed
                return whole
            await self._probe()
            return partial if is_too_long else refusal.reason
        await self._probe()
        return refusal.reason

    async def _try_again(self, text: str, attempts: int = CONFIRMATIONS) -> Vectors | None:
        """The vector of a text on which the server has failed; None if it keeps failing."""
        for _ in range(attempts):
            try:
                answer = await self._request([text], self._takes_dimensions, retries_500=False)
            except _Refused:
                continue
            return answer.vectors.reshape(self.dimension)
        return None

    async def _probe(self) -> None:
        """Raise EmbeddingFailed or EmbeddingUnavailable if the server takes no text at all.

        Also finds out whether it takes `dimensions`, which models of a fixed size refuse.
        """
        status = 0
        for with_dimensions in (self._takes_dimensions, not self._takes_dimensions):
            try:
                await self._request([PROBE], with_dimensions, retries_500=False)
            except _Refused as refusal:
                status = refusal.status
                if status == 500 and refusal.is_failure:
                    raise EmbeddingUnavailable("the embedding server answered 500") from refusal
                if refusal.cause is _Cause.NO_VECTOR:
                    raise EmbeddingFailed(
                        "the embedding server's model computes no usable vector even for one "
                        "short word; check embedding.model"
                    ) from refusal
            else:
                self._takes_dimensions = with_dimensions
                return
        raise EmbeddingFailed(
            f"the embedding server answers {status} even to one short word; check embedding.model "
            "and embedding.base_url"
        )

    async def _request(
        self, batch: list[str], with_dimensions: bool, *, retries_500: bool
    ) -> _Answer:
        body: dict[str, Any] = {"model": self._model, "input": batch, "encoding_format": "float"}
        if with_dimensions:
            body["dimensions"] = self.dimension

        def is_retried(error: BaseException) -> bool:
            return isinstance(error, _RetryableFailure) and (retries_500 or error.status != 500)

        retrying = AsyncRetrying(
            retry=retry_if_exception(is_retried),
            stop=stop_after_attempt(1 + RETRIES),
            wait=_backoff_s,
            sleep=trio.sleep,
            reraise=True,
        )
        try:
            answer: bytes = await retrying(self._post, body)
        except _RetryableFailure as failure:
            if failure.status == 500:
                raise _Refused(500, _Cause.INTERNAL_ERROR) from failure
            if failure.status == 429 and len(batch) > 1:  # it may exceed a whole minute's quota
                raise _Refused(429, _Cause.RATE_LIMIT) from failure
            raise EmbeddingUnavailable(f"the embedding server {failure.why}") from failure
        parsed = self._parse(answer, len(batch))
        self._has_answered = True
        self._counts_tokens |= parsed.tokens > 0
        return parsed

    async def _post(self, body: Mapping[str, Any]) -> bytes:
        count = len(body["input"])
        limit = count * self.dimension * _BYTES_PER_NUMBER + _BYTES_PER_ANSWER
        try:
            async with self._client.stream("POST", self._url, json=body) as response:
                if response.status_code != 200:
                    error_body = await read_body(response, _ERROR_BYTES)
                    raise _error_of(response, error_body, body["input"])
                answer = await read_body(response, limit)
        except httpx.TimeoutException as error:
            raise _RetryableFailure("did not respond in time", None) from error
        except httpx.ProxyError as error:
            raise _RetryableFailure("could not be reached through embedding.proxy", None) from error
        except httpx.TransportError as error:
            if problem := certificate_problem(error):
                raise EmbeddingUnavailable(
                    f"the embedding server's certificate is not trusted: {problem}; "
                    "embedding.ca_file adds a private certificate authority"
                ) from error
            raise _RetryableFailure("could not be reached", None) from error
        except httpx.DecodingError as error:
            raise EmbeddingFailed(
                "the embedding server's response cannot be decompressed"
            ) from error
        if len(answer) > limit:
            raise EmbeddingFailed(
                f"the embedding server sent more than {limit} bytes for {count} vectors; check "
                f"that the model can make {self.dimension} dimensions (embedding.dimensions)"
            )
        return answer

    def _parse(self, answer: bytes, count: int) -> _Answer:
        try:
            rows: dict[int, Any] = {}
            content = json.loads(answer)
            entries = content["data"]
            tokens = int((content.get("usage") or {}).get("prompt_tokens") or 0)
            if len(entries) != count:
                raise EmbeddingFailed(f"the server sent {len(entries)} vectors for {count} texts")
            for at, entry in enumerate(entries):
                rows[_index(entry.get("index", at), count)] = entry["embedding"]
            if any(rows[at] in (None, []) for at in range(count)):
                raise _Refused(200, _Cause.NO_VECTOR)
            raw = np.asarray([rows[at] for at in range(count)], np.float64)  # null becomes NaN
        except (
            ValueError,
            TypeError,
            KeyError,
            AttributeError,
            RecursionError,
            OverflowError,
        ) as error:
            raise EmbeddingFailed("the embedding server's response is malformed") from error
        if raw.ndim == 2 and raw.shape[1] != self.dimension:
            raise EmbeddingFailed(
                f"the embedding server sent {raw.shape[1]} dimensions, but embedding.dimensions is "
                f"{self.dimension}"
            )
        if raw.ndim == 2 and not (np.isfinite(raw).all() and raw.any(axis=1).all()):
            raise _Refused(200, _Cause.NO_VECTOR)
        return _Answer(unit_rows(raw, (count, self.dimension)), tokens)


class _RetryableFailure(Exception):
    def __init__(self, why: str, wait_s: float | None, status: int | None = None) -> None:
        super().__init__(why)
        self.why = why
        self.wait_s = wait_s
        self.status = status


class _Cause(Enum):
    """Why a request was refused, as the end of a sentence."""

    UNKNOWN = ""
    TOO_LONG = ", saying that it is too long"
    RATE_LIMIT = ", because of its rate limit"
    NO_VECTOR = ", because its model computes NaN or an empty vector for it; reword the text"
    INTERNAL_ERROR = " each time, although it embeds other texts; reword the text"


class _Refused(Exception):
    """The server will not take this request, but might take a smaller one."""

    def __init__(self, status: int, cause: _Cause) -> None:
        super().__init__(status)
        self.status = status
        self.cause = cause

    @property
    def is_failure(self) -> bool:
        """Whether a broken or overloaded server would answer so to any text."""
        return self.cause in (_Cause.NO_VECTOR, _Cause.INTERNAL_ERROR, _Cause.RATE_LIMIT)

    @property
    def reason(self) -> str:
        """What to tell the author of a text that was refused alone."""
        status = "" if self.status == 200 else f" with status {self.status}"
        return f"the embedding server refused this text{status}{self.cause.value}"

    def may_shorten(self, text: str) -> bool:
        """Whether the length of the text may be the cause."""
        shortest = SHORTEST_IF_TOO_LONG if self.cause is _Cause.TOO_LONG else SHORTEST
        return self.cause is not _Cause.NO_VECTOR and len(text) >= 2 * shortest


def _backoff_s(state: RetryCallState) -> float:
    """The wait before the next attempt: twice the last, or longer if the server asks for that."""
    doubled_s = BACKOFF_S * 2.0 ** (state.attempt_number - 1)
    failure = state.outcome.exception() if state.outcome else None
    if isinstance(failure, _RetryableFailure) and failure.wait_s is not None:
        return min(max(failure.wait_s, doubled_s), MAX_WAIT_S)
    return doubled_s


def _error_of(response: httpx.Response, body: bytes, texts: Sequence[str]) -> Exception:
    status = response.status_code
    wait_s = requested_wait_s(response, body)
    complaint = complaint_of(body)
    sent = "\n".join(texts).lower().encode()
    if status in _REFUSAL_STATUSES or status == 500:  # llama.cpp refuses a long text with 500
        if says(RATE_LIMIT, complaint, sent):
            return _RetryableFailure(f"answered {status} because of its rate limit", wait_s, 429)
        if status == 413 or says(_TOO_LONG, complaint, sent):
            return _Refused(status, _Cause.TOO_LONG)
        if says(_NOT_A_NUMBER, complaint, sent):
            return _Refused(status, _Cause.NO_VECTOR)
        if status != 500 or says(_ABOUT_DIMENSIONS, complaint, sent):
            return _Refused(status, _Cause.UNKNOWN)
    if status in _RETRY_STATUSES:
        return _RetryableFailure(f"answered {status}", wait_s, status)
    if status == 401:
        return EmbeddingFailed("the embedding server refused the API key")
    if status == 403:
        return EmbeddingFailed(
            "the embedding server answered 403; check that the API key may use the model, and "
            "that the server admits this machine"
        )
    if status == 404:
        return EmbeddingFailed(
            "the embedding server answered 404; check embedding.base_url and embedding.model"
        )
    if status == 407:
        return EmbeddingFailed("embedding.proxy needs credentials: http://USER:PASSWORD@HOST:PORT")
    return EmbeddingFailed(f"the embedding server answered {status}")


def _index(value: object, count: int) -> int:
    if isinstance(value, bool) or not isinstance(value, int) or not 0 <= value < count:
        raise ValueError("index")
    return value


@asynccontextmanager
async def open_remote(
    *,
    base_url: str,
    model: str,
    dimension: int,
    api_key_env: str | None,
    environ: Mapping[str, str],
    batch_size: int = 64,
    timeout_ms: int = 30_000,
    ca_file: Path | None = None,
    proxy: str | None = None,
    transport: httpx.AsyncBaseTransport | None = None,
) -> AsyncIterator[RemoteEmbedder]:
    """Open an embedder for `base_url`, such as `http://host:8080/v1`; a query in it is kept.

    Connects on first use. Raises StartRefused for an unusable URL or `ca_file`, and when the
    variable named by `api_key_env` holds no usable key.
    """
    url = endpoint("embedding", base_url, "embeddings")
    async with await new_client(
        "embedding", url, api_key_env, environ, timeout_ms, ca_file, proxy, transport
    ) as client:
        yield RemoteEmbedder(client, url, model=model, dimension=dimension, batch_size=batch_size)
