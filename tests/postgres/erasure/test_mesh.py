"""Erasures over two nodes: fences, notices, receipts, closures, and their offline verification."""

from __future__ import annotations

import json
from itertools import permutations
from pathlib import Path
from uuid import uuid4

import pytest
import trio

from erasure import (
    bundle,
    driver,
    journal,
    ledger_copies,
    notices,
    receipts,
    requests,
    tree_heads,
    verification,
)
from erasure.certificates import Addendum, Notice, seal
from erasure.erasure_context import ErasureContext, ErasureRun, LedgerForked
from erasure.log_entries import LedgerKind
from erasure.offline import hashes, signed_json
from erasure.offline.report import PendingKind, Verdict
from erasure.offline.schema import AddendumKind
from erasure.offline.signed_json import Envelope
from erasure.parts import Pending, ScopeRef, Verification
from erasure.tombstone import NoSigningKey
from node.telemetry.log_lines import describe
from storage.errors import ScopeErased
from storage.model import Scope
from storage.rows.deletion import erasures, ledger
from storage.rows.deletion.packed_envelopes import unpack
from storage.rows.mesh import outbox
from storage.rows.mesh.outbox import OutboxTopic
from tests.support.erasure_nodes import (
    ErasureNode,
    add_agent,
    agent,
    carry,
    copy_to,
    counts,
    deliver,
    join,
    make_node,
    predicate,
    project,
    remember,
    request,
)
from tests.support.erasure_steps import drive_all, forged_messages, shared_agent
from tests.support.evidence import collect, verify

pytestmark = pytest.mark.slow

LIMIT = 60


async def test_an_erasure_over_two_nodes_closes_and_verifies_offline(
    origin: ErasureNode, peer: ErasureNode, tmp_path: Path
) -> None:
    with trio.fail_after(LIMIT):
        _, a1 = await shared_agent(origin, peer)

        done = await requests.erase(origin.ctx, request(agent(a1)))
        assert (done.state, done.receipts_have, done.receipts_of) == ("certified", 0, 1)
        assert done.confirmed is False
        verdicts = await carry(origin, peer)
        assert verdicts[:3] == [
            ("gossip.fence", "applied"),
            ("erasure.notice", "applied"),
            ("erasure.notice", "already"),
        ]
        assert len(peer.graph) == 0
        await drive_all(peer)
        assert await carry(peer, origin, OutboxTopic.DOCUMENT) == [("erasure.document", "accepted")]

        closed = await requests.status(origin.ctx, done.erasure_id or "")
        assert (closed.state, closed.receipts_have) == ("closed", 1)
        assert closed.confirmed is True
        assert (await requests.status(peer.ctx, done.erasure_id or "")).confirmed is None
        assert closed.certificate == done.certificate
        documents = await collect(origin, done.erasure_id or "")
        receipt = documents["receipts"][peer.id.hex()]
        assert counts(receipt)["pg.memories"] == 2
        assert predicate(receipt)["status"] == "applied"
        report = verify(tmp_path / "files", documents)
        assert (report.causes, report.verdict) == ([], Verdict.PENDING)
        assert {item.kind for item in report.pending} == {
            PendingKind.PHYSICAL,
            PendingKind.BACKUP,
            PendingKind.WITNESS,
        }
        for node in (origin, peer):
            assert await node.one("SELECT count(*) FROM memories") == 0
            assert await node.one("SELECT count(*) FROM agent_cards") == 0
        for source, target in ((origin, peer), (peer, origin)) * 2:
            heads = {verdict for _, verdict in await carry(source, target)}
            assert heads <= {"accepted", "duplicate"}
        documents = await collect(origin, done.erasure_id or "")
        report = verify(tmp_path / "witnessed", documents)
        assert (report.causes, {item.kind for item in report.pending}) == (
            [],
            {PendingKind.PHYSICAL, PendingKind.BACKUP},
        )


