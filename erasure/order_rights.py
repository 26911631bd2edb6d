"""Where an order applies, who hears of it, and who may end it. No IO.

A node that holds a project's key may erase in that project, so it may also hold and restrict there.
An agent's home may do so for that agent.
A node in `erasure.officer_nodes` may do so in all shared projects, and outside of any project.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import NamedTuple

from storage.identity.access_list import AccessList
from storage.identity.order_records import Header
from storage.model import AgentId, NodeId, ProjectId, Scope
from storage.rows.privacy.orders import Mandate, Order


class Rights(NamedTuple):
    """The rules as the node `own` applies them at one moment."""

    own: NodeId
    access: AccessList
    officer_nodes: Collection[NodeId]
    has_agent: Callable[[AgentId], bool]

    def is_own(self, mandate: Mandate) -> bool:
        """Whether this node has signed a record."""
        return mandate.is_authentic and mandate.signer == self.own

    def within(self, mandate: Mandate) -> frozenset[ProjectId | None] | None:
        """The projects in which a record counts, with None for no project; None for everywhere."""
        if self.is_own(mandate):
            return None
        if self._is_of_officers(mandate):
            return frozenset((*mandate.granted, *self._shared_with(mandate.signer), None))
        return mandate.granted

    def covers(self, mandate: Mandate, owner: Scope) -> bool:
        """Whether a record counts for all that an agent or project has."""
        within = self.within(mandate)
        if within is None or (mandate.is_authentic and mandate.signer in self._homes(owner)):
            return True
        if projects := self.projects_of(owner):
            return projects <= within
        return None in within and owner.agent_id is not None and self.has_agent(owner.id)

    def is_anywhere(self, owner: Scope | None) -> bool:
        """Whether it is another node's agent outside of projects, whose home no card names."""
        if owner is None or owner.agent_id is None:
            return False
        return not self.has_agent(owner.id) and not self.access.cards_of(owner.id)

    def projects_of(self, owner: Scope | None) -> set[ProjectId]:
        """The projects in which an agent or a project can have data; without an owner, all."""
        if owner is None:
            return {*self.access.project_ids}
        if owner.project_id is not None:
            return {owner.id} & self.access.project_ids
        return {card.project_id for card in self.access.cards_of(owner.id)}

    def audience(self, order: Order) -> set[NodeId]:
        """The other nodes that get an order."""
        header = order.header
        owner = header.owner
        projects = self.projects_of(owner)
        if header.origin == self.own and self.is_anywhere(owner):
            return self.access.nodes().keys() - {self.own}
        if header.origin != self.own:
            projects &= order.mandate.granted | self._shared_with(header.origin)
        members = {one for each in projects for one in self.access.projects[each].nodes}
        if not projects:
            members = {header.origin} & self.access.nodes().keys()
        return members - {self.own}

    def needed(self, order: Order) -> set[NodeId]:
        """Those of its audience that can have more of its data than copies."""
        owner = order.header.owner
        audience = self.audience(order)
        if order.homes is not None:
            return audience.intersection(order.homes)
        if owner is not None and owner.agent_id is not None and not self.is_anywhere(owner):
            return audience & self._homes(owner)
        return audience

    def may_end(self, header: Header, mandate: Mandate) -> bool:
        """Whether a record with this mandate ends an order.

        Only its origin knows what a list or all agents are for, so that node must end such an
        order while it is a member. An adopted one may be a part of what another node has placed.
        """
        if mandate.is_authentic and mandate.signer == header.origin:
            return True
        if header.is_adopted and (self.is_own(mandate) or self._is_of_officers(mandate)):
            return True
        if header.owner is None:
            return self.is_gone(header.origin) and bool(mandate.granted)
        projects = self.projects_of(header.owner)
        return bool(projects) and projects <= mandate.granted

    def is_left_alone(self, order: Order) -> bool:
        """Whether no other node has a say in an order any more, so that this one may end it."""
        return self.is_gone(order.header.origin) and not self.audience(order)

    def is_gone(self, node_id: NodeId) -> bool:
        return node_id != self.own and node_id not in self.access.nodes()

    def _is_of_officers(self, mandate: Mandate) -> bool:
        return mandate.is_authentic and mandate.signer in self.officer_nodes

    def _shared_with(self, node_id: NodeId) -> set[ProjectId]:
        return {each.project_id for each in self.access.shared_with(node_id)}

    def _homes(self, agent: Scope) -> set[NodeId]:
        return {card.home_node for card in self.access.cards_of(agent.id)}
