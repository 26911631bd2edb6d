"""Sends the requests of the command line to whichever of several addresses is ready.

A paused process accepts connections and never answers, and a healthy one may take an hour for a
request. So no timeout tells them apart: while a request waits, its address is asked for `/health`
on another connection. httpx cannot interrupt a call, hence the daemon threads.
"""

from __future__ import annotations

import json
import queue
import socket
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Future, wait
from contextlib import suppress
from functools import partial
from typing import Any, Final
from weakref import WeakKeyDictionary

import httpx

from mnemesh.client.attempts import HEAD_START_S, READY_S, Attempts
from mnemesh.client.repeatable import BY_PATH, LATE_WRITE, TIME_HEADER, TRANSIENT, is_repeatable

FAILOVER_S: Final = 30.0
"""Seconds for which a request waits for an address that serves it."""
WATCH_S: Final = 1.0
GATEWAY: Final = (502, 503, 504)
REPEATABLE: Final = "mnemesh.repeatable"
"""The extension of a request that overrides whether it may be sent again."""


class NoneServed(httpx.TransportError):
    """No address served the request; the text says why, and whether it may have taken effect."""


class FailoverTransport(httpx.BaseTransport):
    """For a client whose base URL is the first of `urls`. Threads can share it."""

    def __init__(self, urls: Sequence[str], transport: httpx.BaseTransport) -> None:
        self._urls = [str(httpx.URL(url)).rstrip("/") for url in urls]
        self._transport = transport
        self.current = self._urls[0]
        """The address that was ready last."""
        self._trusted_until = 0.0
        self._node_time = 0
        self._sockets: WeakKeyDictionary[socket.socket, str] = WeakKeyDictionary()
        self._lock = threading.Lock()

    def handle_request(self, request: httpx.Request) -> httpx.Response:
        path = str(request.url).removeprefix(self._urls[0])
        attempts = Attempts(time.monotonic(), FAILOVER_S, is_repeatable=_may_repeat(request, path))
        effect = ""
        while True:
            started = time.monotonic()
            fault = "" if started < self._trusted_until else self._choose()
            if fault:
                attempts.note_outage(started)
            else:
                url = self.current
                try:
                    response = self._attempt(url, path, request, attempts)
                except (httpx.ConnectError, httpx.ConnectTimeout) as error:
                    fault = f"{url}: {_cause(error)}"
                except httpx.TransportError as error:
                    fault = f"{url}: {_cause(error)}"
                    effect = "" if request.method == "GET" else "; it may have taken effect"
                    if not attempts.is_repeatable:
                        raise NoneServed(f"the request failed at {fault}{effect}") from error
                else:
                    if not attempts.may_follow(_outage_code(response)):
                        return response
                    fault = f"{url}: {_reason(response)}"
            if (pause_s := attempts.next_pause_s(time.monotonic())) is None:
                raise NoneServed(
                    f"no node served the request within {FAILOVER_S:g} s ({fault}){effect}"
                )
            time.sleep(pause_s)

    def _attempt(
        self, url: str, path: str, request: httpx.Request, attempts: Attempts
    ) -> httpx.Response:
        """The response of an address, which is trusted for a moment unless it has an outage."""
        while True:
            request.headers[TIME_HEADER] = str(attempts.time_to_send(self._node_time))
            try:
                response = self._watched(url, path, request)
            except httpx.TransportError:
                self._trusted_until = 0.0
                raise
            self._note_time(response)
            if not (_is_late(response) and attempts.begin_anew()):
                break
        self._trusted_until = 0.0 if _outage_code(response) else time.monotonic() + WATCH_S
        return response

    def _note_time(self, response: httpx.Response) -> None:
        self._node_time = int(response.headers.get(TIME_HEADER, self._node_time))

    def _choose(self) -> str:
        """Make the first ready address the current one; else returns what is wrong with each."""
        order = sorted(self._urls, key=lambda url: url != self.current)
        answers: queue.SimpleQueue[tuple[str, Future[str]]] = queue.SimpleQueue()
        faults: dict[str, str] = {}
        while len(faults) < len({*self._urls}):
            if order:
                asked = order.pop(0)
                answer = _in_thread(partial(self._fault, asked))
                answer.add_done_callback(partial(_report, answers, asked))
            with suppress(queue.Empty):
                url, answer = answers.get(timeout=HEAD_START_S if order else None)
                if not (fault := answer.result()):
                    self.current = url
                    return ""
                faults[url] = fault
        return "; ".join(f"{url}: {faults[url]}" for url in self._urls)

    def _fault(self, url: str, probe: str = "/ready") -> str:
        """Why an address does not serve; empty if it does."""
        limits = {"timeout": httpx.Timeout(READY_S).as_dict(), "trace": partial(self._trace, url)}
        try:
            response = self._transport.handle_request(
                httpx.Request("GET", url + probe, extensions=limits)
            )
            response.read()
        except httpx.TransportError as error:
            return _cause(error)
        if response.is_success:
            self._note_time(response)
        return "" if response.is_success else _reason(response)

    def _watched(self, url: str, path: str, request: httpx.Request) -> httpx.Response:
        """The response of one address. Raises ReadTimeout when its process stops answering."""
        headers = [each for each in request.headers.raw if each[0].lower() != b"host"]
        moved = httpx.Request(
            request.method,
            url + path,
            headers=headers,
            content=request.read(),
            extensions={**request.extensions, "trace": partial(self._trace, url)},
        )
        answer = _in_thread(partial(self._send, moved))
        while not wait([answer], WATCH_S).done:
            if self._fault(url, "/health") and not answer.done():
                answer.add_done_callback(_discard)
                self._disconnect(url)
                raise httpx.ReadTimeout("")
        return answer.result()

    def _trace(self, url: str, event: str, info: dict[str, Any]) -> None:
        if event in ("connection.connect_tcp.complete", "connection.start_tls.complete"):
            with self._lock:
                self._sockets[info["return_value"].get_extra_info("socket")] = url

    def _disconnect(self, url: str) -> None:
        """End the connections to a paused process, so that it drops their requests on waking."""
        with self._lock:
            for each in [each for each, to in self._sockets.items() if to == url]:
                with suppress(OSError):  # it is closed already
                    socket.socket.shutdown(each, socket.SHUT_RDWR)  # below TLS, which is in use

    def _send(self, request: httpx.Request) -> httpx.Response:
        """A body of known length is read here, so that a break within it is retried, too."""
        response = self._transport.handle_request(request)
        if "content-length" in response.headers or response.status_code in GATEWAY:
            response.read()
        return response


