"""Spreads profiles to members that have no link to their node. No IO.

A profile takes kilobytes, so only its version is flooded. Each node pulls the body once, from the
first peer that named it, and from the next one if that peer does not deliver.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable
from typing import Final, TypeAlias

from gossip.wire.field_limits import PROFILES_PER_PULL
from gossip.wire.messages import ProfilePull, ProfileVersions
from storage.model import Hlc, NodeId, ProjectId

PULL_MS: Final = 5_000
"""How long a peer has to deliver a profile."""

Key: TypeAlias = tuple[NodeId, ProjectId]


class ProfileSpread:
    """The versions that are still to be named to peers, and those that peers have named.

    `version_of` gives the version of a profile that this node can pass on, 0 without one.
    """

    def __init__(self, version_of: Callable[[NodeId, ProjectId], Hlc]) -> None:
        self._version_of = version_of
        self._untold: dict[NodeId, set[Key]] = {}  # by peer
        self._offers: dict[Key, dict[NodeId, Hlc]] = {}  # by peer, in the order of their arrival
        self._pulled: dict[Key, tuple[Hlc, int]] = {}  # the version then held, and the deadline

    def tell(self, peer: NodeId, keys: Iterable[Key]) -> None:
        """Name these profiles to a peer with the next messages."""
        self._untold.setdefault(peer, set()).update(keys)

    def offered(self, peer: NodeId, project: ProjectId, node: NodeId, version: Hlc) -> None:
        """A peer named a profile of a member."""
        held = self._version_of(node, project)
        if version > held:
            self._offers.setdefault((node, project), {})[peer] = version
        if version >= held:
            self._untold.get(peer, set()).discard((node, project))

    def was_pulled(self, node: NodeId, project: ProjectId) -> bool:
        """Whether a request for a profile is open."""
        return (node, project) in self._pulled

    def link_down(self, peer: NodeId) -> None:
        """Forget what concerns a peer whose link closed."""
        self._untold.pop(peer, None)
        for offers in self._offers.values():
            offers.pop(peer, None)

    def announcements(
        self, may_send: Callable[[ProjectId], bool]
    ) -> list[tuple[NodeId, ProfileVersions]]:
        """The versions to send now; those of projects that may not be sent wait."""
        found: defaultdict[tuple[NodeId, ProjectId], list[tuple[NodeId, Hlc]]] = defaultdict(list)
        untold = self._untold
        self._untold = {}
        for peer, keys in untold.items():
            for node, project in sorted(keys):
                if not may_send(project):
                    self.tell(peer, [(node, project)])
                elif version := self._version_of(node, project):
                    found[peer, project].append((node, version))
        return [(peer, ProfileVersions(key, tuple(each))) for (peer, key), each in found.items()]

    def pulls(self, mono_ms: int) -> list[tuple[NodeId, ProfilePull]]:
        """The requests to send now, at most one per peer and project."""
        self._pulled = {
            key: (held, until)
            for key, (held, until) in self._pulled.items()
            if mono_ms < until and self._version_of(*key) == held
        }
        found: defaultdict[tuple[NodeId, ProjectId], list[NodeId]] = defaultdict(list)
        for key in sorted(self._offers.keys() - self._pulled.keys()):
            (node, project), held = key, self._version_of(*key)
            offers = {peer: at for peer, at in self._offers.pop(key).items() if at > held}
            source = next((p for p in offers if len(found[p, project]) < PROFILES_PER_PULL), None)
            if source is not None:
                del offers[source]
                found[source, project].append(node)
                self._pulled[key] = held, mono_ms + PULL_MS
            if offers:
                self._offers[key] = offers
        return [(peer, ProfilePull(key, tuple(nodes))) for (peer, key), nodes in found.items()]
