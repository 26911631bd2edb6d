"""A digest describes what its node has, whatever changes while it is built and afterwards."""

from __future__ import annotations

import random
from collections.abc import Callable
from datetime import datetime, timedelta
from types import SimpleNamespace
from typing import Any

import trio
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from trio.testing import MockClock

from gossip.cores.digest import build, digest_key
from gossip.questions.own_digests import OwnDigests
from gossip.wire.messages import DigestMsg
from storage.model import EPOCH, Hlc, Visibility
from storage.rows.mesh.shared_rows import DescribedMemory
from tests.support.ask_cores import MODEL, PROJECT, head, node, rows, vector
from tests.support.seeds import each_seed

SELF = node(1)
PEERS = (node(2), node(3))
HANDLE_KEY = b"k" * 32
CHANGES = 60


class DescribedNode:
    """A node whose memories change while its peers pull their digest."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.stamp = 0
        self.memories: dict[bytes, DescribedMemory] = {}
        self.digests = OwnDigests()
        self.held: dict[bytes, dict[bytes, Hlc]] = {}
        """By peer, the versions of the memories in the digest that it has."""
        self.mesh: Any = SimpleNamespace(
            mono_ms=lambda: round(trio.current_time() * 1_000),
            model=MODEL,
            ask=SimpleNamespace(digest_kib=16),
            db=SimpleNamespace(read=self.read),
            channel=lambda _: "a link",
            post=self.tell,
            node=SimpleNamespace(
                node_id=SELF,
                wall=self.wall,
                clock=SimpleNamespace(now=self.next_stamp),
                scopes=SimpleNamespace(handle_key=HANDLE_KEY),
                identity=SimpleNamespace(private_key=Ed25519PrivateKey.generate()),
            ),
        )

    def next_stamp(self) -> Hlc:
        self.stamp += 1
        return self.stamp

    def wall(self) -> datetime:
        return EPOCH + timedelta(seconds=trio.current_time())

    def live(self) -> dict[bytes, DescribedMemory]:
        now = self.wall()
        return {
            number: each
            for number, each in self.memories.items()
            if each.expires_at is None or each.expires_at > now
        }

    async def read(self, *_: object) -> list[DescribedMemory]:
        """The rows for a digest; some of them change before it is built."""
        found = [*self.live().values()]
        if self.rng.random() < 0.3:
            self.change()
        return found

    def tell(self, peer: bytes, notice: DigestMsg) -> bool:
        assert not notice.body
        self.held.pop(peer, None)
        return True

    def change(self) -> None:
        """Store, change, hide, remove or erase."""
        ways = [self.store, self.store, self.store, self.revise, self.hide, self.remove, self.erase]
        self.rng.choice(ways)()

    def store(self, number: bytes | None = None, *, is_shared: bool = True) -> None:
        stamp = self.next_stamp()
        number = number or node(stamp)
        text = f"memory {stamp} of {stamp % 7}"
        seconds = self.rng.choice([None, None, 30])
        expires_at = None if seconds is None else self.wall() + timedelta(seconds=seconds)
        if is_shared:
            self.memories[number] = DescribedMemory(number, stamp, expires_at, text, vector(text))
        else:
            del self.memories[number]
        row: Any = SimpleNamespace(
            id=number,
            origin_node=SELF,
            project_id=PROJECT,
            user_id=None,
            hlc=stamp,
            is_shared=is_shared,
            visibility=Visibility.GLOBAL if is_shared else Visibility.PRIVATE,
        )
        self.digests.stored([row], SELF)

    def revise(self) -> None:
        if self.memories:
            self.store(self.rng.choice([*self.memories]))

    def hide(self) -> None:
        if self.memories:
            self.store(self.rng.choice([*self.memories]), is_shared=False)

    def remove(self) -> None:
        if self.memories:
            number = self.rng.choice([*self.memories])
            del self.memories[number]
            self.digests.removed([number])

    def erase(self) -> None:
        """Half of the memories go without a word about each."""
        for number in [*self.memories][::2]:
            del self.memories[number]
        self.digests.drop()

    async def pull(self, peer: bytes) -> None:
        """A peer pulls the digest: the same bytes as if what is gone had never been there."""
        message = await self.digests.pull(self.mesh, peer, PROJECT, 0)
        described = self.digests.described()[PROJECT]
        texts = [self.memories[each].text for each in described]
        about = head(1, message.version)
        assert message.body == build(rows(texts), about, digest_key(HANDLE_KEY, PROJECT))
        self.held[peer] = {each: self.memories[each].version for each in described}

    async def run(self) -> None:
        for _ in range(10):
            self.store()
        for _ in range(CHANGES):
            if self.rng.random() < 0.3:
                await self.pull(self.rng.choice(PEERS))
            else:
                self.change()
            await trio.sleep(self.rng.choice([0, 1, 40]))
            self.digests.send_invalidations(self.mesh.node, self.mesh)
            current = {number: each.version for number, each in self.live().items()}
            for described in self.held.values():
                assert described.items() <= current.items()


@each_seed([0, 5, 7])
def test_no_digest_describes_what_its_node_does_not_have(seed: int) -> None:
    async def run(make: Callable[[int], DescribedNode]) -> None:
        await make(seed).run()

    trio.run(run, DescribedNode, clock=MockClock(autojump_threshold=0))


def test_a_memory_shared_during_a_build_is_in_the_next_digest() -> None:
    async def described_by_two_pulls() -> list[int]:
        home = DescribedNode(0)
        counts: list[int] = []

        async def read_then_store(*_: object) -> list[DescribedMemory]:
            found = [*home.memories.values()]
            home.store()
            return found

        home.mesh.db.read = read_then_store
        home.store()
        for _ in range(2):
            await home.pull(PEERS[0])
            counts.append(len(home.held[PEERS[0]]))
        return counts

    assert trio.run(described_by_two_pulls, clock=MockClock(autojump_threshold=0)) == [1, 2]
