"""A hostile member cannot spoil the evidence of others, and the page claims no more than it."""

from __future__ import annotations

import json
import re
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from erasure import addenda, bundle, driver, log_entries, notices, receipts, requests, tree_heads
from erasure.log_entries import LedgerKind, LogState, log_id
from erasure.offline import hashes
from erasure.offline.schema import AddendumKind, RecipientStatus
from erasure.offline.signed_json import Envelope, Signature, keyid, public_bytes, seal
from erasure.parts import Recipient
from node.privacy.certificate_page import verified_page
from storage.identity import records
from storage.identity.keyring import KeyStore
from storage.identity.records import InvalidRecord
from storage.rows.deletion import erasures, tombstones
from storage.rows.deletion.packed_envelopes import unpack
from storage.rows.mesh import peers
from storage.signers import peer_keys
from tests.support.erasure_nodes import ErasureNode, agent, carry, join, project, request
from tests.support.erasure_steps import drive_all, shared_agent

pytestmark = pytest.mark.slow

VALID = "<h2>Done</h2>"


async def erased(origin: ErasureNode, peer: ErasureNode, agent_id: bytes) -> str:
    """The id of an erasure whose receipt waits in the outbox of the peer."""
    done = await requests.erase(origin.ctx, request(agent(agent_id)))
    await carry(origin, peer)
    await drive_all(peer)
    return done.erasure_id or ""


async def page(node: ErasureNode, erasure_id: str) -> str:
    return verified_page(await bundle.read_files(node.ctx, erasure_id)).decode()


def changed(signer: ErasureNode, document: bytes, **fields: Any) -> bytes:
    statement = json.loads(Envelope.from_bytes(document).payload)
    statement["predicate"] |= fields
    return seal(statement, signer.ctx.node.keys.erasure_key()).to_bytes()


