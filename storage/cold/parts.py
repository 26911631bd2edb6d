"""The segments of the cold index as parts of a search.

The index decides by itself what a viewer may see and applies most filters, so that its results are
nearly always hits. They remain candidates: the caller checks each against its record or row.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from dataclasses import fields
from operator import attrgetter
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from storage.cold.entries import (
    GLOBAL,
    NO_PROJECT,
    PERSONAL,
    SUPERSEDED,
    required_labels,
    user_label,
)
from storage.cold.segment import Damaged, Keys, Segment, key_of_id
from storage.filter_columns import conditions_of
from storage.filters import Filters, readable_agents
from storage.kernels.tables import Part, Scope, matching_rows
from storage.kernels.vectors import nearest, short_list_size
from storage.model import ProjectId, Viewer

Mask = NDArray[np.bool_]

SPARSE_RATIO: Final = 4
"""If a viewer sees fewer than one in this many rows, they are listed instead of masked."""
MAX_VIEWS: Final = 64
EXACT_ROWS: Final = 2_048
"""Up to this many rows of a segment are compared by their int8 codes, without the sign bits."""
RIGHTS_WITHOUT_USERS: Final = attrgetter(
    *(each.name for each in fields(Viewer) if each.name != "users")
)


class _View(NamedTuple):
    """What a viewer sees of a segment, whichever user it acts for."""

    shared: Mask
    personal: Mask | None
    """The access classes of users' rows, unless there are none to search."""
    part: Part | None
    """The rows of the `shared` classes."""


class Selection:
    """The conditions of one query on the rows of any segment.

    With `only_cold`, residents are left out, and the segments must be those of `ColdMarks`.
    """

    def __init__(self, viewer: Viewer, filters: Filters, superseded: bool, only_cold: bool) -> None:
        self._viewer = viewer
        self._filters = filters
        self._superseded = superseded
        self._only_cold = only_cold
        users = viewer.users
        has_user = users.user_id is not None
        rights = RIGHTS_WITHOUT_USERS(viewer), has_user, users.general, users.all_users
        self._key = *rights, filters.agents, superseded, only_cold
        is_filtered = filters.has_other_filters
        self._labels = required_labels(filters) if is_filtered else []
        self._conditions = conditions_of(filters) if is_filtered else []

    def parts(self, segments: Sequence[Segment]) -> list[Part]:
        """The rows that can be found; those of the viewer's user are separate parts."""
        parts = []
        user_id = self._viewer.user_id
        for segment in segments:
            view: _View = segment.views.get(self._key) or self._build_view(segment)
            shared = view.part
            if shared is not None:
                chosen = self._rows_passing_filters(segment)
                if chosen is not None:
                    shared = self._shared_part(segment, view.shared, shared.visible, chosen)
                parts.append(shared)
            if view.personal is not None and user_id is not None:
                own = segment.by_term.holders(user_label(user_id))
                if own is not None and (part := self._personal_part(segment, view.personal, own)):
                    parts.append(part)
        return parts

    def _build_view(self, segment: Segment) -> _View:
        users = self._viewer.users
        allowed = self._allowed_classes(segment)
        views = segment.views
        is_personal = segment.owners[:, 2] & PERSONAL > 0
        shared = allowed & np.where(is_personal, users.all_users, users.general)
        if users.user_id is not None:
            shared &= segment.owners[:, 2] & GLOBAL > 0
        counts = segment.counts
        if self._only_cold:
            classes = segment.classes[segment.marks.is_cold]
            if classes.view(np.uint32).max(initial=0) >= len(shared):
                raise Damaged("a row has no access class")
            counts = np.bincount(classes, minlength=len(shared))
        personal = allowed & is_personal
        visible = int(counts[shared].sum())
        if len(views) >= MAX_VIEWS:
            views.clear()
        view = views[self._key] = _View(
            shared,
            personal if counts[personal].any() and not users.all_users else None,
            self._shared_part(segment, shared, visible) if visible else None,
        )
        return view

    def _shared_part(
        self, segment: Segment, seen: Mask, visible: int, chosen: Mask | None = None
    ) -> Part:
        mask = segment.marks.is_cold if self._only_cold else None
        rows = None
        count = visible if chosen is None else min(visible, int(np.count_nonzero(chosen)))
        if SPARSE_RATIO * count < segment.size:
            listed = np.flatnonzero(seen.take(segment.classes) if chosen is None else chosen)
            rows = (listed if mask is None else listed[mask[listed]]).astype(np.int32)
        return Part(
            segment.table,
            segment.size,
            seen,
            visible,
            [segment.by_term],
            rows=rows,
            mask=mask,
            chosen=chosen,
            ids=segment.ids,
            is_exact=count <= EXACT_ROWS,
        )

    def _personal_part(self, segment: Segment, seen: Mask, rows: NDArray[np.int32]) -> Part | None:
        if self._only_cold:
            rows = rows[segment.marks.is_cold.take(rows)]
            if not len(rows):
                return None
        rows = rows[seen.take(segment.classes.take(rows))]
        if not len(rows):
            return None
        return Part(
            segment.table,
            segment.size,
            seen,
            len(rows),
            [segment.by_row],
            rows=rows,
            chosen=self._rows_passing_filters(segment, rows),
            ids=segment.ids,
            is_personal=True,
        )

    def _allowed_classes(self, segment: Segment) -> Mask:
        """`storage.filters.visible` for each access class, apart from users."""
        agents, projects, flags = segment.owners.T
        viewer = self._viewer
        in_project = projects == _project_key(viewer.project)
        is_global = flags & GLOBAL > 0
        may_see_own = in_project | (not viewer.confined)
        is_own = agents == key_of_id(viewer.agent_id)
        allowed: Mask = np.where(is_own, may_see_own, is_global & in_project)
        allowed &= _is_in(projects, {NO_PROJECT, *map(key_of_id, viewer.projects)})
        if (authors := readable_agents(viewer, self._filters.agents)) is not None:
            allowed &= _is_in(agents, set(map(key_of_id, authors)))
        if not self._superseded:
            allowed &= flags & SUPERSEDED == 0
        allowed[0] = False  # the class of removed rows
        return allowed

    def _rows_passing_filters(
        self, segment: Segment, rows: NDArray[np.int32] | None = None
    ) -> Mask | None:
        """Which of these rows, or of all, pass the filters that the index knows, if any are set."""
        if not (self._labels or self._conditions):
            return None
        for ranges in self._labels:
            has_label = np.zeros(segment.size, np.bool_)
            for lowest, highest in ranges:
                has_label[segment.rows_with_terms(lowest, highest)] = True
            if rows is None:
                rows = np.flatnonzero(has_label).astype(np.int32)
            else:
                rows = rows[has_label[rows]]
            if not len(rows):
                return np.zeros(segment.size, np.bool_)
        chosen = np.zeros(segment.size, np.bool_)
        chosen[matching_rows(segment.table, segment.size, rows, self._conditions)] = True
        return chosen


