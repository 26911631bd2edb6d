"""Limits and error handling that the document parsers share."""

from __future__ import annotations

import re
import warnings
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import wraps
from io import BytesIO
from typing import Any, Final, TypeAlias
from zipfile import ZIP_DEFLATED, ZIP_STORED, ZipFile

from node.importing.parsers.piece import Fault, Piece, ReadResult, SourceFile
from node.text_files import MIB, TextError

MAX_BYTES: Final = 256 * MIB
"""Maximum bytes of a file, and of its unpacked contents including images."""
MAX_MARKUP: Final = 48 * MIB
"""Maximum unpacked bytes of XML, whose tree takes about ten times as much memory."""
MAX_TAGS: Final = 3_000_000
MAX_MEMBERS: Final = 20_000
IMAGES: Final = "left out: images, charts and embedded objects"
_MARKUP: Final = (".xml", ".rels", ".xhtml", ".html", ".htm", ".opf")
_ENCRYPTED: Final = b"\xd0\xcf\x11\xe0"
_STRICT: Final = re.compile(rb"http://purl.oclc.org/ooxml/(\w+)/")
_ORDINARY: Final = rb"http://schemas.openxmlformats.org/\1/2006/"
Parser: TypeAlias = Callable[[SourceFile], Iterator[ReadResult]]


def document_parser(kind: str) -> Callable[[Parser], Parser]:
    """Decorates a parser: checks the file size, and turns its library's errors into a Fault."""

    def decorate(read: Parser) -> Parser:
        @wraps(read)
        def guarded(file: SourceFile) -> Iterator[ReadResult]:
            file.check_size(MAX_BYTES)
            with file.path.open("rb") as stream:
                if stream.read(len(_ENCRYPTED)) == _ENCRYPTED:
                    raise TextError("is password-protected or in an old Office format; convert it")
            try:
                yield from read(file)
            except (TextError, MemoryError):
                raise
            except Exception as error:  # noqa: BLE001 - the libraries raise any type on bad input
                cause = str(error).replace(str(file.path), file.path.name)[:120]
                yield Fault("", f"is not a valid {kind} file: {cause or type(error).__name__}")

        return guarded

    return decorate


def check_archive(file: SourceFile, markup_limit: int | None = MAX_MARKUP) -> list[str]:
    """The member names of a ZIP file. Raises TextError if it unpacks to more than the limits.

    The declared sizes can be trusted, because `zipfile` never reads beyond them. A parser that
    streams its XML needs no `markup_limit`.
    """
    with ZipFile(file.path) as archive:
        members = archive.infolist()
        markup = [each for each in members if each.filename.lower().endswith(_MARKUP)]
        if len(members) > MAX_MEMBERS:
            raise TextError(f"contains more than the limit of {MAX_MEMBERS:,} files")
        # Only for these methods does `zipfile` limit how much one read unpacks.
        if any(each.compress_type not in (ZIP_STORED, ZIP_DEFLATED) for each in members):
            raise TextError("is compressed with another method than deflate")
        for counted, limit in ((members, MAX_BYTES), (markup, markup_limit)):
            if limit and sum(each.file_size for each in counted) > limit:
                raise TextError(f"unpacks to more than the limit of {limit // MIB} MiB")
        if markup_limit and sum(archive.read(each).count(b"<") for each in markup) > MAX_TAGS:
            raise TextError(f"has more than the limit of {MAX_TAGS:,} XML tags")
    return [each.filename for each in members]


def located(piece: Piece, unit: str, value: Any) -> Piece:
    """A piece with its page, slide or chapter in its location, source id and metadata."""
    place = f"{unit} {value}"
    return replace(piece, at=f" {place}", key=place, fields={"metadata": {unit: value}})


def linked(text: str, target: str) -> str:
    """A text with the web or mail address that it links to, unless the text shows the address."""
    target = target.removeprefix("mailto:")
    is_shown = target.rstrip("/") in text or not (target.startswith("http") or "@" in target)
    return text if is_shown else f"{text} ({target})"


def transitional(file: SourceFile) -> BytesIO:
    """An Office file, with the ordinary namespaces in place of those of Strict Open XML."""
    with ZipFile(file.path) as archive:
        if b"purl.oclc.org" not in archive.read("_rels/.rels"):
            return BytesIO(file.path.read_bytes())
        with ZipFile(data := BytesIO(), "w") as copy:
            for name in archive.namelist():
                copy.writestr(name, _STRICT.sub(_ORDINARY, archive.read(name)))
    return data


# openpyxl warns of styles and extensions that it would lose on saving; nothing is saved here.
warnings.filterwarnings("ignore", module=r"openpyxl\.")
