"""Jupyter notebooks: text and code cells, without outputs."""

from __future__ import annotations

import json
import re
from bisect import bisect_right
from collections.abc import Iterator
from dataclasses import replace
from typing import Any, Final

from node.cli.readers.markdown import parts_of
from node.cli.readers.piece import Fault, ReadResult, SourceFile, is_damaged
from node.cli.readers.splitter import split

_TICKS: Final = re.compile("`+")


def read(file: SourceFile) -> Iterator[ReadResult]:
    """The sections of a notebook, located by cell number."""
    text = file.read()
    try:
        notebook = json.loads(text)
        language = notebook.get("metadata", {}).get("kernelspec", {}).get("language", "")
        cells = [_markdown(cell, language) for cell in notebook["cells"]]
    except (ValueError, RecursionError, AttributeError, KeyError, TypeError):
        yield Fault("", "is not a notebook of Jupyter 4 or newer")
        return
    starts, lines = list[int](), list[str]()
    for number, cell in enumerate(cells, 1):
        starts.append(len(lines) + 1)
        if is_damaged(cell):
            yield Fault(f"[{number}]", "a text contains a character that cannot be stored")
        else:
            lines += [*cell.split("\n"), ""]
    for piece in split(parts_of("\n".join(lines))):
        # `at` is the location: `:LINE` becomes `[CELL]`.
        yield replace(piece, at=f"[{bisect_right(starts, int(piece.at[1:]))}]")


def _markdown(cell: dict[str, Any], language: str) -> str:
    """A cell as Markdown; a code cell becomes a fenced code block."""
    text = "".join(cell["source"])
    if cell["cell_type"] != "code" or not text.strip():
        return text
    fence = "`" * max(3, 1 + max(map(len, _TICKS.findall(text)), default=0))
    return f"{fence}{language}\n{text}\n{fence}"