def _in_thread[T](work: Callable[[], T]) -> Future[T]:
    """Unlike an executor's, the thread does not keep the program from exiting."""
    future: Future[T] = Future()

    def run() -> None:
        try:
            future.set_result(work())
        except Exception as error:  # noqa: BLE001 - raised by `result`
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


def _report(
    answers: queue.SimpleQueue[tuple[str, Future[str]]], url: str, answer: Future[str]
) -> None:
    answers.put((url, answer))


def _discard(answer: Future[httpx.Response]) -> None:
    if answer.exception() is None:
        answer.result().close()


def _may_repeat(request: httpx.Request, path: str) -> bool:
    if REPEATABLE in request.extensions:
        return bool(request.extensions[REPEATABLE])
    if request.method == "POST":
        return is_repeatable(BY_PATH.get(path, ""), _json_object(request.content))
    return request.method == "GET"


def _is_late(response: httpx.Response) -> bool:
    return response.status_code == 409 and _json_object(response.read()).get("code") == LATE_WRITE


def _outage_code(response: httpx.Response) -> str:
    """The code if the node, or a load balancer before it, cannot serve for now; else empty."""
    if response.status_code not in GATEWAY:
        return ""
    code = _json_object(response.content).get("code", "unavailable")
    return code if code in TRANSIENT else ""


def _reason(response: httpx.Response) -> str:
    return str(_json_object(response.content).get("error") or f"HTTP {response.status_code}")


def _cause(error: httpx.TransportError) -> str:
    if isinstance(error, httpx.TimeoutException):
        return "no answer"
    return str(error) if isinstance(error, httpx.ConnectError) else "the connection was lost"


def _json_object(body: bytes) -> dict[str, Any]:
    try:
        found = json.loads(body)
    except ValueError:
        return {}
    return found if isinstance(found, dict) else {}
