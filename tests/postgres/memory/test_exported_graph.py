"""An export has history and the knowledge graph, and an import brings back nothing that is gone."""

from __future__ import annotations

import json
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
import trio
from click.testing import CliRunner

from erasure import legal_holds
from node.access.authority import Credential
from node.access.tokens import Permission
from node.cli.main import cli
from node.knowledge import exporting
from node.memory import reads
from node.memory.agent_removal import remove_agent
from node.memory.operations import exports
from node.memory.superseding import corrections
from node.privacy import asks
from storage.errors import Conflict
from storage.rows.knowledge import related_rows
from storage.table_registry import GRAPH_TABLES
from tests.support.agent_calls import Caller, Json
from tests.support.services import Edge, edge, served

__all__ = ["edge", "served"]

pytestmark = pytest.mark.postgres

NOTE = "I take lithium from Drugco"
MEDICATION = {"entity": "The user", "aspect": "health", "claim": "medication"}
LINK = {"source_entity": "The user", "link_type": "uses", "target_entity": "Drugco"}


async def agents(edge: Edge, user: str | None = "ann") -> tuple[Caller, Caller]:
    for name in ("giver", "taker"):
        await edge.world.agent(name)
    return Caller(edge.services, "giver", user), Caller(edge.services, "taker", user)


async def tell(agent: Caller, **fields: Any) -> str:
    return await agent.note(NOTE, MEDICATION | {"value": "takes lithium"}, links=[LINK], **fields)


def errors(report: Json) -> list[str]:
    return [each["error"] for each in report["results"] if "error" in each]


def test_every_table_of_the_graph_is_exported() -> None:
    read = " ".join(getattr(related_rows.SQL, f"read_{x}").text for x in related_rows._ROWS)
    assert {table for table in GRAPH_TABLES if f"FROM {table} " not in read.replace("\n", " ")} <= {
        "entity_communities"  # detected again
    }


@pytest.mark.parametrize("user", [None, "ann"])
async def test_forgetting_an_imported_text_takes_its_facts(edge: Edge, user: str | None) -> None:
    giver, taker = await agents(edge, user)
    await tell(giver)
    assert not errors(await taker.take(await giver.export()))
    assert await taker.answers() == await giver.answers()
    await taker("forget", id=await taker.id_of(NOTE))
    assert (await taker.texts(), await taker.names()) == (set(), [])
    assert await giver.texts() == {NOTE, "takes lithium"}


@pytest.mark.parametrize("removal", ["forget", "delete"])
async def test_the_facts_of_a_removed_text_stay_out(edge: Edge, removal: str) -> None:
    giver, taker = await agents(edge)
    await tell(giver)
    lines = await giver.export()
    await taker.take(lines[:1])
    await taker(removal, id=await taker.id_of(NOTE))
    assert (await taker.take(lines))["refused"] == 2
    assert (await taker.texts(), await taker.names()) == (set(), [])
    assert (await taker("list_proposals"))["items"] == []


async def test_an_agent_does_not_get_back_what_it_forgot_since_its_export(edge: Edge) -> None:
    giver, _ = await agents(edge)
    note = await tell(giver)
    await giver.change("create_entity", name="Harbour")
    await giver.change("create_entity_alias", entity="Harbour", alias="Port")
    lines = await giver.export()
    assert (await giver.take(lines))["stored"] == 0
    await giver("forget", id=note)
    (alias,) = (await giver("list_aliases", entity="Harbour"))["items"]
    await giver.change("archive_entity_alias", entity="Harbour", alias_id=alias["id"])
    before = await giver.answers()
    assert (await giver.take(lines))["stored"] == 0
    assert await giver.answers() == before


async def add_again(edge: Edge, name: str, *, purge: bool) -> None:
    context = edge.services.writing
    await remove_agent(context, await edge.world.agent(name), purge=purge)
    await edge.world.agent(name)


