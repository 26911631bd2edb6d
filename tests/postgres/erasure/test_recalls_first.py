"""Erasures pause for recalls, and end although recalls never stop."""

from __future__ import annotations

import math
import threading
from collections.abc import Iterator

import pytest
import trio

from erasure import requests
from storage.foreground import Foreground
from tests.support.erasure_nodes import ErasureNode, add_agent, agent, counts, remember, request
from tests.support.services import Edge, edge

pytestmark = pytest.mark.slow

__all__ = ["edge"]


async def test_a_recall_has_priority_and_a_write_has_none(edge: Edge) -> None:
    foreground = edge.services.local.foreground

    await edge.request("POST", "/api/memory/remember", json={"content": "tea at five"})
    after_write = foreground.until
    await edge.request("POST", "/api/memory/recall", json={"query": "tea"})

    assert (after_write, foreground.until > 0) == (-math.inf, True)


async def test_an_erasure_pauses_in_statements_and_threads_and_ends(
    origin: ErasureNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    a1 = await add_agent(origin, "a1", None)
    await remember(origin, a1, "a note", None, seed=1)
    sleeps, threads = Foreground.sleeps, set()

    def noted(foreground: Foreground) -> Iterator[float]:
        threads.add(threading.current_thread().name)
        return sleeps(foreground)

    monkeypatch.setattr(Foreground, "sleeps", noted)
    origin.ctx.node.foreground.until = math.inf

    with trio.fail_after(60):
        done = await requests.erase(origin.ctx, request(agent(a1)))

    assert counts(done.certificate)["pg.memories"] == 1
    assert "asyncio" in threads
    assert threads - {"asyncio", threading.current_thread().name}
