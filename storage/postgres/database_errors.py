"""Errors of the database, translated from those of asyncpg.

Messages of the server quote row contents, so only SQLSTATE, constraint and table are kept.
"""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime

import asyncpg

from storage.errors import Conflict, MnemeshError, Unavailable

DRIVER_ERRORS = (
    asyncpg.PostgresError,
    asyncpg.InterfaceError,
    asyncpg.InternalClientError,
    OSError,
    TimeoutError,
)
"""Exceptions that asyncpg calls raise; see `translate`."""


class DatabaseError(MnemeshError):
    """The database refused a statement."""

    code = "database"

    def __init__(
        self,
        message: str | None = None,
        *,
        sqlstate: str | None = None,
        constraint: str | None = None,
        table: str | None = None,
    ) -> None:
        self.sqlstate = sqlstate
        self.constraint = constraint
        self.table = table
        self.is_refusal = False
        """Whether the server refused the statement and keeps running, so that it had no effect."""
        super().__init__(message)
        self.plain: str = self.args[0]
        """The message without the server's codes, which only the log needs."""
        known = {"sqlstate": sqlstate, "constraint": constraint, "table": table}
        facts = ", ".join(f"{name} {value}" for name, value in known.items() if value)
        if facts:
            self.args = (f"{self.args[0]} ({facts})",)


class ConstraintViolated(DatabaseError, Conflict):
    """A constraint of the database was violated."""

    code = "conflict"


class DatabaseUnavailable(DatabaseError, Unavailable):
    """The database does not answer; the transaction had no effect."""

    code = "unavailable"
    retryable = True


class TransactionConflict(DatabaseUnavailable):
    """The transaction failed after all retries because of concurrent ones."""


class LockTimeout(DatabaseUnavailable):
    """The database is busy with other work, so nothing was changed; try again in a moment."""


class ServerStopped(DatabaseUnavailable):
    """The database server stopped, or accepts no writes any more; the next call connects again."""


class NoSpace(DatabaseUnavailable):
    """No space is left on the disk of the database; nothing was stored."""

    code = "no_space"


class CommitUnknown(DatabaseError):
    """The connection was lost during COMMIT; read the result back before a retry."""

    code = "commit_unknown"


CONFLICTS = frozenset({"40001", "40P01", "23503"})
"""Serialization failure, deadlock, and a reference to a row that was deleted meanwhile."""
UNAVAILABLE_CLASSES = frozenset({"08", "53", "57", "58"})
LOCK_TIMEOUT = "55P03"
DISK_FULL = "53100"
READ_ONLY = "25006"
SERVER_STOPPED = frozenset({READ_ONLY, "57P01", "57P02", "57P03", "57P04", "57P05"})
"""Read-only transaction, shutdown, crash, start-up, dropped database, idle session ended."""
STATEMENT_LOST = frozenset({"26000", "42P05"})
"""A prepared statement is missing or exists already, as behind a pooler in transaction mode."""


@dataclass(frozen=True, slots=True)
class DatabaseFault:
    """Why the database currently accepts no writes."""

    code: str
    """`unavailable` or `no_space`, as in the errors that callers get."""
    text: str
    """For the operator; names servers and folders."""
    since: datetime
    """Wall clock, UTC."""


def is_of_terminated_connection(error: AttributeError) -> bool:
    """Whether a connection was terminated between the preparation and execution of a statement.

    asyncpg then calls a method of its protocol, which it has already set to None.
    """
    return error.obj is None and hasattr(asyncpg.protocol.Protocol, error.name or "")


def translate(error: BaseException) -> DatabaseError:
    """Translate an error of asyncpg or of the network."""
    if isinstance(error, asyncpg.PostgresError):
        state = error.sqlstate or "XX000"
        constraint = getattr(error, "constraint_name", None)
        table = getattr(error, "table_name", None)
        kind = DatabaseError
        if state in CONFLICTS:
            kind = TransactionConflict
        elif state == DISK_FULL:
            kind = NoSpace
        elif state in SERVER_STOPPED or state[:2] == "08":
            kind = ServerStopped
        elif state == LOCK_TIMEOUT:
            kind = LockTimeout
        elif state[:2] in UNAVAILABLE_CLASSES or state == "25P03":
            kind = DatabaseUnavailable
        elif state[:2] == "23":
            kind = ConstraintViolated
        found = kind(sqlstate=state, constraint=constraint, table=table)
        found.is_refusal = getattr(error, "severity_en", None) == "ERROR"
        return found
    if isinstance(error, asyncpg.DataError):
        return DatabaseError("A value does not fit its column's type.", sqlstate="22000")
    if isinstance(error, TimeoutError):
        return DatabaseUnavailable("The database did not respond in time.")
    return ServerStopped(f"The database connection failed: {type(error).__name__}.")
