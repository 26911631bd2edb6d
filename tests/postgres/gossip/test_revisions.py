"""Changes of shared memories between nodes: the id stays, and the newest version is everywhere."""

from __future__ import annotations

import random
from dataclasses import replace
from typing import Any

import pytest
import trio

from gossip.drivers.copies import repair
from gossip.drivers.copies.inbound import verify_copy
from node.memory import forget as ending
from node.memory import modify as modifying
from node.memory.imports.exported_memory import ExportedMemory, find_copies
from node.memory.modify import Changes
from node.memory.writing.drafts import Draft
from node.memory.writing.remember import remember
from storage.errors import NotHome
from storage.identity import records
from storage.memory_changes import MemoryChanges, Version
from storage.model import AgentProfile, Memory, MemoryId, ReadPolicy, Visibility, id_text
from storage.rows.memory import memories
from tests.support.memory import lit
from tests.support.mesh import FAST, SLOW_REPAIR, MeshNode, Town, until
from tests.support.seeds import seeds

pytestmark = pytest.mark.slow

ROSES = "roses garden soil"
WORDS = "the garden soil for roses is dry"
BOATS = "boats sail in the harbour wind"

State = tuple[str, tuple[str, ...], int]
"""Content, tags and version."""


async def modify(
    node: MeshNode, agent: AgentProfile, memory_id: MemoryId, **changes: Any
) -> Memory:
    return await modifying.modify(node.context, agent, memory_id, Changes(**changes))


async def state(node: MeshNode, memory_id: MemoryId) -> State | None:
    """A memory as the rows of a node have it, None without a live row."""
    rows = await node.rows(
        "SELECT coalesce(original, content) AS content, tags, hlc FROM memories"
        f" WHERE id = {lit(memory_id)} AND deleted_at IS NULL"
    )
    return (rows[0]["content"], tuple(rows[0]["tags"]), rows[0]["hlc"]) if rows else None


async def pair(town: Town) -> tuple[MeshNode, MeshNode, AgentProfile]:
    """Two linked nodes; the writer is at home on the first, the second wants roses."""
    a, b = [await town.node(name) for name in "ab"]
    project = await town.join("p", a, b)
    writer = await a.agent("writer", "anything at all", project)
    await b.agent("gardener", ROSES, project, ReadPolicy.SHARED)
    await a.linked(b)
    return a, b, writer


async def equal(a: MeshNode, b: MeshNode, memory_id: MemoryId) -> None:
    """Wait until the second node has a memory as the first has it now."""
    wanted = await state(a, memory_id)
    assert wanted is not None

    async def same() -> bool:
        if b.context.residency.has_cold:  # a new version stays cold if its link ends at the commit
            await b.context.residency.reload(b.db, [memory_id])
        resident = b.context.residency.graph.get(memory_id)
        shown = resident and (resident.content, resident.tags, resident.version)
        return await state(b, memory_id) == wanted == shown

    await until(same, "both nodes have the same version")


async def shared(a: MeshNode, b: MeshNode, writer: AgentProfile) -> Memory:
    """A new memory that both nodes have."""
    memory = await a.remember(writer, WORDS)
    await equal(a, b, memory.id)
    return memory


@pytest.mark.parametrize(
    "changes",
    [
        {"content": f"{WORDS} no more"},
        {"content": BOATS},
        {"content": f"{WORDS}. " * 700},
        {"tags": ("dry",), "pinned": True},
    ],
    ids=["text", "text that the other does not want", "text beyond a frame", "tags"],
)
async def test_a_node_that_was_away_ends_with_the_newest_version(
    town: Town, changes: dict[str, Any]
) -> None:
    a, b, writer = await pair(town)
    memory = await shared(a, b, writer)
    await b.stop()
    await modify(a, writer, memory.id, content="in between")
    await modify(a, writer, memory.id, **changes)
    await b.start()
    await equal(a, b, memory.id)
    assert await b.value(f"SELECT count(*) FROM diffs WHERE memory_id = {lit(memory.id)}") == 1


