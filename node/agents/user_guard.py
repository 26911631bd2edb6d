"""Refuses a write that has lost its user.

A program loses a user easily: in a thread, by a missing key, or through a model that leaves out an
argument. The person's words would then be a general memory, which every user reads and no erasure
of hers reaches. So once an agent has been called for a user, it takes a general memory only from a
call that says so.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Collection

from storage.errors import InvalidInput, MnemeshError
from storage.model import AgentId, AgentProfile
from storage.postgres.pool import Database
from storage.rows.mesh import registry

log = logging.getLogger(__name__)


class UserRequired(InvalidInput):
    """A write has neither a user nor the mark `general`, and its agent serves users."""

    code = "user_required"


class UserGuard:
    """Knows which agents of this node serve users."""

    def __init__(self, db: Database) -> None:
        self._db = db
        self.store: Callable[[Collection[AgentId]], Awaitable[None]] = self._store_in_database
        """Makes the knowledge last. A reader tells the active node instead."""
        self._noted: set[AgentId] = set()
        """Those that have had their first user since their profiles were read."""
        self._unsaved: set[AgentId] = set()

    def serves_users(self, agent: AgentProfile) -> bool:
        return agent.serves_users or agent.id in self._noted

    def note(self, agent_id: AgentId) -> None:
        """Record that an agent is called for a user. It counts at once, and `save` stores it."""
        if agent_id not in self._noted:
            self._noted.add(agent_id)
            self._unsaved.add(agent_id)

    async def save(self) -> None:
        """Store what was noted. After a failure, the next call tries again."""
        if not self._unsaved:
            return
        saving = self._unsaved
        self._unsaved = set()
        try:
            await self.store(saving)
            saving = set()
        except MnemeshError as error:  # the call itself has succeeded
            log.warning("it is not stored yet that an agent serves users: %s", error)
        finally:
            self._unsaved |= saving

    async def _store_in_database(self, agent_ids: Collection[AgentId]) -> None:
        await self._db.transact(registry.mark_serving_users, agent_ids)

    def check_write(self, agent: AgentProfile) -> None:
        """Raises UserRequired unless a write without the mark `general` may be stored."""
        if agent.user_id is None and self.serves_users(agent):
            raise UserRequired(
                f"the agent {agent.name} serves users, and this write names none. Add `user_id` "
                "(`--user ID` in a command). If the write belongs to no user, add `general: true` "
                "(`--general` in a command), or enclose it in `mnemesh.without_user()` in Python "
                "or `withoutUser` in TypeScript. Upgrade a command or hook from before 0.10"
            )
