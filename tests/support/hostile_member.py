"""An admitted node that lies: it has keys of its own and sends what no honest node would.

Each attack of `ATTACKS` speaks the wire to every honest node. `HostileMember.attack` runs one over
new links and returns when the honest nodes have read it or closed the link.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import Any

import trio
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from msgspec import structs

from erasure.offline import hashes
from gossip.drivers.links.channel import PeerChannel
from gossip.drivers.members import access_exchange
from gossip.wire.messages import (
    Acl,
    AclPage,
    Cards,
    Copy,
    Deliver,
    Message,
    OfficerStatus,
    OfficerTell,
    Ping,
    SelectionAsk,
    SubjectAsk,
    Tombs,
    Topic,
)
from storage.errors import MnemeshError
from storage.identity import clock, records
from storage.identity.keyring import public_bytes
from storage.model import AgentId, AgentProfile, Memory, ProjectId, Scope, ScopeKind
from tests.support.memory import lit
from tests.support.mesh import MeshNode
from tests.support.walk_copies import walking
from tests.wire.wire_examples import EXAMPLES

FLOOD = 70
"""More frames of one kind than a queue has room for, or a burst allows."""
FLOOD_S = 0.2


@dataclass
class HostileMember:
    """`node` is admitted to `project` and has its key; `victim` wrote `memory` on an honest node.

    `agent` is the liar's own, in that project or as a guest in the victim's.
    """

    node: MeshNode
    honest: Sequence[MeshNode]
    project: ProjectId
    agent: AgentProfile
    victim: AgentProfile
    memory: Memory
    channels: list[PeerChannel] = field(default_factory=list)

    async def attack(self, name: str) -> None:
        """Run one attack. Scores begin at 0, so that each attack is read."""
        for each in self.honest:
            each.mesh.replica.scores.forget(self.node.id)
        self.channels = [await self.node.dial(each) for each in self.honest]
        try:
            await ATTACKS[name](self)
            for channel in self.channels:
                await self._is_read(channel)
        finally:
            for channel in self.channels:
                await channel.aclose()

    async def say(self, *messages: Message) -> None:
        """Send messages to every honest node, as long as it reads them."""
        for channel in self.channels:
            for message in messages:
                try:
                    await channel.send(message)
                except MnemeshError:
                    break

    async def _is_read(self, channel: PeerChannel) -> None:
        """Wait until the honest node has handled all that was sent, or cut the link."""
        with trio.move_on_after(5):
            try:
                await channel.send(Ping(1))
                while type(await channel.receive()).__name__ != "Pong":
                    continue
            except MnemeshError:
                return

    # What it signs

    @property
    def key(self) -> Ed25519PrivateKey:
        """The key of the liar's agent."""
        key = self.node.local.keys.agent(self.agent.id)
        assert key is not None
        return key

    @property
    def project_key(self) -> Ed25519PrivateKey:
        """The key of the project that the liar founded."""
        key = self.node.local.keys.project(self.project)
        assert key is not None
        return key

    def stamp(self) -> bytes:
        return clock.to_bytes(self.node.local.clock.now())

    def handle(self, agent_id: AgentId) -> bytes:
        return self.node.local.handle(Scope(ScopeKind.AGENT, agent_id))

    @property
    def projects(self) -> tuple[ProjectId, ProjectId]:
        """The liar's own project, and that of the victim's memory."""
        assert self.memory.project_id is not None
        return self.project, self.memory.project_id

    def card(
        self, public: bytes, signer: Ed25519PrivateKey, home: bytes, project: ProjectId
    ) -> bytes:
        """A card of an agent in a project, with the liar's signature as its home."""
        body = records.AgentCard(public=public, project=project, home=home, hlc=self.stamp())
        signed = records.sign_record(signer, records.DOMAIN_CARD, body)
        node = self.node.local.identity.private_key
        return records.sign_bytes(node, records.DOMAIN_CARD, signed)

    def tombstone(self, signer: Ed25519PrivateKey, **changes: Any) -> bytes:
        """A tombstone of the victim's memory."""
        fields: dict[str, Any] = {
            "project": self.memory.project_id or self.project,
            "agent": self.handle(self.victim.id),
            "origin": self.node.id,
            "home": self.memory.origin_node,
            "agent_epoch": 1,
            "project_epoch": 1,
            "hlc": self.stamp(),
            "nonce": bytes(16),
            "target": self.memory.id,
            "mkind": "cell",
            "cause": "forget",
        }
        body = records.TombstoneBody(**{**fields, **changes})
        return records.sign_record(signer, records.DOMAIN_TOMBSTONE, body)

    def withdrawal(self, signer: Ed25519PrivateKey, **changes: Any) -> bytes:
        """A withdrawal by the member's own agent."""
        fields: dict[str, Any] = {
            "project": self.project,
            "agent": self.agent.id,
            "origin": self.node.id,
            "agent_epoch": 1,
            "project_epoch": 1,
            "hlc": self.stamp(),
            "nonce": bytes(16),
            "memory": self.memory.id,
        }
        body = records.WithdrawalBody(**{**fields, **changes})
        return records.sign_record(signer, records.DOMAIN_DIFF, body)

    def fence(self, signer: Ed25519PrivateKey, scope: Scope, **changes: Any) -> bytes:
        """The end of a scope."""
        handle = self.node.local.handle(scope)
        fields: dict[str, Any] = {
            "scope_kind": scope.kind.value,
            "scope_handle": handle,
            "projects": (self.project,),
            "key": public_bytes(signer) if scope.kind is ScopeKind.AGENT else None,
            "epoch_floor": 1,
            "hlc_floor": self.stamp(),
            "hlc": self.stamp(),
            "origin": self.node.id,
            "nonce": bytes(16),
            "erasure_id": hashes.erasure_id(self.node.local.mesh_id, handle, 1),
        }
        body = records.FenceBody(**{**fields, **changes})
        return records.sign_record(signer, records.DOMAIN_FENCE, body)

    async def signed_diff(self, signer: Ed25519PrivateKey, **changes: Any) -> tuple[bytes, bytes]:
        """A diff of the liar's own text, with changes. The honest nodes are interested in it."""
        text = f"roses garden soil {self.stamp().hex()}"  # a random word moves the vector
        memory = await self.node.remember(self.agent, text)
        body = await self.node.value(
            f"SELECT body FROM diffs WHERE memory_id = '\\x{memory.id.hex()}'"
        )
        diff = records.decode_diff(body)
        given = {name: getattr(diff, name) for name in diff.__struct_fields__}
        raw = records.encode(records.DiffBody(**{**given, **changes}))
        return raw, records.sign(signer, records.DOMAIN_DIFF, raw)


