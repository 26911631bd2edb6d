"""The SOURCE arguments of an import: files, folders and pipes.

An import that turns out not to be resumable reads its sources a second time. A pipe can be read
only once, so it is copied to a temporary file first.
"""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import click

from node.importing.origins import Origin
from node.importing.parsers.formats import BY_SUFFIX
from node.importing.sources import Entry, Findings, ReadOptions, read_items
from node.text_files import open_text

STANDARD_INPUT: Final = Path("-")
_START_CHARS: Final = 1_024
"""How much of a pipe is read to guess its format."""
_FORMAT_BY_START: Final = {
    r"\{|\[\s*\{": "jsonl",  # This matches an object, or an array of objects.
    r"<!doctype html|<html": "html",
    r"%pdf-": "pdf",
}


class SourcePaths:
    """The sources of one import, which can be read any number of times."""

    def __init__(self, paths: Sequence[Path], *, sync_option: str | None) -> None:
        """Check the paths and copy the pipes; `sync_option` makes it a sync. Raises UsageError."""
        self.paths = paths
        self.missing = [path for path in paths if _is_missing(path)]
        # A sync may name a path that has been moved, to delete the memories of its old place.
        if self.missing and not sync_option:
            raise self.missing_path_error()
        distinct_paths = dict.fromkeys(paths)
        pipes = [path for path in distinct_paths if _is_pipe(path)]
        if sync_option and pipes:
            raise click.UsageError(f"{sync_option} requires files or folders, not a pipe")
        self._pipe_copies = {pipe: _temporary_copy(pipe) for pipe in pipes}
        self.findings = Findings()
        """What the latest reading has shown apart from the items."""

    @property
    def on_disk(self) -> list[Path]:
        """The files and folders, also the missing ones."""
        return [path for path in self.paths if path not in self._pipe_copies]

    def read(self, extras: Mapping[str, Any], options: ReadOptions) -> Iterator[Entry]:
        """The entries of all sources that exist, from the start."""
        # Each reading has its own findings, so that a second one counts no note twice.
        findings = Findings()
        self.findings = findings
        for path in self.paths:
            if copy := self._pipe_copies.get(path):
                pipe_format = options.format or _guess_format(copy)
                pipe_options = replace(options, format=pipe_format)
                yield from read_items(copy, extras, pipe_options, findings, Origin.of_pipe(copy))
            elif path not in self.missing:
                yield from read_items(path, extras, options, findings)

    def stable_names(self) -> list[str]:
        """A name for each source that is the same when the command is run again."""
        names = []
        for path in self.paths:
            if path in self._pipe_copies:
                # A pipe such as /dev/fd/63 would resolve to another path in every process.
                names.append(str(path))
            else:
                names.append(str(path.resolve()))
        return names

    def any_exists(self) -> bool:
        return len(self.missing) < len(self.paths)

    def missing_path_error(self) -> click.BadParameter:
        """The error for the first missing path, in the words that click has for it."""
        name = click.format_filename(self.missing[0])
        return click.BadParameter(f"Path {name!r} does not exist.", param_hint="'SOURCE...'")


def _is_missing(path: Path) -> bool:
    return path != STANDARD_INPUT and not os.access(path, os.F_OK)


def _is_pipe(path: Path) -> bool:
    return path == STANDARD_INPUT or path.is_fifo()


def _temporary_copy(pipe: Path) -> Path:
    """Copy a pipe to a file that is deleted when the command ends."""
    context = click.get_current_context()
    folder = context.with_resource(TemporaryDirectory(prefix="mnemesh-"))
    name = "standard input" if pipe == STANDARD_INPUT else pipe.name
    file = Path(folder) / name
    with click.open_file(str(pipe), "rb") as stream, file.open("wb") as copy:
        shutil.copyfileobj(stream, copy)
    return file


def _guess_format(piped: Path) -> str | None:
    """The format of piped input by its first characters; None if its suffix names one."""
    if piped.suffix.lower() in BY_SUFFIX:
        return None
    with piped.open("rb") as stream, suppress(UnicodeError):
        start = open_text(stream).read(_START_CHARS).lstrip().lower()
        for pattern, name in _FORMAT_BY_START.items():
            if re.match(pattern, start):
                return name
    return None
