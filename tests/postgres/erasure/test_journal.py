"""The ledger in PostgreSQL and its file copy."""

from __future__ import annotations

import json

import pytest
import trio

from erasure import driver, journal, ledger_check, notices, requests
from erasure.log_entries import LedgerKind, replay
from erasure.offline import hashes
from node.admin.restore import RepeatedErasure, check_restore
from storage.errors import ScopeErased
from storage.rows.deletion import ledger
from tests.support.erasure_nodes import ErasureNode, add_agent, agent, remember, request

LIMIT = 60


async def append_entries(node: ErasureNode, count: int) -> None:
    """Append `count` entries to the database only."""
    for number in range(count):
        await node.db.transact(
            journal.append,
            node.ctx.node,
            LedgerKind.OPENED,
            node.wall(),
            {"erasure_id": f"er_{number}"},
        )


def lines(node: ErasureNode) -> list[dict[str, object]]:
    """The lines of the file copy."""
    data = (node.ctx.ledger_dir / journal.FILE).read_bytes()
    return [json.loads(line) for line in data.splitlines()]


async def test_the_first_append_also_writes_log_opened(
    origin: ErasureNode,
) -> None:
    with trio.fail_after(LIMIT):
        await append_entries(origin, 3)
        rows = await origin.db.read(ledger.page, 0, 10)
        assert [row.kind for row in rows] == ["log_opened", "opened", "opened", "opened"]
        end = await origin.db.read(ledger.head)
        state = replay([row.payload for row in rows])
        assert end is not None
        assert (end.size, end.root, end.frontier) == (4, state.root, state.frontier.peaks)


async def test_a_resolved_fork_of_a_peer_is_no_restore_of_the_own_log(origin: ErasureNode) -> None:
    own, other = b"o" * 32, b"p" * 32

    async def restored_after(**fields: bytes) -> str:
        origin.wall.pass_(seconds=1)
        await origin.db.transact(
            journal.append, origin.ctx.node, LedgerKind.RESTORED, origin.wall(), fields
        )
        return await origin.db.read(ledger.restored_at, own)

    with trio.fail_after(LIMIT):
        assert await restored_after(log_id=other) == ""
        backup = await restored_after()
        assert await restored_after(log_id=other) == backup != ""
        assert await restored_after(log_id=own) > backup


async def test_concurrent_appends_have_consecutive_numbers(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        async with trio.open_nursery() as nursery:
            for _ in range(4):
                nursery.start_soon(append_entries, origin, 5)
        rows = await origin.db.read(ledger.page, 0, 100)
        assert replay([row.payload for row in rows]).size == 21


async def test_a_start_copies_missing_entries_to_the_file(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        await append_entries(origin, 2)
        await journal.extend_file(origin.ctx)
        await append_entries(origin, 2)
        assert len(lines(origin)) == 3
        await driver.resume(origin.ctx)
        assert [json.loads(str(line["entry"]))["seq"] for line in lines(origin)] == [1, 2, 3, 4, 5]


async def test_a_start_replaces_an_incomplete_last_line(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        await append_entries(origin, 3)
        await journal.extend_file(origin.ctx)
        path = origin.ctx.ledger_dir / journal.FILE
        whole = path.read_bytes()
        path.write_bytes(whole[:-10])
        await driver.resume(origin.ctx)
        assert path.read_bytes() == whole


async def test_a_node_with_fewer_entries_than_its_file_does_not_start(
    origin: ErasureNode,
) -> None:
    with trio.fail_after(LIMIT):
        a1 = await add_agent(origin, "a1")
        await requests.erase(origin.ctx, request(agent(a1)))
        await origin.sql("ALTER TABLE ledger DISABLE TRIGGER ALL")
        await origin.sql("DELETE FROM ledger WHERE seq = (SELECT max(seq) FROM ledger)")

        with pytest.raises(journal.RestoredDatabase, match="restore --finish"):
            await driver.resume(origin.ctx)


async def test_a_node_with_other_entries_than_its_file_does_not_start(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        await append_entries(origin, 2)
        await journal.extend_file(origin.ctx)
        await origin.sql("ALTER TABLE ledger DISABLE TRIGGER ALL")
        await origin.sql("UPDATE ledger SET leaf = decode(repeat('ab', 32), 'hex') WHERE seq = 3")
        with pytest.raises(journal.RestoredDatabase):
            await driver.resume(origin.ctx)


async def test_a_node_whose_file_differs_in_an_old_entry_does_not_start(
    origin: ErasureNode,
) -> None:
    with trio.fail_after(LIMIT):
        await append_entries(origin, 3)
        await journal.extend_file(origin.ctx)
        path = origin.ctx.ledger_dir / journal.FILE
        path.write_bytes(path.read_bytes().replace(b"er_1", b"er_7"))
        with pytest.raises(journal.RestoredDatabase, match="entry 3"):
            await driver.resume(origin.ctx)


async def test_a_restored_database_gets_its_ledger_back_from_the_file(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        await append_entries(origin, 3)
        await journal.extend_file(origin.ctx)
        end = await ledger_check.check(origin.ctx)
        await origin.sql("TRUNCATE ledger_head")
        await origin.sql("ALTER TABLE ledger DISABLE TRIGGER ALL")
        await origin.sql("TRUNCATE ledger")
        assert await ledger_check.recover(origin.db, origin.ctx.ledger_dir)
        assert await ledger_check.check(origin.ctx) == end


@pytest.mark.slow
async def test_an_erasure_that_only_the_ledger_knows_is_repeated_before_the_node_serves(
    origin: ErasureNode,
) -> None:
    """The database is from a backup, and got its newer entries back from the file."""
    with trio.fail_after(LIMIT):
        a1, a2 = await add_agent(origin, "a1"), await add_agent(origin, "a2")
        for one in (a1, a2):
            await remember(origin, one, "a note")
        node, handle = origin.ctx.node, origin.ctx.node.handle(agent(a1))
        erasure_id = hashes.erasure_id(node.mesh_id, handle, 1)
        intent = {"erasure_id": erasure_id, "epoch": 1, "scope_handle": handle}
        await origin.db.transact(journal.append, node, LedgerKind.INTENT, origin.wall(), intent)
        await journal.extend_file(origin.ctx)
        before = await check_restore(origin.db, origin.ctx.ledger_dir)

        assert await notices.repeat_lost(origin.ctx) == 1
        await driver.resume(origin.ctx)

        left = await origin.sql("SELECT agent_id FROM memories")
        assert [row["agent_id"] for row in left] == [a2]
        with pytest.raises(ScopeErased):
            await remember(origin, a1, "another note")
        assert await notices.repeat_lost(origin.ctx) == 0
        after = await check_restore(origin.db, origin.ctx.ledger_dir)
        assert (before.lost, before.exit_code) == ((erasure_id,), 2)
        assert (after.repeated, after.lost) == ((RepeatedErasure(erasure_id, "certified"),), ())
        assert (after.agrees, after.exit_code) == (True, 0)


async def test_only_the_owner_can_read_the_file(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        await append_entries(origin, 1)
        await journal.extend_file(origin.ctx)
        assert (origin.ctx.ledger_dir / journal.FILE).stat().st_mode & 0o777 == 0o600
        assert origin.ctx.ledger_dir.stat().st_mode & 0o777 == 0o700
