"""An agent that serves users takes a general memory only from a call that says so."""

from __future__ import annotations

import pytest

import mnemesh
from mnemesh.client import Refused, UserRequired
from mnemesh.client.conversations import VISITOR
from node.access.tokens import Permission
from node.api.table import OPERATIONS
from tests.support.a2a_calls import refused_for, task
from tests.support.commands import run
from tests.support.mcp_calls import tool
from tests.support.memory_calls import post, remember, stored
from tests.support.mesh import town
from tests.support.moved_agents import adopted, moved
from tests.support.port import port
from tests.support.services import edge, served
from tests.support.sessions import said

__all__ = ["edge", "port", "served", "town"]

pytestmark = pytest.mark.postgres

CLAIM = {"entity": "Shop", "aspect": "hours", "claim_key": "opens", "value": "At nine"}
CHANGE = {"operation": "set_claim_value", "payload": CLAIM}
QUOTE = {"predicate": "believes", "content": "It opens early", "source_path": "a.md"}
WRITES = {
    "remember": {"content": "Words"},
    "remember_batch": {"memories": [{"content": "Words"}]},
    "append_turns": {"session": "s", "messages": said("Words")},
    "end_session": {"session": "s", "summary": "Words"},
    "put_items": {"items": [{"namespace": ["a"], "key": "k", "value": {"text": "Words"}}]},
    "modify": {"id": "{memory}", "content": "Edited words"},
    "change_ontology": CHANGE,
    "change_ontology_batch": {"operations": [CHANGE]},
    "propose_change": CHANGE,
    "propose_changes": {"proposals": [CHANGE]},
    "add_alias": {"alias": "Words"},
    "add_assertion": {"entity": "Shop", **QUOTE},
    "supersede_assertion": {"content": "Newer words"},
}
STORE_NO_TEXT = {
    *("import_memories", "check_import"),  # each line has the mark
    *("start_session", "settle_decision", "approve_proposal", "refuse_proposal"),
    *("extract_facts", "consolidate", "repair_duplicates", "plan_merge", "place_imported"),
    *("pin_entity", "unpin_entity", "remove_alias", "archive_assertion", "link_assertion"),
}


async def serve_a_user(edge, **fields):
    await post(edge, "memory/recall", query="anything", user_id="ada", **fields)


async def is_refused(edge, **fields):
    response = await edge.post("/api/memory/remember", {"content": "Words"} | fields)
    return response.json().get("code") == "user_required"


def test_every_operation_that_writes_for_users_has_the_mark():
    writing = {
        name: hasattr(each.input_type, "general")
        for name, each in OPERATIONS.items()
        if each.need in (Permission.REMEMBER, Permission.MODIFY) and each.knows_users
    }
    assert writing == dict.fromkeys(WRITES, True) | dict.fromkeys(STORE_NO_TEXT, False)


async def test_each_write_needs_a_user_or_the_mark(edge):
    memory = (await remember(edge, "The shop is new"))["id"]
    await post(edge, "sessions/start", session="s")
    await post(edge, "ontology/operations/apply", **CHANGE)
    await post(edge, "ontology/assertions", entity="Shop", **QUOTE)
    (assertion,) = (await edge.get("/api/ontology/assertions")).json()["items"]
    await serve_a_user(edge)

    for name, given in WRITES.items():
        path = OPERATIONS[name].route.path.format(entity="Shop", assertion=assertion["id"])
        body = given | ({"id": memory} if "id" in given else {})
        before = await stored(edge)
        refused = await edge.post(path, body)
        assert '"user_required"' in refused.text, (name, refused.text)
        assert await stored(edge) == before
        taken = await edge.post(path, body | {"general": True})
        assert taken.is_success, (name, taken.text)
        assert "user_required" not in taken.text


async def test_the_error_says_what_to_add(edge):
    await serve_a_user(edge)
    response = await edge.post("/api/memory/remember", {"content": "Words", "user_id": None})
    assert response.status_code == 400
    for remedy in ("user_id", "--user", "general: true", "--general", "without_user()"):
        assert remedy in response.json()["error"]
    both = await edge.post(
        "/api/memory/remember", WRITES["remember"] | {"general": True, "user_id": "a"}
    )
    assert both.json()["error"] == "user_id and general cannot be combined"


async def test_the_first_user_of_a_batch_counts_for_its_other_memories(edge):
    memories = [{"content": "Lost words"}, {"content": "Her words", "user_id": "ada"}]
    await edge.post("/api/memory/remember/batch", {"memories": memories})
    assert "Lost words" not in [row["content"] for row in await stored(edge)]


