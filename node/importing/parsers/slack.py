"""Slack: a folder for each channel with a file for each day; names are in `users.json`."""

from __future__ import annotations

import html
import re
from collections.abc import Iterator, Mapping
from functools import lru_cache
from pathlib import Path
from typing import Any, Final

from node.importing.parsers.content import speaker_of
from node.importing.parsers.conversation import Extracted, list_if_any, turns
from node.importing.parsers.piece import ExportParser, ReadResult, SourceFile
from node.text_files import MIB, parse_json

_NOTICES: Final = ("channel_", "group_", "bot_add", "bot_remove", "pinned_item", "tombstone")
"""Subtype prefixes of system messages."""
_DIRECT: Final = re.compile(r"D[A-Z0-9]{6,}|mpdm-.*")
"""The folders of direct messages, between two people or several."""
_MARKUP: Final = re.compile(r"<([@#!]?)([^<>|]+)(?:\|([^<>]*))?>")


def _conversations(value: Any) -> list[Any]:
    day = list_if_any(value, lambda each: "ts" in each and each.get("type") == "message")
    return [day] if day else []


def _read(conversation: Any, file: SourceFile) -> Iterator[ReadResult]:
    """The messages of a day in a channel, with names instead of ids."""
    channel = file.path.resolve().parent
    names = _names(channel.parent / "users.json")
    messages = []
    for each in (each for each in conversation if isinstance(each, dict)):
        user = str(each.get("user") or each.get("bot_id") or "")
        shown = (each.get(name) for name in ("user_profile", "username", "bot_profile"))
        known = names.get(user) or next(filter(None, shown), user)
        is_notice = str(each.get("subtype") or "").startswith(_NOTICES)
        text = "" if is_notice else _readable(_said(each), names)
        if each.get("text") and any(map(each.get, ("attachments", "files", "reactions"))):
            file.note("left out: link previews, files and reactions")
        fields = {"ts": each.get("ts"), "text": text, "who": known or None}
        is_from_program = each.get("subtype") or each.get("bot_id")
        messages.append(Extracted(fields, None if is_from_program else each))
    is_closed = channel.name in _private_channels(channel.parent / "groups.json")
    is_of_team = not is_closed and _DIRECT.fullmatch(channel.name) is None
    yield from turns(messages, file, f"slack:{channel.name}", channel.name, is_of_team=is_of_team)


@lru_cache(maxsize=4)
def _private_channels(file: Path) -> frozenset[str]:
    """The names in the export's list of private channels, which an export of public ones lacks."""
    if not file.exists():
        return frozenset()
    return frozenset(each["name"] for each in parse_json(SourceFile(file).read(64 * MIB)))


@lru_cache(maxsize=4)
def _names(file: Path) -> Mapping[str, str]:
    """User names by id; empty if the file is missing or invalid."""
    try:
        users = parse_json(SourceFile(file).read(64 * MIB))
        named = {user["id"]: speaker_of(user.get("profile")) or user.get("name") for user in users}
    except (OSError, ValueError, KeyError, TypeError, AttributeError):
        return {}
    return {user: name for user, name in named.items() if name}


def _said(message: Mapping[str, Any]) -> str:
    """The text of a message or, as for bot messages, that of its blocks and attachments."""
    if message.get("text"):
        return str(message["text"])
    parts = [*_texts(message.get("blocks") or ())]
    for each in message.get("attachments") or ():
        texts = [str(each[name]) for name in ("pretext", "title", "text") if each.get(name)]
        parts.append("\n".join(texts) or str(each.get("fallback") or ""))
    return "\n\n".join(parts)


def _texts(blocks: Any) -> Iterator[str]:
    """Yield the texts of nested Slack layout blocks."""
    if isinstance(blocks, list):
        for each in blocks:
            yield from _texts(each)
    elif isinstance(blocks, dict):
        if isinstance(blocks.get("text"), str):
            yield blocks["text"]
        else:
            yield from _texts([*blocks.values()])


def _readable(text: str, names: Mapping[str, str]) -> str:
    """A text without the markup of mentions and links."""

    def shown(match: re.Match[str]) -> str:
        kind, target, label = match.groups()
        if kind == "!" and label:  # a group mention or a date, as displayed
            return label
        if kind:
            return f"{'#' if kind == '#' else '@'}{label or names.get(target, target)}"
        target = target.removeprefix("mailto:")
        return f"{label} ({target})" if label and label not in target else target

    return html.unescape(_MARKUP.sub(shown, text))


READER: Final = ExportParser(_conversations, _read)
