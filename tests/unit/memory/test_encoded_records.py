"""Answers from encoded records equal answers that are encoded anew."""

from __future__ import annotations

import json
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import msgspec
import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from mnemesh.client.wire import messages
from mnemesh.client.wire.codec import encode, read_reply
from node.agentport import views
from node.agentport.fast_recall import AnswerEncoder
from node.api.results import as_json
from node.http import fast_recall
from node.search.encoded_records import MAX_CACHED_RECORD, EncodedAnswer, EncodedRecords
from node.search.hits import RecallHit, Source
from node.search.operations.results import recalled
from node.search.prepared_query import PreparedQuery
from node.search.query import search_hot_blocking
from node.search.recall import RecallResult
from node.search.searches import Stage
from storage.hot.graph import HotGraph
from storage.model import MemoryKind, ReadPolicy, Resident, Viewer, Visibility
from tests.support.hits import AGENT, DIM, graph_of, readers, residents, search, services

ALPHA = 0.7
SHARED_READER = Viewer(AGENT, ReadPolicy.SHARED)
held = st.lists(residents, max_size=40)
exact = st.sampled_from([0, 1_000])
"""The graph is asked, or all are compared."""


def plain(node: Any, asked: PreparedQuery, degraded: tuple[str, ...] = ()) -> RecallResult:
    """The same answer, on the way that looks at each record and encodes each time."""
    ((hits, weak),) = search_hot_blocking(node.memory, [asked])
    found = [(hit.resident, max(hit.score, 0.0)) for hit in hits]
    return RecallResult(
        tuple(
            RecallHit(resident, ALPHA * cosine, Source.VECTOR, "hot", cosine, 0.0)
            for resident, cosine in found
        ),
        degraded,
        weak,
    )


def read(frame: bytes) -> Any:
    """The content of a frame."""
    assert int.from_bytes(frame[:4], "big") == len(frame) - 4
    return msgspec.msgpack.decode(frame[4:])


def alike(one: Any, other: Any) -> bool:
    """Equal in all but the last digit of numbers: two searches may round a cosine differently."""
    if isinstance(one, float) and isinstance(other, float):
        return abs(one - other) < 2e-6
    if isinstance(one, dict) and isinstance(other, dict):
        return [*one] == [*other] and all(alike(one[key], other[key]) for key in one)
    if isinstance(one, list) and isinstance(other, list):
        return len(one) == len(other) and all(map(alike, one, other))
    return type(one) is type(other) and bool(one == other)


@given(held, exact, readers, st.booleans(), st.integers(1, 12), st.integers(1, (1 << 32) - 1))
def test_frames_of_encoded_records_are_the_frames_of_the_answers(
    found: list[Resident],
    limit: int,
    reader: Viewer,
    superseded: bool,
    wanted: int,
    number: int,
) -> None:
    node = services(graph_of(found, exact_limit=limit), ALPHA)
    asked = [search(seed, wanted, reader, superseded=superseded) for seed in range(3)]
    degraded = ("hot: being filled",)
    expected = [
        encode(views.answer(node, messages.Recall(number), plain(node, one, degraded)))
        for one in asked
    ]
    answers = AnswerEncoder(node)
    for _ in range(2):
        frames, hits = answers.frames([(number, one) for one in asked], degraded)
        assert alike([*map(read, frames)], [*map(read, expected)])
        assert [*hits.values()] == [len(plain(node, one).hits) for one in asked]


@given(held, exact, readers, st.integers(1, 12), st.booleans())
def test_json_of_encoded_records_is_the_json_of_the_answer(
    found: list[Resident], limit: int, reader: Viewer, wanted: int, filling: bool
) -> None:
    degraded = ("hot: being filled",) if filling else ()
    node = services(graph_of(found, exact_limit=limit), ALPHA, "filling" if filling else None)
    asked = search(1, wanted, reader)
    recalls = fast_recall.FastRecalls(node)
    answer = plain(node, asked, degraded)
    hot = Stage("hot", 0.0125, len(answer.hits))
    expected = as_json(recalled(node, replace(answer, stages=(hot,)), wanted))
    for _ in range(2):
        (encoded,) = recalls.encoded.answers([asked])
        decoded = json.loads(recalls.encode(encoded, wanted, 0.0125))
        assert alike(decoded, json.loads(json.dumps(expected))), (decoded, expected)


def test_questions_of_several_readers_and_lengths_are_answered_in_their_order() -> None:
    everything = [record(number, agent=number % 3) for number in range(60)]
    node = services(graph_of(everything), ALPHA)
    asked = [
        search(seed, wanted, Viewer(bytes([seed % 3] * 16), policy))
        for seed, (wanted, policy) in enumerate(
            [(3, ReadPolicy.SHARED), (7, ReadPolicy.ISOLATED), (3, ReadPolicy.SHARED)] * 2
        )
    ]
    frames, _ = AnswerEncoder(node).frames(list(enumerate(asked, 1)), ())
    assert frames == [
        encode(views.answer(node, messages.Recall(number), plain(node, one)))
        for number, one in enumerate(asked, 1)
    ]


def test_hits_too_long_for_one_frame_are_left_out_from_the_end() -> None:
    node = services(graph_of([record(n, "x" * (300 << 10)) for n in range(40)]), ALPHA)
    asked = search(1, 10, SHARED_READER)
    (frame,), _ = AnswerEncoder(node).frames([(5, asked)], ())
    decoded = read_reply(frame[4:])
    assert isinstance(decoded, messages.Answer)
    nearest = [hit.memory.id for hit in plain(node, asked).hits]
    assert [hit.raw_id for hit in decoded.hits] == nearest[: len(decoded.hits)]
    assert decoded.degraded == ("size",)


