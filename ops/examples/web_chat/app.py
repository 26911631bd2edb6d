"""The chat's routes. Each browser is one user, known by a random cookie; use your login instead."""

from __future__ import annotations

import secrets
from hashlib import sha256
from pathlib import Path
from typing import Final

import httpx
from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import HTMLResponse, JSONResponse, Response
from starlette.routing import Route

from mnemesh.client import Client, ClientError, with_context

FORGET: Final = "FORGET:"
SYSTEM: Final = (
    "You are a helpful assistant. Use what you know about the user where it matters. If the user "
    f"asks you to forget something, answer only {FORGET} followed by the words to be forgotten."
)
COOKIE: Final = "chat_user"
YEAR_S: Final = 365 * 86_400
HISTORY: Final = 20
"""The last turns of a conversation that the model reads whole; earlier ones are recalled."""
PAGE: Final = Path(__file__).with_name("index.html").read_text(encoding="utf-8")


class Chat:
    """The web application. It keeps no state of its own, so several processes can serve it."""

    def __init__(self, memory: Client, api: httpx.AsyncClient, model: str) -> None:
        self._memory, self._api, self._model = memory, api, model

    def app(self) -> Starlette:
        """The ASGI application."""
        routes = [
            Route("/", self.page),
            Route("/chats/{session}", self.history),
            Route("/chats/{session}", self.answer, methods=["POST"]),
            Route("/profile", self.profile),
            Route("/profile", self.erase, methods=["DELETE"]),
            Route("/messages", self.forget, methods=["DELETE"]),
        ]
        handlers = dict.fromkeys((ClientError, httpx.HTTPError), _failed)
        return Starlette(routes=routes, exception_handlers=handlers)

    async def page(self, request: Request) -> Response:
        """The page, and a new user's cookie."""
        response = HTMLResponse(PAGE)
        secret = request.cookies.get(COOKIE) or secrets.token_urlsafe(24)
        response.set_cookie(COOKIE, secret, YEAR_S, httponly=True, samesite="strict")
        return response

    async def answer(self, request: Request) -> Response:
        """One exchange: get the context, call the model, and store both turns."""
        user, session = self._memory.for_user(_user_id(request)), request.path_params["session"]
        text = (await request.body()).decode(errors="replace").strip()
        if not text:
            raise HTTPException(400, "the message is empty")
        earlier, position = await _last_turns(user, session)
        context = await user.context(
            text, max_tokens=2000, session=session, own_turns=position > HISTORY
        )
        asked = {"role": "user", "content": text}
        messages = [{"role": "system", "content": SYSTEM}, *earlier, asked]
        messages = with_context(messages, context.text)
        done = await self._api.post(
            "chat/completions", json={"model": self._model, "messages": messages}
        )
        reply = done.raise_for_status().json()["choices"][0]["message"]["content"] or ""
        if reply.lstrip().startswith(FORGET):  # not stored, since it repeats what is to go
            found = await _messages_about(user, reply.partition(FORGET)[2].strip() or text)
            return JSONResponse({"forget": found})
        answered = {"role": "assistant", "content": reply}
        await user.append_turns(session, [asked, answered], only_new=True)
        return JSONResponse(answered)

    async def history(self, request: Request) -> Response:
        """The last turns of a conversation, for a page that was loaded again."""
        user = self._memory.for_user(_user_id(request))
        turns, _ = await _last_turns(user, request.path_params["session"])
        return JSONResponse(turns)

    async def profile(self, request: Request) -> Response:
        """What is known about the user."""
        found = await self._memory.profile(_user_id(request))
        return JSONResponse([each.to_dict() for each in found.entries])

    async def forget(self, request: Request) -> Response:
        """Forget the messages that the user has confirmed; only their user can."""
        await self._memory.for_user(_user_id(request)).forget(*request.query_params.getlist("id"))
        return Response(status_code=204)

    async def erase(self, request: Request) -> Response:
        """Erase everything about the user."""
        done = await self._memory.api.erase_user(_user_id(request))
        # The whole result is for the operator: it can name other agents and users.
        shown = ("erasure_id", "state", "confirmed", "complete", "certificate")
        return JSONResponse(
            {name: value for name, value in done.to_dict().items() if name in shown}
        )


def _user_id(request: Request) -> str:
    """A hash of the cookie, so that whoever reads the memory cannot pose as its users."""
    if not (secret := request.cookies.get(COOKIE)):
        raise HTTPException(401, "load the page first")
    return sha256(secret.encode()).hexdigest()


async def _last_turns(user: Client, session: str) -> tuple[list[dict[str, str]], int]:
    """The last turns as chat messages, and the position of the next one."""
    position = (await user.start_session(session)).next_position
    found = await user.api.get_session(session=session, position=max(position - HISTORY, 0))
    return [{"role": each.who or "user", "content": each.content} for each in found.turns], position


async def _messages_about(user: Client, words: str) -> list[dict[str, str | None]]:
    """The user's message that best matches some words, with the reply to it.

    A search can be wrong, so the page shows them and asks before it forgets anything.
    """
    found = await user.api.recall(
        query=words, limit=1, around=1, include_general=False, filters={"who": ["user"]}
    )
    messages: list[dict[str, str | None]] = []
    for hit in found.results:
        replies = [each for each in hit.around or () if (each.position or 0) > (hit.position or 0)]
        messages.append({"id": hit.id, "who": hit.who, "content": hit.content})
        messages += ({"id": each.id, "who": each.who, "content": each.content} for each in replies)
    return messages


async def _failed(request: Request, error: Exception) -> Response:
    source = "the memory" if isinstance(error, ClientError) else "the model"
    return Response(f"{source} failed: {error}", 502, media_type="text/plain")
