"""Names the file that a memory came from, without revealing where it is on this machine.

Memories are shared with other nodes, so they carry only the names of the file and its folder. A
short hash for each level of the path tells files of the same name apart. It also lets `--sync` find
the memories of a folder whose files are gone, without keeping any state:

    sequence   notes/harbour.md@FILE
    source_id  notes/harbour.md#Gate > Hours@HOME NOTES FILE   (without the spaces)

The hashes include the machine, since `~/notes` on two machines are two sources. Earlier releases
used hashes without it, or the path itself. Those ids are sent as `previous_source_ids`, and the
node renames the memories that have them.
"""

from __future__ import annotations

import hashlib
import os
import re
from base64 import b32encode
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cache, lru_cache
from pathlib import Path, PurePosixPath
from typing import Final
from unicodedata import normalize

MAX_LABEL: Final = 250
"""Maximum bytes of a `source_id` or `sequence`; a longer one is shortened and ends in a hash."""
KEPT_CHARS: Final = 60
"""What a shortened label keeps of its start, and of its end."""
LEVEL: Final = 6
"""Characters per level of a path: 30 bits, and only siblings can be confused."""
MAX_LEVELS: Final = 20
CACHED_FOLDERS: Final = 256
_TRAIL: Final = re.compile(rf"@((?:[a-z2-7]{{{LEVEL}}})+)\Z")


@dataclass(frozen=True, slots=True)
class Origin:
    """A file or folder as a source of memories."""

    name: str
    trail: str  # the hashes of its path; empty for piped input
    path: str  # what earlier releases called it
    earlier_trail: str = ""  # without the machine

    @classmethod
    def of(cls, file: Path) -> Origin:
        resolved = file.resolve()
        home = Path.home().resolve()
        inside = resolved.is_relative_to(home)
        path = PurePosixPath(
            readable(str("~" / resolved.relative_to(home) if inside else resolved))
        )
        machine = os.environ.get("MNEMESH_MACHINE") or f"{_machine()}{home if inside else ''}"
        trail, earlier = (
            _trail_of_folder(salt, path.parent) + _level(f"{salt}{path}")
            for salt in (readable(machine), "")
        )
        return cls("/".join(path.parts[-2:]).lstrip("~/") or path.name, trail, str(path), earlier)

    @property
    def earlier(self) -> Origin:
        """The origin as release 0.3 named it."""
        return replace(self, trail=self.earlier_trail)

    @classmethod
    def of_pipe(cls, copy: Path) -> Origin:
        """Named by its content, so that other input never replaces an earlier import."""
        with copy.open("rb") as stream:
            name = f"standard input {hashlib.file_digest(stream, 'sha256').hexdigest()[:16]}"
        return cls(name, "", name)

    def sequence(self, part: str = "") -> str:
        """The `sequence` of the file, or of a part such as `#sheet 1`."""
        return _with_trail(f"{self.name}{part}", self.trail[-LEVEL:])

    def source_id(self, key: str) -> str:
        """The `source_id` for a key such as `#Gate > Hours`."""
        return _with_trail(f"{self.name}{key}", self.trail)


def trail_of(source_id: str) -> str | None:
    """The trail in a source id; None if `Origin.source_id` did not make it."""
    found = _TRAIL.search(source_id)
    return found[1] if found and "#" in source_id else None


def names_in_source_ids(sources: Iterable[Path]) -> list[str]:
    """Texts of which each memory from these sources has one in its source id, from any release."""
    origins = [Origin.of(source) for source in sources]
    trails = [f"@{trail}" for each in origins for trail in (each.trail, each.earlier_trail)]
    return trails + [normalize("NFC", each.path)[:KEPT_CHARS] for each in origins]


@cache
def _machine() -> str:
    """What tells this machine from others; empty in a container, which is new at each start.

    A host name would change with the network. macOS has no machine id in a file, but records when
    the home folder was made.
    """
    with suppress(OSError):
        return Path("/etc/machine-id").read_text("ascii", "replace").strip()
    with suppress(OSError):
        return str(getattr(Path.home().stat(), "st_birthtime", ""))
    return ""


@lru_cache(CACHED_FOLDERS)
def _trail_of_folder(salt: str, folder: PurePosixPath) -> str:
    levels = [*reversed(folder.parents), folder][1:MAX_LEVELS]
    return "".join(_level(f"{salt}{each}") for each in levels)


def _level(path: str) -> str:
    digest = hashlib.sha256(normalize("NFC", path).encode()).digest()
    return b32encode(digest[:5])[:LEVEL].decode().lower()


def _with_trail(text: str, trail: str) -> str:
    if not trail:
        return label(text)
    room = MAX_LABEL - len(trail) - 1
    raw = text.encode()
    if len(raw) > room:
        text = f"{raw[: room - 18].decode(errors='ignore')}#~{hashlib.sha256(raw).hexdigest()[:16]}"
    return f"{text}@{trail}"


def label(text: str) -> str:
    """A text that is short enough for a label. Stored ids depend on how it is shortened."""
    if len(text.encode()) <= MAX_LABEL:
        return text
    digest = hashlib.sha256(text.encode()).hexdigest()[:16]
    return f"{text[:KEPT_CHARS]}…{text[-KEPT_CHARS:]}~{digest}"


def readable(name: str) -> str:
    """A file name as UTF-8 in any locale, with invalid bytes escaped, such as `\\xe9`."""
    return os.fsencode(name).decode("utf-8", "backslashreplace")
