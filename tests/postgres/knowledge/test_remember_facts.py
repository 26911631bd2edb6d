"""Texts with facts for the graph, entities that texts name, and what is forgotten with a text."""

from __future__ import annotations

from dataclasses import replace

import pytest
import trio

from node.access import tokens
from node.access.tokens import Permission
from node.knowledge import navigation
from node.knowledge.make_changes import apply_all
from node.memory.forget import forget, recover, soft_delete
from node.memory.items.store import NewItem, put
from node.memory.modify import Changes, modify, modify_matching
from storage.errors import NotFound
from storage.filters import Filters
from storage.items.values import ITEM
from storage.model import AgentProfile, ReadPolicy, Visibility, id_text
from tests.support.memory import World
from tests.support.ontology import asked, change
from tests.support.port import Port, port
from tests.support.services import Edge, edge
from tests.support.text_facts import FACTS, HOME, TEXT, mentions, remember

__all__ = ["edge", "port"]

pytestmark = pytest.mark.slow


async def test_facts_wait_for_a_decision_and_are_proposed_once(edge: Edge) -> None:
    stored = await remember(edge, facts=FACTS)
    again = await remember(edge, facts=FACTS)
    assert (again["deduped"], again["operations"]) == (True, stored["operations"])
    listed = (await edge.get("/api/ontology/proposals")).json()["items"]
    assert {each["id"] for each in stored["operations"]} == {each["id"] for each in listed}
    assert {(each["status"], each["sourceId"]) for each in listed} == {("pending", stored["id"])}
    claim = next(each for each in listed if each["operation"] == "add_claim_value")
    await edge.post(f"/api/ontology/proposals/{claim['id']}/apply", {})
    gone = (await edge.post("/api/memory/forget", {"id": stored["id"]})).json()
    assert len(gone["forgotten"]) == 2  # the text and the claim that was made of it
    left = (await edge.get("/api/ontology/proposals")).json()["items"]
    assert [(each["payload"], each["status"]) for each in left] == [
        ({}, "applied" if each["id"] == claim["id"] else "rejected") for each in left
    ]


async def test_applied_facts_are_forgotten_with_their_text(edge: Edge) -> None:
    """With all names of which nothing else is known, and nothing stays in the history of links."""
    stored = await remember(edge, facts=FACTS | {"apply": True})
    assert [each["status"] for each in stored["operations"]] == ["applied"] * 3
    found = (await edge.post("/api/knowledge/expand", {"entity": "Alice"})).json()
    assert [each["content"] for each in found["claims"]] == ["lives in Bergen"]
    assert [each["targetEntityName"] for each in found["dependencies"]] == ["Harbour"]
    await edge.post("/api/memory/forget", {"id": stored["id"]})
    for table in ("entities", "entity_dependency_history", "entity_aspects"):
        assert await edge.world.value(f"SELECT count(*) FROM {table}") == 0, table
    assert await edge.world.value("SELECT count(*) FROM memories WHERE kind = 'cell'") == 0


async def test_claims_of_an_expired_text_are_read_no_more(edge: Edge) -> None:
    """Before the sweep that deletes them."""
    await remember(edge, facts=FACTS | {"apply": True}, ttl_seconds=10**8)
    path = {"entity": "Alice", "aspect": "life", "group": "general", "claim": "home"}
    place = "/api/knowledge/navigation/attributes"
    assert len((await edge.get(place, params=path)).json()["items"]) == 1
    await edge.world.change("UPDATE memories SET expires_at = now() WHERE type = 'semantic'")
    (claim,) = (await edge.get(place, params=path | {"status": "all"})).json()["items"]
    assert (claim["status"], claim["content"]) == ("deleted", None)
    known = (await edge.post("/api/knowledge/expand", {"entity": "Alice"})).json()
    assert known["claims"] == []


