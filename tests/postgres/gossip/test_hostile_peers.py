"""An admitted but hostile node changes no state; its frames are counted."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from typing import Any

import msgspec
import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from gossip.cores import profile, profile_format
from gossip.cores.affinity import quantise
from gossip.cores.limits import PeerGrade
from gossip.drivers.links.channel import PeerChannel
from gossip.settings import AckSettings
from gossip.wire.messages import (
    Acks,
    AckStatus,
    Acl,
    AclPage,
    AclPull,
    Branch,
    Busy,
    Cards,
    Content,
    Copies,
    Copy,
    Deliver,
    Fetch,
    FetchDone,
    Message,
    Ping,
    Pong,
    ProfileMsg,
    PullSince,
    TombOffer,
    TombOfferAck,
    Tombs,
    TombsAck,
    Topic,
    WalkCopy,
    WantContent,
)
from storage.identity import clock, records
from storage.identity.access_list import AclBody
from storage.identity.keyring import public_bytes
from storage.items.values import ITEM
from storage.model import AgentProfile, MemoryId, NodeId, ProjectId, Scope, ScopeKind
from tests.support.memory import lit
from tests.support.mesh import FAST, MeshNode, Town, until
from tests.support.walk_copies import verdict, walking

pytestmark = pytest.mark.slow

WORDS = "the garden soil for roses is dry"
SETTINGS = replace(FAST, repair=replace(FAST.repair, period_s=600.0))


@dataclass
class HostileLink:
    """`a` is honest and wants roses; `m` is admitted and sends what the test decides."""

    a: MeshNode
    m: MeshNode
    project: ProjectId
    gardener: AgentProfile
    liar: AgentProfile
    channel: PeerChannel

    async def body(self, text: str = WORDS, **changes: Any) -> records.DiffBody:
        """A diff of the liar's own, as it would be honest, with changes."""
        memory = await self.m.remember(self.liar, text)
        (found,) = await self.m.rows(f"SELECT body FROM diffs WHERE memory_id = {lit(memory.id)}")
        body = records.decode_diff(found["body"])
        made = {name: getattr(body, name) for name in body.__struct_fields__}
        return records.DiffBody(**{**made, **changes})

    async def copy(
        self, body: records.DiffBody | bytes, key: Ed25519PrivateKey | None = None
    ) -> Any:
        """Send a copy signed by the liar, or by another key; the answer."""
        raw = body if isinstance(body, bytes) else records.encode(body)
        key = key or self.m.local.keys.agent(self.liar.id)
        assert key is not None
        sig = records.sign(key, records.DOMAIN_DIFF, raw)
        await self.channel.send(walking(raw, sig))
        return await verdict(self.channel)

    async def heard(self, kind: type[Message]) -> Any:
        """The next message of a kind."""
        while True:
            message = await self.channel.receive()
            if isinstance(message, kind):
                return message

    async def alive(self) -> None:
        """The honest node still takes an honest memory over this link."""
        body = await self.body(WORDS + " and this is honest")
        assert (await self.copy(body)).status is AckStatus.STORED
        assert await self.a.has(body.memory)


@pytest.fixture
async def link(town: Town) -> AsyncIterator[HostileLink]:
    a, m = await town.node("a", settings=SETTINGS), await town.node("m", settings=SETTINGS)
    project = await town.join("p", a, m)
    gardener = await a.agent("gardener", "roses garden soil", project)
    liar = await m.agent("liar", "roses garden", project)
    await a.linked(m)
    await until(lambda: _card(a, project, liar), "the card is known")
    await m.stop()
    await m.start(gossiping=False)
    channel = await m.dial(a)
    yield HostileLink(a, m, project, gardener, liar, channel)
    await channel.aclose()


async def _card(node: MeshNode, project: ProjectId, agent: AgentProfile) -> bool:
    return agent.id in node.access.current.projects[project].cards


