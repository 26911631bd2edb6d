"""The files, threads, types, tags and authors that an agent can filter by."""

from __future__ import annotations

from collections.abc import Sequence
from difflib import get_close_matches
from typing import Final

from node.browsing.plain_names import shortest_names
from node.index.context import IndexContext
from storage.filters import Filters
from storage.model import AgentProfile
from storage.rows.memory import browsing
from storage.rows.memory.browsing import Facet, Label

MAX_COMPARED: Final = 1_000
"""The most frequent values of a facet, among which similar ones are looked for."""
MAX_SUGGESTED: Final = 12


async def read_labels(
    context: IndexContext, agent: AgentProfile, filters: Filters, limit: int
) -> tuple[int, list[Label]]:
    """As `browsing.labels`, with the names that the filters `sequence` and `agent` take."""
    viewer = context.agents.viewer(agent)
    total, labels = await context.db.read(browsing.labels, viewer, context.now(), filters, limit)
    files = [each.name for each in labels if each.facet == "files"]
    plain = dict(zip(files, shortest_names(files), strict=True))

    def named(label: Label) -> Label:
        if label.facet == "agents":
            return label._replace(name=context.agents.author(bytes.fromhex(label.name)))
        return label._replace(name=plain[label.name]) if label.facet == "files" else label

    return total, [*map(named, labels)]


async def unknown_labels(context: IndexContext, agent: AgentProfile, filters: Filters) -> list[str]:
    """For each filter with a value that no memory has, a line with values that exist."""
    sequences = frozenset(filter(None, [filters.sequence]))
    tags = filters.tags | filters.any_tags
    asked: dict[str, tuple[frozenset[str], tuple[Facet, ...]]] = {
        "file or thread": (sequences, ("files", "threads")),
        "type": (filters.types, ("types",)),
        "tag": (tags, ("tags",)),
        "speaker": (filters.who, ("speakers",)),
    }
    wanted = [name for names, _ in asked.values() for name in names]
    if not wanted:
        return []
    everything = Filters(
        as_of=filters.as_of, repository=filters.repository, unassigned=filters.unassigned
    )
    viewer = context.agents.viewer(agent)
    _, labels = await context.db.read(
        browsing.labels, viewer, context.now(), everything, MAX_COMPARED, wanted
    )
    lines = []
    for what, (names, facets) in asked.items():
        existing = [each for each in labels if each.facet in facets]
        if unknown := sorted(names - {each.name for each in existing}):
            when = "" if filters.as_of is None else " at that time"
            lines.append(f"no such {what}{when}; {_suggestion(unknown, existing)}")
    return lines


def _suggestion(unknown: Sequence[str], existing: Sequence[Label]) -> str:
    """The existing values, those that resemble an unknown one first."""
    if not existing:
        return "there are none"
    files = shortest_names([each.name for each in existing if each.facet == "files"])
    names = [*files, *(each.name for each in existing if each.facet != "files")]
    by_key = {name: _compared_part(name) for name in names}
    keys = [*dict.fromkeys(by_key.values())]
    close = [key for each in unknown for key in get_close_matches(_compared_part(each), keys)]
    similar = [name for key in close for name in names if by_key[name] == key]
    shown = [*dict.fromkeys([*similar, *names])][:MAX_SUGGESTED]
    total = sum({each.facet: each.names for each in existing}.values())
    rest = f" and {total - len(shown)} more" if total > len(shown) else ""
    return f"there are: {', '.join(shown)}{rest}"


def _compared_part(name: str) -> str:
    return name.rpartition("/")[2].casefold()
