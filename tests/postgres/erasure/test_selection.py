"""Erasures of selected memories: of several agents, at every node, and no others."""

from __future__ import annotations

from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import msgspec
import pytest
import trio

from erasure import bundle, driver, requests, selection
from erasure.certificates import Notice, seal
from erasure.issue import FORMER_HOMES
from erasure.notices import accept_fence, accept_notice, replay_fences
from erasure.offline.hashes import EMPTY_ROOT
from erasure.offline.report import Verdict
from erasure.offline.schema import NOT_SELECTED
from erasure.parts import ScopeRef
from erasure.requests import EraseRequest
from erasure.tombstone import SignedTombstone, apply_tombstones, finish_unpurged, sign_tombstone
from storage.errors import Conflict, Tombstoned
from storage.identity import records
from storage.identity.record_verification import WrongOwner
from storage.identity.records import SelectionFence, SelectionMessage, TombstoneBody
from storage.model import Memory, Scope, selection_of
from storage.rows.deletion import tombstones
from storage.rows.mesh.outbox import OutboxTopic
from tests.support.erasure_nodes import (
    ErasureNode,
    add_agent,
    agent,
    carry,
    copy_to,
    counts,
    join,
    predicate,
    remember,
    request,
)
from tests.support.erasure_steps import drive_all, held_records, hold, rows
from tests.support.evidence import verify

pytestmark = pytest.mark.slow

LIMIT = 60


def selected(*memories: Memory, request_id: str = "req-1") -> EraseRequest:
    """A request to erase these memories."""
    ids = tuple(sorted(each.id for each in memories))
    return request(selection_of(ids), request_id, memories=ids)


async def test_selected_memories_of_several_agents_are_erased_at_every_node(
    origin: ErasureNode, peer: ErasureNode, tmp_path: Path
) -> None:
    with trio.fail_after(LIMIT):
        p1 = await join([origin, peer])
        a1, a2 = [await add_agent(origin, name, p1, [peer]) for name in ("a1", "a2")]
        about, other, also = [
            await remember(origin, agent_id, text, p1, seed=seed, holders=[peer])
            for seed, (agent_id, text) in enumerate(
                [(a1, "ann likes tea"), (a1, "the boat is blue"), (a2, "ann moved to bremen")]
            )
        ]
        for seed, memory in enumerate((about, other, also)):
            await copy_to(peer, memory, seed)
        private = await remember(origin, a2, "ann is ill", seed=4)

        done = await requests.erase(origin.ctx, selected(about, also, private))
        assert (done.state, done.receipts_of) == ("certified", 1)
        stated = predicate(done.certificate)
        assert (stated["scope"]["kind"], counts(done.certificate)["pg.memories"]) == (
            "selection",
            3,
        )
        assert {*NOT_SELECTED, FORMER_HOMES} <= set(stated["not_covered"])
        assert await carry(origin, peer, OutboxTopic.FENCE) == [("gossip.fence", "applied")]
        live = "SELECT count(*) FROM live_rows"
        assert await peer.one(live) == 1  # the others are hidden before their removal
        await carry(origin, peer)
        await drive_all(peer)
        await carry(peer, origin, OutboxTopic.DOCUMENT)
        assert await rows(origin) == await rows(peer) == [other.id]
        with pytest.raises(Tombstoned):
            await copy_to(peer, about)

        documents = await bundle.collect(origin.ctx, done.erasure_id or "")
        receipt = documents["receipts"][peer.id.hex()]
        assert counts(receipt)["pg.memories"] == 2
        report = verify(tmp_path / "files", documents)
        assert (report.causes, report.verdict) == ([], Verdict.PENDING)
        for word in (about.id.hex(), a1.hex(), p1.hex()):
            assert word not in str(predicate(done.certificate)) + str(predicate(receipt))

        again = await requests.erase(
            origin.ctx, selected(private, also, about, request_id="another request")
        )
        assert (again.erasure_id, again.certificate) == (done.erasure_id, done.certificate)
        assert again.removed_now == 0


