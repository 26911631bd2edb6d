"""Issues the cards of this node's agents, signed by the agent and then by the node.

A card binds an agent's public key to a project and to its home node, the node that hosts it.
"""

from __future__ import annotations

from collections.abc import Collection

from msgspec import UNSET

from storage.errors import NotHome, ScopeErased
from storage.identity import clock, records
from storage.identity.access_list import Card
from storage.identity.keyring import public_bytes
from storage.local_node import LocalNode
from storage.model import AgentId, ProjectId, Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.rows.mesh import registry


async def issue_missing(
    tx: Tx, node: LocalNode, writers: Collection[tuple[AgentId, ProjectId]] = ()
) -> int:
    """Issue missing and outdated cards of this node's agents; returns their number.

    Each agent gets a card in its own project. `writers` are further (agent, project) pairs that
    need one, because the agent gossips a memory to the members of that project.
    """
    missing = await registry.without_card(tx)
    issued = 0
    for agent_id, project_id in sorted(missing | set(writers)):
        try:
            # Only a check: raises if the agent moved away, or it or the project was erased.
            await node.scopes.epochs_for_write(tx, agent_id, project_id)
        except (NotHome, ScopeErased):
            continue
        issued += await issue(tx, node, agent_id, project_id)
    return issued


async def issue(tx: Tx, node: LocalNode, agent_id: AgentId, project_id: ProjectId) -> bool:
    """Sign and insert the card of an agent of this node; False when `put_card` refuses it.

    Also False when the agent's key is not on this node. Reads key files.
    """
    key = node.keys.agent(agent_id)
    if key is None:
        return False
    stamp = node.clock.now()
    public = public_bytes(key)
    name, group, reads_only_group = await registry.card_fields(tx, agent_id)
    body = records.AgentCard(
        public=public,
        project=project_id,
        home=node.node_id,
        hlc=clock.to_bytes(stamp),
        name=records.or_unset(name),
        group=records.or_unset(group),
        only_group=True if reads_only_group else UNSET,
    )
    by_agent = records.sign_bytes(key, records.DOMAIN_CARD, records.encode(body))
    wire = records.sign_bytes(node.identity.private_key, records.DOMAIN_CARD, by_agent)
    handle = node.handle(Scope(ScopeKind.AGENT, agent_id))  # the agent's pseudonym
    card = Card(
        agent_id,
        handle,
        project_id,
        node.node_id,
        public,
        stamp,
        wire,
        name,
        group,
        reads_only_group,
    )
    return await registry.put_card(tx, card)