async def test_a_receipt_that_arrives_before_the_certificate_is_witnessed(
    origin: ErasureNode, peer: ErasureNode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    verify_removal = verification.verify

    async def after_the_peer(ctx: ErasureContext, run: ErasureRun) -> Verification:
        if ctx is origin.ctx:
            await carry(origin, peer)
            await drive_all(peer)
            early = await carry(peer, origin, OutboxTopic.DOCUMENT)
            assert early == [("erasure.document", "accepted")]
        return await verify_removal(ctx, run)

    monkeypatch.setattr(verification, "verify", after_the_peer)
    with trio.fail_after(LIMIT):
        _, a1 = await shared_agent(origin, peer)
        done = await requests.erase(origin.ctx, request(agent(a1)))
        await exchange(origin, peer)
        report = verify(tmp_path / "files", await collect(origin, done.erasure_id or ""))
    pending = {item.kind for item in report.pending}
    assert (report.causes, pending) == ([], {PendingKind.PHYSICAL, PendingKind.BACKUP})


async def test_a_late_acknowledgement_does_not_end_a_head_that_was_not_sent(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    await join([origin, peer])
    await append_entries(origin, "er_1")
    await tree_heads.send_head(origin.ctx, [peer.id])
    (head,) = await origin.db.read(outbox.ready, peer.id, origin.wall(), 10)
    await origin.db.transact(
        outbox.mark_done, OutboxTopic.HEAD, peer.id, [head.subject], origin.wall()
    )
    assert await exchange(origin, peer) == ["accepted"]


async def send_new_head(origin: ErasureNode, peer: ErasureNode) -> None:
    await append_entries(origin, f"er_{uuid4().hex}")
    await tree_heads.send_head(origin.ctx, [peer.id])


async def ask_for_entries(origin: ErasureNode, peer: ErasureNode) -> None:
    await ledger_copies.ask_back(origin.ctx, peer.id)


@pytest.mark.parametrize("send", [send_new_head, ask_for_entries])
async def test_a_frame_that_replaces_the_one_being_sent_is_sent_too(
    origin: ErasureNode, peer: ErasureNode, send
) -> None:
    await join([origin, peer])
    await send(origin, peer)
    (first,) = await origin.db.read(outbox.ready, peer.id, origin.wall(), 10)
    await send(origin, peer)
    await origin.db.transact(outbox.mark_sent, [first], origin.wall())
    topic = OutboxTopic(first.topic)
    await origin.db.transact(outbox.mark_done, topic, peer.id, [first.subject], origin.wall())
    (second,) = await origin.db.read(outbox.ready, peer.id, origin.wall(), 10)
    assert second.body != first.body


async def append_entries(node: ErasureNode, *names: str) -> None:
    """Append an entry to the ledger for each name."""
    for name in names:
        await node.db.transact(
            journal.append, node.ctx.node, LedgerKind.OPENED, node.wall(), {"erasure_id": name}
        )
    await journal.extend_file(node.ctx)


async def exchange(source: ErasureNode, target: ErasureNode) -> list[str]:
    """Deliver tree heads, answers and the proofs that these ask for; the verdicts of `target`."""
    verdicts = []
    for _ in range(3):
        verdicts += [verdict for _, verdict in await carry(source, target, OutboxTopic.HEAD)]
        await carry(target, source, OutboxTopic.HEAD)
    return verdicts


async def test_a_witness_signs_a_head_that_continues_the_one_before(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    with trio.fail_after(LIMIT):
        await join([origin, peer])
        await append_entries(origin, "er_1", "er_2")
        await tree_heads.send_head(origin.ctx, [peer.id])
        assert await exchange(origin, peer) == ["accepted"]
        await append_entries(origin, "er_3")
        await tree_heads.send_head(origin.ctx, [peer.id])
        assert await exchange(origin, peer) == ["accepted"]
        witnessed = "SELECT size, root FROM witnessed_heads"
        assert await peer.sql(witnessed) == await origin.sql(witnessed)
        assert await peer.one("SELECT size FROM witnessed_heads") == 4
        assert await tree_heads.record_head(peer.ctx, origin.id, b"{}") == "refused:malformed"


async def test_a_rewritten_ledger_gets_no_signature_and_no_certificate(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    with trio.fail_after(LIMIT):
        _, a1 = await shared_agent(origin, peer)
        await append_entries(origin, "er_1", "er_2")
        await tree_heads.send_head(origin.ctx, [peer.id])
        await exchange(origin, peer)
        await origin.sql("ALTER TABLE ledger DISABLE TRIGGER ALL")
        await origin.sql("TRUNCATE ledger, ledger_head")
        (origin.ctx.ledger_dir / journal.FILE).unlink()
        origin.wall.pass_(seconds=1)
        await append_entries(origin, "er_1", "er_other", "er_3")

        await tree_heads.send_head(origin.ctx, [peer.id])
        assert "refused:fork" in await exchange(origin, peer)

        (fork,) = await peer.db.read(ledger.forks)
        assert (fork.size, fork.settled_at) == (3, None)
        assert [one.size for one in await origin.db.read(ledger.forks)] == [3]
        with pytest.raises(LedgerForked):
            await requests.erase(origin.ctx, request(agent(a1)))
        for node in (origin, peer):
            assert await tree_heads.resolve_fork(node.ctx, fork.log_id) == 1
        assert (await requests.erase(origin.ctx, request(agent(a1)))).certificate is not None
        await exchange(origin, peer)
        size = await origin.one("SELECT size FROM ledger_head")
        assert await peer.one("SELECT size FROM witnessed_heads") == size


async def test_a_peer_without_copies_answers_never_had(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    with trio.fail_after(LIMIT):
        p1 = await join([origin, peer])
        a1 = await add_agent(origin, "a1", p1)
        await remember(origin, a1, "on one node only", p1)

        done = await requests.erase(origin.ctx, request(agent(a1)))
        await carry(origin, peer)
        await drive_all(peer)
        await carry(peer, origin)

        closed = await requests.status(origin.ctx, done.erasure_id or "")
        assert closed.recipients == ((peer.id, "never_had"),)
        assert closed.state == "closed"


async def test_a_home_without_the_project_key_signs_with_the_agents_key(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    with trio.fail_after(LIMIT):
        p1 = await join([origin, peer])
        a1 = await add_agent(peer, "a1", p1, [origin])
        memory = await remember(peer, a1, "at home on the second node", p1, holders=[origin])
        await copy_to(origin, memory)

        done = await requests.erase(peer.ctx, request(agent(a1)))
        await carry(peer, origin)
        await drive_all(origin)
        await carry(origin, peer)

        assert (await requests.status(peer.ctx, done.erasure_id or "")).state == "closed"
        assert await origin.one("SELECT count(*) FROM memories") == 0


async def test_a_node_without_a_key_for_the_scope_cannot_erase_it(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    with trio.fail_after(LIMIT):
        _, a1 = await shared_agent(origin, peer)
        with pytest.raises(NoSigningKey):
            await requests.erase(peer.ctx, request(agent(a1)))
        assert await peer.one("SELECT count(*) FROM live_rows") == 2
        assert await peer.one("SELECT count(*) FROM erasures") == 0


async def test_a_repeated_notice_gets_the_same_receipt(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    with trio.fail_after(LIMIT):
        _, a1 = await shared_agent(origin, peer)
        await requests.erase(origin.ctx, request(agent(a1)))
        await carry(origin, peer, acknowledge=False)
        await drive_all(peer)
        first = await peer.one("SELECT body FROM outbox WHERE topic = 'erasure.document'")

        again = await carry(origin, peer, OutboxTopic.FENCE, OutboxTopic.NOTICE, acknowledge=False)

        assert {verdict for _, verdict in again} == {"already"}
        rows = await peer.sql("SELECT body FROM outbox WHERE topic = 'erasure.document'")
        assert [row["body"] for row in rows] == [first]


async def test_a_notice_after_a_reopen_removes_the_old_epoch_only(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    with trio.fail_after(LIMIT):
        p1, a1 = await shared_agent(origin, peer)
        await requests.erase(origin.ctx, request(agent(a1)))
        await requests.reopen(origin.ctx, agent(a1))
        new = await remember(origin, a1, "written after the reopen", p1, seed=9)
        origin.wall.pass_(seconds=30)
        await copy_to(peer, new, seed=9)

        await carry(origin, peer)
        await drive_all(peer)
        await carry(peer, origin)

        assert [row["id"] for row in await peer.sql("SELECT id FROM memories")] == [new.id]
        assert await peer.one("SELECT count(*) FROM embeddings") == 1
        assert [one.id for one in peer.graph.residents()] == [new.id]
        assert await origin.one("SELECT state FROM erasures") == "closed"


async def test_an_erased_epoch_refuses_a_late_copy(origin: ErasureNode, peer: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        p1 = await join([origin, peer])
        a1 = await add_agent(origin, "a1", p1, [peer])
        memory = await remember(origin, a1, "still in transit", p1)
        await requests.erase(origin.ctx, request(agent(a1)))
        await carry(origin, peer, OutboxTopic.FENCE)
        with pytest.raises(ScopeErased):
            await copy_to(peer, memory)
        assert await peer.one("SELECT count(*) FROM memories") == 0


async def test_a_receipt_after_the_due_date_is_added_as_an_addendum(
    origin: ErasureNode, peer: ErasureNode, tmp_path: Path
) -> None:
    with trio.fail_after(LIMIT):
        _, a1 = await shared_agent(origin, peer)
        done = await requests.erase(origin.ctx, request(agent(a1)))
        assert (await requests.status(origin.ctx, done.erasure_id or "")).recipients == (
            (peer.id, "pending"),
        )
        origin.wall.pass_(days=31)
        await driver.drive(origin.ctx, done.erasure_id or "")
        closed = await requests.status(origin.ctx, done.erasure_id or "")
        assert (closed.state, closed.recipients) == ("closed", ((peer.id, "unreachable"),))
        assert closed.confirmed is False

        await carry(origin, peer)
        await drive_all(peer)
        await carry(peer, origin)

        late = await requests.status(origin.ctx, done.erasure_id or "")
        assert late.confirmed is True
        assert late.closure == closed.closure
        assert predicate(late.addenda[0])["kind"] == "late_receipt"
        documents = await bundle.collect(origin.ctx, done.erasure_id or "")
        report = verify(tmp_path / "files", documents)
        assert report.causes == []
        assert PendingKind.RECIPIENT not in {item.kind for item in report.pending}


async def test_a_node_that_a_late_receipt_names_is_notified_and_named_by_no_addendum(
    origin: ErasureNode, peer: ErasureNode, third: ErasureNode, tmp_path: Path
) -> None:
    with trio.fail_after(LIMIT):
        _, a1 = await shared_agent(origin, peer)
        await join([origin, third], "p2")
        erasure_id = (await requests.erase(origin.ctx, request(agent(a1)))).erasure_id or ""
        origin.wall.pass_(days=31)
        await driver.drive(origin.ctx, erasure_id)
        await carry(origin, peer)
        await peer.db.transact(erasures.add_recipients, erasure_id, {third.id: "holder"})
        await drive_all(peer)
        await carry(peer, origin)

        sent = await origin.db.read(outbox.ready, third.id, origin.wall(), 500)
        assert {OutboxTopic.FENCE, OutboxTopic.NOTICE} <= {OutboxTopic(one.topic) for one in sent}
        assert (await requests.status(origin.ctx, erasure_id)).confirmed is False
        assert await receipts.release_recipient(origin.ctx, third.id) == 1
        report = verify(tmp_path / "files", await bundle.collect(origin.ctx, erasure_id))
        assert report.causes == []


async def test_a_memory_under_a_legal_hold_at_a_peer_is_in_its_receipt(
    origin: ErasureNode, peer: ErasureNode, tmp_path: Path
) -> None:
    with trio.fail_after(LIMIT):
        _, a1 = await shared_agent(origin, peer)
        held = await peer.one("SELECT id FROM memories LIMIT 1")
        await peer.sql(
            "INSERT INTO erasure_holds (memory_id, ground, placed_by) "
            "VALUES ($1, 'legal', 'officer')",
            held,
        )
        done = await requests.erase(origin.ctx, request(agent(a1)))
        await carry(origin, peer)
        await drive_all(peer)
        await carry(peer, origin)
        assert [row["id"] for row in await peer.sql("SELECT id FROM memories")] == [held]
        assert await peer.one("SELECT count(*) FROM live_rows") == 0
        assert len(peer.graph) == 0
        documents = await bundle.collect(origin.ctx, done.erasure_id or "")
        receipt = predicate(documents["receipts"][peer.id.hex()])
        assert receipt["tiers"]["pg.memories"]["retained"] == 1
        assert (await requests.status(origin.ctx, done.erasure_id or "")).state == "closed"
        assert await origin.db.read(bundle.is_held_by_peers, origin.id, done.erasure_id or "")
        assert verify(tmp_path / "held", documents).facts["under a legal hold at other nodes"] == 2

        await peer.sql("UPDATE erasure_holds SET released_at = now()")
        await driver.resume(peer.ctx)
        await carry(peer, origin)
        assert not await origin.db.read(bundle.is_held_by_peers, origin.id, done.erasure_id or "")

        assert await peer.one("SELECT count(*) FROM memories") == 0
        late = await requests.status(origin.ctx, done.erasure_id or "")
        assert [predicate(each)["kind"] for each in late.addenda] == ["hold_release"]


async def test_the_verifier_counts_a_hold_only_until_its_release(
    origin: ErasureNode, peer: ErasureNode, tmp_path: Path
) -> None:
    async def held(folder: str) -> object:
        documents = await bundle.collect(origin.ctx, done.erasure_id or "")
        return verify(tmp_path / folder, documents).facts["under a legal hold"]

    with trio.fail_after(LIMIT):
        _, a1 = await shared_agent(origin, peer)
        await origin.sql(
            "INSERT INTO erasure_holds (memory_id, ground, placed_by) "
            "SELECT id, 'law', 'officer' FROM memories LIMIT 1"
        )
        done = await requests.erase(origin.ctx, request(agent(a1)))
        assert await held("before") == 2  # its row and its event

        await origin.sql("UPDATE erasure_holds SET released_at = now()")
        await driver.resume(origin.ctx)
        assert await held("after") == 0


async def test_an_erasure_does_not_wait_for_a_decommissioned_node(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    with trio.fail_after(LIMIT):
        _, a1 = await shared_agent(origin, peer)
        done = await requests.erase(origin.ctx, request(agent(a1)))

        released = await receipts.release_recipient(origin.ctx, peer.id)

        assert released == 1
        closed = await requests.status(origin.ctx, done.erasure_id or "")
        assert (closed.state, closed.recipients) == ("closed", ((peer.id, "expelled"),))
        assert closed.confirmed is False
        assert await receipts.release_recipient(origin.ctx, peer.id) == 0


async def test_two_origins_of_one_erasure_exchange_receipts(
    origin: ErasureNode, peer: ErasureNode, tmp_path: Path
) -> None:
    with trio.fail_after(LIMIT):
        p1, _ = await shared_agent(origin, peer)
        key = origin.ctx.node.keys.folder / "projects" / f"{p1.hex()}.key"
        copied = peer.ctx.node.keys.folder / "projects" / f"{p1.hex()}.key"
        copied.write_bytes(key.read_bytes())
        copied.chmod(0o600)

        ours = await requests.erase(origin.ctx, request(project(p1)))
        theirs = await requests.erase(peer.ctx, request(project(p1)))
        assert ours.erasure_id == theirs.erasure_id
        for _ in range(2):
            await carry(origin, peer)
            await carry(peer, origin)

        for number, node in enumerate((origin, peer)):
            assert (await requests.status(node.ctx, ours.erasure_id or "")).state == "closed"
            documents = await bundle.collect(node.ctx, ours.erasure_id or "")
            own = {
                name: data for name, data in documents["receipts"].items() if name != node.id.hex()
            }
            assert len(own) == 1
            files = {
                **documents,
                "receipts": own,
                "notices": [
                    one
                    for one in documents["notices"]
                    if predicate(one)["node_id"] == node.id.hex()
                ],
            }
            assert verify(tmp_path / str(number), files).causes == []


async def test_a_third_node_answers_each_of_two_origins(
    origin: ErasureNode, peer: ErasureNode, third: ErasureNode, tmp_path: Path
) -> None:
    """Both erase one project at the same time; each gets a receipt that fits its certificate."""
    with trio.fail_after(LIMIT):
        p1 = await join([origin, peer, third])
        a1 = await add_agent(origin, "a1", p1, [peer, third])
        memory = await remember(origin, a1, "a note", p1, holders=[peer, third])
        for node in (peer, third):
            await copy_to(node, memory)
        key = origin.ctx.node.keys.folder / "projects" / f"{p1.hex()}.key"
        copied = peer.ctx.node.keys.folder / "projects" / f"{p1.hex()}.key"
        copied.write_bytes(key.read_bytes())
        copied.chmod(0o600)

        done = await requests.erase(origin.ctx, request(project(p1)))
        await requests.erase(peer.ctx, request(project(p1)))
        nodes = (origin, peer, third)
        for _ in range(4):
            for source, target in permutations(nodes, 2):
                await carry(source, target)
            await drive_all(third)

        for number, node in enumerate(nodes):
            status = await requests.status(node.ctx, done.erasure_id or "")
            assert status.state == ("certified" if node is third else "closed")
            documents = await bundle.collect(node.ctx, done.erasure_id or "")
            assert third.id.hex() in documents["receipts"]
            assert verify(tmp_path / str(number), documents).causes == []


async def test_a_fence_by_a_member_of_another_project_is_refused(
    origin: ErasureNode, peer: ErasureNode, caplog: pytest.LogCaptureFixture
) -> None:
    with trio.fail_after(LIMIT):
        await join([origin, peer], "p1")
        p2 = await join([origin], "p2")
        a1 = await add_agent(origin, "a1", p2)
        await remember(origin, a1, "of p2", p2)
        forged = await forged_messages(origin, peer, p2)
        size = await origin.one("SELECT count(*) FROM ledger")

        verdicts = [
            await deliver(origin, topic, body, peer.id) for topic, body in forged for _ in range(2)
        ]

        assert verdicts == [
            "refused:bad_signature",
            "refused:bad_signature",
            "refused:unknown_fence",
            "refused:unknown_fence",
        ]
        assert await origin.one("SELECT count(*) FROM live_rows") == 1
        assert await origin.one("SELECT count(*) FROM erasures") == 0
        assert await origin.one("SELECT count(*) FROM outbox") == 0
        entries = await origin.sql("SELECT kind, payload FROM ledger WHERE seq > $1", size)
        assert [row["kind"] for row in entries] == ["log_opened", "refused"]
        entry = json.loads(entries[1]["payload"])
        assert (entry["node_id"], entry["what"]) == (peer.id.hex(), "fence")
        line = describe(caplog.records[0])
        assert (line["message"], line.get("error")) == ("a record of a peer was refused", None)
        assert line["data"] == {"kind": "fence", "peer": peer.id.hex(), "reason": "bad_signature"}


async def test_a_notice_with_a_forged_signature_is_refused(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    with trio.fail_after(LIMIT):
        _, a1 = await shared_agent(origin, peer)
        await requests.erase(origin.ctx, request(agent(a1)))
        notice = await origin.one("SELECT body FROM outbox WHERE topic = 'erasure.notice' LIMIT 1")
        await carry(origin, peer, OutboxTopic.FENCE)
        envelope = json.loads(notice)
        sig = envelope["signatures"][0]["sig"]
        envelope["signatures"][0]["sig"] = ("B" if sig[0] != "B" else "C") + sig[1:]
        forged = json.dumps(envelope).encode()

        assert await deliver(peer, OutboxTopic.NOTICE, forged, origin.id) == "refused:bad_signature"
        assert await deliver(peer, OutboxTopic.NOTICE, b"{}", origin.id) == "refused:malformed"
        assert await peer.one("SELECT count(*) FROM erasures") == 0
        kinds = [row["kind"] for row in await peer.sql("SELECT kind FROM ledger ORDER BY seq")]
        assert kinds == ["log_opened", "refused", "refused"]


async def test_a_repeated_receipt_is_a_duplicate(origin: ErasureNode, peer: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        _, a1 = await shared_agent(origin, peer)
        done = await requests.erase(origin.ctx, request(agent(a1)))
        await carry(origin, peer)
        await drive_all(peer)
        receipt = await peer.one("SELECT body FROM outbox WHERE topic = 'erasure.document'")

        first = await receipts.record_document(origin.ctx, peer.id, receipt)
        second = await receipts.record_document(origin.ctx, peer.id, receipt)

        assert (first, second) == ("accepted", "duplicate")
        assert await origin.one("SELECT count(*) FROM ledger WHERE kind = 'receipt'") == 1
        assert (await requests.status(origin.ctx, done.erasure_id or "")).state == "closed"


async def test_no_document_or_ledger_entry_contains_the_agents_id(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    with trio.fail_after(LIMIT):
        _, a1 = await shared_agent(origin, peer)
        await requests.erase(origin.ctx, request(agent(a1)))
        await carry(origin, peer)
        await drive_all(peer)
        await carry(peer, origin)
        await carry(origin, peer)
        for node in (origin, peer):
            signed = [row["payload"] for row in await node.sql("SELECT payload FROM ledger")]
            signed += [
                Envelope.from_bytes(unpack(row["envelope"])).payload
                for row in await node.sql("SELECT envelope FROM erasure_documents")
            ]
            signed.append((node.ctx.ledger_dir / "ledger.jsonl").read_bytes())
            assert len(signed) > 5
            for data in signed:
                assert a1 not in data
                assert a1.hex().encode() not in data
            assert await node.one("SELECT count(*) FROM erasure_items WHERE rid IS NOT NULL") == 0
            assert await node.one("SELECT count(*) FROM scopes WHERE ext_id = $1", a1) == 0


async def test_the_outbox_sends_fence_notices_document_and_head_in_this_order(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    with trio.fail_after(LIMIT):
        _, a1 = await shared_agent(origin, peer)
        await requests.erase(origin.ctx, request(agent(a1)))
        frames = await origin.db.read(outbox.ready, peer.id, origin.wall(), 100)
        assert [frame.topic for frame in frames] == [
            "gossip.fence",
            "erasure.notice",
            "erasure.notice",
            "erasure.document",
            "ledger.head",
        ]
        assert all(len(frame.subject) <= 64 for frame in frames)


async def _third(origin: ErasureNode, folder: Path) -> ErasureNode:
    """Another member with keys of its own; it has no database."""
    return make_node(origin.db, folder / "liar", origin.wall)


def _notice_of(liar: ErasureNode, scope: Scope) -> bytes:
    """A notice of a member about an erasure that another one began."""
    node = liar.ctx.node
    return seal(
        Notice(
            mesh_id=node.mesh_id,
            node_id=node.node_id,
            scope=ScopeRef(scope.kind, node.handle(scope), 1),
            hlc_floor=0,
            ids_n=0,
            ids_root=hashes.id_set_root([]),
            certificate_sha256=None,
            issued_at=liar.wall(),
        ),
        node.keys.erasure_key(),
    ).to_bytes()


async def test_no_member_takes_the_receipt_for_the_erasure_of_another(
    origin: ErasureNode, peer: ErasureNode, tmp_path: Path
) -> None:
    """A node has one receipt for an erasure, about the first notice that it got."""
    with trio.fail_after(LIMIT):
        liar = await _third(origin, tmp_path)
        p1 = await join([origin, peer, liar])
        a1 = await add_agent(origin, "a1", p1, [peer])
        await copy_to(peer, await remember(origin, a1, "a note", p1, holders=[peer]))
        done = await requests.erase(origin.ctx, request(agent(a1)))
        await carry(origin, peer, OutboxTopic.FENCE)
        planted = _notice_of(liar, agent(a1))
        verdict = await deliver(peer, OutboxTopic.NOTICE, planted, liar.id)
        assert verdict == "refused:unknown_fence"

        await carry(origin, peer)
        assert await deliver(peer, OutboxTopic.NOTICE, planted, liar.id) == "already"
        await drive_all(peer)
        assert await carry(peer, origin, OutboxTopic.DOCUMENT) == [("erasure.document", "accepted")]
        found = await requests.status(origin.ctx, done.erasure_id or "")
        assert dict(found.recipients)[peer.id] == "acked"


async def test_a_fence_without_a_notice_ends_in_an_erasure_too(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    """A restored node had answered the notice before, so that it is not sent again."""
    with trio.fail_after(LIMIT):
        _, a1 = await shared_agent(origin, peer)
        done = await requests.erase(origin.ctx, request(agent(a1)))
        await carry(origin, peer, OutboxTopic.FENCE)
        assert await peer.one("SELECT count(*) FROM memories") == 2
        assert await notices.replay_fences(peer.ctx) == 1
        assert await peer.one("SELECT count(*) FROM memories") == 0

        await carry(origin, peer)
        assert await carry(peer, origin, OutboxTopic.DOCUMENT) == [("erasure.document", "accepted")]
        assert (await requests.status(origin.ctx, done.erasure_id or "")).state == "closed"

        await carry(peer, origin, OutboxTopic.HEAD)
        await carry(origin, peer, OutboxTopic.HEAD)
        entry_count = await peer.one("SELECT count(*) FROM ledger")
        assert await peer.db.read(ledger.cosigned_sizes, [origin.id]) == {origin.id: entry_count}


@pytest.mark.parametrize("lie", ["forwarded", "scope"])
async def test_a_receipt_that_spoils_the_evidence_is_refused(
    origin: ErasureNode, peer: ErasureNode, lie: str
) -> None:
    with trio.fail_after(LIMIT):
        _, a1 = await shared_agent(origin, peer)
        done = await requests.erase(origin.ctx, request(agent(a1)))
        await carry(origin, peer)
        await drive_all(peer)
        true = await peer.one("SELECT body FROM outbox WHERE topic = 'erasure.document'")
        statement = json.loads(Envelope.from_bytes(true).payload)
        if lie == "forwarded":
            statement["predicate"]["forwarded_to"] = [f"{n:032x}" for n in range(1, 1_000)]
        else:
            statement["predicate"]["scope"]["kind"] = "project"
        forged = signed_json.seal(statement, peer.ctx.node.keys.erasure_key()).to_bytes()
        verdict = await receipts.record_document(origin.ctx, peer.id, forged)
        assert (
            verdict
            == {
                "forwarded": "refused:unknown_recipient",
                "scope": "refused:other_scope",
            }[lie]
        )
        assert await receipts.record_document(origin.ctx, peer.id, true) == "accepted"
        assert (await requests.status(origin.ctx, done.erasure_id or "")).state == "closed"


async def test_an_addendum_that_contradicts_the_receipt_is_refused(
    origin: ErasureNode, peer: ErasureNode, tmp_path: Path
) -> None:
    """With it, the verifier would call all documents of the erasure wrong."""
    with trio.fail_after(LIMIT):
        _, a1 = await shared_agent(origin, peer)
        done = await requests.erase(origin.ctx, request(agent(a1)))
        await carry(origin, peer)
        await drive_all(peer)
        await carry(peer, origin)
        row = await peer.db.read(erasures.get, done.erasure_id or "")
        assert row is not None
        node = peer.ctx.node
        for about, number in ((b"x" * 32, 1), (b"x" * 32, 7)):
            forged = seal(
                Addendum(
                    erasure_id=row.erasure_id,
                    about_sha256=about,
                    certificate_sha256=None,
                    previous=None if number == 1 else b"y" * 32,
                    n=number,
                    kind=AddendumKind.SUPPLEMENT,
                    cause="a lie",
                    mesh_id=node.mesh_id,
                    node_id=node.node_id,
                    software=peer.ctx.software,
                    at=peer.wall(),
                    pending=Pending(),
                    ledger=await peer.db.read(journal.next_entry, node, peer.wall()),
                    removed={},
                    recipients=(),
                ),
                node.keys.erasure_key(),
            )
            verdict = await receipts.record_document(origin.ctx, peer.id, forged.to_bytes())
            assert verdict == "refused:contradicts_others"
        documents = await bundle.collect(origin.ctx, done.erasure_id or "")
        assert verify(tmp_path / "files", documents).causes == []


async def test_a_witness_signs_no_head_from_the_future(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    with trio.fail_after(LIMIT):
        _, a1 = await shared_agent(origin, peer)
        await requests.erase(origin.ctx, request(agent(a1)))
        head = await origin.one("SELECT body FROM outbox WHERE topic = $1", OutboxTopic.HEAD.value)
        peer.wall.pass_(days=-1)
        assert await tree_heads.record_head(peer.ctx, origin.id, head) == "refused:from_the_future"


async def test_a_slow_sender_does_not_replace_a_head_by_an_older_one(origin, peer, monkeypatch):
    _, a1 = await shared_agent(origin, peer)
    await requests.erase(origin.ctx, request(agent(a1)))
    read, has_read, overtaken = origin.db.read, trio.Event(), trio.Event()

    async def read_slowly(*arguments):
        found = await read(*arguments)
        if not has_read.is_set():
            has_read.set()
            with trio.move_on_after(0.5):
                await overtaken.wait()
        return found

    monkeypatch.setattr(origin.db, "read", read_slowly)
    with trio.fail_after(LIMIT):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(tree_heads.send_head, origin.ctx, [peer.id])
            await has_read.wait()
            await journal.append_refusal(origin.ctx, peer.id, "head", b"{}", "malformed")
            await tree_heads.send_head(origin.ctx, [peer.id])
            overtaken.set()
    head = await origin.one("SELECT body FROM outbox WHERE topic = $1", OutboxTopic.HEAD.value)
    newest = await origin.one("SELECT max(seq) FROM ledger")
    assert tree_heads.TreeHead.from_bytes(head).size == newest
