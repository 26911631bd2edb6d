"""Gemini: `MyActivity.json` of Google Takeout, a log of activities with the newest first.

The start of an activity's `title` tells its kind. A prompt is the rest of the title, and its answer
is in `safeHtmlItem`. The document or code of a Canvas is in `subtitles`, as Markdown.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from node.importing.parsers.content import without_citations
from node.importing.parsers.conversation import Extracted, content_in, list_if_any, turns
from node.importing.parsers.html_text import outline_of
from node.importing.parsers.html_tree import parse
from node.importing.parsers.inner_documents import read_document
from node.importing.parsers.piece import ExportParser, ReadResult, SourceFile
from node.importing.parsers.splitter import MAX_TITLE

_ASKED: Final = re.compile(r"\APrompted(?:\s|\Z)")
_ASKED_OTHERWISE: Final = ("Branched ", "Live Prompt ", "Submitted query ")
_CANVAS: Final = "Created Gemini Canvas titled"
_NOTICES: Final = {
    "Used ": "records that Gemini or one of its features was used",
    "Selected ": "records of which draft of an answer was chosen",
    "Gave feedback": "feedback on Gemini's answers",
    "Cleared previous feedback": "feedback on Gemini's answers",
    "Answered survey": "answers to Gemini's surveys",
}
"""What the report calls an activity, by the start of its title."""
_KNOWN_FIELDS: Final = frozenset(
    {"header", "subtitles", "products", "activityControls", "details", "locationInfos"}
)
"""Fields of a prompt's activity that hold neither the prompt nor the answer."""
_PAGE: Final = "gemini.google.com/app/"


def _is_of_gemini(activity: dict[str, Any]) -> bool:
    return str(activity.get("header")).startswith(("Gemini", "Bard")) and "title" in activity


def _conversations(value: Any) -> list[Any]:
    return list_if_any(value, _is_of_gemini)[::-1]


def _read(activity: Any, file: SourceFile) -> Iterator[ReadResult]:
    """The prompt and answer of an activity, or its Canvas; a note for any other kind."""
    if not _is_of_gemini(activity):
        file.note("left out: activities in Google products other than Gemini")
        return
    title = " ".join(str(activity["title"]).split())  # Google also writes no-break spaces
    answer = _answer(activity, file)
    is_exchange = bool(answer or _ASKED.match(title) or title.startswith(_ASKED_OTHERWISE))
    if is_exchange:
        yield from _exchange(activity, answer, file)
    if title.startswith(_CANVAS):
        yield from _canvas(activity, title.removeprefix(_CANVAS).lstrip(), file)
    elif is_exchange:
        return
    elif "Canvas" in title and activity.get("subtitles"):  # an export in another language
        file.note("guessed: a Gemini activity with `Canvas` in its title is a document")
        yield from _canvas(activity, title, file)
    else:
        file.note(f"left out: {_kind(title)}")


def _kind(title: str) -> str:
    for start, kind in _NOTICES.items():
        if title.startswith(start):
            return kind
    first_word = title.partition(" ")[0][:20]
    return f"Gemini activities of an unknown kind, whose titles start with {first_word!r}"


def _answer(activity: Mapping[str, Any], file: SourceFile) -> str:
    pages = (parse(each["html"]) for each in activity.get("safeHtmlItem") or ())
    return "\n\n".join(part.text for page in pages for part in outline_of(page, file).parts)


def _exchange(activity: Mapping[str, Any], answer: str, file: SourceFile) -> Iterator[ReadResult]:
    time = activity.get("time")
    prompt = _ASKED.sub("", str(activity["title"]))
    rest = {name: value for name, value in activity.items() if name not in _KNOWN_FIELDS}
    has_picture = any("<img" in each["html"] for each in rest.pop("safeHtmlItem", None) or ())
    has_upload = bool(activity.get("subtitles"))  # such as `Audio included.`
    messages = [
        Extracted({"id": f"{time} {who}", "who": who, "text": text, "time": time}, original)
        for who, text, original in (
            ("user", prompt, None if has_upload else rest),
            ("assistant", answer, None if has_picture else rest),
        )
    ]
    for message in messages:  # only the whole log can show that it has no answers at all
        file.sides.add(message.fields["who"], content_in(message))
    page = str(activity.get("titleUrl")).partition(_PAGE)[2]
    yield from turns(messages, file, f"gemini:{page or 'activity'}")


def _canvas(activity: Mapping[str, Any], title: str, file: SourceFile) -> Iterator[ReadResult]:
    """The sections of each draft. They are a sequence of their own, since no chat is named."""
    texts = (each["name"].strip() for each in activity.get("subtitles") or ())
    drafts = [text for text in dict.fromkeys(texts) if text]
    if not drafts:
        file.note("left out: Gemini Canvas entries for which the export has only a title")
        return
    time = activity.get("time")
    if len(title) > MAX_TITLE:  # too long to repeat above each section
        drafts.insert(0, title)
        title = ""
    for draft in drafts:
        yield from read_document(
            without_citations(draft),
            file,
            conversation=f"gemini:canvas:{time}",
            about={"who": "assistant", "time": time},
            title=title,
        )


READER: Final = ExportParser(_conversations, _read, is_personal=True)
