"""The processes of a run, and the janitor that ends them however the run ends.

Patroni detaches PostgreSQL, and paused processes ignore SIGTERM, so neither a process group nor a
polite stop is enough. The janitor is a process of its own that waits for its input to close, which
also happens when the run is killed. It knows the run's processes by a variable in their
environment, and PostgreSQL's, which overwrite theirs, by their data folder. Linux only.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

MARK: Final = "CLUSTER_RUN"
WAIT_S: Final = 120.0
POLL_S: Final = 0.1


class Stuck(Exception):
    """Something that the run waits for did not happen."""


def until[T](condition: Callable[[], T | None], what: str, seconds: float = WAIT_S) -> T:
    """The first true value of `condition`. Raises Stuck."""
    deadline = time.monotonic() + seconds
    while not (found := condition()):
        if time.monotonic() > deadline:
            raise Stuck(f"waited {seconds:g} s for {what}")
        time.sleep(POLL_S)
    return found


@dataclass(slots=True)
class Process:
    """A program of the run, which logs to `NAME.log` in `root`."""

    name: str
    root: Path
    command: Sequence[str]
    environment: Mapping[str, str]
    user: Mapping[str, Any] = field(default_factory=dict)
    running: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        with (self.root / f"{self.name}.log").open("ab") as log:
            self.running = subprocess.Popen(
                self.command,
                cwd=self.root,
                env={**self.environment, MARK: str(self.root)},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
                **self.user,
            )

    def send(self, number: signal.Signals) -> None:
        assert self.running is not None
        self.running.send_signal(number)

    def end(self, number: signal.Signals = signal.SIGKILL) -> None:
        """Send a signal and wait for the exit. Raises Stuck."""
        process = self.running
        assert process is not None
        process.send_signal(number)
        until(lambda: process.poll() is not None, f"{self.name} to exit")
        self.running = None

    def check(self) -> None:
        """Raise Stuck if it has exited by itself."""
        if self.running is not None and self.running.poll() is not None:
            raise Stuck(f"{self.name} exited with {self.running.returncode}; see {self.name}.log")


def postgres_in(folder: Path) -> list[int]:
    """The processes of the PostgreSQL servers whose data is in or below a folder."""
    return _matching(
        lambda entry: (
            (entry / "comm").read_bytes() == b"postgres\n"
            and (entry / "cwd").readlink().is_relative_to(folder)
        )
    )


def send_all(pids: Iterable[int], number: signal.Signals) -> None:
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, number)


@contextmanager
def janitor(root: Path) -> Iterator[None]:
    """No process of the run in `root` outlives the block, or this process."""
    with subprocess.Popen(
        [sys.executable, "-I", __file__, str(root)], stdin=subprocess.PIPE, start_new_session=True
    ):
        yield


def _matching(belongs: Callable[[Path], bool]) -> list[int]:
    found = []
    for entry in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # it has exited, or is another user's
            if belongs(entry):
                found.append(int(entry.name))
    return found


def _clean_up(root: Path) -> None:
    mark = os.fsencode(f"{MARK}={root}")

    def others() -> set[int]:
        marked = _matching(lambda entry: mark in (entry / "environ").read_bytes().split(b"\0"))
        return {*marked} - {*postgres_in(root)}

    while pids := others():
        send_all(pids, signal.SIGKILL)
        time.sleep(POLL_S)
    send_all(postgres_in(root), signal.SIGCONT)
    send_all(postgres_in(root), signal.SIGQUIT)  # lets them free their shared memory
    with suppress(Stuck):
        until(lambda: not postgres_in(root), "PostgreSQL to exit", 5.0)
    send_all(postgres_in(root), signal.SIGKILL)


if __name__ == "__main__":
    sys.stdin.buffer.read()
    _clean_up(Path(sys.argv[1]))
