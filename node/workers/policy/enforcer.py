"""The step of retention that enforces the rules, and what it remembers between runs."""

from __future__ import annotations

import logging
from collections.abc import Callable
from datetime import datetime, timedelta
from typing import Final

import msgspec

from node.memory.context import WriteContext
from node.workers.policy import due_memories
from node.workers.policy.grace import RuleGrace, SeenRules
from node.workers.policy.rules import Policy, Rule
from storage.errors import MnemeshError
from storage.model import iso_time
from storage.rows.local import node_state

log = logging.getLogger(__name__)

RETRY: Final = timedelta(minutes=1)
"""The wait after a run that has left memories, because it failed or because they were locked."""


class Enforcer:
    """Enforces the rules that `configured` returns."""

    def __init__(self, context: WriteContext, configured: Callable[[], tuple[Rule, ...]]) -> None:
        self.backlog: str | None = None
        """Which rules the last run has left behind."""
        self._context = context
        self._configured = configured
        self._grace: RuleGrace | None = None
        self._stored: SeenRules | None = None
        self._tried_at: datetime | None = None

    def policy(self) -> Policy:
        """The configured rules, even during their minute."""
        return Policy(self._configured(), self._context)

    async def waits_until(self) -> datetime | None:
        """The end of the minute of rules that have just changed."""
        grace = await self._read_grace()
        return grace.follow(self._configured(), self._context.now())

    async def wants_run(self) -> bool:
        """Whether to run before the schedule says so. The active process calls this often."""
        grace = await self._read_grace()
        until = await self.waits_until()
        if until is not None and grace.seen != self._stored:
            data = {"due_at": iso_time(until), "warning": [*self.policy().warnings()]}
            log.warning(
                "new retention rules apply unless they are taken back", extra={"data": data}
            )
        await self._store(grace.seen)
        if not self._configured():
            self.backlog = None
        if until is not None:
            return False
        if self.backlog is not None and self._tried_at is not None:
            return abs(self._context.now() - self._tried_at) >= RETRY
        return not grace.seen.has_run

    async def end_wait(self) -> None:
        """Let the configured rules apply at once, as an operator has asked."""
        await self.waits_until()
        grace = await self._read_grace()
        grace.end_wait()

    async def run(self, now: datetime) -> int:
        """Delete what is due at that time, unless the rules wait; returns the number."""
        if await self.waits_until() is not None:
            return 0
        policy = self.policy()

        def is_current() -> bool:
            return self._configured() == policy.rules

        try:
            count = await due_memories.delete_due(self._context, policy, now, is_current)
            if is_current():
                await self._finish(policy, now)
        except MnemeshError as error:
            self.backlog = f"the retention rules cannot be enforced: {error}"
            raise
        finally:
            self._tried_at = self._context.now()
        return count

    async def _finish(self, policy: Policy, now: datetime) -> None:
        """Count what is left instead of trusting the run, and record the run."""
        covered = await due_memories.coverage(self._context, policy, now)
        left = [
            f"{rule.key}: {found.due - found.held:,}"
            for rule, found in covered.items()
            if found.due > found.held
        ]
        self.backlog = f"memories are past their TTL ({', '.join(left)})" if left else None
        grace = await self._read_grace()
        grace.note_run(policy.rules)
        await self._store(grace.seen)

    async def _read_grace(self) -> RuleGrace:
        if self._grace is None:
            encoded = await self._context.db.read(node_state.get, node_state.SEEN_RULES)
            stored = msgspec.json.decode(encoded, type=SeenRules) if encoded else None
            grace = RuleGrace(stored, self._context.now())
            self._stored = self._stored or grace.seen  # another task may have read it meanwhile
            self._grace = self._grace or grace
        return self._grace

    async def _store(self, seen: SeenRules) -> None:
        if seen != self._stored:
            encoded = msgspec.json.encode(seen)
            await self._context.db.transact(node_state.put, node_state.SEEN_RULES, encoded)
            self._stored = seen