@pytest.mark.parametrize("user", [None, "ann"])
@pytest.mark.parametrize(
    ("purged", "importer"), [("giver", "giver"), ("taker", "taker"), ("giver", "third")]
)
async def test_the_graph_of_a_purged_agent_stays_out(
    edge: Edge, purged: str, importer: str, user: str | None
) -> None:
    giver, taker = await agents(edge, user)
    await edge.world.agent("third")
    await giver.change("create_link", **LINK)
    lines = await giver.export()
    await taker.take(lines)
    await add_again(edge, purged, purge=True)
    caller = Caller(edge.services, importer, user)
    assert (await caller.take(lines))["refused"] == 1
    assert await caller.names() == []
    await caller.take(lines, restore=True)
    assert await caller.names() == (["Drugco", "The user"] if purged == "taker" else [])


@pytest.mark.parametrize("name", ["giver", "taker"])
async def test_removed_rows_stay_out_of_an_agent_that_is_added_again(edge: Edge, name: str) -> None:
    giver, taker = await agents(edge)
    await giver.change("create_link", **LINK)
    await giver.change("create_entity", name="Harbour")
    await giver.change("create_entity_alias", entity="Drugco", alias="Pills")
    lines = await giver.export()
    await taker.take(lines)
    caller = Caller(edge.services, name, "ann")
    (alias,) = (await caller("list_aliases", entity="Drugco"))["items"]
    await caller.change("archive_entity_alias", entity="Drugco", alias_id=alias["id"])
    await remove(edge, caller, "link")
    await remove(edge, caller, "entity")
    await add_again(edge, name, purge=False)
    await caller.take(lines)
    assert await caller.names() == ["Drugco", "The user"]
    for listing in ("list_aliases", "list_links"):
        assert (await caller(listing, entity="Drugco"))["items"] == []


async def test_an_archived_link_stays_out_after_its_entity_has_gone(edge: Edge) -> None:
    giver, _ = await agents(edge)
    await giver.note(NOTE, MEDICATION | {"value": "takes lithium"})
    await giver.change("create_link", **LINK)
    lines = await giver.export()
    (link,) = (await giver("list_links", entity="Drugco"))["items"]
    await giver.change("archive_link", link=link["id"])
    await giver("forget", id=await giver.id_of(NOTE))
    assert await edge.world.rows("SELECT FROM entity_dependencies") == []
    await giver.take(lines)
    assert await edge.world.rows("SELECT FROM entity_dependencies") == []


async def test_a_link_that_is_active_again_is_imported(edge: Edge) -> None:
    giver, taker = await agents(edge)
    await giver.change("create_link", **LINK)
    await remove(edge, giver, "link")
    await giver.change("create_link", **LINK)
    await taker.take(await giver.export())
    assert len((await taker("list_links", entity="Drugco"))["items"]) == 1


async def remove(edge: Edge, agent: Caller, kind: str) -> None:
    edge.world.now[0] += timedelta(seconds=1)
    if kind == "entity":
        await agent.change("archive_entity", entity="Harbour")
    elif kind == "alias":
        (alias,) = (await agent("list_aliases", entity="Harbour"))["items"]
        await agent.change("archive_entity_alias", entity="Harbour", alias_id=alias["id"])
    elif kind == "link":
        (link,) = (await agent("list_links", entity="Drugco"))["items"]
        await agent.change("archive_link", link=link["id"])
    elif kind == "task":
        await agent.change("finish_task", entity="Paint the hull")
    else:
        await agent("forget_user_graph")
    edge.world.pass_time(days=4_000)  # the log of operations is gone too
    await edge.world.retention().sweep()


@pytest.mark.parametrize("kind", ["entity", "alias", "link", "task", "graph"])
@pytest.mark.parametrize(
    ("remover", "importer"), [("giver", "giver"), ("taker", "taker"), ("giver", "taker")]
)
async def test_what_was_removed_from_a_graph_stays_out(
    edge: Edge, kind: str, remover: str, importer: str
) -> None:
    giver, _ = await agents(edge)
    await giver.change("create_entity", name="Harbour")
    await giver.change("create_entity_alias", entity="Harbour", alias="Port")
    await giver.change("create_link", **LINK)
    until = (edge.world.now[0] + timedelta(days=1)).isoformat()
    await giver.change("set_task", entity="Paint the hull", retention_until=until)
    lines = await giver.export()
    removing, importing = (Caller(edge.services, name, "ann") for name in (remover, importer))
    await removing.take(lines)
    before = await removing.answers()
    await remove(edge, removing, kind)
    expected = await removing.answers()
    assert expected != before
    for _ in range(2):
        assert not errors(await importing.take(lines))
        assert await importing.answers() == expected


