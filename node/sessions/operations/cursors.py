"""The cursor of a list of sessions, as text."""

from __future__ import annotations

import re
from datetime import timedelta
from typing import Annotated, Final, TypeAlias

from node.api.inputs import CURSOR, EARLIEST, converted, cursor_time, described
from node.validation import expected
from storage.rows.memory.sessions import PageCursor

_FORMAT: Final = "([0-9]{1,17})-([0-9]{1,17})-([0-9a-f]{32})"
_MICROSECOND: Final = timedelta(microseconds=1)


def write_cursor(cursor: PageCursor) -> str:
    """The text of a cursor, which is opaque to clients."""
    as_of = (cursor.as_of - EARLIEST) // _MICROSECOND
    at = (cursor.at - EARLIEST) // _MICROSECOND
    return f"{as_of}-{at}-{cursor.id.hex()}"


def _read_cursor(text: str) -> PageCursor:
    match = re.fullmatch(_FORMAT, text)
    if match is None:
        raise expected(CURSOR)
    as_of, at, session_id = match.groups()
    return PageCursor(cursor_time(int(as_of)), cursor_time(int(at)), bytes.fromhex(session_id))


SessionCursor: TypeAlias = Annotated[
    PageCursor, converted(Annotated[str, described(pattern=f"^{_FORMAT}$")], _read_cursor)
]
