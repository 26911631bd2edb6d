"""Gemini: `MyActivity.json` of Google Takeout, questions with their answers, the newest first."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from bs4 import BeautifulSoup

from node.cli.readers.conversation import list_if_any, turns
from node.cli.readers.piece import ExportReader, ReadResult
from node.cli.readers.web_page import markdown_of

_ASKED: Final = "Prompted "
_PAGE: Final = "gemini.google.com/app/"


def _is_of_gemini(activity: dict[str, Any]) -> bool:
    return str(activity.get("header")).startswith(("Gemini", "Bard")) and "title" in activity


def _conversations(value: Any) -> list[Any]:
    return list_if_any(value, _is_of_gemini)[::-1]


def _read(activity: Any, file: Path) -> Iterator[ReadResult]:
    """The prompt and answer of an activity; nothing for other kinds of activity."""
    if not _is_of_gemini(activity):
        return
    title, time = str(activity["title"]), activity.get("time")
    answer = "\n\n".join(
        markdown_of(BeautifulSoup(each["html"], "html.parser")).strip()
        for each in activity.get("safeHtmlItem") or ()
    )
    if not answer and not title.startswith(_ASKED):
        return
    page = str(activity.get("titleUrl")).partition(_PAGE)[2]
    said = (("user", title.removeprefix(_ASKED)), ("assistant", answer))
    yield from turns(
        [{"id": f"{time} {who}", "who": who, "text": text, "time": time} for who, text in said],
        f"gemini:{page or 'activity'}",
    )


READER: Final = ExportReader(_conversations, _read)