async def test_an_entity_stays_out_once_the_equal_one_that_it_found_is_archived(edge: Edge) -> None:
    giver, taker = await agents(edge)
    for agent in (giver, taker):
        await agent.change("create_entity", name="Harbour")
    lines = await giver.export()
    await taker.take(lines)
    await remove(edge, taker, "entity")
    await taker.take(lines)
    assert await taker.names() == []


@pytest.mark.slow
async def test_the_graph_of_an_erased_user_stays_out(served: Edge) -> None:
    giver, taker = await agents(served)
    await giver.change("create_link", **LINK)
    lines = await giver.export()
    assert (await taker.take(lines))["stored"] == 1
    await taker("erase_user", basis="contract")
    assert (await taker.take(lines))["refused"] == 1
    assert await taker.names() == []


async def test_an_export_has_nothing_of_others_or_of_deleted_texts(edge: Edge) -> None:
    ann, colleague = await agents(edge)
    await ann.note("I like tea", MEDICATION | {"value": "drinks tea"})
    await ann("delete", id=await tell(ann))
    for other in (ann.of("bob"), ann.of(None), colleague):
        await tell(other)
        await other.change("create_entity", name="Drugstore")
    text = json.dumps(await ann.export()).lower()
    assert "drinks tea" in text
    assert "lithium" not in text
    assert "drug" not in text
    assert "bob" not in json.dumps(await ann.of(None)("export_memories", all_users=False))


async def test_a_guest_s_graph_joins_that_of_the_account(edge: Edge) -> None:
    account, _ = await agents(edge)
    guest = account.of("guest")
    await account.note("I walk daily", MEDICATION | {"claim": "sport", "value": "walks"})
    await tell(guest)
    for _ in range(2):
        assert not errors(
            await account.take(await guest.export(), to_user="ann", from_user="guest")
        )
        assert await account.names() == ["Drugco", "The user"]
    slot = {"entity": "The user", "aspect": "health", "claim_key": "medication"}
    await account.change("set_claim_value", **slot, value="takes nothing")
    assert await account.texts() == {"I walk daily", "walks", NOTE, "takes nothing"}
    await account("forget", id=await account.id_of(NOTE))
    assert "lithium" not in json.dumps(await account.export())


async def test_facts_follow_an_equal_text_that_was_there_before(edge: Edge) -> None:
    giver, taker = await agents(edge, None)
    await tell(giver)
    own = await taker.note(NOTE)
    for line in await giver.export():
        assert not errors(await taker.take([line]))
    assert await taker.texts() == {NOTE, "takes lithium"}
    await taker("forget", id=own)
    assert (await taker.texts(), await taker.names()) == (set(), [])


@pytest.mark.parametrize("user", [None, "ann"])
@pytest.mark.parametrize("removal", ["forget", "delete"])
async def test_a_line_stays_out_once_the_equal_memory_that_it_found_is_removed(
    edge: Edge, removal: str, user: str | None
) -> None:
    giver, taker = await agents(edge, user)
    await tell(giver)
    own = await taker.note(NOTE)
    lines = await giver.export()
    await taker.take(lines)
    await taker(removal, id=own)
    assert (await taker.take(lines))["refused"] == 2
    assert await taker.texts() == set()
    assert not errors(await giver.take(lines))


