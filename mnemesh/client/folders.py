"""Finds a workspace and its socket. It imports little, since a node's start waits for it."""

from __future__ import annotations

import json
import os
import shlex
import stat
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from mnemesh.client.exceptions import InvalidArgument

SOCKET: Final = "agent.sock"
LOCATION_FILE: Final = Path(".config", "mnemesh", "location.json")
MAX_LOCATION_BYTES: Final = 1 << 16
MAX_PATH_BYTES: Final = 103
"""Longest path in the address of a unix socket on macOS; Linux allows 107."""


@contextmanager
def short_socket_path(path: str) -> Iterator[str]:
    """A name for a unix socket that fits a socket address, to bind or connect within the block.

    A long path is reached through a temporary link to its folder, so the socket stays in the
    workspace, under the workspace's permissions.
    """
    if len(os.fsencode(path)) <= MAX_PATH_BYTES:
        yield path
        return
    import tempfile

    file = Path(path).absolute()
    room = MAX_PATH_BYTES - len(os.fsencode(f"/mnemesh-12345678/d/{file.name}"))
    root = None if len(os.fsencode(tempfile.gettempdir())) <= room else "/tmp"  # noqa: S108
    with tempfile.TemporaryDirectory(prefix="mnemesh-", dir=root) as private:
        link = Path(private, "d")
        link.symlink_to(file.parent)
        yield str(link / file.name)


def workspace_folder(path: Path | None, environ: Mapping[str, str], home: Path) -> Path:
    """The workspace folder: `--path`, MNEMESH_WORKSPACE, the location file, `~/.mnemesh`.

    The location file is `~/.config/mnemesh/location.json` with `{"workspace": "<path>"}`. The
    folder need not exist. Raises InvalidArgument naming the source of an unusable path.
    """
    if path is not None:
        return _absolute(str(path), "--path", home)
    if named := environ.get("MNEMESH_WORKSPACE", ""):
        return _absolute(named, "MNEMESH_WORKSPACE", home)
    location = home / LOCATION_FILE
    if location.exists():
        return _absolute(_read_location(location), str(location), home)
    return home / ".mnemesh"


def ownership_fault(path: Path, found: os.stat_result) -> str | None:
    """Why a path is untrusted, with the command that fixes it; None if it is trusted.

    A path is trusted if only this user and root can modify it.
    """
    place = shlex.quote(str(path))
    if found.st_uid not in (os.geteuid(), 0):
        return f"{path} belongs to another user; if it is yours, run `chown -R $(id -u) {place}`"
    if found.st_mode & 0o022:
        if stat.S_ISDIR(found.st_mode) and found.st_uid != os.geteuid():  # the top of a volume
            return (
                f"{path} is writable by other users, and only root can change that; use a folder "
                f"inside it, such as {path / 'workspace'}"
            )
        return f"{path} is writable by other users; run `chmod go-w {place}`"
    return None


def _absolute(text: str, source: str, home: Path) -> Path:
    if "\0" in text or not text.strip():
        raise InvalidArgument(f"{source}: not a valid path")
    if text == "~" or text.startswith("~/"):
        text = str(home) + text[1:]
    path = Path(text)
    return path if path.is_absolute() else Path.cwd() / path


def _read_location(file: Path) -> str:
    try:
        with file.open("rb") as opened:
            value = json.loads(opened.read(MAX_LOCATION_BYTES))["workspace"]
    except (OSError, ValueError, KeyError, TypeError, RecursionError) as error:
        raise InvalidArgument(f'{file}: expected {{"workspace": "<path>"}}') from error
    if not isinstance(value, str):
        raise InvalidArgument(f"{file}: workspace must be a string")
    return value
