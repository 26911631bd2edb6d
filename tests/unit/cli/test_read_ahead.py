"""Entries that are read in a thread."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from node.cli.importing.read_ahead import PAGE, ReadAhead
from node.importing.sources import Entry, ImportItem, SkippedFile


def entries(count: int) -> Iterator[Entry]:
    yield SkippedFile("a.png", "there is no reader for .png")
    for number in range(count):
        yield ImportItem(f"a.md:{number}", {"content": "x"})


@pytest.mark.parametrize("count", [0, 1, PAGE, 3 * PAGE + 1])
def test_all_entries_come_in_their_order(count: int) -> None:
    ahead = ReadAhead(lambda: entries(count))
    assert (list(ahead), ahead.total) == (list(entries(count)), count)


def test_an_error_comes_after_what_was_read() -> None:
    def breaks() -> Iterator[Entry]:
        yield from entries(2)
        raise OSError("the disk is gone")

    every = iter(ReadAhead(breaks))
    assert [next(every) for _ in entries(2)] == list(entries(2))
    with pytest.raises(OSError, match="the disk is gone"):
        next(every)


def test_the_reader_waits_while_too_much_is_held(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.cli.importing.read_ahead.AHEAD_CHARACTERS", 1)
    ahead = ReadAhead(lambda: entries(5 * PAGE))
    every = iter(ahead)
    next(every)
    assert ahead.total is None
    assert len(list(every)) == 5 * PAGE