async def test_what_a_repeated_text_adds_reaches_the_other_node(town: Town) -> None:
    a, b, writer = await pair(town)
    memory = await shared(a, b, writer)
    again = Draft(
        content=WORDS, agent_id=writer.id, project_id=writer.project_id, tags=("dry",), pinned=True
    )
    done = await remember(a.context, again)
    assert (done.memory.id, done.merged) == (memory.id, ("tags", "pinned"))
    assert done.memory.hlc > memory.hlc
    await equal(a, b, memory.id)

    async def acknowledged() -> bool:
        waiting = "SELECT count(*) FROM outbox WHERE topic = 'gossip.revision' AND state <> 'done'"
        return await a.value(waiting) == 0

    await until(acknowledged, "the new version is not sent again")


async def test_text_metadata_and_place_reach_the_other_node_as_given(town: Town) -> None:
    a, b, writer = await pair(town)
    text = f"# {WORDS}\n\n```\nif dry:\n    water()\n```\n"
    fields = {
        "source_type": "file",
        "source_id": "garden.md",
        "sequence": "garden.md",
        "position": 2,
        "metadata": '{"beds":[1,2.5]}',
    }
    memory = await a.remember(writer, text, **fields)
    for changes in ({}, {"content": f"{text}\n", "metadata": '{"beds":[3]}'}):
        if changes:
            memory = await modify(a, writer, memory.id, **changes)
        await equal(a, b, memory.id)
        (copy,) = await b.db.read(memories.by_ids, [memory.id])
        for name in ("content", "storage_form", *fields):
            assert getattr(copy, name) == getattr(memory, name), name
    assert b.services.agents.display_name(writer.id) == "writer"


async def test_a_withdrawn_memory_leaves_the_holders_and_comes_back_under_its_id(
    town: Town,
) -> None:
    a, b, writer = await pair(town)
    memory = await shared(a, b, writer)
    await b.stop()
    await modify(a, writer, memory.id, visibility=Visibility.PRIVATE)
    await b.start()

    async def gone() -> bool:
        return await b.traces(memory.id) == 0

    await until(gone, "the copy is gone")
    assert not await b.tombstoned(memory.id)
    await modify(a, writer, memory.id, visibility=Visibility.GLOBAL)
    await equal(a, b, memory.id)
    exported = ExportedMemory(memory.id, epochs=())
    gardener = b.services.agents.resolve("gardener")
    copies = {0: (exported, (gardener.id, gardener.project_id, None))}
    assert await b.context.db.transact(find_copies, b.local, copies) == {}


async def test_a_delete_and_a_recovery_travel_under_the_same_id(town: Town) -> None:
    a, b, writer = await pair(town)
    memory = await shared(a, b, writer)
    await ending.soft_delete(a.context, writer, [memory.id])

    async def gone() -> bool:
        return await b.traces(memory.id) == 0

    await until(gone, "the copy is gone")
    assert (await ending.recover(a.context, writer, memory.id)).id == memory.id
    await equal(a, b, memory.id)


async def test_a_forget_after_changes_ends_every_copy(town: Town) -> None:
    a, b, writer = await pair(town)
    memory = await shared(a, b, writer)
    await b.stop()
    await modify(a, writer, memory.id, content=BOATS)
    await a.forget(writer, memory.id)
    await b.start()

    async def gone() -> bool:
        return await b.tombstoned(memory.id) and await b.traces(memory.id) == 0

    await until(gone, "the copy is gone")