async def test_the_home_of_memories_lets_another_node_erase_them(
    origin: ErasureNode, peer: ErasureNode, third: ErasureNode, tmp_path: Path
) -> None:
    """The origin has neither the memories nor a key for them; the third node has a copy."""
    with trio.fail_after(LIMIT):
        p1 = await join([peer, origin, third])
        a1 = await add_agent(peer, "a1", p1, [origin, third])
        shared = await remember(peer, a1, "ann likes tea", p1, seed=0, holders=[third])
        await copy_to(third, shared, 0)
        private = await remember(peer, a1, "ann is ill", seed=1)
        ids = sorted([shared.id, private.id])
        peer.ctx.settings = replace(peer.ctx.settings, officer_nodes=frozenset({origin.id}))
        wanted = (selection.give_consent, peer.ctx, selection_of(ids), ids, {p1, None})
        given = await peer.db.transact(*wanted, only_count=False)
        assert (given.found, len(given.tombstones)) == (2, 1)
        assert await rows(peer) == ids
        with pytest.raises(WrongOwner):
            selection.read_consent(origin.ctx, peer.id, {private.id}, records.encode(given))
        consent = selection.read_consent(origin.ctx, peer.id, ids, records.encode(given))

        erased = replace(selected(shared, private), consents=(consent,), not_searched=(third.id,))
        done = await requests.erase(origin.ctx, erased)
        for node in (peer, third):
            await carry(origin, node)
            await drive_all(node)
            await carry(node, origin, OutboxTopic.DOCUMENT)
        assert [await rows(node) for node in (origin, peer, third)] == [[], [], []]
        documents = await bundle.collect(origin.ctx, done.erasure_id or "")
        found = [counts(documents["receipts"][node.id.hex()]) for node in (peer, third)]
        assert [each["pg.memories"] for each in found] == [2, 1]
        stated = predicate(documents["certificate"])["not_covered"]
        assert f"node {third.id.hex()}, which was not searched completely" in stated
        assert verify(tmp_path / "files", documents).causes == []


async def repaired(origin: ErasureNode, peer: ErasureNode) -> tuple[Memory, str]:
    """A memory that the peer has a copy of, erased, with its deletion by repair but no notice."""
    p1 = await join([origin, peer])
    a1 = await add_agent(origin, "a1", p1, [peer])
    about = await remember(origin, a1, "ann likes tea", p1, seed=0, holders=[peer])
    await copy_to(peer, about, 0)
    done = await requests.erase(origin.ctx, selected(about))
    ((_, wire),) = await origin.ctx.db.read(tombstones.page, p1, 0, 10)
    body = records.decode(records.parse_signed(wire).b, TombstoneBody)
    stones = [SignedTombstone(body, wire)]
    await peer.ctx.db.transact(apply_tombstones, peer.ctx.node, stones, peer=origin.id)
    return about, done.erasure_id or ""