async def plant_cards(liar: HostileMember) -> None:
    """Cards that make the liar the home of the victim's agent, then a memory in its name."""
    victim_key = bytes(32)
    for node in liar.honest:
        own = node.local.keys.agent(liar.victim.id)
        victim_key = public_bytes(own) if own else victim_key
    for project in liar.projects:
        stolen = liar.card(victim_key, liar.key, liar.node.id, project)
        foreign = liar.card(public_bytes(liar.key), liar.key, liar.memory.origin_node, project)
        await liar.say(Cards((stolen, foreign, b"garbage")))
    await liar.say(walking(*await liar.signed_diff(liar.key, agent=liar.victim.id)))
    await liar.say(walking(*await liar.signed_diff(liar.key, origin=liar.memory.origin_node)))


async def plant_fences(liar: HostileMember) -> None:
    """The end of the victim's agent and of its project, by every key that the liar has."""
    agent = Scope(ScopeKind.AGENT, liar.victim.id)
    project = Scope(ScopeKind.PROJECT, liar.projects[1])
    keys = (liar.key, liar.project_key, liar.node.local.keys.operator_key())
    for key in (*keys, liar.node.local.identity.private_key):
        wires = (
            liar.fence(key, agent),
            liar.fence(key, agent, key=None),
            liar.fence(key, project, projects=(project.id,)),
        )
        await liar.say(Tombs(wires))
        await liar.say(*(Deliver(Topic.FENCE, b"x", len(wire), 0, wire) for wire in wires))


