"""A local server with the OpenAI embeddings interface, which enforces limits as real ones do."""

from __future__ import annotations

import json
import ssl
import threading
import zlib
from collections.abc import Callable, Iterator
from contextlib import AbstractAsyncContextManager, contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, NamedTuple

import numpy as np

from node.embed.remote import RemoteEmbedder, open_remote

NAN = (500, "failed to encode response: json: unsupported value: NaN")
"""What Ollama answers to certain texts."""


class Request(NamedTuple):
    """What the server received."""

    target: str
    headers: dict[str, str]
    body: dict[str, Any]


@dataclass
class EmbeddingServer:
    """The defaults are the limits that OpenAI documents; a token is four bytes here."""

    dimension: int = 64
    takes_dimensions: bool = True
    max_texts: int = 2_048
    max_tokens: int = 8_192
    max_request_tokens: int = 300_000
    read_tokens: int | None = None  # it then counts tokens, and cuts texts off, as Ollama does
    status: int = 400  # of a request beyond a limit
    message: str = "the maximum context length is exceeded"
    forbidden: str | None = None  # a word that its content filter refuses
    fails_on: Callable[[str], bool] = lambda _: False
    failure: tuple[int, object] = NAN  # the status and message for such a text, or 200 and its row
    url: str = ""
    requests: list[Request] = field(default_factory=list)

    def embedder(self, **options: Any) -> AbstractAsyncContextManager[RemoteEmbedder]:
        """A client of this server; `options` are those of `open_remote`."""
        usual = {"base_url": f"{self.url}/v1", "dimension": self.dimension, "api_key_env": None}
        return open_remote(**usual | {"model": "m", "environ": {}} | options)

    def answer(self, body: dict[str, Any]) -> tuple[int, object]:
        """The status and JSON for a request."""
        texts = body["input"]
        if self.read_tokens is not None:
            texts = [text[: 4 * self.read_tokens] for text in texts]
        tokens = [-(-len(text.encode()) // 4) for text in texts]
        if "dimensions" in body and not self.takes_dimensions:
            return self.status, {"error": "this model does not support specifying dimensions"}
        if self.forbidden and any(self.forbidden in text for text in texts):
            return 400, {"error": f"filtered: {texts}"}
        if (
            len(texts) > self.max_texts
            or max(tokens) > self.max_tokens
            or sum(tokens) > self.max_request_tokens
        ):
            return self.status, {"error": self.message}
        size = body.get("dimensions", self.dimension)
        data = [{"index": at, "embedding": vector_of(text, size)} for at, text in enumerate(texts)]
        status, fault = self.failure
        for text, entry in zip(texts, data, strict=True):
            if self.fails_on(text):
                if status != 200:
                    return status, {"error": {"message": fault}}
                entry["embedding"] = fault
        usage = None if self.read_tokens is None else {"prompt_tokens": sum(tokens)}
        return 200, {"data": data, "usage": usage}


def vector_of(text: str, size: int) -> list[float]:
    """The server's unit vector for a text: its distinct words, hashed."""
    vector = np.zeros(size)
    vector[[zlib.crc32(word.encode()) % size for word in text.split()]] = 1
    return list((vector / np.linalg.norm(vector)).tolist())


@contextmanager
def embedding_server(tls: ssl.SSLContext | None = None, **limits: Any) -> Iterator[EmbeddingServer]:
    """A running server on a free loopback port; `limits` are fields of `EmbeddingServer`."""
    state = EmbeddingServer(**limits)

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = json.loads(self.rfile.read(int(self.headers["content-length"])))
            headers = {name.lower(): value for name, value in self.headers.items()}
            state.requests.append(Request(self.path, headers, body))
            status, answer = state.answer(body)
            encoded = json.dumps(answer).encode()
            self.send_response(status)
            self.send_header("Content-Length", str(len(encoded)))
            self.end_headers()
            self.wfile.write(encoded)

        def log_message(self, format: str, *args: object) -> None:
            """Write nothing."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        if tls is not None:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        state.url = f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}"
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield state
        finally:
            server.shutdown()
            thread.join()
