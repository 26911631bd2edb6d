"""Which texts share a run of an ONNX model."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pytest
import trio
import trio.testing

from node.embed import onnx_model
from node.embed.embedder import EmbeddingFailed
from node.embed.onnx import load_onnx
from node.embed.run_queue import RunQueue
from tests.support.onnx_models import write_encoder

STATES = {"a": [1, 0.3, 0], "b": [0, 1, 0], "huge": [0, 0, 900]}


def recorded_runs(embedder) -> list[tuple[int, int]]:
    """Grows by the number of texts and tokens of each run."""
    runs, columns = [], embedder._model._columns

    def record(encodings):
        runs.append((len(encodings), max(map(len, encodings))))
        return columns(encodings)

    embedder._model._columns = record
    return runs


async def test_texts_run_by_length_and_return_in_their_order(tmp_path: Path) -> None:
    embedder = load_onnx(write_encoder(tmp_path, STATES))
    runs = recorded_runs(embedder)
    rows = await embedder.embed(["b " * 400, "a", "b " * 400, "huge", "a"])
    assert rows.argmax(axis=1).tolist() == [1, 0, 1, 2, 0]
    assert runs == [(3, 3), (2, 402)]


async def test_a_quantised_vector_does_not_depend_on_other_texts(tmp_path: Path) -> None:
    embedder = load_onnx(write_encoder(tmp_path, STATES, quantised=True), threads=4)
    together = await embedder.embed(["huge", "a", "b " * 900, "a"] * 2)
    assert together[1].tolist() == together[7].tolist() == (await embedder.embed(["a"]))[0].tolist()


class SlowModel:
    """Gives each text its number, once `go` is set."""

    def __init__(self) -> None:
        self.go, self.runs, self.results = trio.Event(), [], {}
        self.queue = RunQueue(self.run, lambda texts: len(texts) <= 3, lanes=1)

    async def run(self, texts):
        self.runs.append(texts)
        await self.go.wait()
        if "bad" in texts:
            raise EmbeddingFailed("bad")
        return np.array([[float(each)] for each in texts])

    async def start(self, nursery, *texts) -> list[trio.CancelScope]:
        async def call(text, scope) -> None:
            with scope:
                try:
                    self.results[text] = (await self.queue.embed([text])).item()
                except EmbeddingFailed:
                    self.results[text] = None

        scopes = [trio.CancelScope() for _ in texts]
        for text, scope in zip(texts, scopes, strict=True):
            nursery.start_soon(call, text, scope)
            await trio.testing.wait_all_tasks_blocked()
        return scopes


async def test_waiting_queries_share_a_run_and_a_failing_one_fails_alone() -> None:
    model = SlowModel()
    async with trio.open_nursery() as nursery:
        await model.start(nursery, "1", "2", "3", "4", "bad", "5")
        model.go.set()
    assert model.runs[:3] == [["1"], ["2", "3", "4"], ["bad", "5"]]
    assert model.results == {"1": 1, "2": 2, "3": 3, "4": 4, "bad": None, "5": 5}


async def test_queries_outlive_the_cancelled_call_that_took_them_along() -> None:
    model = SlowModel()
    async with trio.open_nursery() as nursery:
        for scope in (await model.start(nursery, "1", "2", "3"))[:2]:
            scope.cancel()
            await trio.testing.wait_all_tasks_blocked()
        model.go.set()
    assert model.runs == [["1"], ["2", "3"], ["3"]]
    assert model.results == {"3": 3}


def test_the_quota_of_a_container_limits_the_threads(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "cpu.max").write_text("50000 100000\n")
    monkeypatch.setattr(onnx_model, "CPU_QUOTA", tmp_path / "cpu.max")
    assert onnx_model.usable_cores() == 1
