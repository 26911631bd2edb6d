"""The command line's HTTP connections, against a server on a socket."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from node.cli.command_group import Failure
from node.cli.node_api import Node


class Answers(BaseHTTPRequestHandler):
    """Answers with the path and the client's port. Some paths end the connection too."""

    protocol_version = "HTTP/1.1"

    def do_GET(self, status: int = 200) -> None:
        body = f'{{"path": "{self.path}", "port": {self.client_address[1]}}}\n'.encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body) + (self.path == "/cut")))
        self.end_headers()
        self.wfile.write(body)
        self.close_connection = self.path in ("/cut", "/last", "/large")

    def do_POST(self) -> None:
        self.do_GET(413)

    def log_message(self, format: str, *args: object) -> None:
        """The tests read the answers."""


class Server(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Answers)
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        self.has_closed = threading.Event()

    def close_request(self, request: object) -> None:
        super().close_request(request)
        self.has_closed.set()


@pytest.fixture
def server() -> Iterator[Server]:
    with Server() as serving:
        threading.Thread(target=serving.serve_forever, args=(0.01,)).start()
        yield serving
        serving.shutdown()


def test_a_connection_is_used_until_the_node_closes_it(server: Server) -> None:
    node = Node(server.url, None)
    first = node.get("/first")["port"]
    assert node.get("/last")["port"] == first
    assert server.has_closed.wait(30)
    assert node.get("/next")["port"] != first


def test_a_query_follows_the_path_of_the_url(server: Server) -> None:
    answer = Node(f"{server.url}/é", None).get("/a%2Fb", q="x&é", all=True, id=[1, 2], no=None)
    assert answer["path"] == "/%C3%A9/a%2Fb?q=x%26%C3%A9&all=true&id=1&id=2"


def test_a_stream_that_is_cut_off_is_an_error(server: Server) -> None:
    stream = Node(server.url, None).stream_request("GET", "/cut")
    with pytest.raises(Failure, match="the connection was lost"), stream as lines:
        list(lines)


def test_a_refusal_is_read_although_the_body_was_not(server: Server) -> None:
    assert Node(server.url, None).request("POST", "/large", content="x" * 2**25).status_code == 413
