"""The invariants of erasures hold in generated histories, and fail without any one guard.

The histories run on two nodes, with users, sessions, moves, crashes, and reordered, repeated and
delayed frames. `SEED=0-99` runs more of them. A failure cites the number of its invariant:

    I1             Repeating an erasure returns the same documents and changes nothing.
    I2, I3         In each tier, found = removed + recomputed + dropped + retained, and every erased
                   memory is counted.
    I4, I5, I6     No read or profile returns an erased memory after the certificate, and no
                   responding peer has one after the closure, in any delivery order.
    I7, I8, I9     An erased epoch accepts no writes. Reopening needs authority, starts the next
                   epoch and revives nothing.
    I10            Age alone never removes a tombstone.
    I11, I12, I13  Summaries and centroids are recomputed from the survivors, and the old ones are
                   not kept.
    I14, I15, I16  No file, table, document or log has erased text. Documents and the ledger have no
                   agent ids.
    I17, I18, I19  A flipped byte fails verification, ledger heads are consistent, and one witness
                   exposes removed entries.
    I20, I21, I22  An erasure survives any crash, only moves forward, and deletes nothing without a
                   committed intent.
    I23            Batches and memory use are bounded.
    I24            A held memory stays hidden, and goes after its release.
    I25            An unauthorised peer changes nothing, and its attempt is logged.
    I26            A failing tier is never reported complete.
    I27, I28       Other memories are unaffected, and the order of erasures does not matter.
    I29            A backup that is restored with its keyring serves nothing erased, and names the
                   memories whose removed text is back. Without one, the restore says what it cannot
                   know.
    I30            The verifier exits with a status for any input, and opens no socket.
    I31            Turns that waited in a queue, and the file of a moving agent, bring back nothing
                   that was erased meanwhile.
    I32            After a failover or restore that its log covers, a node grants nothing that it
                   refused before, and keeps its holds and certificates.
    I33            Both indexes equal the rows after the database has gone back.

Guards stop erased data from returning. A mutation test disables each one except G11 and expects an
invariant to fail. G1, G4 and G9 also appear in the `guard` label of a metric. The guards block:

    G1, G4, G5     late diffs, repair from a peer that missed the erasure, returning peers
    G2, G3         a write or index insert that raced with the fence
    G6, G7, G8     stale entries from a snapshot, a cold reload or the hot graph
    G9, G12, G14   imports, re-read sources, re-embedding
    G10, G11       serving or forwarding erased content to a peer
    G13            a restored database, by comparison with the ledger file
    G15, G16       the file of a moving agent; turns that waited
"""

from __future__ import annotations

import random
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import replace
from itertools import count
from pathlib import Path
from typing import Any, NamedTuple

import pytest
import trio

from erasure import (
    driver,
    journal,
    ledger_check,
    notices,
    removal,
    requests,
    selection,
    tree_heads,
    verification,
)
from gossip.drivers.copies import content_fetch, copy_store, inbound
from node.index.snapshot_schedule import Snapshots
from node.memory import agent_moves as moving
from node.memory.imports.exported_memory import find_copies
from node.privacy import tiers
from storage.model import selection_of
from storage.postgres.asyncio_thread import AsyncioThread
from storage.postgres.embedded import EmbeddedServer
from storage.postgres.pool import Database, open_database
from storage.postgres.queries import Queries
from storage.rows.deletion import earlier_rows
from storage.rows.deletion.scopes import Scopes
from storage.rows.maintenance import reembed_rows, retention
from storage.rows.memory import memories, new_memories
from tests.postgres.erasure import test_journal
from tests.support.erasure_nodes import ErasureNode, agent, project, request
from tests.support.guards import replace_guard
from tests.support.hostile_histories import HostileHistory
from tests.support.memory import make_world
from tests.support.postgres import SETTINGS, create_database, drop_database
from tests.support.seeds import each_seed

pytestmark = pytest.mark.slow

Play = Callable[[str], Awaitable[HostileHistory]]

WORK = ["remember", "remember", "copy", "copy", "consolidate", "snapshot", "hold"]
PRIVATE = ["confide", "confide", "capture", "capture", "hoard", "hoard", "hoard", "flush"]
MEANWHILE = [
    *WORK,
    *["advance", "deliver"] * 4,
    *["fail"] * 2,
    *("restart", "release", "collect", "finish", "follow", "reopen", "read", "forge"),
    *("insert_late", "reload", "import_", "reembed", "fetch", "come_back"),
    *("confide", "capture", "flush", "hoard", "erase_listed", "erase_user"),
    *["move", "adopt"] * 2,
]


def generate(seed: int) -> str:
    """A history with an erasure of each kind; they can overlap in time and in memories."""
    rng = random.Random(seed)
    steps = ["remember"] * 5 + rng.sample(WORK + PRIVATE, len(WORK + PRIVATE))
    steps += ["capture", "move"][: rng.randint(1, 2)]
    for erase in rng.sample(["erase_agent", "erase_project", "erase_selection", "erase_user"], 4):
        steps += [erase, *rng.sample(MEANWHILE, rng.randint(2, 14))]
    return " ".join(f"{step}:{rng.randrange(24)}" for step in [*steps, "audit", "copy", "read"])