async def test_a_refused_fact_names_its_place_and_nothing_is_stored(edge: Edge) -> None:
    bad = {"claims": [HOME, {"entity": "Alice", "aspect": "life", "claim_key": "home"}]}
    for apply in (False, True):
        refused = await remember(edge, facts=bad | {"apply": apply}, status=400)
        assert refused["error"] == "claims[1]: payload.value is required"
    unnamed = {"entities": [{"name": "x" * 257}], "apply": True}
    refused = await remember(edge, facts=unnamed, status=400)
    assert refused["error"] == "entities[0]: payload.name is longer than 256 characters"
    long = {"claims": [HOME | {"value": "x" * (1 << 20) + "y"}]}
    refused = await remember(edge, facts=long, status=413)
    assert refused["error"] == "claims[0]: content exceeds 1048576 bytes"
    many = await remember(edge, facts={"claims": [HOME] * 101}, status=400)
    assert many["error"].startswith("facts.claims")
    chunks = await edge.post("/api/memory/remember", {"chunks": ["a"], "facts": FACTS})
    assert chunks.json()["error"] == "facts and chunks cannot be combined"
    assert await edge.world.value("SELECT count(*) FROM memories WHERE kind = 'cell'") == 0
    assert await edge.world.value("SELECT count(*) FROM ontology_proposals") == 0


