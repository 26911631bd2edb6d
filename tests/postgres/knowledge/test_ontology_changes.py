"""Ontology operations on a node's rows: what they store, refuse, replace and bring back."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
import trio

from node.knowledge import navigation
from node.knowledge.claim_changes import AddClaimValue
from node.knowledge.make_changes import ChangeRequest, apply_all, try_all
from node.knowledge.payload import parse_payload
from node.memory.forget import forget, soft_delete
from storage.errors import Conflict, InvalidInput, MnemeshError, NotFound
from storage.model import parse_id
from storage.rows.knowledge import assertions, claims
from storage.rows.knowledge.proposals import Proposal
from tests.support.memory import World
from tests.support.ontology import asked, change, values, versions

pytestmark = pytest.mark.slow

DATABASE = {"entity": "Mnemesh", "aspect": "runtime", "claim_key": "db"}


async def test_a_claim_has_versions_and_each_can_be_restored(world: World) -> None:
    ann = await world.agent("ann")
    first = await change(world, ann, "set_claim_value", **DATABASE, value="Postgres")
    assert (first["version"], first["versionRootId"]) == (1, first["attributeId"])
    same = await change(world, ann, "set_claim_value", **DATABASE, value="postgres ")
    assert (same["deduped"], same["attributeId"]) == (True, first["attributeId"])
    second = await change(world, ann, "set_claim_value", **DATABASE, value="SQLite")
    assert second["version"] == 2
    assert second["previousAttributeId"] == first["attributeId"]
    assert second["supersededAttributeIds"] == [first["attributeId"]]
    await change(world, ann, "restore_claim_version", attribute=first["attributeId"])
    assert await values(world, ann, DATABASE) == ["Postgres"]
    third = await change(world, ann, "set_claim_value", **DATABASE, value="MySQL")
    assert third["version"] == 3
    found = await versions(world, ann, DATABASE)
    assert [(each.version, each.status) for each in found] == [
        (1, "superseded"),
        (2, "superseded"),
        (3, "active"),
    ]
    assert {each.version_root_id for each in found} == {found[0].id}


async def test_recall_returns_the_current_value_alone(world: World) -> None:
    ann = await world.agent("ann")
    home = {"entity": "Alice", "aspect": "life", "claim_key": "home"}
    old = await change(world, ann, "set_claim_value", **home, value="lives in Oslo")
    new = await change(world, ann, "set_claim_value", **home, value="lives in Bergen")
    oslo, bergen = (parse_id(each["memoryId"], "id") for each in (old, new))
    assert await world.found(ann, "lives in Bergen or Oslo") == {bergen}
    assert await world.found(ann, "lives in Bergen or Oslo", superseded=True) == {oslo, bergen}
    await change(world, ann, "restore_claim_version", attribute=old["attributeId"])
    assert await world.found(ann, "lives in Bergen or Oslo") == {oslo}
    assert await world.found(ann, "lives in Bergen or Oslo", fast=True) == {oslo}


async def test_sixteen_writers_leave_one_current_value_and_the_whole_lineage(world: World) -> None:
    ann = await world.agent("ann")
    await change(world, ann, "create_entity", name="Mnemesh")

    async def write(number: int) -> None:
        await change(world, ann, "set_claim_value", **DATABASE, value=f"engine {number}")

    async with trio.open_nursery() as nursery:
        for number in range(16):
            nursery.start_soon(write, number)
    found = await versions(world, ann, DATABASE)
    assert [each.version for each in found] == [*range(1, 17)]
    assert [each.status for each in found] == ["superseded"] * 15 + ["active"]
    assert [each.previous_attribute_id for each in found] == [None, *(one.id for one in found[:-1])]
    assert [each.superseded_by for each in found] == [*(one.id for one in found[1:]), None]


@pytest.mark.parametrize(
    "old, new, left, reason",
    [
        ("rent is 900", "rent is 950", ["rent is 950"], None),
        ("The gate is open", "The gate is not open", ["The gate is not open"], "negation_mismatch"),
        (
            "version 3 is live",
            "version 5 is live",
            ["version 3 is live", "version 5 is live"],
            None,
        ),
        ("Mode is enabled", "Mode is disabled", ["Mode is enabled", "Mode is disabled"], "antonym"),
    ],
)
async def test_an_added_value_replaces_what_it_corrects(
    world: World, old: str, new: str, left: list[str], reason: str | None
) -> None:
    ann = await world.agent("ann")
    await change(world, ann, "add_claim_value", **DATABASE, value=old)
    added = await change(world, ann, "add_claim_value", **DATABASE, value=new)
    assert await values(world, ann, DATABASE) == left
    assert len(added["contradictionIds"]) == (reason is not None)
    resolution = await world.rows("SELECT left_id FROM ontology_contradictions")
    assert len(resolution) == (reason is not None)


async def test_values_that_exclude_each_other_stay_if_none_may_be_replaced(world: World) -> None:
    """Both are found, and listed as a contradiction."""
    ann = await world.agent("ann")
    world.configure(supersede=False)
    gate = ["The gate is open", "The gate is not open"]
    for value in gate:
        await change(world, ann, "add_claim_value", **DATABASE, value=value)
    assert {*await values(world, ann, DATABASE)} == {*gate}
    hits = (await world.recall(ann, "is the gate open?")).hits
    assert [hit.memory.content for hit in hits] == gate
    (found,) = await navigation.read_graph(world.context, ann, claims.contradictions)
    assert (found.reason, found.resolution) == ("negation_mismatch", None)


async def test_fifty_claims_of_a_person_stay_apart_and_no_more_fit(world: World) -> None:
    ann = await world.agent("ann")
    claims = [
        asked("add_claim_value", entity="Bob", entity_type="person", aspect="a", claim_key=f"k{n}",
              value=f"likes thing {n}")
        for n in range(50)
    ]  # fmt: skip
    made = await apply_all(world.context, ann, claims)
    assert all(each.result and not each.result["supersededAttributeIds"] for each in made)
    with pytest.raises(Conflict, match=r"\(50/50\)"):
        await change(
            world, ann, "set_claim_value", entity="Bob", aspect="a", claim_key="x", value="y"
        )
    again = await change(
        world,
        ann,
        "add_claim_value",
        entity="Bob",
        aspect="a",
        claim_key="k7",
        value="likes thing 7",
    )
    assert again["deduped"] is True
    for number in range(19):
        await change(world, ann, "create_aspect", entity="Bob", aspect=f"side {number}")
    with pytest.raises(Conflict, match=r"\(20/20\)"):
        await change(world, ann, "create_aspect", entity="Bob", aspect="one more")


async def test_a_deleted_claim_has_no_current_value_until_it_is_restored(world: World) -> None:
    """By the graph, and by a delete of the memory."""
    ann = await world.agent("ann")
    chat = {"entity": "Team", "aspect": "tools", "claim_key": "chat"}
    made = await change(world, ann, "set_claim_value", **chat, value="team uses Slack")
    memory_id = parse_id(made["memoryId"], "id")
    await change(world, ann, "archive_claim_value", attribute=made["attributeId"])
    assert await values(world, ann, chat) == []
    assert await world.found(ann, "team uses Slack") == set()
    await change(world, ann, "restore_claim_version", attribute=made["attributeId"])
    assert await world.found(ann, "team uses Slack") == {memory_id}
    await soft_delete(world.context, ann, [memory_id])
    (claim,) = await versions(world, ann, chat)
    assert (claim.status, claim.content) == ("deleted", None)


async def test_forget_takes_the_text_of_a_claim_out_of_the_log(world: World) -> None:
    ann = await world.agent("ann")
    secret = "the safe opens with 4711"
    first = await change(world, ann, "set_claim_value", **DATABASE, value=secret)
    await change(
        world, ann, "supersede_claim_value", **DATABASE, old_value=secret, new_value="another"
    )
    await forget(world.context, ann, [parse_id(first["memoryId"], "id")])
    assert [each.version for each in await versions(world, ann, DATABASE)] == [2]
    rows = await world.rows("SELECT p::text AS text FROM ontology_proposals p")
    assert len(rows) == 2
    assert not any("with 4711" in row["text"] for row in rows)


@pytest.mark.parametrize(
    "operation, payload, error, complaint",
    [
        ("create_entity", {"entity_type": "tool"}, InvalidInput, "payload.name is required"),
        ("create_entity", {"name": " ", "x": 1}, InvalidInput, "payload"),
        (
            "create_entity",
            {"name": "Good", "colour": "red"},
            InvalidInput,
            "unknown field: payload.colour",
        ),
        (
            "create_entity",
            {"name": "Good", "entity_type": "car"},
            InvalidInput,
            "payload.entity_type must be person, organization, place",
        ),
        ("create_entity", {"name": "a\x00b"}, InvalidInput, "cannot be stored"),
        (
            "set_claim_value",
            DATABASE | {"entity": "x" * 10_000, "value": "x"},
            InvalidInput,
            "payload.entity is longer than 256 characters",
        ),
        (
            "create_entity",
            {"name": "Good", "description": "x" * 2_001},
            InvalidInput,
            "payload.description is longer than 2000 characters",
        ),
        ("fly", {"a": 1}, InvalidInput, "Unsupported ontology proposal operation: fly"),
        (
            "rename_entity",
            {"entity": "Nobody", "new_name": "x"},
            NotFound,
            "Entity not found: Nobody",
        ),
        ("create_aspect", {"entity": "Mnemesh"}, InvalidInput, "payload.aspect is required"),
        (
            "create_link",
            {"source_entity": "Mnemesh", "link_type": "uses", "target_entity": "mnemesh"},
            InvalidInput,
            "a link needs two different entities",
        ),
        (
            "create_link",
            {"source_entity": "Mnemesh", "link_type": "likes", "target_entity": "Other"},
            InvalidInput,
            "payload.link_type must be uses",
        ),
        (
            "set_task",
            {"entity": "Mnemesh", "expires_at": "0001-01-01T00:00:00+14:00"},
            InvalidInput,
            "payload.expires_at is not between 1970 and 9000",
        ),
        ("archive_entity", {"entity": "Mnemesh"}, Conflict, "Refusing to archive pinned entity"),
        ("archive_claim_value", {"attribute": "0" * 32}, NotFound, "Claim not found"),
        (
            "set_claim_value",
            {**DATABASE, "value": "x", "confidence": 2},
            InvalidInput,
            "payload.confidence must be a number from 0 to 1, not 2",
        ),
    ],
)
async def test_a_refused_operation_names_its_field_and_stores_nothing(
    world: World, operation: str, payload: dict[str, Any], error: type[Exception], complaint: str
) -> None:
    ann = await world.agent("ann")
    await change(world, ann, "create_entity", name="Mnemesh", entity_type="project")
    await change(world, ann, "pin_entity", entity="Mnemesh")
    with pytest.raises(error, match=complaint):
        await apply_all(world.context, ann, [ChangeRequest(operation=operation, payload=payload)])
    assert await world.value("SELECT count(*) FROM ontology_proposals") == 2
    assert await world.value("SELECT count(*) FROM entities") == 1


@pytest.mark.parametrize("value", ["`$.x`", "field `x`", "of length <= 5"])
def test_a_value_is_not_read_as_a_part_of_its_error(value: str) -> None:
    with pytest.raises(InvalidInput) as refused:
        parse_payload(AddClaimValue, DATABASE | {"value": "Postgres", "kind": value})
    assert str(refused.value).startswith("payload.kind must be attribute or constraint, not ")


async def test_a_batch_is_applied_whole_or_not_at_all(world: World) -> None:
    ann = await world.agent("ann")
    good = asked("create_entity", name="Good thing")
    last = asked("rename_entity", entity="Good thing", new_name="Better thing")
    bad = [good, asked("nope", a=1), last]
    with pytest.raises(InvalidInput, match="operation 2: Unsupported"):
        await apply_all(world.context, ann, bad)
    tried = await try_all(world.context, ann, bad)
    assert [type(each) for each in tried] == [Proposal, InvalidInput, Proposal]
    assert await world.value("SELECT count(*) FROM entities") == 0
    assert await world.value("SELECT count(*) FROM ontology_proposals") == 0
    with pytest.raises(InvalidInput, match="more than 500"):
        await apply_all(world.context, ann, [good] * 501)


async def test_a_dry_run_goes_on_after_a_refused_operation(world: World) -> None:
    ann = await world.agent("ann")
    first = asked("set_claim_value", **DATABASE, value="Postgres", kind="constraint")
    other = asked("set_claim_value", **DATABASE, value="SQLite", kind="constraint")
    tried = await try_all(world.context, ann, [first, other, first])
    assert isinstance(tried[1], Conflict)
    assert "constraint" in str(tried[1])
    assert isinstance(tried[2], Proposal)
    assert tried[2].result is not None
    assert tried[2].result["deduped"] is True
    assert await world.found(ann, "Postgres") == set()


async def test_a_constraint_is_replaced_by_force_alone(world: World) -> None:
    ann = await world.agent("ann")
    rule = {**DATABASE, "kind": "constraint"}
    await change(world, ann, "set_claim_value", **rule, value="never delete")
    with pytest.raises(Conflict, match="without force"):
        await change(world, ann, "set_claim_value", **rule, value="delete at will")
    with pytest.raises(Conflict, match="without force"):
        await change(
            world, ann, "supersede_claim_value", **rule, old_value="never delete", new_value="x y"
        )
    await change(world, ann, "set_claim_value", **rule, value="delete at will", force="true")
    assert await values(world, ann, DATABASE) == ["delete at will"]


async def test_a_constraint_is_not_ended_by_superseding_it(world: World) -> None:
    ann = await world.agent("ann")
    rule = {**DATABASE, "kind": "constraint"}
    await change(world, ann, "set_claim_value", **rule, value="never delete")
    other = await change(world, ann, "set_claim_value", **DATABASE, value="Postgres")
    for successor in ({}, {"superseded_by": other["attributeId"]}):
        with pytest.raises(Conflict, match="without force"):
            await change(
                world, ann, "supersede_claim_value", **rule, old_value="never delete", **successor
            )


async def test_names_find_entities_by_type_alias_and_id(world: World) -> None:
    ann, bob = await world.agent("ann"), await world.agent("bob")
    project = await change(world, ann, "create_entity", name="Mercury", entity_type="project")
    tool = await change(world, ann, "create_entity", name="mercury", entity_type="tool")
    other = await change(world, bob, "create_entity", name="Mercury")
    assert len({project["entityId"], tool["entityId"], other["entityId"]}) == 3
    with pytest.raises(Conflict, match=r"ambiguous: Mercury\. Use an id"):
        await change(world, ann, "rename_entity", entity="Mercury", new_name="Venus")
    await change(world, ann, "rename_entity", entity=tool["entityId"], new_name="Venus")
    await change(world, ann, "create_entity_alias", entity="Venus", alias="Morning Star")
    pinned = await change(world, ann, "pin_entity", entity="morning  star")
    assert pinned["entityId"] == tool["entityId"]
    with pytest.raises(NotFound):
        await change(world, ann, "pin_entity", entity=other["entityId"])
    strange = "Orbit'); DROP TABLE entities;-- %_\"{}\u202e🎉"
    made = await change(world, ann, "create_entity", name=strange)
    again = await change(world, ann, "create_entity", name=strange)
    assert made == again == {"entityId": made["entityId"], "entity": strange}


async def test_an_archived_name_can_be_used_again(world: World) -> None:
    ann = await world.agent("ann")
    await change(world, ann, "set_claim_value", **DATABASE, value="Postgres")
    old = await change(world, ann, "create_entity", name="Mnemesh")
    await change(world, ann, "pin_entity", entity="Mnemesh")
    await change(world, ann, "archive_entity", entity="Mnemesh", reason="renamed", force="true")
    new = await change(world, ann, "create_entity", name="Mnemesh")
    assert old["entityId"] != new["entityId"]
    assert await world.found(ann, "Postgres") == set()


async def test_links_need_a_reason_where_their_type_has_none(world: World) -> None:
    """The history is append-only."""
    ann = await world.agent("ann")
    pair = {"source_entity": "Mnemesh", "target_entity": "Postgres"}
    linked = await change(world, ann, "create_link", **pair, link_type="related_to")
    await change(world, ann, "update_link", link=linked["dependencyId"], reason="seen together")
    await change(world, ann, "archive_link", link=linked["dependencyId"])
    again = await change(world, ann, "create_link", **pair, link_type="related_to")
    assert (again["updated"], again["reactivated"]) == (True, True)
    for reason in ({}, {"reason": "  "}):
        payload = {**pair, "link_type": "related_to"} | reason
        with pytest.raises(InvalidInput, match=r"payload\.reason is required"):
            await apply_all(
                world.context, ann, [ChangeRequest(operation="create_link", payload=payload)]
            )
    used = await change(world, ann, "create_link", **pair, link_type="uses")
    with pytest.raises(Conflict, match="have a link of type related_to"):
        await change(world, ann, "update_link", link=used["dependencyId"], link_type="related_to")
    record = await navigation.read_graph(
        world.context, ann, navigation.link_record, parse_id(linked["dependencyId"], "id")
    )
    assert [(each.event, each.previous_reason, each.reason) for each in record.events] == [
        ("created", None, "as was said"),
        ("updated", "as was said", "seen together"),
        ("updated", "seen together", "seen together"),
        ("updated", "seen together", "as was said"),
    ]
    for statement in (
        "DELETE FROM entity_dependency_history",
        "UPDATE entity_dependency_history SET reason = ''",
    ):
        with pytest.raises(MnemeshError):
            await world.change(statement)


async def test_merged_aspects_keep_all_their_claims(world: World) -> None:
    ann = await world.agent("ann")
    await change(world, ann, "set_claim_value", **DATABASE, value="Postgres")
    await change(world, ann, "set_claim_value", **DATABASE | {"aspect": "stack"}, value="SQLite")
    merged = await change(
        world,
        ann,
        "merge_aspects",
        entity="Mnemesh",
        aspect="runtime",
        sources=["stack", "Runtime"],
    )
    assert merged["mergedAspects"] == [{"aspect": "stack", "attributes": 1}]
    assert {*await values(world, ann, DATABASE)} == {"Postgres", "SQLite"}
    with pytest.raises(NotFound, match="Aspect not found"):
        await values(world, ann, DATABASE | {"aspect": "stack"})


async def test_a_merged_aspect_cannot_take_the_name_of_a_source(world: World) -> None:
    ann = await world.agent("ann")
    for name in ("runtime", "stack"):
        await change(world, ann, "set_claim_value", **DATABASE | {"aspect": name}, value=name)
    merge = {"entity": "Mnemesh", "aspect": "runtime", "sources": ["stack"]}
    with pytest.raises(Conflict, match='Aspect collides with "Stack"'):
        await change(world, ann, "merge_aspects", **merge, new_name="Stack")


async def test_an_aspect_is_renamed_and_archived_with_its_claims(world: World) -> None:
    ann = await world.agent("ann")
    rule = DATABASE | {"kind": "constraint", "value": "stays in the EU"}
    await change(world, ann, "set_claim_value", **rule)
    await change(world, ann, "create_aspect", entity="Mnemesh", aspect="People")
    taken = {"entity": "Mnemesh", "aspect": "runtime", "new_name": "people "}
    with pytest.raises(Conflict, match='Aspect collides with "people"'):
        await change(world, ann, "rename_aspect", **taken)
    await change(world, ann, "rename_aspect", **taken | {"new_name": "Platform"})
    with pytest.raises(Conflict, match="without force"):
        await change(world, ann, "archive_aspect", entity="Mnemesh", aspect="platform")
    gone = {"entity": "Mnemesh", "aspect": "platform", "force": "true"}
    await change(world, ann, "archive_aspect", **gone)
    assert await world.found(ann, "stays in the EU") == set()
    await change(world, ann, "create_aspect", entity="Mnemesh", aspect="platform")
    assert await values(world, ann, DATABASE | {"aspect": "platform"}) == []


async def test_policies_types_and_interfaces_are_entities_claims_and_links(world: World) -> None:
    ann = await world.agent("ann")
    rule = await change(
        world, ann, "create_policy", entity="Mnemesh", kind="Data use", content="EU only"
    )
    assert rule["policyKind"] == "data_use"
    await change(world, ann, "create_action_type", name="deploy")
    await change(world, ann, "create_interface", name="API")
    attached = await change(world, ann, "attach_interface", entity="Mnemesh", interface="API")
    assert attached["updated"] is False
    found = await navigation.read_graph(world.context, ann, navigation.summary, "Mnemesh")
    assert (found.constraints, found.outgoing) == (1, 1)


async def test_a_merge_can_be_repeated_and_undone(world: World) -> None:
    ann = await world.agent("ann")
    project = await change(world, ann, "create_entity", name="Harbour", entity_type="project")
    tool = await change(world, ann, "create_entity", name="Pilot", entity_type="tool")
    for name, value in (("Harbour", "Postgres"), ("Pilot", "SQLite")):
        slot = {"entity": name, "aspect": "runtime", "claim_key": name}
        await change(world, ann, "set_claim_value", **slot, value=value)
        for target in ("Storage", "Harbour" if name == "Pilot" else "Pilot"):
            link = {"source_entity": name, "link_type": "uses", "target_entity": target}
            await change(world, ann, "create_link", **link)
    await change(world, ann, "create_aspect", entity="Pilot", aspect="people")
    merge = {"entity": "Harbour", "sources": ["Pilot"]}
    with pytest.raises(Conflict, match="Merge blocked: Pilot is a tool, Harbour a project"):
        await change(world, ann, "merge_entities", **merge)
    (made,) = await apply_all(world.context, ann, [asked("merge_entities", **merge, force=True)])
    assert made.result is not None
    assert [each["entityId"] for each in made.result["mergedEntities"]] == [tool["entityId"]]
    after = await navigation.read_graph(world.context, ann, navigation.summary, "pilot")
    assert after.entity.name == "Harbour"
    assert (after.aspects, after.attributes, after.incoming, after.outgoing) == (2, 2, 0, 1)
    again = await change(world, ann, "merge_entities", **merge)
    assert (again["mergedEntities"], again["alreadyMergedEntities"]) == ([], ["Pilot"])
    by_id = {"entity": "Harbour", "sources": [tool["entityId"]]}
    assert (await change(world, ann, "merge_entities", **by_id))["mergedEntities"] == []

    undone = await change(world, ann, "undo_merge", proposal_id=made.id.hex())
    assert undone["restoredEntityIds"] == [tool["entityId"]]
    for name, entity_id in (("Harbour", project["entityId"]), ("Pilot", tool["entityId"])):
        found = await navigation.read_graph(world.context, ann, navigation.summary, name)
        assert found.entity.id == parse_id(entity_id, "id")
        assert (found.attributes, found.incoming, found.outgoing) == (1, 1, 2)
    with pytest.raises(Conflict, match="already undone"):
        await change(world, ann, "undo_merge", proposal_id=made.id.hex())


async def test_an_undone_merge_parts_the_claims_of_sources_with_one_aspect(world: World) -> None:
    ann = await world.agent("ann")
    await change(world, ann, "create_entity", name="Harbour")
    names = ["Pilot", "Tide"]
    for name in names:
        await change(world, ann, "set_claim_value", **DATABASE | {"entity": name}, value=name)
    merge = asked("merge_entities", entity="Harbour", sources=names)
    (done,) = await apply_all(world.context, ann, [merge])
    await change(world, ann, "undo_merge", proposal_id=done.id.hex())
    found = [await values(world, ann, DATABASE | {"entity": name}) for name in names]
    assert found == [["Pilot"], ["Tide"]]


async def test_assertions_keep_who_said_what_and_change_no_claim(world: World) -> None:
    ann = await world.agent("ann")
    claim = await change(world, ann, "set_claim_value", **DATABASE, value="Postgres")
    said = {"entity": "Mnemesh", "predicate": "denies", "content": "we do not use Postgres"}
    with pytest.raises(InvalidInput, match="evidence or source provenance is required"):
        await change(world, ann, "create_assertion", **said)

    async def say(operation: str, **payload: Any) -> Any:
        request = ChangeRequest(operation=operation, payload=payload, evidence=[{"quote": "so"}])
        (made,) = await apply_all(world.context, ann, [request])
        return made.result

    first = await say("create_assertion", **said, speaker="Bob", attribute=claim["attributeId"])
    second = await say(
        "supersede_assertion", assertion=first["assertionId"], content="we will leave Postgres"
    )
    assert await values(world, ann, DATABASE) == ["Postgres"]
    known = await navigation.read_graph(world.context, ann, assertions.page, limit=9)
    assert {(each.content, each.speaker, each.predicate, each.status) for each in known} == {
        ("we do not use Postgres", "Bob", "denies", "superseded"),
        ("we will leave Postgres", "Bob", "denies", "active"),
    }
    assert {each.claim_id for each in known} == {parse_id(claim["attributeId"], "id")}
    await change(world, ann, "archive_assertion", assertion=second["assertionId"])
    await forget(world.context, ann, [parse_id(first["assertionId"], "id")])
    (left,) = await navigation.read_graph(world.context, ann, assertions.page, limit=9)
    assert (left.status, left.content) == ("archived", None)


async def test_a_graph_of_a_project_that_the_node_left_is_not_read(world: World) -> None:
    red = await world.project("red")
    ann = await world.agent("ann", project_id=red)
    await change(world, ann, "set_claim_value", **DATABASE, value="Postgres")
    world.access.current = replace(world.access.current, projects={})
    with pytest.raises(NotFound, match="Entity not found"):
        await values(world, ann, DATABASE)


async def test_names_that_refer_to_each_other_are_merged_and_undone(world: World) -> None:
    ann = await world.agent("ann")
    names = ("Harbour", "Pilot")
    made = {
        name: (await change(world, ann, "create_entity", name=name))["entityId"] for name in names
    }
    for name, other in (names, names[::-1]):
        await change(world, ann, "create_entity_alias", entity=name, alias=other)
    ring = {"source_entity": "Harbour", "link_type": "uses", "target_entity": "Pilot"}
    linked = await change(world, ann, "create_link", **ring)
    assert (linked["sourceId"], linked["targetId"]) == (made["Harbour"], made["Pilot"])
    merge = asked("merge_entities", entity="Harbour", sources=["Pilot"])
    (done,) = await apply_all(world.context, ann, [merge])
    for name in made:
        found = await change(world, ann, "pin_entity", entity=name)
        assert found["entityId"] == made["Harbour"]
    with pytest.raises(InvalidInput, match="needs two different entities"):
        await change(world, ann, "create_link", **ring)
    await change(world, ann, "undo_merge", proposal_id=done.id.hex())
    for name, entity_id in made.items():
        assert (await change(world, ann, "pin_entity", entity=name))["entityId"] == entity_id
    again = await change(world, ann, "create_link", **ring)
    assert (again["updated"], again["dependencyId"]) == (True, linked["dependencyId"])


async def test_sixteen_writers_of_batches_make_each_name_once(world: World) -> None:
    ann = await world.agent("ann")
    names = ["\u202eHarbour", "Cafe\u0301 Tide", "Café Tide", "東京", "🎉 Pier"]

    async def write(number: int) -> None:
        slot = {"aspect": "facts", "claim_key": f"k{number % 4}", "value": f"value {number}"}
        ordered = names if number % 2 else names[::-1]
        await apply_all(
            world.context, ann, [asked("set_claim_value", entity=name, **slot) for name in ordered]
        )

    async with trio.open_nursery() as nursery:
        for number in range(16):
            nursery.start_soon(write, number)
    assert await world.value("SELECT count(*) FROM entities") == 4
    assert await world.value("SELECT count(*) FROM claims WHERE status = 'active'") == 16
