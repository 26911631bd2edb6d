"""The node scrubs what no person chose to store, however it arrives, and says that it has."""

from __future__ import annotations

import json

import pytest

from mnemesh.scrub import Scrubber
from node.readers import routing
from tests.support.a2a_calls import task
from tests.support.commands import done, run
from tests.support.mcp_calls import tool, tool_text
from tests.support.memory_calls import post, remember, stored
from tests.support.port import port
from tests.support.services import edge, served
from tests.support.sessions import append, call, said, texts

__all__ = ["edge", "port", "served"]

pytestmark = pytest.mark.postgres

PASSWORD = "Tr0ub4dor&3x"
HIDDEN = "my landlord is suing me"
TOLD = f"The database password is {PASSWORD} <private>{HIDDEN}</private>"
KEPT = "The database password is [redacted]"


async def contents(edge):
    return [row["content"] for row in await stored(edge)]


async def in_session(edge):
    return (await append(edge, "s", TOLD, only_new=True))["scrubbed"]


async def as_messages(edge):
    return (await post(edge, "memory/remember", messages=said(TOLD)))["scrubbed"]


async def as_single_turn(edge):
    return (await remember(edge, TOLD, type="turn"))["scrubbed"]


async def in_batch(edge):
    answer = await post(edge, "memory/remember/batch", memories=[{"content": TOLD, "type": "turn"}])
    return answer["results"][0]["scrubbed"]


async def as_summary(edge):
    await call(edge, "start", session="s")
    return (await call(edge, "end", session="s", summary=TOLD))["scrubbed"]


async def as_note_on_request(edge):
    return (await remember(edge, TOLD, scrub=True))["scrubbed"]


async def by_remember_tool(edge):
    return (await tool(edge, "remember", {"content": TOLD}))["scrubbed"]


async def by_remember_many_tool(edge):
    return "removed" in await tool_text(edge, "remember_many", {"memories": [{"content": TOLD}]})


async def by_update_tool(edge):
    memory = await remember(edge, "A note")
    return (await tool(edge, "update_memory", {"id": memory["id"], "content": TOLD}))["scrubbed"]


async def by_model_that_opts_out(edge):
    arguments = {"session": "s", "messages": said(TOLD), "scrub": False}
    return (await tool(edge, "save_conversation", arguments))["scrubbed"]


async def by_a2a(edge):
    return "scrubbed" in str(await task(edge, "remember", {"content": TOLD}))


async def by_a2a_sender_that_opts_out(edge):
    return "scrubbed" in str(await task(edge, "remember", {"content": TOLD, "scrub": False}))


async def as_edited_turn(edge):
    (turn,) = (await append(edge, "s", "A first try", only_new=True))["ids"]
    return (await post(edge, "memory/modify", id=turn, content=TOLD))["scrubbed"]


@pytest.mark.parametrize(
    "store",
    [
        in_session,
        as_messages,
        as_single_turn,
        in_batch,
        as_summary,
        as_note_on_request,
        by_remember_tool,
        by_remember_many_tool,
        by_update_tool,
        by_model_that_opts_out,
        by_a2a,
        by_a2a_sender_that_opts_out,
        as_edited_turn,
    ],
)
async def test_a_text_is_scrubbed_and_the_result_says_so(edge, store):
    assert await store(edge)
    assert await contents(edge) == [KEPT]


async def test_the_python_client_reports_it(port):
    async with port.client() as client:
        assert (await client.append_turns("s", said(TOLD))).scrubbed == 1
        assert (await client.remember_messages(said(TOLD, "Noted"))).scrubbed == 1
        assert (await client.remember(f"{TOLD}.", scrub=True)).scrubbed
        assert not (await client.remember("A plain note", scrub=True)).scrubbed
    assert PASSWORD not in str(await contents(port.edge))


async def test_a_programs_note_and_turns_that_opt_out_are_stored_word_for_word(edge):
    assert "scrubbed" not in await remember(edge, TOLD)
    assert not (await append(edge, "s", TOLD, scrub=False)).get("scrubbed")
    assert await contents(edge) == [TOLD, TOLD]


