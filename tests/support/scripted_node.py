"""Stand-ins for a node, which answer the command line's requests from a script."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx
import pytest

URL = "http://127.0.0.1:1"
Script = list[tuple[int, list[object]]]
SILENCE = 0
"""The status of no answer for a second."""


def answer_with(
    monkeypatch: pytest.MonkeyPatch, *answers: str | httpx.TransportError
) -> list[httpx.Request]:
    """Give each request the next body or error, without a socket; returns the requests."""
    sent: list[httpx.Request] = []

    def handle(_: httpx.HTTPTransport, request: httpx.Request) -> httpx.Response:
        answer = answers[len(sent)]
        sent.append(request)
        if isinstance(answer, Exception):
            raise answer
        return httpx.Response(200, text=answer)

    monkeypatch.setattr(httpx.HTTPTransport, "handle_request", handle)
    return sent


def _encoded(line: object) -> bytes:
    if isinstance(line, bytes):
        return line
    return json.dumps(line, ensure_ascii=False).encode() + b"\n"


@contextmanager
def a_node_that_says(script: Script) -> Iterator[tuple[str, list[str]]]:
    """A server that answers each request with the next status and lines; its URL and what came."""
    asked: list[str] = []
    left = iter(script)

    class Answers(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            asked.append(self.path)
            status, lines = next(left)
            if status == SILENCE:
                threading.Event().wait(1.0)
                return
            self.send_response(status)
            if status == 429:
                self.send_header("Retry-After", "7")
            self.end_headers()
            self.wfile.write(b"".join(map(_encoded, lines)))

        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["content-length"]))
            self.do_GET()

        def log_message(self, format: str, *args: object) -> None:
            """Requests are in `asked`."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Answers) as server:
        serving = threading.Thread(target=server.serve_forever)
        serving.start()
        try:
            yield f"http://127.0.0.1:{server.server_address[1]}", asked
        finally:
            server.shutdown()
            serving.join()
