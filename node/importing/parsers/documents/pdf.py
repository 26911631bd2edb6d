"""PDF: the text of each page, with its comments and form values, through PDFium."""

from __future__ import annotations

import ctypes
import mmap
import re
import zlib
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from threading import Lock
from typing import Any, Final

import pypdfium2
from pypdfium2 import raw

from node.importing.parsers.documents import pdf_layout
from node.importing.parsers.documents.container import document_parser, located
from node.importing.parsers.documents.pdf_lines import Line, Span, add_box, lines_of
from node.importing.parsers.piece import Fault, ReadResult, Skipped, SourceFile
from node.text_files import MIB, TextError

MAX_PAGES: Final = 20_000
MAX_STREAM: Final = 16 * MIB
"""Maximum unpacked bytes of a page's drawing commands; PDFium needs many times that."""
SCAN: Final = "has no text: it is probably a scan, which needs OCR first (for example ocrmypdf)"
_STREAM: Final = re.compile(rb">>\s{0,4}stream\r?\n")
_NOT_DRAWING: Final = re.compile(rb"/(?:Image|EmbeddedFile|Length1|Metadata|XRef)\b")
_PDFIUM: Final = Lock()
"""PDFium is not thread-safe, and an import that restarts reads in a second thread."""


@document_parser("PDF")
def read(file: SourceFile) -> Iterator[ReadResult]:
    """The pages of a file."""
    _check_streams(file)
    try:
        with _PDFIUM:
            pages, remarks = _pages(file)
    except pypdfium2.PdfiumError as error:
        if getattr(error, "err_code", None) != raw.FPDF_ERR_PASSWORD:
            raise
        yield Fault("", "is password-protected; save a copy without the password")
        return
    if not any(pages) and not any(remarks):
        yield Skipped(SCAN)
        return
    for number, (lines, more) in enumerate(zip(pages, remarks, strict=True), 1):
        if not lines and not more:
            file.note("left out: pages without text, which may be scans", f" page {number}")
    pdf_layout.drop_margins(pages, file)
    pdf_layout.join_sentences(pages)
    texts = (span.text.lower() for page in pages for line in page for span in line)
    words = {word for text in texts if "-" in text for word in re.findall(r"\b\w+-\w+", text)}
    for number, (lines, more) in enumerate(zip(pages, remarks, strict=True), 1):
        outline = pdf_layout.outline_of(lines, words, file, f" page {number}")
        outline.paragraph("\n".join(more.replace("\0", "").splitlines()))
        yield from (located(piece, "page", number) for piece in outline.pieces())


def _check_streams(file: SourceFile) -> None:
    """Refuse a stream that unpacks to too much: PDFium ends the process when out of memory."""
    with file.path.open("rb") as stream, mmap.mmap(stream.fileno(), 0, prot=mmap.PROT_READ) as data:
        for found in _STREAM.finditer(data):
            about = data[max(0, found.start() - 1_000) : found.start()].rpartition(b" obj")[2]
            if _NOT_DRAWING.search(about):
                continue
            unpacker, size, at = zlib.decompressobj(), 0, found.end()
            with suppress(zlib.error):  # not compressed, or damaged: that is for PDFium to judge
                while not unpacker.eof and at < len(data) and size <= MAX_STREAM:
                    size += len(unpacker.decompress(data[at : at + 4_096]))
                    at += 4_096
            if size > MAX_STREAM:
                raise TextError(f"has a page larger than the limit of {MAX_STREAM // MIB} MiB")


def _pages(file: SourceFile) -> tuple[list[list[Line]], list[str]]:
    """The lines of each page, and its comments and form values."""
    with (
        file.path.open("rb") as stream,
        closing(pypdfium2.PdfDocument(stream)) as document,
        ExitStack() as stack,
    ):
        if len(document) > MAX_PAGES:
            raise TextError(f"has more than the limit of {MAX_PAGES:,} pages")
        pages = []
        remarks = []
        form = stack.enter_context(_form_of(document))
        for number in range(len(document)):
            with closing(document[number]) as page, closing(page.get_textpage()) as layer:
                pages.append(lines_of(page, layer))
                remarks.append("\n".join(_annotations(page, form, pages[-1])))
                if next(page.get_objects([raw.FPDF_PAGEOBJ_IMAGE]), None) is not None:
                    file.note("left out: images, and any text in them", f" page {number + 1}")
        return pages, remarks


@contextmanager
def _form_of(document: Any) -> Iterator[Any]:
    """The handle of the document's form. pypdfium2's own would also run the actions of pages."""
    callbacks = raw.FPDF_FORMFILLINFO(version=2)
    form = raw.FPDFDOC_InitFormFillEnvironment(document, callbacks)
    try:
        yield form
    finally:
        raw.FPDFDOC_ExitFormFillEnvironment(form)


def _annotations(page: Any, form: Any, lines: list[Line]) -> Iterator[str]:
    """The comments on a page and its filled-in form fields. Check boxes are put into `lines`."""
    for index in range(raw.FPDFPage_GetAnnotCount(page)):
        annotation = raw.FPDFPage_GetAnnot(page, index)
        try:
            own = partial(_string, raw.FPDFAnnot_GetStringValue, annotation)
            # Widgets that share a field, as radio buttons do, inherit its name and value.
            name = own(b"T") or _string(raw.FPDFAnnot_GetFormFieldName, form, annotation)
            value = own(b"V") or _string(raw.FPDFAnnot_GetFormFieldValue, form, annotation)
            comment, kind = own(b"Contents"), raw.FPDFAnnot_GetFormFieldType(form, annotation)
            if raw.FPDFAnnot_GetSubtype(annotation) == raw.FPDF_ANNOT_LINK:
                comment = ""
            elif state := own(b"AS"):
                raw.FPDFAnnot_GetRect(annotation, box := raw.FS_RECTF())
                mark = "[ ]" if state == "Off" else "[x]"
                span = Span(mark, box.left, box.right, box.bottom, box.top - box.bottom)
                is_placed = add_box(lines, span)
                if kind == raw.FPDF_FORMFIELD_RADIOBUTTON:
                    value = "" if state == "Off" else value
                else:
                    value = "" if is_placed else mark
        finally:
            raw.FPDFPage_CloseAnnot(annotation)
        yield from filter(None, (comment, value and f"{name}: {value}"))


def _string(get: Callable[..., int], *arguments: object) -> str:
    size = get(*arguments, None, 0)
    buffer = ctypes.create_string_buffer(size)
    get(*arguments, ctypes.cast(buffer, raw.FPDF_WIDESTRING), size)
    return buffer.raw[:-2].decode("utf-16-le", "replace")
