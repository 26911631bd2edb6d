"""A local server with the OpenAI chat interface, which answers from a script."""

from __future__ import annotations

import json
import threading
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, NamedTuple

import pytest

TOKENS = 700
"""What the server says that each answer took."""
NOTHING: dict[str, Any] = {"entities": [], "sentences": [], "merges": []}


class Status(NamedTuple):
    """An error response."""

    code: int
    message: str = "failed"
    retry_after: int | None = None


class Choice(NamedTuple):
    """An answer whose message has other fields than a text, or that did not end normally."""

    message: dict[str, Any]
    finish_reason: str = "stop"


@dataclass
class ChatServer:
    """An item of `script` is a Status, a Choice, the model's text or JSON, or returns one."""

    url: str = ""
    script: deque[Any] = field(default_factory=deque)
    requests: list[dict[str, Any]] = field(default_factory=list)
    keys: list[str | None] = field(default_factory=list)
    prompt_tokens: Callable[[], int] | None = None
    """What it says that it has read of the last request."""

    @property
    def prompts(self) -> list[str]:
        """The stored texts of each request."""
        return [each["messages"][-1]["content"] for each in self.requests]

    def settings(self, **others: Any) -> dict[str, Any]:
        """The section `language_model` for this server."""
        return {"base_url": self.url, "model": "scripted", "dream_interval": None} | others


@pytest.fixture
def chat() -> Iterator[ChatServer]:
    with serve_chat() as server:
        yield server


@contextmanager
def serve_chat() -> Iterator[ChatServer]:
    """A running server on a free loopback port; after its script it finds nothing."""
    state = ChatServer()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            state.requests.append(json.loads(self.rfile.read(int(self.headers["content-length"]))))
            state.keys.append(self.headers["authorization"])
            step = state.script.popleft() if state.script else NOTHING
            step = step() if callable(step) else step
            if self.path != "/v1/chat/completions":
                step = Status(404)
            if isinstance(step, Status):
                self.send_response(step.code)
                if step.retry_after is not None:
                    self.send_header("Retry-After", str(step.retry_after))
                answer: dict[str, Any] = {"error": {"message": step.message}}
            else:
                self.send_response(200)
                message = {"content": step if isinstance(step, str) else json.dumps(step)}
                choice = step._asdict() if isinstance(step, Choice) else {"message": message}
                answer = {"choices": [choice], "usage": {"total_tokens": TOKENS}}
                if state.prompt_tokens:
                    answer["usage"]["prompt_tokens"] = state.prompt_tokens()
            body = json.dumps(answer).encode()
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, format: str, *args: object) -> None:
            """Write nothing."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        state.url = f"http://127.0.0.1:{server.server_port}/v1"
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield state
        finally:
            server.shutdown()
            thread.join()
