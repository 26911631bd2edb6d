"""Chooses the user of an adapter's call.

If neither the call nor its client names a user, it is that of the conversation or of the run around
the call. A write also has the user of a conversation that has ended.

The choice is made once, where the framework calls the adapter. The work may then move to a thread
or a task, outlast the conversation, or be skipped in an outage, and none of these changes it.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import TypeVar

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
    storing_user,
    without_user,
)

C = TypeVar("C", Client, BlockingClient)


@contextmanager
def acting(client: C, use: Use, user_id: str | None = None) -> Iterator[C]:
    """Gives the client for a call that names this user or none. Raises as `user_for` does."""
    named = client.user_id if user_id is None else user_id
    chosen = user_for(use, named, is_required=destination_of(client).require_user)
    with settled(client, chosen) as acting_client:
        yield acting_client


@contextmanager
def settled(client: C, chosen: str | None) -> Iterator[C]:
    """Gives the client for the result of `user_for`, and keeps it from choosing again."""
    with without_user():
        yield client if chosen is None else client.for_user(chosen)


def user_for(use: Use, named: str | None, *, is_required: bool) -> str | None:
    """The user of a call, or None for nobody. Raises UserRequired or another InvalidArgument."""
    mend_patches()
    if named is not None:
        return acting_user(named, use)
    user_id = default_user() if use == "read" else storing_user(is_required=is_required)
    if user_id is None:
        check_call_for_nobody(use, is_required=is_required)
    return user_id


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
