"""A model that follows a script, and keeps every request.

A script has a cue, such as a prompt, and replies. The first reply answers the request that brings
the cue, and each further one the result of the tool call before it. A script is used once,
because the programs quote earlier prompts and calls, as after a compaction.
"""

from __future__ import annotations

import json
import re
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import takewhile
from typing import Final

from ops.conformance.assistants.replies import Json, Reply, as_messages, as_responses, call_id

CONTEXT: Final = re.compile(r"<mnemesh-context>.*?</mnemesh-context>", re.DOTALL)
UNSCRIPTED: Final = Reply("The scenario has no reply to this request.")
TITLE: Final = Reply('{"title": "Work on the shop"}')
STREAMS: Final = {"/v1/messages": as_messages, "/v1/responses": as_responses}


class Model(ThreadingHTTPServer):
    """Listens on the loopback interface of the thread that creates it."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.requests: list[Json] = []
        self._scripts: dict[str, tuple[Reply, ...]] = {}
        self._lock = threading.Lock()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def on(self, cue: str, *replies: Reply) -> None:
        with self._lock:
            self._scripts[cue] = replies

    def has_heard(self, cue: str) -> bool:
        """Whether a request has brought the cue of a script."""
        return cue not in self._scripts

    def answer(self, request: Json) -> tuple[int, Reply]:
        """The number of the request, and its reply."""
        with self._lock:
            number = len(self.requests)
            reply, *later = self._script_for(request)
            if later:
                self._scripts[call_id(number)] = tuple(later)
            self.requests.append(request)
        return number, reply

    def close(self) -> None:
        self.shutdown()
        self.server_close()

    def _script_for(self, request: Json) -> tuple[Reply, ...]:
        """The script whose cue comes last in what is new, apart from recalled memories."""
        if _asks_for_title(request):
            return (TITLE,)
        news = CONTEXT.sub("", "\n".join(_texts(_since_last_reply(request))))
        cues = [cue for cue in self._scripts if cue in news]
        if not cues:
            return (UNSCRIPTED,)
        scripts = {cue: self._scripts.pop(cue) for cue in cues}
        return scripts[max(cues, key=news.rfind)]


def text_of(request: Json) -> str:
    """All that the model reads in a request."""
    return "\n".join(_texts(request))


def _asks_for_title(request: Json) -> bool:
    """Such a request quotes the prompt, and is the only one that prescribes a format."""
    options = request.get("output_config") or request.get("text") or {}
    return "format" in options


def _since_last_reply(request: Json) -> list[Json]:
    items = request.get("messages") or request["input"]
    newest_first = takewhile(lambda item: not _is_from_model(item), reversed(items))
    return [*newest_first][::-1]


def _is_from_model(item: Json) -> bool:
    return item.get("role") == "assistant" or item.get("type", "").endswith("_call")


def _texts(value: object) -> Iterator[str]:
    if isinstance(value, str):
        yield value
    elif isinstance(value, dict | list):
        for each in value.values() if isinstance(value, dict) else value:
            yield from _texts(each)


class _Handler(BaseHTTPRequestHandler):
    server: Model

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        stream = STREAMS.get(self.path.partition("?")[0])
        if stream is None:
            self.send_error(404)
            return
        request = json.loads(body)
        number, reply = self.server.answer(request)
        self.send_response(200)
        self.send_header("Content-Type", "text/event-stream")
        self.end_headers()
        try:
            for event in stream(reply, number, request["model"]):
                self.wfile.write(f"event: {event['type']}\ndata: {json.dumps(event)}\n\n".encode())
        except ConnectionError:
            if reply.gate is None:  # a program hangs up only on an answer that was interrupted
                raise

    def log_message(self, *_: object) -> None:
        """Requests are kept, not printed."""
