"""The report about an agent, and the copies of a memory, as JSON."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from node.http.endpoint import Exchange
from node.operations.agents import AgentName
from node.operations.holdings import AgentHoldings
from node.operations.memory_reads import CopiesInput, MemoryCopies
from node.operations.operation import project_label
from storage.model import AgentId, id_text, iso_time
from storage.rows.holdings import Inventory

if TYPE_CHECKING:
    from node.services import Services


def memory_copies_view(exchange: Exchange[CopiesInput], found: MemoryCopies) -> dict[str, Any]:
    """Peers that hold a copy, and deliveries: records of sending one to an agent or a node."""
    label = exchange.services.agents.label
    return {
        "holders": [{"node_id": each.peer_id.hex(), "state": each.state} for each in found.holders],
        "deliveries": [
            {
                # a diff is one signed version of a memory
                "diff_id": each.diff_id.hex() if each.diff_id else None,
                "agent_id": label(each.recipient) if each.to_agent else None,
                "node_id": None if each.to_agent else each.recipient.hex(),
                "status": each.status,
                "at": iso_time(each.at),
            }
            for each in found.deliveries
        ],
        "hasMore": found.more,
    }


def holdings_view(exchange: Exchange[AgentName], held: AgentHoldings) -> dict[str, Any]:
    """The report on the data held about an agent: counts, names and dates; no contents."""
    services, found, profile = exchange.services, held.found, held.profile
    # A "cell" is a memory as an agent stored it, not a summary.
    since = min(
        (each.oldest for each in found.memories.groups if each.kind == "cell"), default=None
    )
    return {
        "agent": held.name,
        "id": None if held.agent_id is None else id_text(held.agent_id),
        "state": held.state,
        "project": None if profile is None else project_label(services, profile.project_id),
        "read_policy": None if profile is None else profile.read_policy.value,
        "node_id": services.local.node_id.hex(),
        "at": iso_time(held.at),
        "since": iso_time(since),
        **held_view(services, found.memories, held.readers, services.agents.label),
        "records": dict(found.records),  # rows with the agent's id, counted by table
        "erasures": [
            {
                "erasure_id": each.erasure_id,
                "state": each.state,
                "pending": each.is_pending,
                "requested_at": iso_time(each.requested_at),
                "due_by": iso_time(each.due_by),
            }
            for each in found.erasures
        ],
        "retention": held.retention,
    }


def held_view(
    services: Services,
    found: Inventory,
    readers: Sequence[tuple[str, int]],
    name_of: Callable[[AgentId], str],
) -> dict[str, Any]:
    """Memories by group, their readers, copies at peers and legal holds."""
    addresses = {each.node_id: each.address for each in services.mesh.members()}
    return {
        "memories": [
            {
                "agent": name_of(each.agent_id),
                "kind": each.kind,
                "visibility": each.visibility,
                "project": project_label(services, each.project_id),
                "state": each.state,
                "count": each.n,
                "oldest": iso_time(each.oldest),
                "newest": iso_time(each.newest),
                "expiring": each.expiring,
            }
            for each in found.groups
        ],
        "readers": [{"agent": name, "memories": n} for name, n in readers],
        "copies": [
            {
                "node_id": each.peer_id.hex(),
                "address": addresses.get(each.peer_id),
                "stored": each.stored,
                "possible": each.possible,  # sent, but not acknowledged
            }
            for each in found.copies
        ],
        "holds": [
            {
                "hold": each.hold_id,
                "covers": each.covers,  # agent, project or memory
                "ground": each.ground,  # the legal basis
                "placed_by": each.placed_by,
                "placed_at": iso_time(each.placed_at),
            }
            for each in found.holds
        ],
    }
