"""Decides which feeds of this node a memory is for. No IO.

A feed gets a colleague's memory that its agent may read, and that

- matches one of its interests, with the arithmetic by which peers choose what to send;
- or is a pinned rule;
- or corrects or edits a memory that the feed has had, which only the database knows.

A subscription's filters must hold for the first two. Without subjects, it takes all that pass.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Literal, NamedTuple, TypeAlias

import msgspec
import numpy as np
from numpy.typing import NDArray

from gossip.cores.affinity import Quantised, affinities, quantise_stored
from gossip.cores.interests import Interest
from gossip.cores.profile import directions_of
from storage.filters import NO_FILTERS, Filters, passes, visible
from storage.model import AgentId, Handle, Resident, Viewer
from storage.rows.mesh.feeds import FeedId

Source: TypeAlias = Literal["description", "shared_memories", "private_memories", "subscription"]
"""Where an interest comes from."""


class Listener(msgspec.Struct, frozen=True, eq=False):
    """An agent, or one of its subscriptions."""

    feed: FeedId
    viewer: Viewer
    agent_handle: Handle
    interests: tuple[tuple[Source, Interest], ...]
    filters: Filters = NO_FILTERS
    takes_any_subject: bool = False

    @property
    def agent_id(self) -> AgentId:
        """The agent that reads the feed."""
        return self.viewer.agent_id

    def may_read(self, memory: Resident, now_ms: int) -> bool:
        """Whether a memory is a colleague's, and visible to the agent."""
        return self.agent_id != memory.agent_id and visible(memory, self.viewer, now_ms)


class Nearest(NamedTuple):
    """The interest of a listener that a memory matches best, or misses least."""

    source: Source
    threshold_ppm: int
    margin_ppm: int  # the cosine less the threshold


class Listeners:
    """Some listeners, with their interests in one matrix. Immutable."""

    def __init__(self, listeners: Iterable[Listener] = ()) -> None:
        self.all = tuple(listeners)
        self._owners = [(each.feed, *pair) for each in self.all for pair in each.interests]
        self._directions = directions_of([interest for _, _, interest in self._owners])

    def readers(self, memory: Resident, now_ms: int) -> list[Listener]:
        """Those that may read a memory, apart from its author."""
        return [each for each in self.all if each.may_read(memory, now_ms)]

    def nearest(self, q: Quantised) -> dict[FeedId, Nearest]:
        """For each feed that has interests, the nearest one."""
        found: dict[FeedId, Nearest] = {}
        margins = affinities(self._directions, q)
        for (feed, source, interest), margin in zip(self._owners, margins, strict=False):
            if feed not in found or margin > found[feed].margin_ppm:
                found[feed] = Nearest(source, interest.threshold_ppm, margin)
        return found

    def has_subject_of(self, vector: NDArray[np.float32]) -> bool:
        """Whether a stored vector matches an interest of any listener."""
        return any(margin >= 0 for margin in affinities(self._directions, quantise_stored(vector)))


def is_rule(memory: Resident) -> bool:
    """Whether a memory is pinned for the whole team."""
    return memory.user_id is None and memory.details is not None and memory.details.pinned


def is_wanted(listener: Listener, memory: Resident, nearest: Mapping[FeedId, Nearest]) -> bool:
    """Whether a listener wants a memory for its own sake."""
    interest = nearest.get(listener.feed)
    matches = interest is not None and interest.margin_ppm >= 0
    is_on_subject = matches or listener.takes_any_subject or is_rule(memory)
    return is_on_subject and (listener.filters is NO_FILTERS or passes(memory, listener.filters))
