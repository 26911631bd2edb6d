"""Plain recalls over HTTP, answered in batches and with the cached JSON of each hit.

Concurrent `fast` recalls share one search of the thread-safe hot graph on the asyncio loop. Default
recalls share one call into trio. Invalid bodies, those with other fields, and texts that take long
to embed fall back to the normal operation.
"""

from __future__ import annotations

import asyncio
import threading
import time
from typing import Annotated, Final

import msgspec
import numpy as np
from msgspec import Meta
from numpy.typing import NDArray

from node.api.inputs import MAX_NAME
from node.api.operation import Call, count_call, count_calls
from node.api.results import encode
from node.api.route import Reply
from node.embed.embedder import INLINE_CHARACTERS
from node.memory.operations.results import hit_record
from node.search.encoded_records import EncodedAnswer, EncodedRecords
from node.search.hits import RecallHit, Source
from node.search.operations.results import recall_meta, recalled
from node.search.plan import has_shortcut
from node.search.prepared_query import PreparedQuery
from node.search.query import (
    MAX_LIMIT,
    RecallQuery,
    check_query,
    degraded_searches,
    prepare_query,
)
from node.search.ranking.relevance import relevance
from node.search.recall import RecallResult, recall_many
from node.search.searches import Stage
from node.services import Services
from storage.content import collapse_space, normal_label
from storage.errors import MnemeshError
from storage.foreground import ANSWER_S, RECALL_S
from storage.model import NO_DETAILS, Resident
from storage.users import user_id_problem

MAX_QUERIES: Final = 64
"""Maximum queries per search, which bounds how long it blocks the loop and graph writers."""
MAX_RECALLS: Final = 8
"""Maximum default recalls per batch, which block the trio loop for about a millisecond each."""


class FastBody(msgspec.Struct, forbid_unknown_fields=True):
    """The supported fields of `RecallInput`: a vector or a text, and no filters."""

    vector: Annotated[list[float], Meta(min_length=1, max_length=8192)] = []
    fast: bool = False
    query: str = ""
    agent_id: Annotated[str, Meta(min_length=1, max_length=MAX_NAME)] | None = None
    user_id: str | None = None
    limit: int = 10
    include_superseded: bool = False
    deadline_ms: Annotated[int, Meta(ge=1, le=60_000)] | None = None


_json: Final = msgspec.json.Encoder()
_bodies: Final = msgspec.json.Decoder(FastBody)


