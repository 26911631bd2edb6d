"""Recalls that read the knowledge graph: claims of named entities, one link further, and rules."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import Any, NoReturn

import pytest

from node.knowledge.make_changes import apply_all
from node.search.hits import Source
from node.search.traversal import folder_names
from storage.postgres.database_errors import DatabaseUnavailable
from storage.rows.knowledge import graph_walk
from storage.rows.knowledge.graph_walk import MAX_CLAIMS, TraversalConfig
from storage.text.entity_names import names_in
from tests.support.memory import World
from tests.support.ontology import asked, harbour, walked

pytestmark = pytest.mark.postgres


def test_names_are_runs_of_words_without_their_punctuation() -> None:
    assert names_in("Who knows C++, or Big  Ben's clock?") == [
        *("who", "knows", "c++", "or", "big", "ben", "clock"),
        *("who knows", "knows c++", "c++ or", "or big", "big ben", "ben clock"),
        *("who knows c++", "knows c++ or", "c++ or big", "or big ben", "big ben clock"),
        *("who knows c++ or", "knows c++ or big", "c++ or big ben", "or big ben clock"),
    ]


async def test_a_recall_finds_claims_one_link_away_and_the_rules(world: World) -> None:
    ann = await harbour(world)
    found = await walked(world, ann, "what about the harbour?")
    assert [(each.entity, each.hop, each.content) for each in found] == [
        ("Harbour", 0, "no horns"),
        ("Harbour", 0, "opens at dawn"),
        ("Pilot", 1, "steers by a lamp"),
    ]
    world.configure(graph_weight=0.0)
    plain = await world.recall(ann, "what about the harbour?", limit=50)
    assert plain.walk == ()
    world.configure(graph_weight=0.3, min_score=0.0)
    answer = await world.recall(ann, "what about the harbour?", limit=50)
    assert [each.content for each in answer.constraints] == ["no horns"]
    hits = {hit.memory.id: hit for hit in answer.hits}
    assert {each.id for each in found} <= hits.keys()
    near = hits[found[-1].id]
    assert near.score == pytest.approx(0.7 * near.cosine + 0.3 * (found[-1].importance or 0.5))
    assert answer.degraded == ()


async def test_a_linked_claim_without_importance_or_confidence_is_a_hit(world: World) -> None:
    ann = await world.agent("ann")
    claim = {"entity": "Pilot", "aspect": "facts", "claim_key": "what", "value": "steers by a lamp"}
    link = {"source_entity": "Harbour", "link_type": "uses", "target_entity": "Pilot"}
    changes = [asked("set_claim_value", **claim), asked("create_link", **link)]
    await apply_all(world.context, ann, [replace(each, confidence=0.0) for each in changes])
    answer = await world.recall(ann, "Tell me about Harbour")
    assert [each.importance for each in answer.walk] == [0]
    assert [hit.memory.content for hit in answer.hits] == ["steers by a lamp"]


async def test_a_weak_link_is_not_followed_and_a_pinned_entity_always_counts(world: World) -> None:
    ann = await harbour(world)
    weak = {"source_entity": "Harbour", "link_type": "uses", "target_entity": "Pilot"}
    await apply_all(
        world.context,
        ann,
        [asked("create_link", **weak, strength=0.3), asked("pin_entity", entity="Tide")],
    )
    found = await walked(world, ann, "harbour")
    assert {each.entity for each in found} == {"Harbour", "Tide"}
    bob = await world.agent("bob")
    assert await walked(world, bob, "harbour") == []


async def test_a_walk_follows_the_four_strongest_links_of_each_entity(world: World) -> None:
    """And nothing that is archived."""
    ann = await world.agent("ann")
    links = [("Harbour", f"Pier {number}", 0.6 + number / 100) for number in range(10)]
    links += [("Garden", f"Rose {number}", 0.9) for number in range(3)]
    changes = [
        asked(
            "create_link", source_entity=one, link_type="uses", target_entity=other, strength=much
        )
        for one, other, much in links
    ]
    changes += [
        asked(
            "set_claim_value", entity=other, aspect="facts", claim_key="x", value=f"{other} is old"
        )
        for _, other, _ in links
    ]
    await apply_all(world.context, ann, changes)
    asks = "the harbour and the garden"
    found = {each.entity for each in await walked(world, ann, asks)}
    assert found == {
        *(f"Pier {number}" for number in (6, 7, 8, 9)),
        *(f"Rose {n}" for n in range(3)),
    }
    gone = [asked("archive_entity", entity=name) for name in ("Pier 9", "Garden")]
    gone.append(asked("archive_aspect", entity="Pier 8", aspect="facts"))
    await apply_all(world.context, ann, gone)
    found = {each.entity for each in await walked(world, ann, asks)}
    assert found == {"Pier 5", "Pier 6", "Pier 7"}


async def test_claims_of_a_named_entity_leave_no_room_for_others(world: World) -> None:
    ann = await harbour(world)
    many = [
        asked(
            "add_claim_value", entity="Harbour", aspect="more", claim_key=f"k{n}", value=f"pier {n}"
        )
        for n in range(MAX_CLAIMS)
    ]
    await apply_all(world.context, ann, many)
    found = await walked(world, ann, "harbour")
    assert {each.hop for each in found} == {0}


async def test_a_question_finds_a_claim_by_its_path(world: World) -> None:
    """The claim has none of its words; texts keep their places."""
    ann = await world.agent("ann")
    slot = {"entity": "Ada", "entity_type": "person", "aspect": "pets"}
    names = [("dog name", "Rufus"), ("cat name", "Olive"), ("dog age", "four")]
    await apply_all(
        world.context,
        ann,
        [asked("set_claim_value", **slot, claim_key=key, value=value) for key, value in names],
    )
    for number in range(4):
        await world.store(ann, f"Ada has a dog, it has a name, entry {number}")
    answer = await world.recall(ann, "What is the name of Ada's dog?", limit=5)
    assert (answer.hits[0].memory.content, answer.hits[0].source) == ("Rufus", Source.GRAPH)
    assert answer.hits[0].claim == "Ada / pets / dog_name"
    assert sum(hit.source is not Source.GRAPH for hit in answer.hits) >= 2


async def test_a_walk_begins_where_the_caller_is(world: World) -> None:
    """At entities, else at the project of the folder, else at what the question names."""
    ann = await harbour(world)
    claim = {"aspect": "facts", "claim_key": "x", "value": "is small"}
    app = asked("set_claim_value", entity="My App", entity_type="project", **claim)
    await apply_all(world.context, ann, [app])
    (tide,) = await world.rows("SELECT id FROM entities WHERE name = 'Tide'")
    place = {"folder": "/home/u/code/my-app"}
    assert folder_names(place["folder"]) == ["code", "my-app"]
    for start, names in (
        (place | {"entities": [tide["id"]]}, {"Tide"}),
        (place | {"entities": [bytes(16)]}, {"My App"}),
        ({"folder": "C:\\pier"}, {"Harbour", "Pilot"}),
    ):
        assert {each.entity for each in await walked(world, ann, "the harbour", **start)} == names


async def test_a_recall_whose_walk_fails_still_answers(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    ann = await harbour(world)

    async def fail(*_: object) -> NoReturn:
        raise DatabaseUnavailable

    monkeypatch.setattr("node.search.traversal.walk", fail)
    answer = await world.recall(ann, "harbour opens at dawn")
    assert (answer.degraded, answer.walk) == (("graph: unavailable",), ())
    assert answer.hits


@pytest.mark.slow
@pytest.mark.parametrize(
    "budget, wanted",
    [
        ({}, ["opens at dawn", "costs ten", "steers by a lamp"]),
        ({"max_branching": 0}, ["opens at dawn", "costs ten"]),
        ({"min_confidence": 0.8}, ["opens at dawn", "costs ten"]),
        ({"min_dependency_strength": 0.7}, ["opens at dawn", "costs ten"]),
        ({"max_aspects_per_entity": 1}, ["costs ten", "steers by a lamp"]),
        ({"max_traversal_paths": 2}, ["opens at dawn", "costs ten"]),
    ],
)
async def test_the_budget_of_a_walk_limits_all_but_the_constraints(
    world: World, budget: dict[str, Any], wanted: list[str]
) -> None:
    ann = await harbour(world)
    fees = {"entity": "Harbour", "aspect": "fees"}
    changes = [
        asked("create_aspect", **fees, weight=0.9),
        asked("set_claim_value", **fees, claim_key="day", value="costs ten"),
    ]
    await apply_all(world.context, ann, changes)
    world.configure(traversal=TraversalConfig(**budget))
    found = await walked(world, ann, "harbour")
    assert sorted(each.content or "" for each in found) == sorted(["no horns", *wanted])


@pytest.mark.slow
async def test_a_walk_that_passes_its_deadline_returns_what_it_has_read(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    ann, step = await harbour(world), graph_walk._step

    async def slow_neighbours(*arguments: Any) -> graph_walk.Step:
        if arguments[4] == 1:
            await asyncio.Event().wait()
        return await step(*arguments)

    await world.recall(ann, "harbour")  # prepares the statement
    monkeypatch.setattr(graph_walk, "_step", slow_neighbours)
    world.configure(traversal=TraversalConfig(timeout=500), recall_deadline_s=60.0)
    answer = await world.recall(ann, "harbour")
    assert [each.content for each in answer.walk] == ["no horns", "opens at dawn"]
    assert answer.degraded == ("graph: deadline",)
    assert world.searching.last_walks[ann.id].timed_out