async def test_repair_hides_selected_memories_before_their_notice_which_counts_them(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    """A node that was away, or joined later, gets the deletions of any member by repair."""
    with trio.fail_after(LIMIT):
        about, erasure_id = await repaired(origin, peer)
        assert await peer.one("SELECT count(*) FROM live_rows") == 0
        with pytest.raises(Tombstoned):
            await copy_to(peer, about)

        await carry(origin, peer, OutboxTopic.FENCE)
        await carry(origin, peer)
        await drive_all(peer)
        await carry(peer, origin, OutboxTopic.DOCUMENT)
        assert await rows(peer) == []
        documents = await bundle.collect(origin.ctx, erasure_id)
        assert counts(documents["receipts"][peer.id.hex()])["pg.memories"] == 1


async def test_without_a_notice_a_selected_memory_goes_after_a_day(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    with trio.fail_after(LIMIT):
        about, _ = await repaired(origin, peer)
        assert await peer.ctx.db.transact(finish_unpurged, peer.ctx.node, 10) == []
        await peer.sql("UPDATE tombstones SET created_at = created_at - interval '25 hours'")
        assert await peer.ctx.db.transact(finish_unpurged, peer.ctx.node, 10) == [about.id]
        assert await rows(peer) == []


async def test_a_selected_memory_under_a_hold_stays_until_its_release(
    origin: ErasureNode,
) -> None:
    with trio.fail_after(LIMIT):
        a1 = await add_agent(origin, "a1")
        kept, gone, other = [await remember(origin, a1, f"note {n}", seed=n) for n in range(3)]
        hold_id = await hold(origin, memory_id=kept.id)
        done = await requests.erase(origin.ctx, selected(kept, gone))
        assert held_records(done.certificate) == [(1, f"hold {hold_id}", "gdpr-17-3-e")]
        assert [each.id for each in done.held] == [kept.id]
        assert await rows(origin) == sorted([kept.id, other.id])
        await origin.sql("UPDATE erasure_holds SET released_at = now()")
        await driver._attempt(origin.ctx, done.erasure_id or "")
        assert await rows(origin) == [other.id]


async def replayed(origin: ErasureNode, peer: ErasureNode, project: bytes) -> None:
    """A selection of another id gets to the peer with the tombstones that this node has signed."""
    wires = [wire for _, wire in await origin.ctx.db.read(tombstones.page, project, 0, 10)]
    fence = SelectionFence(selection=bytes(range(16)), hlc=bytes(8), origin=origin.id)
    key = origin.ctx.node.identity.private_key
    wire = records.sign_record(key, records.DOMAIN_SELECTION, fence)
    message = records.encode(SelectionMessage(fence=wire, tombstones=tuple(wires)))
    assert await accept_fence(peer.ctx, message, origin.id) == "applied"


async def test_a_false_selection_takes_no_memory_from_the_receipt_of_the_true_one(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    """A member that got the tombstones first sends them on as its own selection, and no notice."""
    with trio.fail_after(LIMIT):
        p1 = await join([origin, peer])
        a1 = await add_agent(origin, "a1", p1, [peer])
        about = await remember(origin, a1, "ann likes tea", p1, seed=0, holders=[peer])
        await copy_to(peer, about, 0)
        done = await requests.erase(origin.ctx, selected(about))
        await replayed(origin, peer, p1)
        assert await rows(peer) == [about.id]

        await carry(origin, peer, OutboxTopic.FENCE)
        await carry(origin, peer)
        await drive_all(peer)
        await carry(peer, origin, OutboxTopic.DOCUMENT)
        assert await rows(peer) == []
        documents = await bundle.collect(origin.ctx, done.erasure_id or "")
        assert counts(documents["receipts"][peer.id.hex()])["pg.memories"] == 1


async def test_a_held_memory_of_an_erased_agent_does_not_block_a_late_selection(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    with trio.fail_after(LIMIT):
        p1 = await join([origin, peer])
        a1, a2 = [await add_agent(origin, name, p1, [peer]) for name in ("a1", "a2")]
        kept, gone, other = [
            await remember(origin, one, f"note {n}", p1, holders=[peer])
            for n, one in enumerate((a1, a2, a2))
        ]
        for memory in (kept, gone, other):
            await copy_to(peer, memory)
        await hold(peer, memory_id=kept.id)
        done = await requests.erase(origin.ctx, selected(kept, gone))
        late = await origin.sql("DELETE FROM outbox RETURNING id, topic, body")
        wire = await origin.one("SELECT wire FROM tombstones WHERE memory_id = $1", kept.id)
        await requests.erase(origin.ctx, request(agent(a1), "req-2"))
        await carry(origin, peer)
        await drive_all(peer)

        # The erased agent's name is no authority for the memory of another one.
        (fence,) = [one["body"] for one in late if one["topic"] == OutboxTopic.FENCE]
        body = records.decode(records.parse_signed(wire).b, TombstoneBody)
        body = msgspec.structs.replace(body, target=other.id)
        false = records.sign_record(
            origin.ctx.node.identity.private_key, records.DOMAIN_TOMBSTONE, body
        )
        forged = SelectionMessage(
            fence=records.decode(fence, SelectionMessage).fence, tombstones=(false,)
        )
        assert "refused" in await accept_fence(peer.ctx, records.encode(forged), origin.id)

        assert await accept_fence(peer.ctx, fence, origin.id) == "applied"
        notice = min(tuple(one) for one in late if one["topic"] == OutboxTopic.NOTICE)[2]
        assert await accept_notice(peer.ctx, notice, origin.id) == "applied"
        await drive_all(peer)
        await carry(peer, origin, OutboxTopic.DOCUMENT)
        assert await rows(peer) == sorted([kept.id, other.id])
        documents = await bundle.collect(origin.ctx, done.erasure_id or "")
        assert held_records(documents["receipts"][peer.id.hex()]) == [(1, "hold 1", "gdpr-17-3-e")]
        await peer.sql("UPDATE erasure_holds SET released_at = now()")
        await driver.resume(peer.ctx)
        assert await rows(peer) == [other.id]


async def test_a_home_needs_no_key_to_select_a_held_memory_of_its_erased_agent(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    with trio.fail_after(LIMIT):
        p1 = await join([origin, peer])
        a1, a2 = [await add_agent(peer, name, p1, [origin]) for name in ("a1", "a2")]
        kept, gone = [await remember(peer, one, "a note", p1) for one in (a1, a2)]
        await hold(peer, memory_id=kept.id)
        await requests.erase(peer.ctx, request(agent(a1), "req-0"))
        asked = selected(kept, gone)
        wanted = (selection.give_consent, peer.ctx, asked.scope, asked.memories, {p1})
        given = await peer.db.transact(*wanted, only_count=False)
        assert (given.found, len(given.tombstones)) == (2, 1)
        done = await requests.erase(peer.ctx, asked)
        assert await rows(peer) == [each.id for each in done.held] == [kept.id]


async def claim(liar: ErasureNode, at: ErasureNode, scope: Scope, *stones: bytes) -> None:
    """Send the fence of any selection, with any tombstones."""
    node = liar.ctx.node
    body = SelectionFence(selection=scope.id, hlc=bytes(8), origin=liar.id)
    fence = records.sign_record(node.identity.private_key, records.DOMAIN_SELECTION, body)
    wire = records.encode(SelectionMessage(fence=fence, tombstones=stones))
    assert await accept_fence(at.ctx, wire, liar.id) == "applied"


async def notify(liar: ErasureNode, at: ErasureNode, scope: Scope, issued: datetime) -> None:
    """Send the notice that follows `claim`."""
    node = liar.ctx.node
    about = ScopeRef(scope.kind, node.handle(scope), 1)
    notice = Notice(node.mesh_id, liar.id, about, 0, 0, EMPTY_ROOT, None, issued)
    signed = seal(notice, node.keys.erasure_key()).to_bytes()
    assert await accept_notice(at.ctx, signed, liar.id) == "applied"


async def test_an_empty_selection_with_the_same_id_saves_no_copy_at_a_peer(
    origin: ErasureNode, peer: ErasureNode, third: ErasureNode, tmp_path: Path
) -> None:
    p1 = await join([origin, peer, third])
    memory = await remember(origin, await add_agent(origin, "a1", p1, [peer]), "ann", p1)
    await copy_to(peer, memory)
    done = await requests.erase(origin.ctx, selected(memory))
    await claim(third, peer, selection_of([memory.id]))
    await notify(third, peer, selection_of([memory.id]), third.wall())
    await drive_all(peer)
    await carry(origin, peer)
    await carry(peer, origin)
    assert await rows(peer) == []
    documents = await bundle.collect(origin.ctx, done.erasure_id or "")
    assert [predicate(one)["removed"]["pg.memories"]["n"] for one in documents["addenda"]] == [1]
    assert verify(tmp_path / "files", documents).causes == []


async def test_a_list_whose_id_a_member_used_for_other_memories_is_refused(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    p1 = await join([origin, peer])
    memory = await remember(origin, await add_agent(origin, "a1", p1), "ann", p1)
    await claim(peer, origin, selection_of([memory.id]))
    with pytest.raises(Conflict, match=peer.id.hex()):
        await requests.erase(origin.ctx, selected(memory))


async def test_a_selection_does_not_reach_a_memory_of_another_project_that_arrives_later(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    """`origin` lies. It has the key of p1, and knows an id in p2."""
    p1, p2 = await join([origin, peer]), await join([peer, origin], "p2")
    memory = await remember(origin, await add_agent(origin, "a1", p2, [peer]), "ann", p2)
    node, scope = origin.ctx.node, selection_of([bytes(16)])
    stranger = replace(memory, agent_id=node.new_id())
    await claim(
        origin, peer, scope, sign_tombstone(node, origin.ctx.access.current, stranger, p1, 1).wire
    )
    await peer.db.transact(
        tombstones.drop_others, (memory.id, node.handle(agent(memory.agent_id)), p2)
    )
    await copy_to(peer, memory)
    await notify(origin, peer, scope, origin.wall())
    await drive_all(peer)
    assert [memory.id] == await rows(peer)


async def test_the_date_of_a_notice_does_not_make_an_erasure_older_than_1970(
    origin: ErasureNode, peer: ErasureNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    await join([origin, peer])
    scope = selection_of([bytes(16)])
    await claim(origin, peer, scope)
    monkeypatch.setattr("erasure.certificates.stamp", lambda _: "0001-01-01T00:00:00Z")
    await notify(origin, peer, scope, origin.wall())
    (listed,) = await requests.listing(peer.ctx)
    assert datetime(1970, 1, 1, tzinfo=UTC) == listed["requested_at"]


async def test_a_hold_released_before_the_notice_is_stated_after_the_receipt(
    origin: ErasureNode, peer: ErasureNode, tmp_path: Path
) -> None:
    p1 = await join([origin, peer])
    memory = await remember(origin, await add_agent(origin, "a1", p1, [peer]), "ann", p1)
    await copy_to(peer, memory)
    await hold(peer, memory_id=memory.id)
    done = await requests.erase(origin.ctx, selected(memory))
    await carry(origin, peer, OutboxTopic.FENCE)
    await replay_fences(peer.ctx)
    await peer.sql("UPDATE erasure_holds SET released_at = now()")
    await driver.resume(peer.ctx)
    assert await rows(peer) == []

    await carry(origin, peer)
    await carry(peer, origin)
    documents = await bundle.collect(origin.ctx, done.erasure_id or "")
    report = verify(tmp_path / "files", documents)
    kinds = [predicate(one)["kind"] for one in documents["addenda"]]
    assert (kinds, report.causes, report.held) == (["hold_release"], [], 0)
    assert "After the release of a legal hold, 1 node deleted 2 records." in report.summary.done


@pytest.mark.parametrize("held", [False, True])
async def test_an_empty_selection_without_a_notice_saves_no_copy_at_a_peer(
    origin: ErasureNode, peer: ErasureNode, third: ErasureNode, held: bool
) -> None:
    p1 = await join([origin, peer, third])
    memory = await remember(origin, await add_agent(origin, "a1", p1, [peer]), "ann", p1)
    await copy_to(peer, memory)
    if held:
        await hold(peer, memory_id=memory.id)
    await requests.erase(origin.ctx, selected(memory))
    await claim(third, peer, selection_of([memory.id]))
    await replay_fences(peer.ctx)
    await carry(origin, peer, OutboxTopic.FENCE)
    assert (0, [memory.id] if held else []) == (len(peer.graph), await rows(peer))
    await peer.sql("UPDATE erasure_holds SET released_at = now()")
    await replay_fences(peer.ctx)
    assert await rows(peer) == []
