"""Writes a person's copy of their data as one HTML page in plain language, piece by piece. No IO.

The page has no script and loads nothing, and every stored text in it is escaped.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime
from html import escape
from typing import Final, NamedTuple

from node.privacy import asks
from node.privacy.certificate_page import STYLE
from storage.rows.privacy.personal_texts import Entry, Section, Text

PAGE_NAME: Final = "your-data.html"
LINES_NAME: Final = "your-data.jsonl"
HEADINGS: Final[Mapping[Section, tuple[str, str]]] = {
    "conversations": ("Conversations", "Each conversation is shown in the order it took place."),
    "notes": ("Notes", "An assistant or a program has stored these."),
    "facts": (
        "Facts and summaries",
        "A program has derived these from the texts above, so they can be wrong.",
    ),
    "queries": ("Searches", "Assistants have searched their memory for these words."),
}
STATES: Final = {
    "restricted": "Restricted: it is kept, but not used.",
    "deleted": "Deleted: it is no longer used, but still stored for a time.",
    "expired": "Expired: it is no longer used, and is about to be deleted.",
    "archived": "Archived: it is kept, but not used.",
    "superseded": "No longer current: something newer has replaced it.",
}
PERIODS: Final = {
    "memories": "Conversations, notes and facts",
    "deleted memories": "Deleted texts",
    "memory history": "Earlier versions of edited texts",
    "recall log": "Searches",
    "backups": "Backups",
}
"""The categories of the node's retention periods that can have a person's texts."""
UNITS: Final = {"s": "second", "m": "minute", "h": "hour", "d": "day", "w": "week", "y": "year"}
TEXT_STYLE: Final = """
.entry { margin: .7em 0 } .about, .remark { color: #555; font-size: .9em; margin: 0 }
.about { break-after: avoid } .about b { color: #000 }
.text { white-space: pre-wrap; overflow-wrap: anywhere; margin: 0 }
h3 { font-size: 1em; margin-top: 1.6em; border-bottom: 1px solid #ccc; break-after: avoid }
.missing { border: 2px solid; padding: .5em .8em }
"""


class Place(NamedTuple):
    """A node that was read."""

    name: str
    descriptions: Sequence[asks.Description]


def beginning(
    user_id: str | None, now: datetime, counts: Mapping[Section, int], missing: Sequence[str]
) -> str:
    """The title and the contents. Without a `user_id`, the texts are the matches of a search."""
    whose = "that mention you" if user_id is None else f"under the user ID “{_own(user_id)}”"
    links = [
        f'<li><a href="#{section}">{heading}</a>: {_counted(counts[section], "text")}</li>'
        for section, (heading, _) in HEADINGS.items()
        if counts.get(section)
    ]
    return f"""<!doctype html>
<html lang="en"><head><meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<title>A copy of your data</title><style>{STYLE}{TEXT_STYLE}</style></head><body><main>
<h1>A copy of your data</h1>
<p>This page has the texts {whose} in the memory of our AI assistants, as of {_day(now)}.
All times are in UTC. The file {LINES_NAME} has the same texts with their technical details, in a
form that programs can read.</p>
{warning(missing)}
<ul>{"".join(links) or "<li>No texts were found.</li>"}
<li><a href="#about">Where the data is, who has received it, and how long it is kept</a></li></ul>
"""


def warning(missing: Sequence[str]) -> str:
    if not missing:
        return ""
    return (
        '<p class="missing"><strong>This copy may be incomplete.</strong> '
        f"We could not read everything on {_named('server', missing)}.</p>"
    )


class TextWriter:
    """Writes the texts in their order, with a heading wherever a section or conversation begins."""

    def __init__(self, user_id: str | None) -> None:
        self._user_id = user_id
        self._section: Section | None = None
        self._conversation: bytes | None = None

    def write(self, texts: Iterable[tuple[Entry, Text, str]]) -> str:
        """`texts` come with the names of their agents."""
        parts = []
        for entry, text, agent in texts:
            parts += [self._headings(entry), self._entry(entry, text, agent)]
        return "".join(parts)

    def _headings(self, entry: Entry) -> str:
        html = ""
        if entry.section != self._section:
            self._section = entry.section
            heading, about = HEADINGS[entry.section]
            html += f'<h2 id="{entry.section}">{heading}</h2><p>{about}</p>\n'
        if entry.section == "conversations" and entry.series != self._conversation:
            self._conversation = entry.series
            html += f"<h3>Conversation of {_day(entry.created_at)}</h3>\n"
        return html

    def _entry(self, entry: Entry, text: Text, agent: str) -> str:
        at = text.created_at.astimezone(UTC)
        about = f"<b>{self._author(entry, text, agent)}</b>, {_day(at)}, {at:%H:%M}"
        # A program sets the labels of turns and items, but a match may be in one of them.
        is_note = entry.section == "notes" and text.item_key is None
        said = _remarks(text, shows_labels=is_note or self._user_id is None)
        remarks = "".join(f'<p class="remark">{each}</p>' for each in said)
        shown = text.text if text.item_key is None else "\n".join(_fields(text.text))
        return (
            f'<div class="entry"><p class="about">{about}</p>'
            f'<p class="text" dir="auto">{escape(shown)}</p>{remarks}</div>\n'
        )

    def _author(self, entry: Entry, text: Text, agent: str) -> str:
        assistant = f"the assistant {_own(agent)}"
        if entry.section == "queries":
            return f"Search by {assistant}"
        if entry.section == "facts" and text.is_summary:
            return "Summary of a conversation"
        if entry.section == "facts":
            return self._subject(text)
        if text.item_key is not None:
            return f"Record “{_own(text.item_key)}” of {assistant}"
        if entry.section == "notes":
            return f"Note by {assistant}" + (f", from {_own(text.who)}" if text.who else "")
        if self._user_id is not None and text.who in ("user", self._user_id):
            return "You"
        speakers = {
            "user": "A user",
            "assistant": f"Assistant {_own(agent)}",
            "tool": f"Result of a tool of {assistant}",
            "document": "Attached text",
        }
        return speakers.get(text.who or "assistant") or _own(text.who or "")

    def _subject(self, fact: Text) -> str:
        if fact.entity is None:
            return "Fact"
        is_user = self._user_id is not None and fact.entity.lower() in (
            "user",
            self._user_id.lower(),
        )
        key = f" ({_own(fact.claim_key.replace('_', ' '))})" if fact.claim_key else ""
        return f"About {'you' if is_user else _own(fact.entity)}{key}"


def _remarks(text: Text, *, shows_labels: bool) -> Iterator[str]:
    if text.holds_from:
        yield f"Applies from {escape(text.holds_from)}."
    if text.holds_until:
        yield f"Applies until {escape(text.holds_until)}."
    if text.state in STATES:
        yield STATES[text.state]
    elif text.expires_at is not None:
        yield f"It will be deleted after {_day(text.expires_at)}."
    if shows_labels and text.tags:
        yield f"Labels: {', '.join(map(_own, text.tags))}"
    if shows_labels and text.metadata not in (None, "{}"):
        yield f"Details: {_own('; '.join(_fields(text.metadata or '')))}"
    for earlier in text.earlier:
        yield f'Earlier version: <span class="text" dir="auto">{escape(earlier)}</span>'


def _fields(json_object: str) -> list[str]:
    """Each field without the escapes of JSON; a member may have sent anything."""
    try:
        fields = dict(json.loads(json_object))
    except (ValueError, TypeError, RecursionError):
        return [json_object]
    shown = {
        key: value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
        for key, value in fields.items()
    }
    return [f"{key}: {value}" for key, value in shown.items()]


def ending(places: Sequence[Place], names: Mapping[bytes, str], missing: Sequence[str]) -> str:
    """What article 15 asks for beside the data. `names` has those of nodes, by id."""
    places = [
        place for place in places if any(one.holdings.found.groups for one in place.descriptions)
    ]
    return f"""<h2 id="about">About this data</h2>
<p>We store it so that our assistants can take earlier conversations and notes into account when
they answer. It comes from conversations with them, and from the programs that they work with.</p>
<h3>Where it is</h3>{_list(_locations(places, names))}
<h3>Who has received it</h3>{_list(_recipients(places))}
<h3>How long it is kept</h3>{"".join(_periods(places))}
<h3>Your rights</h3>
<p>You can ask us to correct or delete this data, or to restrict its use, and you can object to its
use. You can also complain to a data protection authority.</p>
{warning(missing)}</main></body></html>
"""


def _locations(places: Sequence[Place], names: Mapping[bytes, str]) -> Iterator[str]:
    elsewhere = set()
    for place in places:
        found = [each.holdings.found for each in place.descriptions]
        groups = [group for each in found for group in each.groups]
        count = _counted(sum(group.n for group in groups), "text")
        first = _day(min(group.oldest for group in groups))
        last = _day(max(group.newest for group in groups))
        period = f"from {first}" if first == last else f"from {first} to {last}"
        held = " A legal hold keeps some or all of them from being deleted."
        is_held = any(each.holds for each in found)
        yield f"Our server {_own(place.name)} has {count}, {period}.{held if is_held else ''}"
        elsewhere |= {
            names.get(one.peer_id, one.peer_id.hex()[:8]) for each in found for one in each.copies
        }
    if len(places) > 1:
        yield "A text can be on several servers, and is shown only once above."
    if others := sorted(elsewhere - {place.name for place in places}):
        yield f"Copies of some texts may also be on {_named('server', others)}."


def _recipients(places: Sequence[Place]) -> Iterator[str]:
    for place in places:
        readers = Counter[str]()
        for each in place.descriptions:
            readers.update(dict(each.holdings.readers))
        where = f"on the server {_own(place.name)}"
        for agent, count in sorted(readers.items()):
            yield f"The assistant {_own(agent)} {where} can read {_counted(count, 'text')}."
        if hosts := sorted({host for each in place.descriptions for host in each.servers}):
            yield (
                f"Texts {where} may have been sent to {_named('AI service', hosts)}, to make them "
                "searchable or to derive facts."
            )
    if places:
        yield "An assistant may pass the texts that it can read to the AI model that it uses."


def _periods(places: Sequence[Place]) -> Iterator[str]:
    """One table for all nodes that keep data equally long."""
    by_rows: dict[tuple[tuple[str, str], ...], list[str]] = {}
    for place in places:
        periods = (one for each in place.descriptions for one in each.holdings.retention)
        rows = tuple(dict.fromkeys(filter(None, map(_period, periods))))
        by_rows.setdefault(rows, []).append(place.name)
    for rows, servers in by_rows.items():
        if len(by_rows) > 1:
            yield f"<p>On {_named('server', servers)}:</p>"
        cells = "".join(
            f'<tr><th scope="row">{what}</th><td>{kept}</td></tr>' for what, kept in rows
        )
        yield f"<table>{cells}</table>"


def _period(period: Mapping[str, str]) -> tuple[str, str] | None:
    category = period.get("category", "")
    kept = period.get("kept", "")
    is_rule = period.get("purpose") == "answering agents" and category != "memories"
    if is_rule:
        return escape(category[:1].upper() + category[1:]), _in_words(kept)
    if category == "memories":
        has_rules = "rule" in period.get("note", "")
        return PERIODS[
            category
        ], f"until they are deleted{', unless a period above applies' * has_rules}"
    if category == "backups" and kept == "not stated":
        return PERIODS[category], "no period has been set; please ask us"
    return (PERIODS[category], _in_words(kept)) if category in PERIODS else None


def _in_words(duration: str) -> str:
    """`1d12h` as `1 day 12 hours`."""
    if not re.fullmatch(r"(\d+[smhdwy])+", duration):
        return escape(duration)
    parts = [(int(count), UNITS[unit]) for count, unit in re.findall(r"(\d+)(\w)", duration)]
    return " ".join(_counted(*each) for each in parts if each[0]) or "not kept"


def _list(items: Iterable[str]) -> str:
    lines = "".join(f"<li>{each}</li>" for each in items)
    return f"<ul>{lines}</ul>" if lines else "<p>No stored texts were found.</p>"


def _named(noun: str, names: Sequence[str]) -> str:
    *others, last = map(_own, names)
    return f"the {noun}s {', '.join(others)} and {last}" if others else f"the {noun} {last}"


def _own(text: str) -> str:
    """A name that somebody has chosen, which must not change the direction of the line."""
    return f"<bdi>{escape(text)}</bdi>"


def _counted(count: int, noun: str) -> str:
    return f"{count:,} {noun}{'' if count == 1 else 's'}"


def _day(moment: datetime) -> str:
    at = moment.astimezone(UTC)
    return f"{at.day} {at:%B} {at.year}"
