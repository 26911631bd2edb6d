"""Sends the requests of the command line to whichever of several addresses is ready.

A paused process accepts connections and never answers, and a healthy one may take an hour for a
request. So no timeout tells them apart: while a request waits, its address is asked for `/health`
on another connection. A call that waits cannot be interrupted, hence the daemon threads.
"""

from __future__ import annotations

import json
import queue
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Future, wait
from contextlib import suppress
from functools import partial
from typing import Any, Final, NamedTuple

from mnemesh.client.attempts import HEAD_START_S, READY_S, Attempts
from mnemesh.client.repeatable import BY_PATH, LATE_WRITE, TIME_HEADER, TRANSIENT, is_repeatable
from node.cli.transport import Address, NoneServed, Request, Response, TransportError

FAILOVER_S: Final = 30.0
"""Seconds for which a request waits for an address that serves it."""
WATCH_S: Final = 1.0
GATEWAY: Final = (502, 503, 504)


class Fault(NamedTuple):
    """Why an address does not serve."""

    reason: str
    is_lasting: bool  # waiting does not help


class Failover:
    """Stands in for one `Address`. Threads can share it."""

    def __init__(self, addresses: Sequence[Address]) -> None:
        self._addresses = addresses
        self._current = addresses[0]
        self._trusted_until = 0.0
        self._node_time = 0

    @property
    def url(self) -> str:
        """The address that was ready last."""
        return self._current.url

    def send(self, request: Request) -> Response:
        """See `Address.send`. Raises NoneServed."""
        attempts = Attempts(time.monotonic(), FAILOVER_S, is_repeatable=_may_repeat(request))
        effect = ""
        while True:
            started = time.monotonic()
            fault = "" if started < self._trusted_until else self._choose(effect)
            if fault:
                attempts.note_outage(started)
            else:
                address = self._current
                try:
                    response = self._attempt(address, request, attempts)
                except TransportError as error:
                    fault = f"{address.url}: {error}"
                    if error.was_sent:
                        effect = "" if request.method == "GET" else "; it may have taken effect"
                    if error.was_sent and not attempts.is_repeatable:
                        raise NoneServed(f"the request failed at {fault}{effect}") from error
                else:
                    if not attempts.may_follow(_outage_code(response)):
                        return response
                    fault = f"{address.url}: {_reason(response)}"
            if (pause_s := attempts.next_pause_s(time.monotonic())) is None:
                raise NoneServed(
                    f"no node served the request within {FAILOVER_S:g} s ({fault}){effect}"
                )
            time.sleep(pause_s)

    def _attempt(self, address: Address, request: Request, attempts: Attempts) -> Response:
        """The response of an address, which is trusted for a moment unless it has an outage."""
        while True:
            headers = {**request.headers, TIME_HEADER: str(attempts.time_to_send(self._node_time))}
            try:
                response = self._watched(address, request._replace(headers=headers))
            except TransportError:
                self._trusted_until = 0.0
                raise
            self._note_time(response)
            if not (_is_late(response) and attempts.begin_anew()):
                break
        self._trusted_until = 0.0 if _outage_code(response) else time.monotonic() + WATCH_S
        return response

    def _note_time(self, response: Response) -> None:
        self._node_time = int(response.headers.get(TIME_HEADER.lower(), self._node_time))

    def _choose(self, effect: str) -> str:
        """Make the first ready address the current one; else returns what is wrong with each.

        Raises NoneServed if waiting can help with none of them; its text ends with `effect`.
        """
        order = sorted(self._addresses, key=lambda address: address is not self._current)
        answers: queue.SimpleQueue[tuple[Address, Future[Fault | None]]] = queue.SimpleQueue()
        faults: dict[Address, Fault] = {}
        while len(faults) < len(self._addresses):
            if order:
                asked = order.pop(0)
                answer = _in_thread(partial(self._fault, asked))
                answer.add_done_callback(partial(_report, answers, asked))
            with suppress(queue.Empty):
                address, answer = answers.get(timeout=HEAD_START_S if order else None)
                if not (fault := answer.result()):
                    self._current = address
                    return ""
                faults[address] = fault
        reasons = "; ".join(f"{each.url}: {faults[each].reason}" for each in self._addresses)
        if all(fault.is_lasting for fault in faults.values()):
            raise NoneServed(reasons + effect)
        return reasons

    def _fault(self, address: Address, probe: str = "/ready") -> Fault | None:
        """Why an address does not serve; None if it does."""
        try:
            response = address.send(Request("GET", probe, {}, None, READY_S))
            response.read()
        except TransportError as error:
            return Fault(str(error), is_lasting=error.is_untrusted)
        if not response.is_success:
            return Fault(response.redirect or _reason(response), is_lasting=bool(response.redirect))
        self._note_time(response)
        return None

    def _watched(self, address: Address, request: Request) -> Response:
        """The response of one address. Raises TransportError when its process stops answering."""
        answer = _in_thread(partial(_send, address, request))
        while not wait([answer], WATCH_S).done:
            if self._fault(address, "/health") and not answer.done():
                address.disconnect()
                raise TransportError(TimeoutError())
        return answer.result()


def _send(address: Address, request: Request) -> Response:
    """A body of known length is read here, so that a break within it is retried, too."""
    response = address.send(request)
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


def _report[T](
    answers: queue.SimpleQueue[tuple[Address, Future[T]]], address: Address, answer: Future[T]
) -> None:
    answers.put((address, answer))


def _may_repeat(request: Request) -> bool:
    if request.is_repeatable is not None:
        return request.is_repeatable
    if request.method == "POST":
        return is_repeatable(BY_PATH.get(request.path, ""), _json_object(request.body or b""))
    return request.method == "GET"


def _is_late(response: Response) -> bool:
    return response.status_code == 409 and _json_object(response.read()).get("code") == LATE_WRITE


def _outage_code(response: Response) -> str:
    """The code if the node, or a load balancer before it, cannot serve for now; else empty."""
    if response.status_code not in GATEWAY:
        return ""
    code = _json_object(response.read()).get("code", "unavailable")
    return code if code in TRANSIENT else ""


def _reason(response: Response) -> str:
    return str(_json_object(response.read()).get("error") or f"HTTP {response.status_code}")


def _json_object(body: bytes) -> dict[str, Any]:
    try:
        found = json.loads(body)
    except ValueError:
        return {}
    return found if isinstance(found, dict) else {}
