"""Agent port recalls served from the hot graph (in-memory index), with cached hit encodings.

A frame has exactly the bytes of an encoded `messages.Answer`. The records of its hits are encoded
once; only request id, scores and `degraded` are encoded for each answer.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from typing import Final

import msgspec
import numpy as np
from numpy.typing import NDArray

from mnemesh.client.wire import messages, values
from mnemesh.client.wire.codec import HEADER, FrameTooLarge, encode
from node.agentport import views
from node.search.encoded_records import EncodedAnswer, EncodedRecords
from node.search.hits import Source
from node.search.prepared_query import PreparedQuery
from node.search.query import RecallQuery
from node.search.ranking.relevance import MEANING_SHARE
from node.search.recall import RecallResult
from node.services import Services
from storage.errors import InvalidInput
from storage.model import AgentProfile, Resident

_encode = msgspec.msgpack.encode
_FLOAT: Final = b"\xcb"  # msgpack's marker of a float64
_ANSWER: Final = b"\x95" + _encode(messages.Answer.__struct_config__.tag)
"""An answer is an array of 5: tag, request id, hits, `degraded` (what failed or was cut), `weak`
(all matches score too low)."""
_HIT_HEADER, _OLD_HEADER, _OLD_USER_HEADER = (
    struct.pack(">BH", 0xDC, len(kind.__struct_fields__))
    for kind in (values.Hit, values.GeneralHit, values.UserHit)
)
_RECORD_HEADER: Final = struct.pack(">BH", 0xDC, len(values.Hit.__struct_fields__) - 6)
"""A record has the fields of a hit except its five scores and its relevance."""
_NO_COSINES: Final = np.empty(0, np.float32)
_NIL: Final = _encode(None)
_HIT: Final = _HIT_HEADER + _FLOAT
"""A hit is an array of more than 15 elements; the first is the score."""
_SOURCE: Final = _encode(Source.VECTOR) + _encode("hot") + _FLOAT
_NO_WORDS: Final = _encode(0.0)  # `Hit.words`, the full-text score
_SCORES: Final = struct.Struct(f">{len(_HIT)}sd{len(_SOURCE)}sd{len(_NO_WORDS)}s")
_TEMPLATE: Final = np.frombuffer(_SCORES.pack(_HIT, 0, _SOURCE, 0, _NO_WORDS), np.uint8)
_SCORE: Final = slice(len(_HIT), len(_HIT) + 8)
_COSINE: Final = slice(_SCORE.stop + len(_SOURCE), _SCORE.stop + len(_SOURCE) + 8)


def recall_query(agent: AgentProfile, request: messages.Recall) -> RecallQuery:
    """The query of a recall without filters. Raises InvalidInput."""
    return RecallQuery(
        query=request.query,
        agent=agent,
        limit=request.limit,
        superseded=request.superseded,
        fast=request.fast,
        vector=read_vector(request.vector),
        deadline_s=request.deadline_ms / 1000 if request.deadline_ms else None,
    )


def read_vector(raw: bytes | None) -> NDArray[np.float32] | None:
    """A vector from its float32 bytes in a message. Raises InvalidInput."""
    if raw is None:
        return None
    if len(raw) % 4:
        raise InvalidInput("vector length is not a multiple of 4 bytes (float32)")
    return np.frombuffer(raw, dtype="<f4")


class AnswerEncoder:
    """Searches the hot graph and encodes the answers; shared by all connections."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._encoded = EncodedRecords(services.memory, self._record)

    def frames(
        self,
        requests: Sequence[tuple[int, PreparedQuery]],
        degraded: tuple[str, ...],
        version: int = messages.VERSION,
    ) -> tuple[list[bytes], dict[int, int]]:
        """The answer frames for (request id, fast query) pairs, and the number of hits by position.

        A request gets no frame if cold memories may belong among its hits.

        Hits beyond the maximum length of a frame are dropped, and `degraded` contains `size`. A
        single hit that is too long is an error.
        """
        if not requests:
            return [], {}
        answers = self._encoded.answers([search for _, search in requests])
        scores, relevances = self._score_fields(answers)
        frames: list[bytes] = []
        begin, hits = 0, {}
        for at, ((request_id, _), answer) in enumerate(zip(requests, answers, strict=True)):
            end = begin + len(answer.records)
            if answer.is_whole:
                parts = _parts(scores[begin:end], answer, relevances[begin:end], version)
                frames.append(_frame(request_id, parts, degraded, weak=answer.weak))
                hits[at] = len(answer.records)
            begin = end
        return frames, hits

    def result_frames(
        self, results: Sequence[tuple[int, RecallResult]], version: int = messages.VERSION
    ) -> list[bytes]:
        """The answer frames for (request id, result) pairs; see `frames` for their length."""
        memories = [hit.memory for _, result in results for hit in result.hits]
        records = iter(self._encoded.records(memories))
        frames = []
        for request_id, result in results:
            scores = [
                _HIT_HEADER + _encode((hit.score, hit.source, hit.tier, hit.cosine, hit.words))[1:]
                for hit in result.hits
            ]
            of_users = [at for at, hit in enumerate(result.hits) if hit.memory.user_id is not None]
            answer = EncodedAnswer(
                _NO_COSINES, [next(records) for _ in scores], result.weak, of_users
            )
            parts = _parts(scores, answer, [_encode(hit.relevance) for hit in result.hits], version)
            frames.append(_frame(request_id, parts, result.degraded, weak=result.weak))
        return frames

    def count_accesses(self) -> None:
        """Count an access for each hit of the last frames."""
        self._encoded.count_accesses()

    def _score_fields(self, answers: Sequence[EncodedAnswer]) -> tuple[list[bytes], list[bytes]]:
        """The encoded fields before and after the record of each hit: scores, and relevance."""
        cosines = np.concatenate([answer.cosines for answer in answers]).astype(np.float64)
        np.maximum(cosines, 0.0, out=cosines)
        made = np.empty((len(cosines), _SCORES.size), np.uint8)
        made[:] = _TEMPLATE
        # alpha: the weight of the cosine in a score.
        made[:, _SCORE] = _doubles(self._services.memory.settings.alpha * cosines)
        made[:, _COSINE] = _doubles(cosines)
        last = np.full((len(cosines), 9), _FLOAT[0], np.uint8)
        last[:, 1:] = _doubles(MEANING_SHARE * cosines)
        return made.view(f"V{_SCORES.size}").ravel().tolist(), last.view("V9").ravel().tolist()

    def _record(self, resident: Resident) -> bytes:
        """The encoded fields of a `values.Hit` between its scores and its relevance."""
        fields = views.fields_of_hit(self._services, resident)
        return _encode(fields)[3:]  # without the 3-byte header of a msgpack array 16


