"""Exchanges access lists and cards with peers, and applies the verdicts of the failure detector.

These signed records are sent when a link opens and when they change; invalid ones are counted and
ignored.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterable

import trio

from erasure import receipts
from erasure.tombstone import purge_with_derived
from gossip.cores.limits import PeerEvent
from gossip.cores.liveness import DropLink, LivenessEvent, PeerState, Probe, SendPing, StateChanged
from gossip.cores.quarantine import MemberChanged, MemberRemoved, Synced
from gossip.drivers.channel import LinkClosed, LinkError, PeerChannel
from gossip.gossip_context import GossipContext
from gossip.members import speaks_overlay
from gossip.wire.codec import paginate
from gossip.wire.field_limits import CARDS_PER_PAGE
from gossip.wire.hello import KNOWS_USERS, PROVES_KEYS, shares_roster
from gossip.wire.messages import Acl, Cards, Ping, ProfileMsg, Removed
from storage import agent_cards, peer_keys
from storage.errors import InvalidInput
from storage.identity import clock, records
from storage.identity.access_list import Card, ProjectAccess
from storage.identity.clock import ObserveResult
from storage.identity.keyring import public_bytes
from storage.identity.record_verification import Unverifiable, open_card
from storage.identity.records import BadSignature, InvalidRecord, NodeCard
from storage.model import AgentId, MemoryId, NodeId, ProjectId, Scope, ScopeKind
from storage.peer_keys import KeyProof
from storage.postgres.pool import Tx
from storage.rows import (
    erasures,
    memories,
    node_state,
    outbox,
    peers,
    registry,
    scopes,
    tombstones,
    user_scopes,
)
from storage.rows.knowledge import graphs

log = logging.getLogger(__name__)

PURGE_PAGE = 1_000
TELL_S = 0.5
REDIAL_REASON = "projects_changed"
"""A link that this node closes for this reason is opened again with a new hello."""


async def record_hello(mesh: GossipContext, channel: PeerChannel) -> None:
    """Save the peer's hello and make its outbox rows due."""
    await mesh.db.transact(_record_contact, mesh, channel)
    peer = mesh.peers[channel.peer_id]
    peer.last_contact, peer.features = mesh.node.wall(), channel.hello.features
    peer.quarantined = channel.hello.quarantined
    mesh.outbox_due.notify()


async def send_state(mesh: GossipContext, channel: PeerChannel) -> None:
    """Send the cards of shared projects and this node's profiles in them."""
    for message in card_messages(mesh, channel):
        await channel.send(message)
    for project_id in sorted(channel.shared_projects):
        profile_here = profile_message(mesh, channel, project_id)
        if profile_here is not None and not channel.tombstones_only:  # else it gets no content
            await channel.send(profile_here)


def profile_message(
    mesh: GossipContext, channel: PeerChannel, project_id: ProjectId
) -> ProfileMsg | None:
    """This node's newest profile in a project, None without one."""
    sent = mesh.published.get(project_id)
    return sent.message_for(channel.hello) if sent and mesh.own_profile(project_id) else None


def card_messages(mesh: GossipContext, channel: PeerChannel) -> list[Cards]:
    """This node's own card, the proof of its keys, and the agent cards that a new link gets."""
    wires = [node_card(mesh)]
    if PROVES_KEYS in channel.hello.features:
        node = mesh.node
        proof = peer_keys.prove(node.node_id, node.keys)
        wires.insert(0, records.sign_record(node.identity.private_key, records.DOMAIN_CARD, proof))
    wires += [
        card.wire
        for card in _cards(mesh, channel.shared_projects)
        if mesh.peers[channel.peer_id].has_records or card.home_node == mesh.node.node_id
    ]
    return [Cards(page) for page in paginate(wires, CARDS_PER_PAGE)]


def agent_card_messages(mesh: GossipContext, projects: Collection[ProjectId]) -> list[Cards]:
    """All agent cards of these projects."""
    wires = [card.wire for card in _cards(mesh, projects)]
    return [Cards(page) for page in paginate(wires, CARDS_PER_PAGE)]


def _cards(mesh: GossipContext, projects: Collection[ProjectId]) -> list[Card]:
    known = mesh.access.current.projects
    return [card for project in sorted(projects) for card in known[project].cards.values()]


