"""Every way of removing a text has the same consequences for the data derived from it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from datetime import timedelta

import pytest

from erasure import legal_holds
from node.knowledge.make_changes import ChangeRequest, apply_all
from node.memory.forget import forget, forget_matching, recover, soft_delete, soft_delete_matching
from node.memory.modify import Changes, modify
from node.privacy.restriction import lift, restrict
from storage.filters import Filters
from storage.memory_changes import MemoryChanges
from storage.model import AgentProfile, Memory, MemoryId, id_text
from storage.rows.knowledge import derived_memories
from storage.rows.privacy.holds import HoldFacts
from tests.support.erasure_scopes import CELLS, erase
from tests.support.memory import World, lit
from tests.support.ontology import change
from tests.support.retention import configure, recover_all, sweep
from tests.support.tables import tables_with
from tests.support.text_facts import HOME, LINK, TEXT
from tests.support.tombstones import apply, signed_by, tombstone

pytestmark = pytest.mark.slow

HOLD = HoldFacts(ground="gdpr-17-3-e", placed_by="file 1", review_at=None)
TAGGED = Filters(tags=frozenset(["move"]))
CHANGES = {
    "add_claim_value": HOME,
    "create_link": LINK,
    "create_assertion": {"entity": "Alice", "predicate": "claims", "content": "the ferry is late"},
    "write_summary": {"entity": "Alice", "content": "a newcomer in town"},
}
WORDS = {
    "claim": "lives in Bergen",
    "assertion": "ferry",
    "summary": "newcomer",
    "link": "she moved",
    "entities": "alice|harbour",
}
FACTS = {"claim", "assertion", "summary", "link"}


@dataclass
class Source:
    """A shared text, and the memories derived from it by their kind."""

    world: World
    agent: AgentProfile
    text: Memory
    derived: dict[str, MemoryId]

    async def served(self) -> set[str]:
        """The kinds of facts that a recall finds, or that are active in the graph."""
        kinds = set()
        for kind, memory_id in self.derived.items():
            if memory_id in await self.world.found(self.agent, WORDS[kind]):
                kinds.add(kind)
        if await self.world.rows("SELECT FROM entity_dependencies WHERE archived_at IS NULL"):
            kinds.add("link")
        return kinds

    async def stored(self) -> set[str]:
        """The kinds of derived data that any table or the in-memory index has."""
        kinds = {kind for kind, words in WORDS.items() if await tables_with(self.world, words)}
        return kinds | {kind for kind, one in self.derived.items() if one in self.world.graph}

    async def recover(self) -> None:
        await recover(self.world.context, self.agent, self.text.id)


@pytest.fixture
async def source(world: World) -> Source:
    team = await world.project("team")
    ann = await world.agent("ann", project_id=team)
    text = await world.store(ann, TEXT, project_id=team, tags=("move",))
    asked = [
        ChangeRequest(operation=name, payload=one, source_kind="memory", source_id=id_text(text.id))
        for name, one in CHANGES.items()
    ]
    await apply_all(world.context, ann, asked)
    derived = {
        kind: await world.value(f"SELECT id FROM memories WHERE content ~ '{WORDS[kind]}'")
        for kind in FACTS - {"link"}
    }
    made = Source(world, ann, text, derived)
    assert await made.served() == FACTS
    return made


async def sweep_after(world: World, days: int) -> None:
    world.pass_time(days=days)
    assert (await world.retention().sweep())["failedSteps"] == []


async def forgotten(source: Source) -> None:
    await forget(source.world.context, source.agent, [source.text.id])


async def forgotten_by_filter(source: Source) -> None:
    await forget_matching(source.world.context, source.agent, TAGGED)


async def forgotten_by_a_peer(source: Source) -> None:
    world = source.world
    done = await apply(world, signed_by(world, source.agent, tombstone(world, source.text)))
    await world.context.publisher.publish(MemoryChanges(purged={*done.held}))


async def forgotten_under_a_hold(source: Source) -> None:
    erasure = source.world.services.erasure
    hold = await legal_holds.place(erasure, [source.text.id], HOLD)
    await forgotten(source)
    await legal_holds.release(erasure, hold.hold_id, bytes(32))


async def erased(source: Source) -> None:
    await erase(source.world, source.text.id, *source.derived.values())


async def deleted(source: Source) -> None:
    ids = [source.text.id]
    assert await soft_delete(source.world.context, source.agent, ids) == ids


async def deleted_by_filter(source: Source) -> None:
    await soft_delete_matching(source.world.context, source.agent, TAGGED)


async def expired(source: Source) -> None:
    world = source.world
    changes = Changes(expires_at=world.now[0] + timedelta(days=1))
    await modify(world.context, source.agent, source.text.id, changes)
    await sweep_after(world, days=2)


async def past_a_rule(source: Source) -> None:
    configure(source.world, rules=[{"tags": "move", "ttl": "1d"}])
    source.world.pass_time(days=2)
    await sweep(source.world)


async def purged_with_live_facts(source: Source) -> None:
    """Earlier releases soft-deleted only the text."""
    await source.world.change(
        f"UPDATE memories SET deleted_at = created_at WHERE id = {lit(source.text.id)}"
    )
    await sweep_after(source.world, days=31)


Removal = Callable[[Source], Awaitable[None]]
AT_ONCE = [forgotten, forgotten_by_filter, forgotten_by_a_peer, erased, purged_with_live_facts]
BY_RETENTION = [forgotten_under_a_hold, deleted, deleted_by_filter, expired, past_a_rule]


@pytest.mark.parametrize("remove", [*AT_ONCE, *BY_RETENTION])
async def test_derived_data_goes_with_its_source(source: Source, remove: Removal) -> None:
    await remove(source)
    served = await source.served()
    if remove in BY_RETENTION:
        await sweep_after(source.world, days=31)
    assert (served, await source.stored()) == (set(), set())


@pytest.mark.parametrize("remove", [deleted, deleted_by_filter])
async def test_facts_are_recovered_with_their_source(source: Source, remove: Removal) -> None:
    await remove(source)
    await source.recover()
    await sweep_after(source.world, days=31)
    assert await source.served() == FACTS


async def test_facts_return_when_the_rule_of_their_source_is_taken_back(source: Source) -> None:
    await past_a_rule(source)
    configure(source.world)
    assert await recover_all(source.world) == (4, 0, 0)
    assert await source.served() == FACTS


@pytest.mark.parametrize(
    ("selector", "gone"), [({"agent": "ann"}, False), ({"source_type": "ontology"}, True)]
)
async def test_an_old_claim_stays_with_its_source_unless_a_rule_names_its_type(
    source, selector, gone
):
    claim = lit(source.derived["claim"])
    await source.world.change(f"UPDATE memories SET created_at = '2015-01-01' WHERE id = {claim}")
    configure(source.world, rules=[{**selector, "ttl": "30d"}])
    await sweep(source.world)
    assert ("claim" not in await source.served()) == gone


async def test_facts_that_ended_separately_are_not_recovered(source: Source) -> None:
    await soft_delete(source.world.context, source.agent, [source.derived["claim"]])
    await deleted(source)
    await change(source.world, source.agent, "write_summary", entity="Alice", content="a sailor")
    await source.recover()
    assert await source.served() == {"assertion", "link"}


@pytest.mark.parametrize("is_edited", [False, True])
async def test_a_summary_needs_all_its_sources_back_unchanged(
    source: Source, is_edited: bool
) -> None:
    world = source.world
    other = await world.store(source.agent, "a second note")
    graph = await world.value("SELECT graph_id FROM graphs")
    derivation = derived_memories.Derivation(source.derived["summary"], other.id, is_quoted=False)
    await world.db.transact(derived_memories.derive, graph, [derivation])
    await deleted(source)
    if is_edited:
        await modify(world.context, source.agent, other.id, Changes(content="something else"))
    await soft_delete(world.context, source.agent, [other.id])
    await source.recover()
    assert await source.served() == FACTS - {"summary"}
    await recover(world.context, source.agent, other.id)
    assert ("summary" in await source.served()) is not is_edited


@pytest.mark.parametrize("remove", [forgotten, deleted, purged_with_live_facts])
@pytest.mark.parametrize("is_held", [False, True])
async def test_a_held_or_restricted_claim_is_kept_hidden_until_its_release(
    source: Source, remove: Removal, is_held: bool
) -> None:
    world = source.world
    ids = [source.derived["claim"]]
    if is_held:
        await legal_holds.place(world.services.erasure, ids, HOLD)
    else:
        await restrict(world.context, ids, actor="officer")
    await remove(source)
    await sweep_after(world, days=31)
    assert await world.value(CELLS) == ids
    assert await world.value("SELECT array_agg(id) FROM entity_attributes") == ids

    await world.change("UPDATE erasure_holds SET released_at = now()")
    await lift(world.context, ids, actor="officer")
    assert await source.served() == set()
    await sweep_after(world, days=31)
    assert await source.stored() == set()