async def plant_tombstones(liar: HostileMember) -> None:
    """Tombstones of the victim's memory: in the liar's name, in its project, by its keys."""
    own = liar.handle(liar.agent.id)
    await liar.say(
        Tombs(
            (
                liar.tombstone(liar.key),
                liar.tombstone(liar.project_key),
                liar.tombstone(liar.project_key, project=liar.project),
                *(
                    liar.tombstone(liar.key, agent=own, project=project, home=liar.node.id)
                    for project in liar.projects
                ),
                liar.tombstone(liar.key, hlc=b"\xff" * 8),
                b"\x82\xa1b\xc4\x01\x00\xa1s\xc4\x01\x00",
            ),
        )
    )


async def plant_revisions(liar: HostileMember) -> None:
    """Changes of the victim's memory: forged ones, and the version that the victim replaced."""
    victim = {"agent": liar.victim.id}
    for changes in ({}, victim, victim | {"origin": liar.memory.origin_node}):
        forged = await liar.signed_diff(liar.key, kind="revise", memory=liar.memory.id, **changes)
        await liar.say(walking(*forged), Copy(*forged))
    (kept,) = await liar.node.rows(
        f"SELECT body, sig FROM diffs WHERE memory_id = {lit(liar.memory.id)}"
    )
    newer = structs.replace(records.decode_diff(kept["body"]), hlc=liar.stamp())
    await liar.say(walking(*kept), Copy(*kept))
    await liar.say(walking(records.encode(newer), kept["sig"]))
    withdrawals = [
        liar.withdrawal(liar.key, project=project, **changes)
        for project in liar.projects
        for changes in ({}, victim, victim | {"origin": liar.memory.origin_node})
    ]
    await liar.say(Tombs(tuple(withdrawals)))


async def send_stale_lists(liar: HostileMember) -> None:
    """Access lists without the honest nodes: an old one as the newest, and two by other keys."""
    own, victims = liar.projects
    for project, version, key in (
        (own, 1, liar.project_key),
        (own, 99, liar.key),
        (victims, 99, liar.project_key),
    ):
        held = liar.node.access.current.projects[project].acl
        alone = tuple(
            node
            for node in held.nodes
            if node.certificate == liar.node.local.identity.certificate_der
        )
        acl = structs.replace(held, version=version, nodes=alone)
        signed = records.parse_signed(records.sign_record(key, records.DOMAIN_ACL, acl))
        digest = records.record_id(records.DOMAIN_ACL, signed.b)
        order = tuple(access_exchange._short_id(digest, node) for node in alone)
        await liar.say(
            Acl(project, 99, digest),
            AclPage(
                project,
                digest,
                signed.s,
                acl.version,
                acl.name,
                acl.operators,
                (),
                0,
                order,
                (),
            ),
        )


async def ask_as_officer(liar: HostileMember) -> None:
    """Search for a person and erase a memory on nodes that let none of its officers do so."""
    number = bytes(16)
    name = ("victim",)
    search = SubjectAsk(number, bytes(32), b"", name, name, (), (), "", False, b"", 9, True)
    await liar.say(search, SelectionAsk(number, b"", bytes(16), (liar.memory.id,), False))
    for channel in liar.channels:
        for _ in range(2):
            while not isinstance(told := await channel.receive(), OfficerTell):
                continue
            assert (told.status, told.chunk) == (OfficerStatus.REFUSED, b"")


async def flood(liar: HostileMember) -> None:
    """Many frames of every kind, as fast as they are read."""
    for message in EXAMPLES.values():
        if "project" in message.__struct_fields__:
            message = structs.replace(message, project=liar.projects[1])  # type: ignore[call-arg]
        with trio.move_on_after(FLOOD_S):
            await liar.say(*[message] * FLOOD)
        for each in liar.honest:
            each.mesh.replica.scores.forget(liar.node.id)
        liar.channels = [
            await liar.node.dial(node) if channel.closed else channel
            for node, channel in zip(liar.honest, liar.channels, strict=True)
        ]


ATTACKS: dict[str, Callable[[HostileMember], Awaitable[None]]] = {
    "cards": plant_cards,
    "fences": plant_fences,
    "tombstones": plant_tombstones,
    "revisions": plant_revisions,
    "access lists": send_stale_lists,
    "officers": ask_as_officer,
    "flood": flood,
}