def cards_of_removed_homes(mesh: GossipContext, project_id: ProjectId) -> list[Cards]:
    """The cards of agents whose home was removed and can no longer send them itself."""
    project = mesh.access.current.projects[project_id]
    wires = [card.wire for card in project.cards.values() if card.home_node not in project.nodes]
    return [Cards(page) for page in paginate(wires, CARDS_PER_PAGE)]


def announcement(project: ProjectAccess) -> Acl:
    """The message that announces this node's version of a project's access list."""
    return Acl(project.project_id, project.acl.version, project.digest)


def announce_acls(mesh: GossipContext) -> None:
    """Announce access lists that changed since the last call to the linked members."""
    for project in mesh.access.current.projects.values():
        if mesh.hellos.announced_acls.get(project.project_id) != project.digest:
            mesh.hellos.announced_acls[project.project_id] = project.digest
            for channel in mesh.links.live():
                if channel.peer_id in project.nodes:
                    mesh.members.tell(channel.peer_id, announcement(project))


async def issue_missing_cards(
    mesh: GossipContext, writers: Iterable[tuple[AgentId, ProjectId]]
) -> None:
    """Issue and send the cards that agents of this node lack before they share in a project.

    This includes the node's default agent, which owns the generated summaries of every project.
    """
    projects = mesh.access.current.projects
    missing = {
        (agent, project)
        for agent, project in writers
        if project in projects and not projects[project].has_home(agent)
    }
    if not missing:
        return
    if await mesh.db.transact(agent_cards.issue_missing, mesh.node, missing):
        await mesh.access.reload(mesh.db)
        announce_cards(mesh)


def announce_cards(mesh: GossipContext) -> None:
    """Send this node's new agent cards to the peers of their projects."""
    own = [
        card
        for project in mesh.access.current.projects.values()
        for card in project.cards.values()
        if card.home_node == mesh.node.node_id and card.hlc > mesh.hellos.announced_hlc
    ]
    mesh.hellos.announced_hlc = max((card.hlc for card in own), default=mesh.hellos.announced_hlc)
    for channel in mesh.links.live():
        wires = [card.wire for card in own if card.project_id in channel.shared_projects]
        for page in paginate(wires, CARDS_PER_PAGE):
            mesh.members.tell(channel.peer_id, Cards(page))


def node_card(mesh: GossipContext) -> bytes:
    """The signed card with this node's time, and its keys for peers that take no `KeyProof`."""
    keys = mesh.node.keys
    return records.sign_record(
        mesh.node.identity.private_key,
        records.DOMAIN_CARD,
        NodeCard(
            node=mesh.node.node_id,
            erasure=public_bytes(keys.erasure_key()),
            ledger=public_bytes(keys.ledger_key()),
            hlc=clock.to_bytes(clock.from_millis(clock.wall_ms(mesh.node.wall))),
        ),
    )


async def handle_cards(mesh: GossipContext, channel: PeerChannel, message: Cards) -> None:
    """Store the valid agent cards of a message, and process the peer's own node card."""
    with mesh.access.changing():
        await _take_cards(mesh, channel, message)


async def _take_cards(mesh: GossipContext, channel: PeerChannel, message: Cards) -> None:
    keys, taken = mesh.node.keys, False
    held = {card.wire for card in _cards(mesh, channel.shared_projects)}
    news: list[Card] = []
    for wire in (each for each in message.cards if each not in held):
        try:
            if await _take_node_card(mesh, channel, wire):
                continue
            card = open_card(wire, mesh.access.current, mesh.node.scopes.handle_key)
        except InvalidInput as error:
            mesh.hooks.count("refused_total", "card")
            if not isinstance(error, Unverifiable):
                mesh.record(channel.peer_id, PeerEvent.MALFORMED)
            continue
        known = mesh.access.current.projects[card.project_id].cards.get(card.agent_id)
        if known == card:
            continue
        if mesh.node.clock.observe(card.hlc) is not ObserveResult.ACCEPTED:
            mesh.hooks.count("refused_total", "card")  # its timestamp would override later moves
            continue
        if await mesh.db.transact(_keep_card, mesh, card):
            news.append(card)
            taken |= (
                keys.has_agent(card.agent_id) or keys.moving_agent_key(card.agent_id) is not None
            )
    if news:
        await mesh.access.reload(mesh.db)
        _pass_on(mesh, news, channel.peer_id)
        await _purge_agents_without_home(mesh)
        mesh.retry_unverified()
    if taken:
        await mesh.hooks.agents_taken()  # agents of this node may have moved to another


