"""The file formats of `mnemesh import`.

A parser is a module with `read(file)`. It is imported on first use, so that the command line starts
without loading parsers, and works without the `documents` extra.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, replace
from importlib import import_module
from itertools import chain
from pathlib import Path
from typing import Final

from node.importing.parsers.piece import Fault, ReadResult, Skipped, SourceFile
from node.importing.parsers.times import Times
from node.text_files import TextError

INSTALL: Final = "pip install '.[documents]'"
_SIGNATURES: Final = {
    b"%PDF-": "is a PDF file; use --format pdf",
    b"{\\rtf": "is an RTF file, for which there is no reader; convert it to .docx",
    b"PK\x03\x04": "is a ZIP archive or an Office document; unpack it, or use --format",
    b"\xd0\xcf\x11\xe0": "is an old or encrypted Office file; convert it to .docx, .xlsx or .pptx",
    b"\x1f\x8b\x08": "is an archive; unpack it first",
    b"\x89PNG": "is an image, for which there is no reader",
    b"\xff\xd8\xff": "is an image, for which there is no reader",
    b"%!PS": "is a PostScript file, for which there is no reader; convert it to .pdf",
}
"""The first bytes of files that are not text, whatever their name says."""
_BLANK_BYTES: Final = b" \t\r\n\0"
"""White space, and the zeros that a crash leaves in a file."""
_BYTE_ORDER_MARK: Final = re.compile(rb"\A(?:\xef\xbb\xbf|\xff\xfe|\xfe\xff)")
_BLOCK_BYTES: Final = 4_096


@dataclass(frozen=True, slots=True)
class FileFormat:
    """A format and its parser."""

    module: str  # in this package
    suffixes: tuple[str, ...]
    is_for_notes: bool = False  # see `node/importing/notes.py`
    is_document: bool = False  # it has sections, as opposed to records or messages

    @property
    def is_text(self) -> bool:
        return not self.module.startswith("documents.")

    def read(self, file: SourceFile) -> Iterator[ReadResult]:
        """The parser's results; an error that stops the parser becomes a Fault."""
        if is_blank(file.path):
            return iter(())
        file.times.survey = lambda: self._date_orders(file)
        return self._read(file)

    def _date_orders(self, file: SourceFile) -> set[str]:
        """Read the file once more, to see which order of day and month its dates have."""
        again = replace(file, times=Times(), notes={})
        deque(self._read(again), maxlen=0)
        return again.times.orders_seen

    def _read(self, file: SourceFile) -> Iterator[ReadResult]:
        try:
            parser = import_module(f"{__package__}.{self.module}")
        except ModuleNotFoundError:
            if self.is_text:
                raise
            yield Skipped(
                f"no reader for {self.suffixes[0]} is installed; run `{INSTALL}` in the folder "
                "that you installed mnemesh from"
            )
            return
        try:
            if self.is_text and (reason := _not_text(file.path)):
                yield Skipped(reason)
            else:
                yield from parser.read(file)
        except OSError as error:
            yield Fault("", f"cannot be read: {error.strerror}")
        except RecursionError:
            yield Fault("", "is nested too deeply")
        except MemoryError:
            yield Fault("", "needs more memory than is available; split it into smaller files")
        except UnicodeError:
            yield Fault("", file.damage)
        except TextError as error:
            yield Fault("", str(error))


def is_blank(file: Path) -> bool:
    """Whether a file has no content, in whichever format."""
    if not file.is_file():
        return False
    try:
        with file.open("rb") as stream:
            first = _BYTE_ORDER_MARK.sub(b"", stream.read(_BLOCK_BYTES))
            blocks = chain([first], iter(lambda: stream.read(_BLOCK_BYTES), b""))
            return not any(block.strip(_BLANK_BYTES) for block in blocks)
    except OSError:  # its parser reports that, and `--sync` keeps its memories
        return False


def _not_text(path: Path) -> str | None:
    with path.open("rb") as stream:
        head = stream.read(8)
    return next((reason for start, reason in _SIGNATURES.items() if head.startswith(start)), None)


FORMATS: Final = {
    "markdown": FileFormat("markdown", (".md", ".markdown"), is_for_notes=True, is_document=True),
    "text": FileFormat("plain_text", (".txt",), is_for_notes=True, is_document=True),
    "rst": FileFormat("restructured_text", (".rst",), is_for_notes=True, is_document=True),
    "html": FileFormat("web_page", (".html", ".htm", ".xhtml"), is_document=True),
    "notebook": FileFormat("notebook", (".ipynb",), is_document=True),
    "jsonl": FileFormat("json_lines", (".jsonl", ".ndjson")),
    "json": FileFormat("json_file", (".json", ".af")),
    "csv": FileFormat("csv_file", (".csv", ".tsv")),
    "chat": FileFormat("chat_lines", (".chat",)),
    "whatsapp": FileFormat("whatsapp", ()),
    "pdf": FileFormat("documents.pdf", (".pdf",), is_document=True),
    "docx": FileFormat("documents.word", (".docx",), is_document=True),
    "xlsx": FileFormat("documents.workbook", (".xlsx",)),
    "pptx": FileFormat("documents.slides", (".pptx",), is_document=True),
    "epub": FileFormat("documents.ebook", (".epub",), is_document=True),
}
"""By the names that `--format` accepts."""
BY_SUFFIX: Final = {suffix: each for each in FORMATS.values() for suffix in each.suffixes}
