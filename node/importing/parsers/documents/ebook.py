"""EPUB: a ZIP file of XHTML chapters, which are read in the order of the book's spine."""

from __future__ import annotations

import posixpath
from collections.abc import Iterator
from dataclasses import replace
from io import BytesIO
from urllib.parse import unquote
from zipfile import ZipFile

from defusedxml.ElementTree import fromstring

from node.importing.parsers.documents.container import check_archive, document_parser, located
from node.importing.parsers.html_text import outline_of
from node.importing.parsers.html_tree import parse
from node.importing.parsers.piece import MAX_TEXT, Fault, ReadResult, SourceFile
from node.importing.parsers.splitter import MAX_TITLE
from node.importing.parsers.web_page import declared_encoding, from_xhtml
from node.text_files import is_damaged, open_text, too_large


@document_parser("EPUB")
def read(file: SourceFile) -> Iterator[ReadResult]:
    """The sections of each chapter, below the title of the book."""
    names = set(check_archive(file))
    with ZipFile(file.path) as book:
        root = fromstring(book.read("META-INF/container.xml")).find(".//{*}rootfile")
        path = root.get("full-path")
        package = fromstring(book.read(path))
        title = " ".join(package.findtext(".//{*}title", "").split())[:MAX_TITLE]
        author = package.findtext(".//{*}creator", "").strip()[:MAX_TITLE]
        files = {
            item.get("id"): posixpath.normpath(
                posixpath.join(posixpath.dirname(path), unquote(item.get("href", "")))
            )
            for item in package.iterfind(".//{*}item")
        }
        spine = dict.fromkeys(
            files.get(each.get("idref")) for each in package.iterfind(".//{*}itemref")
        )
        encrypted = _encrypted(book) if "META-INF/encryption.xml" in names else set()
        if encrypted & spine.keys():
            yield Fault("", "is protected by DRM")
            return
        for number, name in enumerate(spine, 1):
            at = f" chapter {number}"
            if name is None or name not in names:
                yield Fault(at, "is missing from the file")
                continue
            if book.getinfo(name).file_size > MAX_TEXT:
                yield Fault(at, str(too_large(MAX_TEXT)))
                continue
            data = book.read(name)
            markup = open_text(
                BytesIO(data), file.encoding or declared_encoding(data[:1_024])
            ).read()
            if is_damaged(markup):
                yield Fault(at, file.damage)
                continue
            outline = outline_of(parse(from_xhtml(markup)), file)
            if not outline.parts:
                file.note("left out: chapters without text, such as a cover", at)
            for piece in outline.pieces((title,) if title else ()):
                piece = located(piece, "chapter", number)
                yield replace(piece, fields={**piece.fields, "who": author or None})


def _encrypted(book: ZipFile) -> set[str]:
    listed = fromstring(book.read("META-INF/encryption.xml"))
    return {unquote(each.get("URI", "")) for each in listed.iterfind(".//{*}CipherReference")}
