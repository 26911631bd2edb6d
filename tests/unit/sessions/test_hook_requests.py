"""The hook's HTTP client behind a proxy."""

from __future__ import annotations

import socket
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from mnemesh.assistants.http import request

OK = b"HTTP/1.1 200 OK\r\n"


def answered(response: bytes) -> dict[str, Any]:
    with socket.create_server(("127.0.0.1", 0)) as proxy, ThreadPoolExecutor() as threads:
        url = f"http://127.0.0.1:{proxy.getsockname()[1]}"
        answer = threads.submit(request, url, "/ready", None, time.monotonic() + 60)
        with proxy.accept()[0] as connection:
            is_old = b"HTTP/1.0" in connection.recv(1 << 16)
            connection.sendall(b"HTTP/1.1 426 Upgrade Required\r\n\r\n" if is_old else response)
        return answer.result()


@pytest.mark.parametrize(
    "response",
    [
        OK + b'content-length: 7\r\n\r\n{"a":1}',
        OK + b'\r\n{"a":1}',
        OK + b'Transfer-Encoding: chunked\r\n\r\n3;x=y\r\n{"a\r\n4\r\n":1}\r\n0\r\nA: b\r\n\r\n',
        b"HTTP/1.1 100 Continue\r\n\r\n" + OK + b'\r\n{"a":1}',
    ],
)
def test_a_response_is_read_in_any_framing(response: bytes) -> None:
    assert answered(response) == {"a": 1}


@pytest.mark.parametrize(
    ("response", "cause"),
    [
        (b"HTTP/1.1 502 Bad Gateway\r\n\r\n<html>", "HTTP 502 Bad Gateway"),
        (b'HTTP/1.1 403 Forbidden\r\n\r\n{"message": "no"}', "HTTP 403 Forbidden"),
        (OK + b"Content-Length: 7\r\n\r\n{}", "cut off"),
        (OK + b"Transfer-Encoding: chunked\r\n\r\n{}\r\n", "not valid HTTP"),
    ],
)
def test_a_fault_of_the_proxy_is_named(response: bytes, cause: str) -> None:
    with pytest.raises(ConnectionError, match=cause):
        answered(response)
