"""Plain-text reports of the data held about an agent or a person, at most 80 columns wide."""

from __future__ import annotations

import textwrap
from collections.abc import Iterator
from typing import Any, Final

from erasure.offline.glossary import EXACT_IDS, count_lines

WIDTH: Final = 80
"""Maximum line width in columns."""
MAX_NAMES: Final = 20
"""Maximum number of entries shown per list."""
NO_USER_DATA: Final = f"Nothing was found for this id.\n{EXACT_IDS}"
STATES: Final = {
    "active": "It belongs to this node{project}.",
    "elsewhere": "It belongs to another node; the memories here are copies.",
    "retired": "It has retired; the memories that it had shared remain.",
    "removed": "It was removed from this node; any remaining memories are archived.",
    "erased": "It was erased: its memories are deleted and new ones are rejected.",
}
WORDS: Final = {
    "global": "for all agents that may read it",
    "private": "for itself only",
    "archived": "for no agent",
    "deleted": "deleted, but still recoverable or under a hold",
    "restricted": "restricted: stored, but not readable by any agent",
    "expired": "expired; the next retention run deletes them",
    "superseded": "replaced by newer ones",
}
"""Labels for memories, by visibility or state."""
ENTRIES: Final = {
    "agent": "the mean of its vectors, which represents its interests",
    "l1": "summaries of similar memories",
    "l2": "summaries of summaries",
    "beacon": "summaries that were stable for a day",
}
"""Labels for rows other than memories, by kind."""


def report_lines(report: dict[str, Any]) -> Iterator[str]:
    """The lines of the report about an agent."""
    project = f" in the project {report['project']}" if report["project"] else " without a project"
    yield f"Agent {report['agent']}, id {report['id'] or 'deleted'}"
    yield f"Held by node {report['node_id']}"
    yield f"on {_day(report['at'])}. Counts and names only, no memory text."
    yield ""
    yield STATES[report["state"]].format(project=project)
    yield from _held(report)
    yield from _erasures_and_rows(report)
    yield from _retention(report)


def user_lines(report: dict[str, Any]) -> Iterator[str]:
    """The lines of the report about a user."""
    yield f"User {report['user_id']}"
    yield f"Held by node {report['node_id']}"
    yield f"on {_day(report['at'])}. Counts and names only, no memory text."
    yield ""
    for name in report["other_nodes"]:
        yield f"The node {name} has data for this user, which this report does not count."
    for name in report["unread"]:
        yield f"The node {name} could not be checked, and may have data for this user."
    if not (report["records"] or report["other_nodes"] or report["unread"]):
        yield NO_USER_DATA
    if report["restricted"]:
        yield "The user is restricted: new memories are refused."
    yield from _held(report, by_agent=True)
    yield from _erasures_and_rows(report)
    if report["erasures"]:
        yield f"\nProof for `mnemesh verify --user`:\n  {report['proof']}"
    yield from _retention(report)


def _erasures_and_rows(report: dict[str, Any]) -> Iterator[str]:
    erasures = [
        f"{each['erasure_id']}, {each.get('outcome', each['state'])}, due by {_day(each['due_by'])}"
        for each in report["erasures"]
    ]
    yield from _list("Erasures", erasures)
    if report["records"]:
        yield "\nRows containing its id, by table:"
        yield from count_lines(report["records"])


def subject_lines(report: dict[str, Any]) -> Iterator[str]:
    """The lines of the report about a person."""
    yield f"Data on node {report['node_id']} that may be about the person"
    yield f"on {_day(report['at'])}. Counts and names only, no memory text."
    yield ""
    yield from _held(report, by_agent=True)
    found = [f"{reason}: {count}" for reason, count in sorted(report["matched"].items())]
    yield from _list("Found by", found)
    yield from _retention(report)


def _retention(report: dict[str, Any]) -> Iterator[str]:
    yield "\nRetention periods and their keys in agent.yaml:"
    rows = report["retention"]
    category_width = max((len(each["category"]) for each in rows), default=0)
    kept_width = max((len(each["kept"]) for each in rows if each["rule"]), default=0)
    for each in rows:
        period = f"  {each['category']:<{category_width}}  {each['kept']:<{kept_width}}"
        yield from _wrapped(f"{period}  {each['rule']}", category_width + 4)


def _held(report: dict[str, Any], *, by_agent: bool = False) -> Iterator[str]:
    """The report sections on memories, readers, copies and legal holds."""
    yield from _memories(report, by_agent)
    readers = [f"{each['agent']} ({each['memories']})" for each in report["readers"]]
    yield from _list("Who may read them on this node", readers)
    copies = [_copies(each) for each in report["copies"]]
    yield from _list("Known copies on other nodes", copies)
    holds = [  # `ground` is the legal basis
        f"{each['hold']} on the {each['covers']}, by {each['placed_by']} since "
        f"{_day(each['placed_at'])}: {each['ground']}"
        for each in report["holds"]
    ]
    yield from _list("Legal holds", holds)


def _memories(report: dict[str, Any], by_agent: bool) -> Iterator[str]:
    groups = [each for each in report["memories"] if each["kind"] == "cell"]  # ordinary memories
    if groups:
        count = sum(each["count"] for each in groups)
        newest = max(each["newest"] for each in groups)
        yield f"Memories: {count}, from {_day(report['since'])} to {_day(newest)}"
    else:
        yield "Memories: none"
    for each in groups:
        state = each["visibility"] if each["state"] == "live" else each["state"]
        words = WORDS.get(state, state)
        place = f"in {each['project']}" if each["project"] else "without a project"
        end = f"; {each['expiring']} with an expiry date" if each["expiring"] else ""
        whose = f"of {each['agent']} " if by_agent else ""
        yield from _wrapped(f"{each['count']:>8}  {whose}{place}, {words}{end}", 10)
    for each in report["memories"]:
        if each["kind"] != "cell":
            yield from _wrapped(
                f"{each['count']:>8}  {ENTRIES.get(each['kind'], each['kind'])}", 10
            )


def _copies(copy: dict[str, Any]) -> str:
    place = f"{copy['address'] or 'node'} {copy['node_id']}"
    if not copy["stored"]:
        return f"possibly {copy['possible']} at {place}"
    possible = f", and possibly {copy['possible']} more" if copy["possible"] else ""
    return f"{copy['stored']} at {place}{possible}"


def _list(title: str, entries: list[str]) -> Iterator[str]:
    if not entries:
        yield f"{title}: none"
        return
    yield f"{title}:"
    for entry in entries[:MAX_NAMES]:
        yield from _wrapped(f"  {entry}", 4)
    if len(entries) > MAX_NAMES:
        yield f"  and {len(entries) - MAX_NAMES} more, see --json"


def _wrapped(line: str, indent: int) -> list[str]:
    return textwrap.wrap(
        line, WIDTH, subsequent_indent=" " * indent, break_long_words=False, break_on_hyphens=False
    )


def _day(time: str) -> str:
    return time[:10]