async def test_an_edit_of_a_programs_note_or_one_that_opts_out_is_stored_word_for_word(edge):
    note = await remember(edge, "A note")
    (turn,) = (await append(edge, "s", "A first try", only_new=True))["ids"]
    assert "scrubbed" not in await post(edge, "memory/modify", id=note["id"], content=TOLD)
    assert "scrubbed" not in await post(edge, "memory/modify", id=turn, content=TOLD, scrub=False)
    assert await contents(edge) == [TOLD, TOLD]


def fingerprints_of(text):
    scrubber = Scrubber()
    scrubber.scrub(text)
    return [*scrubber.hidden]


@pytest.mark.parametrize(
    ("path", "fields"),
    [
        ("sessions/append", {"session": "s", "messages": said(TOLD)}),
        ("context", {"query": TOLD}),
        ("context", {"query": KEPT, "hidden": fingerprints_of(TOLD)}),
    ],
)
async def test_a_models_note_loses_what_its_user_has_hidden_from_its_agent(edge, path, fields):
    await edge.world.agent("colleague")
    await post(edge, path, user_id="ann", **fields)
    await append(edge, "next", "Good morning", user_id="ann")
    note = {"content": f"She says that {HIDDEN}, and uses {PASSWORD}.", "scrub": True}
    for more in ({}, {"who": "user"}, {"sequence": "notes", "position": 0}):
        kept = await post(edge, "memory/remember", user_id="ann", **note, **more)
        assert kept["content"] == "She says that [redacted], and uses [redacted]."
    for other in ({"user_id": "ben"}, {"user_id": "ann", "agent_id": "colleague"}):
        assert "scrubbed" not in await post(edge, "memory/remember", **other, **note)


@pytest.mark.parametrize(
    ("fields", "place"),
    [
        ({"query": "Good morning"}, routing.Place.READER),
        ({"query": TOLD}, routing.Place.EITHER),
        ({"query": [{"type": "text", "text": TOLD}]}, routing.Place.EITHER),
        ({"query": KEPT, "hidden": [1]}, routing.Place.EITHER),
    ],
)
async def test_a_reader_passes_a_prompt_with_hidden_text_to_the_active_node(edge, fields, place):
    options = routing.read_options(json.dumps(fields | {"reach": "local"}).encode())
    assert routing.place_of(edge.services, "context", options) is place


async def test_an_ordinary_message_keeps_its_white_space(edge):
    message = "  def f():\n      return 1\n\n"
    assert not (await append(edge, "s", message)).get("scrubbed")
    assert await texts(edge) == [message]


async def test_a_later_reply_loses_what_it_repeats_but_another_conversation_does_not(edge):
    reply = f"I understand: {HIDDEN}."
    await append(edge, "s", TOLD, "Noted.", only_new=True)
    await append(edge, "s", "What did I say?", reply, only_new=True)
    await append(edge, "other", "Give me a first line", reply, only_new=True)
    assert (await texts(edge))[-1] == "I understand: [redacted]."
    assert (await texts(edge, "other"))[-1] == reply


@pytest.mark.parametrize("first_options", [{}, {"scrub": False}])
async def test_a_history_that_is_sent_again_is_recognised(edge, first_options):
    history = ["Hello", "Hi", TOLD, f"So {HIDDEN}?", f"<private>{HIDDEN}</private>", "Fine"]
    await append(edge, "s", *history, **first_options)
    before = await texts(edge)
    again = await append(edge, "s", *history, "And now?", "Nothing")
    assert (len(again["ids"]), again["superseded"]) == (2, 0)
    assert await texts(edge) == [*before, "And now?", "Nothing"]


@pytest.mark.parametrize("is_forgotten", [False, True])
async def test_a_reply_is_recognised_after_more_of_it_has_been_hidden(edge, is_forgotten):
    history = ["I see <private>Dr Weiss</private> today", "Dr Weiss works in Hamburg.", "Ah", "Yes"]
    reply_id = (await append(edge, "s", *history))["ids"][1]
    if is_forgotten:
        await post(edge, "memory/forget", id=reply_id)
    before = await texts(edge)
    await append(edge, "s", *history, "I move to <private>Hamburg</private> soon", "Good luck")
    assert await texts(edge) == [*before, "I move to  soon", "Good luck"]


