"""Exchanges cards: the signed public keys of agents, and each node's own keys and clock.

They are sent when a link opens and when they change; invalid ones are counted and ignored.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field

from erasure.tombstone import purge_with_derived
from gossip.cores.limits import PeerEvent
from gossip.drivers.links.channel import PeerChannel
from gossip.drivers.links.links import Links
from gossip.members import Members
from gossip.replica import Replica
from gossip.wire.codec import paginate
from gossip.wire.field_limits import CARDS_PER_PAGE
from gossip.wire.messages import Cards
from storage.errors import InvalidInput
from storage.identity import clock, records
from storage.identity.access_list import Card, ProjectAccess
from storage.identity.clock import ObserveResult
from storage.identity.keyring import public_bytes
from storage.identity.record_verification import Unverifiable, open_card
from storage.identity.records import BadSignature, InvalidRecord, NodeCard
from storage.model import AgentId, MemoryId, NodeId, ProjectId, Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.rows.deletion import scopes, tombstones
from storage.rows.knowledge import graphs
from storage.rows.local import node_state
from storage.rows.memory import memories
from storage.rows.mesh import registry
from storage.signers import agent_cards, peer_keys
from storage.signers.peer_keys import KeyProof

PURGE_PAGE = 1_000


@dataclass(eq=False)
class CardExchange:
    """Issues, sends and receives cards."""

    replica: Replica
    links: Links
    members: Members
    retry_unverified: Callable[[], None]
    want_older: Callable[[ProjectId], None]  # has repair look at all memories again
    _without_home: set[tuple[ProjectId, AgentId]] = field(default_factory=set, init=False)
    _announced_hlc: int = field(default=0, init=False)  # of the newest agent card sent to peers

    def messages_for(self, channel: PeerChannel) -> list[Cards]:
        """This node's own card, the proof of its keys, and the agent cards that a new link gets."""
        replica = self.replica
        node = replica.node
        proof = peer_keys.prove(node.node_id, node.keys)
        signed_proof = records.sign_record(node.identity.private_key, records.DOMAIN_CARD, proof)
        wires = [signed_proof, node_card(replica)]
        wires += [
            card.wire
            for card in _cards(replica, channel.shared_projects)
            if self.members.peers[channel.peer_id].has_records
            or card.home_node == replica.node.node_id
        ]
        return [Cards(page) for page in paginate(wires, CARDS_PER_PAGE)]

    def agent_messages(self, projects: Collection[ProjectId]) -> list[Cards]:
        """All agent cards of these projects."""
        wires = [card.wire for card in _cards(self.replica, projects)]
        return [Cards(page) for page in paginate(wires, CARDS_PER_PAGE)]

    async def issue_missing(self, writers: Iterable[tuple[AgentId, ProjectId]]) -> None:
        """Issue and send the cards that agents of this node lack before they share in a project.

        This includes the node's default agent, which owns the generated summaries of every project.
        """
        replica = self.replica
        projects = replica.access.current.projects
        missing = {
            (agent, project)
            for agent, project in writers
            if project in projects and not projects[project].has_home(agent)
        }
        if not missing:
            return
        if await replica.db.transact(agent_cards.issue_missing, replica.node, missing):
            await replica.access.reload(replica.db)
            self.announce()

    def announce(self) -> None:
        """Send this node's new agent cards to the peers of their projects."""
        own = [
            card
            for project in self.replica.access.current.projects.values()
            for card in project.cards.values()
            if card.home_node == self.replica.node.node_id and card.hlc > self._announced_hlc
        ]
        self._announced_hlc = max((card.hlc for card in own), default=self._announced_hlc)
        for channel in self.links.live():
            wires = [card.wire for card in own if card.project_id in channel.shared_projects]
            for page in paginate(wires, CARDS_PER_PAGE):
                self.members.tell(channel.peer_id, Cards(page))

    async def take(self, channel: PeerChannel, message: Cards) -> None:
        """Store the valid agent cards of a message, and process the peer's own node card."""
        with self.replica.access.changing():
            await self._take(channel, message)

    async def purge_homeless(self) -> None:
        """Delete the memories of agents whose home was removed from a project. Idempotent.

        Their cards and deletion records stay, so that a node that was offline receives them and its
        older cards and copies are refused. This node becomes the home of agents whose key it has.
        When an agent has got a new home, its memories are wanted again.
        """
        replica = self.replica
        projects = replica.access.current.projects.values()
        without_home = [
            (each.project_id, agent_id)
            for each in projects
            for agent_id in _agents_without_home(each)
        ]
        # A member that was away may still have what was deleted here, and only a comparison tells.
        for project_id, _ in self._without_home.difference(without_home):
            self.want_older(project_id)
        self._without_home = set(without_home)
        if not without_home:
            return
        keys = replica.node.keys
        own = [
            (agent_id, project) for project, agent_id in without_home if keys.has_agent(agent_id)
        ]
        await self.issue_missing(own)
        # Waits for transactions that are storing a copy; later ones see that its agent has no home.
        # They lock the row before this lock, so it is released before `_purge_page` locks rows.
        await replica.db.transact(tombstones.lock)
        for project_id in {project for project, _ in without_home}:
            while gone := await replica.db.transact(_purge_page, replica, project_id):
                await replica.hooks.forgotten(gone)  # drops them from the in-memory index

    async def _take(self, channel: PeerChannel, message: Cards) -> None:
        replica = self.replica
        keys = replica.node.keys
        taken = False
        is_behind = False
        held = {card.wire for card in _cards(replica, channel.shared_projects)}
        news: list[Card] = []
        for wire in (each for each in message.cards if each not in held):
            try:
                if await self._take_node_card(channel, wire):
                    continue
                card = open_card(wire, replica.access.current, replica.node.scopes.handle_key)
            except InvalidInput as error:
                replica.hooks.count("refused_total", "card")
                if not isinstance(error, Unverifiable):
                    replica.record(channel.peer_id, PeerEvent.MALFORMED)
                continue
            known = replica.access.current.projects[card.project_id].cards.get(card.agent_id)
            if known == card:
                continue
            if replica.node.clock.observe(card.hlc) is not ObserveResult.ACCEPTED:
                replica.hooks.count(
                    "refused_total", "card"
                )  # its timestamp would override later moves
                continue
            is_behind |= known is None or known.hlc < card.hlc
            if await replica.db.transact(_keep_card, replica, card):
                news.append(card)
                taken |= (
                    keys.has_agent(card.agent_id)
                    or keys.moving_agent_key(card.agent_id) is not None
                )
        if news or is_behind:  # another link may have saved a card that is not in effect yet
            await replica.access.reload(replica.db)
        if news:
            self._pass_on(news, channel.peer_id)
            await self.purge_homeless()
            self.retry_unverified()
        if taken:
            await replica.hooks.agents_taken()  # agents of this node may have moved to another

    def _pass_on(self, cards: Collection[Card], sender: NodeId) -> None:
        """Flood new cards of sparse projects, whose homes have no link to most members."""
        for channel in self.links.live():
            if channel.peer_id != sender:
                sparse = channel.shared_projects & self.members.overlay.sparse
                wires = [card.wire for card in cards if card.project_id in sparse]
                for page in paginate(wires, CARDS_PER_PAGE):
                    self.members.tell(channel.peer_id, Cards(page))

    async def _take_node_card(self, channel: PeerChannel, wire: bytes) -> bool:
        """Apply the peer's node card or key proof; False for others. Raises InvalidRecord."""
        signed = records.parse_signed(wire, max_bytes=2048)
        card: NodeCard | KeyProof
        try:
            if records.unpack_map(signed.b).get("kind") == "keys":
                card = records.decode(signed.b, KeyProof)
            else:
                card = records.decode(signed.b, NodeCard)
        except InvalidRecord:
            return False
        entry = self.replica.access.current.nodes().get(channel.peer_id)
        if entry is None or (isinstance(card, NodeCard) and card.node != channel.peer_id):
            raise InvalidRecord("a node card of another node")
        if not records.verified(entry.public_key, records.DOMAIN_CARD, signed.b, signed.s):
            raise BadSignature()
        if isinstance(card, KeyProof):
            await self.replica.db.transact(peer_keys.accept, channel.peer_id, card)
        else:
            await self._compare_clocks(channel.peer_id, clock.millis(clock.from_bytes(card.hlc)))
        return True

    async def _compare_clocks(self, peer: NodeId, theirs_ms: int) -> None:
        """Record the clock offset of a peer that has just sent its time.

        Saves whether this node's timestamps are ahead of most peers' clocks, see
        `node/runtime/future_stamps.py`. They stay ahead when its own clock was set back since.
        """
        replica = self.replica
        own_ms = clock.wall_ms(replica.node.wall)
        ahead_s = round((theirs_ms - own_ms) / 1000)
        lead_s = max(0, clock.millis(replica.node.clock.last) - own_ms) // 1000
        known = {node: each.clock_ahead_s for node, each in self.members.peers.items()} | {
            peer: ahead_s
        }
        is_ahead = is_ahead_of_most([each - lead_s for each in known.values() if each is not None])
        is_confirmed = not is_ahead and not is_ahead_of_most([ahead_s])
        now = replica.node.wall()

        async def record(tx: Tx) -> None:
            await node_state.put(tx, node_state.CLOCK_AHEAD, b"yes" if is_ahead else b"")
            if is_confirmed:  # retention may go on after a long time off
                await node_state.set_last_run(tx, node_state.CLOCK_CHECK, now)

        await replica.db.transact(record)
        self.members.peers[peer].clock_ahead_s = ahead_s


