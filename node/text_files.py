"""Opens and decodes every file that a user may have edited: imports, configuration and lists.

Editors and shells save UTF-8 with or without a byte order mark, or UTF-16 with one, and end lines
with LF, CRLF or CR. All of these give the same text. U+2028, U+2029 and U+0085 do not end a line.

Legacy encodings are never guessed, because a wrong guess changes text silently. That rules out
charset-normalizer: in Windows-1252, it reads `café` as Chinese, `€40` as `Ç40` and `señor` as
`seńor`.

The lenient functions turn undecodable bytes into surrogates, so that one bad line need not fail a
whole file; `is_damaged` finds them.
"""

from __future__ import annotations

import codecs
import io
import json
import re
from collections.abc import Iterator
from typing import IO, Any, Final

from node.json_limits import too_deep, too_many_elements, too_many_values

MIB: Final = 1 << 20
MAX_LINE: Final = 16 * MIB
"""Maximum characters of a line in a file that is read line by line."""
MAX_JSON_VALUES: Final = 5_000_000
"""A parsed value takes up to 100 bytes, however short it is in the file."""
NOT_UTF8: Final = "is not UTF-8 text; save the file as UTF-8"
_MARKS: Final = (
    (codecs.BOM_UTF32_LE, "utf-32"),  # begins like the mark of UTF-16 LE
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
    (codecs.BOM_UTF8, "utf-8-sig"),
)
_SURROGATE: Final = re.compile("[\ud800-\udfff]")


class TextError(ValueError):
    """Text cannot be read. The message is a predicate, to follow the name of a file or line."""


def too_large(limit: int) -> TextError:
    """The error for a file of more than `limit` bytes."""
    size = f"{limit // MIB} MiB" if limit % MIB == 0 else f"{limit} bytes"
    return TextError(f"is larger than the limit of {size}")


def read_whole(stream: IO[bytes], limit: int) -> bytes:
    """All bytes of a stream. Raises TextError as soon as there are more than `limit`."""
    raw = stream.read(limit + 1)
    if len(raw) > limit:
        raise too_large(limit)
    return raw


def is_damaged(text: str) -> bool:
    """Whether a text has undecodable bytes or an unpaired surrogate."""
    return not text.isascii() and _SURROGATE.search(text) is not None


def _marked_encoding(head: bytes) -> str | None:
    return next((name for mark, name in _MARKS if head.startswith(mark)), None)


def _encoding_of(stream: IO[bytes], fallback: str | None) -> str:
    """The encoding of a seekable stream: by its mark, else UTF-8 if that fits, else `fallback`."""
    encoding = _marked_encoding(stream.read(4))
    if encoding is None and fallback is not None:
        stream.seek(0)
        decoder = codecs.getincrementaldecoder("utf-8")("surrogateescape")
        while encoding is None:
            chunk = stream.read(MIB)
            if b"\0" in chunk or is_damaged(decoder.decode(chunk, final=not chunk)):
                encoding = fallback
            elif not chunk:
                break
    stream.seek(0)
    return encoding or "utf-8"


def open_text(stream: IO[bytes], fallback: str | None = None) -> IO[str]:
    """A lenient text stream with LF line endings; `fallback` applies if the bytes are not UTF-8.

    Reading raises UnicodeError for bytes that are not valid UTF-16 or UTF-32.
    """
    if stream.seekable():
        encoding = _encoding_of(stream, fallback)
    else:
        stream = io.BufferedReader(stream)  # type: ignore[type-var]
        encoding = _marked_encoding(stream.peek(4)) or "utf-8"
    return io.TextIOWrapper(stream, encoding, "surrogateescape")


def decode(raw: bytes, *, keeps_line_ends: bool = False) -> str:
    """The text of a whole file. Raises TextError, which names the first undecodable line."""
    try:
        text = raw.decode(_marked_encoding(raw) or "utf-8", "surrogateescape")
    except UnicodeError:
        raise TextError(NOT_UTF8) from None
    if not keeps_line_ends:
        text = text.replace("\r\n", "\n").replace("\r", "\n")
    if found := _SURROGATE.search(text):
        line = text.count("\n", 0, found.start()) + 1
        raise TextError(f"is not UTF-8 text (line {line}); save the file as UTF-8")
    return text


def numbered_lines(text: IO[str]) -> Iterator[tuple[int, str | TextError]]:
    """The non-blank lines with their numbers; an error in place of a line that is too long."""
    number = 0
    while line := text.readline(MAX_LINE + 1):
        number += 1
        if len(line) > MAX_LINE and not line.endswith("\n"):
            while line and not line.endswith("\n"):
                line = text.readline(MIB)
            yield number, TextError(f"is longer than the limit of {MAX_LINE:,} characters a line")
        elif (line := line.removeprefix("\ufeff")).strip():  # joined files have several marks
            yield number, line.rstrip("\n")


def json_objects(stream: IO[bytes]) -> Iterator[tuple[int, dict[str, Any]]]:
    """The objects of a JSON Lines file with their line numbers. Raises TextError."""
    text = open_text(stream)
    try:
        for number, line in numbered_lines(text):
            try:
                yield number, _json_object(line)
            except TextError as error:
                raise TextError(f"line {number}: {error}") from None
    except UnicodeError:
        raise TextError(NOT_UTF8) from None


def _json_object(line: str | TextError) -> dict[str, Any]:
    if isinstance(line, TextError):
        raise line
    if is_damaged(line):
        raise TextError(NOT_UTF8)
    value = parse_json(line)
    if not isinstance(value, dict):
        raise TextError("is not a JSON object")
    try:
        json.dumps(value, ensure_ascii=False, allow_nan=False).encode()
    except UnicodeEncodeError:
        raise TextError("contains an unpaired surrogate") from None
    except ValueError:
        raise TextError("contains NaN or an infinite number, which JSON does not allow") from None
    return value


def parse_json(text: str) -> Any:
    """Parse JSON within the limits on values and nesting. Raises TextError."""
    check_json(text)
    try:
        return json.loads(text)
    except json.JSONDecodeError as error:
        line = f"line {error.lineno}, " if "\n" in text else ""
        cause = error.msg.removesuffix(" at")
        raise TextError(f"is not JSON: {cause} at {line}column {error.colno}") from None
    except ValueError:
        raise TextError("has a number with too many digits") from None


def check_json(text: str) -> None:
    """Raise TextError if a JSON text has too many values, or is nested too deeply."""
    raw = text.encode("utf-8", "surrogatepass")
    problem = (
        too_many_values(raw, MAX_JSON_VALUES)
        or too_many_elements([raw], most=len(raw))
        or too_deep(raw)
    )
    if problem:
        raise TextError(problem)