def _doubles(numbers: NDArray[np.float64]) -> NDArray[np.uint8]:
    """Big-endian float64 bytes of each number, of shape (n, 8)."""
    return numbers.astype(">f8").view(np.uint8).reshape(-1, 8)


def _parts(
    scores: list[bytes], answer: EncodedAnswer, relevances: list[bytes], version: int
) -> list[bytes]:
    """The bytes of an answer's hits, in three parts for each hit."""
    parts = [b""] * (3 * len(scores))
    parts[::3], parts[1::3] = scores, answer.records
    if version != messages.FIRST_VERSION:
        parts[2::3] = relevances
        return parts
    for at, record in enumerate(answer.records):  # see `views.in_first_version`
        has_user = at in answer.of_users
        header = _OLD_USER_HEADER if has_user else _OLD_HEADER
        parts[3 * at] = header + scores[at].removeprefix(_HIT_HEADER)
        record = _without_node(record)
        parts[3 * at + 1] = record if has_user else record[:-1]  # the last byte is a nil user
    return parts


def _without_node(record: bytes) -> bytes:
    """An encoded record without its last field, which is nil or a text."""
    if record.endswith(_NIL):  # no text ends so, since it is not a byte of UTF-8
        return record[:-1]
    node = msgspec.msgpack.decode(_RECORD_HEADER + record)[-1]
    return record[: -len(_encode(node))]


def _frame(request_id: int, parts: list[bytes], degraded: tuple[str, ...], *, weak: bool) -> bytes:
    """The frame of an answer, with as many hits as fit."""
    ending = _encode(degraded) + _encode(weak)
    while True:
        count = len(parts) // 3
        body = b"".join((_ANSWER, _encode(request_id), _array(count), *parts, ending))
        if len(body) <= messages.MAX_FRAME:
            return len(body).to_bytes(HEADER, "big") + body
        if count == 1:
            too_long = FrameTooLarge(
                f"a frame of {len(body)} bytes exceeds the limit of {messages.MAX_FRAME}"
            )
            return encode(views.failed(request_id, too_long))
        parts = parts[: 3 * (count // 2)]
        ending = _encode((*degraded, "size")) + _encode(weak)


def _array(count: int) -> bytes:
    """The msgpack header of an array of at most 65,535 elements."""
    return bytes((0x90 | count,)) if count < 16 else struct.pack(">BH", 0xDC, count)
