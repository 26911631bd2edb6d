"""Log formatting and redaction: ids, reasons, addresses and numbers are shown, memory texts never.

A line has the constant format string of the log call, its arguments, and structured fields:
`log.info("peer admitted", extra={"data": {"peer": ..., "port": ...}})`. Numbers, ids, enums and
errors are always shown, other strings only under the keys in DATA_KEYS. For a library's exception
only the type and the OS error are shown, because drivers quote their input in messages.
"""

from __future__ import annotations

import json
import logging
import re
import traceback
from collections.abc import Hashable, Iterator, Mapping
from datetime import UTC, datetime
from enum import Enum
from pathlib import Path
from subprocess import CalledProcessError
from typing import Any, Final

from storage.errors import MnemeshError, system_reason

WITHHELD: Final = "[withheld]"
MAX_FRAMES: Final = 30
"""Innermost frames of a logged traceback."""
MAX_TEXT: Final = 500  # characters
MAX_ID: Final = 16
"""Maximum length in bytes of a binary value that is logged as an id; secret keys are longer."""
OWN_LOGGERS: Final = ("node", "gossip", "erasure", "storage")

DATA_KEYS: Final = frozenset(
    {
        *("address", "changed", "code", "erasure", "failedSteps", "kind", "method", "path", "peer"),
        *("problem", "project", "reason", "request", "restart", "result", "route", "source"),
        *("state", "step", "todo", "warning", "worker"),
        *("setting", "old_value", "new_value", "rows_of", "due_at"),  # of a reload
    }
)
"""Keys whose string values are logged. They may hold ids of peers and requests, never of agents."""
_FREE_TEXT_KEYS = frozenset(
    {"path", "problem", "reason", "todo", "warning", "old_value", "new_value", "rows_of"}
)
_TOKEN = re.compile(r"[\w.:/@#+\-\[\]]{1,128}", re.ASCII)
_RAISED = re.compile(rb"^([\w.]{1,128}(?:Error|Exception))(?::|$)", re.MULTILINE)
_PLACEHOLDER = re.compile(r"%(?:\((\w+)\))?([-+ #0]*\d*(?:\.\d+)?[a-zA-Z])|%%")


def describe(record: logging.LogRecord) -> dict[str, Any]:
    """The fields of a line: timestamp, level, category, message, data, error."""
    if described := record.__dict__.get("line"):
        return dict(described)
    ours = record.name.split(".", 1)[0] in OWN_LOGGERS
    line: dict[str, Any] = {
        "timestamp": _iso(record.created),
        "level": record.levelname.lower(),
        "category": record.name[:64],
        "message": _message(record) if ours else "message of a library",
    }
    data = _data(getattr(record, "data", None)) if ours else {}
    if not ours:
        data["source"] = f"{record.module}:{record.lineno}"
    if data:
        line["data"] = data
    if record.exc_info and record.exc_info[1] is not None:
        line["error"] = _error(record.exc_info[1])
    return line


def identity(record: logging.LogRecord) -> Hashable:
    """A deduplication key, equal for lines that differ only in numbers and time."""
    arguments = record.args if isinstance(record.args, tuple) else ()
    data = _data(getattr(record, "data", None))
    shown = [*map(_redacted, arguments), *data.values()]
    texts = [str(each) for each in shown if not isinstance(each, int | float)]
    error = record.exc_info[1] if record.exc_info else None
    return record.name, record.lineno, *texts, "" if error is None else reason(error)


class JsonLines(logging.Formatter):
    """Formats each record as one line of JSON."""

    def format(self, record: logging.LogRecord) -> str:
        """See `describe`."""
        return json.dumps(describe(record), ensure_ascii=False, separators=(",", ":"))


class Pretty(logging.Formatter):
    """Readable lines for a terminal, with colours if `colour`."""

    def __init__(self, *, colour: bool) -> None:
        super().__init__()
        self._colour = colour

    def format(self, record: logging.LogRecord) -> str:
        """Time, level, category, message and `key=value`; an error is on the lines below."""
        line = describe(record)
        level = f"{line['level']:<8}"
        if self._colour:
            shade = 31 if record.levelno >= logging.ERROR else 33 if level[0] == "w" else 36
            level = f"\x1b[{shade}m{level}\x1b[0m"
        text = f"{line['timestamp'][11:23]} {level} {line['category']}  {line['message']}"
        for key, value in line.get("data", {}).items():
            text += f" {key}={_quoted(value)}"
        if error := line.get("error"):
            text += f"\n    {error['name']}: {error['message']}"
            text += "".join(f"\n      {frame}" for frame in error["stack"])
        return text