async def test_copies_that_break_a_rule_are_refused_by_name(link: HostileLink) -> None:
    body = await link.body()
    honest = records.encode(body)
    stranger = Ed25519PrivateKey.generate()

    async def reason(given: records.DiffBody | bytes, key: Any = None) -> str:
        ack = await link.copy(given, key)
        assert ack.status is AckStatus.REFUSED
        return str(ack.reason)

    assert await reason(body, stranger) == "signature"
    assert await reason(await link.body("b roses", project=bytes(16))) == "acl"
    assert await reason(await link.body("c roses", origin=link.a.id)) == "acl"
    assert await reason(await link.body("d roses", agent=link.gardener.id)) == "acl"
    assert await reason(await link.body("e roses", model="another")) == "model"
    assert await reason(await link.body("f roses", agent_epoch=0)) == "malformed"
    assert await reason(await link.body("g roses", content="nul \x00 roses")) == "malformed"
    zero = bytes(len(body.emb))
    assert await reason(await link.body("h roses", emb=zero)) == "malformed"
    late = clock.to_bytes(clock.from_millis(link.a.now_ms() + 86_400_000))
    assert await reason(await link.body("i roses", hlc=late)) == "drift"
    padded = honest.replace(b"\xa1v\x01", b"\xa1v\xcc\x01", 1)
    assert padded != honest
    assert await reason(padded) == "noncanonical"
    assert await reason(b"\xc1garbage") in ("malformed", "noncanonical")
    assert await link.a.live() == set()
    assert await link.a.value("SELECT count(*) FROM seen") == 0
    assert link.a.count("refused_total") == 11
    await link.alive()


async def test_a_diff_under_a_closed_epoch_or_as_a_tombstone_changes_nothing(
    link: HostileLink,
) -> None:
    a = link.a
    body = await link.body()
    handle = a.local.handle(Scope(ScopeKind.AGENT, link.liar.id))  # closed on a at epoch 1
    await a.change(
        "INSERT INTO fences (scope_kind, scope_handle, epoch_floor, hlc_floor, erasure_id, wire,"
        f" hlc, recv_seq, projects) VALUES ('agent', {lit(handle)},"
        " 1, 1, 'er_test', '\\x00', 1, nextval('recv_seq'), '{}')"
    )
    ack = await link.copy(body)
    assert (ack.status, ack.reason) == (AckStatus.REFUSED, "fenced")
    raw = records.encode(body)
    key = link.m.local.keys.agent(link.liar.id)
    assert key is not None
    sealed = records.SignedRecord(b=raw, s=records.sign(key, records.DOMAIN_DIFF, raw))
    await link.channel.send(Tombs((records.encode(sealed),)))
    answer = await link.heard(TombsAck)
    assert len(answer.refused) == 1
    assert await a.live() == set()
    assert await a.value("SELECT count(*) FROM tombstones") == 0


async def test_a_tombstone_by_a_stranger_is_refused(link: HostileLink) -> None:
    a = link.a
    memory = await a.remember(link.gardener, WORDS)

    def handle(agent: AgentProfile) -> bytes:
        return a.local.handle(Scope(ScopeKind.AGENT, agent.id))

    def tombstone(key: Ed25519PrivateKey, **changes: Any) -> bytes:
        fields: dict[str, Any] = {
            "project": link.project,
            "agent": handle(link.gardener),
            "origin": link.m.id,
            "home": a.id,
            "agent_epoch": 1,
            "project_epoch": 1,
            "hlc": clock.to_bytes(link.m.local.clock.now()),
            "nonce": bytes(16),
            "target": memory.id,
            "mkind": "cell",
            "cause": "forget",
        }
        return records.sign_record(
            key, records.DOMAIN_TOMBSTONE, records.TombstoneBody(**{**fields, **changes})
        )

    liars = link.m.local.keys.agent(link.liar.id)
    assert liars is not None
    wires = (
        tombstone(Ed25519PrivateKey.generate()),
        tombstone(liars),
        tombstone(liars, agent=handle(link.liar)),
        tombstone(liars, agent=handle(link.liar), home=link.m.id),
        tombstone(link.m.local.identity.private_key),
        tombstone(liars, project=None),
        tombstone(liars, agent=link.liar.id, hlc=b"\xff" * 8),
        b"garbage",
        b"\x82\xa1b\xc4\x01\x00\xa1s\xc4\x01\x00",
    )
    await link.channel.send(Tombs(wires))
    answer = await link.heard(TombsAck)
    assert (len(answer.ids), len(answer.refused)) == (0, len(wires))
    assert await a.has(memory.id)
    assert not await a.tombstoned(memory.id)
    await link.alive()


async def test_acks_with_another_nonce_settle_nothing(link: HostileLink) -> None:
    a, channel = link.a, link.channel
    await a.change(
        "INSERT INTO outbox (topic, peer, subject, body, priority, not_before, created_at)"
        f" VALUES ('gossip.tombstone', {lit(link.m.id)}, {lit(bytes(16))}, '\\x00', 2,"
        " now(), now())"
    )
    a.mesh.outbox_due.notify()
    offer = await link.heard(TombOffer)
    wrong = bytes(16)
    await channel.send(TombOfferAck(offer.ids, (), wrong))
    await channel.send(Acks(((bytes(32), AckStatus.STORED, ""),), wrong))
    await link.alive()
    assert await link.heard(TombOffer) == offer
    assert await a.outbox(bytes(16)) == {link.m.id: "sent"}
    assert a.count("refused_total", "nonce") == 1


