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

Code that still has the context of a closed block is either the block's own work in the background,
or someone else's request. Nothing tells the two apart. So what it writes is the user's, which keeps
that out of everyone else's prompts, and it reads nothing of the user's.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from typing import Final, Literal, NamedTuple, TypeAlias

from mnemesh.client.arguments import user_text
from mnemesh.client.blocks import Block, entering, open_block
from mnemesh.client.blocks import setting as setting
from mnemesh.client.exceptions import ClientError, InvalidArgument, UserRequired

log = logging.getLogger(__name__)

Use: TypeAlias = Literal["read", "store", "change"]
"""What a call does with memories. A change concerns those that exist, as `forget` does."""


class Conversation(NamedTuple):
    """The key and the end user of a `conversation` block; None for one that is not set."""

    key: str | None = None
    user_id: str | None = None


_KEY: Final[ContextVar[Block | None]] = ContextVar("mnemesh_conversation_key", default=None)
_INHERITED: Final[ContextVar[str | None]] = ContextVar("mnemesh_inherited_user", default=None)
BLOCK: Final[ContextVar[Block | None]] = ContextVar("mnemesh_user_block", default=None)
"""The block that has set the user; that of `without_user` has the value None.

Public, so that a call outside of any block pays for one lookup."""

MEMORY_FOR_NOBODY: Final = (
    "a memory is being stored without a user, so every user can read it. This process serves "
    "users, and may have lost one in a thread, a generator or a background task. Pass "
    "`require_user=True` to the client to refuse such calls, and store general memories inside "
    "`mnemesh.without_user()`."
)
LATE_READ: Final = (
    "a call reads after its `conversation` block has closed, so it gets none of that user's "
    "memories. Keep the block open until the work is done, or use a client from `for_user`."
)

_has_had_user = False
_given_warnings: Final[set[str]] = set()


@contextmanager
def conversation(
    key: str | None = None, *, user_id: str | None = None, inherit: bool = True
) -> Iterator[Conversation]:
    """Within a `with` block, act for one end user in one conversation.

        with mnemesh.conversation("ticket-7", user_id="ann"):
            crew.kickoff()

    `user_id`: every client and adapter that names no user acts for this one, as with `for_user`.
    A call that names another user, or asks for `all_users`, raises InvalidArgument.
    `key`: the session in which adapters store their turns.
    `inherit`: an inner block keeps whichever of the two it leaves out. With False it ignores the
    blocks and runs around it, as the block for a server's request or a worker's job should.

    Tasks and the threads of frameworks get both. One that outlives the block still stores for the
    user, but reads nothing of theirs. To store a general memory from inside, use `without_user`.
    """
    global _has_had_user
    if key is not None and not (isinstance(key, str) and key.strip()):
        raise InvalidArgument("key: expected a string that is not empty")
    if user_id is not None:
        user_text(user_id)
        if inherit:
            acting_user(user_id, "read")  # refuses another user than that of an outer block
        _has_had_user = True
    with (
        _given_or_inherited(_KEY, key, inherit),
        _given_or_inherited(BLOCK, user_id, inherit),
        setting(_INHERITED, _INHERITED.get() if inherit else None),
    ):
        yield current_conversation()


def _given_or_inherited(
    variable: ContextVar[Block | None], value: str | None, inherit: bool
) -> AbstractContextManager[None]:
    if value is not None:
        return entering(variable, value)
    return setting(variable, open_block(variable) if inherit else None)


@contextmanager
def without_user() -> Iterator[None]:
    """Within a `with` block, act for nobody on purpose, also with `require_user`.

        with mnemesh.without_user():
            desk.remember("The shop opens at nine")  # a general memory, for all users

    It sets aside the user of a `conversation` or of an adapter's run. A client from `for_user`
    keeps its user, and the conversation keeps its key.
    """
    with entering(BLOCK, None), setting(_INHERITED, None):
        yield


def current_conversation() -> Conversation:
    """The key and the user of the open `conversation` blocks around the caller."""
    return Conversation(_value_of(open_block(_KEY)), _value_of(open_block(BLOCK)))


def _value_of(block: Block | None) -> str | None:
    return None if block is None else block.value


def acting_user(
    named: str | None, use: Use, *, all_users: bool = False, is_required: bool = False
) -> str | None:
    """The user of a call that names this one or none. Raises InvalidArgument.

    `is_required`: the client has `require_user`, and would rather have a call refused than guess.
    """
    block = BLOCK.get()
    if block is None or block.value is None:
        return named
    if block.is_open():
        if all_users or named not in (None, block.value):
            raise InvalidArgument(
                "this call is inside a conversation of one user, and cannot act for another; "
                "enclose it in `mnemesh.without_user()` if it has to"
            )
        return block.value
    if named is not None or all_users or use == "read":
        return named
    return None if is_required and block.has_leaked_here() else block.value


def check_missing_user(use: Use, *, is_required: bool) -> None:
    """Judge a call that has no user. Raises UserRequired, or may log a warning."""
    if not (is_required or _has_had_user) or is_without_user():
        return
    block = BLOCK.get()
    if is_required:
        cause = "has no user" if block is None else "is outside the block that it came from"
        raise UserRequired(
            f"this call {cause}, and the client has `require_user=True`. Name its user with "
            "`for_user` or `mnemesh.conversation`, or enclose it in `mnemesh.without_user()` if "
            "it concerns the general memories"
        )
    if use == "store":
        _warn_once(MEMORY_FOR_NOBODY)
    elif use == "read" and block is not None and block.value is not None:
        block.has_missed_read = True
        _warn_once(LATE_READ)


def check_overwrite() -> None:
    """Before a put of items that names no user. Raises UserRequired if it could lose data.

    A program reads an item, changes it and puts it back. After its block has closed, the read
    finds nothing of the user's, and the put would replace what they have.
    """
    block = BLOCK.get()
    if block is not None and block.has_missed_read and not block.is_open():
        raise UserRequired(
            "this call would replace a user's item after a read that could not see it, since "
            "their `conversation` block has closed; use a client from `for_user` for both"
        )


def _warn_once(text: str) -> None:
    if text not in _given_warnings:
        _given_warnings.add(text)
        warning = ClientError(f"{text} This warning is logged once.")
        log.warning("mnemesh: %s", warning)  # a reader's log withholds plain texts


def is_without_user() -> bool:
    """Whether the caller is inside `without_user`."""
    block = open_block(BLOCK)
    return block is not None and block.value is None


def has_outlived_block() -> bool:
    """Whether the caller has the context of a user's block that is closed."""
    block = BLOCK.get()
    return block is not None and block.value is not None and not block.is_open()


def default_user() -> str | None:
    """The user for whom an adapter reads: that of the block, else of the run that calls it."""
    return _value_of(open_block(BLOCK)) or _INHERITED.get()


def storing_user(*, is_required: bool = False) -> str | None:
    """The user for whom an adapter stores: the `default_user`, else that of a closed block."""
    return default_user() or acting_user(None, "store", is_required=is_required)


def storing_key() -> str | None:
    """The key under which an adapter stores turns, which may be that of a closed block."""
    return _value_of(_KEY.get())


@contextmanager
def running_for(user_id: str | None) -> Iterator[None]:
    """Encloses an adapter's run, so that the adapters which it calls inherit its user, if any."""
    with setting(_INHERITED, user_id or _INHERITED.get()):
        yield