@pytest.fixture
async def play(db: Database, peer: ErasureNode, tmp_path: Path) -> AsyncIterator[Play]:
    """Runs histories on one pair of nodes, each with agents and projects of its own."""
    with trio.fail_after(600):
        home = await make_world(db, tmp_path / "home")
        other, numbers = await make_world(peer.db, tmp_path / "other"), count()

        async def run(steps: str) -> HostileHistory:
            await home.change("DELETE FROM outbox")
            history = HostileHistory(home, other, tmp_path, f"history{next(numbers)}")
            await history.run(steps)
            return history

        yield run


@each_seed([0])
async def test_the_invariants_hold_after_each_step_of_any_history(play: Play, seed: int) -> None:
    await play(f"{generate(seed)} tamper:{seed} shorten:{seed}")


@each_seed([0])
async def test_erasures_in_any_order_leave_the_same_state(play: Play, seed: int) -> None:
    rng = random.Random(seed)
    work = " ".join(f"{step}:{rng.randrange(24)}" for step in rng.sample(WORK, len(WORK)))
    order, writer, chosen = rng.sample(range(3), 3), rng.randrange(2), rng.sample(range(1, 7), 2)
    states = []
    for turns in (order, order[::-1]):
        history = await play(f"remember:2 remember remember:1 remember:2 remember:2 copy {work}")
        notes = list(history.notes)
        ids = tuple(sorted(notes[at] for at in (0, *chosen)))
        scopes = [agent(history.agents[writer].id), project(history.projects[0])]
        for turn in turns:
            if turn < len(scopes):
                await history._erase_scope(scopes[turn:], 0)
            else:
                await history._intend(request(selection_of(ids), memories=ids), set(ids))
            await history.take("settle")
        states.append(await state_of(history))
    assert states[0] == states[1], "I28"


async def state_of(history: HostileHistory) -> list[object]:
    """For each node and place, which of the memories and agents are there."""
    things = [*history.notes, *(one.id for one in history.agents)]
    state: list[object] = []
    for world in (history.home, history.peer):
        state.append([one in world.graph for one in history.notes])
        for place in (
            *(f"id FROM {table}" for table in ("memories", "live_rows")),
            *(f"memory_id FROM {table}" for table in ("embeddings", "diffs", "memory_history")),
            *(f"agent_id FROM {table}" for table in ("agents", "agent_cards")),
        ):
            found = {row[0] for row in await world.rows(f"SELECT {place}")}
            state.append((place, [one in found for one in things]))
    return state


@each_seed([0])
async def test_a_backup_from_any_step_serves_nothing_that_was_erased_later(
    asyncio_thread: AsyncioThread,
    postgres_server: EmbeddedServer,
    migrated_template: str,
    peer: ErasureNode,
    tmp_path: Path,
    seed: int,
) -> None:
    """The start is refused; with the ledger's file, agents and projects are erased again."""
    steps, server = generate(seed).split()[:-3], (asyncio_thread, postgres_server)
    last = max(at for at, step in enumerate(steps) if step.startswith(("erase_a", "erase_p")))
    cut, folder = random.Random(seed).randint(5, last), tmp_path / "home"
    with trio.fail_after(600):
        target = await create_database(*server, migrated_template)
        other = await make_world(peer.db, tmp_path / "other")
        async with open_database(asyncio_thread, target, SETTINGS) as db:
            home = await make_world(db, folder)
            history = HostileHistory(home, other, tmp_path, "history")
            await history.run(" ".join(steps[:cut]))
        backup = await create_database(*server, target["database"])
        async with open_database(asyncio_thread, target, SETTINGS) as db:
            await home.restart(db)
            history.recent.clear()
            await history.take(" ".join([*steps[cut : last + 1], "finish"]))
        async with open_database(asyncio_thread, backup, SETTINGS) as db:
            await home.restart(db)
            ctx = home.services.erasure
            with pytest.raises(journal.RestoredDatabase):
                await driver.resume(ctx)
            assert await ledger_check.recover(db, ctx.ledger_dir), "I29"
            await driver.resume(ctx)
            await notices.repeat_lost(ctx)
            await driver.resume(ctx)
            served = await history._ids(home, "live_rows")
            for order in history.orders.values():
                if not order.request.memories:
                    assert not any(one in served or one in home.graph for one in order.ids), "I29"
        for each in (target, backup):
            await drop_database(*server, each)


OVERLAPS = {
    "held": "remember remember hold erase_agent advance:4 hold erase_project advance:5 audit",
    "planned": "remember remember hold erase_agent erase_project advance:4 advance:5 release audit",
    "overtaken": "remember:2 remember copy erase_selection:1 erase_agent finish deliver:1"
    " deliver:4 follow audit",
}


@pytest.mark.parametrize("name", OVERLAPS)
async def test_the_invariants_hold_when_two_erasures_share_a_memory(play: Play, name: str) -> None:
    await play(OVERLAPS[name])