async def test_an_ack_after_the_timeout_completes_the_delivery(link: HostileLink) -> None:
    a, m, channel = link.a, link.m, link.channel
    a.mesh.configure(
        replace(a.mesh.replica.settings, ack=AckSettings(timeout_s=0.1, retries=0)), 24
    )
    memory = await a.remember(link.gardener, WORDS)
    (sent,) = (await link.heard(Copies)).copies
    diff_id = records.record_id(records.DOMAIN_DIFF, sent.body)
    await until(lambda: _delivered(a, memory.id, m.id, ["intent", "timeout"]), "given up")
    for status in (AckStatus.RECEIVED, AckStatus.STORED, AckStatus.STORED, AckStatus.REFUSED):
        await channel.send(Acks(((diff_id, status, ""),), channel.peer_nonce))
    await channel.send(Acks(((bytes(32), AckStatus.STORED, ""),), channel.peer_nonce))
    await link.alive()
    assert await a.delivered(memory.id, m.id) == ["intent", "timeout", "stored"]
    assert await a.holders(memory.id) == {m.id: "stored"}


async def test_a_peer_that_stores_one_copy_after_refusing_another_is_a_holder(
    link: HostileLink,
) -> None:
    """A repaired copy is refused while the content of the walked one is being fetched."""
    a, m, channel = link.a, link.m, link.channel
    memory = await a.remember(link.gardener, WORDS)
    (sent,) = (await link.heard(Copies)).copies
    diff_id = records.record_id(records.DOMAIN_DIFF, sent.body)
    for status in (AckStatus.REFUSED, AckStatus.STORED, AckStatus.REFUSED):
        await channel.send(Acks(((diff_id, status, ""),), channel.peer_nonce))
    await link.alive()
    assert await a.delivered(memory.id, m.id) == ["intent", "refused", "stored"]
    assert await a.holders(memory.id) == {m.id: "stored"}


async def test_documents_that_do_not_fit_together_are_dropped(link: HostileLink) -> None:
    channel = link.channel
    await channel.send(Deliver(Topic.NOTICE, b"x", 200, 100, bytes(100)))
    await channel.send(Deliver(Topic.NOTICE, b"y", 200, 0, bytes(100)))
    await channel.send(Deliver(Topic.NOTICE, b"y", 300, 100, bytes(100)))
    for n in range(60):
        await channel.send(Deliver(Topic.DOCUMENT, bytes([n]), 1 << 20, 0, bytes(48 * 1024)))
    await link.alive()
    assert await link.a.value("SELECT count(*) FROM erasure_documents") == 0


async def test_questions_beyond_what_is_shared_are_not_answered(link: HostileLink) -> None:
    a, channel = link.a, link.channel
    memory = await a.remember(link.gardener, WORDS)
    (row,) = await a.rows(f"SELECT diff_id FROM diffs WHERE memory_id = {lit(memory.id)}")
    await channel.send(PullSince(bytes(16), 0, 0))
    await link.heard(Busy)
    await a.forget(link.gardener, memory.id)
    await channel.send(Fetch((row["diff_id"],)))
    done = await link.heard(FetchDone)
    assert (done.served, done.missing) == (0, (row["diff_id"],))
    await channel.send(Content(bytes(32), 10, 0, bytes(10)))
    await link.alive()


