"""A write of an adapter, in the form in which it is sent, and in which it can wait in a spool.

It has its time and its key from the first attempt on. So the node stores it once however often it
is sent, and leaves it out after a forget or an erasure.
"""

from __future__ import annotations

import base64
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from functools import partial
from hashlib import sha256
from itertools import islice
from typing import Any, Final, Literal, TypeAlias
from uuid import uuid4

import msgspec

from mnemesh.adapters.common import Visibility, agent_of, destination_of, warn
from mnemesh.client import BlockingClient, Client, Refused
from mnemesh.client.conversations import is_without_user
from mnemesh.repeats import MAX_HIDDEN
from mnemesh.scrub import REDACTED, Scrubber

Operation: TypeAlias = Literal["append_turns", "remember"]

LANE_CHARS: Final = 16
MAX_CONVERSATIONS: Final = 1_000
_hidden: Final[dict[int, frozenset[int]]] = {}
"""The fingerprints of what recent conversations have hidden, by a hash that names no user."""


class Owner(msgspec.Struct, frozen=True):
    """The agent and the user of a write. None stands for the node's own agent, and for no user."""

    agent_id: str | None
    user_id: str | None

    @property
    def lane(self) -> str:
        """The same for all writes that must stay in order."""
        return sha256(msgspec.json.encode([self.agent_id, self.user_id])).hexdigest()[:LANE_CHARS]


class Write(Owner, frozen=True):
    """An operation with its other fields. `project`: the agent is created there if necessary."""

    operation: Operation
    fields: dict[str, Any]
    project: str | None = None

    def fields_for(self, client: Client | BlockingClient) -> dict[str, Any]:
        """Its fields, with its times on the clock of the client's node."""
        fields = dict(self.fields)
        for name in fields.keys() & ("captured_at", "unless_erased_since"):
            fields[name] = on_node_clock(client, datetime.fromisoformat(fields[name]))
        return fields

    def call_on(self, client: Client | BlockingClient) -> Callable[[], Any]:
        """The call of a client that acts for the owner."""
        fields = self.fields_for(client)
        fields.pop("general", None)  # the client adds it
        method = client.remember if self.operation == "remember" else client.api.append_turns
        return partial(method, **fields)

    def scrubbed(self) -> Write:
        """The write without what the node would remove from it, which must not reach a disk."""
        scrubber = Scrubber()
        fields = dict(self.fields)
        if self.operation == "append_turns":
            turns = [
                {**each, "content": scrubber.scrub(each["content"])} for each in fields["messages"]
            ]
            fields["messages"] = _without_repeats(turns, scrubber)
        elif fields.get("scrub"):
            fields["content"] = scrubber.scrub(fields["content"]) or REDACTED
        return msgspec.structs.replace(self, fields=fields)


class Claims(msgspec.Struct, frozen=True):
    """What a token says about its bearer. A client without a token is an administrator."""

    role: str = "admin"
    scope: str | dict[str, str] = "all"
    user_id: str | None = None

    @property
    def agent_id(self) -> str | None:
        """The only agent that the token acts for."""
        return self.scope.get("agent") if isinstance(self.scope, dict) else None

    def would_misplace(self, owner: Owner) -> bool:
        """Whether a call with this token would not go to the owner, since it names nobody."""
        if owner.agent_id is None and (self.role != "admin" or self.agent_id is not None):
            return True
        return owner.user_id is None and self.user_id is not None


def claims_of(token: str | None) -> Claims:
    """Read a token without checking it. One that the node cannot read binds nothing either."""
    encoded = (token or "").partition(".")[0]
    try:
        return msgspec.json.decode(base64.urlsafe_b64decode(f"{encoded}=="), type=Claims)
    except (ValueError, msgspec.DecodeError):
        return Claims()


def owner_of(client: Client | BlockingClient) -> Owner:
    """For whom a client acts, in a form that holds under another token too."""
    claims = claims_of(destination_of(client).hello.token)
    return Owner(agent_of(client) or claims.agent_id, client.user_id or claims.user_id)


def on_node_clock(client: Client | BlockingClient, moment: datetime | None) -> str | None:
    """A time of this machine, as the client's node would have given it."""
    if moment is None:
        return None
    return destination_of(client).on_node_clock(moment).isoformat()


@contextmanager
def dropping_if_erased(
    client: Client | BlockingClient, began_at: datetime | None
) -> Iterator[None]:
    """Encloses writes of a run that `began_at` this time, which goes on if its user is erased."""
    try:
        yield
    except Refused as error:
        if error.code != "scope_erased" or began_at is None or owner_of(client).user_id is None:
            raise
        warn(f"a write of a run was not stored ({error})")


def exchange_fields(
    session: str, turns: Sequence[dict[str, str]], visibility: Visibility
) -> dict[str, Any]:
    """The fields of `append_turns` for turns that were just said."""
    return {"session": session, "messages": turns, "only_new": True, "visibility": visibility}


def new_write(
    owner: Owner,
    operation: Operation,
    fields: dict[str, Any],
    project: str | None = None,
    *,
    captured_at: datetime | None = None,
    began_at: datetime | None = None,
) -> Write:
    """A write that loses against any removal after `captured_at`, which is now by default.

    It also loses against an erasure after `began_at`, the start of its run. A forget in that time
    does not count, since a run may forget a note in order to store a better one.
    Inside `without_user`, a write that has no user is general.
    """
    captured_at = captured_at or datetime.now(UTC)
    fields = {**fields, "captured_at": captured_at.isoformat(timespec="milliseconds")}
    if began_at is not None:
        fields["unless_erased_since"] = began_at.isoformat(timespec="milliseconds")
    if operation == "append_turns" and not fields.get("by_time"):
        fields["idempotency_key"] = uuid4().hex
    if fields.get("only_new"):
        scrubber = _scrubber_after(fields["messages"], hash((owner.lane, fields["session"])))
        fields["messages"] = _without_repeats(fields["messages"], scrubber)
    if owner.user_id is None and is_without_user():
        fields["general"] = True
    return Write(owner.agent_id, owner.user_id, operation, fields, project)


def _scrubber_after(turns: Sequence[dict[str, str]], conversation: int) -> Scrubber:
    """Knows what a conversation has hidden so far, as a node does only while it is up."""
    scrubber = Scrubber(set(_hidden.get(conversation, ())))
    for turn in turns:
        scrubber.scrub(turn["content"])
    if scrubber.hidden:
        _hidden.pop(conversation, None)
        _hidden[conversation] = frozenset(islice(scrubber.hidden, MAX_HIDDEN))
        for oldest in [*_hidden][:-MAX_CONVERSATIONS]:
            _hidden.pop(oldest, None)
    return scrubber


def _without_repeats(turns: Sequence[dict[str, str]], scrubber: Scrubber) -> list[dict[str, str]]:
    """The turns, of which the replies have lost what they repeat of hidden text."""
    return [
        {**each, "content": scrubber.without_repeats(each["content"])}
        if scrubber.hidden and each["role"] != "user"
        else each
        for each in turns
    ]