def _pass_on(mesh: GossipContext, cards: Collection[Card], sender: NodeId) -> None:
    """Flood new cards of sparse projects, whose homes have no link to most members."""
    for channel in mesh.links.live():
        if channel.peer_id != sender and speaks_overlay(channel):
            sparse = channel.shared_projects & mesh.members.overlay.sparse
            wires = [card.wire for card in cards if card.project_id in sparse]
            for page in paginate(wires, CARDS_PER_PAGE):
                mesh.members.tell(channel.peer_id, Cards(page))


async def _keep_card(tx: Tx, mesh: GossipContext, card: Card) -> bool:
    """Save a card; False when a newer one is known, or the agent or the project was erased."""
    for scope in (
        Scope(ScopeKind.AGENT, card.agent_id),
        Scope(ScopeKind.PROJECT, card.project_id),
    ):
        row = await scopes.by_handle(tx, scope.kind, mesh.node.handle(scope))
        if row is not None and row.open_epoch is None:
            return False
    return await registry.put_card(tx, card)


async def admit_members(mesh: GossipContext) -> None:
    """Update member rows, pinned certificates, liveness and links from the access lists.

    Links of removed nodes are closed. Hellos list the shared projects, so a link to a node that now
    shares an additional project is closed and dialled again. Idempotent.
    """
    access = await mesh.access.reload(mesh.db)
    own = mesh.node.node_id
    others = access.nodes().keys() - {own}
    # Projects may list older and newer certificates of the same node.
    pinned = [node.certificate for each in access.projects.values() for node in each.nodes.values()]
    await mesh.db.transact(_put_members, mesh)
    await _tell_removed(mesh)
    now = mesh.now()
    for node_id in mesh.links.replace_pinned(pinned):
        mesh.members.forget(node_id)
        mesh.profiles.forget(node_id)
        mesh.scores.forget(node_id)
        mesh.walks.forget(node_id)
        mesh.tombstone_repair.forget(node_id)
        mesh.diff_repair.forget(node_id)
        mesh.outbox.refused.pop(node_id, None)
        mesh.calls.forget(node_id)
    mesh.digests.drop_non_members(mesh)
    await _purge_agents_without_home(mesh)
    await _decommission(mesh)
    mesh.retry_unverified()
    dead = await mesh.db.read(peers.dead_members)
    for node_id in others:
        known = node_id in mesh.liveness
        mesh.liveness.add(node_id, now, PeerState.DEAD if node_id in dead else PeerState.SUSPECT)
        if not known and node_id not in dead:
            _notify_quarantine(mesh, node_id, MemberChanged(node_id, alive=True))
    await release_retired(mesh)
    announce_acls(mesh)
    announce_cards(mesh)
    for channel in mesh.links.live():
        await close_outdated(mesh, channel)
    mesh.members.dial_due.notify()


async def _tell_removed(mesh: GossipContext) -> None:
    """Tell linked nodes that they were revoked, before their links are closed."""
    projects = mesh.access.current.projects
    for channel in mesh.links.live():
        for project_id, *_ in channel.own.projects:
            is_removed = channel.peer_id in projects[project_id].acl.retired
            if is_removed and shares_roster(channel.own, channel.hello):
                try:
                    with trio.move_on_after(TELL_S):
                        await channel.send(Removed(project_id))
                except LinkError as error:  # it asks when its next dial is refused
                    log.debug("a node was not told of its revocation: %s", error)


async def close_outdated(mesh: GossipContext, channel: PeerChannel) -> None:
    """Close a link whose hello lacks a project that both nodes share now, or has other features.

    It is dialled again.
    """
    peer, named = channel.peer_id, {each for each, *_ in channel.own.projects}
    if set(
        mesh.hellos.named_projects(peer)
    ) - named or channel.own.features != mesh.hellos.features_for(peer):
        await channel.aclose(REDIAL_REASON)


