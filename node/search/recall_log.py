"""The recall log, for reviewing what agents find: queries and the ids of their hits.

Off by default, and never sent anywhere. Memory texts are not stored in it but read for display. A
row is deleted with any of its hits, since the query may quote them.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from datetime import timedelta
from typing import Final

from mnemesh.scrub import scrub
from node.agents.directory import AgentDirectory
from node.search.recall import RecallResult
from storage.content import normal_label
from storage.errors import NotHome, ScopeErased
from storage.local_node import LocalNode
from storage.model import AgentId, AgentProfile, ProjectId
from storage.postgres.database_errors import DatabaseUnavailable
from storage.postgres.pool import Database, Tx
from storage.rows.deletion import earlier_rows
from storage.rows.deletion.earlier_rows import EarlierRow
from storage.rows.maintenance import logged_recalls
from storage.rows.maintenance.logged_recalls import LoggedRecall

MAX_WAITING: Final = 1_000
"""Maximum recalls buffered for the next write; beyond it the oldest are dropped."""
MAX_QUERY_CHARS: Final = 2_000
"""Maximum characters stored of a query."""


class RecallLog:
    """Collects recalls and stores them each second."""

    def __init__(
        self,
        db: Database,
        agents: AgentDirectory,
        node: LocalNode,
        is_on: Callable[[], bool],
    ) -> None:
        self._node = node
        self._db = db
        self._agents = agents
        self.is_on = is_on
        """Whether recalls are logged; those with a vector but no query text never are."""
        self._waiting: deque[LoggedRecall] = deque(maxlen=MAX_WAITING)

    def add(self, agent: AgentProfile, query: str, found: RecallResult, seconds: float) -> None:
        """Buffer a recall, if logging is on and it has a query text; never blocks.

        A recall across users is left out, since no single user's erasure would find it.
        """
        if not query or not self.is_on() or agent.users.all_users:
            return
        self._waiting.append(
            LoggedRecall(
                agent_id=agent.id,
                project_id=agent.project_id,
                user_id=agent.user_id,
                query=normal_label(scrub(query), "query")[:MAX_QUERY_CHARS],
                memory_ids=[hit.memory.id for hit in found.hits],
                scores=[hit.score for hit in found.hits],
                duration_ms=seconds * 1000,
                created_at=self._node.wall(),
            )
        )

    async def run(self) -> None:
        """Store what was collected each second until cancelled."""
        while True:
            await self._db.activity.pause(1.0)
            # An empty buffer proves nothing, so it clears a failure only once logging is off.
            if self._waiting or not self.is_on():
                with self._node.health.attempt("recall log"):
                    await self.store()

    async def store(self) -> None:
        """Store the buffer, except for erased agents or projects and agents now on other nodes."""
        if not self._waiting:
            return
        waiting = self._waiting
        self._waiting = deque(maxlen=MAX_WAITING)
        known = [each for each in waiting if self._agents.get(each.agent_id) is not None]
        try:
            await self._db.transact(self._insert, known)
        except DatabaseUnavailable:  # nothing was stored, and a retry can succeed
            self._waiting = deque([*known, *self._waiting], maxlen=MAX_WAITING)
            raise

    async def _insert(self, tx: Tx, recalls: Sequence[LoggedRecall]) -> None:
        keys = {(each.agent_id, each.project_id) for each in recalls}
        is_open = {key: await self._is_open(tx, *key) for key in keys}
        kept = [each for each in recalls if is_open[each.agent_id, each.project_id]]
        origins = [
            EarlierRow.captured(
                each.agent_id,
                each.project_id,
                each.user_id,
                each.created_at - timedelta(milliseconds=each.duration_ms),
            )
            for each in kept
        ]
        refused = await earlier_rows.refusals(tx, self._node.scopes.handle_key, origins)
        await logged_recalls.insert(tx, [one for at, one in enumerate(kept) if at not in refused])

    async def _is_open(self, tx: Tx, agent_id: AgentId, project_id: ProjectId | None) -> bool:
        """Whether agent and project accept writes; an erasure of either waits for the commit."""
        try:
            await self._node.scopes.epochs_for_write(tx, agent_id, project_id)
        except (ScopeErased, NotHome):
            return False
        return True
