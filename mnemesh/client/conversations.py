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

The second is weaker because programs get it without asking.

Code that still has the context of a closed block is either the block's own work in the background,
or someone else's request. Nothing tells the two apart. So what it writes is the user's, which keeps
that out of everyone else's prompts, and its reads are refused.

The node refuses a write without a user once its agent serves users. Another agent of the same
process may never have seen one, so the client refuses too once the process has had a user's block.

A thread that does not copy its context, as in `run_in_executor`, has no block. So from then on a
read without a user is a visitor's, and gets nothing private. Only the main thread is exempt, while
no block is open: no work is handed to it.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from datetime import UTC, datetime
from enum import Enum, auto
from typing import Final, Literal, NamedTuple, TypeAlias

from mnemesh.client.arguments import user_text
from mnemesh.client.blocks import Block, entering, open_block
from mnemesh.client.blocks import setting as setting
from mnemesh.client.exceptions import InvalidArgument, UserRequired

Use: TypeAlias = Literal["read", "store", "change"]
"""What a call does with memories. A change concerns those that exist, as `forget` does."""

VISITOR: Final = "mnemesh:visitor"
"""The user id of everyone who is not logged in. The node stores nothing for it."""


class Conversation(NamedTuple):
    """The key and the end user of a `conversation` block; None for one that is not set."""

    key: str | None = None
    user_id: str | None = None


class Run(NamedTuple):
    """A framework's run. What it stores comes from the words that its user said at its start."""

    user_id: str | None
    began_at: datetime


_RUN: Final[ContextVar[Run | None]] = ContextVar("mnemesh_run", default=None)
_KEY: Final[ContextVar[Block | None]] = ContextVar("mnemesh_conversation_key", default=None)
_INHERITED: Final[ContextVar[str | None]] = ContextVar("mnemesh_inherited_user", default=None)
BLOCK: Final[ContextVar[Block | None]] = ContextVar("mnemesh_user_block", default=None)
"""The block that has set the user; its value is None for a visitor and in `without_user`.

Public, so that a call outside of any block pays for one lookup."""


class _Unset(Enum):
    UNSET = auto()

    def __repr__(self) -> str:
        return "..."


_has_had_user = False
_open_user_blocks: Final[set[object]] = set()


@contextmanager
def conversation(
    key: str | None = None, *, user_id: str | _Unset | None = _Unset.UNSET, inherit: bool = True
) -> Iterator[Conversation]:
    """Within a `with` block, act for one end user in one conversation.

        with mnemesh.conversation("ticket-7", user_id="ann"):
            crew.kickoff()

    `user_id`: every client and adapter that names no user acts for this one, as with `for_user`.
    A call that names another user, or asks for `all_users`, raises InvalidArgument. None stands for
    a visitor, who reads the general memories that are global, and changes nothing.
    `key`: the session in which adapters store their turns.
    `inherit`: a block without the argument `user_id` keeps the user and the key of the blocks and
    runs around it, unless this is False. A block with that argument always starts afresh.

    Tasks and the threads of frameworks get both. One that outlives the block still stores for the
    user, but its reads raise UserRequired. To store a general memory, use `without_user`.
    """
    if key is not None and not (isinstance(key, str) and key.strip()):
        raise InvalidArgument("key: expected a string that is not empty")
    if isinstance(user_id, _Unset):
        user_block = _given_or_inherited(BLOCK, None, inherit)
    else:
        inherit = False
        user_block = _serving(None if user_id is None else user_text(user_id))
    with (
        _given_or_inherited(_KEY, key, inherit),
        user_block,
        setting(_INHERITED, _INHERITED.get() if inherit else None),
    ):
        yield current_conversation()


@contextmanager
def _serving(user_id: str | None) -> Iterator[None]:
    """The block of a user or a visitor; see `may_have_lost_block`."""
    global _has_had_user
    _has_had_user = True
    mark = object()
    _open_user_blocks.add(mark)
    try:
        with entering(BLOCK, user_id):
            yield
    finally:
        _open_user_blocks.discard(mark)


def reset_user_guard() -> None:
    """Forget that this process has served users, since each test stands for a new program."""
    global _has_had_user
    _has_had_user = False


def may_have_lost_block() -> bool:
    """Whether a call without a user may be the work of a block of a user or a visitor."""
    if not _has_had_user or is_without_user():
        return False
    return bool(_open_user_blocks) or threading.current_thread() is not threading.main_thread()