async def _purge_agents_without_home(mesh: GossipContext) -> None:
    """Delete the memories of agents whose home was removed from a project. Idempotent.

    Their cards and deletion records stay, so that a node that was offline receives them and its
    older cards and copies are refused. This node becomes the home of agents whose key it has.
    """
    projects = mesh.access.current.projects.values()
    without_home = [
        (each.project_id, agent_id) for each in projects for agent_id in _agents_without_home(each)
    ]
    if not without_home:
        return
    keys = mesh.node.keys
    own = [(agent_id, project) for project, agent_id in without_home if keys.has_agent(agent_id)]
    await issue_missing_cards(mesh, own)
    # Waits for transactions that are storing a copy; later ones see that its agent has no home.
    # They lock the row before this lock, so it is released before `_purge_page` locks rows.
    await mesh.db.transact(tombstones.lock)
    for project_id in {project for project, _ in without_home}:
        while gone := await mesh.db.transact(_purge_page, mesh, project_id):
            await mesh.hooks.forgotten(gone)  # drops them from the in-memory index


def _agents_without_home(project: ProjectAccess) -> list[AgentId]:
    return [agent_id for agent_id in project.cards if not project.has_home(agent_id)]


async def _purge_page(tx: Tx, mesh: GossipContext, project_id: ProjectId) -> list[MemoryId]:
    """Delete memories of agents that have no home any more; returns the ids of one page.

    Memories of an agent that was moving from here to the removed node are kept, so that it can move
    again. Memories under a legal hold are hidden.
    """
    keys, project = mesh.node.keys, mesh.access.current.projects[project_id]
    agents = [
        agent_id
        for agent_id in _agents_without_home(project)
        if not keys.has_agent(agent_id) and keys.moving_agent_key(agent_id) is None
    ]
    await graphs.lock_all(tx, *agents)  # lock order: knowledge graphs before rows
    ids = await memories.ids_of_agents(tx, project_id, agents, PURGE_PAGE)
    await purge_with_derived(tx, mesh.node, await memories.by_ids(tx, ids), actor="revoke")
    return ids


async def _decommission(mesh: GossipContext) -> None:
    """Mark the nodes that an access list names as removed (`retired`) in the member rows."""
    for project in mesh.access.current.projects.values():
        others = [each for each in project.acl.retired if each != mesh.node.node_id]
        left = await mesh.db.read(peers.members_among, project.project_id, others)
        if left:
            await mesh.db.transact(peers.decommission, project.project_id, left)


def retired(mesh: GossipContext) -> set[NodeId]:
    """Nodes that were removed from a project and belong to no other."""
    access = mesh.access.current
    gone = {node_id for each in access.projects.values() for node_id in each.acl.retired}
    return gone - set(access.nodes())


async def release_retired(mesh: GossipContext) -> None:
    """Abandon messages queued for removed nodes, and their awaited erasure receipts. Idempotent."""
    for project in mesh.access.current.projects.values():
        for node_id in project.acl.retired:
            mesh.quarantines.handle(project.project_id, MemberRemoved(node_id), mesh.now())
    gone = retired(mesh)
    if gone:
        await mesh.db.transact(outbox.release, gone, mesh.node.wall())
        for node_id in await mesh.db.read(erasures.awaited_nodes, gone):
            await receipts.release_recipient(mesh.erasure, node_id)


def update_liveness(mesh: GossipContext, event: LivenessEvent) -> None:
    """Pass an event to the failure detector, and carry out what follows from it."""
    now = mesh.now()
    for effect in mesh.liveness.handle(event, now):
        match effect:
            case SendPing():
                mesh.members.tell(effect.peer, Ping(now.mono_ms))
            case Probe():
                mesh.members.probe(effect.peer, is_news=effect.is_news)
            case DropLink():
                mesh.links.disconnect([effect.peer], "silent")
            case StateChanged():
                _apply_state(mesh, effect)


def _apply_state(mesh: GossipContext, effect: StateChanged) -> None:
    mesh.members.unsaved_states[effect.peer] = effect.after
    mesh.members.dial_ended.notify()
    if effect.after is PeerState.DEAD:
        mesh.tombstone_repair.unsettle(effect.peer)
        mesh.diff_repair.mark_absent(effect.peer)
    if PeerState.DEAD in (effect.before, effect.after):
        alive = effect.after is not PeerState.DEAD
        _notify_quarantine(mesh, effect.peer, MemberChanged(effect.peer, alive))


async def save_states(mesh: GossipContext) -> None:
    """Commit changed member states; after a failure they stay unsaved."""
    for node_id, state in [*mesh.members.unsaved_states.items()]:
        await mesh.db.transact(peers.set_status, node_id, state.value)
        if mesh.members.unsaved_states.get(node_id) is state:
            del mesh.members.unsaved_states[node_id]


