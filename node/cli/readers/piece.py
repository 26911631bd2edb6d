"""Result types of the readers, and decoding of files into text and lines.

Lines end at `\\n` only: U+2028, U+2029 and U+0085 are characters of a text. A byte that is not
UTF-8 becomes a surrogate, and a piece with surrogates is a fault. When the file is read again with
its encoding named, the other pieces stay the same.
"""

from __future__ import annotations

import codecs
import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, TypeAlias

MAX_LINE: Final = 16 << 20
"""Maximum bytes of a streamed line; the rest is discarded."""
HEAD: Final = 1 << 16
"""Bytes sampled to detect a file's line endings."""
NOT_UTF8: Final = "is not UTF-8 text; --encoding names its encoding, such as windows-1252"
NO_TEXT: Final = "is not a text file; --encoding names another encoding, such as utf-16-le"
_UTF16: Final = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)
"""Byte order marks; these also match the start of a UTF-32 LE file."""
_SURROGATE: Final = re.compile("[\ud800-\udfff]")


@dataclass(frozen=True, slots=True)
class Piece:
    """A part of a file that becomes one memory."""

    at: str  # its location in the file, `:LINE` or `[NUMBER]`
    text: str
    titles: tuple[str, ...] = ()  # headings above it, the outermost first
    fields: Mapping[str, Any] = field(default_factory=dict)  # of `POST /api/memory/import`
    conversation: str | None = None  # the conversation that it belongs to; None: the file
    key: str | None = None  # id within file or conversation; None: titles or text serve as id


@dataclass(frozen=True, slots=True)
class Fault:
    """A part of a file that cannot be stored."""

    at: str  # as in Piece; empty for the file
    error: str


@dataclass(frozen=True, slots=True)
class Skipped:
    """A file that is skipped because it holds nothing to import."""

    reason: str


ReadResult: TypeAlias = Piece | Fault | Skipped


@dataclass(frozen=True, slots=True)
class ExportReader:
    """The functions that read one application's JSON export."""

    conversations: Callable[[Any], list[Any]]
    """The conversations in a JSON value; empty for another application's format."""
    read: Callable[[Any, Path], Iterator[ReadResult]]
    """The messages of a conversation; may raise AttributeError, KeyError, TypeError, ValueError."""


def is_damaged(text: str) -> bool:
    """Whether a text has bytes in another encoding, or half a surrogate pair."""
    return _SURROGATE.search(text) is not None


@dataclass(frozen=True, slots=True)
class SourceFile:
    """A file, and the user's fallback encoding in case it is not UTF-8."""

    path: Path
    encoding: str | None = None

    @property
    def damage(self) -> str:
        """The error message for text that no known encoding decodes."""
        if self.encoding is None:
            return NOT_UTF8
        return f"is neither UTF-8 nor {self.encoding} text"

    def read(self) -> str:
        """The file's text, with surrogates for undecodable bytes and `\\n` line endings.

        It is UTF-8, or UTF-16 with a byte order mark, else in the named encoding. Raises
        UnicodeDecodeError when all of it is damaged.
        """
        return decode(self.path.read_bytes(), self.encoding)

    def read_text(self) -> tuple[str, list[Fault]]:
        """As `read`, but an undecodable file gives a Fault."""
        try:
            text = self.read()
        except UnicodeDecodeError:
            return "", [Fault("", self.damage)]
        if "\0" in text:
            return "", [Fault("", NO_TEXT)]
        return text, []

    def read_lines(self) -> Iterator[tuple[int, str]]:
        """Yield the non-blank lines with their numbers, without line endings.

        A UTF-8 file is streamed, unless its lines end with a bare `\\r`. Other files are decoded at
        once, which raises UnicodeDecodeError.
        """
        with self.path.open("rb") as stream:
            head = stream.read(HEAD)
            has_only_returns = b"\r" in head and b"\n" not in head
            if self.encoding is not None or head.startswith(_UTF16) or has_only_returns:
                lines = enumerate(self.read().split("\n"), 1)
                yield from ((number, line) for number, line in lines if line.strip())
                return
            stream.seek(0)
            number = 0
            while raw := stream.readline(MAX_LINE):
                number += 1
                rest = raw
                while rest and not rest.endswith(b"\n"):  # discard the rest of an overlong line
                    rest = stream.readline(MAX_LINE)
                if number == 1:
                    raw = raw.removeprefix(codecs.BOM_UTF8)
                text = raw.decode("utf-8", "surrogateescape").rstrip("\r\n")
                if text.strip():
                    yield number, text


def decode(raw: bytes, encoding: str | None = None) -> str:
    """Decode bytes as `SourceFile.read` describes."""
    if raw.startswith(_UTF16):
        is_long = raw[2:4] == b"\0\0"
        text = raw.decode("utf-32" if is_long else "utf-16", "surrogatepass")
    else:
        text = raw.removeprefix(codecs.BOM_UTF8).decode("utf-8", "surrogateescape")
        if encoding is not None and (is_damaged(text) or "\0" in text):
            text = raw.decode(encoding, "surrogateescape")
    return text.replace("\r\n", "\n").replace("\r", "\n")
