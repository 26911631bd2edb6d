"""Logging to files and standard error: levels, rotation, and suppression of repeated lines.

`log_lines.py` decides what a line shows.
"""

from __future__ import annotations

import logging
import os
import sys
import time
from collections import deque
from collections.abc import Callable, Hashable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final, TextIO

from node.telemetry.log_lines import OWN_LOGGERS, JsonLines, Pretty, describe, identity

MAX_FILE_BYTES: Final = 10_000_000
KEEP_DAYS: Final = 14
MAX_FILES: Final = 50
"""Maximum number of files, whatever their age, so that logs take at most 500 MB."""
MAX_REPEATS: Final = 1_000
"""Maximum distinct lines whose repetitions are tracked."""
MAX_RECENT: Final = 500
"""Recent warnings and errors kept for the telemetry API."""
REPEAT_S: Final = 60.0
"""Seconds after which a repeated line is written again, with its count."""


@dataclass(frozen=True, slots=True)
class LogSettings:
    """What is logged where."""

    level: str = "info"  # minimum level: debug, info, warning or error
    format: str = "auto"  # on standard error: text, json, or text on a terminal only
    keep_days: int = KEEP_DAYS  # age at which a file is deleted


class DailyFile(logging.Handler):
    """Writes `daemon-YYYY-MM-DD.log` with mode 0600; at 10 MB it is rotated with a time suffix.

    Files older than `keep_days` are deleted. A failed write is reported on standard error, without
    the line's text.
    """

    def __init__(
        self,
        folder: Path,
        *,
        max_bytes: int = MAX_FILE_BYTES,
        keep_days: int = KEEP_DAYS,
        now: Callable[[], datetime] = lambda: datetime.now(UTC),
    ) -> None:
        super().__init__()
        self._folder = folder
        self._max_bytes = max_bytes
        self._keep = timedelta(days=keep_days)
        self._now = now
        self._path: Path | None = None
        self._descriptor = -1
        self._size = 0

    def emit(self, record: logging.LogRecord) -> None:
        """Append one line."""
        try:
            self._write(self.format(record).encode("utf-8", "replace") + b"\n")
        except (OSError, ValueError, TypeError):
            self.handleError(record)

    def handleError(self, record: logging.LogRecord) -> None:
        """See `report_failure`."""
        report_failure(record)

    def close(self) -> None:
        """Close the file; a later line opens it again."""
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1
        super().close()

    def _write(self, line: bytes) -> None:
        now = self._now()
        path = self._folder / f"daemon-{now:%Y-%m-%d}.log"
        if self._descriptor < 0 or path != self._path:
            self._open(path)
        if self._size and self._size + len(line) > self._max_bytes:
            path.rename(self._free_name(path, now))
            self._open(path)
        os.write(self._descriptor, line)
        self._size += len(line)

    def _open(self, path: Path) -> None:
        if self._descriptor >= 0:
            os.close(self._descriptor)
        self._descriptor = -1
        flags = os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_NOFOLLOW
        self._descriptor = os.open(path, flags, 0o600)
        self._size = os.fstat(self._descriptor).st_size
        self._path = path
        oldest = f"daemon-{self._now() - self._keep:%Y-%m-%d}"
        files = sorted(self._folder.glob("daemon-*.log"), reverse=True)
        for position, file in enumerate(files):
            if file.name < oldest or position >= MAX_FILES:
                file.unlink(missing_ok=True)

    def _free_name(self, path: Path, now: datetime) -> Path:
        """The path for a rotated file; its time suffix exceeds all of that day, to sort by age."""
        suffixes = (old.name.split(".")[1] for old in path.parent.glob(f"{path.stem}.*.log"))
        newest = max((int(suffix) for suffix in suffixes if suffix.isdecimal()), default=-1)
        number = max(int(f"{now:%H%M%S}{now.microsecond // 1000:03d}"), newest + 1)
        return path.with_suffix(f".{number:09d}.log")


class _Console(logging.StreamHandler[TextIO]):
    def handleError(self, record: logging.LogRecord) -> None:
        report_failure(record)


@dataclass(slots=True)
class _Repeats:
    """The repetitions of one line since it was written."""

    until: float  # monotonic time at which the count is logged
    count: int = 0
    last: logging.LogRecord | None = None


