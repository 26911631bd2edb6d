"""Holds back changed rules for a minute, in which a mistake can be taken back. No IO.

Any change counts, since even removing a rule can expose its memories to a later, shorter one. No
rule deletes anything during that minute.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime, timedelta
from hashlib import sha256
from typing import Final

import msgspec

from node.workers.enforced_ttls import GRACE
from node.workers.policy.rules import Rule

LAST_GRACE: Final = timedelta(hours=1)
"""A start repeats the minute only for this long. Otherwise, a node that runs for seconds at a time
would never enforce its rules."""


class SeenRules(msgspec.Struct, frozen=True):
    """What a start needs in order to recognise new rules. A digest keeps their names out of it."""

    digest: str
    first_seen: datetime
    has_run: bool = False


class RuleGrace:
    """When the configured rules may delete."""

    def __init__(self, stored: SeenRules | None, now: datetime) -> None:
        self.seen = stored or SeenRules(_digest(()), now, has_run=True)
        is_settled = self.seen.has_run or now - self.seen.first_seen > LAST_GRACE
        self._until = None if is_settled else now + GRACE

    def follow(self, rules: Sequence[Rule], now: datetime) -> datetime | None:
        """Take note of the configured rules; returns the end of their minute while it lasts."""
        digest = _digest(rules)
        if digest != self.seen.digest:
            self.seen = SeenRules(digest, now, has_run=not rules)
            self._until = now + GRACE if rules else None
        elif self._until is not None:  # a clock that is set back must not prolong the wait
            self._until = min(self._until, now + GRACE) if now < self._until else None
        return self._until

    def end_wait(self) -> None:
        """End the minute now."""
        self._until = None

    def note_run(self, rules: Sequence[Rule]) -> None:
        """Record that these rules have been enforced."""
        if _digest(rules) == self.seen.digest:
            self.seen = msgspec.structs.replace(self.seen, has_run=True)


def _digest(rules: Sequence[Rule]) -> str:
    return sha256(msgspec.json.encode(rules)).hexdigest()
