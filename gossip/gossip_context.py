"""Builds the parts of gossip and connects them.

Each part keeps its own state and is given the parts that it needs. Only the service, the session
of a link and the layers above see all of them. One trio run owns them.
"""

from __future__ import annotations

import random

from gossip.agreement import Agreement
from gossip.audience import Audience
from gossip.cores.roster import Roster
from gossip.drivers.copies.diff_lists import DiffLists
from gossip.drivers.copies.diff_repair import DiffRepair
from gossip.drivers.copies.relay_cache import RelayCache
from gossip.drivers.copies.second_copies import SecondCopies
from gossip.drivers.copies.walk_driver import WalkDriver
from gossip.drivers.copies.walk_starts import WalkStarts
from gossip.drivers.deletions.officer_exchange import OfficerExchange
from gossip.drivers.deletions.order_exchange import OrderExchange
from gossip.drivers.deletions.outbox_sender import Outbox
from gossip.drivers.deletions.outbox_sync import Deletions
from gossip.drivers.deletions.position_exchange import Positions
from gossip.drivers.deletions.quarantine_driver import QuarantineDriver
from gossip.drivers.deletions.tombstone_repair import TombstoneRepair
from gossip.drivers.deletions.tombstone_walks import TombstoneWalks
from gossip.drivers.interests.profile_exchange import ProfileExchange
from gossip.drivers.links.hellos import Hellos
from gossip.drivers.links.links import Links
from gossip.drivers.links.own_addresses import own_addresses
from gossip.drivers.links.pending_replies import Calls
from gossip.drivers.links.relays import Relays
from gossip.drivers.links.tls import PinnedCertificates
from gossip.drivers.members.card_exchange import CardExchange
from gossip.drivers.members.failure_detector import FailureDetector
from gossip.drivers.members.membership import Membership
from gossip.drivers.members.presence_exchange import PresenceExchange
from gossip.drivers.members.project_keys import ProjectKeyExchange
from gossip.drivers.members.roster_exchange import RosterExchange
from gossip.members import Members
from gossip.questions.ask_driver import Asker
from gossip.questions.digest_pull import MemberDigests
from gossip.questions.own_digests import OwnDigests
from gossip.questions.question_server import QuestionServer
from gossip.replica import Replica
from gossip.settings import AskSettings, GossipSettings
from storage.local_node import Notifier
from storage.model import NodeId, ProjectId
from storage.postgres.cached_read import CachedRead
from storage.rows.mesh import repair