class Mutant(NamedTuple):
    """A function or query with `other` in place of the text of a guard."""

    guard: str
    invariant: str  # the one that fails
    place: Callable[..., Any] | tuple[Queries, str]
    text: str
    other: str

    def apply(self, patch: pytest.MonkeyPatch) -> None:
        if isinstance(self.place, tuple):
            query = getattr(*self.place)
            assert query.text.count(self.text) == 1, self
            patch.setattr(
                *self.place, replace(query, text=query.text.replace(self.text, self.other))
            )
        else:
            replace_guard(patch, self.place, self.text, self.other)


MUTANTS = {
    "remember erase_agent deliver copy": [
        Mutant("G1", "I6", inbound.lock_and_check, "await check_not_deleted", ""),
        Mutant("G4", "I6", copy_store._check_and_store, "await lock_and_check", ""),
        Mutant(
            "G4",
            "I6",
            (new_memories.SQL, "insert_copies"),
            "undeleted_memories($1::memory_scope[])",
            "ARRAY(SELECT memory_id FROM unnest($1::memory_scope[]))",
        ),
    ],
    "remember erase_unhidden remember import_ fetch reembed advance:1 insert_late": [
        Mutant("G2", "I7", (new_memories.SQL, "insert_memories"), "s.open_epoch = e.epoch", "true"),
        Mutant("G3", "I4", tiers.drop_scope, "erased_scope=scope", ""),
        Mutant("G8", "I4", driver._hide, "removal.hide_scope", "lambda *_: None"),
        Mutant("G9", "I9", find_copies, "at in refused", "False"),
        Mutant("G10", "I4", content_fetch._content, "await check_row_not_deleted", ""),
        Mutant("G12", "I7", Scopes._open, "raise ScopeErased()", "return 1"),
        Mutant(
            "G14", "I4", (reembed_rows.SQL, "page"), "s.closed_epoch >= m.project_epoch", "false"
        ),
    ],
    "remember copy erase_agent come_back deliver": [
        Mutant("G5", "I6", content_fetch._content, "replica.quarantines.may_send_to", ""),
        Mutant("G8", "I6", notices.accept_fence, "scope is not None", "False"),
    ],
    "remember snapshot erase_agent advance:1 restart": [
        Mutant("G6", "I4", Snapshots._restore, "residency.forget_now, gone", "list"),
    ],
    "remember erase_selection import_ reembed advance:1 reload": [
        Mutant(
            "G7", "I4", (memories.SQL, "with_vectors"), "FROM live_rows m", "FROM memory_rows m"
        ),
        Mutant("G9", "I9", earlier_rows.refusals, "in stones.get(memory_id, ())", "in ()"),
        Mutant("G14", "I4", (reembed_rows.SQL, "page"), "t.cause = 'erase'", "false"),
    ],
    "hoard hoard:2 capture move erase_user erase_listed settle flush adopt audit": [
        Mutant("G15", "I31", moving._origin, "made=row.first_hlc", "made=1 << 62"),
        Mutant("G15", "I31", selection._shared, "if row.agent_id in moves:", "if False:"),
        Mutant("G16", "I31", earlier_rows._Erased.covers, "self.is_running or ", "False and "),
    ],
    "remember erase_agent advance:4 hold advance:10": [
        Mutant("hold", "I24", removal._remove_batch, "if held:", "if False:"),
    ],
    "remember erase_project finish collect reopen remember": [
        Mutant(
            "collection",
            "I10",
            (retention.SQL, "collect_tombstones"),
            " AS stable",
            " OR true AS stable",
        ),
        Mutant("authority", "I8", requests._reopen, "raise NotEntitled()", "pass"),
    ],
    "remember erase_agent fail": [
        Mutant("search", "I26", verification.verify, "counts.hits or counts.residue", "False"),
    ],
    "remember erase_agent settle shorten": [
        Mutant("witness", "I19", tree_heads._record_peers, "not head.continues(kept)", "False"),
    ],
    "forge": [Mutant("authority", "I25", notices._check_fence, "verify_record", "")],
}
"""By the history that kills them. A call without its function is a tuple: true, and no effect."""


async def test_without_any_one_guard_an_invariant_fails(play: Play, third: ErasureNode) -> None:
    killed: dict[Mutant, bool] = {}
    for history in MUTANTS:
        await play(history)
    for history, mutants in MUTANTS.items():
        for mutant in mutants:
            with pytest.MonkeyPatch.context() as patch:
                mutant.apply(patch)
                killed[mutant] = await failure(play(history)) == mutant.invariant
    restored = Mutant("G13", "I29", ledger_check.check, "file.read(1)", "False")
    with pytest.MonkeyPatch.context() as patch:
        restored.apply(patch)
        start = test_journal.test_a_node_with_fewer_entries_than_its_file_does_not_start(third)
        killed[restored] = (await failure(start)).startswith("DID NOT RAISE")

    print(f"guard mutants of the node: {sum(killed.values())} killed of {len(killed)}")
    assert [mutant for mutant in killed if not killed[mutant]] == []


async def failure(test: Awaitable[object]) -> str:
    """The message of the assertion that fails; empty when none does."""
    try:
        await test
    except (AssertionError, pytest.fail.Exception) as error:
        return str(error)
    return ""
