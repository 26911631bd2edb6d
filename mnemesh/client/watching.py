"""What the subscriptions of the async and the blocking client have in common."""

from __future__ import annotations

import logging
from collections.abc import Iterable

from mnemesh.client.arguments import as_tuple, check_credit
from mnemesh.client.exceptions import InvalidArgument, Refused
from mnemesh.client.recall_filters import FiltersLike, as_filters
from mnemesh.client.wire import messages

log = logging.getLogger(__name__)


def watch_request(
    after: int | None,
    credit: int,
    about: str | Iterable[str] | None,
    filters: FiltersLike | None,
    *,
    everything: bool,
) -> messages.Watch:
    """The request for the arguments of `watch`, with a provisional id. Raises InvalidArgument."""
    check_credit(credit)
    if about is None and filters is None and not everything:
        return messages.Watch(1, after, credit)
    subjects = () if about is None else as_tuple(about, "about")
    if about is not None and not subjects:
        raise InvalidArgument("about: expected at least one subject")
    return messages.WatchFor(1, after, credit, subjects, as_filters(filters), everything)


def refusal_of(request: messages.Watch, version: int) -> Refused | None:
    """The error if a node with this protocol version would not understand the request."""
    if version >= messages.WISH_VERSION or not isinstance(request, messages.WatchFor):
        return None
    text = "about, filters and everything need a node of version 0.7 or later; upgrade the node"
    return Refused("node_outdated", text, False)


def report_gap(reply: messages.Watching) -> int:
    """Log that deliveries were purged before they were read, if any were; returns their number."""
    if not isinstance(reply, messages.WatchingAfterGap):
        return 0
    log.warning(
        "the watch has missed %d deliveries after number %d, which the node no longer keeps",
        reply.missed,
        reply.after,
    )
    return reply.missed
