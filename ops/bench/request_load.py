"""Runs requests with several clients and measures them: HTTP with threads, PostgreSQL with tasks.

HTTP uses the connections of the standard library, because clients and node share the cores and a
client library costs several times as much.
"""

from __future__ import annotations

import asyncio
import http.client
import json
import threading
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Any, Final
from urllib.parse import urlsplit

from ops.bench.result import Timing
from ops.mesh.api import Api

RECALL: Final = "/api/memory/recall"


class HttpFailed(Exception):
    """The node did not answer with status 200."""


def over_http(
    api: Api,
    path: str,
    bodies: Sequence[Any],
    clients: int,
    per: int = 1,
    *,
    replies: list[Any] | None = None,
) -> Timing:
    """POST every body once, from `clients` threads with a connection each. Raises HttpFailed.

    `per` is the number of items in a body. `replies` receives each body with its decoded answer.
    """
    place = urlsplit(api.url)
    sent = {"Content-Type": "application/json"} | api.headers
    encoded = [json.dumps(body).encode("utf-8") for body in bodies]
    todo = iter(encoded)
    lock = threading.Lock()
    latencies: list[float] = []
    failures: list[BaseException] = []

    def client() -> None:
        connection = http.client.HTTPConnection(place.hostname or "", place.port, timeout=60)
        own: list[float] = []
        try:
            for body in _taken(todo, lock):
                begun = time.perf_counter()
                connection.request("POST", path, body, sent)
                answer = connection.getresponse()
                said = answer.read()
                own.append(time.perf_counter() - begun)
                if answer.status != 200:
                    raise HttpFailed(f"POST {path}: {answer.status} {said[:200]!r}")
                if replies is not None:
                    replies.append((json.loads(body), json.loads(said)))
        except (OSError, http.client.HTTPException, HttpFailed) as error:
            failures.append(error)
        finally:
            connection.close()
        with lock:
            latencies.extend(own)

    threads = [threading.Thread(target=client) for _ in range(clients)]
    begun = time.perf_counter()
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    seconds = time.perf_counter() - begun
    if failures:
        raise HttpFailed(str(failures[0])) from failures[0]
    return Timing(tuple(latencies), seconds, per)


def _taken[T](todo: Iterator[T], lock: threading.Lock) -> Iterator[T]:
    while True:
        with lock:
            item = next(todo, None)
        if item is None:
            return
        yield item


async def by_tasks[T](
    work: Callable[[T], Awaitable[None]], items: Sequence[T], clients: int, per: int = 1
) -> Timing:
    """Run `work` for every item once, from `clients` tasks; `per` as in `over_http`."""
    todo = iter(items)
    latencies: list[float] = []

    async def client() -> None:
        for item in todo:
            begun = time.perf_counter()
            await work(item)
            latencies.append(time.perf_counter() - begun)

    begun = time.perf_counter()
    await asyncio.gather(*(client() for _ in range(clients)))
    return Timing(tuple(latencies), time.perf_counter() - begun, per)
