"""A query that is ready for the searches, and the filters and access masks made from it."""

from __future__ import annotations

from dataclasses import replace
from datetime import datetime
from typing import NamedTuple, TypeAlias

import msgspec
import numpy as np
from numpy.typing import NDArray

from storage.cold.parts import RIGHTS_WITHOUT_USERS
from storage.filters import NO_FILTERS, Filters, passes, visible
from storage.hot.access_mask import AccessMask, UserMask
from storage.hot.residents import SOME_USER
from storage.model import AgentId, MemoryKind, Resident, Viewer
from storage.text.question import NO_QUESTION, Question
from storage.users import NEW_USER, UserView

MAX_MASKS = 256
"""Maximum cached access masks; the cache is cleared when it is full."""


Rights: TypeAlias = tuple[Viewer, bool, frozenset[AgentId]]
"""What an access mask depends on."""


class HiddenTurns(NamedTuple):
    """The turns of one session from a position on."""

    sequence_label: int
    first_position: int


class PreparedQuery(msgspec.Struct, frozen=True, eq=False):
    """A checked query with its unit vector of shape (dim,); `wanted` is the number of hits."""

    vector: NDArray[np.float32]
    wanted: int
    viewer: Viewer
    filters: Filters
    superseded: bool
    question: Question = NO_QUESTION
    """The words, speakers and dates of the query; empty for a `fast` recall."""
    degraded: tuple[str, ...] = ()
    """Says why `vector` is all zeros, if the embedder failed."""
    all_matches: bool = False
    """This field and the next three are copied from `RecallQuery`."""
    hidden_turns: HiddenTurns | None = None
    is_for_context: bool = False
    keeps_weak: bool = False
    writes: int | None = None
    """`Database.writes` when the query arrived, if known. It need not see later commits."""

    @property
    def text(self) -> str:
        """The query as it was given."""
        return self.question.text

    @property
    def has_vector(self) -> bool:
        """False if the embedder failed, and for the query of a peer with another model."""
        return bool(np.count_nonzero(self.vector))

    @property
    def as_of(self) -> datetime | None:
        """The time whose facts are wanted; None for the present."""
        return self.filters.as_of


class ResidentFilter:
    """Whether a resident may be a hit of a query; runs for each candidate."""

    __slots__ = ("_filters", "_now_ms", "_reader", "_superseded")

    def __init__(self, prepared: PreparedQuery, now_ms: int) -> None:
        self._reader = prepared.viewer
        self._filters = None if prepared.filters is NO_FILTERS else prepared.filters
        self._superseded = prepared.superseded
        self._now_ms = now_ms

    def __call__(self, memory: Resident) -> bool:
        if memory.kind is MemoryKind.AGENT:  # an agent's own description
            return False
        if not visible(memory, self._reader, self._now_ms, superseded=self._superseded):
            return False
        return self._filters is None or passes(memory, self._filters)


class AccessMasks:
    """A cache of access masks by viewer; of a query's filters, a mask covers only `agents`.

    Its keys have no user id, so it does not grow with the number of users.
    """

    def __init__(self) -> None:
        self._masks: dict[Rights, AccessMask] = {}
        self._pairs: dict[object, tuple[AccessMask, AccessMask]] = {}
        """The general and the personal mask, which all users of a viewer share."""

    def of(self, prepared: PreparedQuery) -> AccessMask:
        """The mask for the viewer of a query."""
        viewer = prepared.viewer
        if viewer.user_id is None:
            return self._cached_mask(prepared, viewer)
        key = (
            RIGHTS_WITHOUT_USERS(viewer),
            viewer.users.general,
            prepared.superseded,
            prepared.filters.agents,
        )
        pair = self._pairs.get(key)
        if pair is None:
            general = replace(viewer, users=NEW_USER._replace(general=viewer.users.general))
            personal = replace(viewer, users=UserView(SOME_USER, general=False))
            pair = self._pairs[key] = (
                self._cached_mask(prepared, general),
                self._cached_mask(prepared, personal),
            )
        return UserMask(*pair, viewer.user_id)

    def _cached_mask(self, prepared: PreparedQuery, viewer: Viewer) -> AccessMask:
        rights = viewer, prepared.superseded, prepared.filters.agents
        mask = self._masks.get(rights)
        if mask is None:
            if len(self._masks) >= MAX_MASKS:
                self._masks.clear()
                self._pairs.clear()
            filters = Filters(agents=prepared.filters.agents)
            plain = msgspec.structs.replace(prepared, viewer=viewer, filters=filters)
            mask = self._masks[rights] = AccessMask(ResidentFilter(plain, 0))
        return mask
