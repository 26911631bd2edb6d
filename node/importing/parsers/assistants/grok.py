"""Grok: `prod-grok-backend.json`, a tree of messages for each conversation."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, Final

from node.importing.parsers.content import first_of
from node.importing.parsers.conversation import Extracted, branch, list_if_any, turns
from node.importing.parsers.piece import ExportParser, ReadResult, SourceFile

_CARD: Final = re.compile(r"<grok:render\b.{0,2000}?</grok:render>", re.S)
"""Placeholder for an image or citation in an answer."""


def _conversations(value: Any) -> list[Any]:
    every = value.get("conversations") if isinstance(value, dict) else None
    return list_if_any(every, lambda each: isinstance(each.get("responses"), list))


def _read(conversation: Any, file: SourceFile) -> Iterator[ReadResult]:
    """The messages on the current branch, else on that of the last message."""
    about = conversation["conversation"]
    messages = {}
    for each in (each["response"] for each in conversation["responses"]):
        name = str(first_of(each, ("_id", "response_id")))
        said = each.get("message") or ""
        fields = {
            "id": name,
            "who": str(each.get("sender")).lower(),
            "text": _CARD.sub("", said),
            "time": _plain(each.get("create_time")),
            "parent": each.get("parent_response_id"),
        }
        messages[name] = Extracted(fields, None if _CARD.search(said) else each)
    parents = {name: each.fields["parent"] for name, each in messages.items()}
    names = list(messages)
    if any(parents.values()):
        last = about.get("leaf_response_id")
        names = branch(parents, last if last in messages else names[-1], file)
    yield from turns(
        [messages[name] for name in names],
        file,
        f"grok:{first_of(about, ('id', 'conversation_id'))}",
        about.get("title"),
    )


def _plain(time: Any) -> Any:
    """Unwrap a MongoDB time, `{"$date": {"$numberLong": "MILLISECONDS"}}`; others pass through."""
    while isinstance(time, dict) and len(time) == 1:
        (time,) = time.values()
    return time


READER: Final = ExportParser(_conversations, _read, is_personal=True)