def _given_or_inherited(
    variable: ContextVar[Block | None], value: str | None, inherit: bool
) -> AbstractContextManager[None]:
    if value is not None:
        return entering(variable, value)
    return setting(variable, open_block(variable) if inherit else None)


@contextmanager
def without_user() -> Iterator[None]:
    """Within a `with` block, act for nobody on purpose, and mark the writes as general.

        with mnemesh.without_user():
            desk.remember("The shop opens at nine")  # a general memory, for all users

    It sets aside the user of a `conversation` or of an adapter's run. A client from `for_user`
    keeps its user, and the conversation keeps its key.
    """
    with entering(BLOCK, None, is_general=True), setting(_INHERITED, None):
        yield


@contextmanager
def outside_blocks() -> Iterator[None]:
    """As `without_user`, but without the mark, for code that has chosen its user already."""
    with setting(BLOCK, None), setting(_INHERITED, None):
        yield


def current_conversation() -> Conversation:
    """The key and the user of the open `conversation` blocks around the caller."""
    return Conversation(_value_of(open_block(_KEY)), _value_of(open_block(BLOCK)))


def _value_of(block: Block | None) -> str | None:
    return None if block is None else block.value


def acting_user(named: str | None, use: Use, *, all_users: bool = False) -> str | None:
    """The user of a call that names this one or none. Raises InvalidArgument."""
    block = BLOCK.get()
    if block is None or block.is_general:
        return named
    if block.value is None:
        return named if named is not None or all_users or use == "store" else VISITOR
    if block.is_open():
        if all_users or named not in (None, block.value):
            raise InvalidArgument(
                "this call is inside a conversation of one user, and cannot act for another; "
                "enclose it in `mnemesh.without_user()` if it has to"
            )
        return block.value
    if named is not None or all_users or use == "read":
        return named
    return None if block.has_leaked_here() else block.value


def check_missing_user(use: Use, *, is_required: bool) -> None:
    """Raises UserRequired for a call without a user, if it may have lost one."""
    if is_without_user():
        return
    block = BLOCK.get()
    if has_outlived_block():
        cause = "is outside the `conversation` block that it came from"
    elif is_required:
        cause = "has no user, and the client has `require_user=True`"
    elif use == "store" and block is not None and not block.is_general:
        raise UserRequired("a visitor stores nothing; name the user of this write, or skip it")
    elif use == "store" and _has_had_user:
        cause = "has no user, and this process serves users"
    else:
        return
    raise UserRequired(
        f"this call {cause}. Name its user with `for_user` or an open `mnemesh.conversation`, or "
        "enclose it in `mnemesh.without_user()` if it concerns the general memories"
    )


def is_without_user() -> bool:
    """Whether the caller is inside `without_user`."""
    block = open_block(BLOCK)
    return block is not None and block.is_general


def has_outlived_block() -> bool:
    """Whether the caller has the context of a user's block that is closed."""
    block = BLOCK.get()
    return block is not None and block.value is not None and not block.is_open()


def default_user() -> str | None:
    """The user for whom an adapter reads: that of the block, else of the run that calls it."""
    return _value_of(open_block(BLOCK)) or _INHERITED.get()


def storing_user() -> str | None:
    """The user for whom an adapter stores: the `default_user`, else that of a closed block."""
    return default_user() or acting_user(None, "store")


def storing_key() -> str | None:
    """The key under which an adapter stores turns, which may be that of a closed block."""
    return _value_of(_KEY.get())


def new_run(user_id: str | None) -> Run:
    """A run that begins now, unless it is a part of the same user's run around the caller."""
    run = Run(user_id or storing_user(), datetime.now(UTC))
    outer = _RUN.get()
    return outer if outer is not None and run.user_id and run.user_id == outer.user_id else run


def start_of_run() -> datetime | None:
    """When the run around the caller began; None outside of runs."""
    run = _RUN.get()
    return None if run is None else run.began_at


@contextmanager
def running_for(user_id: str | None, run: Run | None = None) -> Iterator[None]:
    """Encloses an adapter's run, so that the adapters which it calls inherit its user, if any.

    The steps of a stream each enter this block, with the same `run`.
    """
    with setting(_RUN, run or new_run(user_id)), setting(_INHERITED, user_id or _INHERITED.get()):
        yield
