"""Telegram: `messages.html` and its further pages, the default export of Telegram Desktop."""

from __future__ import annotations

import re
from collections.abc import Iterator
from datetime import datetime, timedelta, timezone
from typing import Final

from selectolax.lexbor import LexborHTMLParser, LexborNode

from node.importing.parsers.conversation import Extracted, turns
from node.importing.parsers.piece import ReadResult, SourceFile

_MESSAGES: Final = ".chat_page .message"
_TIME: Final = re.compile(
    r"(?P<clock>\d\d\.\d\d\.\d{4} \d\d:\d\d:\d\d)"
    r"(?P<zone> UTC(?:(?P<sign>[+-])(?P<hours>\d\d?):?(?P<minutes>\d\d)?)?)?"
)
"""The day comes first in every language. Older exports have no zone."""
_VIA_BOT: Final = re.compile(r" via @\w+$")
_BLOCKS: Final = frozenset(
    {"div", "p", "li", "tr", "pre", "blockquote", "h1", "h2", "h3", "h4", "h5", "h6"}
)
_LAYOUT: Final = re.compile(r"\s*\n\s*")
"""The indentation of the file. A line break within a message is a `br`."""


def fits(page: LexborHTMLParser) -> bool:
    """Whether a page is part of a chat."""
    return page.css_first(_MESSAGES) is not None


def read(page: LexborHTMLParser, file: SourceFile) -> Iterator[ReadResult]:
    """The messages of a page, without notices such as joins."""
    title = _text(page.css_first(".page_header .text"))
    yield from turns(_messages(page), file, f"telegram:{title}" if title else None, title)


def _messages(page: LexborHTMLParser) -> Iterator[Extracted]:
    """A message lacks the names that it shares with the one before it."""
    sender = ""
    origin = ""
    for message in page.css(_MESSAGES):
        body = _child(message, "body")
        if body is None or "service" in _classes(message):
            continue
        sender = _name(body) or sender
        forwarded = _child(body, "forwarded", "body")
        text = _content(forwarded or body)
        if forwarded is not None:
            origin = _name(forwarded) or origin
            text = text and f"Forwarded from {origin}: {text}"
        time = _time(_child(body, "date"))
        # Two chats can have the same name and numbers, and the page has no id of its chat.
        moment = time.timestamp() if isinstance(time, datetime) and time.tzinfo else time
        yield Extracted({"id": f"{message.id} {moment}", "who": sender, "text": text, "time": time})


def _classes(node: LexborNode) -> list[str]:
    return (node.attributes.get("class") or "").split()


def _child(node: LexborNode, *classes: str) -> LexborNode | None:
    return next((each for each in node.iter() if {*classes} <= {*_classes(each)}), None)


def _name(body: LexborNode) -> str:
    name = _child(body, "from_name")
    return "" if name is None else _VIA_BOT.sub("", " ".join(name.text(deep=False).split()))


def _time(date: LexborNode | None) -> datetime | str:
    """The time of a message; as written if it has an unknown form."""
    written = "" if date is None else date.attributes.get("title") or ""
    found = _TIME.fullmatch(written)
    if found is None:
        return written
    offset = timedelta(hours=int(found["hours"] or 0), minutes=int(found["minutes"] or 0))
    try:
        zone = timezone(-offset if found["sign"] == "-" else offset) if found["zone"] else None
        return datetime.strptime(found["clock"], "%d.%m.%Y %H:%M:%S").replace(tzinfo=zone)
    except ValueError:  # the report names a time that cannot be read
        return written


def _content(body: LexborNode) -> str:
    """The text of a message; for a poll or a checklist, its question and its answers."""
    for votes in body.css(".media_poll .details"):
        votes.remove()
    poll = body.css(".media_poll .question, .media_poll .answer")
    return "\n".join(filter(None, map(_text, [*poll, _child(body, "text")])))


def _text(node: LexborNode | None) -> str:
    return "" if node is None else "".join(_runs(node)).strip()


def _runs(node: LexborNode) -> Iterator[str]:
    for child in node.iter(include_text=True):
        if child.tag == "-text":
            yield _LAYOUT.sub("", child.text())
        elif child.tag == "br":
            yield "\n"
        elif child.tag == "s":
            yield f"~~{_text(child)}~~"
        elif child.tag == "a":
            yield _link(child)
        else:
            yield from _runs(child)
            yield "\n" if child.tag in _BLOCKS else " " if child.tag in ("td", "th") else ""


def _link(link: LexborNode) -> str:
    """A link's text, with its address unless the text shows it, as that of a mention does."""
    text = "".join(_runs(link))
    address = link.attributes.get("href") or ""
    is_hidden = address.startswith("http") and not address.endswith(f"/{text.lstrip('@')}")
    return f"{text} ({address})" if is_hidden and address != text else text
