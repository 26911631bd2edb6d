"""What the adapters share: their import error, the client for a call, and a node's limits."""

from __future__ import annotations

import asyncio
import unicodedata
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from hashlib import sha256
from typing import Any, Final, Literal, TypeAlias, TypeVar, cast

from mnemesh.client import BlockingClient, Client
from mnemesh.client.chat import MAX_OUTPUT_BYTES, plain_messages, shortened
from mnemesh.client.conversations import current_conversation, default_user

C = TypeVar("C", Client, BlockingClient)

Visibility: TypeAlias = Literal["global", "private"] | None
"""None lets the node choose: `private` for a user's data, and `global` for any other."""

MAX_HITS: Final = 50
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

    def for_user(self, user_id: str) -> _InThreads:
        return _InThreads(self._target.for_user(user_id))

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):  # `copy` looks for such names before `_target` is set
            raise AttributeError(name)
        return partial(asyncio.to_thread, getattr(self._target, name))


def acting(client: C, user_id: str | None = None) -> C:
    """The client for a call of an adapter that names this user or none.

    If neither the call nor the client names a user, it is that of the conversation or of the run
    around the call.
    """
    if user_id is None and client.user_id is None:
        user_id = default_user()
    return client if user_id is None else client.for_user(user_id)


def key_for_turns(session_id: str) -> str:
    """The session for turns that are stored now: the conversation's, else the framework's own."""
    return session_key(current_conversation().key or session_id)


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


def query_of(prompt: str) -> str:
    """A prompt as the query of a recall. Of a long one, that is its beginning and its end."""
    if len(prompt) > MAX_QUERY_CHARS:
        half = MAX_QUERY_CHARS // 2
        prompt = prompt[:half] + prompt[-half:]
    return spoken_text(prompt, "user").strip()
