"""The artifacts and files that Claude wrote in a chat. An export has only the tool calls."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import PurePosixPath
from typing import Any, Final

from node.importing.parsers.html_text import outline_of
from node.importing.parsers.html_tree import parse
from node.importing.parsers.inner_documents import read_document
from node.importing.parsers.outline import Outline
from node.importing.parsers.piece import ReadResult, SourceFile
from node.importing.parsers.splitter import Block, Heading

_TOOLS: Final = ("artifacts", "create_file", "str_replace")
_PROSE: Final = ("", ".md", ".markdown", ".txt", "text/markdown", "text/plain")
_PAGES: Final = (".html", ".htm", "text/html")


@dataclass(slots=True)
class _Document:
    title: str
    kind: str  # the suffix of a file, or the media type of an artifact
    text: str = ""
    time: object = None  # of its last change


def read_documents(
    messages: Iterable[Mapping[str, Any]], file: SourceFile, conversation: str | None
) -> Iterator[ReadResult]:
    """The sections of each document, as it stood after the last of these messages."""
    documents: dict[str, _Document] = {}
    for message in messages:
        for arguments in _writing_calls(message):
            _apply(arguments, message.get("created_at"), documents, file)
    for name, document in documents.items():
        yield from read_document(
            _content(document, file),
            file,
            conversation=conversation,
            about={"who": "assistant", "time": document.time},
            title=document.title,
            key=f"document {name}",
        )


def _writing_calls(message: Mapping[str, Any]) -> list[dict[str, Any]]:
    content = message.get("content")
    parts = (
        [each for each in content if isinstance(each, dict)] if isinstance(content, list) else []
    )
    calls = (each for each in parts if each.get("type") == "tool_use")
    arguments = (each.get("input") for each in calls if each.get("name") in _TOOLS)
    return [each for each in arguments if isinstance(each, dict)]


def _apply(
    arguments: Mapping[str, Any], time: object, documents: dict[str, _Document], file: SourceFile
) -> None:
    """Create, rewrite or edit the document that a call names."""
    name = str(arguments.get("path") or arguments.get("id") or arguments.get("title"))
    document = documents.get(name)
    whole = arguments.get("file_text") or arguments.get("content")
    old = arguments.get("old_str")
    if isinstance(whole, str) and not old:
        path = PurePosixPath(arguments.get("path") or "")
        document = documents.setdefault(name, _Document(path.name, path.suffix.lower()))
        document.title = str(arguments.get("title") or document.title)
        document.kind = str(arguments.get("type") or document.kind)
        document.text = whole
    elif document and old and document.text.count(old) == 1:  # the tools refuse any other edit
        document.text = document.text.replace(old, arguments.get("new_str") or "")
    else:
        file.note("left out: edits by Claude that fit no document of the export")
        return
    document.time = time


def _content(document: _Document, file: SourceFile) -> str | list[Heading | Block]:
    if document.kind in _PROSE:
        return document.text
    if document.kind in _PAGES:
        return outline_of(parse(document.text), file).parts
    outline = Outline()
    outline.code(file.without_embedded(document.text))
    return outline.parts
