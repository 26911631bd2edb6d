"""An erasure keeps its documents compressed, and no copy that has served its purpose."""

from __future__ import annotations

import msgspec
import pytest

from erasure import ledger_copies, requests, sealed_evidence
from erasure.ledger_copies import Entries, Want
from erasure.sealed_evidence import Document
from storage.rows.deletion import erasures, ledger
from storage.rows.deletion.ledger import EntryRow
from storage.rows.deletion.ledger_copies import CopiedEntry
from tests.support.erasure_nodes import ErasureNode, add_agent, agent, carry, join, request

pytestmark = pytest.mark.slow


@pytest.fixture
async def erasure_id(origin: ErasureNode, peer: ErasureNode) -> str:
    """A certified erasure whose documents the peer has acknowledged."""
    erased = await add_agent(origin, "a1", await join([origin, peer]), [peer])
    done = await requests.erase(origin.ctx, request(agent(erased)))
    await carry(origin, peer)
    assert done.erasure_id is not None
    return done.erasure_id


async def send(source: ErasureNode, target: ErasureNode, message: Want | Entries) -> None:
    data = ledger_copies.PREFIX + msgspec.msgpack.encode(message)
    await ledger_copies.receive(target.ctx, source.id, data)


async def copy_of_ledger(origin: ErasureNode, peer: ErasureNode) -> list[CopiedEntry]:
    await send(peer, origin, Want(back=False, after=0, leaf=b""))
    answer = await origin.one("SELECT body FROM outbox WHERE subject = 'ledger Entries False'")
    return msgspec.msgpack.decode(answer.removeprefix(ledger_copies.PREFIX), type=Entries).entries


async def test_documents_are_small_in_their_table_at_keepers_and_in_the_outbox(
    origin: ErasureNode, peer: ErasureNode, erasure_id: str
) -> None:
    documents = await origin.db.read(erasures.documents, erasure_id)
    whole = sum(len(each.envelope) for each in documents)
    for node in (origin, peer):
        assert await node.one("SELECT sum(length(envelope)) FROM erasure_documents") < whole / 4
    assert await origin.one("SELECT sum(length(body)) FROM outbox WHERE topic ~ '^erasure'") == 0
    assert sum(len(each.sealed) for each in await copy_of_ledger(origin, peer)) < whole / 2


async def test_a_repeated_answer_rewrites_nothing_but_a_new_start_replaces_the_copy(
    origin: ErasureNode, peer: ErasureNode, erasure_id: str
) -> None:
    versions = "SELECT seq, xmin::text FROM ledger_copies ORDER BY seq"
    entries = await copy_of_ledger(origin, peer)
    await send(origin, peer, Entries(False, entries, b""))
    kept = await peer.sql(versions)
    assert len(kept) == len(entries) > 2
    await send(origin, peer, Entries(False, entries[1:2], b""))
    assert await peer.sql(versions) == kept
    await send(origin, peer, Entries(False, entries[:2], b""))
    assert len(await peer.sql(versions)) == 2


async def test_this_release_and_earlier_ones_read_each_others_copies(
    origin: ErasureNode, peer: ErasureNode, erasure_id: str
) -> None:
    node = origin.ctx.node
    *_, newest = await copy_of_ledger(origin, peer)
    row, _ = sealed_evidence.unseal(node, newest.sealed, tuple[EntryRow, list[Document]])
    assert row == await origin.db.read(ledger.entry, newest.seq)

    *_, notice = await origin.db.read(erasures.documents, erasure_id)
    lost = msgspec.structs.replace(notice, sha256=bytes(32), n=3)
    earlier = CopiedEntry(
        row.seq, row.leaf, sealed_evidence.seal(node, (row, [(erasure_id, lost)]))
    )
    origin.ctx.answered = set()
    await send(peer, origin, Entries(True, [earlier], b""))
    assert lost in await origin.db.read(erasures.documents, erasure_id)
