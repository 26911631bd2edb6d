"""Jupyter notebooks: text and code cells, without outputs."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from node.importing.parsers.exports import MAX_BYTES
from node.importing.parsers.markdown import parts_of
from node.importing.parsers.outline import fenced
from node.importing.parsers.piece import MAX_TEXT, Fault, ReadResult, SourceFile
from node.importing.parsers.splitter import has_title, split
from node.text_files import is_damaged, parse_json, too_large


def read(file: SourceFile) -> Iterator[ReadResult]:
    """The sections of a notebook, located by cell number."""
    notebook = parse_json(file.read(MAX_BYTES))
    try:
        language = notebook.get("metadata", {}).get("kernelspec", {}).get("language", "")
        cells = [_markdown(cell, str(language)[:30]) for cell in notebook["cells"]]
        outputs = sum(bool(cell.get("outputs")) for cell in notebook["cells"])
    except (AttributeError, KeyError, TypeError):
        yield Fault("", "is not a Jupyter notebook of version 4 or later")
        return
    if sum(map(len, cells)) > MAX_TEXT:
        raise too_large(MAX_TEXT)
    file.note("left out: cell outputs", count=outputs)
    starts = list[int]()
    lines = list[str]()
    for number, cell in enumerate(cells, 1):
        starts.append(len(lines) + 1)
        if is_damaged(cell):
            yield Fault(f"[{number}]", "contains a character that cannot be stored")
        else:
            lines += [*file.without_embedded(cell, f"[{number}]").split("\n"), ""]
    parts = [*parts_of("\n".join(lines))]
    is_untitled = not has_title(parts)
    for piece in split(parts):
        at = f"[{bisect_right(starts, int(piece.at[1:]))}]"
        yield replace(piece, at=at, is_untitled=is_untitled)


def _markdown(cell: dict[str, Any], language: str) -> str:
    """A cell as Markdown; a code cell becomes a fenced code block."""
    text = "".join(cell["source"])
    return (
        "\n".join(fenced(text, language)) if cell["cell_type"] == "code" and text.strip() else text
    )
