"""Reads the commits and the earlier files of a git repository.

A process for each commit would take minutes. So one `git log` lists all commits with their
changes, and one `git cat-file` hands out the files.
"""

from __future__ import annotations

import hashlib
import os
import subprocess
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from functools import cache
from pathlib import Path
from typing import Final, NamedTuple

MAX_BLOB_BYTES: Final = 256 << 20
"""No parser reads a larger document."""
_SETTINGS: Final = ("core.fsmonitor=false", "log.showSignature=false", "log.follow=false")
"""A user's own settings must neither run programs nor change the output."""
_OF_CALLING_HOOK: Final = ("GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE", "GIT_PREFIX")
_LOG: Final = (
    *("log", "--first-parent", "--diff-merges=first-parent", "--reverse", "--root", "--relative"),
    *("--raw", "-z", "--no-abbrev", "--find-renames", "--no-color", "--encoding=UTF-8"),
    "--format=%H%x00%at%x00%ct%x00%aN%x00%B",
)
_REGULAR_FILE: Final = b"100"
"""Begins the mode of a file that is neither a link nor a submodule."""
_SHA1_CHARS: Final = 40


class GitError(Exception):
    """Git is not installed, or cannot read the repository."""


class Change(NamedTuple):
    """A file before and after a commit. A blob is None if there was no regular file."""

    old_path: Path
    old_blob: str | None
    path: Path
    blob: str | None


class Commit(NamedTuple):
    """A commit on the first-parent line."""

    hash: str
    author: str
    written_at: datetime
    landed_at: datetime  # the same, but never before that of its parent
    committed_at: datetime  # later than `landed_at` after a rebase or an amendment
    message: str
    changes: list[Change]


class Repository:
    """The part of a repository that has a file or folder."""

    def __init__(self, source: Path) -> None:
        source = source.resolve()
        self.folder = source if source.is_dir() else source.parent
        self._pathspec = "." if source.is_dir() else f":(literal){source.name}"

    @classmethod
    def of(cls, source: Path) -> Repository | None:
        """None outside a repository, and in a folder that it ignores. Raises GitError."""
        resolved = source.resolve()
        if not any(os.path.exists(each / ".git") for each in (resolved, *resolved.parents)):  # noqa: PTH110 - False where `Path.exists` raises
            return None
        repository = cls(source)
        is_ignored = repository._ask("check-ignore", "--quiet", "--", os.fspath(resolved))
        return None if is_ignored is not None else repository

    def commits(self) -> list[Commit]:
        """Those that changed this part, oldest first. Raises GitError."""
        if self._ask("rev-parse", "--quiet", "--verify", "HEAD") is None:
            return []
        return self._log("HEAD", "--", self._pathspec)

    def commits_among(self, hashes: Collection[str]) -> list[Commit]:
        """Those that git still has, on any branch or none. Raises GitError."""
        if not hashes:
            return []
        options = ("--no-walk", "--ignore-missing", "--stdin")
        return self._log(*options, "--", self._pathspec, given=_lines(hashes))

    def _log(self, *arguments: str, given: bytes = b"") -> list[Commit]:
        log = self._ask(*_LOG, *arguments, given=given) or b""
        fields = iter(log.split(b"\0")[:-1])
        path_of = cache(lambda name: self.folder / os.fsdecode(name))
        commits: list[Commit] = []
        for field in fields:
            if (start := field.lstrip(b"\n")).startswith(b":"):
                commits[-1].changes.append(_change(start, fields, path_of))
            else:
                commits.append(_commit(start, fields, commits[-1] if commits else None))
        return commits

    def reachable(self, *revisions: str) -> set[str]:
        """The hashes that `git rev-list` selects in the whole repository. Raises GitError."""
        return {*(self._ask("rev-list", *revisions, "--") or b"").decode().split()}

    def is_shallow(self) -> bool:
        return self._ask("rev-parse", "--is-shallow-repository") == b"true\n"

    def ignored_files(self) -> set[Path]:
        """The files and whole folders on the disk that git ignores."""
        options = ("-z", "--others", "--ignored", "--exclude-standard", "--directory")
        return self._paths(self._ask("ls-files", *options, "--", self._pathspec))

    def ignored_among(self, paths: Collection[Path]) -> set[Path]:
        """Those of the paths that git ignores now, whether or not they exist."""
        # Git refuses a path that leads through what has become a link or another repository.
        asked = (path for path in paths if self._is_plain_folder(path.parent))
        names = b"".join(b"./" + bytes(path.relative_to(self.folder)) + b"\0" for path in asked)
        return self._paths(self._ask("check-ignore", "-z", "--stdin", given=names))

    def _is_plain_folder(self, folder: Path) -> bool:
        if folder == self.folder:
            return True
        is_special = folder.is_symlink() or (folder / ".git").exists()
        return not is_special and self._is_plain_folder(folder.parent)

    def _paths(self, names: bytes | None) -> set[Path]:
        return {self.folder / os.fsdecode(name) for name in (names or b"").split(b"\0") if name}

    @contextmanager
    def blobs(self) -> Iterator[Callable[[str], bytes]]:
        """A function that reads a file by its hash; a file that is too large is empty."""
        with self._start("cat-file", "--batch") as process:

            def read(blob: str) -> bytes:
                assert process.stdin is not None
                assert process.stdout is not None
                process.stdin.write(f"{blob}\n".encode())
                process.stdin.flush()
                size = process.stdout.readline().rpartition(b" ")[2].strip()
                if not size.isdigit():
                    raise GitError(f"the repository lacks the object {blob}")
                left = int(size) + 1  # with the line break after it
                if left <= MAX_BLOB_BYTES:
                    return process.stdout.read(left)[:-1]
                while left and (part := process.stdout.read(min(left, 1 << 20))):
                    left -= len(part)
                return b""

            yield read

    def _ask(self, *arguments: str, given: bytes = b"") -> bytes | None:
        """The output of a command; None if it answers "no"."""
        with self._start(*arguments) as process:
            output, errors = process.communicate(given)
        if process.returncode not in (0, 1):
            reason = errors.decode(errors="replace").strip().partition("\n")[0]
            raise GitError(f"git cannot read {self.folder}: {reason}")
        return None if process.returncode else output

    def _start(self, *arguments: str) -> subprocess.Popen[bytes]:
        settings = [part for each in _SETTINGS for part in ("-c", each)]
        environment = {name: os.environ[name] for name in os.environ.keys() - {*_OF_CALLING_HOOK}}
        try:
            return subprocess.Popen(
                ["git", *settings, *arguments],
                cwd=self.folder,
                env=environment,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
            )
        except OSError as error:
            raise GitError(f"git cannot be run in {self.folder}: {error.strerror}") from error


