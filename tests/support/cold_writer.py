"""Programs that use the cold index until they are killed, or on a disk that fills up.

python -m tests.support.cold_writer write FOLDER STEP | fill FOLDER
"""

from __future__ import annotations

import itertools
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

import numpy as np
import pytest

from storage.cold.entries import Entry
from storage.cold.files import MIN_FREE_BYTES, Progress
from storage.cold.index import ColdIndex
from storage.cold.segment import Damaged, key_of_id, keys_of_ids
from storage.text.terms import key_of

DIMENSION = 128
BATCH = 20
ROUNDS = 4


def entry(number: int) -> Entry:
    vector = np.random.default_rng(number).standard_normal(DIMENSION).astype(np.float32)
    text = f"note unique{number} about topic{number % 7}"
    return Entry(b"memory%010d" % number, b"agent number one", None, text, vector)


def opened(folder: Path) -> ColdIndex:
    index = ColdIndex(folder, "model", DIMENSION)
    index.open()
    return index


def add(index: ColdIndex, batch: int) -> None:
    """Add a batch; the progress is the number of batches so far."""
    entries = [*map(entry, range(batch * BATCH, (batch + 1) * BATCH))]
    index.apply(keys_of_ids(each.id for each in entries), entries)
    index.progress = Progress("database", str(batch + 1), None)


def held(index: ColdIndex, numbers: Iterable[int]) -> set[int]:
    return {int(each[6:]) for each in index.holds([entry(number).id for number in numbers])}


def has_traces(folder: Path, number: int) -> bool:
    """Whether any file has the id, the key, the code or the rare word of an entry."""
    data, made = b"".join(each.read_bytes() for each in folder.iterdir()), entry(number)
    assert made.vector is not None
    code = np.rint(made.vector / (np.abs(made.vector).max() / np.float32(127))).astype(np.int8)
    keys = np.array([key_of_id(made.id), key_of(f"unique{number}")], np.int64)
    return any(each in data for each in (made.id, code.tobytes(), *(x.tobytes() for x in keys)))


def write(folder: Path, lines: int) -> None:
    """Save, erase and merge; SIGKILL ends it after so many lines of the code for the files.

    A file beside the folder tells how far it has come.
    """
    left = itertools.count(lines, -1)

    def trace(frame: object, event: str, _: object) -> object:
        if event == "line" and not next(left):
            os.kill(os.getpid(), signal.SIGKILL)
        return trace

    watched = (f"{os.sep}cold{os.sep}", "durable_files")
    index = opened(folder)
    for batch in range(ROUNDS):
        sys.settrace(None)
        add(index, batch)
        sys.settrace(
            lambda at, *_: (any(x in at.f_code.co_filename for x in watched) and trace) or None
        )
        index.save()
        folder.with_suffix(f".saved{batch}").touch()
        index.wipe([entry(batch * BATCH).id])
        folder.with_suffix(f".erased{batch}").touch()
        while index.merge():
            pass


def write_until_killed(root: Path, step: int) -> None:
    """`write` in one child after another, each killed `step` lines later, until one finishes."""
    for lines in itertools.count(0, step):
        if not (child := os.fork()):
            write(root / str(lines), lines)
            os._exit(0)
        code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        if code != -signal.SIGKILL:
            sys.exit(code)


def fill(disk: Path) -> None:
    """Needs a mount namespace of its own."""
    size = f"size={MIN_FREE_BYTES + (4 << 20)}"
    subprocess.run(["mount", "-t", "tmpfs", "-o", size, "none", disk], check=True)
    folder, filler = disk / "cold", disk / "filler"
    index = opened(folder)
    for batch in range(2):
        add(index, batch)
        index.save()
    add(index, 2)
    names = index.folder.names()
    with filler.open("wb", buffering=0) as data, suppress(OSError):
        while data.write(bytes(1 << 16)):
            pass
    assert shutil.disk_usage(disk).free == 0
    failures = 0
    for failures in itertools.count():  # a page more each time, so each write fails
        os.truncate(filler, filler.stat().st_size - 4_096 * bool(failures))
        with suppress(OSError):
            index.save()
            break
        assert index.folder.names() == names
        assert (index.rows, opened(folder).rows) == (3 * BATCH, 2 * BATCH)
    assert failures > 1
    with pytest.raises(OSError, match="No space"):
        index.merge()
    assert opened(folder).rows == 3 * BATCH
    with pytest.raises(Damaged, match="too full"):  # the node then deletes the files
        index.wipe([entry(0).id])
    index.clear()
    assert not has_traces(folder, 0)
    filler.unlink()
    add(index, 1)
    index.save()
    assert held(opened(folder), range(3 * BATCH)) == {*range(BATCH, 2 * BATCH)}


if __name__ == "__main__":
    if sys.argv[1] == "fill":
        fill(Path(sys.argv[2]))
    else:
        write_until_killed(Path(sys.argv[2]), int(sys.argv[3]))
