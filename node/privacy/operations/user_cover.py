"""What concerns a user without naming them: holds and restrictions of their data, and erasures."""

from __future__ import annotations

from erasure import users
from node.api.operation import Call
from node.privacy.operations.erasures import ErasureSummary, summaries
from storage.model import MemoryId, Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.rows.deletion import erasures, holdings, user_scopes
from storage.rows.privacy import orders
from storage.rows.privacy.orders import Order
from storage.user_scope import UserScope


async def orders_of_data(tx: Tx, user_id: str) -> list[Order]:
    """The open orders for the agents and projects of a user's memories, or that list any."""
    ids: set[MemoryId] = set()
    for agent_id in {agent_id for agent_id, _ in await users.owners(tx, user_id)}:
        user = UserScope.of(Scope(ScopeKind.AGENT, agent_id), user_id)
        ids.update(each.id for each in await user_scopes.memories(tx, user))
    if not ids:
        return []
    numbers = [each.hold_id for each in await holdings.holds(tx, None, [*ids])]
    found = [
        *await orders.select(tx, kind="hold", numbers=numbers),
        *await orders.select(tx, kind="restriction", listing=[*ids]),
    ]
    return [each for each in found if not each.is_ended]


async def open_erasures(call: Call, user_id: str) -> list[ErasureSummary]:
    """The erasures of a user that still run here, or that wait for another node."""
    services = call.services
    owners = [Scope(ScopeKind.AGENT, each.id) for each in services.agents.authors()]
    owners += [Scope(ScopeKind.PROJECT, each) for each in services.access.current.projects]
    handles = [services.local.handle(UserScope.of(each, user_id)) for each in owners]
    ids = await services.db.read(erasures.open_of_scopes, handles)
    return [each for each in await summaries(call, dict.fromkeys(ids)) if not each.confirmed]
