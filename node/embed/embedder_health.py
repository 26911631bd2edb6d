"""Reports the outcome of embedding calls to the node's health."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final

import trio

from node.embed.embedder import (
    Embedder,
    EmbeddingUnavailable,
    TextsRefused,
    Vectors,
)
from storage.errors import InvalidInput, MnemeshError
from storage.health import Health, TaskKind

TASK: Final = "embedder"
PROBE_INTERVAL_S: Final = 2.0
PROBE_TIMEOUT_S: Final = 20.0
PROBE_TEXT: Final = "health check"


class MonitoredEmbedder:
    """An embedder whose failures show in `mnemesh status` until it works again."""

    def __init__(self, embedder: Embedder, health: Health) -> None:
        self.inner = embedder
        self.on_call: Callable[[float, int], None] | None = None
        """Called with the seconds and the number of texts of each successful call."""
        self._health = health
        self._was_abandoned = False
        self.model_id = embedder.model_id
        self.dimension = embedder.dimension

    async def embed(self, texts: Sequence[str]) -> Vectors:
        """See `Embedder`."""
        begun = time.perf_counter()
        try:
            vectors = await self.inner.embed(texts)
        except TextsRefused:  # which only a working model does
            self._succeeded(begun, len(texts))
            raise
        except InvalidInput:
            raise
        except trio.Cancelled:  # the caller's deadline passed; `probe` finds out who was at fault
            self._was_abandoned = True
            raise
        except Exception as error:
            self._health.failed(TaskKind.EMBEDDER, TASK, error)
            raise
        if texts:
            self._succeeded(begun, len(texts))
        return vectors

    def _succeeded(self, begun: float, count: int) -> None:
        self._was_abandoned = False
        self._health.succeeded(TaskKind.EMBEDDER, TASK)
        if self.on_call is not None:
            self.on_call(time.perf_counter() - begun, count)

    async def probe(self) -> None:
        """Embed a fixed text if the last call failed or was abandoned.

        This clears the problem on an idle node, and detects a server that never answers. A healthy
        provider gets no extra requests.
        """
        if not (self._was_abandoned or self._health.has_failed(TaskKind.EMBEDDER, TASK)):
            return
        self._was_abandoned = False
        # `embed` has recorded the error.
        with trio.move_on_after(PROBE_TIMEOUT_S) as timeout, suppress(MnemeshError):
            await self.embed([PROBE_TEXT])
        if timeout.cancelled_caught:
            error = EmbeddingUnavailable(f"no answer within {PROBE_TIMEOUT_S:.0f} s")
            self._health.failed(TaskKind.EMBEDDER, TASK, error)