@pytest.mark.parametrize("user", [None, "ann"])
@pytest.mark.parametrize("order", [1, -1])
async def test_an_equal_memory_takes_the_place_of_a_correction(
    edge: Edge, user: str | None, order: int
) -> None:
    giver, taker = await agents(edge, user)
    await giver.note("I live in Oslo", replaces=[await giver.note("I live in Lisbon")])
    own = await taker.note("I live in Oslo")
    for line in (await giver.export())[::order]:
        assert not errors(await taker.take([line]))
    assert {each["superseded_by"] for each in await taker.memories()} == {None, own}
    await taker("delete", id=own)
    assert await taker.texts() == {"I live in Lisbon"}
    await taker("recover", id=own)
    assert await taker.texts() == {"I live in Oslo"}
    await taker("forget", id=own)
    left = [each["content"] for each in await taker.memories()]
    assert left == ([] if user else ["I live in Lisbon"])


@pytest.mark.parametrize("user", [None, "ann"])
@pytest.mark.parametrize("has_source", [False, True])
async def test_a_later_export_ends_the_value_that_was_replaced_since(
    edge: Edge, user: str | None, has_source: bool
) -> None:
    giver, taker = await agents(edge, user)
    slot = {"entity": "The user", "aspect": "health", "claim_key": "medication"}
    if has_source:
        await tell(giver)
    else:
        await giver.change("set_claim_value", **slot, value="takes lithium")
    await taker.take(await giver.export())
    await giver.change("set_claim_value", **slot, value="takes nothing")
    for _ in range(2):
        assert not errors(await taker.take(await giver.export()))
        assert await taker.texts() == await giver.texts()
    successors = {each["superseded_by"] for each in await taker.memories()}
    assert successors == {None, await taker.id_of("takes nothing")}
    await taker.change("restore_claim_version", attribute_id=await taker.id_of("takes lithium"))
    await taker.take(await giver.export())
    assert await taker.texts() - {NOTE} == {"takes lithium"}


@pytest.mark.parametrize("part_bytes", [1, exporting.PART_BYTES])
@pytest.mark.parametrize("line_bytes", [1, exports.LINE_BYTES])
async def test_a_copy_gets_no_event_of_an_edit_that_it_lacks(
    edge: Edge, monkeypatch: pytest.MonkeyPatch, part_bytes: int, line_bytes: int
) -> None:
    monkeypatch.setattr(exporting, "PART_BYTES", part_bytes)
    monkeypatch.setattr(exports, "LINE_BYTES", line_bytes)
    giver, taker = await agents(edge)
    note = await giver.note("The pin is 0")

    async def edit(*pins: int) -> None:
        for pin in pins:
            edge.world.now[0] += timedelta(seconds=1)
            await giver("modify", id=note, content=f"The pin is {pin}")

    await edit(1, 2)
    await taker.take(await giver.export())
    before = await taker.answers()
    assert before == await giver.answers()
    await edit(3, 4, 5)
    assert not errors(await taker.take(await giver.export()))
    assert await taker.answers() == before


async def test_facts_are_private_if_their_text_has_become_so(edge: Edge) -> None:
    giver, taker = await agents(edge, None)
    await tell(giver)
    lines = await giver.export()
    await taker.take(lines[:1])
    await taker("modify", id=await taker.id_of(NOTE), visibility="private")
    await taker.take(lines)
    assert [each["visibility"] for each in await taker.memories()] == ["private"] * 2
    assert await taker.names() == ["Drugco", "The user"]
    assert await taker.of("customer").names() == []


@pytest.mark.parametrize("user", [None, "ann"])
async def test_a_planned_value_waits_for_its_date(edge: Edge, user: str | None) -> None:
    giver, taker = await agents(edge, user)
    slot = {"entity": "Ada", "aspect": "life", "claim_key": "home"}
    await giver.change("set_claim_value", **slot, value="lives in Oslo")
    year = str(edge.world.now[0].year + 1)
    await giver.change("set_claim_value", **slot, value="lives in Rome", holds_from=year)
    await taker.take(await giver.export())
    assert await taker.texts() == {"lives in Oslo", "lives in Rome"}
    assert await taker.answers() == await giver.answers()
    edge.world.now[0] += timedelta(days=400)
    await corrections.review(edge.services.writing)
    assert await taker.texts() == await giver.texts() == {"lives in Rome"}


