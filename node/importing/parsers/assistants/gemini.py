"""Gemini: `MyActivity.json` of Google Takeout, questions with their answers, the newest first."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from node.importing.parsers.conversation import list_if_any, turns
from node.importing.parsers.html_text import outline_of, parse
from node.importing.parsers.piece import ExportParser, ReadResult, SourceFile

_ASKED: Final = "Prompted "
_OTHERS: Final = "left out: activities that are not Gemini prompts"
_PAGE: Final = "gemini.google.com/app/"


def _is_of_gemini(activity: dict[str, Any]) -> bool:
    return str(activity.get("header")).startswith(("Gemini", "Bard")) and "title" in activity


def _conversations(value: Any) -> list[Any]:
    return list_if_any(value, _is_of_gemini)[::-1]


def _read(activity: Any, file: SourceFile) -> Iterator[ReadResult]:
    """The prompt and answer of an activity; nothing for other kinds of activity."""
    if not _is_of_gemini(activity):
        file.note(_OTHERS)
        return
    title = str(activity["title"])
    time = activity.get("time")
    answer = "\n\n".join(
        part.text
        for each in activity.get("safeHtmlItem") or ()
        for part in outline_of(parse(each["html"]), file).parts
    )
    if not answer and not title.startswith(_ASKED):
        file.note(_OTHERS)
        return
    page = str(activity.get("titleUrl")).partition(_PAGE)[2]
    said = (("user", title.removeprefix(_ASKED)), ("assistant", answer))
    yield from turns(
        [{"id": f"{time} {who}", "who": who, "text": text, "time": time} for who, text in said],
        file,
        f"gemini:{page or 'activity'}",
    )


READER: Final = ExportParser(_conversations, _read)
