"""What the adapters share: import errors, warnings, awaitable calls, and a node's limits."""

from __future__ import annotations

import asyncio
import logging
import threading
import unicodedata
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from contextvars import copy_context
from functools import partial
from hashlib import sha256
from typing import Any, Final, Literal, TypeAlias, TypeVar, cast

from mnemesh.client import BlockingClient, Client, ClientError
from mnemesh.client.chat import MAX_OUTPUT_BYTES, plain_messages, shortened
from mnemesh.client.conversations import storing_key
from mnemesh.client.destination import Destination
from mnemesh.client.projects import ProjectAgent

log = logging.getLogger("mnemesh.adapters")

T = TypeVar("T")

Visibility: TypeAlias = Literal["global", "private"] | None
"""None lets the node choose: `private` for a user's data, and `global` for any other."""

CONTEXT_TOKENS: Final = 2_000
"""The default budget of a context that an adapter puts into a prompt."""
MAX_HITS: Final = 50
MAX_NAME_CHARS: Final = 256
MAX_QUERY_CHARS: Final = 16 << 10
MAX_SESSION_KEY_CHARS: Final = 256


@contextmanager
def requires(package: str) -> Iterator[None]:
    """Encloses the imports of a framework, so that their failure names the package to install."""
    try:
        yield
    except ImportError as error:
        message = f"this adapter needs a current {package} ({error}): pip install -U {package}"
        raise type(error)(message, name=error.name) from error


def warn(text: str) -> None:
    log.warning("mnemesh: %s", ClientError(text))  # a node's log withholds plain texts


def destination_of(client: Client | BlockingClient) -> Destination:
    """The node that a client calls, and the options with which the client was opened."""
    return client._shared.destination if isinstance(client, Client) else client._destination


def agent_of(client: Client | BlockingClient) -> str | None:
    """The name or id of the agent that a client has chosen, if it has chosen one."""
    return destination_of(client).hello.agent if client._agent is None else client._agent.name


def awaitable(client: Client | BlockingClient) -> Client:
    """The client for an asyncio program. The calls of a blocking one run in threads."""
    if isinstance(client, BlockingClient):
        return cast("Client", _InThreads(client))
    return client


class _InThreads:
    """Gives the methods of a blocking client, or of its `api`, as coroutine functions."""

    def __init__(self, target: Any) -> None:
        self._target = target

    @property
    def api(self) -> _InThreads:
        return _InThreads(self._target.api)

    @property
    def user_id(self) -> str | None:
        return cast("str | None", self._target.user_id)

    @property
    def _destination(self) -> Destination:
        return destination_of(self._target)

    @property
    def _agent(self) -> ProjectAgent | None:
        return cast("ProjectAgent | None", self._target._agent)

    def for_user(self, user_id: str) -> _InThreads:
        return _InThreads(self._target.for_user(user_id))

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):  # `copy` looks for such names before `_target` is set
            raise AttributeError(name)
        method = getattr(self._target, name)

        async def call(*args: Any, **kwargs: Any) -> Any:
            return await asyncio.wrap_future(in_thread(partial(method, *args, **kwargs)))

        return call


def in_thread(work: Callable[[], T]) -> Future[T]:
    """Start work in the caller's context, and in a thread for which nothing has to wait.

    A program would wait for the threads of an executor at its end, even if the node is paused.
    """
    outcome: Future[T] = Future()
    outcome.set_running_or_notify_cancel()

    def run() -> None:
        try:
            outcome.set_result(work())
        except BaseException as error:  # noqa: BLE001 - raised by whoever takes the result
            outcome.set_exception(error)

    threading.Thread(target=copy_context().run, args=[run], name="mnemesh", daemon=True).start()
    return outcome


def key_for_turns(session_id: str) -> str:
    """The session for turns that are stored now: the conversation's, else the framework's own."""
    return session_key(storing_key() or session_id)


def session_key(name: str) -> str:
    """The key of a framework's session: its name, or a digest if a node would not keep that."""
    is_normal = name.isprintable() and name == unicodedata.normalize("NFC", name).strip()
    if is_normal and 0 < len(name) <= MAX_SESSION_KEY_CHARS:
        return name
    return sha256(name.encode("utf-8", "surrogatepass")).hexdigest()


def spoken_text(text: str, role: str) -> str:
    """A message's text without reasoning, in a form and size that any request can carry."""
    (message,) = plain_messages({"role": role, "content": text})
    return shortened(message["content"], role, MAX_OUTPUT_BYTES)


def turn_of(role: str, text: str, name: str | None = None) -> dict[str, str]:
    """A message for `append_turns`. The node leaves it out if it has no words."""
    turn = {"role": role, "content": spoken_text(text, role)}
    if speaker := speaker_name(name):
        turn["name"] = speaker
    return turn


def speaker_name(name: str | None) -> str | None:
    """An agent's name or role as one line that a node accepts."""
    return " ".join((name or "").split())[:MAX_NAME_CHARS].strip() or None


def query_of(prompt: str) -> str:
    """A prompt as the query of a recall. Of a long one, that is its beginning and its end."""
    if len(prompt) > MAX_QUERY_CHARS:
        half = MAX_QUERY_CHARS // 2
        prompt = prompt[:half] + prompt[-half:]
    return spoken_text(prompt, "user").strip()
