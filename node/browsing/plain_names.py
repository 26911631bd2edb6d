"""Finds the sequence of an imported file by its plain name, such as `ssl.md`."""

from __future__ import annotations

from dataclasses import replace
from pathlib import PurePosixPath
from typing import Final

from node.index.context import IndexContext
from storage.errors import InvalidInput
from storage.file_names import is_called, without_hash
from storage.filters import Filters
from storage.model import AgentProfile
from storage.postgres.database_errors import DatabaseUnavailable
from storage.rows.memory import browsing

MAX_CANDIDATES: Final = 20


async def with_stored_name(context: IndexContext, agent: AgentProfile, filters: Filters) -> Filters:
    """The filters with the stored form of their `sequence`; an unknown one stays as it is.

    A sequence of exactly that name comes first, then the files that exist at `as_of` or now, then
    the former ones. Raises InvalidInput with the candidates if there are several.
    """
    name = filters.sequence
    if name is None or without_hash(name) != name:
        return filters
    viewer = context.agents.viewer(agent)
    now = context.now()
    here = Filters(
        agents=filters.agents, repository=filters.repository, unassigned=filters.unassigned
    )
    namesakes = await context.db.read_committed(
        browsing.files_named, viewer, now, name.split("/")[-1], replace(here, as_of=filters.as_of)
    )
    files = [each for each in namesakes if is_called(each.sequence, name)]
    if not files:
        return filters
    if await context.db.read(browsing.has_any, viewer, now, replace(here, sequence=name)):
        return filters
    existing = [each for each in files if each.holds]
    candidates = [each.sequence for each in existing or files]
    if len(candidates) > 1 and not existing and filters.as_of is not None:
        return filters  # each of them is empty at that time
    if len(candidates) > 1:
        listed = ", ".join(shortest_names(candidates)[:MAX_CANDIDATES])
        raise InvalidInput(f"sequence matches {len(candidates)} files; use one of these: {listed}")
    return replace(filters, sequence=candidates[0])


async def for_search(context: IndexContext, agent: AgentProfile, filters: Filters) -> Filters:
    """As `with_stored_name`, for a search, which finds a session's turns without the database."""
    try:
        return await with_stored_name(context, agent, filters)
    except DatabaseUnavailable:
        if PurePosixPath(filters.sequence or "").suffix:
            raise  # it looks like a file, and an empty answer would mislead
        return filters


def shortest_names(sequences: list[str]) -> list[str]:
    """The plain name of each file, or its sequence if that name would fit another of them too."""
    by_file_name: dict[str, list[str]] = {}
    for each in sequences:
        by_file_name.setdefault(without_hash(each).split("/")[-1], []).append(each)
    names = []
    for each in sequences:
        plain = without_hash(each)
        others = (other for other in by_file_name[plain.split("/")[-1]] if other != each)
        names.append(each if any(is_called(other, plain) for other in others) else plain)
    return names
