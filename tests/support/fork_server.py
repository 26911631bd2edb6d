"""Runs `mnemesh` in forks of a process that has imported it; `forked.py` is the client.

The imports are most of a command's time, and half of a node's start. A client sends its standard
streams and a line of JSON, and gets two lines: the id of the process, and later its exit code.
The server ends when its standard input is closed.
"""

from __future__ import annotations

import gc
import json
import os
import select
import signal
import socket
import sys
import tempfile
import threading
import time
from contextlib import suppress
from importlib import import_module
from typing import Any

from node.cli.main import GROUPS, main
from node.embed.embedder import load_bundled
from tests.support import jitter


def serve(listener: socket.socket) -> socket.socket:
    """Fork for each client; returns only in that fork, with its connection."""
    while listener in select.select([listener, sys.stdin], [], [])[0]:
        connection, _ = listener.accept()
        if os.fork() == 0:
            listener.close()
            return connection
        connection.close()
        with suppress(ChildProcessError):
            while os.waitpid(-1, os.WNOHANG)[0]:
                pass
    os._exit(0)


def supervise(connection: socket.socket) -> None:
    """Fork the program and report on it; returns only in that fork, ready to run."""
    _, streams, _, _ = socket.recv_fds(connection, 1, 3)
    with connection.makefile("rb") as lines:
        request = json.loads(lines.readline())
    if (pid := os.fork()) == 0:
        connection.close()
        adopt(request, streams)
        return
    for each in streams:
        os.close(each)

    def end_with_client() -> None:
        with suppress(ConnectionError):
            connection.recv(1)
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)

    threading.Thread(target=end_with_client).start()
    try:
        connection.sendall(b"%d\n" % pid)
        connection.sendall(b"%d\n" % os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
    finally:
        os._exit(0)


def adopt(request: dict[str, Any], streams: list[int]) -> None:
    """Take the streams, folder, environment and arguments of the client."""
    os.setsid()
    for number, (name, given) in enumerate(
        zip(("stdin", "stdout", "stderr"), streams, strict=True)
    ):
        os.dup2(given, number)
        os.close(given)
        mode, errors = "w" if number else "r", getattr(sys, name).errors
        setattr(sys, name, os.fdopen(number, mode, 1, "utf-8", errors, closefd=False))
    os.chdir(request["folder"])
    os.environ.clear()
    os.environ.update(request["environment"])
    time.tzset()
    tempfile.tempdir = None
    sys.argv = ["mnemesh", *request["arguments"]]


if __name__ == "__main__":
    gc.disable()
    for module in ("serving.start", "serving.run", "asgi.asgi_server", "readers.reader"):
        import_module(f"node.{module}")
    for group in GROUPS.values():
        for module in group:
            import_module(f"node.cli.{module}")
    load_bundled()
    jitter.install()
    gc.freeze()
    gc.enable()
    supervise(serve(socket.socket(fileno=int(sys.argv[1]))))
    main()
