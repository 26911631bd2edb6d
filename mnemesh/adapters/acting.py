"""Chooses the user of an adapter's call.

If neither the call nor its client names a user, it is that of the conversation or of the run around
the call. A write also has the user of a conversation that has ended.

The choice is made once, where the framework calls the adapter. The work may then move to a thread
or a task, outlast the conversation, or be skipped in an outage, and none of these changes it.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple, TypeVar

from mnemesh.adapters.common import destination_of
from mnemesh.adapters.patches import cause_of_lost_users, mend_patches
from mnemesh.adapters.runs import noting_errors
from mnemesh.client import BlockingClient, Client, UserRequired
from mnemesh.client.conversations import (
    Use,
    acting_user,
    check_missing_user,
    default_user,
    is_without_user,
    outside_blocks,
    storing_user,
    without_user,
)

C = TypeVar("C", Client, BlockingClient)


class Choice(NamedTuple):
    """The user of a call, or None for nobody. `is_general`: it has none on purpose."""

    user_id: str | None = None
    is_general: bool = False


@contextmanager
def acting(client: C, use: Use, user_id: str | None = None) -> Iterator[C]:
    """Gives the client for a call that names this user or none. Raises as `user_for` does."""
    named = client.user_id if user_id is None else user_id
    choice = user_for(use, named, is_required=destination_of(client).require_user)
    with noting_errors(UserRequired), settled(client, choice) as acting_client:
        yield acting_client


@contextmanager
def settled(client: C, choice: Choice) -> Iterator[C]:
    """Gives the client for the result of `user_for`, and keeps it from choosing again."""
    with without_user() if choice.is_general else outside_blocks():
        yield client if choice.user_id is None else client.for_user(choice.user_id)


def user_for(use: Use, named: str | None, *, is_required: bool) -> Choice:
    """The user of a call. Raises UserRequired or another InvalidArgument."""
    mend_patches()
    if named is not None:
        return Choice(acting_user(named, use))
    user_id = default_user() if use == "read" else storing_user()
    if user_id is not None:
        return Choice(user_id)
    check_call_for_nobody(use, is_required=is_required)
    return Choice(acting_user(None, use), is_general=is_without_user())


def check_call_for_nobody(use: Use, *, is_required: bool) -> None:
    """Raises UserRequired, which also ends a run that hides the errors of its memory or tools."""
    with noting_errors(UserRequired):
        check_missing_user(use, is_required=is_required)
    if use == "store" and (cause := cause_of_lost_users()):
        refuse_lost_user(cause)


def refuse_lost_user(cause: str) -> None:
    """Raises UserRequired for a write that has no user, unless that is on purpose."""
    if is_without_user():
        return
    with noting_errors(UserRequired):
        raise UserRequired(
            f"this call has no user, but may be part of a user's run, because {cause}. Enclose "
            "that run in `mnemesh.conversation`, or the call in `mnemesh.without_user()` if it "
            "stores a general memory"
        )
