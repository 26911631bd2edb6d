"""The base of the servers that stand in for a model and a messenger."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterable
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl

from ops.conformance.assistants.replies import Json


class JsonServer(ThreadingHTTPServer):
    """Listens on the loopback interface of the thread that creates it."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def answer(self, path: str, request: Json) -> Json | bytes | Iterable[Json]:
        """One object, a file, or the events of a stream."""
        raise NotImplementedError

    def close(self) -> None:
        self.shutdown()
        self.server_close()


class _Handler(BaseHTTPRequestHandler):
    server: JsonServer

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"] or 0)).decode()
        request = json.loads(body) if body.startswith("{") else dict(parse_qsl(body))
        answer = self.server.answer(self.path.partition("?")[0], request)
        if isinstance(answer, dict):
            kind, data = "application/json", json.dumps(answer).encode()
        elif isinstance(answer, bytes):
            kind, data = "application/octet-stream", answer
        else:
            kind, data = "text/event-stream", "".join(map(_event, answer)).encode()
        with suppress(ConnectionError):  # a program that stops hangs up on its polls
            self.send_response(200)
            self.send_header("Content-Type", kind)
            self.send_header("Content-Length", str(len(data)))
            self.end_headers()
            self.wfile.write(data)

    do_GET = do_POST

    def log_message(self, *_: object) -> None:
        """Requests are kept, not printed."""


def _event(event: Json) -> str:
    name = f"event: {event['type']}\n" if "type" in event else ""
    return f"{name}data: {json.dumps(event)}\n\n"
