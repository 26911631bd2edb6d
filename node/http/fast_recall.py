"""Fast recalls over HTTP, answered on the asyncio loop without a trio call.

They search only the in-memory vector index (hot graph), which is thread-safe. Concurrent requests
share one search, and the JSON of each hit (a `Resident` of the index) is cached. Invalid bodies,
those with other fields, and texts that take long to embed fall back to the normal operation.
"""

from __future__ import annotations

import asyncio
import time
from typing import Annotated, Final

import msgspec
import numpy as np
from msgspec import Meta
from numpy.typing import NDArray

from node.api.inputs import MAX_NAME
from node.api.operation import Call, count_call
from node.api.results import encode
from node.api.route import Reply
from node.embed.embedder import INLINE_CHARACTERS
from node.memory.operations.recall_results import recall_meta
from node.memory.operations.results import hit_record
from node.search.encoded_records import EncodedAnswer, EncodedRecords
from node.search.hits import Source
from node.search.prepared_query import PreparedQuery
from node.search.query import (
    MAX_LIMIT,
    RecallQuery,
    check_query,
    degraded_searches,
    prepare_query,
)
from node.search.ranking.relevance import relevance
from node.search.searches import Stage
from node.services import Services
from storage.content import collapse_space, normal_label
from storage.errors import MnemeshError
from storage.foreground import ANSWER_S
from storage.model import Resident

MAX_QUERIES: Final = 64
"""Maximum queries per search, which bounds how long it blocks the loop and graph writers."""


class FastBody(msgspec.Struct, forbid_unknown_fields=True):
    """The supported fields of `RecallInput`: a vector or a text, and no filters."""

    vector: Annotated[list[float], Meta(min_length=1, max_length=8192)] = []
    fast: bool = False
    query: str = ""
    agent_id: Annotated[str, Meta(min_length=1, max_length=MAX_NAME)] | None = None
    limit: int = 10
    include_superseded: bool = False
    deadline_ms: Annotated[int, Meta(ge=1, le=60_000)] | None = None


_json: Final = msgspec.json.Encoder()
_bodies: Final = msgspec.json.Decoder(FastBody)


def read(raw: bytes) -> FastBody | None:
    """Parse the body of a fast recall; None for any other body, or an invalid one.

    msgspec accepts duplicate keys, so bodies with a repeated string or an escape give None.
    """
    if b"\\" in raw:
        return None
    texts = raw.split(b'"')[1::2]
    if len(set(texts)) < len(texts):
        return None
    try:
        body = _bodies.decode(raw)
    except (msgspec.MsgspecError, ValueError, RecursionError):
        return None
    return body if body.fast and (body.vector or body.query.strip()) else None


class FastRecalls:
    """Batches and answers the fast recalls of one application; use it only on its event loop."""

    def __init__(self, services: Services) -> None:
        self.searches = 0
        """Number of searches; each serves one or more calls."""
        self._services = services
        self.encoded = EncodedRecords(services.memory, self._record)
        self._waiting: list[tuple[PreparedQuery, asyncio.Future[EncodedAnswer]]] = []

    async def answer(self, call: Call, raw: bytes) -> Reply[bytes] | None:
        """The reply to a fast recall, None for any other body. Raises as `recall`.

        Also None while some memories are cold, since they need the database.
        """
        given = None if self._services.memory.residency.has_cold else read(raw)
        if given is None:
            return None
        call.check_lease()  # the body may have taken long
        services = self._services
        limit = min(max(given.limit, 1), MAX_LIMIT)
        context = services.memory
        if services.mesh.replica.quarantines.any_catching_up():  # cached records cannot mark copies
            return None
        vector = (
            np.asarray(given.vector, np.float32) if given.vector else self._embedded(given.query)
        )
        if vector is None:
            return None
        services.local.foreground.until = time.perf_counter() + ANSWER_S  # pauses background work
        with count_call(services, call.operation.name):
            question = RecallQuery(
                query=given.query,
                agent=call.reader(given.agent_id),
                limit=limit,
                superseded=given.include_superseded,
                fast=True,
                vector=vector,
            )
            check_query(question)
            reader = context.agents.reader(question.agent)
            started = time.perf_counter()
            found = await self._found(prepare_query(context, question, vector, reader))
            seconds = time.perf_counter() - started
        services.metrics.memory.recall_hits.observe(len(found.records))
        return Reply(raw=self.encode(found, limit, seconds))

    def _embedded(self, query: str) -> NDArray[np.float32] | None:
        """The vector of a short text; None if the normal operation must embed or log it."""
        services = self._services
        if len(query) > INLINE_CHARACTERS or services.recall_log.is_on():
            return None
        try:
            text = normal_label(query, "query")
            if services.memory.settings.collapse_storage_whitespace:
                text = collapse_space(text)
            return services.embedders[1].embed_now(text)
        except MnemeshError:  # the normal operation reports it
            return None

    async def _found(self, search: PreparedQuery) -> EncodedAnswer:
        loop = asyncio.get_running_loop()
        future: asyncio.Future[EncodedAnswer] = loop.create_future()
        self._waiting.append((search, future))
        if len(self._waiting) == 1:
            loop.call_soon(self._search)
        return await future

    def _search(self) -> None:
        """Answer the waiting requests; runs after all callbacks that the loop had scheduled."""
        batch, self._waiting = self._waiting[:MAX_QUERIES], self._waiting[MAX_QUERIES:]
        if self._waiting:
            asyncio.get_running_loop().call_soon(self._search)
        self.searches += 1
        try:
            found = self.encoded.answers([search for search, _ in batch])
        except Exception as error:  # noqa: BLE001 - raised in each waiting task
            for _, future in batch:
                if not future.done():
                    future.set_exception(error)
            return
        for (_, future), answer in zip(batch, found, strict=True):
            if not future.done():
                future.set_result(answer)
        asyncio.get_running_loop().call_soon(self.encoded.count_accesses)

    def encode(self, found: EncodedAnswer, limit: int, seconds: float) -> bytes:
        """The JSON of `Recalled` for these hits, found in `seconds`."""
        context = self._services.memory
        alpha = context.settings.alpha  # weight of the cosine in a score
        rows = [
            b'%b,"score":%a,"source":"%b","tier":"hot","cosine":%a,"words":0.0,'
            b'"relevance":%a}'
            % (record, round(alpha * near, 6), _SOURCE, round(near, 6), round(relevance(near), 6))
            for near, record in zip(
                np.maximum(found.cosines, 0).tolist(), found.records, strict=True
            )
        ]
        stages = (Stage("hot", seconds, len(found.records)),)
        # weak: there are matches, but all score below the minimum
        meta = _json.encode(recall_meta(degraded_searches(context), stages, weak=found.weak))
        body = b'{"results":[%b],"limit":%d,"meta":%b,"constraints":[]}'
        return body % (b",".join(rows), limit, meta)

    def _record(self, resident: Resident) -> bytes:
        """A hit's JSON without the closing brace, so that the scores can be appended."""
        return encode(hit_record(self._services, resident))[:-1]


_SOURCE: Final = Source.VECTOR.value.encode("ascii")
