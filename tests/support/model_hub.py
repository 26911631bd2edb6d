"""A model hub on loopback, which answers OWNER/MODEL/resolve/REVISION/FILE."""

from __future__ import annotations

import hashlib
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

REVISION = "a" * 40


class Hub(ThreadingHTTPServer):
    """Refuses models named `locked`, and answers for the owner `bob` as a mirror does."""

    authorization: str | None = None
    """The only value of that header with which it serves the model `tiny`."""

    def __init__(self, repositories: Mapping[str, Mapping[str, bytes]]) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.repositories = repositories
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.downloads: list[str] = []


class _Handler(BaseHTTPRequestHandler):
    server: Hub

    def do_GET(self) -> None:
        owner, model, _, _, file = (self.path.strip("/") + "////").split("/", 4)
        files = self.server.repositories.get(f"{owner}/{model}")
        body = None if files is None else files.get(file.rstrip("/"))
        if self.headers["Authorization"] != self.server.authorization and model == "tiny":
            self.send_response(401)
        elif body is not None:
            self.send_response(200)
        elif model == "locked":
            self.send_response(403)
        else:
            self.send_response(404)
            if owner != "bob":  # a mirror leaves out this header
                self.send_header("X-Error-Code", "EntryNotFound" if files else "RepoNotFound")
        self.send_header("Content-Length", str(len(body or b"")))
        self.send_header("ETag", f'"{hashlib.sha256(body or b"").hexdigest()}"')
        self.send_header("X-Repo-Commit", REVISION)
        self.end_headers()
        if self.command == "GET" and body is not None:
            self.server.downloads.append(self.path)
            self.wfile.write(body)

    do_HEAD = do_GET

    def log_message(self, format: str, *args: object) -> None:
        """Write nothing."""


@contextmanager
def open_hub(repositories: Mapping[str, Mapping[str, bytes]]) -> Iterator[Hub]:
    """Serve these files, by repository and path, until the block ends."""
    with Hub(repositories) as hub:
        thread = threading.Thread(target=hub.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield hub
        finally:
            hub.shutdown()
            thread.join()