class GossipContext:
    """The parts of gossip on one node. The arguments are those that other layers share."""

    def __init__(
        self,
        replica: Replica,
        *,
        relay: RelayCache,
        outbox_due: Notifier,
        own_digests: OwnDigests,
        digests: MemberDigests,
        calls: Calls,
    ) -> None:
        self.replica = replica
        self.relay = relay
        self.own_digests = own_digests
        self.digests = digests
        self.calls = calls
        self.outbox_due = outbox_due  # outbox rows were committed
        self.repair_due = Notifier()  # repair is due early
        self.rng = random.Random()
        self._build_links()
        self._build_delivery()
        self._build_membership()
        self.agreement = Agreement(
            replica, self.members, self.diff_repair, self.positions, self.repair_due
        )
        self.second_copies = SecondCopies(replica, self.members, self.cards, self.walks)
        self._build_questions()
        self.configure(replica.settings, replica.diff_grace_h, replica.tombstones_kept_d)

    def _build_links(self) -> None:
        replica = self.replica
        node = self.replica.node
        access = self.replica.access
        self.hellos = Hellos(
            node=node,
            access=access,
            model=replica.model,
            roster=Roster(),
            quarantines=replica.quarantines,
            version=replica.erasure.software.version,
        )
        self.links = Links(
            pinned=PinnedCertificates(node.identity),
            make_hello=self.hellos.make,
            count_outdated=lambda: replica.hooks.count("old_peer_refused_total"),
            roster=self.hellos.roster,
            projects_of=lambda peer: [each.project_id for each in access.current.shared_with(peer)],
            wall=node.wall,
        )
        self.relays = Relays(self.links, lambda: replica.settings.limits)
        self.members = Members(
            node, access, self.links, replica.settings.membership, replica.hooks.count, self.rng
        )
        self.audience = Audience(replica, self.links, self.members)

    def _build_delivery(self) -> None:
        replica = self.replica
        db = self.replica.db
        node = self.replica.node
        self.walks = WalkDriver(replica, self.members, self.audience, self.relay, self.rng)
        self.walk_starts = WalkStarts(replica, self.walks, replica.settings.limits, replica.mono_ms)
        self.outbox = Outbox(
            db=db,
            node=node,
            settings=replica.settings.outbox,
            due=self.outbox_due,
            want_link=self.members.want_link,
            count=replica.hooks.count,
            rng=self.rng,
        )
        self.orders = OrderExchange(replica, self.outbox_due)
        self.tombstone_walks = TombstoneWalks(
            db, self.audience.surroundings, self.members.tell, self.rng
        )
        marks = CachedRead(db, repair.marks, "sync_marks")
        self.tombstone_repair = TombstoneRepair(
            db, marks, replica.quarantines, self.audience.neighbours, replica.mono_ms
        )
        self.diff_lists = DiffLists(replica)
        self.diff_repair = DiffRepair(replica, self.members, marks, self.walks.bursts)
        self.deletions = Deletions(
            replica,
            self.relay,
            self.digests,
            self.tombstone_repair,
            self.retry_unverified,
            self.outbox_due,
            self.links.has_twin,
        )

    def _build_membership(self) -> None:
        network = self.replica, self.links, self.members
        self.cards = CardExchange(*network, self.retry_unverified, self.diff_repair.want_older)
        self.project_keys = ProjectKeyExchange(*network, self.retry_unverified)
        self.roster_exchange = RosterExchange(*network, self.project_keys)
        self.profile_exchange = ProfileExchange(*network, self.diff_repair, self.repair_due)
        self.quarantine = QuarantineDriver(self.replica, self.members, self._on_release)
        self.positions = Positions(self.replica, self.tombstone_repair.marks, self.quarantine)
        self.detector = FailureDetector(*network, self.quarantine, self._on_death)
        self.presences = PresenceExchange(
            self.replica,
            self.members,
            self.cards,
            self.roster_exchange,
            self.profile_exchange,
            self.detector,
        )
        self.membership = Membership(
            *network,
            hellos=self.hellos,
            cards=self.cards,
            quarantine=self.quarantine,
            digests=self.digests,
            retry_unverified=self.retry_unverified,
            outbox_due=self.outbox_due,
            on_removal=self._on_removal,
        )

    def _build_questions(self) -> None:
        replica = self.replica
        members = self.members
        calls = self.calls
        self.asker = Asker(
            replica, members, self.audience, self.digests, calls, self.quarantine.peer_synced
        )
        self.own_digests.audience = self.audience
        self.server = QuestionServer(replica, members, calls)
        self.officers = OfficerExchange(replica, members, calls)

    def configure(
        self,
        settings: GossipSettings,
        diff_grace_h: int,
        tombstones_kept_d: int = 90,
        ask: AskSettings | None = None,
    ) -> None:
        """Apply reloaded settings; some of them change only at a restart.

        A changed threshold is published with the next profiles, within 5 s.
        """
        replica = self.replica
        before = self.replica.settings
        if (settings.tau, settings.tau_floor) != (before.tau, before.tau_floor):
            self.profile_exchange.published.make_due()
        replica.settings = self.walks.core.settings = settings
        self.outbox.settings = settings.outbox
        replica.diff_grace_h = diff_grace_h
        replica.tombstones_kept_d = tombstones_kept_d
        replica.scores.set_rates(settings.limits)
        self.walk_starts.limits.set_rates(settings.limits)
        replica.quarantines.configure(settings.quarantine)
        if ask is not None and ask != replica.ask:
            replica.ask = ask
            self.own_digests.drop()
        self.relay.max_bytes = settings.relay_cache_mib << 20
        self.relay.max_age_ms = settings.relay_cache_s * 1000
        self.repair_due.notify()

    def address(self) -> str:
        """host:port where peers reach this node; empty when it does not listen."""
        return next(iter(own_addresses(self.replica.settings, self.links.bound)), "")

    def lacks_copies(self, project: ProjectId | None) -> bool:
        """Whether other members may have shared memories that this node has not. Thread-safe."""
        if project is None or not self.members.of(project):
            return False
        own = self.replica.own_profile(project)
        return own is None or not own.keeps_all or not self.agreement.is_in_step(project)

    # Events that concern several parts

    def wake(self) -> None:
        """Start walks and send outbox rows now; call it after their commit."""
        self.walk_starts.wake()
        self.outbox_due.notify()

    def retry_unverified(self) -> None:
        """Pull unverified records again; call it when keys or known erasures have changed.

        Triggers a repair at most every 5 s; otherwise the next periodic repair pulls them.
        """
        self.diff_repair.retry_missing()
        if self.tombstone_repair.retry_unverified():
            self.repair_due.notify()

    def _on_release(self) -> None:
        self.agreement.update()
        self.walk_starts.wake()  # new memory versions may be sent again
        self.repair_due.notify()

    def _on_death(self, peer: NodeId) -> None:
        self.tombstone_repair.unsettle(peer)
        self.diff_repair.mark_absent(peer)

    def _on_removal(self, peer: NodeId) -> None:
        self.replica.profiles.forget(peer)
        self.replica.scores.forget(peer)
        self.walks.forget(peer)
        self.tombstone_repair.forget(peer)
        self.diff_repair.forget(peer)
        self.positions.forget(peer)
        self.outbox.refused.pop(peer, None)
        self.calls.forget(peer)
