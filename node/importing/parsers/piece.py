"""What parsers take and return."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import date
from pathlib import Path
from typing import IO, Any, Final, TypeAlias

from mnemesh.scrub import EMBEDDED, may_have_embedded
from node.importing.parsers.sides import Sides
from node.importing.parsers.times import Times
from node.text_files import MIB, TextError, numbered_lines, open_text, too_large

MAX_TEXT: Final = 16 * MIB
"""Maximum bytes of a text file that is parsed as a whole."""
MAX_LINES: Final = 3_000_000
MAX_NOTES: Final = 200
"""Distinct notes per file; further ones are counted together."""
NOT_UTF8: Final = "is not UTF-8 text; give its encoding, such as --encoding windows-1252"
NO_TEXT: Final = "contains NUL characters; if it is UTF-16 text, use --encoding utf-16-le"
_ROUTINE: Final = re.compile(
    "guessed: this row is|left out: (images|navigation|page numbers|chapters without|embedded"
    "|hidden files|what git ignores"
    "|media, notices|notices|lines without a speaker|the message fields)"
)


def add_note(notes: dict[str, tuple[str, int]], text: str, at: str, count: int, limit: int) -> None:
    """Count a note and keep its first place; notes beyond `limit` are counted together."""
    if text not in notes and len(notes) >= limit:
        text = "further guesses or omissions, too many to list"
    first, before = notes.get(text, (at, 0))
    if count:
        notes[text] = first, before + count


def is_routine(note: str) -> bool:
    """Whether a note is one that most files of a format get, and so is listed last."""
    return _ROUTINE.match(note) is not None


@dataclass(frozen=True, slots=True)
class Piece:
    """A part of a file that becomes one memory."""

    at: str  # its location, appended to the file name: `:LINE`, `[NUMBER]` or ` page 2`
    text: str
    titles: tuple[str, ...] = ()  # the headings above it, outermost first
    fields: Mapping[str, Any] = field(default_factory=dict)  # for `POST /api/memory/import`
    conversation: str | None = None  # defaults to the file; `#NAME` is a part of the file
    key: str | None = None  # its id in the file or conversation; defaults to titles, then text
    is_untitled: bool = False  # the file name serves as its title
    is_section: bool = False  # of a document, so it may be divided further
    is_boilerplate: bool = False  # it is only front matter such as a title, tags, ids and dates
    is_message: bool = False  # its type defaults to `turn`
    is_personal: bool = False  # of a person's own chats, so private and scrubbed by default
    other_times: tuple[str | None, ...] = ()  # times that an earlier import may have given it
    local_times: tuple[date, ...] = ()  # if it has no zone: as written, then as it may be misread
    whole: str | None = None  # stored instead of `text`, which still identifies it
    caption: tuple[str, ...] = ()  # the sheet and title of a row; unlike titles, not its id
    earlier_id: str | None = None  # the source id that release 0.3 took from a column
    raw: str | None = None  # the text that the first release stored for it, if that differs


@dataclass(frozen=True, slots=True)
class Fault:
    """A part of a file that cannot be stored."""

    at: str  # as in Piece; empty for the whole file
    error: str


@dataclass(frozen=True, slots=True)
class Skipped:
    """The file has nothing that can be imported."""

    reason: str


ReadResult: TypeAlias = Piece | Fault | Skipped


@dataclass(slots=True)
class SourceFile:
    """A file that is being read, with the user's options and the notes made so far."""

    path: Path
    encoding: str | None = None  # applies if the file is not UTF-8
    times: Times = field(default_factory=Times)
    is_format_given: bool = False  # by `--format`, so parsers must not switch to another one
    header_row: int | None = None  # from `--header-row`; 0 means that tables have no header
    projects: Collection[str] = ()  # names and ids of the node's projects
    share: bool = False  # from `--share`
    has_several_users: bool = False  # so each conversation must stay with its own user
    is_private: bool = False  # as a whole, by its front matter
    notes: dict[str, tuple[str, int]] = field(default_factory=dict)  # first location and count
    sides: Sides = field(default_factory=Sides)  # of a file that is one long chat

    def note(self, text: str, at: str = "", count: int = 1) -> None:
        """Report a guess, or something that was left out, `count` times."""
        add_note(self.notes, text, at, count, MAX_NOTES)

    def note_missing_side(self, sides: Sides) -> None:
        """Report it if a side of a chat was lost."""
        if warning := sides.warning():
            self.note(warning)

    @property
    def damage(self) -> str:
        """The error for text that cannot be decoded."""
        if self.encoding is None:
            return NOT_UTF8
        return f"is neither UTF-8 nor {self.encoding} text"

    @contextmanager
    def open(self) -> Iterator[IO[str]]:
        """The text, with surrogates for undecodable bytes. Reading may raise UnicodeError."""
        with self.path.open("rb") as stream, open_text(stream, self.encoding) as text:
            yield text

    def check_size(self, limit: int) -> None:
        """Raise TextError if the file has more than `limit` bytes."""
        if self.path.stat().st_size > limit:
            raise too_large(limit)

    def read(self, limit: int = MAX_TEXT) -> str:
        """The whole text. Raises TextError or UnicodeError."""
        self.check_size(limit)
        with self.open() as stream:
            text = stream.read().removeprefix("\ufeff")
        if "\0" in text:
            raise TextError(NO_TEXT)
        if text.count("\n") > MAX_LINES:
            raise TextError(f"has more than the limit of {MAX_LINES:,} lines")
        return text

    def read_lines(self) -> Iterator[tuple[int, str | TextError]]:
        """Stream the lines, as `numbered_lines` does. Raises TextError or UnicodeError."""
        with self.open() as stream:
            for number, line in numbered_lines(stream):
                if number == 1 and isinstance(line, str) and "\0" in line[:4]:
                    raise TextError(NO_TEXT)
                yield number, line

    def without_embedded(self, text: str, at: str = "") -> str:
        """The text without data URLs, such as pasted images; line numbers are preserved."""
        if not may_have_embedded(text):
            return text
        text, count = re.subn(EMBEDDED, lambda found: "\n" * found[0].count("\n"), text)
        self.note("left out: embedded images and other base64 data", at, count)
        return text


@dataclass(frozen=True, slots=True)
class ExportParser:
    """Reads one application's JSON export."""

    conversations: Callable[[Any], list[Any]]
    """The conversations in a JSON value; empty if it is in another format."""
    read: Callable[[Any, SourceFile], Iterator[ReadResult]]
    """The messages of a conversation; may raise AttributeError, KeyError, TypeError, ValueError."""
    is_personal: bool = False
    """Whether it exports a person's own chats, as opposed to those of a team."""