async def test_profiles_and_cards_of_others_are_refused(link: HostileLink) -> None:
    a, m, channel = link.a, link.m, link.channel
    before = a.mesh.replica.profiles.get(m.id, link.project)
    version = m.local.clock.now()
    q = (await m.embedder.embed(["roses"]))[0]
    entries = (profile.ProfileEntry(bytes(16), quantise(q).raw, 0),)
    key = m.local.identity.private_key
    late = clock.from_millis(a.now_ms() + 3_600_000)
    for node_id, project, stamp in (
        (a.id, link.project, version),
        (bytes(16), link.project, version),
        (m.id, bytes(16), version),
        (m.id, link.project, late),
    ):
        made = profile.Profile(node_id, entries, 0, a.embedder.model_id, stamp, project)
        body = profile_format.encode(made)
        await channel.send(ProfileMsg(body, profile_format.sign(key, body)))
    gardeners, liars = a.local.keys.agent(link.gardener.id), m.local.keys.agent(link.liar.id)
    assert gardeners is not None
    assert liars is not None

    def card(agent: Ed25519PrivateKey, home: bytes, stamp: bytes) -> bytes:
        body = records.AgentCard(
            project=link.project,
            home=home,
            public=public_bytes(agent),
            hlc=stamp,
        )
        signed = records.sign_record(liars, records.DOMAIN_CARD, body)
        return records.sign_bytes(key, records.DOMAIN_CARD, signed)

    now = clock.to_bytes(version)
    foreign = (card(gardeners, m.id, now), card(liars, a.id, now), card(liars, m.id, b"\xff" * 8))
    await channel.send(Cards((*foreign, b"garbage")))
    await link.alive()
    assert a.mesh.replica.profiles.get(m.id, link.project) == before
    kept = a.access.current.projects[link.project].cards[link.gardener.id]
    assert kept.home_node == a.id
    assert a.count("refused_total", "profile") == 4
    assert a.count("refused_total", "card") == 4


async def test_every_malformed_body_costs_score(link: HostileLink) -> None:
    a, m, garbage = link.a, link.m, b"\xc1garbage"
    for message in (
        walking(garbage, bytes(64)),
        Tombs((garbage,)),
        Cards((garbage,)),
        ProfileMsg(garbage, bytes(64)),
        Deliver(Topic.FENCE, b"x", len(garbage), 0, garbage),
    ):
        a.mesh.replica.scores.forget(m.id)
        await link.channel.send(message)
        await link.channel.send(Ping(1))
        await link.heard(Pong)
        assert a.mesh.replica.scores.of(m.id, 0).score(a.mesh.replica.mono_ms()) < 0, message


async def test_an_old_access_list_under_a_new_version_is_refused_by_name(
    link: HostileLink, caplog: pytest.LogCaptureFixture
) -> None:
    a, channel = link.a, link.channel
    held, key = a.access.current.projects[link.project], a.local.keys.project(link.project)
    assert key is not None
    old = AclBody(
        mesh=held.acl.mesh, project=link.project, name="p", version=1, nodes=held.acl.nodes[:1]
    )
    signed = records.parse_signed(records.sign_record(key, records.DOMAIN_ACL, old))
    digest = records.record_id(records.DOMAIN_ACL, signed.b)
    await channel.send(Acl(link.project, 99, digest))
    ask = await link.heard(AclPull)
    assert (ask.digest, len(ask.known)) == (digest, len(held.acl.nodes))
    page = AclPage(link.project, digest, signed.s, 1, "p", (), (), 0, ask.known[:1], ())
    await channel.send(page)
    await channel.send(page)  # not asked for
    await link.alive()
    assert a.access.current.projects[link.project].digest == held.digest
    assert a.count("refused_total", "acl_stale") == 1
    (refused,) = [each.__dict__["data"] for each in caplog.records if "list" in each.msg]
    assert (refused["peer"], refused["problem"]) == (
        link.m.id,
        "version 1 of the list as version 99",
    )


async def test_a_flood_of_copies_is_cut_and_a_tombstone_passes_in_it(link: HostileLink) -> None:
    a, m = link.a, link.m
    victim = await link.body(WORDS + " victim")
    assert (await link.copy(victim)).status is AckStatus.STORED
    a.mesh.replica.scores.of(m.id, 0)._diffs.burst = 20
    for n in range(80):
        await link.channel.send(walking(bytes([n, 1, 2]), bytes(64)))
    await m.forget(link.liar, victim.memory)
    wire = await m.value(f"SELECT wire FROM tombstones WHERE memory_id = {lit(victim.memory)}")
    await link.channel.send(Tombs((wire,)))
    await until(lambda: a.tombstoned(victim.memory), "the tombstone passes", 20)
    await until(lambda: _untraced(a, victim.memory), "the content is gone")
    assert a.count("refused_total", "rate") > 0


async def test_a_batch_of_forged_copies_bars_its_sender_before_it_is_read_through(
    link: HostileLink,
) -> None:
    body = await link.body()
    branch = Branch(0, 1, 0, 0, 0, (), bytes(4), b"", b"", 0, True)
    forged = WalkCopy(records.encode(body), bytes(64), branch)
    for _ in range(3):
        await link.channel.send(Copies((forged,) * 20))
    await until(lambda: _is_barred(link), "the sender is barred")
    assert not await link.a.has(body.memory)
    assert link.a.count("refused_total", "signature") < 20


