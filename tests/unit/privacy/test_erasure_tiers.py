"""The places beside PostgreSQL that an erasure empties and counts."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import numpy as np
import pytest
import trio

from erasure.erasure_context import ResidueFound
from erasure.removal import remove_from_tier
from erasure.tier_registry import ExternalTier, Target
from gossip.cores.digest import DigestHead, MemberDigest
from gossip.cores.profile import KnownProfiles, Profile
from gossip.drivers.copies.relay_cache import RelayCache, RelayedDiff
from gossip.drivers.links.pending_replies import RunningQuestion
from gossip.questions.digest_pull import MemberDigests
from gossip.questions.own_digests import OwnDigests, _Built
from gossip.wire.messages import DigestMsg
from node.index.map_cache import MapCache, MapKey, MemoryMap
from node.privacy.tiers import (
    _agent_files,
    _digests,
    _maps,
    _profiles,
    _questions,
    _relayed,
    _summary,
    _words,
)
from node.workers.memory_summary import HEAD, SummaryFile
from storage.model import MemoryId, Scope, ScopeKind, Viewer, id_text
from storage.rows.deletion.tombstones import Fence
from tests.support.word_index import Store, memory_id

HOME, PROJECT, AGENT = (bytes([number]) * 16 for number in (1, 2, 3))
MEMORY = memory_id(1)
FENCE = Fence("agent", bytes(32), 1, 5, "er_1", b"", 5, [PROJECT], HOME)
ERASED = Target(Scope(ScopeKind.AGENT, AGENT), (MEMORY,), fence=FENCE)


def relayed(_: Path) -> ExternalTier:
    """A diff that no search by id finds."""

    class Relay(RelayCache):
        def ids_of_memories(self, ids: Collection[MemoryId]) -> list[bytes]:
            return []

        def ids_of_scope(self, scope_id: bytes) -> list[bytes]:
            return []

    relay = Relay()
    relay.put(RelayedDiff(bytes(32), MEMORY, AGENT, bytes(32), PROJECT, b"", b""), 0)
    return _relayed(relay)


def digests(_: Path) -> ExternalTier:
    """A digest that was never asked for."""
    members, none = MemberDigests(), np.empty(0, np.uint16)
    head = DigestHead(HOME, PROJECT, "m", 4)
    members.known.accept(MemberDigest(head, 0, np.empty((0, 0), np.uint8), none, none, none))
    return _digests(OwnDigests(), members)


def questions(_: Path) -> ExternalTier:
    """A question that is missing from copies of the list."""

    class Questions(dict[bytes, RunningQuestion]):
        def copy(self) -> dict[bytes, RunningQuestion]:
            return {}

    later, old = [RunningQuestion(PROJECT, stamp, trio.CancelScope()) for stamp in (6, 5)]
    return _questions(Questions({b"late": later, b"old": old}))


def words(_: Path) -> ExternalTier:
    """Postings of a memory that the index says it has not."""
    index = Store("the crane of the harbour", "another text").index
    index.holds = lambda ids: set()  # type: ignore[method-assign]
    return _words(index)


def agent_files(folder: Path) -> ExternalTier:
    """A file in a folder that has not the agent's name."""
    (folder / "old").mkdir()
    (folder / "old" / f"{id_text(AGENT)}.md").write_text("I am bob")
    return _agent_files(folder)


def maps(_: Path) -> ExternalTier:
    """A map that does not know its memory by id."""
    cache, places = MapCache(), np.zeros((1, 2), np.float32)
    made = MemoryMap((MEMORY,), places, np.empty((0, 2), np.int32), "pca", 1, datetime.now(UTC))
    made.known = frozenset()
    cache.begin()
    cache.finish(MapKey(Viewer(AGENT), 2), made)
    return _maps(cache)


def summary(folder: Path) -> ExternalTier:
    """A line of MEMORY.md that was changed by hand."""
    file = SummaryFile(folder / "MEMORY.md")
    file.path.write_text(f"{HEAD}- {id_text(MEMORY)} likes tea")
    return _summary(file)


@pytest.mark.parametrize("place", [relayed, digests, questions, words, agent_files, maps, summary])
def test_a_counter_finds_what_the_enumerator_misses(
    place: Callable[[Path], ExternalTier], tmp_path: Path
) -> None:
    """Else the certificate would say that nothing is left."""
    tier = place(tmp_path)
    names = tier.enumerate(ERASED)
    assert list(names) == []
    with pytest.raises(ResidueFound, match=rf"^{tier.name}: 1 records"):
        remove_from_tier(tier, ERASED, names)
    assert tier.count(Target(Scope(ScopeKind.AGENT, AGENT), (), whole_scope=False)) == 0


def test_the_profile_of_an_erased_agents_home_is_found_without_the_agents_card() -> None:
    """The cards are deleted first. A profile that a removal left is counted."""
    profiles = KnownProfiles()
    old = Profile(HOME, entries=(), tau_ppm=0, model="m", version=4, project=PROJECT)
    profiles.accept(old, 0)
    tier = _profiles(profiles)
    names = tier.enumerate(ERASED)
    assert (len(names), tier.count(ERASED)) == (1, 1)
    tier.remove(ERASED, names)
    assert tier.count(ERASED) == 0
    profiles.accept(replace(old, version=6), 1)  # made after the erasure
    assert tier.count(ERASED) == 0


def test_an_erased_selection_ends_the_digest_that_this_node_made_of_it() -> None:
    own = OwnDigests()
    own._built[PROJECT] = _Built(DigestMsg(PROJECT, 5, b"", b""), {MEMORY: 5}, None, 0)
    tier = _digests(own, MemberDigests())
    selected = Target(Scope(ScopeKind.SELECTION, bytes(16)), (MEMORY,))
    names = tier.enumerate(selected)
    assert (len(names), tier.count(selected)) == (1, 1)
    remove_from_tier(tier, selected, names)
    assert list(tier.enumerate(selected)) == []