@pytest.mark.usefixtures("signs_once")
async def test_a_copy_that_another_node_sent_on_gets_the_new_version(town: Town) -> None:
    """The home does not know of the copy at c and has no link to it."""
    a, b, c = [await town.node(name, settings=SLOW_REPAIR) for name in "abc"]
    project = await town.join("p", a, b)
    writer = await a.agent("writer", "anything at all", project)
    await b.agent("gardener", ROSES, project)
    await a.linked(b)
    memory = await shared(a, b, writer)
    await a.change(f"DELETE FROM diffs WHERE memory_id = {lit(memory.id)}")
    await town.admit("p", a, c)
    await c.agent("florist", ROSES, project)
    await c.linked(a, b)
    await equal(a, c, memory.id)
    assert c.id not in await a.holders(memory.id)
    await modify(a, writer, memory.id, content=BOATS)
    await equal(a, b, memory.id)
    await equal(a, c, memory.id)


async def test_only_the_home_of_the_agent_changes_a_memory(town: Town) -> None:
    a, b, writer = await pair(town)
    memory = await shared(a, b, writer)
    gardener = b.services.agents.resolve("gardener")
    for change in (
        lambda: modify(b, gardener, memory.id, pinned=True),
        lambda: ending.soft_delete(b.context, gardener, [memory.id]),
    ):
        with pytest.raises(NotHome):
            await change()
    with pytest.raises(NotHome):
        b.services.agents.resolve(id_text(writer.id))
    await equal(a, b, memory.id)


async def frames(node: MeshNode) -> set[tuple[str, bytes, bytes]]:
    """All signed records that the node would send now: kind, body and signature."""
    diffs = await node.rows("SELECT body, sig FROM diffs")
    wires = await node.rows(
        "SELECT wire FROM withdrawals UNION ALL SELECT wire FROM tombstones WHERE wire IS NOT NULL"
    )
    return {("diff", row["body"], row["sig"]) for row in diffs} | {
        ("record", row["wire"], b"") for row in wires
    }


async def receive(node: MeshNode, sender: MeshNode, frame: tuple[str, bytes, bytes]) -> None:
    kind, body, sig = frame
    if kind == "record":
        assert await node.mesh.deletions.apply(sender.id, [body]) == {}
        return
    inbound = verify_copy(node.mesh.replica, body, sig, sender.id)
    copy = repair.Received(inbound, inbound.record.content)
    await repair.store_copies(node.mesh.replica, sender.id, [copy])


async def step(rng: random.Random, node: MeshNode, writer: AgentProfile, memory: Memory) -> None:
    """One change of a memory at its home."""
    rows = await node.rows(
        f"SELECT deleted_at IS NOT NULL AS deleted FROM memories WHERE id = {lit(memory.id)}"
    )
    if not rows:
        return
    if rows[0]["deleted"]:
        await ending.recover(node.context, writer, memory.id)
        return
    number = rng.randrange(1_000_000)
    match rng.choice(("text", "text", "tag", "private", "global", "delete", "forget")):
        case "text":
            await modify(node, writer, memory.id, content=f"{WORDS} number {number}")
        case "tag":
            await modify(node, writer, memory.id, add_tags=(f"t{number}",))
        case "private":
            await modify(node, writer, memory.id, visibility=Visibility.PRIVATE)
        case "global":
            await modify(node, writer, memory.id, visibility=Visibility.GLOBAL)
        case "delete":
            await ending.soft_delete(node.context, writer, [memory.id])
        case "forget":
            if rng.random() < 0.3:
                await ending.forget(node.context, writer, [memory.id])


