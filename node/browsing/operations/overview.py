"""The operation `overview`: what there is to read."""

from __future__ import annotations

from dataclasses import dataclass, field
from itertools import takewhile
from typing import Final, get_args

from msgspec import UNSET

from node.access.tokens import Permission
from node.api.operation import Call, operation
from node.api.results import CursorPage, Result
from node.api.route import Route
from node.browsing.budget import Budget, load_tokenizer
from node.browsing.labels import read_labels, unknown_labels
from node.browsing.operations.inputs import (
    INCOMPLETE,
    BrowsingInput,
    Offset,
    lacks_shared,
    stored_filters,
)
from node.search.operations.recall import HitFilters
from storage.rows.memory.browsing import Facet, Label

MIN_LABEL_TOKENS: Final = 4
"""What the shortest name takes with its count."""


@dataclass(slots=True, kw_only=True)
class OverviewInput(BrowsingInput):
    """The memories to count; `repository` leaves out what belongs to other code repositories."""

    filters: HitFilters = field(default_factory=HitFilters)
    cursor: Offset | None = None


class LabelCount(Result):
    """A value that a filter takes, and how many memories have it."""

    name: str
    memories: int


class Overview(CursorPage):
    """The labels of the memories that pass the filters, the most frequent first.

    `text` says the same. `omitted` labels did not fit. If no memory passes, `hints` names the
    filters whose values do not exist, with some that do.
    """

    text: str
    memories: int
    files: list[LabelCount]
    threads: list[LabelCount]
    types: list[LabelCount]
    tags: list[LabelCount]
    agents: list[LabelCount]
    speakers: list[LabelCount]
    omitted: int
    hints: list[str]


@operation(
    Permission.RECALL,
    Route("POST", "/api/memories/overview"),
    rate="recall",
    reach="within",
    reads_only=True,
    place="reader",
)
async def overview(call: Call, given: OverviewInput) -> Overview:
    """The files, threads, types, tags, agents and speakers of the memories, with their counts."""
    context = call.services.index
    agent = call.viewer(given.agent_id)
    filters = await stored_filters(call, agent, given.filters, given.repository)
    start = given.cursor or 0
    limit = start + given.max_tokens // MIN_LABEL_TOKENS
    total, labels = await read_labels(context, agent, filters, limit)
    await load_tokenizer()
    budget = Budget(given.max_tokens)
    count = "1 memory" if total == 1 else f"{total} memories"
    if lacks_shared(call, agent):
        count += f"; {INCOMPLETE}"
    budget.take(count)
    hints = [] if total else await unknown_labels(context, agent, filters)
    shown = _fitting(labels[start:], budget)
    by_facet = {facet: [x for x in shown if x.facet == facet] for facet in get_args(Facet)}

    lines = [count, *takewhile(budget.take, hints)]
    lines += [_line(each) for each in by_facet.values() if each]
    end = start + len(shown)
    omitted = max(sum({each.facet: each.names for each in labels}.values()) - end, 0)
    if omitted:
        lines.append(f"{omitted} rarer ones with cursor {end}")
    counts = {
        facet: [LabelCount(each.name, each.memories) for each in found]
        for facet, found in by_facet.items()
    }
    return Overview(
        "\n".join(lines),
        total,
        **counts,
        omitted=omitted,
        hints=hints,
        next_cursor=str(end) if omitted else UNSET,
    )


def _fitting(labels: list[Label], budget: Budget) -> list[Label]:
    """The leading labels that fit with the titles of their facets; at least one."""
    kept: list[Label] = []
    facets = set()
    for each in labels:
        if not budget.take(_counted(each) if each.facet in facets else _line([each])) and kept:
            break
        kept.append(each)
        facets.add(each.facet)
    return kept


def _line(labels: list[Label]) -> str:
    """Such as `tags: ops (12), urgent (3)`; files are in the order of their names."""
    facet = labels[0].facet
    ordered = sorted(labels) if facet == "files" else labels
    return f"{facet}: {', '.join(map(_counted, ordered))}"


def _counted(label: Label) -> str:
    return f"{label.name} ({label.memories})"