def _lines(texts: Iterable[str]) -> bytes:
    return "".join(f"{each}\n" for each in texts).encode()


def _commit(name: bytes, fields: Iterator[bytes], parent: Commit | None) -> Commit:
    authored, committed, author, message = (next(fields) for _ in range(4))
    committed_at = _time(committed)
    written_at = min(_time(authored), committed_at)
    landed_at = max(written_at, parent.landed_at) if parent else written_at
    return Commit(
        name.decode(),
        author.decode(errors="replace"),
        written_at,
        landed_at,
        max(landed_at, committed_at),
        message.decode(errors="replace").strip(),
        [],
    )


def _time(seconds: bytes) -> datetime:
    # A wrong clock must not put all later commits in the future.
    capped = min(int(seconds or 0), int(datetime.now(UTC).timestamp()))
    return datetime.fromtimestamp(max(capped, 0), UTC)


def _change(summary: bytes, fields: Iterator[bytes], path_of: Callable[[bytes], Path]) -> Change:
    old_mode, mode, old_blob, blob, status = summary.removeprefix(b":").split()
    old_path = path_of(next(fields))
    path = path_of(next(fields)) if status.startswith(b"R") else old_path
    return Change(
        old_path,
        old_blob.decode() if old_mode.startswith(_REGULAR_FILE) else None,
        path,
        blob.decode() if mode.startswith(_REGULAR_FILE) else None,
    )


def paths_of(commits: Iterable[Commit]) -> set[Path]:
    """All that the commits have changed."""
    return {path for each in commits for x in each.changes for path in (x.old_path, x.path)}


def with_earlier_names(paths: Iterable[Path], commits: Sequence[Commit]) -> set[Path]:
    """The paths, and those from which the commits have renamed their files."""
    names = {*paths}
    for commit in reversed(commits):
        names |= {each.old_path for each in commit.changes if each.path in names}
    return names


def has_blob(file: Path, blob: str) -> bool:
    """Whether a file on the disk has exactly this content; False if it cannot be read."""
    try:
        with file.open("rb") as stream:
            header = f"blob {os.fstat(stream.fileno()).st_size}\0".encode()
            algorithm = "sha1" if len(blob) == _SHA1_CHARS else "sha256"
            digest = hashlib.file_digest(stream, lambda: hashlib.new(algorithm, header))
    except OSError:
        return False
    return digest.hexdigest() == blob