def node_card(replica: Replica) -> bytes:
    """The signed card with this node's time, and its keys for peers that take no `KeyProof`."""
    keys = replica.node.keys
    return records.sign_record(
        replica.node.identity.private_key,
        records.DOMAIN_CARD,
        NodeCard(
            node=replica.node.node_id,
            erasure=public_bytes(keys.erasure_key()),
            ledger=public_bytes(keys.ledger_key()),
            hlc=clock.to_bytes(clock.from_millis(clock.wall_ms(replica.node.wall))),
        ),
    )


def _cards(replica: Replica, projects: Collection[ProjectId]) -> list[Card]:
    known = replica.access.current.projects
    return [card for project in sorted(projects) for card in known[project].cards.values()]


async def _keep_card(tx: Tx, replica: Replica, card: Card) -> bool:
    """Save a card; False when a newer one is known, or the agent or the project was erased."""
    for scope in (
        Scope(ScopeKind.AGENT, card.agent_id),
        Scope(ScopeKind.PROJECT, card.project_id),
    ):
        row = await scopes.by_handle(tx, scope.kind, replica.node.handle(scope))
        if row is not None and row.open_epoch is None:
            return False
    return await registry.put_card(tx, card)


def _agents_without_home(project: ProjectAccess) -> list[AgentId]:
    return [agent_id for agent_id in project.cards if not project.has_home(agent_id)]


async def _purge_page(tx: Tx, replica: Replica, project_id: ProjectId) -> list[MemoryId]:
    """Delete memories of agents that have no home any more; returns the ids of one page.

    Memories of an agent that was moving from here to the removed node are kept, so that it can move
    again. Memories under a legal hold are hidden.
    """
    keys = replica.node.keys
    project = replica.access.current.projects[project_id]
    agents = [
        agent_id
        for agent_id in _agents_without_home(project)
        if not keys.has_agent(agent_id) and keys.moving_agent_key(agent_id) is None
    ]
    await graphs.lock_all(tx, *agents)  # lock order: knowledge graphs before rows
    ids = await memories.ids_of_agents(tx, project_id, agents, PURGE_PAGE)
    await purge_with_derived(tx, replica.node, await memories.by_ids(tx, ids), actor="revoke")
    return ids


def is_ahead_of_most(ahead_s: Collection[int]) -> bool:
    """Whether more than half of the peers' clocks are over 60 s behind; each peer counts once."""
    return 2 * sum(each * 1000 < -clock.PARK_MS for each in ahead_s) > len(ahead_s)
