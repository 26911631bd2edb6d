"""Settings of the section `erasure` in `agent.yaml`, with their bounds."""

from __future__ import annotations

import re
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Final, Literal, NamedTuple

from storage.errors import InvalidInput
from storage.model import NodeId

DAY_MS: Final = 86_400_000
YEAR_MS: Final = 365 * DAY_MS
AUTO: Final = "auto"
MANUAL: Final = "manual"
_WINDOW: Final = re.compile(
    r"([01]?[0-9]|2[0-3]):([0-5][0-9]) ?- ?([01]?[0-9]|2[0-3]):([0-5][0-9])"
)
_DAY: Final = timedelta(days=1)


class Window(NamedTuple):
    """A period of each day, from `start` after midnight in UTC; it may go past midnight."""

    start: timedelta
    length: timedelta

    def includes(self, moment: datetime) -> bool:
        return self._since_start(moment) < self.length

    def next_end(self, moment: datetime) -> datetime:
        """The end of the first window that begins after `moment`."""
        return moment - self._since_start(moment) + _DAY + self.length

    def _since_start(self, moment: datetime) -> timedelta:
        return (moment - datetime.fromtimestamp(0, UTC) - self.start) % _DAY


@dataclass(frozen=True, slots=True)
class ErasureSettings:
    """Settings of a node's erasures. Raises InvalidInput with the key of a wrong value."""

    batch_rows: int = 500  # rows per transaction
    # how erased vectors are removed from RAM: by zeroing their slots or rebuilding the hot graph
    graph: Literal["rebuild", "overwrite"] = "overwrite"
    k_min: int = 5  # minimum memories in a cluster summary, so that it reveals none of them
    backup_window_ms: int | None = None  # age at which backups are deleted; None: not stated
    counts_backups: bool = False  # without a window: there are none until the node makes one
    physical: str = MANUAL  # when files are rewritten: MANUAL, AUTO or a window "02:00-04:00"
    max_offline_ms: int = 30 * DAY_MS  # the further time that a closure gives a silent peer
    due_ms: int = 30 * DAY_MS  # from the request to the closure
    audit_until_ms: int = 6 * YEAR_MS  # how long HMACs of erased ids and their key are kept
    keep_names_ms: int = YEAR_MS  # how long erased agents and projects stay named; 0: not at all
    content_suppression_ms: int = 0  # how long erased texts are refused; 0: not at all
    # nodes whose officers may search and erase this node's data about a person
    officer_nodes: frozenset[NodeId] = frozenset()
    two_keys: bool = False  # whether the erasure of a project needs an approver
    mode: Literal["clear"] = "clear"  # PostgreSQL stores texts unencrypted

    def __post_init__(self) -> None:
        _within("batch_rows", self.batch_rows, 1, 10_000, "1", "10000")
        _within("k_min", self.k_min, 2, 100, "2", "100")
        if self.backup_window_ms is not None:
            _within("backup_window", self.backup_window_ms, 0, 10 * YEAR_MS, "0d", "10y")
        _within("max_offline", self.max_offline_ms, DAY_MS, 1000 * YEAR_MS, "1d", "1000y")
        _within("due", self.due_ms, DAY_MS, 90 * DAY_MS, "1d", "90d")
        _within("audit_until", self.audit_until_ms, YEAR_MS, 100 * YEAR_MS, "1y", "100y")
        _within("keep_names", self.keep_names_ms, 0, 10 * YEAR_MS, "0d", "10y")
        _within("content_suppression", self.content_suppression_ms, 0, 10 * YEAR_MS, "0d", "10y")
        if self.graph not in ("rebuild", "overwrite"):
            raise InvalidInput("erasure.graph: expected rebuild or overwrite")
        if self.mode != "clear":
            raise InvalidInput("erasure.mode: expected clear")
        if self.physical not in (AUTO, MANUAL) and not (self.window and self.window.length):
            raise InvalidInput(
                "erasure.physical: expected auto, manual, or a daily window in UTC such as "
                "02:00-04:00"
            )

    @property
    def window(self) -> Window | None:
        """The daily window for rewrites of the database files, if `physical` is one."""
        match = _WINDOW.fullmatch(self.physical)
        if match is None:
            return None
        start, end = (timedelta(hours=int(match[n]), minutes=int(match[n + 1])) for n in (1, 3))
        return Window(start, (end - start) % _DAY)


def _within(key: str, value: int, low: int, high: int, low_text: str, high_text: str) -> None:
    if not low <= value <= high:
        raise InvalidInput(f"erasure.{key}: must be between {low_text} and {high_text}")
