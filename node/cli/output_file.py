"""Output files of commands: mode 0600, no symlinks followed, no overwriting without `--force`."""

from __future__ import annotations

import hashlib
import json
import os
import secrets
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Final

import click

from mnemesh import disk
from node.cli.command_group import F, Failure, combined


def output_option(text: str, metavar: str = "FILE", *, required: bool = True) -> Callable[[F], F]:
    """The option `-o` with this help text; the command needs `force_option`, too."""
    return click.option(
        "-o",
        "--output",
        required=required,
        type=click.Path(path_type=Path),
        callback=None if required else _checked,
        metavar=metavar,
        help=text,
    )


def _checked(context: click.Context, option: click.Parameter, output: Path | None) -> Path | None:
    if output is not None:
        _refuse_existing(output, force=context.params["force"])
    return output


force_option: Final = click.option(
    "--force", is_flag=True, is_eager=True, help="Overwrite existing files."
)
output_options: Final = combined(
    output_option(
        "Write to FILE (readable only by you) instead of standard output.", required=False
    ),
    force_option,
)
"""For a command that otherwise prints a document.

Without `--force`, an existing FILE is rejected before any request is sent.
"""


def _refuse_existing(path: Path, *, force: bool) -> None:
    # /dev/stdout is a link, to a regular file if the output is redirected.
    if path.exists() and (not path.is_file() or path.parent.resolve() == Path("/dev")):
        raise Failure(f"{path} is not a regular file")
    if not force and os.path.lexists(path):
        raise Failure(f"{path} exists; use --force to overwrite it")


@contextmanager
def new_file(path: Path, *, force: bool) -> Iterator[IO[bytes]]:
    """A file of mode 0600 that appears at `path` when the body ends without an error.

    Raises Failure if a file or link exists there, unless `force`, which replaces it atomically.
    """
    fresh = path.with_name(f".{path.name}.{secrets.token_hex(4)}")
    _refuse_existing(path, force=force)
    try:
        descriptor = os.open(fresh, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW, 0o600)
        try:
            with os.fdopen(descriptor, "wb") as file:
                yield file
                file.flush()
                disk.sync(file.fileno())  # else a power cut could leave an empty file at `path`
            _publish(fresh, path, force=force)
        finally:
            fresh.unlink(missing_ok=True)
    except OSError as error:
        raise Failure(f"{path}: {error.strerror}") from error


def _publish(fresh: Path, path: Path, *, force: bool) -> None:
    if force:
        fresh.replace(path)
    else:
        path.hardlink_to(fresh)  # unlike a rename it never replaces


class LineFile:
    """A file that grows by whole lines; `count` is their number, `last` the newest one.

    `read` is called with each existing line; an incomplete last line is truncated.
    """

    def __init__(self, file: IO[bytes], read: Callable[[bytes], None] | None = None) -> None:
        self._file = file
        self.count = 0
        self.last = b""
        end = 0
        for line in file:
            if not line.endswith(b"\n"):  # the interrupted write
                break
            self.count = self.count + 1
            self.last = line
            end = end + len(line)
            if read is not None:
                read(line)
        file.seek(end)
        file.truncate()

    def add(self, line: str) -> None:
        """Append a line, given without its newline."""
        self.last = f"{line}\n".encode()
        self.count += 1
        self._file.write(self.last)


@contextmanager
def resumed_file(
    path: Path, key: object, *, force: bool, read: Callable[[bytes], None] | None = None
) -> Iterator[LineFile]:
    """As `new_file`, but resumes the output of an interrupted call with the same `key` (JSON).

    `read` is called with each resumed line. Until the body ends, the output is in a hidden file
    beside `path`.
    """
    digest = hashlib.sha256(json.dumps(key, sort_keys=True).encode()).hexdigest()[:16]
    part = path.with_name(f".{path.name}.{digest}")
    _refuse_existing(path, force=force)
    try:
        descriptor = os.open(part, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)
        with os.fdopen(descriptor, "r+b") as file:
            yield LineFile(file, read)
        _publish(part, path, force=force)
        part.unlink(missing_ok=True)
    except OSError as error:
        raise Failure(f"{path}: {error.strerror}") from error


def output_folder(path: Path) -> Path:
    """Create the folder with mode 0700 if it is missing; returns it. Raises Failure for a link."""
    try:
        path.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise Failure(f"{path}: {error.strerror}") from error
    if path.is_symlink():
        raise Failure(f"{path} is a symbolic link; specify the folder itself")
    return path


def write_document(text: str, output: Path | None, *, force: bool) -> None:
    """Write a text with a line end to the file of `output_options`, else to standard output."""
    if output is None:
        click.echo(text)
        return
    with new_file(output, force=force) as file:
        file.write(f"{text}\n".encode())
    click.echo(f"wrote  {output}", err=True)
