"""The profiles that this node has published."""

from __future__ import annotations

from dataclasses import dataclass, replace

from gossip.cores.profile import REFRESH_MS, Profile
from gossip.wire.hello import LARGE_PROFILES
from gossip.wire.messages import Hello, ProfileMsg
from storage.model import ProjectId


@dataclass(frozen=True, slots=True)
class PublishedProfile:
    """The newest profile of this node, as peers receive it."""

    profile: Profile
    message: ProfileMsg
    small_message: ProfileMsg  # with the entries that fit in 16 KiB
    sent_ms: int  # monotonic; also when it was last found to be unchanged

    def message_for(self, peer: Hello) -> ProfileMsg:
        """The largest form that the peer accepts."""
        return self.message if LARGE_PROFILES in peer.features else self.small_message


class OwnProfiles(dict[ProjectId, PublishedProfile]):
    """The published profiles by project."""

    def __init__(self) -> None:
        super().__init__()
        # projects without one, in which a peer still has a profile from before this node's start
        self.outdated: set[ProjectId] = set()

    def make_due(self) -> None:
        """Build all profiles again at the next check."""
        for project, sent in self.items():
            self[project] = replace(sent, sent_ms=sent.sent_ms - REFRESH_MS)
