"""Counts over the function calls that a node makes for one request; no IO."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from typing import NamedTuple


class FunctionCall(NamedTuple):
    """A call of a function that is defined in a file of the repository."""

    thread: int
    file: str
    """Relative to the repository, as `node/app.py`."""
    caller: str | None
    """File of the nearest caller in the repository; None for a task or callback of a library."""
    value: bool = False
    """Whether an argument is the traced value, alone or in a plain collection."""
    worker: bool = False
    """Whether a worker thread runs it, for a blocking call that a task waits for."""


@dataclass(frozen=True, slots=True)
class CallPath:
    """Files in order of first entry with their function calls, and how often the path goes back."""

    files: dict[str, int]
    returns: int

    @property
    def calls(self) -> int:
        """Function calls in all files."""
        return sum(self.files.values())


def path_of(calls: Iterable[FunctionCall]) -> CallPath:
    """The path of a request, from its function calls in order of time.

    A call enters a file when its caller is in another one. Entries of one thread into the same
    file in a row are one entry, so a loop over calls of one other file counts once. `returns` is
    the number of entries into files that were entered before. The return of a function to its
    caller is no entry. Each thread is tracked separately, so the figure does not depend on how
    threads interleave.
    """
    files: Counter[str] = Counter()
    latest: dict[int, str] = {}
    returns = 0
    for call in calls:
        known = call.file in files
        files[call.file] += 1
        if known and call.file in (call.caller, latest.get(call.thread)):
            continue
        latest[call.thread] = call.file
        returns += known
    return CallPath(dict(files), returns)


def value_path(calls: Iterable[FunctionCall]) -> CallPath:
    """The path through the files that receive the traced value as an argument.

    `returns` counts how often the value re-enters one of them, from any thread or function.
    """
    return path_of(call._replace(thread=0, caller=None) for call in calls if call.value)
