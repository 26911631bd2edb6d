"""The base classes of all errors that mnemesh raises on purpose.

`code` is stable and is sent to clients and peers. Messages never contain memory content, query text
or SQL parameters. `retryable` means that the same call may succeed later.
"""

from __future__ import annotations

import errno
import os
import socket
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from typing import ClassVar, Final, cast

MAX_CAUSES: Final = 8  # most causes of one error that are examined


class MnemeshError(Exception):
    """An internal error."""

    code: ClassVar[str] = "internal"
    retryable: ClassVar[bool] = False

    def __init__(self, message: str | None = None) -> None:
        super().__init__(message or (type(self).__doc__ or "").strip().splitlines()[0])


def first_error[E: BaseException](group: BaseExceptionGroup[E]) -> E:
    """The first error inside a group, however deep."""
    error: BaseException = group
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return cast("E", error)


@contextmanager
def ungrouped() -> Iterator[None]:
    """Raise the first error of a group that consists of MnemeshErrors, in place of the group."""
    try:
        yield
    except ExceptionGroup as group:
        known, others = group.split(MnemeshError)
        if known is None or others is not None:
            raise
        raise first_error(known) from None


def is_disk_full(error: BaseException) -> bool:
    """Whether a write failed because the disk, or the user's quota on it, is used up."""
    return isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.EDQUOT)


def system_reason(error: BaseException) -> str | None:
    """The error of the system, TLS or PostgreSQL behind an error; None without one.

    A fixed text with its code, such as `Connection refused (ECONNREFUSED)`, never a message that
    quotes input.
    """
    current: BaseException | None = error
    for _ in range(MAX_CAUSES):
        if isinstance(current, BaseExceptionGroup):
            current = current.exceptions[0]
        if isinstance(current, ssl.SSLError):
            return current.reason or "TLS failed"
        if isinstance(current, socket.gaierror):
            return current.strerror
        number = current.errno if isinstance(current, OSError) else None
        if number is not None and number in errno.errorcode:
            return f"{os.strerror(number)} ({errno.errorcode[number]})"
        if isinstance(state := getattr(current, "sqlstate", None), str):
            return f"SQLSTATE {state[:5]}"
        current = current and (current.__cause__ or current.__context__)
    return None


class InvalidInput(MnemeshError):
    """The request is not valid."""

    code = "invalid"


class ContentTooLarge(InvalidInput):
    """The content is larger than allowed."""

    code = "content_too_large"


class ContentSuppressed(InvalidInput):
    """This text was erased and is refused for `erasure.content_suppression`."""

    code = "content_suppressed"


class NotFound(MnemeshError):
    """Not found."""

    code = "not_found"


class Forbidden(MnemeshError):
    """Not allowed."""

    code = "forbidden"


class Conflict(MnemeshError):
    """The request conflicts with the current state; `live_id` is the memory in its way, if any."""

    code = "conflict"

    def __init__(self, message: str | None = None, live_id: bytes | None = None) -> None:
        super().__init__(message)
        self.live_id = live_id


class NotHome(Conflict):
    """The agent is at home on another node; only that node changes its memories."""

    code = "not_home"  # an agent's home is the node that hosts it


class SaveFailed(MnemeshError):
    """Failed to save memory"""

    code = "save_failed"
    retryable = True


class ScopeErased(MnemeshError):
    """The agent or project was erased and is closed until an authorised reopen."""

    code = "scope_erased"  # a scope is an agent or a project


class LateWrite(Conflict):
    """The write began before a forget or an erasure that it would undo; nothing was stored."""

    code = "late_write"

    def __init__(self, node_time: int) -> None:
        super().__init__()
        self.node_time = node_time
        """A time after that removal, with which the write would be accepted."""


class Tombstoned(MnemeshError):
    """The memory was deleted for good."""

    code = "tombstoned"


class Withheld(Tombstoned):
    """A text was left out, since its memory was forgotten, erased or restricted."""

    code = "withheld"


class Unavailable(MnemeshError):
    """The service cannot answer now."""

    code = "unavailable"
    retryable = True


class NotActive(Unavailable):
    """This process is not the active node; send the request to the one that is."""

    code = "not_active"


class StartRefused(MnemeshError):
    """The node refuses to start."""

    code = "start_refused"


class KeyStoreError(StartRefused):
    """A key file is missing, damaged, or readable by others."""

    code = "key_store"


class StateConflict(Conflict):
    """The state of a memory forbids the change.

    `status` is a stable, machine-readable reason code.
    """

    def __init__(self, status: str, message: str, live_id: bytes | None = None) -> None:
        super().__init__(message, live_id)
        self.status = status