async def test_only_who_may_modify_applies_facts(
    edge: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(tokens.ROLES, "agent", frozenset({Permission.REMEMBER}))  # type: ignore[arg-type]
    await edge.world.agent("ann")
    token = edge.token("agent", {"agent": "ann"})
    assert len((await remember(edge, facts=FACTS, token=token))["operations"]) == 3
    refused = await remember(edge, facts=FACTS | {"apply": True}, token=token, status=403)
    assert "needs the permission 'modify'" in refused["error"]


async def test_a_client_of_the_agent_port_remembers_facts(port: Port) -> None:
    async with port.client("default") as client:
        stored = await client.remember(TEXT, facts=FACTS | {"apply": True})
        assert [(each.operation, each.status) for each in stored.operations] == [
            ("create_entity", "applied"),
            ("add_claim_value", "applied"),
            ("create_link", "applied"),
        ]
        assert (await client.remember("nothing else")).operations == ()
        rule = {"entity": "Alice", "aspect": "a", "claim_key": "b", "kind": "constraint"}
        facts = {"claims": [rule | {"value": "eats no fish"}], "apply": True}
        await client.remember("Alice is allergic", facts=facts)
        answer = await client.recall("where is the home of Alice?")
        assert (answer.hits[0].content, answer.claims[0]) == (HOME["value"], "Alice / life / home")
        assert [(each.entity, each.content) for each in answer.constraints] == [
            ("Alice", "eats no fish")
        ]


async def test_texts_are_linked_to_the_entities_that_they_name(world: World) -> None:
    """Older and newer ones, by name and alias, as whole words; a changed text again."""
    ann, bob = await world.agent("ann"), await world.agent("bob")
    old = await world.store(ann, "I love React, and nothing else.")
    await world.store(ann, "Reactive programming is hard")
    await world.store(bob, "React is fine")
    item = {"source_type": ITEM, "source_id": "k", "scope_label": "notes"}
    await world.store(ann, '{"about": "React"}', **item)
    await change(world, ann, "create_entity", name="React")
    assert await mentions(world, ann, "React") == 1
    await change(world, ann, "create_entity_alias", entity="React", alias="the view library")
    await world.store(ann, "We replaced the  View Library's tests")
    assert await mentions(world, ann, "React") == 2
    await modify(world.context, ann, old.id, Changes(content="I love Svelte"))
    assert await mentions(world, ann, "React") == 1
    await change(world, ann, "create_entity", name="Go", entity_type="tool")
    await world.store(ann, "let us go home")
    await world.store(ann, "the server is written in Go")
    assert await mentions(world, ann, "Go") == 1


async def test_a_recall_finds_texts_about_an_entity_under_its_other_name(world: World) -> None:
    ann = await world.agent("ann")
    await change(world, ann, "create_entity", name="Zephyr")
    await change(world, ann, "create_entity_alias", entity="Zephyr", alias="the boat")
    text = await world.store(ann, "Zephyr leaks at the stern", importance=0.9)
    world.configure(graph_weight=0.3, min_score=0.2)
    assert text.id in await world.found(ann, "what about the boat?")
    world.configure(graph_weight=0.0)
    assert text.id not in await world.found(ann, "what about the boat?")


async def test_a_merged_entity_has_the_texts_of_both_until_it_is_undone(world: World) -> None:
    ann = await world.agent("ann")
    for name in ("Harbor", "Harbour"):
        await change(world, ann, "create_entity", name=name)
        await world.store(ann, f"{name} opens at dawn")
    await world.store(ann, "Harbor and Harbour are one place")
    merge = asked("merge_entities", entity="Harbour", sources=["Harbor"])
    (made,) = await apply_all(world.context, ann, [merge])
    assert await mentions(world, ann, "harbor") == 3
    await change(world, ann, "undo_merge", proposal_id=made.id.hex())
    assert (await mentions(world, ann, "Harbor"), await mentions(world, ann, "Harbour")) == (2, 2)


async def test_retention_takes_a_name_of_which_nothing_else_is_known(world: World) -> None:
    """Two deleted texts name Esmeralda, which has others; one names Fjord, which has none."""
    ann = await world.agent("ann")
    for name in ("Esmeralda", "Fjord", "Pinned"):
        await change(world, ann, "create_entity", name=name)
    await change(world, ann, "pin_entity", entity="Pinned")
    texts = ["Esmeralda sails", "Esmeralda is in the Fjord", "Pinned", "Esmeralda is blue"]
    rows = [await world.store(ann, text) for text in texts]
    await soft_delete(world.context, ann, [row.id for row in rows[:3]])
    assert (await world.retention().sweep())["graphLinksPurged"] == 0
    world.pass_time(days=31)
    report = await world.retention().sweep()
    assert (report["graphLinksPurged"], report["entitiesOrphaned"]) == (4, 1)
    assert (await mentions(world, ann, "Esmeralda"), await mentions(world, ann, "Pinned")) == (1, 0)
    with pytest.raises(NotFound):
        await mentions(world, ann, "Fjord")


async def test_a_finished_task_ends_with_its_claims(world: World) -> None:
    ann = await world.agent("ann")
    until = "2026-08-05T00:00:00Z"
    for name, status in (("Paint the hull", "open"), ("Buy some rope", "in_progress")):
        await change(world, ann, "set_task", entity=name, status=status, retention_until=until)
        slot = {"entity": name, "aspect": "notes", "claim_key": "n", "entity_type": "task"}
        await change(world, ann, "set_claim_value", **slot, value=f"{name} before Friday")
    await change(world, ann, "set_task", entity="Mend a sail", expires_at="2026-08-02T00:00:00Z")
    await change(world, ann, "finish_task", entity="paint the hull")
    found = await navigation.read_graph(world.context, ann, navigation.summary, "Paint the hull")
    assert found.task is not None
    assert (found.task.status, found.task.completed_at) == ("done", world.now[0])
    assert (await world.retention().sweep())["tasksPurged"] == 0
    world.pass_time(days=5)
    assert (await world.retention().sweep())["tasksPurged"] == 1
    assert await world.found(ann, "hull rope before Friday") == {
        row["id"] for row in await world.rows("SELECT id FROM entity_attributes")
    }
    names = await world.rows("SELECT name FROM entities ORDER BY name")
    assert [row["name"] for row in names] == ["Buy some rope", "Mend a sail"]


async def test_a_finished_task_stays_while_one_of_its_claims_is_held(world: World) -> None:
    ann = await world.agent("ann")
    until = "2026-08-05T00:00:00Z"
    for name in ("Paint the hull", "Buy some rope"):
        await change(world, ann, "set_task", entity=name, status="done", retention_until=until)
        slot = {"entity": name, "aspect": "notes", "claim_key": "n", "entity_type": "task"}
        await change(world, ann, "set_claim_value", **slot, value=f"{name} before Friday")
    await world.change(
        "INSERT INTO erasure_holds (memory_id, ground, placed_by) "
        "SELECT id, 'legal', 'officer' FROM memories WHERE content LIKE '%hull before Friday%'"
    )
    world.pass_time(days=5)
    await world.retention().sweep()
    assert [row["name"] for row in await world.rows("SELECT name FROM entities")] == [
        "Paint the hull"
    ]


async def test_texts_are_forgotten_while_their_entity_is_written(world: World) -> None:
    ann = await world.agent("ann")
    await change(world, ann, "create_entity", name="Zephyr")
    rows = [await world.store(ann, f"Zephyr sails {number}") for number in range(8)]

    async def write(number: int) -> None:
        slot = {"entity": "Zephyr", "aspect": f"a{number}", "claim_key": "k"}
        await change(world, ann, "set_claim_value", **slot, value=f"value {number}")

    with trio.fail_after(60):
        async with trio.open_nursery() as nursery:
            for number, row in enumerate(rows):
                nursery.start_soon(write, number)
                nursery.start_soon(forget, world.context, ann, [row.id])
    found = await navigation.read_graph(world.context, ann, navigation.summary, "Zephyr")
    assert (found.aspects, found.attributes, found.mentions) == (8, 8, 0)


async def test_a_claim_of_a_private_text_is_private(edge: Edge) -> None:
    project = await edge.world.project("red")
    for name in ("ann", "bob"):
        await edge.world.agent(name, ReadPolicy.SHARED, project_id=project)
    await remember(edge, agent_id="ann", visibility="private", facts=FACTS | {"apply": True})
    for path in ("/api/memories", "/api/knowledge/constellation"):
        seen = [(await edge.get(f"{path}?agent_id={name}")).text for name in ("ann", "bob")]
        assert [HOME["value"] in text for text in seen] == [True, False], path


async def claim_readers(edge: Edge) -> list[str]:
    """Those of ann and bob who get the claim `HOME` in a list, a drawing or a recall."""
    readers = []
    for name in ("ann", "bob"):
        answers = [
            await edge.get(f"/api/memories?agent_id={name}"),
            await edge.get(f"/api/knowledge/constellation?agent_id={name}"),
            await edge.post("/api/memory/recall", {"query": "lives Bergen", "agent_id": name}),
        ]
        assert [each.status_code for each in answers] == [200] * 3
        if any(HOME["value"] in each.text for each in answers):
            readers.append(name)
    return readers


async def shared_claim(edge: Edge) -> AgentProfile:
    """The agent ann, with a text of the type `event` and its claim, which bob reads."""
    project = await edge.world.project("red")
    ann = await edge.world.agent("ann", ReadPolicy.SHARED, project_id=project)
    await edge.world.agent("bob", ReadPolicy.SHARED, project_id=project)
    await remember(edge, agent_id="ann", type="event", facts=FACTS | {"apply": True})
    assert await claim_readers(edge) == ["ann", "bob"]
    return ann


async def test_a_claim_becomes_private_with_its_text(edge: Edge) -> None:
    ann = await shared_claim(edge)
    text = await edge.world.value("SELECT source_id FROM derived_memories")
    await modify(edge.world.context, ann, text, Changes(visibility=Visibility.PRIVATE))
    assert await claim_readers(edge) == ["ann"]


@pytest.mark.parametrize("how", ["put", "remember"])
async def test_a_claim_becomes_private_with_its_item(edge: Edge, how: str) -> None:
    world, project = edge.world, await edge.world.project("red")
    ann = await world.agent("ann", ReadPolicy.SHARED, project_id=project)
    await world.agent("bob", ReadPolicy.SHARED, project_id=project)
    item = NewItem((("notes",), "k"), '{"about": "Alice"}')
    await put(world.context, ann, [item], visibility=Visibility.GLOBAL)
    ((item_id, scope),) = await world.rows(
        "SELECT id, scope_label FROM memories WHERE type = 'item'"
    )
    claim = replace(
        asked("add_claim_value", **HOME), source_kind="memory", source_id=id_text(item_id)
    )
    await apply_all(world.context, ann, [claim])
    assert await claim_readers(edge) == ["ann", "bob"]
    if how == "put":
        await put(world.context, ann, [item])
    else:
        key = {"source_type": ITEM, "source_id": "k", "scope_label": scope, "project_id": project}
        await world.remember(ann, item.value, visibility=Visibility.PRIVATE, **key)
    assert await claim_readers(edge) == ["ann"]


async def test_a_claim_that_was_deleted_when_its_text_became_private_is_recovered_as_private(
    edge: Edge,
) -> None:
    ann, context = await shared_claim(edge), edge.world.context
    claim = await edge.world.value("SELECT memory_id FROM derived_memories")
    await soft_delete(context, ann, [claim])
    events, private = Filters(types=frozenset(["event"])), Changes(visibility=Visibility.PRIVATE)
    assert await modify_matching(context, ann, events, private) == 1
    assert await claim_readers(edge) == []
    await recover(context, ann, claim)
    assert await claim_readers(edge) == ["ann"]


async def test_names_with_marks_dots_and_possessives_are_linked_to_old_and_new_texts(
    world: World,
) -> None:
    ann = await world.agent("ann")
    names = ["दिल्ली", "தமிழ்", ".NET", "Alice"]
    text = "Alice\u2019s course (.NET) in दिल्ली, in தமிழ்"
    await world.store(ann, f"{text} began")
    await apply_all(world.context, ann, [asked("create_entity", name=name) for name in names])
    await world.store(ann, f"{text} ended")
    assert [await mentions(world, ann, name) for name in names] == [2, 2, 2, 2]