class Repeats(logging.Handler):
    """Forwards lines to other handlers; a repeated line only once a minute, with its count.

    Lines that differ only in numbers count as equal. Lines with different request ids do not, and
    debug lines are always forwarded.
    """

    def __init__(
        self, targets: Sequence[logging.Handler], clock: Callable[[], float] = time.monotonic
    ) -> None:
        super().__init__()
        self._targets = targets
        self._clock = clock
        self._seen: dict[Hashable, _Repeats] = {}  # in the order of `until`

    def emit(self, record: logging.LogRecord) -> None:
        """Forward a line or count it, and write the counts that are due."""
        now = self._clock()
        self._write_due(now)
        if record.levelno <= logging.DEBUG:
            self._pass_on(record)
            return
        key = identity(record)
        if repeats := self._seen.get(key):
            repeats.count += 1
            repeats.last = logging.makeLogRecord(
                {"levelno": record.levelno, "line": describe(record)}  # without its traceback
            )
            return
        self._seen[key] = _Repeats(now + REPEAT_S)
        self._pass_on(record)

    def close(self) -> None:
        """Write all counts and close the other handlers."""
        self._write_due(float("inf"))
        for target in self._targets:
            target.close()
        super().close()

    def _write_due(self, now: float) -> None:
        while self._seen:
            key, repeats = next(iter(self._seen.items()))
            if repeats.until > now and len(self._seen) < MAX_REPEATS:
                return
            del self._seen[key]
            if repeats.last is not None:
                line = repeats.last.__dict__["line"]
                line["data"] = line.get("data", {}) | {"repeated": repeats.count}
                self._pass_on(repeats.last)
                if repeats.until <= now < float("inf"):
                    self._seen[key] = _Repeats(now + REPEAT_S)

    def _pass_on(self, record: logging.LogRecord) -> None:
        for target in self._targets:
            target.handle(record)


class RecentLines(logging.Handler):
    """Keeps the last 500 warnings and errors, as `log_lines.describe` formats them."""

    def __init__(self) -> None:
        super().__init__()
        self._lines: deque[dict[str, Any]] = deque(maxlen=MAX_RECENT)

    def emit(self, record: logging.LogRecord) -> None:
        """Keep a line."""
        if record.levelno >= logging.WARNING:
            self._lines.append(describe(record))

    def lines(self, limit: int) -> list[dict[str, Any]]:
        """The last lines, newest first."""
        return [*reversed(self._lines.copy())][:limit]


RECENT: Final = RecentLines()
"""The recent warnings and errors of this process."""


QUIET: Final = ("a2a",)
"""Libraries that log each refused request as an error, which would fill the log."""


@contextmanager
def open_logs(
    folder: Path | None,
    settings: LogSettings | None = None,
    *,
    console: TextIO | None = None,
) -> Iterator[None]:
    """Log to files in `folder` and to `console` until the block ends.

    Replaces the handlers of the root logger meanwhile. Libraries log only warnings and above.
    """
    settings = settings or LogSettings()
    targets: list[logging.Handler] = [RECENT]
    if folder is not None:
        targets.append(DailyFile(folder, keep_days=settings.keep_days))
        targets[-1].setFormatter(JsonLines())
    if console is not None:
        is_text = settings.format == "text" or (settings.format == "auto" and console.isatty())
        targets.append(_Console(console))
        targets[-1].setFormatter(Pretty(colour=console.isatty()) if is_text else JsonLines())
    root = logging.getLogger()
    former = root.handlers[:]
    former_level = root.level
    former_levels = {name: logging.getLogger(name).level for name in (*OWN_LOGGERS, *QUIET)}
    handler = Repeats(targets)
    root.handlers[:] = [handler]
    root.setLevel(logging.WARNING)
    set_level(settings.level)
    for name in QUIET:
        logging.getLogger(name).setLevel(logging.CRITICAL)
    try:
        yield
    finally:
        root.handlers[:] = former
        root.setLevel(former_level)
        for name, old in former_levels.items():
            logging.getLogger(name).setLevel(old)
        handler.close()


def set_level(level: str) -> None:
    """Set the log level; libraries stay at warning or above."""
    for name in OWN_LOGGERS:
        logging.getLogger(name).setLevel(level.upper())


def report_failure(record: logging.LogRecord) -> None:
    """Write on standard error that a line was lost, with the source location of the log call."""
    with suppress(OSError, ValueError):  # it is closed, so nothing is left to report to
        if sys.stderr is not None:
            sys.stderr.write(f"a log line of {record.module}:{record.lineno} was lost\n")