def reason(error: BaseException) -> str:
    """The text of a MnemeshError, or the type of another error, with the system's reason."""
    if isinstance(error, BaseExceptionGroup):
        return "; ".join(dict.fromkeys(reason(inner) for inner in error.exceptions[:8]))[:MAX_TEXT]
    if isinstance(error, CalledProcessError):
        return _exit_reason(error)
    words = str(error)[:MAX_TEXT] if isinstance(error, MnemeshError) else type(error).__name__
    cause = system_reason(error)
    return words if cause is None or cause in words else f"{words}: {cause}"


def _exit_reason(error: CalledProcessError) -> str:
    """The exit status of a subprocess and the type of the last exception in its stderr."""
    raised = _RAISED.findall(error.stderr) if isinstance(error.stderr, bytes) else []
    status = f"exit status {error.returncode}"
    return f"{status}: {raised[-1].decode()}" if raised else status


def _quoted(value: object) -> str:
    text = ",".join(map(str, value)) if isinstance(value, list) else str(value)
    return json.dumps(text, ensure_ascii=False) if re.search(r'[\s="]', text) else text


def _message(record: logging.LogRecord) -> str:
    template = record.msg if isinstance(record.msg, str) else WITHHELD
    if not record.args:
        return template[:MAX_TEXT]
    named = record.args if isinstance(record.args, Mapping) else {}
    rest: Iterator[object] = iter(record.args if isinstance(record.args, tuple) else ())

    def fill(match: re.Match[str]) -> str:
        if match[0] == "%%":
            return "%"
        value = _redacted(named.get(match[1]) if match[1] else next(rest, None))
        exact = isinstance(value, float) and match[2][-1] in "efg"
        return f"%{match[2]}" % value if exact else str(value)

    return _PLACEHOLDER.sub(fill, template)[:MAX_TEXT]


def _redacted(value: object) -> object:
    if isinstance(value, Enum):
        return value.value
    if value is None or isinstance(value, bool | int | float):
        return value
    if isinstance(value, bytes) and len(value) <= MAX_ID:
        return value.hex()
    return reason(value) if isinstance(value, BaseException) else WITHHELD


def _data(values: object) -> dict[str, Any]:
    if not isinstance(values, Mapping):
        return {}
    shown = {key: _value(key, value) for key, value in values.items()}
    known = {key: value for key, value in shown.items() if value != WITHHELD or key in DATA_KEYS}
    hidden = len(shown) - len(known)
    return known | ({"withheld": hidden} if hidden else {})


def _value(key: str, value: object) -> object:
    """The loggable form of a field's value; strings are withheld unless the key is in DATA_KEYS."""
    shown = _redacted(value)
    if shown != WITHHELD or key not in DATA_KEYS:
        return shown
    if isinstance(value, Path):
        value = str(value)
    if isinstance(value, str):
        if key in _FREE_TEXT_KEYS and len(value) <= MAX_TEXT and value.isprintable():
            return value
        return value if _TOKEN.fullmatch(value) else WITHHELD
    if isinstance(value, list | tuple) and len(value) <= 64:
        return [_value(key, each) for each in value if not isinstance(each, list | tuple)]
    return WITHHELD


def _error(error: BaseException) -> dict[str, Any]:
    shown: dict[str, Any] = {"name": type(error).__name__, "message": reason(error)}
    if isinstance(error, MnemeshError):
        shown["code"] = error.code
    if isinstance(error, BaseExceptionGroup):
        shown["errors"] = [_error(inner) for inner in error.exceptions[:8]]
    frames = traceback.extract_tb(error.__traceback__)[-MAX_FRAMES:]
    shown["stack"] = [
        f"{'/'.join(Path(frame.filename).parts[-2:])}:{frame.lineno} {frame.name}"
        for frame in frames
    ]
    return shown


def _iso(seconds: float) -> str:
    moment = datetime.fromtimestamp(seconds, UTC)
    return f"{moment:%Y-%m-%dT%H:%M:%S}.{moment.microsecond // 1000:03d}Z"
