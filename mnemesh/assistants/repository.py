"""Which repository a folder belongs to, and whether memory is turned off there.

Git's files are read directly: running `git` would cost the hook more time, and it may be missing.

Memories carry the name of their repository, so a name must not change. A repository keeps its first
name in its git folder, which moves with it and outlasts its remotes. A register in the user's state
folder passes that name on to later clones, and keeps it from the next folder at the old path.

The name is stored as metadata, so it reaches peers and exports like any other key.
"""

from __future__ import annotations

import os
import re
import zlib

from mnemesh.disk import replace_file

OFF = ".mnemesh-off"
"""A file of this name turns capture and injection off in its folder and below."""
KEPT_NAME = "mnemesh-name"
"""The file in a git folder with three lines: the name, a random mark, and the folder's path."""
MAX_NAME = 200
MAX_CLONES = 4
"""How many clones of local clones are followed to their source."""


def repository(folder: str, *, keep: bool = False) -> str:
    """The name of a folder's repository, such as `github.com/acme/shop`.

    It is the git remote, else the common git folder, else the folder. A folder's name is its last
    part and a checksum, since memories may be shared and a path says too much about a machine.
    With `keep`, the name is recorded, so that it outlasts a move or another remote.
    """
    folder = os.path.realpath(folder)
    git = git_folder(folder)
    if git is None:
        return _registered(folder, _folder_name(folder), keep)
    return _git_name(git, keep, MAX_CLONES)


def _git_name(git: str, keep: bool, clones: int) -> str:
    urls = _remotes(git) if clones else {}
    url = urls.get("origin") or next(iter(urls.values()), None)
    remote = remote_name(url) if url else None
    if url and remote is None:
        source = os.path.realpath(os.path.join(os.path.dirname(git), url.removeprefix("file://")))
        # A bare repository is its own git folder.
        remote = _git_name(_git_folder_at(source) or source, False, clones - 1)
    name = _kept_name(git, keep)
    if not name:
        name = _first_name(git, remote, keep)
        if keep and os.path.isdir(git):
            _write(os.path.join(git, KEPT_NAME), f"{name}\n{os.urandom(8).hex()}\n{git}")
    if remote and keep:
        _registered(remote, name, keep)  # for later clones
    return name


def _first_name(git: str, remote: str | None, keep: bool) -> str:
    """The name for a git folder that has not kept one."""
    top = _top(git)
    if name := _read(_entry(remote or top)) or _name_of_former_remote(git):
        return name
    if remote is None:
        return _registered(top, _folder_name(top), keep)
    as_plain_folder = "" if _cloned_from(git) else _read(_entry(top))  # as at the last event
    return as_plain_folder or remote


def _name_of_former_remote(git: str) -> str:
    """The name under which the hooks of earlier releases knew a folder whose remote has changed.

    They registered only the remote, and git still has the URLs of the last fetch and of the clone.
    An entry that is older than the git folder was made for another one, such as a template.
    """
    fetched = re.findall(r"(?m) of (\S+)$", _read(os.path.join(git, "FETCH_HEAD")))
    created_ns = _modified_ns(os.path.join(git, "description"))  # only `git init` writes it
    current = {*map(remote_name, _remotes(git).values())}
    for remote in map(remote_name, [*fetched[:1], _cloned_from(git)]):
        if remote and remote not in current and _modified_ns(_entry(remote)) > created_ns:
            return _read(_entry(remote))
    return ""


def _kept_name(git: str, keep: bool) -> str:
    """The name in a git folder; empty if it has none, or is a copy of one that still exists."""
    text = _read(os.path.join(git, KEPT_NAME))
    if text.count("\n") < 2:
        return ""
    name, mark, former = text.split("\n", 2)
    if former != git:
        if _read(os.path.join(former, KEPT_NAME)) == text and not os.path.samefile(former, git):
            return ""
        if keep:
            _write(os.path.join(git, KEPT_NAME), f"{name}\n{mark}\n{git}")
            unused = f"{os.path.basename(_top(former))}@{os.urandom(4).hex()}"
            _write(_entry(_top(former)), _storable(unused))
    return _storable(name)


def _registered(place: str, default: str, keep: bool) -> str:
    """The name that the register has for a path or a remote, which is the first one kept."""
    name = _read(_entry(place))
    if keep and not name:
        _write(_entry(place), default)
    return name or default


def _entry(place: str) -> str:
    state = os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state")
    raw = os.fsencode(place)
    name = f"{zlib.crc32(raw):08x}{zlib.adler32(raw):08x}"  # hashlib is slow to import
    return os.path.join(state, "mnemesh", "repositories", name)


def _top(git: str) -> str:
    return git.removesuffix(f"{os.sep}.git")


def _cloned_from(git: str) -> str:
    """The URL of `git clone`; empty if the repository was not cloned."""
    first_change = _read(os.path.join(git, "logs", "HEAD")).partition("\n")[0]
    return first_change.partition("\tclone: from ")[2]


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


def _remotes(git: str) -> dict[str, str]:
    """The URL of each remote."""
    urls: dict[str, str] = {}
    remote = None
    for line in map(str.strip, _read(os.path.join(git, "config")).splitlines()):
        name, _, value = line.partition("=")
        if line.startswith("["):
            remote = line.split('"')[1] if line.lower().startswith('[remote "') else None
        elif remote is not None and name.strip().lower() == "url":
            urls.setdefault(remote, value.strip().strip('"'))
    return urls


def _modified_ns(file: str) -> int:
    """When a file was last written; 0 if there is none."""
    try:
        return os.stat(file).st_mtime_ns
    except OSError:
        return 0


def _read(file: str) -> str:
    """The text of a file; empty if there is none that can be read."""
    try:
        with open(file, encoding="utf-8", errors="surrogateescape") as stream:
            return stream.read()
    except OSError:
        return ""


def _write(file: str, text: str) -> None:
    """Replace a file, unless its folder is read-only: the name then holds until the next move."""
    try:
        os.makedirs(os.path.dirname(file), 0o700, exist_ok=True)
        replace_file(file, text.encode(errors="surrogateescape"), mode=0o666)
    except OSError:
        return


def _folder_name(folder: str) -> str:
    return _storable(f"{os.path.basename(folder)}@{zlib.crc32(os.fsencode(folder)):08x}")


def _storable(name: str) -> str:
    return "".join(each if each.isprintable() else "?" for each in name[-MAX_NAME:])