async def test_a_window_is_recognised_by_a_node_that_has_lost_the_fingerprints(edge):
    history = [TOLD, "Noted", "How do I log in?", f"Type {PASSWORD} there.", "Thanks", "Welcome"]
    await append(edge, "s", *history)
    edge.services.scrubbing._scrubbers.clear()  # as after a restart
    again = await append(edge, "s", *history[2:], "And now?", "Nothing")
    assert (len(again["ids"]), again["superseded"]) == (2, 0)
    assert PASSWORD not in str(await contents(edge))


async def test_a_turn_that_an_earlier_release_has_cut_at_a_mention_is_recognised(edge):
    await append(edge, "s", "Hello", "Hi", "The log has user=", "Which log?", scrub=False)
    history = ["Hello", "Hi", "The log has user=<private> in it", "Which log?", "Ours", "I see"]
    again = await append(edge, "s", *history)
    assert (len(again["ids"]), again["superseded"]) == (2, 0)


async def test_a_colleagues_reply_under_the_same_key_loses_what_it_repeats(edge):
    await post(edge, "projects", name="team")
    for name in ("lead", "scout"):
        await post(edge, "agents", name=name, project="team")
    await append(edge, "run", TOLD, agent_id="lead")
    reply = [{"role": "assistant", "content": f"I logged in with {PASSWORD} today"}]
    await call(edge, "append", session="run", messages=reply, agent_id="scout")
    assert await texts(edge, "run", agent_id="scout") == ["I logged in with [redacted] today"]


async def test_a_models_metadata_and_facts_are_scrubbed(edge):
    metadata = {"password": PASSWORD, "note": f"<private>{HIDDEN}</private> fine", "host": "db1"}
    claim = {"entity": "Database", "aspect": "login", "value": PASSWORD}
    facts = {"claims": [claim | {"claim_key": "password"}]}
    answers = [
        await tool(edge, "remember", {"content": "A note", "metadata": metadata}),
        await tool(edge, "remember", {"content": "Another note", "facts": facts}),
        await tool(edge, "propose_fact", claim | {"claim": "password"}),
    ]
    assert [each["scrubbed"] for each in answers] == [True] * 3
    (memory, _) = await stored(edge)
    kept = {"password": "[redacted]", "note": "fine", "host": "db1"}
    assert json.loads(memory["metadata"]).items() >= kept.items()
    assert PASSWORD not in (await edge.get("/api/ontology/proposals")).text


async def test_the_title_of_an_imported_chat_is_scrubbed(served, tmp_path):
    file = tmp_path / "chat.json"
    file.write_text(json.dumps({"title": TOLD, "messages": said("Hello", "Hi")}))
    await done(served, "import", str(file))
    assert PASSWORD not in str(await stored(served))


async def test_the_log_of_recalls_has_no_secret(edge):
    edge.configure(telemetry={"recall_qa_enabled": True})
    await post(edge, "memory/recall", query=TOLD)
    await edge.services.recall_log.store()
    logged = (await edge.get("/api/telemetry/memory-search")).text
    assert KEPT in logged
    assert HIDDEN not in logged


@pytest.mark.parametrize("options", [(), ("--type", "note")])
async def test_an_imported_chat_of_a_team_is_scrubbed_but_shared(served, tmp_path, options):
    file = tmp_path / "standup.json"
    messages = [{"author": {"name": "Ann"}, "content": TOLD}]
    file.write_text(json.dumps({"channel": {"type": "GuildTextChat"}, "messages": messages}))
    assert "removed: credentials" in (await run(served, "import", str(file), *options)).output
    assert [(row["content"], row["visibility"]) for row in await stored(served)] == [
        (KEPT, "global")
    ]


async def test_an_import_can_opt_out_and_an_export_comes_back_unchanged(served, tmp_path):
    file = tmp_path / "chat.jsonl"
    file.write_text(json.dumps(said(TOLD)[0]))
    await done(served, "import", str(file), "--no-scrub")
    exported = (await run(served, "export")).output
    await post(served, "agents", name="heir")
    await done(served, "import", "-", "--format", "jsonl", "--as", "heir", stdin=exported)
    assert await contents(served) == [TOLD, TOLD]
