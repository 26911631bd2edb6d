"""Which repository a folder belongs to, and whether memory is turned off there.

Git's files are read directly: running `git` would cost the hook more time, and it may be missing.
"""

from __future__ import annotations

import os
import re
import zlib

OFF = ".mnemesh-off"
"""A file of this name turns capture and injection off in its folder and below."""
MAX_NAME = 200
MAX_CLONES = 4
"""How many clones of local clones are followed to their source."""


def repository(folder: str, project: str | None = None) -> str:
    """The name of a folder's repository, such as `github.com/acme/shop`.

    It is the git remote, else the common git folder, else the folder. A folder's name is its last
    part and a checksum, since memories may be shared and a path says too much about a machine.
    Outside git, a folder within `project`, where the session began, counts as that project.
    """
    folder = os.path.realpath(folder)
    git = git_folder(folder)
    if git is None:
        top = os.path.realpath(project) if project else folder
        return _folder_name(top if top in _upwards(folder) else folder)
    for _ in range(MAX_CLONES):
        url = _remote(git)
        if url is None:
            break
        if name := remote_name(url):
            return name
        source = os.path.realpath(os.path.join(os.path.dirname(git), url.removeprefix("file://")))
        git = _git_folder_at(source) or source  # a bare repository is its own git folder
    return _folder_name(git.removesuffix(f"{os.sep}.git"))


def remote_name(url: str) -> str | None:
    """The host and path of a remote, whatever its protocol and login; None for a local one."""
    found = re.fullmatch(
        r"(?!file:)(?:[\w+]+://(?:[^/]*@)?([^/:]+)(?::\d*)?/|(?:[^/@]*@)?([^/:]+):(?!//))([^?#]*).*",
        url,
    )
    if found is None:
        return None
    host = (found[1] or found[2]).lower().removeprefix("www.").removeprefix("ssh.")
    path = found[3].strip("/").lower().removesuffix(".git")
    if host == "dev.azure.com":  # its SSH and HTTPS paths differ
        path = path.removeprefix("v3/").replace("/_git/", "/")
    return _storable(f"{host}/{path}")


def git_folder(folder: str) -> str | None:
    """The git folder that all worktrees of the folder's repository share.

    A home folder under version control, as for dotfiles, does not claim the folders below it.
    """
    home = os.path.realpath(os.path.expanduser("~"))
    tops = (top for top in _upwards(folder) if top == folder or top != home)
    return next(filter(None, map(_git_folder_at, tops)), None)


def off_marker(folder: str) -> str | None:
    """The file that turns memory off in a folder: there, above it, or in its main worktree."""
    real = os.path.realpath(folder)
    git = git_folder(real)
    starts = [real, os.path.abspath(folder), *([os.path.dirname(git)] if git else [])]
    files = (os.path.join(top, OFF) for start in starts for top in _upwards(start))
    return next(filter(os.path.lexists, files), None)


def _upwards(folder: str) -> list[str]:
    parent = os.path.dirname(folder)
    return [folder] if parent == folder else [folder, *_upwards(parent)]


def _git_folder_at(top: str) -> str | None:
    git = os.path.join(top, ".git")
    if not os.path.isdir(git):  # a worktree or a submodule has a file that points to its folder
        pointer = _read(git)
        if not pointer.startswith("gitdir:"):
            return None
        git = os.path.join(top, pointer.removeprefix("gitdir:").strip())
    return os.path.realpath(os.path.join(git, _read(os.path.join(git, "commondir")).strip()))


def _remote(git: str) -> str | None:
    """The URL of `origin`, else of the first remote."""
    urls: dict[str, str] = {}
    remote = None
    for line in map(str.strip, _read(os.path.join(git, "config")).splitlines()):
        name, _, value = line.partition("=")
        if line.startswith("["):
            remote = line.split('"')[1] if line.lower().startswith('[remote "') else None
        elif remote is not None and name.strip().lower() == "url":
            urls.setdefault(remote, value.strip().strip('"'))
    return urls.get("origin") or next(iter(urls.values()), None)


def _read(file: str) -> str:
    """The text of a file; empty if there is none that can be read."""
    try:
        with open(file, encoding="utf-8", errors="surrogateescape") as stream:
            return stream.read()
    except OSError:
        return ""


def _folder_name(folder: str) -> str:
    return _storable(f"{os.path.basename(folder)}@{zlib.crc32(os.fsencode(folder)):08x}")


def _storable(name: str) -> str:
    return "".join(each if each.isprintable() else "?" for each in name[-MAX_NAME:])