def read(raw: bytes) -> FastBody | None:
    """Parse the body of a plain recall; None for any other body, or an invalid one.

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
    if body.user_id is not None and user_id_problem(body.user_id):
        return None
    return body if (body.vector and body.fast) or (body.query.strip() and not body.vector) else None


class _Batch:
    """Default recalls of one caller. More can join until the trio loop has time for them."""

    def __init__(self, services: Services, call: Call, first: RecallQuery) -> None:
        self._queries, self._is_open, self._lock = [first], True, threading.Lock()
        self.task = asyncio.ensure_future(services.asyncio_thread.to_trio(self._run, call))

    def join(self, query: RecallQuery) -> int | None:
        """The position of the query among the results; None if the batch takes no more."""
        with self._lock:
            if not self._is_open or len(self._queries) >= MAX_RECALLS or self.task.done():
                return None
            self._queries.append(query)
            return len(self._queries) - 1

    async def _run(self, call: Call) -> list[RecallResult | MnemeshError]:
        with self._lock:
            self._is_open = False
        call.set_database_caller()
        return await recall_many(call.services.memory, self._queries)


class FastRecalls:
    """Batches and answers the plain recalls of one application; use it only on its event loop."""

    def __init__(self, services: Services) -> None:
        self.searches = 0
        """Number of searches; each serves one or more calls."""
        self._services = services
        self.encoded = EncodedRecords(services.memory, self._record)
        self._waiting: list[tuple[PreparedQuery, asyncio.Future[EncodedAnswer]]] = []
        self._batches: dict[str | None, _Batch] = {}
        """The latest unanswered batch of each caller."""

    async def answer(self, call: Call, raw: bytes) -> Reply[bytes] | None:
        """The reply to a plain recall, None for any other body. Raises as `recall`."""
        given = read(raw)
        if given is None:
            return None
        call.check_lease()  # the body may have taken long
        try:
            agent = call.for_user(given.user_id).viewer(given.agent_id)
        except MnemeshError:  # the normal operation reports and counts it
            return None
        if not has_shortcut(self._services.memory, agent, None, fast=given.fast):
            return None
        query = RecallQuery(
            query=given.query,
            agent=agent,
            limit=min(max(given.limit, 1), MAX_LIMIT),
            superseded=given.include_superseded,
            fast=given.fast,
            deadline_s=None if given.deadline_ms is None else given.deadline_ms / 1000,
        )
        return await (self._fast(call, query, given) if given.fast else self._default(call, query))

    async def _fast(self, call: Call, query: RecallQuery, given: FastBody) -> Reply[bytes] | None:
        """None also if cold memories may belong among the hits."""
        services, context = self._services, self._services.memory
        vector = (
            np.asarray(given.vector, np.float32) if given.vector else self._embedded(given.query)
        )
        if vector is None:
            return None
        started = time.perf_counter()
        services.local.foreground.until = started + RECALL_S  # pauses background work
        query = msgspec.structs.replace(query, vector=vector)
        try:
            check_query(query)
            search = prepare_query(context, query, vector, context.agents.viewer(query.agent))
        except MnemeshError:  # the normal operation reports and counts it
            return None
        found = await self._found(search)
        if not found.is_whole:
            return None
        seconds = time.perf_counter() - started
        count_calls(services, call.operation.name, [None], seconds)
        services.local.foreground.until += ANSWER_S
        services.metrics.memory.recall_hits.observe(len(found.records))
        return Reply(raw=self.encode(found, query.limit, seconds))

    async def _default(self, call: Call, query: RecallQuery) -> Reply[bytes] | None:
        services = self._services
        if services.recall_log.is_on():
            return None
        with count_call(services, call.operation.name):
            batch, position = self._join(call, query)
            result = (await asyncio.shield(batch.task))[position]
            if isinstance(result, MnemeshError):
                raise result
            call.check_lease()  # the process may have been paused meanwhile
        services.metrics.memory.recall_hits.observe(len(result.hits))
        return Reply(raw=self._encode_result(result, query.limit))

    def _join(self, call: Call, query: RecallQuery) -> tuple[_Batch, int]:
        """A batch with this query, and the query's position."""
        caller = call.credential.actor
        batch = self._batches.get(caller)
        if batch is not None and (position := batch.join(query)) is not None:
            return batch, position
        new = self._batches[caller] = _Batch(self._services, call, query)

        def forget(_: object) -> None:
            if self._batches.get(caller) is new:
                del self._batches[caller]

        new.task.add_done_callback(forget)
        return new, 0

    def _encode_result(self, result: RecallResult, limit: int) -> bytes:
        """The JSON of `Recalled`, from cached records if no hit has further fields."""
        hits, is_unconfirmed = result.hits, self._services.memory.is_unconfirmed
        if result.walk or any(
            hit.rewordings
            or (hit.memory.details or NO_DETAILS).superseded
            or is_unconfirmed(hit.memory)
            for hit in hits
        ):
            return encode(recalled(self._services, result, limit))
        records = self.encoded.records([hit.memory for hit in hits])
        rows = [
            b"%b,%b" % (record, _json.encode(_scores(hit))[1:])
            for hit, record in zip(hits, records, strict=True)
        ]
        meta = _json.encode(recall_meta(result.degraded, result.stages, weak=result.weak))
        return _BODY % (b",".join(rows), limit, meta)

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
        return _BODY % (b",".join(rows), limit, meta)

    def _record(self, resident: Resident) -> bytes:
        """A hit's JSON without the closing brace, so that the scores can be appended."""
        return encode(hit_record(self._services, resident))[:-1]


def _scores(hit: RecallHit) -> dict[str, object]:
    """The fields of `HitInfo` that follow those of the record."""
    return {
        "score": round(hit.score, 6),
        "source": hit.source.value,
        "tier": hit.tier,
        "cosine": round(hit.cosine, 6),
        "words": round(hit.words, 6),
        "relevance": round(hit.relevance, 6),
    }


_BODY: Final = b'{"results":[%b],"limit":%d,"meta":%b,"constraints":[]}'
_SOURCE: Final = Source.VECTOR.value.encode("ascii")
