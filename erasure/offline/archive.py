"""The evidence of a request as one ZIP file.

The archive of one erasure has the files of an evidence folder. That of several erasures has one
such folder for each. An archive comes from the party that is audited, so only files with the names
of documents are unpacked, and only up to a limit.
"""

from __future__ import annotations

import io
import re
import zipfile
import zlib
from collections.abc import Mapping
from pathlib import Path
from typing import Final

MAX_ARCHIVE_BYTES: Final = 1 << 30
"""The limit for the archive, and for the sum of its unpacked documents."""
MAX_DOCUMENTS: Final = 100_000
_CHUNK_BYTES: Final = 1 << 20
_DOCUMENT: Final = re.compile(
    r"(?P<folder>(?:[\w-]+/){0,2}?)"
    r"(?:(?:certificate|closure|proof|head|trust)\.json|log\.jsonl"
    r"|(?:receipts|addenda)/[\w-]+\.json)"
)
# What `zipfile` raises for damaged, encrypted or unsupported entries.
_UNREADABLE: Final = (zipfile.BadZipFile, zlib.error, EOFError, OSError, RuntimeError, ValueError)


class BadArchive(Exception):
    """An archive cannot be unpacked; the message continues a sentence about it."""


def pack(folders: Mapping[str, Mapping[str, bytes]]) -> bytes:
    """The archive of evidence folders, which are given by the ids of their erasures."""
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w", zipfile.ZIP_DEFLATED) as archive:
        for erasure_id, files in folders.items():
            prefix = f"{erasure_id}/" if len(folders) > 1 else ""
            for name, data in files.items():
                archive.writestr(prefix + name, data)
    return packed.getvalue()


def is_archive(path: Path) -> bool:
    """Whether a file is named like a ZIP file or is one."""
    try:
        if not path.is_file():
            return False
        return path.suffix.lower() == ".zip" or zipfile.is_zipfile(path)
    except _UNREADABLE:
        return False  # reading it as a certificate reports the error


def unpack(path: Path, target: Path) -> list[Path]:
    """Write the documents below `target`; returns the evidence folders. Raises BadArchive."""
    try:
        if path.stat().st_size > MAX_ARCHIVE_BYTES:
            raise BadArchive(f"is larger than the limit of {MAX_ARCHIVE_BYTES >> 30} GiB")
        with zipfile.ZipFile(path) as archive:
            folders = _folders_of_documents(archive)
            for entry in folders:
                _write(archive, entry, target / entry.filename)
    except FileExistsError as error:
        raise BadArchive("has two files of the same name") from error
    except _UNREADABLE as error:
        raise BadArchive(f"cannot be unpacked: {error}") from error
    return [target / name for name in dict.fromkeys(folders.values())]


def _folders_of_documents(archive: zipfile.ZipFile) -> dict[zipfile.ZipInfo, str]:
    """The entries that are documents, each with its evidence folder. Raises BadArchive."""
    found = {
        entry: match["folder"]
        for entry in archive.infolist()
        if (match := _DOCUMENT.fullmatch(entry.filename))
    }
    if not found:
        raise BadArchive("contains no certificate")
    if len(found) > MAX_DOCUMENTS:
        raise BadArchive(f"contains more than the limit of {MAX_DOCUMENTS:,} documents")
    if sum(each.file_size for each in found) > MAX_ARCHIVE_BYTES:
        raise BadArchive(f"unpacks to more than the limit of {MAX_ARCHIVE_BYTES >> 30} GiB")
    # Only for these methods does `zipfile` limit how much one read unpacks.
    if any(each.compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED) for each in found):
        raise BadArchive("is compressed with another method than deflate")
    return found


def _write(archive: zipfile.ZipFile, entry: zipfile.ZipInfo, file: Path) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    with archive.open(entry) as source, file.open("xb") as written:
        while chunk := source.read(_CHUNK_BYTES):
            written.write(chunk)