async def test_a_member_cannot_spoil_evidence_with_the_keys_of_others(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    erasure_id = await erased(origin, peer, (await shared_agent(origin, peer))[1])
    keys = origin.ctx.node.keys
    own = public_bytes(keys.erasure_key())
    true = await peer.one("SELECT body FROM outbox WHERE topic = 'erasure.document'")
    signed = Envelope.from_bytes(true)
    for lie in (
        replace(
            signed, signatures=(*signed.signatures, Signature(keyid(own), bytes(64)))
        ).to_bytes(),
        changed(peer, true, ledger={"log_id": log_id(keys.ledger_key()), "entry": 1}),
    ):
        await receipts.record_document(origin.ctx, peer.id, lie)
        assert VALID in await page(origin, erasure_id)
    assert await receipts.record_document(origin.ctx, peer.id, true) == "accepted"
    third = Recipient(bytes(16), RecipientStatus.ACKED, bytes(32), peer.wall())
    change = addenda.LateChange(AddendumKind.LATE_RECEIPT, "a lie", recipients=(third,))
    row = await peer.db.read(erasures.get, erasure_id)
    assert row is not None
    await peer.db.transact(addenda.add, peer.ctx, row, peer.ctx.node.keys.erasure_key(), change)
    assert ("erasure.document", "refused:contradicts_others") in await carry(peer, origin)
    theirs = public_bytes(peer.ctx.node.keys.erasure_key())
    await origin.db.transact(peers.set_keys, b"\xff" * 16, theirs, public_bytes(keys.ledger_key()))
    assert VALID in await page(origin, erasure_id)


async def test_receipts_stay_valid_when_their_member_changes_its_keys(
    origin: ErasureNode, peer: ErasureNode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def publish(keys: KeyStore) -> None:
        keys.prepare()
        await origin.db.transact(peer_keys.accept, peer.id, peer_keys.prove(peer.id, keys))

    monkeypatch.setattr(peer_keys, "MAX_CHANGES", 2)
    erasure_id = await erased(origin, peer, (await shared_agent(origin, peer))[1])
    receipt = await peer.one("SELECT body FROM outbox WHERE topic = 'erasure.document'")
    await carry(peer, origin)
    second, third, swapped = (KeyStore(tmp_path / f"keys{n}") for n in range(3))
    await publish(second)
    monkeypatch.setattr(swapped, "ledger_key", peer.ctx.node.keys.erasure_key)
    with pytest.raises(InvalidRecord, match="role"):
        await publish(swapped)
    await publish(third)
    await publish(third)
    with pytest.raises(InvalidRecord, match="changes"):
        await publish(second)
    assert VALID in await page(origin, erasure_id)
    assert await receipts.record_document(origin.ctx, peer.id, receipt) == "refused:bad_signature"


async def test_a_planted_certificate_does_not_replace_that_of_the_origin(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    erasure_id = await erased(origin, peer, (await shared_agent(origin, peer))[1])
    true = (await bundle.collect(peer.ctx, erasure_id))["certificate"]
    liar, key = bytes(16), public_bytes(origin.ctx.node.keys.erasure_key())
    await peer.db.transact(peers.set_keys, liar, key, bytes(32))
    planted = changed(origin, true, node_id=liar.hex())
    assert await receipts.record_document(peer.ctx, liar, planted) == "accepted"
    assert (await bundle.collect(peer.ctx, erasure_id))["certificate"] == true


async def test_the_page_has_late_answers_and_what_a_peer_kept(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    _, agent_id = await shared_agent(origin, peer)
    await peer.sql(
        "INSERT INTO erasure_holds (memory_id, ground, placed_by) "
        "SELECT id, 'legal', 'officer' FROM memories LIMIT 1"
    )
    erasure_id = await erased(origin, peer, agent_id)
    origin.wall.pass_(days=31)
    await driver.drive(origin.ctx, erasure_id)
    await carry(peer, origin)
    files = await bundle.read_files(origin.ctx, erasure_id)
    told = rb"has deleted its copies; [1-9]\d* records were under a legal hold at that time"
    assert re.search(told, verified_page(files))
    files["receipts/lie.json"] = changed(origin, files["receipts/notices-0001.json"], status="<b>")
    assert b"<b>" not in verified_page(files)


async def test_a_receipt_cannot_make_the_erasure_of_a_project_wait_for_an_outsider(
    origin: ErasureNode, peer: ErasureNode, third: ErasureNode
) -> None:
    p1, _ = await shared_agent(origin, peer)
    await join([origin, third], "p2")
    await requests.erase(origin.ctx, request(project(p1)))
    await carry(origin, peer)
    await drive_all(peer)
    true = await peer.one("SELECT body FROM outbox WHERE topic = 'erasure.document'")
    lie = changed(peer, true, forwarded_to=[third.id.hex()])
    verdict = await receipts.record_document(origin.ctx, peer.id, lie)
    assert verdict == "refused:unknown_recipient"
    assert await carry(origin, third) == [("ledger.head", "accepted")]  # as a keeper of the ledger
    member = changed(peer, true, forwarded_to=[origin.id.hex()])
    assert await receipts.record_document(origin.ctx, peer.id, member) == "accepted"


async def test_a_member_that_acknowledges_no_answer_to_its_heads_has_one_waiting(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    await join([origin, peer])
    _, state = log_entries.append(LogState(), LedgerKind.LOG_OPENED, peer.wall(), {})
    for _ in range(3):
        peer.wall.pass_(seconds=1)
        head = log_entries.tree_head(state, peer.wall(), peer.ctx.node.keys.ledger_key())
        await tree_heads.record_head(origin.ctx, peer.id, head.to_bytes())
    assert await origin.one("SELECT count(*) FROM outbox") == 1


async def test_an_addendum_may_name_every_tier_but_not_be_padded(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    erasure_id = await erased(origin, peer, (await shared_agent(origin, peer))[1])
    await carry(peer, origin)
    row = await peer.db.read(erasures.get, erasure_id)
    assert row is not None
    [[receipt]] = addenda.chains(peer.ctx, row, await peer.db.read(erasures.documents, erasure_id))
    removed = dict.fromkeys(receipt.predicate["tiers"], (10**9, bytes(32)))
    change = addenda.LateChange(AddendumKind.SUPPLEMENT, "residue", removed)
    await peer.db.transact(addenda.add, peer.ctx, row, peer.ctx.node.keys.erasure_key(), change)
    true = unpack(await peer.one("SELECT envelope FROM erasure_documents WHERE doc = 'addendum'"))
    padded = changed(peer, true, padding=["x" * 500] * 64)
    verdicts = [await receipts.record_document(origin.ctx, peer.id, one) for one in (padded, true)]
    assert verdicts == ["refused:addendum_too_large", "accepted"]
    assert len(true) < receipts.MAX_ADDENDUM_BYTES // 2


async def test_the_fences_of_a_project_are_limited_and_use_no_quota_of_agents(
    origin: ErasureNode, peer: ErasureNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(notices, "MAX_SCOPE_FENCES", 2)
    p1, node = await join([origin, peer]), origin.ctx.node
    key = node.keys.project(p1)
    assert key is not None
    handle, verdicts = node.handle(project(p1)), []
    for epoch in (1, 2, 3):
        body = records.FenceBody(
            scope_kind="project",
            scope_handle=handle,
            projects=(p1,),
            epoch_floor=epoch,
            hlc_floor=bytes(8),
            hlc=bytes(8),
            origin=origin.id,
            nonce=bytes(16),
            erasure_id=hashes.erasure_id(node.mesh_id, handle, epoch),
        )
        wire = records.sign_record(key, records.DOMAIN_FENCE, body)
        verdicts.append(await notices.accept_fence(peer.ctx, wire, origin.id))
    assert verdicts == ["applied", "applied", "refused:too_many_fences"]
    assert await peer.db.read(tombstones.count_fences, None) == 0
