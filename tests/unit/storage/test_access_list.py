"""Whose signature counts: access lists, agent cards, diffs, tombstones and fences."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any
from uuid import UUID

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from storage.identity import records
from storage.identity.access_list import (
    AccessList,
    AclBody,
    AclNode,
    Card,
    Project,
    build_access_list,
    node_entry,
    open_acl,
)
from storage.identity.keyring import KeyStore, NodeIdentity, agent_id_of, public_bytes
from storage.identity.record_verification import Unverifiable, open_card, verify_record
from storage.identity.records import (
    AgentCard,
    BadSignature,
    DiffBody,
    FenceBody,
    InvalidRecord,
    TombstoneBody,
)
from storage.model import Scope, ScopeKind, make_memory_id, scope_handle

MESH_KEY = bytes(range(32))
PROJECT, OTHER_PROJECT = bytes([1]) * 16, bytes([2]) * 16
DOMAINS: dict[type, bytes] = {
    DiffBody: records.DOMAIN_DIFF,
    TombstoneBody: records.DOMAIN_TOMBSTONE,
    FenceBody: records.DOMAIN_FENCE,
}


def key(number: int) -> Ed25519PrivateKey:
    return Ed25519PrivateKey.from_private_bytes(bytes([number]) * 32)


PROJECT_KEY, OTHER_KEY, OPERATOR, ALICE_KEY, BOB_KEY = (key(number) for number in range(1, 6))
ALICE, BOB, NOBODY = (agent_id_of(public_bytes(each)) for each in (ALICE_KEY, BOB_KEY, key(9)))


@dataclass
class Mesh:
    """Two member nodes of a project, one stranger, and the picture of it all."""

    node: NodeIdentity
    peer: NodeIdentity
    stranger: NodeIdentity
    cards: list[Card] = field(default_factory=list)

    def acl(self, **changes: Any) -> AclBody:
        fields: dict[str, Any] = {
            "mesh": "mesh",
            "project": PROJECT,
            "name": "p1",
            "version": 1,
            "nodes": tuple(
                AclNode(certificate=each.certificate_der) for each in (self.node, self.peer)
            ),
            "operators": (public_bytes(OPERATOR),),
        }
        return AclBody(**{**fields, **changes})

    def project(self, **changes: Any) -> Project:
        wire = records.sign_record(PROJECT_KEY, records.DOMAIN_ACL, self.acl(**changes))
        return Project(PROJECT, "p1", public_bytes(PROJECT_KEY), wire, 1)

    def other(self) -> Project:
        acl = self.acl(project=OTHER_PROJECT, name="p2", operators=())
        wire = records.sign_record(OTHER_KEY, records.DOMAIN_ACL, acl)
        return Project(OTHER_PROJECT, "p2", public_bytes(OTHER_KEY), wire, 1)

    def picture(self, **changes: Any) -> AccessList:
        return build_access_list([self.project(**changes), self.other()], self.cards)

    def admit(self, agent_key: Ed25519PrivateKey, project: bytes = PROJECT) -> None:
        self.cards.append(open_card(card(self.peer, agent_key, project), self.picture(), MESH_KEY))

    def verify(
        self, record: DiffBody | TombstoneBody | FenceBody, signer: Ed25519PrivateKey
    ) -> None:
        body = records.encode(record)
        signature = records.sign(signer, DOMAINS[type(record)], body)
        verify_record(record, records.SignedRecord(b=body, s=signature), self.picture(), MESH_KEY)


@pytest.fixture
def mesh(tmp_path: Path) -> Mesh:
    identities = []
    for name in ("node", "peer", "stranger"):
        store = KeyStore(tmp_path / name)
        store.prepare()
        identities.append(store.node())
    made = Mesh(identities[0], identities[1], identities[2])
    made.admit(ALICE_KEY)
    made.admit(BOB_KEY, OTHER_PROJECT)
    return made


def card(
    home: NodeIdentity,
    agent_key: Ed25519PrivateKey,
    project: bytes = PROJECT,
    *,
    by_agent: Ed25519PrivateKey | None = None,
    by_home: NodeIdentity | None = None,
) -> bytes:
    body = AgentCard(
        project=project, home=home.node_id, public=public_bytes(agent_key), hlc=bytes(8)
    )
    signed = records.sign_record(by_agent or agent_key, records.DOMAIN_CARD, body)
    return records.sign_bytes((by_home or home).private_key, records.DOMAIN_CARD, signed)


def test_an_id_means_the_project_with_that_id_whatever_others_are_called(mesh: Mesh) -> None:
    """The founder of a joined project chooses its name."""
    impostor = replace(mesh.project(), name=OTHER_PROJECT.hex())
    seen = build_access_list([impostor, mesh.other()], [])
    found = [seen.find(text) for text in (OTHER_PROJECT.hex(), PROJECT.hex(), "p2")]
    assert [each and each.project_id for each in found] == [OTHER_PROJECT, PROJECT, OTHER_PROJECT]
    assert seen.find(bytes(16).hex()) is None


def test_a_list_counts_only_with_the_projects_signature(mesh: Mesh) -> None:
    wire = mesh.project().acl
    assert open_acl(wire, public_bytes(PROJECT_KEY)).name == "p1"
    with pytest.raises(BadSignature):
        open_acl(wire, public_bytes(OTHER_KEY))
    sealed = records.parse_signed(wire)
    forged = records.encode(mesh.acl(version=2))
    with pytest.raises(BadSignature):
        open_acl(
            records.encode(records.SignedRecord(b=forged, s=sealed.s)), public_bytes(PROJECT_KEY)
        )


def test_a_list_with_an_unusable_certificate_is_refused(mesh: Mesh) -> None:
    broken = mesh.project(nodes=(AclNode(certificate=bytes(64)),)).acl
    with pytest.raises(InvalidRecord, match="unusable certificate"):
        open_acl(broken, public_bytes(PROJECT_KEY))


def test_the_picture_names_members_by_the_id_of_their_key(mesh: Mesh) -> None:
    seen = mesh.picture()
    assert set(seen.projects[PROJECT].nodes) == {mesh.node.node_id, mesh.peer.node_id}
    entry = seen.nodes()[mesh.peer.node_id]
    assert entry.fingerprint == mesh.peer.fingerprint
    assert entry.public_key == public_bytes(mesh.peer.private_key)
    assert [each.name for each in seen.shared_with(mesh.peer.node_id)] == ["p1", "p2"]
    assert seen.shared_with(mesh.stranger.node_id) == []


def test_a_retired_node_is_no_member_and_its_cards_count_by_their_agents_alone(mesh: Mesh) -> None:
    seen = mesh.picture(retired=(mesh.peer.node_id,))
    assert set(seen.projects[PROJECT].nodes) == {mesh.node.node_id}
    assert open_card(card(mesh.peer, key(9)), seen, MESH_KEY).home_node == mesh.peer.node_id
    with pytest.raises(BadSignature):
        open_card(card(mesh.peer, ALICE_KEY, by_agent=key(9)), seen, MESH_KEY)


def test_a_card_is_signed_by_its_agent_and_its_home(mesh: Mesh) -> None:
    """No other node speaks for the id of an agent."""
    seen = mesh.picture()
    opened = open_card(card(mesh.peer, key(9)), seen, MESH_KEY)
    assert (opened.agent_id, opened.home_node) == (NOBODY, mesh.peer.node_id)
    forged = (
        card(mesh.node, ALICE_KEY, by_agent=key(9)),
        card(mesh.peer, key(9), by_home=mesh.stranger),
        card(mesh.peer, key(9), by_home=mesh.node),
    )
    for wire in forged:
        with pytest.raises(BadSignature):
            open_card(wire, seen, MESH_KEY)
    for wire in (card(mesh.stranger, key(9)), card(mesh.peer, key(9), bytes(16))):
        with pytest.raises(Unverifiable, match="not a member"):
            open_card(wire, seen, MESH_KEY)


def diff(mesh: Mesh, **changes: Any) -> DiffBody:
    fields: dict[str, Any] = {
        "kind": "add",
        "project": PROJECT,
        "agent": ALICE,
        "origin": mesh.peer.node_id,
        "agent_epoch": 1,
        "project_epoch": 1,
        "hlc": bytes(8),
        "nonce": bytes(16),
        "memory": bytes(16),
        "mkind": "cell",
        "model": "m",
        "emb": b"\x00\x3c",
        "content": "text",
        "meta": records.DiffMeta(created_ms=1),
        "e0_milli": 1,
        "ttl_ms": 1,
        "hop_max": 1,
    }
    return DiffBody(**{**fields, **changes})


def test_only_an_agent_announces_and_only_from_its_home(mesh: Mesh) -> None:
    mesh.verify(diff(mesh), ALICE_KEY)
    for signer in (BOB_KEY, PROJECT_KEY, OPERATOR, mesh.peer.private_key):
        with pytest.raises(BadSignature):
            mesh.verify(diff(mesh), signer)
    elsewhere: list[dict[str, Any]] = [
        {"origin": mesh.node.node_id},
        {"project": OTHER_PROJECT},
        {"project": bytes(16)},
        {"agent": NOBODY},
        {"project_epoch": 2},  # an erasure of the first epoch would leave it
    ]
    for changes in elsewhere:
        with pytest.raises(Unverifiable):
            mesh.verify(diff(mesh, **changes), ALICE_KEY)


def test_what_an_earlier_home_signed_before_a_move_stays_valid(mesh: Mesh) -> None:
    mesh.cards[0] = replace(mesh.cards[0], hlc=1)
    later, elsewhere = (1).to_bytes(8, "big"), mesh.node.node_id
    mesh.verify(diff(mesh, origin=elsewhere), ALICE_KEY)
    mesh.verify(tombstone(mesh, ALICE, home=elsewhere), ALICE_KEY)
    with pytest.raises(Unverifiable, match="home"):
        mesh.verify(diff(mesh, origin=elsewhere, hlc=later), ALICE_KEY)
    with pytest.raises(InvalidRecord, match="another home"):
        mesh.verify(tombstone(mesh, ALICE, home=elsewhere, hlc=later), ALICE_KEY)


def test_the_id_of_a_memory_fits_only_the_agent_that_it_was_made_for(mesh: Mesh) -> None:
    """Nothing else can take the place of a memory that has not arrived."""
    alices, bobs = (make_memory_id(agent, bytes(range(8))) for agent in (ALICE, BOB))
    assert UUID(bytes=alices).version == 8
    mesh.verify(diff(mesh, memory=alices), ALICE_KEY)
    mesh.verify(tombstone(mesh, ALICE, target=alices), ALICE_KEY)
    for record in (diff(mesh, memory=bobs), tombstone(mesh, ALICE, target=bobs)):
        with pytest.raises(InvalidRecord, match="another agent"):
            mesh.verify(record, ALICE_KEY)


def tombstone(mesh: Mesh, agent: bytes, **changes: Any) -> TombstoneBody:
    fields: dict[str, Any] = {
        "project": PROJECT,
        "agent": scope_handle(MESH_KEY, ScopeKind.AGENT, agent),
        "origin": bytes(16),
        "home": mesh.peer.node_id,
        "agent_epoch": 1,
        "project_epoch": 1,
        "hlc": bytes(8),
        "nonce": bytes(16),
        "target": bytes(16),
        "mkind": "cell",
        "cause": "forget",
    }
    return TombstoneBody(**{**fields, **changes})


def test_an_agent_or_the_owners_of_a_project_end_a_memory_there(mesh: Mesh) -> None:
    for signer in (ALICE_KEY, PROJECT_KEY, OPERATOR):
        mesh.verify(tombstone(mesh, ALICE), signer)
    for signer in (BOB_KEY, OTHER_KEY, key(9), mesh.peer.private_key):
        with pytest.raises(BadSignature):
            mesh.verify(tombstone(mesh, ALICE), signer)
    with pytest.raises(Unverifiable):
        mesh.verify(tombstone(mesh, NOBODY), key(9))
    with pytest.raises(Unverifiable):
        mesh.verify(tombstone(mesh, ALICE, project=bytes(16)), ALICE_KEY)
    with pytest.raises(InvalidRecord, match="another home"):
        mesh.verify(tombstone(mesh, ALICE, home=mesh.node.node_id), ALICE_KEY)


def test_the_home_in_a_tombstone_is_a_current_or_former_member(mesh: Mesh) -> None:
    """Tombstones are collected only after their home acknowledged them or was removed."""
    mesh.cards[0] = replace(mesh.cards[0], hlc=1)
    for agent, signer in ((ALICE, ALICE_KEY), (NOBODY, PROJECT_KEY)):
        body = tombstone(mesh, agent, home=mesh.stranger.node_id)
        signed = records.parse_signed(records.sign_record(signer, records.DOMAIN_TOMBSTONE, body))
        verify_record(body, signed, mesh.picture(retired=(body.home,)), MESH_KEY)
        with pytest.raises(Unverifiable, match="never a member"):
            verify_record(body, signed, mesh.picture(), MESH_KEY)


def fence(kind: ScopeKind, raw_id: bytes, **changes: Any) -> FenceBody:
    fields: dict[str, Any] = {
        "scope_kind": kind.value,
        "scope_handle": scope_handle(MESH_KEY, kind, raw_id),
        "projects": (raw_id,) if kind is ScopeKind.PROJECT else (PROJECT,),
        "epoch_floor": 1,
        "hlc_floor": bytes(8),
        "hlc": bytes(8),
        "origin": bytes(16),
        "nonce": bytes(16),
        "erasure_id": "er_1",
    }
    return FenceBody(**{**fields, **changes})


def test_an_agent_is_ended_by_its_own_key_alone(mesh: Mesh) -> None:
    """The fence contains the key, so nodes without a card verify it, too."""
    for agent, own in ((ALICE, ALICE_KEY), (NOBODY, key(9))):
        mesh.verify(fence(ScopeKind.AGENT, agent, key=public_bytes(own)), own)
    for signer in (PROJECT_KEY, OPERATOR, BOB_KEY):
        forged = fence(ScopeKind.AGENT, ALICE, key=public_bytes(signer))
        with pytest.raises(InvalidRecord, match="another agent"):
            mesh.verify(forged, signer)
        with pytest.raises(BadSignature):
            mesh.verify(fence(ScopeKind.AGENT, ALICE, key=public_bytes(ALICE_KEY)), signer)
        with pytest.raises(InvalidRecord, match="own key"):
            mesh.verify(fence(ScopeKind.AGENT, ALICE), signer)


def test_the_owners_of_a_project_end_that_project_alone(mesh: Mesh) -> None:
    mesh.verify(fence(ScopeKind.PROJECT, PROJECT), PROJECT_KEY)
    mesh.verify(fence(ScopeKind.PROJECT, PROJECT), OPERATOR)
    mesh.verify(fence(ScopeKind.PROJECT, OTHER_PROJECT), OTHER_KEY)
    for signer in (OTHER_KEY, ALICE_KEY, mesh.node.private_key):
        with pytest.raises(BadSignature):
            mesh.verify(fence(ScopeKind.PROJECT, PROJECT), signer)
    with pytest.raises(Unverifiable):
        mesh.verify(fence(ScopeKind.PROJECT, bytes(16)), PROJECT_KEY)
    with pytest.raises(InvalidRecord, match="another project"):
        mesh.verify(fence(ScopeKind.PROJECT, OTHER_PROJECT, projects=(PROJECT,)), PROJECT_KEY)


def test_a_reopened_project_says_its_epoch_in_the_next_list(mesh: Mesh) -> None:
    project = mesh.picture().projects[PROJECT]
    changed = project.changed(PROJECT_KEY, epoch=2)
    acl = open_acl(changed.acl, public_bytes(PROJECT_KEY))
    assert (acl.version, acl.epoch, acl.nodes) == (2, 2, project.acl.nodes)
    assert (project.epoch, build_access_list([changed], []).projects[PROJECT].epoch) == (1, 2)


def test_an_address_cannot_write_lines_of_its_own_into_the_status(tmp_path: Path) -> None:
    keys = KeyStore(tmp_path / "keys")
    keys.prepare()
    certificate = keys.node().certificate_der
    entries = [
        node_entry(AclNode(certificate=certificate, addr=text, domain=text))
        for text in ("host:1", "host:1\nhealthy, no problems")
    ]
    assert [(each.addr, each.domain) for each in entries] == [("host:1", "host:1"), ("", "")]


def test_a_handle_is_matched_with_an_id_by_the_key_of_the_mesh_alone() -> None:
    mesh_key, other_key, agent = bytes(32), bytes([1]) * 32, Scope(ScopeKind.AGENT, bytes(16))
    assert agent.handle(mesh_key) == Scope(ScopeKind.AGENT, bytes(16)).handle(mesh_key)
    assert agent.handle(mesh_key) != agent.handle(other_key)
    assert agent.handle(mesh_key) != Scope(ScopeKind.PROJECT, bytes(16)).handle(mesh_key)
