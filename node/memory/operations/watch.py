"""The operation `watch`, which streams the memories that are delivered to an agent."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from dataclasses import dataclass
from typing import Final

from msgspec import UNSET

from node.access.tokens import Permission
from node.api.inputs import Flag, IncludeGeneral, Name, SequenceNumber, Subjects, User
from node.api.operation import Call, operation
from node.api.results import Omittable, Result, encode
from node.api.route import EVENTS, NDJSON, Reply, Route
from node.memory.delivery.feed import PAGE, Feed, Numbered, RemovedMemory, follow
from node.memory.delivery.subscriptions import WatchTerms
from node.memory.operations.results import MemoryInfo, memory_info
from node.search.operations.recall import HitFilters, resolve_filters
from node.services import Services
from node.validation import not_allowed
from storage.content import check_text
from storage.errors import InvalidInput
from storage.filters import NO_FILTERS
from storage.model import AgentProfile, id_text

KEEP_ALIVE_S: Final = 15.0
"""Seconds without a delivery after which a watch sends a blank line or a comment."""


@dataclass(slots=True, kw_only=True)
class WatchInput(HitFilters):
    """The agent, and the `seq` of the last delivery received; None: only new deliveries.

    `about` names one or several subjects. It, the filters and `everything` replace the agent's
    interests. Each combination of them has its own numbers, so pass the same one to resume.

    With `removals`, the watch also has each new version of a delivered memory, and a notice once
    the memory is gone or no longer passes the filters. Such a watch has its own numbers, too.
    """

    agent_id: Name | None = None
    user_id: User = None
    include_general: IncludeGeneral = True
    after: SequenceNumber = None
    about: Subjects = ()
    everything: Flag = False
    removals: Flag = False


class Subscribed(Result):
    """The first line of a watch; its deliveries have a `seq` above `after`."""

    watching: bool
    after: int
    missed: Omittable[int] = UNSET  # deliveries after that number that the node no longer keeps
    removals: Omittable[bool] = UNSET


class DeliveryInfo(Result):
    """A memory of another agent that concerns this one."""

    seq: int
    memory: MemoryInfo


class RemovalInfo(Result):
    """The id of a delivered memory that is no longer among those of the watch."""

    seq: int
    removed: str


def _deliveries(
    call: Call, given: WatchInput, feed: Feed
) -> Reply[Subscribed | DeliveryInfo | RemovalInfo]:
    """Deliveries as server-sent events for a client that accepts them, else as lines."""

    def data(each: Numbered) -> bytes:
        return encode(delivery_info(call.services, each))

    def event(each: Numbered) -> bytes:
        name = b"removal" if isinstance(each, RemovedMemory) else b"memory"
        return b"id: %d\nevent: %b\ndata: %b\n\n" % (each.seq, name, data(each))

    async def lines() -> AsyncGenerator[bytes]:
        first = Subscribed(True, feed.after, feed.missed or UNSET, given.removals or UNSET)
        yield encode(first) + b"\n"
        while True:
            found = await feed.read(PAGE, KEEP_ALIVE_S)
            yield b"".join(data(each) + b"\n" for each in found) or b"\n"

    async def events() -> AsyncGenerator[bytes]:
        missed = b',"missed":%d' % feed.missed if feed.missed else b""
        yield b'event: watching\ndata: {"after":%d%b}\n\n' % (feed.after, missed)
        while True:
            found = await feed.read(PAGE, KEEP_ALIVE_S)
            yield b"".join(map(event, found)) or b": still here\n\n"

    if _wants_events(call):
        return Reply(stream=events(), endless=True, media_type=EVENTS)
    return Reply(stream=lines(), endless=True, media_type=NDJSON)


@operation(
    Permission.RECALL,
    Route("GET", "/api/memory/watch", answers=(NDJSON, EVENTS)),
    view=_deliveries,
    rate="recall",
    reach="within",
    place="active",
)
async def watch(call: Call, given: WatchInput) -> Feed:
    """Subscribe to what other agents share: by an agent's interests, or by subjects and filters."""
    agent = call.agent(given.agent_id)
    terms = _terms(call, agent, given)
    is_resumed = _wants_events(call) and "last-event-id" in call.headers
    after = _last_event(call) if is_resumed else given.after
    call.authority.check_watches(call.credential)
    feed = await follow(call.services.writing, lambda: call.current(agent.id), after, terms)
    call.authority.count_watch(call.credential, feed)
    return feed


def _terms(call: Call, agent: AgentProfile, given: WatchInput) -> WatchTerms | None:
    """What the subscriber asks for; None for the agent's own feed."""
    if given.everything and given.about:
        raise InvalidInput("about and everything cannot be combined")
    for subject in given.about:
        if not check_text(subject, "about").strip():
            raise InvalidInput("about must not be empty")
    filters = resolve_filters(call, agent, given)
    has_filters = filters != NO_FILTERS
    if not (given.about or given.everything or has_filters):
        return WatchTerms(removals=True, by_interests=True) if given.removals else None
    return WatchTerms(given.about, filters if has_filters else NO_FILTERS, given.removals)


def _wants_events(call: Call) -> bool:
    return EVENTS in call.headers.get("accept", "")


def _last_event(call: Call) -> int:
    """Where a client of server-sent events resumes."""
    text = call.headers["last-event-id"]
    if not (text.isascii() and text.isdigit() and len(text) <= 19 and int(text) < 1 << 63):
        raise not_allowed("Last-Event-ID", "the id of an event", text)
    return int(text)


def delivery_info(services: Services, delivered: Numbered) -> DeliveryInfo | RemovalInfo:
    """A delivery or a notice as HTTP and A2A show it."""
    if isinstance(delivered, RemovedMemory):
        return RemovalInfo(delivered.seq, id_text(delivered.id))
    return DeliveryInfo(delivered.seq, memory_info(services, delivered.memory))