def knows_all_filters(filters: Filters) -> bool:
    """Whether the index can tell by itself which rows pass."""
    return not (filters.metadata or filters.as_of or filters.has_choices)


def sample_accuracy(segments: Sequence[Segment], rng: random.Random) -> tuple[float, int] | None:
    """Measure recall@10 for one random query, and estimate how many rows its search compared.

    The query is a mix of two stored vectors. Returns None while searches compare all rows anyway.
    """
    large = [each for each in segments if each.table.has_signs and each.live > EXACT_ROWS]
    if not large:
        return None
    segment = rng.choice(large)
    first, second = rng.sample(range(segment.size), 2)
    probe = 2 * segment.vectors(slice(first, first + 1))[0]
    probe += segment.vectors(slice(second, second + 1))[0]
    if not probe.any():
        return None
    probe /= np.linalg.norm(probe)

    def cosines(exact_rows: float) -> list[float]:
        parts = []
        for each in segments:
            live_classes = np.arange(len(each.owners)) > 0
            is_exact = each.live <= exact_rows
            parts.append(Part(each.table, each.size, live_classes, each.live, is_exact=is_exact))
        before_any_expiry = -(1 << 62)
        return [cosine for _, _, cosine in nearest(Scope(parts, before_any_expiry), probe, 10)]

    found = cosines(EXACT_ROWS)
    exact = cosines(np.inf)
    total = sum(each.live for each in segments)
    compared = sum(
        short_list_size(each.live, total, 10) if each in large else each.live for each in segments
    )
    return sum(each >= exact[-1] for each in found) / len(exact), round(compared)


def _is_in(keys: Keys, wanted: set[int]) -> Mask:
    return np.fromiter(map(wanted.__contains__, keys.tolist()), np.bool_, len(keys))


def _project_key(project: ProjectId | None) -> int:
    return NO_PROJECT if project is None else key_of_id(project)
