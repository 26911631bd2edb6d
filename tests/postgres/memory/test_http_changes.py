"""Changing, ending and saving many memories over HTTP, and what replies say of a list."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable
from typing import Any
from urllib.parse import quote

import pytest

from erasure import driver
from gossip.drivers.copies import inbound
from node.api import problems
from node.memory import forget as ending
from node.search import recall as local_search
from storage.errors import MnemeshError, SaveFailed, Tombstoned
from storage.model import ReadPolicy, id_text, parse_id
from storage.postgres.database_errors import (
    CommitUnknown,
    DatabaseUnavailable,
    NoSpace,
    ServerStopped,
)
from tests.support.memory import lit
from tests.support.port import Port, port
from tests.support.services import Edge, edge, served
from tests.support.spies import spy

__all__ = ["edge", "port", "served"]

pytestmark = pytest.mark.slow

TEAM = {"mode": "team"}


async def remember(edge: Edge, content: str, **fields: Any) -> dict[str, Any]:
    answer = await edge.post("/api/memory/remember", {"content": content} | fields)
    assert answer.status_code == 200, answer.text
    return answer.json()  # type: ignore[no-any-return]


async def texts(edge: Edge, **query: Any) -> list[str]:
    """What a list shows, in the order of the texts."""
    page = (await edge.get("/api/memories", params={"limit": "200"} | query)).json()
    return sorted(row["content"] for row in page["memories"])


# --- modify ---------------------------------------------------------------------------------------


async def test_modify_answers_with_the_row_as_it_is_now(edge: Edge) -> None:
    row = await remember(edge, "the deploy runs on fridays", tags=["ops"])
    change = {"id": row["id"], "content": "the deploy runs on mondays", "tags": "ops, deploy"}
    answer = await edge.post("/api/memory/modify", change | {"importance": 1, "pinned": True})
    body = answer.json()
    assert answer.status_code == 200
    assert body["id"] == row["id"]
    assert body["version"] > row["version"]
    assert answer.headers["etag"] == f'"{body["version"]}"'
    assert (body["content"], body["tags"]) == ("the deploy runs on mondays", ["ops", "deploy"])
    assert (body["importance"], body["pinned"]) == (1.0, True)
    found = (await edge.get(f"/api/memory/{row['id']}")).json()
    assert found | {"recovered_from": row["id"]} == body
    history = (await edge.get(f"/api/memory/{row['id']}/history")).json()
    assert [event["event"] for event in history["events"]] == ["created", "updated"]


@pytest.mark.parametrize("by", ["if_version", "If-Match"])
async def test_a_change_of_a_version_that_is_gone_is_refused_with_the_present_one(
    edge: Edge, by: str
) -> None:
    old = await remember(edge, "a list of guests")
    change = {"id": old["id"], "add_tags": ["party"]}

    async def change_if(version: str) -> Any:
        if by == "if_version":
            return await edge.post("/api/memory/modify", change | {"if_version": version})
        return await edge.post("/api/memory/modify", change, headers={"If-Match": f'"{version}"'})

    first = await change_if(old["version"])
    assert (first.status_code, first.json()["tags"]) == (200, ["party"])
    second = await change_if(old["version"])
    assert (second.status_code, second.json()) == (
        412,
        {
            "error": "The memory has changed since that version.",
            "code": "version_conflict",
            "version": first.json()["version"],
        },
    )


@pytest.mark.parametrize("tag", ["abc", 'W/"0000000000000000"', '"0000000000000000", "x"'])
async def test_an_if_match_that_is_no_version_is_refused(edge: Edge, tag: str) -> None:
    row = await remember(edge, "a list of guests")
    change = {"id": row["id"], "pinned": True}
    answer = await edge.post("/api/memory/modify", change, headers={"If-Match": tag})
    assert (answer.status_code, answer.json()["error"]) == (
        400,
        "If-Match is not the ETag of a memory",
    )
    anything = await edge.post("/api/memory/modify", change, headers={"If-Match": "*"})
    assert anything.status_code == 200


async def test_every_answer_about_a_memory_has_its_version(edge: Edge) -> None:
    row = await remember(edge, "a list of guests")
    again = await remember(edge, "a list of guests")
    page = (await edge.get("/api/memories")).json()
    hits = (await edge.post("/api/memory/recall", {"query": "guests"})).json()
    (vector,) = await edge.world.context.embedder.embed(["guests"])
    fast = {"vector": vector.tolist(), "fast": True}
    fast_hits = (await edge.post("/api/memory/recall", fast)).json()
    exported = json.loads((await edge.get("/api/memory/export")).text)
    answers = [again, page["memories"][0], hits["results"][0], fast_hits["results"][0], exported]
    assert [each["version"] for each in answers] == [row["version"]] * 5


async def test_a_fast_recall_shows_a_changed_memory_as_it_is_now(edge: Edge) -> None:
    row = await remember(edge, "the harbour opens at dawn")
    (vector,) = await edge.world.context.embedder.embed(["harbour"])
    body = {"vector": vector.tolist(), "fast": True}

    async def shown() -> list[tuple[str, list[str]]]:
        found = (await edge.post("/api/memory/recall", body)).json()["results"]
        return [(hit["content"], hit["tags"]) for hit in found]

    assert await shown() == [("the harbour opens at dawn", [])]
    await edge.post("/api/memory/modify", {"id": row["id"], "tags": ["sea"]})
    assert await shown() == [("the harbour opens at dawn", ["sea"])]
    await edge.post("/api/memory/modify", {"id": row["id"], "content": "the harbour is closed"})
    assert await shown() == [("the harbour is closed", ["sea"])]


async def test_modify_names_the_memory_that_has_the_text(edge: Edge) -> None:
    standing, row = await remember(edge, "tea"), await remember(edge, "coffee")
    answer = await edge.post("/api/memory/modify", {"id": row["id"], "content": "Tea."})
    assert answer.status_code == 409
    assert (answer.json()["status"], answer.json()["id"]) == ("duplicate", standing["id"])


@pytest.mark.parametrize(
    ("body", "status", "error"),
    [
        ({}, 400, "id is required"),
        ({"id": "0" * 32}, 400, "no changes were specified"),
        ({"id": "x", "pinned": True}, 400, 'id must be a UUID, not "x"'),
        ({"id": "0" * 32, "pinned": True}, 404, "memory not found"),
        ({"id": "0" * 32, "pinned": "yes"}, 400, 'pinned must be true or false, not "yes"'),
        (
            {"id": "0" * 32, "visibility": "public"},
            400,
            'visibility must be global, private or archived, not "public"',
        ),
        ({"id": "0" * 32, "colour": "red"}, 400, "unknown field: colour"),
        ({"id": "0" * 32, "content": ""}, 400, "content is required"),
        ({"id": "0" * 32, "content": "x" * 1_100_000}, 413, "content exceeds 1048576 bytes"),
    ],
)
async def test_a_change_that_does_not_fit_is_refused(
    edge: Edge, body: dict[str, Any], status: int, error: str
) -> None:
    answer = await edge.post("/api/memory/modify", body)
    assert (answer.status_code, answer.json()["error"]) == (status, error)


async def test_another_agents_memory_cannot_be_changed(edge: Edge) -> None:
    for name in ("a1", "a2"):
        await edge.world.agent(name, ReadPolicy.SHARED)
    row = await remember(edge, "of a1", agent_id="a1")
    change = {"agent_id": "a2", "content": "of a2"}
    theirs = await edge.post("/api/memory/modify", {"id": row["id"]} | change)
    missing = await edge.post("/api/memory/modify", {"id": "0" * 32} | change)
    assert (theirs.status_code, theirs.json()["code"]) == (404, missing.json()["code"])
    assert "belongs to the agent a1" in theirs.json()["error"]
    assert await texts(edge, agent_id="a1") == ["of a1"]
    private = await remember(edge, "only for a1", agent_id="a1", visibility="private")
    hidden = await edge.post("/api/memory/modify", {"id": private["id"]} | change)
    assert (hidden.status_code, hidden.text) == (404, missing.text)


async def test_changes_spend_their_own_allowance(edge: Edge) -> None:
    edge.configure(auth=TEAM | {"rate_limits": {"modify": {"max": 1}}})
    token = edge.token("agent", {"agent": "default"})
    change = {"id": "0" * 32, "pinned": True}
    first = await edge.post("/api/memory/modify", change, token=token)
    second = await edge.post("/api/memory/modify", change, token=token)
    assert (first.status_code, second.status_code) == (404, 429)


# --- all that match -------------------------------------------------------------------------------


async def a_shelf(edge: Edge) -> None:
    """Seven memories of a1, five of them scratch, and one of a2 that is scratch too."""
    for name in ("a1", "a2"):
        await edge.world.agent(name, ReadPolicy.SHARED)
    for number in range(5):
        await remember(edge, f"scratch {number}", agent_id="a1", tags=["scratch"])
    await remember(edge, "kept", agent_id="a1", tags=["plan"])
    await remember(edge, "kept too", agent_id="a1")
    await remember(edge, "of a2", agent_id="a2", tags=["scratch"])


@pytest.mark.parametrize("verb", ["delete", "forget"])
async def test_all_own_memories_that_match_end_and_are_counted(
    edge: Edge, verb: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    await a_shelf(edge)
    monkeypatch.setattr(ending, "MAX_IDS", 2)
    body = {"agent_id": "a1", "filters": {"tags": ["scratch"]}}
    before = await edge.post(f"/api/memory/{verb}", body | {"dry_run": True})
    assert before.json() == {"dry_run": True, "count": 5, "limit": 100_000}
    done = await edge.post(f"/api/memory/{verb}", body)
    assert (done.status_code, done.json()) == (200, {"count": 5})
    assert await texts(edge, agent_id="a1") == ["kept", "kept too", "of a2"]
    rows = "SELECT count(*) FROM memories WHERE kind = 'cell'"
    assert await edge.world.value(rows) == (8 if verb == "delete" else 3)
    again = await edge.post(f"/api/memory/{verb}", body)
    assert again.json() == {"count": 0}


BAD_FILTERS = [
    ({"filters": {}}, "filters must include at least one condition"),
    ({"filters": {"tags": []}}, "filters must include at least one condition"),
    ({"filters": {"type": " , "}}, "filters must include at least one condition"),
    ({"filters": {"a' OR 1=1": "x"}}, "unknown filter: a' OR 1=1"),
    ({"filters": {"agent": "a1"}}, "unknown filter: agent"),
    ({"filters": {"kind": "cell"}}, "unknown filter: kind"),
    ({"filters": {"until": "2030-01-01T00:00:00"}}, "until must include a time zone"),
    ({"filters": "all"}, "filters must be an object, not a string"),
    ({"filters": None}, "id or ids is required"),
    ({"filters": {"tags": "x"}, "id": "0" * 32}, "filters and id cannot be combined"),
    ({"filters": {"tags": "x"}, "query": "x"}, "query and filters cannot be combined"),
    ({"id": "0" * 32, "dry_run": True}, "dry_run requires a filter"),
]


@pytest.mark.parametrize("verb", ["delete", "forget"])
async def test_no_filter_ever_means_everything(edge: Edge, verb: str) -> None:
    await remember(edge, "stays")
    for body, error in BAD_FILTERS:
        answer = await edge.post(f"/api/memory/{verb}", body)
        assert (answer.status_code, answer.json()["error"]) == (400, error), body
        assert await texts(edge) == ["stays"], body


@pytest.mark.parametrize(
    ("filters", "left"),
    [
        ({"type": "note"}, ["b", "c"]),
        ({"who": "eve,ann"}, ["a"]),
        ({"pinned": True}, ["a", "b"]),
        ({"importance_min": 0.9}, ["a", "c"]),
        ({"since": "2026-08-01T13:00:00Z"}, ["a", "b"]),
        ({"until": "2026-08-01T15:00:00+02:00"}, ["c"]),
        ({"scope": "x:y"}, ["a", "c"]),
        ({"visibility": "private"}, ["b", "c"]),
        ({"visibility": "private", "who": "eve"}, ["a", "b", "c"]),
    ],
)
async def test_each_filter_of_a_bulk_delete_counts(
    edge: Edge, filters: dict[str, Any], left: list[str]
) -> None:
    await remember(edge, "a", type="note", visibility="private")
    await remember(edge, "b", who="eve", importance=0.95, scope="x:y")
    edge.world.pass_time(hours=1)
    await remember(edge, "c", who="ann", pinned=True)
    await edge.post("/api/memory/delete", {"filters": filters})
    assert await texts(edge) == left


async def test_many_at_once_spend_the_allowance_of_batches(edge: Edge) -> None:
    edge.configure(auth=TEAM | {"rate_limits": {"batchForget": {"max": 1}}})
    token = edge.token("agent", {"agent": "default"})
    body = {"filters": {"type": "none"}}
    answers = [
        (await edge.post("/api/memory/forget", body | extra, token=token)).status_code
        for extra in ({"dry_run": True}, {}, {})
    ]
    assert answers == [200, 200, 429]


# --- copies do not come back ----------------------------------------------------------------------

Way = Callable[[Port, str], Awaitable[object]]


async def forget_by_id(port: Port, memory_id: str) -> object:
    return await port.edge.post("/api/memory/forget", {"id": memory_id, "agent_id": "bob"})


async def forget_by_filter(port: Port, memory_id: str) -> object:
    body = {"filters": {"type": "fact"}, "agent_id": "bob"}
    return await port.edge.post("/api/memory/forget", body)


async def delete_by_id(port: Port, memory_id: str) -> object:
    return await port.edge.post("/api/memory/delete", {"id": memory_id, "agent_id": "bob"})


async def delete_by_filter(port: Port, memory_id: str) -> object:
    body = {"filters": {"type": "fact"}, "agent_id": "bob"}
    return await port.edge.post("/api/memory/delete", body)


async def rewrite(port: Port, memory_id: str) -> object:
    body = {"id": memory_id, "content": "another text", "agent_id": "bob"}
    return await port.edge.post("/api/memory/modify", body)


async def withdraw(port: Port, memory_id: str) -> object:
    body = {"id": memory_id, "visibility": "private", "agent_id": "bob"}
    return await port.edge.post("/api/memory/modify", body)


async def remove_agent(port: Port, memory_id: str) -> object:
    return await port.edge.request("DELETE", "/api/agents/bob")


async def purge_agent(port: Port, memory_id: str) -> object:
    return await port.edge.request("DELETE", "/api/agents/bob", params={"purge": "true"})


async def forget_by_port(port: Port, memory_id: str) -> object:
    async with port.client("bob") as client:
        return await client.forget(memory_id)


async def expire(port: Port, memory_id: str) -> object:
    port.edge.world.pass_time(days=2)
    return await port.edge.world.retention().sweep()


WAYS: tuple[Way, ...] = (
    forget_by_id,
    forget_by_filter,
    delete_by_id,
    delete_by_filter,
    rewrite,
    withdraw,
    remove_agent,
    purge_agent,
    forget_by_port,
    expire,
)


@pytest.mark.parametrize("way", WAYS)
async def test_after_every_way_out_copies_of_the_old_version_are_refused(
    port: Port, way: Way
) -> None:
    world = port.edge.world
    project = await world.project("harbour")
    await world.agent("bob", project_id=project)
    row = await remember(
        port.edge, "on its way out", agent_id="bob", project="harbour", ttl_seconds=86_400
    )
    memory_id = parse_id(row["id"], "id")
    (sent,) = await world.rows(f"SELECT body, sig FROM diffs WHERE memory_id = {lit(memory_id)}")
    mesh = world.services.mesh
    copy = inbound.verify_copy(mesh.replica, sent["body"], sent["sig"], world.node.node_id)
    await way(port, row["id"])
    with pytest.raises(Tombstoned):
        await world.db.transact(inbound.lock_and_check, mesh.replica, copy)
    resident = world.graph.get(memory_id)
    assert resident is None or resident.version > copy.hlc


# --- agents ---------------------------------------------------------------------------------------


async def test_a_removed_agent_leaves_nothing_that_is_read(edge: Edge) -> None:
    await edge.world.agent("a1")
    await edge.world.agent("a2", ReadPolicy.SHARED)
    row = await remember(edge, "the harbour opens", agent_id="a1")
    answer = await edge.request("DELETE", "/api/agents/a1")
    body = answer.json()
    assert (answer.status_code, body["removed"]) == (200, "a1")
    assert (body["archived"], body["forgotten"]) == (1, 0)
    for reader in ("a2", body["id"]):
        assert await texts(edge, agent_id=reader) == []
        path = f"/api/memory/{row['id']}"
        assert (await edge.get(path, params={"agent_id": reader})).status_code == 404
    listed = (await edge.get("/api/agents")).json()["agents"]
    assert [one["name"] for one in listed] == ["a2", "default"]
    gone = await edge.request("DELETE", "/api/agents/a1")
    assert (gone.status_code, gone.json()["error"]) == (404, "agent not found: a1")


async def test_a_purged_agent_leaves_no_row(edge: Edge) -> None:
    await edge.world.agent("a1")
    await remember(edge, "secret", agent_id="a1")
    answer = await edge.request("DELETE", "/api/agents/a1", params={"purge": "true"})
    assert (answer.json()["archived"], answer.json()["forgotten"]) == (0, 1)
    assert await edge.world.value("SELECT count(*) FROM memories WHERE kind = 'cell'") == 0


async def test_the_nodes_own_agents_cannot_be_removed(edge: Edge) -> None:
    await edge.world.agent("host")
    edge.configure(agent={"name": "host"})
    for name in ("default", "host"):
        answer = await edge.request("DELETE", f"/api/agents/{name}")
        assert answer.status_code == 409
        assert "cannot be removed" in answer.json()["error"]
    assert len((await edge.get("/api/agents")).json()["agents"]) == 2


async def test_purging_agents_spends_the_allowance_of_force(edge: Edge) -> None:
    edge.configure(auth=TEAM | {"rate_limits": {"forceDelete": {"max": 1}}})
    token = edge.token("admin")
    codes = []
    for name in ("a1", "a2"):
        await edge.world.agent(name)
        purge = {"purge": "true"}
        path = f"/api/agents/{name}"
        answer = await edge.request("DELETE", path, params=purge, token=token)
        codes.append(answer.status_code)
    assert codes == [200, 429]


async def test_a_removed_agent_can_still_be_erased_by_its_id(edge: Edge) -> None:
    await edge.world.agent("a1", project_id=await edge.world.project("harbour"))
    await remember(edge, "secret", agent_id="a1", project="harbour")
    removed = (await edge.request("DELETE", "/api/agents/a1")).json()
    assert removed["archived"] == 1
    scope = {"kind": "agent", "id": removed["id"]}
    begun = await edge.post("/api/erasures", {"scope": scope})
    assert begun.status_code in (200, 201, 202), begun.text
    await driver.drive(edge.services.erasure, begun.json()["erasure_id"])
    assert await edge.world.value("SELECT count(*) FROM memories WHERE kind = 'cell'") == 0


async def test_an_erased_agent_stores_and_recovers_nothing(edge: Edge) -> None:
    agent = await edge.world.agent("a1")
    row = await remember(edge, "before", agent_id="a1")
    await edge.post("/api/memory/delete", {"id": row["id"], "agent_id": "a1"})
    begun = await edge.post("/api/erasures", {"scope": {"kind": "agent", "id": "a1"}})
    await driver.drive(edge.services.erasure, begun.json()["erasure_id"])
    line = json.dumps({"content": "from an archive", "agent_id": "a1"}).encode()
    imported = await edge.request(
        "POST",
        "/api/memory/import",
        content=line,
        headers={"Content-Type": "application/x-ndjson"},
    )
    assert [one["status"] for one in imported.json()["results"]] == [410]
    for name in ("a1", id_text(agent.id)):
        late = await edge.post("/api/memory/remember", {"content": "after", "agent_id": name})
        assert (late.status_code, late.json()["code"]) == (410, "scope_erased")
        back = await edge.post("/api/memory/recover", {"id": row["id"], "agent_id": name})
        assert back.status_code == 410
    rows = f"SELECT count(*) FROM memories WHERE agent_id = {lit(agent.id)}"
    assert await edge.world.value(rows) == 0


async def test_an_erased_project_stores_nothing(edge: Edge) -> None:
    project = await edge.world.project("harbour")
    await edge.services.registry.put("default", project_id=project)
    await remember(edge, "before", project="harbour")
    begun = await edge.post("/api/erasures", {"scope": {"kind": "project", "id": "harbour"}})
    await driver.drive(edge.services.erasure, begun.json()["erasure_id"])
    late = await edge.post("/api/memory/remember", {"content": "after", "project": "harbour"})
    assert late.status_code == 410, late.text
    assert await edge.world.value("SELECT count(*) FROM memories WHERE kind = 'cell'") == 0


# --- texts in parts -------------------------------------------------------------------------------


async def test_a_text_in_parts_answers_with_its_group(edge: Edge) -> None:
    body = {"chunks": ["the harbour opens", "the market closes"], "idempotency_key": "k"}
    first = (await edge.post("/api/memory/remember", body)).json()
    assert (first["chunked"], first["chunk_count"], first["deduped"]) == (True, 2, False)
    again = (await edge.post("/api/memory/remember", body)).json()
    assert again == first | {"deduped": True}
    parts = [(await edge.get(f"/api/memory/{one}")).json() for one in first["ids"]]
    assert [one["content"] for one in parts] == body["chunks"]
    assert {one["source_type"] for one in parts} == {"chunk"}
    assert [one["source_id"].partition(":")[0] for one in parts] == [first["group_id"]] * 2


@pytest.mark.parametrize(
    ("body", "status", "error"),
    [
        ({"chunks": ["new"], "idempotency_key": "single"}, 409, "idempotency_key belongs to"),
        ({"content": "new", "idempotency_key": "parts"}, 409, "idempotency_key belongs to"),
        ({"content": "x", "chunks": ["y"]}, 400, "content and chunks cannot be combined"),
        ({"chunks": []}, 400, "chunks must have 1 to 500 items"),
        ({"chunks": "text"}, 400, "chunks must be a list, not a string"),
        ({"chunks": ["x"], "source_id": "s"}, 400, "chunks have their own sources"),
        ({"chunks": ["x"], "vector": [1.0]}, 400, "vector and chunks cannot be combined"),
        ({"chunks": ["new", ""]}, 400, "content is required"),
    ],
)
async def test_a_text_in_parts_that_does_not_fit_stores_nothing(
    edge: Edge, body: dict[str, Any], status: int, error: str
) -> None:
    await remember(edge, "stands", idempotency_key="single")
    await edge.post("/api/memory/remember", {"chunks": ["one part"], "idempotency_key": "parts"})
    answer = await edge.post("/api/memory/remember", body)
    assert answer.status_code == status
    assert answer.json()["error"].startswith(error)
    assert await texts(edge) == ["one part", "stands"]


async def test_an_item_of_a_batch_is_no_text_in_parts(edge: Edge) -> None:
    answer = await edge.post(
        "/api/memory/remember/batch", {"memories": [{"content": "x", "chunks": ["x"]}]}
    )
    assert answer.json()["results"][0]["error"] == "unknown field: chunks"


def test_a_memory_that_cannot_be_saved_is_told_so() -> None:
    problem = problems.problem(SaveFailed(), "r")
    assert (problem.status, problem.body["error"]) == (500, "Failed to save memory")


@pytest.mark.parametrize("kind", [ServerStopped, DatabaseUnavailable, NoSpace, CommitUnknown])
def test_a_database_that_cannot_be_used_is_503_with_the_time_of_the_next_attempt(
    kind: type[MnemeshError],
) -> None:
    problem = problems.problem(kind(), "r")
    assert (problem.status, problem.headers) == (503, {"Retry-After": "1"})


# --- who reads, and what a reply says -------------------------------------------------------------


async def test_no_read_takes_an_unknown_agent(edge: Edge) -> None:
    row = await remember(edge, "the harbour opens at dawn")
    unknown: dict[str, str] = {"agent_id": "nobody"}
    asked = {"query": "harbour"} | unknown
    (vector,) = await edge.world.context.embedder.embed(["harbour"])
    swift = {"vector": vector.tolist(), "fast": True} | unknown
    for body in (asked, asked | {"fast": True}, swift):
        answer = await edge.post("/api/memory/recall", body)
        assert (answer.status_code, answer.json()["error"]) == (404, "agent not found: nobody")
    search = await edge.get("/api/memory/search", params={"q": "harbour"} | unknown)
    assert search.status_code == 404
    for path in ("y/export", "ies", f"y/{row['id']}", f"y/{row['id']}/history"):
        answer = await edge.get(f"/api/memor{path}", params=unknown)
        assert (answer.status_code, answer.json()["error"]) == (404, "agent not found: nobody")


async def test_an_agent_without_a_row_reads_its_own_by_its_id(edge: Edge) -> None:
    agent = await edge.world.agent("a1")
    row = await remember(edge, "the harbour opens at dawn", agent_id="a1")
    await edge.world.change(f"DELETE FROM agents WHERE agent_id = {lit(agent.id)}")
    edge.world.context.agents.remove(agent.id)
    body = {"query": "harbour", "agent_id": row["id"]}
    assert (await edge.post("/api/memory/recall", body)).json()["results"] == []
    reader = id_text(agent.id)
    (hit,) = (await edge.post("/api/memory/recall", body | {"agent_id": reader})).json()["results"]
    assert (hit["id"], hit["agent_id"]) == (row["id"], reader)


async def test_what_changes_something_needs_an_agent_that_is_known(edge: Edge) -> None:
    for path, body in (
        ("remember", {"content": "x"}),
        ("forget", {"id": "0" * 32}),
        ("delete", {"id": "0" * 32}),
        ("modify", {"id": "0" * 32, "pinned": True}),
        ("recover", {"id": "0" * 32}),
    ):
        answer = await edge.post(f"/api/memory/{path}", body | {"agent_id": "nobody"})
        assert (answer.status_code, answer.json()["error"]) == (404, "agent not found: nobody")


async def test_a_search_takes_its_agent_from_a_session(edge: Edge) -> None:
    await edge.world.agent("a1")
    await remember(edge, "the plan of the garden", agent_id="a1", visibility="private")
    query = {"q": "garden plan", "session_key": "agent:a1:42"}
    found = (await edge.get("/api/memory/search", params=query)).json()
    assert [hit["content"] for hit in found["results"]] == ["the plan of the garden"]


async def test_a_reply_tells_what_was_done_for_it(edge: Edge) -> None:
    await remember(edge, "the harbour opens at dawn")
    body = (await edge.post("/api/memory/recall", {"query": "harbour"})).json()
    assert list(body) == ["results", "limit", "meta", "constraints"]
    assert (body["meta"]["degraded"], body["meta"]["timedOut"]) == ([], False)
    stages = {stage["name"]: stage for stage in body["meta"]["stages"]}
    assert list(stages) == ["embed", "hot", "words", "fuse"]
    assert [stages[name]["count"] for name in ("hot", "words", "fuse")] == [1, 1, 1]
    assert all(stage["durationMs"] >= 0 for stage in stages.values())
    fast = (await edge.post("/api/memory/recall", {"query": "harbour", "fast": True})).json()
    assert [stage["name"] for stage in fast["meta"]["stages"]] == ["hot"]


@pytest.mark.parametrize(
    ("deadline_ms", "deadline_s"),
    [
        (0, 0.001),
        (-5, 0.001),
        (250, 0.25),
        ("250", 0.25),
        (10**9, 60),
        ("soon", None),
        ("1_000", None),
    ],
)
async def test_a_deadline_is_moved_into_its_bounds(
    edge: Edge, monkeypatch: pytest.MonkeyPatch, deadline_ms: Any, deadline_s: float | None
) -> None:
    """A value that is no integer leaves the search its default deadline."""
    searches = spy(monkeypatch, local_search, "recall")
    body = {"query": "harbour", "reach": "local", "deadline_ms": deadline_ms}
    assert (await edge.post("/api/memory/recall", body)).status_code == 200
    assert [query.deadline_s for _, query in searches] == [deadline_s]


# --- lists ----------------------------------------------------------------------------------------


async def test_a_list_takes_an_offset_and_says_whether_there_is_more(edge: Edge) -> None:
    for number in range(5):
        await remember(edge, f"memory {number}")
        edge.world.pass_time(seconds=1)

    async def page(**query: str) -> tuple[list[str], bool]:
        body = (await edge.get("/api/memories", params=query)).json()
        assert body["offset"] == int(query.get("offset", "0"))
        return [row["content"][-1] for row in body["memories"]], "nextCursor" in body

    assert await page(limit="2", offset="1") == (["3", "2"], True)
    assert await page(limit="2", offset="3") == (["1", "0"], False)
    assert await page(limit="5") == (["4", "3", "2", "1", "0"], False)
    assert await page(limit="5", offset="9") == ([], False)


@pytest.mark.parametrize(
    ("given", "used", "listed"),
    [
        ("-1", 0, ["newer", "older"]),
        ("many", 0, ["newer", "older"]),
        ("1", 1, ["older"]),
        ("9999999", 100_000, []),
    ],
)
async def test_an_offset_is_moved_into_its_bounds(
    edge: Edge, given: str, used: int, listed: list[str]
) -> None:
    for text in ("older", "newer"):
        await remember(edge, text)
        edge.world.pass_time(seconds=1)
    page = (await edge.get("/api/memories", params={"offset": given})).json()
    page["memories"] = [row["content"] for row in page["memories"]]
    assert page == {"memories": listed, "limit": 50, "offset": used}


async def test_a_history_has_pages(edge: Edge) -> None:
    row = await remember(edge, "text 0")
    for number in range(1, 5):
        change = {"id": row["id"], "content": f"text {number}"}
        assert (await edge.post("/api/memory/modify", change)).status_code == 200
    path = f"/api/memory/{row['id']}/history"
    seen: list[str] = []
    query = {"limit": "2"}
    while True:
        body = (await edge.get(path, params=query)).json()
        assert body["limit"] == 2
        seen += [event["new_content"] for event in body["events"]]
        if "nextCursor" not in body:
            break
        query["cursor"] = body["nextCursor"]
    assert seen == [f"text {number}" for number in range(5)]
    last = (await edge.get(path, params={"offset": "4", "limit": "99999"})).json()
    assert ([one["new_content"] for one in last["events"]], last["limit"]) == (["text 4"], 1000)
    for place in (path, "/api/memories"):
        for cursor in ("x", "9" * 32, "\x00", "_" * 32):
            bad = await edge.get(place, params={"cursor": cursor})
            assert (bad.status_code, bad.json()["error"].partition(" must ")[0]) == (400, "cursor")


# --- texts and names of any kind ------------------------------------------------------------------


@pytest.mark.parametrize(
    ("text", "query"),
    [
        ("東京の会議は金曜日", "会議"),
        ("회의는 금요일에 열립니다", "금요일"),
        ("カタカナのテスト", "テスト"),
        ("การประชุมวันศุกร์", "การประชุมวันศุกร์"),
        ("ўçñ Ünïcödé ṩ", "ünïcödé"),
        ('it\'s 100% "quoted" \\ back', "quoted"),
        ("$$; DROP TABLE memories; --", "drop table"),
        ("a:b & c|d !e <-> (f) *", "a:b"),
        ("\u202eright to left\u202c", "right"),
        ("👩‍💻 ships 🔥", "ships"),
    ],
)
async def test_any_text_is_stored_found_changed_and_forgotten(
    edge: Edge, text: str, query: str
) -> None:
    row = await remember(edge, text)
    found = (await edge.get("/api/memory/search", params={"q": query})).json()
    assert found["meta"]["degraded"] == []
    assert [(hit["id"], hit["content"]) for hit in found["results"]] == [(row["id"], text)]
    assert found["results"][0]["words"] > 0
    changed = await edge.post("/api/memory/modify", {"id": row["id"], "content": f"{text} again"})
    assert changed.json()["content"] == f"{text} again"
    assert await texts(edge) == [f"{text} again"]
    await edge.post("/api/memory/forget", {"id": row["id"]})
    assert await texts(edge) == []


@pytest.mark.parametrize("name", ["team-a", "a:b", 'a"b', "a'b", "a%b", "a b", "名前"])
async def test_any_name_of_agent_and_scope_works_on_every_route(edge: Edge, name: str) -> None:
    made = await edge.post("/api/agents", {"name": name})
    assert made.status_code == 201, made.text
    act = {"agent_id": name}
    row = await remember(edge, "the deploy is on Monday", scope=name, **act)
    asked = {"query": "deploy Monday", "scope": name} | act
    (hit,) = (await edge.post("/api/memory/recall", asked)).json()["results"]
    assert (hit["id"], hit["scope"], hit["agent_id"]) == (row["id"], name, name)
    assert await texts(edge, **act) == ["the deploy is on Monday"]
    gone = await edge.post("/api/memory/delete", {"filters": {"scope": name}} | act)
    assert gone.json() == {"count": 1}
    back = await edge.post("/api/memory/recover", {"id": row["id"]} | act)
    assert back.json()["id"] == row["id"]
    forgotten = await edge.post("/api/memory/forget", {"id": row["id"]} | act)
    assert forgotten.json()["forgotten"] == [row["id"]]
    removed = await edge.request("DELETE", f"/api/agents/{quote(name, safe='')}")
    assert removed.json().get("removed") == name, removed.text


async def test_a_mebibyte_is_changed_kept_and_found(edge: Edge) -> None:
    row = await remember(edge, "short")
    words = " ".join(f"word{number:06d}" for number in range(95_000))
    changed = await edge.post("/api/memory/modify", {"id": row["id"], "content": words})
    assert changed.status_code == 200
    found = (await edge.get("/api/memory/search", params={"q": "word020000"})).json()
    assert [hit["id"] for hit in found["results"]] == [row["id"]]
    assert (await edge.get(f"/api/memory/{row['id']}")).json()["content"] == words