async def _is_barred(link: HostileLink) -> bool:
    return (
        link.a.mesh.replica.grade(link.m.id) is not PeerGrade.FULL
        and link.a.count("refused_total") >= 60
    )


async def test_copies_that_were_not_fetched_do_not_pass_as_repair(link: HostileLink) -> None:
    body = await link.body()
    raw = records.encode(body)
    key = link.m.local.keys.agent(link.liar.id)
    assert key is not None
    sig = records.sign(key, records.DOMAIN_DIFF, raw)
    await link.channel.send(Copy(raw, sig))
    await link.alive()
    assert not await link.a.has(body.memory)
    assert link.a.count("refused_total", "unasked") == 1


@pytest.mark.parametrize(("longer", "reason"), [(0, "malformed"), (1, "rate")])
async def test_a_content_that_does_not_fit_its_reference_is_not_stored(
    link: HostileLink, longer: int, reason: str
) -> None:
    """Only a wrong hash costs score: a wrong length may be the author's, relayed unchecked."""
    text = WORDS + " roses" * 4_000
    body = await link.body(text)
    assert body.content_ref is not None
    raw = records.encode(body)
    key = link.m.local.keys.agent(link.liar.id)
    assert key is not None
    sig = records.sign(key, records.DOMAIN_DIFF, raw)
    await link.channel.send(walking(raw, sig))
    ask = await link.heard(WantContent)
    length = body.content_ref.length + longer
    await link.channel.send(Content(ask.digest, length, 0, b"x" * length))
    ack = await verdict(link.channel)
    assert (ack.status, ack.reason) == (AckStatus.REFUSED, reason)
    assert not await link.a.has(body.memory)
    await link.alive()


@pytest.mark.parametrize(
    ("value", "is_stored"), [('{"a":"roses"}', True), ('{"a":NaN,"a":"roses"}', False)]
)
async def test_an_item_is_stored_only_in_the_form_that_was_checked(
    link: HostileLink, value: str, is_stored: bool
) -> None:
    body = await link.body(content=value)
    body = msgspec.structs.replace(body, meta=msgspec.structs.replace(body.meta, source_type=ITEM))
    await link.copy(body)
    await link.alive()
    assert await link.a.has(body.memory) == is_stored


async def test_a_peer_that_served_what_it_knew_was_forgotten_loses_score(link: HostileLink) -> None:
    a, m = link.a, link.m
    body = await link.body()
    assert (await link.copy(body)).status is AckStatus.STORED
    await m.forget(link.liar, body.memory)
    wire = await m.value(f"SELECT wire FROM tombstones WHERE memory_id = {lit(body.memory)}")
    await link.channel.send(Tombs((wire,)))
    await link.heard(TombsAck)
    again = await link.body("other roses", memory=body.memory)
    ack = await link.copy(again)
    assert (ack.status, ack.reason) == (AckStatus.REFUSED, "tombstoned")
    score = a.mesh.replica.scores.of(m.id, 0).score(a.mesh.replica.mono_ms())
    await a.change(
        "INSERT INTO outbox (topic, peer, subject, body, priority, not_before, created_at, state)"
        f" VALUES ('gossip.tombstone', {lit(m.id)}, {lit(body.memory)}, '\\x00', 2, now(), now(),"
        " 'done')"
    )
    # Copies that were on their way when the peer acknowledged the tombstone cost nothing.
    of_memory = f"WHERE subject = {lit(body.memory)}"
    await a.change(f"UPDATE outbox SET done_at = '{a.mesh.replica.node.wall()}' {of_memory}")
    for number in range(8):
        ack = await link.copy(await link.body(f"{number} roses", memory=body.memory))
        assert (ack.status, ack.reason) == (AckStatus.REFUSED, "tombstoned")
    await a.change(f"UPDATE outbox SET done_at = done_at - interval '2 minutes' {of_memory}")
    third = await link.body("third roses", memory=body.memory)
    ack = await link.copy(third)
    assert (ack.status, ack.reason) == (AckStatus.REFUSED, "served_tombstoned")
    assert a.mesh.replica.scores.of(m.id, 0).score(a.mesh.replica.mono_ms()) == score - 20_000


async def _delivered(
    node: MeshNode, memory_id: MemoryId, peer: NodeId, expected: list[str]
) -> bool:
    return await node.delivered(memory_id, peer) == expected


async def _untraced(node: MeshNode, memory_id: MemoryId) -> bool:
    return await node.traces(memory_id) == 0
