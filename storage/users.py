"""End users: their ids, and whose memories a call sees.

A memory belongs to one user, or to none; then it is general. An id is opaque and needs no
registration, so it is compared byte for byte: folding case or trimming could merge two people.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple, TypeAlias

from storage.errors import InvalidInput

UserId: TypeAlias = str

MAX_USER_BYTES: Final = 256
"""Of an id in UTF-8; enough for any email address."""
_FORBIDDEN: Final = re.compile("[\x00-\x1f\x7f-\x9f\ud800-\udfff]")


def user_id_problem(text: str) -> str | None:
    """Why a text is not a user id, to follow the name of its field; None if it is one."""
    if not text.strip():
        return "must not be empty"
    if _FORBIDDEN.search(text):
        return "must not contain control characters or invalid Unicode"
    if (size := len(text.encode())) > MAX_USER_BYTES:
        return f"must have at most {MAX_USER_BYTES} bytes, not {size}"
    return None


def check_user_id(text: str, field: str = "user_id") -> UserId:
    """The id, unchanged. Raises InvalidInput, which names the field but never quotes the id."""
    if problem := user_id_problem(text):
        raise InvalidInput(f"{field} {problem}")
    return text


def is_user_record(line: object) -> bool:
    """Whether a line of a user's export is one of the records that follow their memories."""
    return isinstance(line, dict) and line.keys() == {"record", "what", "fields"}


class UserView(NamedTuple):
    """Whose memories a call sees; the SQL function `user_visible` is the same rule."""

    user_id: UserId | None = None
    general: bool = True
    """Whether it sees the memories without a user. A user sees only those that are global."""
    all_users: bool = False

    def includes(self, user_id: UserId | None) -> bool:
        """Whether it may read a memory of this user."""
        if user_id is None:
            return self.general
        return self.all_users or user_id == self.user_id

    def owns(self, user_id: UserId | None) -> bool:
        """Whether it may change a memory of this user.

        A call for one user cannot change general memories, since all other users read them.
        """
        return self.all_users or user_id == self.user_id


GENERAL: Final = UserView()
"""The view of a call without a user."""
NEW_USER: Final = UserView(" ")
"""The view of a user without memories, and so what all users have in common. No id is blank."""
EVERYONE: Final = UserView(all_users=True)
