"""The file formats of `mnemesh import`.

A reader is a module with `read(file)`. It is imported on first use, so that the command line
starts without loading parsers.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from importlib import import_module
from typing import Final

from node.cli.readers.piece import Fault, ReadResult, SourceFile


@dataclass(frozen=True, slots=True)
class FileFormat:
    """A format with its reader."""

    module: str  # in this folder
    suffixes: tuple[str, ...]

    def read(self, file: SourceFile) -> Iterator[ReadResult]:
        """The reader's results; a Fault for an unreadable file."""
        try:
            yield from import_module(f"{__package__}.{self.module}").read(file)
        except OSError as error:
            yield Fault("", f"cannot be read: {error.strerror}")
        except RecursionError:
            yield Fault("", "is nested too deeply")
        except UnicodeDecodeError:
            yield Fault("", file.damage)  # the message for a wrong encoding
        except ValueError as error:  # of a parser, such as for 5,000 digits
            yield Fault("", f"cannot be parsed: {error}")


FORMATS: Final = {
    "markdown": FileFormat("markdown", (".md", ".markdown")),
    "text": FileFormat("plain_text", (".txt",)),
    "rst": FileFormat("restructured_text", (".rst",)),
    "html": FileFormat("web_page", (".html", ".htm")),
    "notebook": FileFormat("notebook", (".ipynb",)),
    "jsonl": FileFormat("json_lines", (".jsonl", ".ndjson")),
    "json": FileFormat("json_file", (".json",)),
    "csv": FileFormat("table", (".csv", ".tsv")),
    "chat": FileFormat("chat_lines", (".chat",)),
}
"""Keyed by the names that `mnemesh import --format` accepts."""
BY_SUFFIX: Final = {suffix: each for each in FORMATS.values() for suffix in each.suffixes}