@pytest.mark.parametrize("page", [1, 2, reads.EXPORT_PAGE])
async def test_every_line_is_a_memory_and_has_only_its_own_user_s_graph(
    edge: Edge, monkeypatch: pytest.MonkeyPatch, page: int
) -> None:
    monkeypatch.setattr(reads, "EXPORT_PAGE", page)
    giver, taker = await agents(edge, None)
    users = [None, "ann", "bob"]
    for number in range(3):
        for user in users:
            await giver.of(user).note(f"Note {number} of {user}")
            await giver.of(user).change("create_entity", name=f"Thing {number} of {user}")
    await tell(giver.of("bob"))
    lines = await giver.export()
    assert [line["kind"] for line in lines] == ["cell"] * 11
    for user in users:
        own = [line for line in lines if line.get("user_id") == user]
        assert [x["content"] for x in own[:3]] == [f"Note {n} of {user}" for n in range(3)]
        assert [x for x in own if "related_parts" in x] == own[-1:]
        assert not any(f"of {other}" in json.dumps(own) for other in users if other != user)
        assert not errors(await taker.take(own))
        assert await taker.of(user).answers() == await giver.of(user).answers()


@pytest.mark.parametrize("removal", ["forget", "delete", None])
async def test_a_graph_arrives_although_its_line_s_memory_is_removed_or_known(
    edge: Edge, removal: str | None
) -> None:
    giver, taker = await agents(edge)
    await giver.note("I like tea")
    await taker.take(await giver.export())
    await giver.change("create_link", **LINK)
    lines = await giver.export()
    if removal:
        await giver(removal, id=await giver.id_of("I like tea"))
    report = await taker.take(lines)
    assert (report["lines"], report["refused" if removal else "deduped"]) == (1, 1)
    assert await taker.names() == ["Drugco", "The user"]


@pytest.mark.parametrize("operation", ["export_memories", "export_user", "collect_user"])
@pytest.mark.parametrize("line_bytes", [6_000, exports.LINE_BYTES])
async def test_parts_get_lines_of_their_own_only_if_the_memory_s_line_is_full(
    edge: Edge, monkeypatch: pytest.MonkeyPatch, operation: str, line_bytes: int
) -> None:
    monkeypatch.setattr(exporting, "PART_BYTES", 300)
    monkeypatch.setattr(exports, "LINE_BYTES", line_bytes)
    giver, taker = await agents(edge)
    await tell(giver)
    note = await giver.note("I like tea")
    for number in range(12):
        edge.world.now[0] += timedelta(seconds=1)
        await giver("modify", id=note, content=f"I like {number} teas")
        await giver.change("create_entity", name=f"Thing {number}")
    lines = [line for line in await giver(operation) if "record" not in line]
    assert max(len(json.dumps(line, separators=(",", ":"))) for line in lines) <= line_bytes
    kinds = [line["kind"] for line in lines]
    assert (kinds.count("cell"), "related" in kinds) == (3, line_bytes == 6_000)
    for line in lines:
        assert not errors(await taker.take([line]))
    assert (await taker.take(lines))["stored"] == 0
    assert await taker.answers() == await giver.answers()


async def test_an_officer_s_export_has_the_graph(edge: Edge) -> None:
    giver, taker = await agents(edge)
    await tell(giver)
    await tell(giver.of("bob"))
    lines = await giver("export_user")
    assert {line["user_id"] for line in lines} == {"ann"}
    await taker.take(lines)
    assert await taker.answers() == await giver.answers()


@pytest.mark.parametrize("answer_bytes", [1, asks.ANSWER_BYTES])
async def test_an_access_copy_has_the_lines_of_an_export(
    edge: Edge, monkeypatch: pytest.MonkeyPatch, answer_bytes: int
) -> None:
    monkeypatch.setattr(asks, "ANSWER_BYTES", answer_bytes)
    giver, taker = await agents(edge)
    await giver("modify", id=await tell(giver), importance=0.9)
    await tell(giver.of("bob"))
    lines = [line for line in await giver("collect_user") if "record" not in line]
    assert lines == await giver("export_user")
    assert not errors(await taker.take(lines))
    assert await taker.answers() == await giver.answers()
    await taker("forget", id=await taker.id_of(NOTE))
    assert await taker.texts() == set()