async def test_any_order_repetition_and_loss_of_changes_ends_equal_after_repair_for_each_seed(
    town: Town,
) -> None:
    """`SEED=n` replays one history."""
    settings = replace(FAST, repair=replace(FAST.repair, period_s=600.0))
    a, b, c = [await town.node(name, settings=settings) for name in "abc"]
    project = await town.join("p", a, b, c)
    writer = await a.agent("writer", "anything at all", project)
    for node in (b, c):
        await node.agent("gardener", ROSES, project)
    await a.linked(b, c)

    async def known() -> bool:
        cards = [node.access.current.projects[project].cards for node in (b, c)]
        return all(writer.id in each for each in cards)

    await until(known, "the card of the writer is known")
    for node in (a, b, c):
        await node.stop()
        await node.start(gossiping=False)
        await node.mesh.profile_exchange.publish()

    for seed in seeds(range(10)):
        rng = random.Random(seed)
        memories = [await a.remember(writer, f"{WORDS} seed {seed} {n}") for n in range(2)]
        sent = await frames(a)
        for _ in range(rng.randrange(1, 8)):
            await step(rng, a, writer, rng.choice(memories))
            sent |= await frames(a)
        for node in (b, c):
            arrived = rng.choices(sorted(sent), k=rng.randrange(2 * len(sent)))
            for frame in arrived:
                await receive(node, a, frame)
            left = sorted(await frames(a))
            rng.shuffle(left)
            for frame in left:
                await receive(node, a, frame)
            for memory in memories:
                live = f"SELECT count(*) FROM diffs WHERE memory_id = {lit(memory.id)}"
                wanted = await state(a, memory.id) if await a.value(live) else None
                assert await state(node, memory.id) == wanted, f"SEED={seed}"
                resident = node.context.residency.graph.get(memory.id)
                shown = resident and (resident.content, resident.tags, resident.version)
                assert shown == wanted, f"SEED={seed}"
        for table in ("memories", "diffs", "withdrawals", "tombstones"):
            column = "id" if table == "memories" else "memory_id"
            for node in (a, b, c):
                await node.change(
                    f"DELETE FROM {table} WHERE {column} IN"
                    f" ({', '.join(lit(memory.id) for memory in memories)})"
                )


async def test_a_change_by_another_agent_or_node_is_refused(town: Town) -> None:
    a, b, writer = await pair(town)
    memory = await shared(a, b, writer)
    (row,) = await a.rows(f"SELECT body, sig FROM diffs WHERE memory_id = {lit(memory.id)}")
    body = records.decode_diff(row["body"])
    thief = await b.agent("thief", ROSES, body.project)
    key = b.local.keys.agent(thief.id)
    assert key is not None
    withdrawal = records.WithdrawalBody(
        project=body.project,
        agent=writer.id,
        origin=b.id,
        agent_epoch=1,
        project_epoch=1,
        hlc=b.local.clock.now().to_bytes(8, "big"),
        nonce=bytes(16),
        memory=memory.id,
    )
    forged = records.sign_record(key, records.DOMAIN_DIFF, withdrawal)
    assert set(await a.mesh.deletions.apply(b.id, [forged])) == {forged}
    own = records.sign_record(
        key,
        records.DOMAIN_DIFF,
        records.decode(
            records.encode(withdrawal).replace(writer.id, thief.id), records.WithdrawalBody
        ),
    )
    await until(lambda: _has_card(a, body.project, thief.id), "the card is known")
    assert set(await a.mesh.deletions.apply(b.id, [own])) == {own}
    assert await state(a, memory.id) == (WORDS, (), memory.hlc)
    await equal(a, b, memory.id)


async def _has_card(node: MeshNode, project: bytes, agent_id: bytes) -> bool:
    return agent_id in node.access.current.projects[project].cards


async def test_a_version_enters_the_graph_although_the_link_ends_after_the_commit(
    town: Town,
) -> None:
    node = await town.node("a")
    project = await town.join("p", node)
    memory = await node.remember(await node.agent("writer", "roses", project), "the soil is dry")
    residency = node.context.residency
    rows = await node.db.read(memories.with_vectors, [memory.id], residency.model)
    await node.db.transact(lambda tx: memories.change(tx, replace(memory, content="it is wet")))
    with trio.CancelScope() as link:
        link.cancel()
        received = [Version(row.memory, row.vector) for row in rows]
        await node.context.publisher.publish(MemoryChanges(received=received))
    assert residency.graph.get(memory.id).content == "it is wet"