async def save_quarantines(mesh: GossipContext) -> None:
    """Commit the reason for each changed quarantine, so that a restart does not end it."""
    for project_id, cause in mesh.quarantines.unsaved():
        value = cause.value.encode() if cause else b""
        await mesh.db.transact(node_state.put, quarantine_key(project_id), value)
        mesh.quarantines.mark_saved(project_id, cause)


def quarantine_key(project_id: ProjectId) -> str:
    """The key in `node_state` of a project's quarantine."""
    return f"quarantine:{project_id.hex()}"


async def tombstones_synced(
    mesh: GossipContext, project: ProjectId, peer: NodeId, *, in_sync: bool
) -> None:
    """Count a successful tombstone sync for the project's quarantine."""
    if mesh.quarantines.handle(project, Synced(peer, in_sync), mesh.now()):
        await save_quarantines(mesh)
        mesh.walk_starts.wake()  # new memory versions may be sent again
        mesh.repair_due.notify()
    mesh.peer_synced.notify()


def _notify_quarantine(mesh: GossipContext, node_id: NodeId, event: MemberChanged) -> None:
    for project in mesh.access.current.shared_with(node_id):
        mesh.quarantines.handle(project.project_id, event, mesh.now())


async def _take_node_card(mesh: GossipContext, channel: PeerChannel, wire: bytes) -> bool:
    """Apply the peer's node card or key proof; False for other records. Raises InvalidRecord."""
    signed = records.parse_signed(wire, max_bytes=2048)
    card: NodeCard | KeyProof
    try:
        if records.unpack_map(signed.b).get("kind") == "keys":
            card = records.decode(signed.b, KeyProof)
        else:
            card = records.decode(signed.b, NodeCard)
    except InvalidRecord:
        return False
    entry = mesh.access.current.nodes().get(channel.peer_id)
    if entry is None or (isinstance(card, NodeCard) and card.node != channel.peer_id):
        raise InvalidRecord("a node card of another node")
    if not records.verified(entry.public_key, records.DOMAIN_CARD, signed.b, signed.s):
        raise BadSignature()
    if isinstance(card, KeyProof):
        await mesh.db.transact(peer_keys.accept, channel.peer_id, card)
    else:
        await _compare_clocks(mesh, channel.peer_id, clock.millis(clock.from_bytes(card.hlc)))
    return True


async def _compare_clocks(mesh: GossipContext, peer: NodeId, theirs_ms: int) -> None:
    """Record the clock offset of a peer that has just sent its time.

    Saves whether this node's timestamps are ahead of most peers' clocks, see
    `node/runtime/future_stamps.py`. They stay ahead when its own clock was set back since.
    """
    own_ms = clock.wall_ms(mesh.node.wall)
    ahead_s = round((theirs_ms - own_ms) / 1000)
    lead_s = max(0, clock.millis(mesh.node.clock.last) - own_ms) // 1000
    known = {node: each.clock_ahead_s for node, each in mesh.peers.items()} | {peer: ahead_s}
    is_ahead = is_ahead_of_most([each - lead_s for each in known.values() if each is not None])
    await mesh.db.transact(node_state.put, node_state.CLOCK_AHEAD, b"yes" if is_ahead else b"")
    mesh.peers[peer].clock_ahead_s = ahead_s


def is_ahead_of_most(ahead_s: Collection[int]) -> bool:
    """Whether more than half of the peers' clocks are over 60 s behind; each peer counts once."""
    return 2 * sum(each * 1000 < -clock.PARK_MS for each in ahead_s) > len(ahead_s)


async def _record_contact(tx: Tx, mesh: GossipContext, channel: PeerChannel) -> None:
    if channel.peer_id not in mesh.access.current.nodes():
        raise LinkClosed("not_admitted")
    await peers.set_status(tx, channel.peer_id, "alive")
    knows_users = KNOWS_USERS in channel.hello.features
    await user_scopes.set_knows_users(tx, channel.peer_id, knows_users=knows_users)
    await outbox.make_due(tx, channel.peer_id, mesh.node.wall())


async def _put_members(tx: Tx, mesh: GossipContext) -> None:
    """Update member rows, reopened projects and missing cards from the access lists."""
    for project in mesh.access.current.projects.values():
        await peers.put_members(tx, project.project_id, {*project.nodes, *project.acl.retired})
    await mesh.node.scopes.follow_reopenings(tx, mesh.access.current)
    await agent_cards.issue_missing(tx, mesh.node)