def record(number: int, content: str = "x", agent: int = 0) -> Resident:
    return Resident(
        id=number.to_bytes(16, "big"),
        kind=MemoryKind.CELL,
        agent_id=bytes([agent] * 16),
        project_id=None,
        visibility=Visibility.GLOBAL,
        content=content,
        created_ms=0,
    )


def content_of(resident: Resident) -> bytes:
    return resident.content.encode()


def ask(encoded: EncodedRecords, wanted: int = 10) -> EncodedAnswer:
    (answer,) = encoded.answers([search(1, wanted, SHARED_READER)])
    return answer


def test_a_record_is_encoded_once() -> None:
    made: list[bytes] = []

    def count(resident: Resident) -> bytes:
        made.append(resident.id)
        return resident.id

    node = services(graph_of(record(number) for number in range(30)))
    encoded = EncodedRecords(node.memory, count)
    first, second = ask(encoded), ask(encoded)
    assert first.records == second.records == made
    assert len(made) == len(encoded) == 10


def test_a_new_name_of_an_agent_or_a_project_drops_the_records() -> None:
    node = services(graph_of(record(number) for number in range(30)))
    says = SimpleNamespace(name=b"a")
    encoded = EncodedRecords(node.memory, lambda resident: says.name)
    assert ask(encoded).records == [b"a"] * 10
    says.name = b"b"
    node.agents.name_changes += 1
    assert ask(encoded).records == [b"b"] * 10
    says.name = b"c"
    node.access.current = SimpleNamespace(projects={})
    assert ask(encoded).records == [b"c"] * 10
    assert len(encoded) == 10


@pytest.mark.parametrize("how", ["forget", "hide", "evict", "purge", "insert"])
def test_a_removed_or_changed_resident_loses_its_record(how: str) -> None:
    graph = graph_of(record(number, "other") for number in range(100, 130))
    query = search(1, 1, SHARED_READER).vector[np.newaxis, :]
    graph.insert([record(1, "old")], query)
    encoded = EncodedRecords(services(graph).memory, content_of)
    assert ask(encoded, 1).records == [b"old"]
    assert len(encoded) == 1
    if how == "insert":
        graph.insert([record(1, "new")], query)
    elif how == "purge":
        graph.purge([record(1).id], rebuild=False)
    else:
        getattr(graph, how)([record(1).id])
    assert (len(encoded), encoded.size_bytes) == (0, 0)
    assert ask(encoded, 1).records == [b"new" if how == "insert" else b"other"]


def test_the_cache_stays_below_its_limit() -> None:
    node = services(graph_of(record(number, "x" * 500) for number in range(500)))
    encoded = EncodedRecords(node.memory, content_of, cache_bytes=20_000)
    for seed in range(50):
        (answer,) = encoded.answers([search(seed, 10, SHARED_READER)])
        assert answer.records == [b"x" * 500] * 10
        assert encoded.size_bytes <= 20_000
    assert len(encoded) > 10


def test_a_long_record_is_not_kept() -> None:
    node = services(graph_of(record(number, "x" * (MAX_CACHED_RECORD + 1)) for number in range(5)))
    encoded = EncodedRecords(node.memory, content_of)
    assert ask(encoded).records == [b"x" * (MAX_CACHED_RECORD + 1)] * 5
    assert len(encoded) == 0


def test_a_record_that_left_while_it_was_encoded_is_not_kept() -> None:
    graph: HotGraph = graph_of(record(number) for number in range(30))

    def forget(resident: Resident) -> bytes:
        graph.forget([resident.id])
        return content_of(resident)

    encoded = EncodedRecords(services(graph).memory, forget)
    assert ask(encoded).records == [b"x"] * 10
    assert (len(encoded), encoded.size_bytes) == (0, 0)


def test_a_memory_that_is_being_removed_is_in_no_answer() -> None:
    node = services(graph_of(record(number) for number in range(30)))
    encoded = EncodedRecords(node.memory, lambda resident: resident.id)
    first, *others = ask(encoded, 5).records
    node.memory.residency.removing = node.memory.residency.was_removed = lambda one: one == first
    assert ask(encoded, 5).records[:4] == others


def test_hits_of_an_answer_count_as_accesses() -> None:
    graph = graph_of(record(number) for number in range(30))
    encoded = EncodedRecords(services(graph).memory, lambda resident: resident.id)
    found = ask(encoded, 5).records
    assert ask(encoded, 5).records == found
    encoded.count_accesses()
    assert graph.take_accesses() == dict.fromkeys(found, 2)
    assert graph.take_accesses() == {}


def test_accesses_of_evicted_memories_are_counted() -> None:
    graph = graph_of(record(number) for number in range(30))
    encoded = EncodedRecords(services(graph).memory, lambda resident: resident.id)
    found = ask(encoded, 5).records
    encoded.count_accesses()
    graph.evict(found[:2])
    graph.insert([record(99)], np.ones((1, DIM), np.float32))
    assert graph.take_accesses() == dict.fromkeys(found, 1)


def test_a_late_count_does_not_warm_a_new_resident_of_the_row() -> None:
    graph = graph_of(record(number) for number in range(30))
    encoded = EncodedRecords(services(graph).memory, lambda resident: resident.id)
    found = ask(encoded, 5).records
    graph.evict(found[:2])
    graph.insert([record(98), record(99)], np.eye(2, DIM, dtype=np.float32))
    encoded.count_accesses()
    assert graph.take_accesses() == dict.fromkeys(found[2:], 1)
