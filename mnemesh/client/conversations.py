"""The end user and the conversation that a block of code acts for.

    with mnemesh.conversation("ticket-7", user_id="ann"):
        run_the_team()  # whatever a client or an adapter stores in here is Ann's

Both are context variables. They follow the code into every task, and into each thread that copies
its context, as those of the agent frameworks do.

A user is set in one of two ways:

| set by                       | applies to           | a call that names another user |
|------------------------------|----------------------|--------------------------------|
| a `conversation` block       | clients and adapters | is refused                     |
| an adapter's run for a user  | adapters             | acts for that other user       |

The second is weaker because programs get it without asking, and must keep working.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Final, NamedTuple, TypeVar

from mnemesh.client.arguments import user_text
from mnemesh.client.exceptions import InvalidArgument

T = TypeVar("T")


class Conversation(NamedTuple):
    """The key and the end user of a `conversation` block; None for one that is not set."""

    key: str | None = None
    user_id: str | None = None


@dataclass(eq=False)
class _UserBlock:
    """A block that has set a user."""

    user_id: str
    is_open: bool = True
    """A task that outlives the block goes on acting for its user, but may name another. Servers
    reuse such tasks for later requests."""


_KEY: Final[ContextVar[str | None]] = ContextVar("mnemesh_conversation_key", default=None)
_INHERITED: Final[ContextVar[str | None]] = ContextVar("mnemesh_inherited_user", default=None)
BLOCK: Final[ContextVar[_UserBlock | None]] = ContextVar("mnemesh_user_block", default=None)
"""Public, so that a call outside of any block pays for one lookup and nothing else."""


@contextmanager
def conversation(key: str | None = None, *, user_id: str | None = None) -> Iterator[Conversation]:
    """Within a `with` block, act for one end user in one conversation.

        with mnemesh.conversation("ticket-7", user_id="ann"):
            crew.kickoff()

    `user_id`: every client and adapter that names no user acts for this one, as with `for_user`.
    A call that names another user, or asks for `all_users`, raises InvalidArgument.
    `key`: the session in which adapters store their turns.

    Tasks and the threads of frameworks inherit both. An inner block keeps whichever it leaves out.
    To store a general memory from inside, use `without_user`.
    """
    if key is not None and not (isinstance(key, str) and key.strip()):
        raise InvalidArgument("key: expected a string that is not empty")
    block = None if user_id is None else _UserBlock(user_text(user_id))
    if block is not None:
        acting_user(user_id)  # refuses another user than that of an outer block
    try:
        with setting(_KEY, key or _KEY.get()), setting(BLOCK, block or BLOCK.get()):
            yield current_conversation()
    finally:
        if block is not None:
            block.is_open = False


@contextmanager
def without_user() -> Iterator[None]:
    """Within a `with` block, set aside the user of a `conversation` or of an adapter's run.

        with mnemesh.without_user():
            desk.remember("The shop opens at nine")  # a general memory, for all users

    A client from `for_user` keeps its user, and the conversation keeps its key.
    """
    with setting(BLOCK, None), setting(_INHERITED, None):
        yield


def current_conversation() -> Conversation:
    """The key and the user of the `conversation` blocks around the caller."""
    block = BLOCK.get()
    return Conversation(_KEY.get(), None if block is None else block.user_id)


def acting_user(named: str | None, *, all_users: bool = False) -> str | None:
    """The user of a call that names this one or none. Raises InvalidArgument."""
    block = BLOCK.get()
    if block is None:
        return named
    if not all_users and named in (None, block.user_id):
        return block.user_id
    if block.is_open:
        raise InvalidArgument(
            "this call is inside a conversation of one user, and cannot act for another; "
            "enclose it in `mnemesh.without_user()` if it has to"
        )
    return named


def default_user() -> str | None:
    """The user of an adapter that names none: that of the block, else of the run that calls it."""
    block = BLOCK.get()
    if block is not None and block.is_open:
        return block.user_id
    return _INHERITED.get() or current_conversation().user_id


@contextmanager
def running_for(user_id: str | None) -> Iterator[None]:
    """Encloses an adapter's run, so that the adapters which it calls inherit its user, if any."""
    with setting(_INHERITED, user_id or _INHERITED.get()):
        yield


@contextmanager
def setting(variable: ContextVar[T], value: T) -> Iterator[None]:
    """Within a `with` block, give a context variable this value."""
    token = variable.set(value)
    try:
        yield
    finally:
        variable.reset(token)