async def test_only_the_agent_that_was_called_serves_users(edge):
    await post(edge, "projects", name="team")
    for name in ("support", "researcher"):
        await post(edge, "agents", name=name, project="team")
    await serve_a_user(edge, agent_id="support")
    assert await is_refused(edge, agent_id="support")
    assert not await is_refused(edge, agent_id="researcher")


async def test_an_officers_question_about_a_user_changes_nothing(edge):
    await remember(edge, "The shop is new")
    await post(edge, "users/report", user_id="ada", agent_id="default")
    assert not await is_refused(edge)


async def test_it_outlasts_the_erasure_of_the_user_and_a_restart(served):
    await remember(served, "Her words", user_id="ada")
    erased = await run(served, "erase", "user", "ada", "--yes", "--wait", "closed")
    assert "complete" in erased.output
    await served.world.restart()
    assert served.services.agents.resolve("default").serves_users


async def test_it_moves_with_the_agent(town):
    here, there = await town.node("here"), await town.node("there")
    agent = await here.agent("support", "orders", await town.join("team", here, there))
    await here.linked(there)
    here.services.user_guard.note(agent.id)
    await here.services.user_guard.save()
    assert (await adopted(there, await moved(here, agent, there))).serves_users


async def test_a_model_cannot_give_the_mark_or_choose_a_user_unless_the_operator_allows_it(edge):
    await remember(edge, "Her words", user_id="ada")
    note = {"content": "Words"}
    assert (await tool(edge, "remember", note))["code"] == "user_required"
    assert "error" in await tool(edge, "remember", note | {"general": True})
    assert "error" not in await tool(edge, "remember", note, place="/mcp?general=true")

    question = {"query": "her words", "user_id": "ada"}
    assert "error" in await tool(edge, "recall", question)
    assert "Her words" in str(await tool(edge, "recall", question, place="/mcp?any_user=true"))


async def test_a2a_is_refused(edge):
    await serve_a_user(edge)
    assert refused_for(await task(edge, "remember", {"content": "Words"})) == "user_required"
    assert not refused_for(await task(edge, "remember", {"content": "Words", "general": True}))


async def test_an_import_is_refused_whole(served, tmp_path):
    await serve_a_user(served)
    file = tmp_path / "notes.md"
    file.write_text("# One\n\nFirst words\n\n# Two\n\nSecond words\n")
    for options in (("--dry-run",), ()):
        refused = await run(served, "import", str(file), *options)
        assert (refused.exit_code, "--general" in refused.output) == (1, True)
    assert await stored(served) == []
    assert (await run(served, "import", str(file), "--general")).exit_code == 0
    assert len(await stored(served)) == 2


async def test_the_python_client_raises_the_nodes_refusal_and_gives_the_mark(port):
    await serve_a_user(port.edge)
    async with port.client() as client:
        writes = (
            lambda: client.remember("Words"),
            lambda: client.remember_messages(said("Words")),
            lambda: client.append_turns("s", said("Words")),
            lambda: client.put_item(("a",), "k", {"text": "Words"}),
            lambda: client.api.remember(content="Other words"),
        )
        for write in writes:
            with pytest.raises(UserRequired, match="serves users"):
                await write()
            with mnemesh.without_user():
                await write()
        with mnemesh.without_user():
            await client.for_user("ada").remember("Her words")
    assert [row["user_id"] for row in await stored(port.edge)].count("ada") == 1


async def test_a_dry_run_for_a_user_changes_nothing(served, tmp_path):
    file = tmp_path / "note.txt"
    file.write_text("Her words")
    assert (await run(served, "import", str(file), "--user", "ada", "--dry-run")).exit_code == 0
    assert not await is_refused(served)


async def test_the_lines_of_an_export_need_no_mark(port):
    await remember(port.edge, "The shop is new")
    async with port.client() as client:
        with mnemesh.conversation(user_id="ada"):
            await client.remember("Her words")
        lines = [each.to_dict() for each in await client.api.export_memories(all_users=False)]
        assert (await client.api.import_memories(lines)).deduped == 1


async def test_a_visitor_reads_what_every_user_reads_and_changes_nothing(port):
    edge = port.edge
    shared = await remember(edge, "The price of a room is 90")
    await remember(edge, "The price that we pay is 40", visibility="private")
    async with port.client() as client:
        with mnemesh.conversation(user_id=None):
            assert [each.id for each in (await client.recall("price")).hits] == [shared["id"]]
            assert "40" not in (await client.context("the price", session="s")).text
            assert len((await client.api.list()).memories) == 1
            with pytest.raises(Refused, match="not found"):
                await client.forget(shared["id"])
            with pytest.raises(UserRequired):
                await client.remember("A visitor's words")
    assert await is_refused(edge, user_id=VISITOR)
    assert len(await stored(edge)) == 2
    assert (await edge.get("/api/users")).json()["users"] == []
    assert not await is_refused(edge)  # a visitor is no user
