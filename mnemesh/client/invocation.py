"""Calls an operation by name over the agent port; every method of the clients is made of this."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Final

import msgspec

from mnemesh.client.api_fields import filter_fields, input_json
from mnemesh.client.arguments import as_tuple, in_range
from mnemesh.client.conversations import (
    VISITOR,
    Use,
    acting_user,
    check_missing_user,
    has_outlived_block,
    is_without_user,
    may_have_lost_block,
    start_of_run,
)
from mnemesh.client.exceptions import InvalidArgument, ProtocolError
from mnemesh.client.log import warn
from mnemesh.client.recall_filters import FiltersLike
from mnemesh.client.records import convert, decode
from mnemesh.client.repeatable import is_repeatable
from mnemesh.client.requests import Actor, Request
from mnemesh.client.route import Route
from mnemesh.client.wire import messages
from mnemesh.client.wire.messages import Users
from mnemesh.generated.repeatable import READS

if TYPE_CHECKING:
    from mnemesh import types


NDJSON: Final = "application/x-ndjson"
MAX_SEQ: Final = (1 << 63) - 1
NO_USERS: Final = Users()
MAX_NAMED_LEFTOVERS: Final = 5
STORES: Final = frozenset(
    (
        *("append_turns", "end_session", "import_memories", "put_items", "remember"),
        *("remember_batch", "add_alias", "add_assertion", "supersede_assertion", "change_ontology"),
        *("change_ontology_batch", "propose_change", "propose_changes"),
    )
)
"""The operations that store a caller's text."""
ENDED_BY_ERASURE: Final = STORES | {"start_session"}
"""In a framework's run, the node refuses these once their owner has been erased."""
RETURN_SUMMARY: Final = ("start_session", "end_session")
"""Writes whose result has a stored text, which a closed block must not get."""
NEVER_NARROWED: Final = frozenset(("export_memories", "check_import", "list_imported", "watch"))
"""The reads that feed no prompt, and must be complete; see `may_have_lost_block`."""
NEEDS_NO_USER: Final = frozenset(("erase_selection", "issue_token"))
"""The operations of administrators and officers in which a `user_id` is only an option."""


async def invoke(
    route: Route,
    actor: Actor,
    operation: str,
    kind: Any,
    fields: Mapping[str, Any],
    *,
    is_read: bool,
) -> Any:
    """Send the fields that are not None, and return the result as a value of type `kind`.

    After a broken connection it is sent again only if it `is_read` or `is_repeatable`.
    """
    call = partial(_send, route, actor, operation, kind, fields, is_read)
    if sys.modules.get("opentelemetry.trace") is None:
        return await call()
    from mnemesh.client.spans import in_span  # which imports OpenTelemetry

    return await in_span(operation, fields, call)


async def _send(
    route: Route, actor: Actor, operation: str, kind: Any, fields: Mapping[str, Any], is_read: bool
) -> Any:
    hides_summary = operation in RETURN_SUMMARY and _is_late_and_unnamed(actor, fields)
    if "user_id" in fields or "lines" in fields:
        actor, fields = for_acting_user(route, actor, operation, fields, is_read=is_read)
    run_began_ms = _start_of_run_ms(route) if operation in ENDED_BY_ERASURE else None
    may_repeat = is_read or is_repeatable(operation, fields)
    result = await route.request(
        Request(operation, input_json(operation, fields), actor, may_repeat, run_began_ms)
    )
    try:
        answer = read_result(result.data, result.media_type, kind)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise ProtocolError(f"the result of {operation} cannot be read: {error}") from error
    if operation == "erase_user" and not fields.get("dry_run"):
        _warn_of_leftovers(answer)
    return msgspec.structs.replace(answer, summary=None) if hides_summary else answer


