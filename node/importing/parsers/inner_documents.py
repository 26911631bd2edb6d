"""Divides a text within an export into sections, as if it were a file of its own."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Any

from node.importing.parsers.markdown import parts_of
from node.importing.parsers.piece import Fault, ReadResult, SourceFile
from node.importing.parsers.record import Shape, read_record
from node.importing.parsers.splitter import MAX_TITLE, Block, Heading, split


def read_document(
    document: str | Iterable[Heading | Block],
    file: SourceFile,
    *,
    conversation: str | None,
    about: Mapping[str, Any],
    title: str = "",
    key: str = "",
) -> Iterator[ReadResult]:
    """The sections of a Markdown text, or of parts that are parsed already.

    `about` has their speaker, time and user. `key` identifies the document within the conversation.
    """
    properties = read_record(about, "", file, Shape.PROPERTIES)
    if isinstance(properties, Fault):
        yield properties
        return
    parts = parts_of(file.without_embedded(document)) if isinstance(document, str) else document
    if len(title) > MAX_TITLE:  # too long to repeat above each section
        parts = [Block(0, title.split("\n")), *parts]
        title = ""
    for piece in split(parts, (title,) if title else ()):
        yield replace(
            piece,
            at="",
            fields=properties.fields,
            conversation=conversation,
            key=" > ".join((key, *piece.titles)) if key else None,
        )
