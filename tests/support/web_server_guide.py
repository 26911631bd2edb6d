"""Serves the program of the web server guide with uvicorn: `PROGRAM PORT LOOP`.

Only the program's model is replaced. Its background task is held back, so that the block of one
request is still open when the next ones arrive. `GET /report` lets all tasks end, and returns what
the server has seen.
"""

from __future__ import annotations

import asyncio
import runpy
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import asdict, dataclass, field
from typing import Any, Final

import uvicorn
from starlette.datastructures import Headers
from starlette.responses import JSONResponse
from starlette.types import ASGIApp, Receive, Scope, Send

import mnemesh

ENDLESS: Final = "Tell me everything."
"""The reply to a message that ends with this goes on until its reader hangs up."""
REPLY: Final = ("It is ", "in my ", "notes.")
HELD_FOR_PROMPTS: Final = 6


@dataclass
class Report:
    """What the server has seen."""

    prompts: list[tuple[str, str]] = field(default_factory=list)
    """The context and the message of each call of the model."""
    errors: list[str] = field(default_factory=list)
    begun_beside_task: int = 0
    """Requests that began while another person's background task from their connection ran."""
    begun_in_block: int = 0
    """Requests that began inside the open block of another person."""


class Observer:
    """An ASGI application around that of the guide."""

    def __init__(self, app: ASGIApp, save: Callable[..., Awaitable[None]]) -> None:
        self._app, self._save = app, save
        self._report = Report()
        self._running: list[tuple[object, str | None]] = []  # each request's connection and user
        self._is_draining = False

    async def model(self, context: str, text: str) -> AsyncIterator[str]:
        self._report.prompts.append((context, text))
        for piece in REPLY * (1_000 if text.endswith(ENDLESS) else 1):
            yield piece
            await asyncio.sleep(0.005)

    async def save(self, *arguments: Any) -> None:
        due = len(self._report.prompts) + HELD_FOR_PROMPTS
        await _until(lambda: self._is_draining or len(self._report.prompts) >= due)
        await self._save(*arguments)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "lifespan":
            await self._app(scope, receive, send)
        elif scope["path"] == "/report":
            await self._drain()
            await JSONResponse(asdict(self._report))(scope, receive, send)
        else:
            await self._observe(scope, receive, send)

    async def _drain(self) -> None:
        self._is_draining = True
        await _until(lambda: not self._running)
        self._is_draining = False

    async def _observe(self, scope: Scope, receive: Receive, send: Send) -> None:
        connection, user_id = request = scope["client"], Headers(scope=scope).get("x-user")
        earlier_users = {user for each, user in self._running if each == connection}
        self._report.begun_beside_task += bool(earlier_users - {None, user_id})
        self._report.begun_in_block += mnemesh.current_conversation().user_id not in (None, user_id)
        self._running.append(request)
        try:
            await self._app(scope, receive, send)
        except Exception as error:
            self._report.errors.append(repr(error))
            raise
        finally:
            self._running.remove(request)


async def _until(condition: Callable[[], bool]) -> None:
    async with asyncio.timeout(60):
        while not condition():  # noqa: ASYNC110 - simpler than an event for each condition
            await asyncio.sleep(0.005)


def serve(program: str, port: int, loop: Any) -> None:
    names = runpy.run_path(program)["chat"].__globals__
    observer = Observer(names["app"], names["save"])
    names.update(model=observer.model, save=observer.save)
    uvicorn.run(observer, port=port, loop=loop, log_level="warning", timeout_keep_alive=60)


if __name__ == "__main__":
    serve(sys.argv[1], int(sys.argv[2]), sys.argv[3])