async def test_only_the_named_user_s_graph_is_forgotten(edge: Edge) -> None:
    ann, colleague = await agents(edge)
    others = [ann.of("bob"), ann.of(None), colleague]
    for each in (ann, *others):
        await tell(each)
    before = [await each.answers() for each in others]
    assert await ann("forget_user_graph") == {"entities": 2}
    assert [await each.answers() for each in others] == before
    assert {line["kind"] for line in await ann.export()} == {"cell"}
    await ann("forget", id=await ann.id_of(NOTE))
    assert await ann.texts() == set()


@pytest.mark.slow
async def test_the_graph_of_a_held_user_stays(served: Edge) -> None:
    ann, _ = await agents(served)
    await ann.change("create_link", **LINK)
    await ann("hold_user", ground=min(legal_holds.GROUNDS))
    with pytest.raises(Conflict, match="legal hold"):
        await ann("forget_user_graph")
    assert await ann.names() == ["Drugco", "The user"]


@pytest.mark.parametrize("notes", [[], ["I like tea"]])
async def test_the_graph_needs_the_permission_to_change_it(edge: Edge, notes: list[str]) -> None:
    giver, taker = await agents(edge)
    await giver.change("create_link", **LINK)
    for note in notes:
        await giver.note(note)
    writer = taker.of("ann")
    writer.credential = Credential("t", "writer", frozenset({Permission.REMEMBER}), "all")
    lines = [line | {"to_agent": "taker", "adopt": True} for line in await giver.export()]
    (planned,) = errors(await writer.plain("check_import", lines=lines))
    report = await writer.take(lines)
    assert (errors(report), report["failed"]) == ([planned], 1)
    assert "needs the permission 'modify'" in planned
    assert ("the memory is accepted" in planned) == bool(notes)
    assert (await taker.texts(), await taker.names()) == ({*notes}, [])


@pytest.mark.parametrize(
    ("kind", "change", "cause"),
    [
        ("entities", {"name": "a\0"}, "related"),
        ("entities", {"id": "7"}, "$.entities[0].id"),
        ("links", {"strength": 2}, "$.links[0].strength"),
        ("proposals", {"payload": "[]"}, "payload is not"),
    ],
)
async def test_a_damaged_row_is_named(edge: Edge, kind: str, change: Json, cause: str) -> None:
    giver, taker = await agents(edge)
    await giver.change("create_link", **LINK)
    (line,) = await giver.export()
    line["related_parts"][0]["rows"][kind][0] |= change
    (error,) = errors(await taker.take([line]))
    assert cause in error
    assert await taker.names() == []


@pytest.mark.slow
async def test_the_commands_carry_a_graph_in_many_requests(
    served: Edge, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.importing.summary.BATCH_ITEMS", 1)
    monkeypatch.setattr(exporting, "PART_KEYS", 1)
    giver, taker = await agents(served)
    await giver("modify", id=await tell(giver), content=f"{NOTE} daily")
    file = str(tmp_path / "giver.jsonl")

    async def done(*args: str) -> str:
        runner = CliRunner(env=served.environment)
        result = await trio.to_thread.run_sync(runner.invoke, cli, args)
        assert result.exit_code == 0, result.output
        return result.output

    assert "2 memories" in await done("export", "--agent", "giver", "-o", file)
    assert "would import 2," in await done("import", file, "--as", "taker", "--dry-run")
    assert await taker.names() == []
    assert "2 stored" in await done("import", file, "--as", "taker")
    expected, found = await giver.answers(), await taker.answers()
    for each in (expected, found):
        del each["memory takes lithium"]["history"]  # it has only its creation, by another actor
    assert found == expected