def watch_request(
    route: Route,
    actor: Actor,
    after: int | None,
    credit: int,
    about: str | Iterable[str] | None,
    filters: FiltersLike | None,
    *,
    everything: bool,
    removals: bool,
) -> messages.Watch:
    """The request for the arguments of `watch`, with a provisional id. Raises InvalidArgument."""
    in_range(credit, "credit", 1, messages.MAX_CREDIT)
    if after is not None:
        in_range(after, "after", 0, MAX_SEQ)
    subjects = None if about is None else as_tuple(about, "about")
    if subjects == ():
        raise InvalidArgument("about: expected at least one subject")
    wanted = filter_fields(filters) | {
        "user_id": None,
        "about": subjects,
        "everything": everything,
        "removals": removals,
    }
    actor, fields = for_acting_user(route, actor, "watch", wanted, is_read=True)
    return messages.Watch(1, after, credit, input_json("watch", fields), *actor)


def _warn_of_leftovers(erasure: types.ErasureInfo) -> None:
    """A program may check only `confirmed`, which is also true if other agents keep the data."""
    known = [each for each in erasure.leftovers or () if each.known]
    if known:
        places = " ".join(each.text for each in known[:MAX_NAMED_LEFTOVERS])
        remedies = " ".join(dict.fromkeys(each.remedy for each in known[:MAX_NAMED_LEFTOVERS]))
        text = f"the user is not erased completely. {places} {remedies}"
        warn(__name__, text)


def for_acting_user(
    route: Route, actor: Actor, operation: str, fields: Mapping[str, Any], *, is_read: bool
) -> tuple[Actor, Mapping[str, Any]]:
    """The call for the user of the client or the conversation. Raises InvalidArgument."""
    users = actor.users or NO_USERS
    named = users.user_id if fields.get("user_id") is None else fields["user_id"]
    use = _use_of(operation, fields, is_read)
    user_id = acting_user(named, use, all_users=bool(fields.get("all_users")))
    if user_id is None and use != "read" and is_without_user():
        return Actor(actor.agent, msgspec.structs.replace(users, is_general=True)), fields
    if user_id in (None, VISITOR) and operation not in NEEDS_NO_USER and not _says_whose(fields):
        check_missing_user(use, is_required=route.destination.require_user)
    is_own_read = user_id is None and use == "read" and not fields.get("all_users")
    if is_own_read and operation not in NEVER_NARROWED and may_have_lost_block():
        user_id = VISITOR
    if user_id == named:
        return actor, fields
    if "user_id" in fields:
        return actor, {**fields, "user_id": user_id}
    # An import has no field for the user of all its lines.
    return Actor(actor.agent, msgspec.structs.replace(users, user_id=user_id)), fields


def _start_of_run_ms(route: Route) -> int | None:
    began_at = start_of_run()
    if began_at is None:
        return None
    return int(route.destination.on_node_clock(began_at).timestamp() * 1000)


def _is_late_and_unnamed(actor: Actor, fields: Mapping[str, Any]) -> bool:
    """Whether the call gets its user only from a closed block."""
    return actor.users is None and fields["user_id"] is None and has_outlived_block()


def _use_of(operation: str, fields: Mapping[str, Any], is_read: bool) -> Use:
    is_search = fields.get("query") is not None  # with a query, `forget` returns candidates
    if is_read or operation in READS or is_search:
        return "read"
    return "store" if operation in STORES else "change"


def _says_whose(fields: Mapping[str, Any]) -> bool:
    """Whether a call is marked as general, or each of its memories has that mark or a user."""
    if fields.get("general"):
        return True
    batch = fields.get("lines") or fields.get("memories")
    return isinstance(batch, Sequence) and all(map(_has_user_or_mark, batch))


def _has_user_or_mark(memory: object) -> bool:
    """The line of an export, which has an id, counts as marked."""
    if isinstance(memory, Mapping):
        return any(memory.get(name) for name in ("user_id", "to_user", "general", "id"))
    return bool(getattr(memory, "user_id", None))


def read_result(body: bytes, media_type: str, kind: Any) -> Any:
    """The body of a response as a `kind`: bytes, text, JSON, or a list for JSON Lines."""
    if kind is bytes:
        return body
    if kind is str:
        return body.decode("utf-8")
    if media_type.startswith(NDJSON):
        return convert([msgspec.json.decode(line) for line in body.splitlines()], kind)
    return decode(body, kind)
