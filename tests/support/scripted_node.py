"""Stand-ins for a node, which answer the command line's requests from a script."""

from __future__ import annotations

import json
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from node.cli.transport import Address, Request, Response, TransportError

URL = "http://127.0.0.1:1"
Script = list[tuple[int, list[object]]]
SILENCE = 0
"""The status of no answer for a second."""


def response_of(status: int, body: bytes) -> Response:
    return Response("127.0.0.1", status, {}, (piece for piece in [body]))


def answer_with(monkeypatch: pytest.MonkeyPatch, *answers: str | TransportError) -> list[Request]:
    """Give each request the next body or error, without a socket; returns the requests."""
    sent: list[Request] = []

    def handle(_: Address, request: Request) -> Response:
        answer = answers[len(sent)]
        sent.append(request)
        if isinstance(answer, Exception):
            raise answer
        return response_of(200, answer.encode())

    monkeypatch.setattr(Address, "send", handle)
    return sent


def _encoded(line: object) -> bytes:
    if isinstance(line, bytes):
        return line
    return json.dumps(line, ensure_ascii=False).encode() + b"\n"


@contextmanager
def a_node_that_says(
    script: Script, tls: ssl.SSLContext | None = None
) -> Iterator[tuple[str, list[str]]]:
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
            if 300 <= status < 400:
                self.send_header("Location", "/moved")
            self.end_headers()
            self.wfile.write(b"".join(map(_encoded, lines)))

        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["content-length"]))
            self.do_GET()

        def log_message(self, format: str, *args: object) -> None:
            """Requests are in `asked`."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Answers) as server:
        if tls is not None:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        scheme = "http" if tls is None else "https"
        serving = threading.Thread(target=server.serve_forever)
        serving.start()
        try:
            yield f"{scheme}://127.0.0.1:{server.server_address[1]}", asked
        finally:
            server.shutdown()
            serving.join()
