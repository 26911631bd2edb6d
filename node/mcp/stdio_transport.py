"""JSON-RPC on standard input and output, with one message or one batch of messages on each line.

Every request gets a response unless the host cancels it. A response to a line without a usable id
has the id null.
"""

from __future__ import annotations

import json
import math
import os
import sys
import threading
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple, TypeAlias

from node.json_limits import too_deep, too_many_elements
from node.mcp.messages import (
    INVALID_PARAMS,
    INVALID_REQUEST,
    LONG_BATCH,
    MAX_BATCH,
    PARSE_ERROR,
    Json,
)

RequestId: TypeAlias = int | float | str
Respond: TypeAlias = Callable[[str, Json], Json]
"""Gives the `result` or the `error` for a method and its parameters; any thread may call it."""

MAX_LINE_BYTES: Final = 16 << 20
_SLOW_METHODS: Final = ("tools/call", "resources/read", "prompts/get")
"""They wait for the node, so they run in threads of their own."""


class _Request(NamedTuple):
    id: RequestId
    method: str
    params: Json


class StdioTransport:
    """The connection to one host."""

    def __init__(self, respond: Respond) -> None:
        self._respond = respond
        self._awaited = Counter[RequestId]()
        """How many unanswered requests have each id."""
        self._lock = threading.Lock()

    def run(self) -> None:
        """Serve until the host closes standard input; calls that still run are then abandoned."""
        stream = sys.stdin.buffer
        while line := stream.readline(MAX_LINE_BYTES + 1):
            if len(line.removesuffix(b"\n")) > MAX_LINE_BYTES:
                self._refuse(f"the line is longer than the limit of {MAX_LINE_BYTES >> 20} MiB")
                while line and not line.endswith(b"\n"):
                    line = stream.readline(MAX_LINE_BYTES)
            elif problem := too_many_elements([line]) or too_deep(line):
                self._refuse(f"the line {problem}")
            elif line.strip():
                self._receive(line)

    def _refuse(self, reason: str) -> None:
        self._write(_error(None, INVALID_REQUEST, f"Invalid request: {reason}"))

    def _receive(self, line: bytes) -> None:
        try:
            content = json.loads(line.decode())
        except ValueError:
            self._write(_error(None, PARSE_ERROR, "Parse error: the line is not JSON in UTF-8"))
            return
        is_batch = isinstance(content, list) and len(content) > 0
        if is_batch and len(content) > MAX_BATCH:
            self._refuse(LONG_BATCH)
            return
        accepted = [self._accept(each) for each in (content if is_batch else [content])]
        requests = [each for each in accepted if isinstance(each, _Request)]
        errors = [each for each in accepted if isinstance(each, dict)]
        if any(each.method in _SLOW_METHODS for each in requests):
            arguments = (requests, errors, is_batch)
            threading.Thread(target=self._answer, args=arguments, daemon=True).start()
        else:
            self._answer(requests, errors, is_batch)

    def _accept(self, message: Any) -> _Request | Json | None:
        """The request in a message, or the error response to it; None if it needs no response."""
        if not isinstance(message, dict):
            return _error(None, INVALID_REQUEST, "Invalid request: expected an object")
        method = message.get("method")
        params = message.get("params")
        if method is None and ("result" in message or "error" in message):
            return None
        if isinstance(method, str) and "id" not in message:
            if method == "notifications/cancelled" and isinstance(params, dict):
                self._cancel(params.get("requestId"))
            return None
        request_id = _as_id(message.get("id"))
        if request_id is None or not isinstance(method, str) or message.get("jsonrpc") != "2.0":
            text = (
                'Invalid request: expected "jsonrpc": "2.0", a method, and a string or number as id'
            )
            return _error(request_id, INVALID_REQUEST, text)
        if not isinstance(params, dict | None):
            return _error(request_id, INVALID_PARAMS, "Invalid params: expected an object")
        with self._lock:
            self._awaited[request_id] += 1
        return _Request(request_id, method, params or {})

    def _cancel(self, given_id: object) -> None:
        if (request_id := _as_id(given_id)) is not None:
            with self._lock:
                self._awaited.pop(request_id, None)

    def _answer(self, requests: Sequence[_Request], errors: Sequence[Json], is_batch: bool) -> None:
        responses = [*errors]
        for request in requests:
            if request.id not in self._awaited:  # it was cancelled before its turn
                continue
            outcome = self._respond(request.method, request.params)
            with self._lock:
                awaited = self._awaited.pop(request.id, 0)
                if awaited > 1:
                    self._awaited[request.id] = awaited - 1
            if awaited:
                responses.append({"jsonrpc": "2.0", "id": request.id} | outcome)
        if responses:
            self._write(responses if is_batch else responses[0])

    def _write(self, content: Json | list[Json]) -> None:
        """Write without a buffer, whose lock an abandoned thread could hold at the exit."""
        left = f"{json.dumps(content)}\n".encode()
        with self._lock, suppress(BrokenPipeError):  # the host has gone, so the input ends too
            while left:
                left = left[os.write(sys.stdout.fileno(), left) :]


def _as_id(value: object) -> RequestId | None:
    if isinstance(value, float):
        return value if math.isfinite(value) else None
    return value if isinstance(value, int | str) and not isinstance(value, bool) else None


def _error(request_id: RequestId | None, code: int, text: str) -> Json:
    return {"jsonrpc": "2.0", "id": request_id, "error": {"code": code, "message": text}}
