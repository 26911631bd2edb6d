"""Tells why a reader found no text in a message, from the message as the export has it.

    {"role": "assistant", "content": "", "reply": "It is late."}     UNREAD_TEXT
    {"role": "assistant", "content": "", "files": ["clock.png"]}     OTHER
    {"role": "assistant", "content": "", "model": "Owl 2"}           BLANK

Only a warning depends on this, never what is stored.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from node.importing.parsers.record import SPEAKER, TIME, TITLE, field_name
from node.importing.parsers.sides import Content

_KIND_FIELDS: Final = (
    "type",
    "subtype",
    "content_type",
    "message_type",
    "msgtype",
    "kind",
    "phase",
)
_OTHER_KIND: Final = re.compile(
    r"tool|function|reason|think|thought|search|image|audio|video|file|document|sticker"
    r"|system|service|notice|join|leave|topic|delet"
    r"|^m\.(?!text|room\.message|room\.encrypted)",  # the other events of Matrix
    re.IGNORECASE,
)
_DESCRIPTION: Final = re.compile(
    r"(?:\w+_)?(?:ids?|names?|type|kind|phase|status|state|reason|model|profile|from|at"
    r"|date|time|tags|meta|metadata|usage|unsigned|reactions|mentions|channel|recipient)"
)
"""A field that describes a message, and is no part of what it says."""
_INSTEAD_OF_TEXT: Final = re.compile(
    r"(?:^|_)(?:attached|attachments?|files?|images?|photos?|videos?|audio|gifs?|stickers?|media"
    r"|inline_data|share|location|contact|game|invoice|call_duration"
    r"|deleted|deletion|unsent|error|event|action)(?:_|$)"
)
"""A field that accounts for the lack of text, whatever captions the other fields have."""
_BESIDE_TEXT: Final = re.compile(r"tool|function|reasoning|thinking|thought")
"""A field that many answers have, so their text may still be in another one."""
_WORDS: Final = re.compile(r"\w[,.:;!?]?\s+\w|\w[.!?]\s*\Z|\A[A-Z][a-z]+\Z|[^\x00-\x7f]")
"""Tells `Yes`, `ok then` and `好` from `stop`, `owl-2.5` and ids."""


def content_of(original: object) -> Content:
    """What a message without text holds; None stands for one that was left out on purpose."""
    if original is None:
        return Content.OTHER
    found = set(_contents(original))
    if Content.UNREAD_TEXT in found:
        return Content.UNREAD_TEXT
    return Content.OTHER if found else Content.BLANK


def _contents(value: object) -> Iterator[Content]:
    if isinstance(value, dict):
        yield from _contents_of_fields({field_name(key): each for key, each in value.items()})
    elif isinstance(value, list):
        for each in value:
            yield from _contents(each)
    elif isinstance(value, str) and _WORDS.search(value):
        yield Content.UNREAD_TEXT


def _contents_of_fields(fields: Mapping[str, Any]) -> Iterator[Content]:
    kinds = [str(fields[name]) for name in _KIND_FIELDS if name in fields]
    parts = {name: value for name, value in fields.items() if value and not _describes(name)}
    if any(map(_OTHER_KIND.search, kinds)) or any(map(_INSTEAD_OF_TEXT.search, parts)):
        yield Content.OTHER
        return
    for name, value in parts.items():
        if name == "ciphertext":  # Matrix exported the message without decrypting it
            yield Content.UNREAD_TEXT
        elif _BESIDE_TEXT.search(name):
            yield Content.OTHER
        else:
            yield from _contents(value)


def _describes(name: str) -> bool:
    return name in (*SPEAKER, *TIME, *TITLE) or _DESCRIPTION.fullmatch(name) is not None
