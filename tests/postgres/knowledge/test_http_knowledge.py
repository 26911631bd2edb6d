"""The knowledge graph over HTTP and by the command line, and its end with an erasure."""

from __future__ import annotations

import base64
import json

import pytest

from erasure import driver
from node.knowledge import community_detection
from node.telemetry.log_lines import describe
from node.validation import one_of
from storage.model import ReadPolicy
from storage.text.entity_names import ENTITY_TYPES
from tests.support.commands import done, run
from tests.support.knowledge_calls import GRAPH, apply, read
from tests.support.mcp_calls import tool
from tests.support.services import Edge, edge, served

__all__ = ["edge", "served"]

pytestmark = pytest.mark.postgres


async def test_what_is_applied_is_read_by_name_by_id_and_by_path(edge: Edge) -> None:
    made = await apply(edge, *GRAPH, source_kind="artifact", source_path="plan.md")
    assert (made["count"], made["dryRun"], made["proposed"]) == (6, False, False)
    entity_id = made["items"][0]["result"]["entityId"]
    listed = await read(edge, "entities", type="project", limit="999")
    assert listed["limit"] == 200
    (summary,) = listed["items"]
    assert summary["entity"]["id"] == entity_id
    counts = ("aspectCount", "attributeCount", "constraintCount", "dependencyCount")
    assert [summary[name] for name in counts] == [2, 1, 1, 1]
    for name in ("Mnemesh", "mnemesh", "The  Memory Node", entity_id):
        assert (await read(edge, "navigation/entity", entity=name)) == summary
    assert (await read(edge, f"entities/{entity_id}")) == summary

    path = {"entity": "mnemesh", "aspect": "runtime", "group": "general", "claim": "db"}
    tree = await read(edge, "navigation/tree", entity="mnemesh")
    (claim,) = tree["items"][-1]["groups"][0]["claims"]
    assert (claim["claimKey"], claim["supersededCount"]) == ("db", 1)
    assert claim["preview"] == "Postgres 17"
    short = await read(edge, "navigation/tree", entity="mnemesh", depth="2", max_aspects="1")
    assert [each["groups"][0]["claims"] for each in short["items"]] == [[]]
    assert short["limits"] == {"depth": 2, "maxAspects": 1, "maxGroups": 20, "maxClaims": 50}
    groups = await read(edge, "navigation/groups", entity="mnemesh", aspect="runtime")
    assert [each["groupKey"] for each in groups["items"]] == ["general"]
    claims = await read(
        edge, "navigation/claims", entity="mnemesh", aspect="runtime", group="General"
    )
    assert claims["items"] == [claim]
    (value,) = (await read(edge, "navigation/attributes", **path))["items"]
    assert (value["content"], value["version"], value["importance"]) == ("Postgres 17", 2, 0.8)
    assert (value["sourceKind"], value["sourcePath"]) == ("artifact", "plan.md")
    memory = (await edge.get(f"/api/memory/{value['memoryId']}")).json()
    assert (memory["content"], memory["type"]) == ("Postgres 17", "semantic")
    versions = (await edge.get("/api/ontology/claims/versions", params=path)).json()
    assert [each["status"] for each in versions["items"]] == ["active", "superseded"]

    links = await read(edge, f"entities/{entity_id}/dependencies", direction="outgoing")
    assert [each["targetEntityName"] for each in links["items"]] == ["Postgres"]
    record = await edge.get(f"/api/ontology/links/{links['items'][0]['id']}/evidence")
    assert [each["event"] for each in record.json()["items"]] == ["created"]
    known = (await edge.post("/api/knowledge/expand", {"entity": "Mnemesh"})).json()
    assert [each["content"] for each in known["claims"]] == ["stays in the EU", "Postgres 17"]
    short = await edge.post("/api/knowledge/expand", {"entity": "Mnemesh", "max_tokens": 4})
    assert (len(short.json()["claims"]), short.json()["leftOut"]) == (1, 1)
    assert (await read(edge, "traversal/status"))["status"] is None
    found = (await edge.post("/api/memory/recall", {"query": "which db for Mnemesh?"})).json()
    assert [each["content"] for each in found["constraints"]] == ["stays in the EU"]
    assert (found["results"][0]["content"], found["results"][0]["claim"]) == (
        "Postgres 17",
        "Mnemesh / runtime / db",
    )
    told = await tool(edge, "recall", {"query": "which db for Mnemesh?"})
    assert told["constraints"] == ["Mnemesh: stays in the EU"]
    last = (await read(edge, "traversal/status"))["status"]
    assert [(each["name"], each["source"]) for each in last["focalEntities"]] == [
        ("Mnemesh", "name")
    ]
    assert (last["traversedEntities"], last["constraintCount"], last["complete"]) == (2, 1, True)
    stats = await read(edge, "stats")
    assert (stats["entityCount"], stats["attributeCount"], stats["dependencyCount"]) == (2, 1, 1)
    for number in range(3):
        await edge.post("/api/memory/remember", {"content": f"Mnemesh grew {number} times"})
    stats = await read(edge, "stats")
    assert (stats["unassignedMemoryCount"], stats["coveragePercent"]) == (3, 40.0)


@pytest.mark.parametrize(
    "path, query, status, error",
    [
        ("navigation/tree", {}, 400, "entity is required"),
        ("navigation/groups", {"entity": "Mnemesh"}, 400, "aspect is required"),
        ("navigation/entity", {"entity": "nothing"}, 404, "Entity not found"),
        ("communities", {"agent_id": "nobody"}, 404, "agent not found: nobody"),
        ("navigation/aspects", {"entity": "\x00"}, 400, "entity must not contain U+0000"),
        ("entities", {"type": "car"}, 400, f'type must be {one_of(ENTITY_TYPES)}, not "car"'),
        (
            "constellation",
            {"types": "person,car"},
            400,
            f'types must be {one_of(ENTITY_TYPES)}, not "car"',
        ),
        ("entities", {"a' OR 1=1": "x"}, 400, "unknown filter: a' OR 1=1"),
        ("entities/00000000000000000000000000000000", {}, 404, "Entity not found"),
    ],
)
@pytest.mark.slow
async def test_a_refused_read_names_its_field(
    edge: Edge, path: str, query: dict[str, str], status: int, error: str
) -> None:
    answer = await edge.get(f"/api/knowledge/{path}", params=query)
    assert (answer.status_code, answer.json()["error"]) == (status, error)


async def test_a_dry_run_leaves_no_trace_and_a_proposal_waits(edge: Edge) -> None:
    url = "/api/ontology/operations/apply"
    change = {"operation": "create_entity", "payload": {"name": "Mnemesh"}, "reason": "a test"}
    tried = (await edge.post(url, change | {"dry_run": True})).json()
    assert (tried["dryRun"], tried["proposal"]["status"]) == (True, "applied")
    log = "/api/ontology/proposals"
    assert (await edge.get(f"{log}/{tried['proposal']['id']}")).status_code == 404
    both = await edge.post(url, change | {"dry_run": True, "propose": True})
    assert both.json()["error"] == "dry_run and propose cannot be combined"

    waiting = await edge.post(log, change)
    assert (waiting.status_code, waiting.json()["status"]) == (201, "pending")
    done = await edge.post(f"{log}/{waiting.json()['id']}/apply", {})
    assert (done.json()["status"], done.json()["result"]["entity"]) == ("applied", "Mnemesh")
    again = await edge.post(f"{log}/{waiting.json()['id']}/apply", {})
    assert (again.status_code, again.json()["error"]) == (409, "Proposal is applied, not pending")

    bad = await edge.post(log, change | {"operation": "nope"})
    place = f"{log}/{bad.json()['id']}"
    assert (await edge.post(f"{place}/apply", {})).status_code == 400
    assert (await edge.get(place)).json()["status"] == "failed"
    unwanted = (await edge.post(log, change)).json()
    rejected = await edge.post(f"{log}/{unwanted['id']}/reject", {"reason": "twice"})
    assert rejected.json()["result"] == {"reason": "twice"}
    listed = (await edge.get(log, params={"status": "rejected"})).json()
    assert [each["id"] for each in listed["items"]] == [unwanted["id"]]


async def test_a_pinned_entity_is_listed_first_until_it_is_unpinned(edge: Edge) -> None:
    await apply(edge, *((("create_entity", {"name": name})) for name in ("First", "Second")))
    pin = "/api/knowledge/entities/First/pin"
    assert (await edge.post(pin)).json()["pinned"] is True
    listed = [each["entity"]["name"] for each in (await read(edge, "entities"))["items"]]
    assert listed == ["First", "Second"]
    assert len((await read(edge, "entities/pinned"))["items"]) == 1
    assert (await edge.request("DELETE", pin)).json()["pinned"] is False
    assert (await read(edge, "entities/pinned"))["items"] == []
    assert (await edge.post("/api/knowledge/entities/Third/pin")).status_code == 404


async def test_assertions_and_names_have_routes_of_their_own(edge: Edge) -> None:
    await apply(edge, *GRAPH)
    log = "/api/ontology/assertions"
    said = {"entity": "Mnemesh", "predicate": "denies", "content": "it is slow", "speaker": "Ann"}
    refused = await edge.post(log, said)
    assert refused.json()["error"] == "evidence or source provenance is required"
    made = await edge.post(log, said | {"source_path": "talk.md"})
    assert made.status_code == 201, made.text
    newer = {"content": "it was slow"}
    later = await edge.post(f"{log}/{made.json()['assertionId']}/supersede", newer)
    place = f"{log}/{later.json()['assertionId']}"
    path = {"entity": "Mnemesh", "aspect": "runtime", "group": "general", "claim": "db"}
    claim = (await read(edge, "navigation/attributes", **path))["items"][0]["id"]
    linked = await edge.post(f"{place}/link-claim", {"attribute": claim})
    assert linked.json()["attributeId"] == claim
    (shown,) = (await edge.get(log, params={"entity": "Mnemesh"})).json()["items"]
    assert (shown["content"], shown["speaker"], shown["claimId"]) == ("it was slow", "Ann", claim)
    assert (await edge.post(f"{place}/archive", {})).json()["archived"] is True
    alias = await edge.post("/api/ontology/entities/Mnemesh/aliases", {"alias": "M Node"})
    assert (alias.status_code, alias.json()["alias"]) == (201, "M Node")
    assert (await read(edge, "navigation/entity", entity="m node"))["entity"]["name"] == "Mnemesh"


async def test_a_claim_tells_what_it_is_based_on(edge: Edge) -> None:
    """By its number, with the evidence of each value, and with all that is about it."""
    path = {"entity": "The Gate", "aspect": "state", "group": "general", "claim": "Main Entry"}
    slot = {"entity": "The Gate", "aspect": "state", "claim_key": "Main  Entry"}
    place, change = "/api/ontology/claims", "/api/ontology/operations/apply"
    values = ("Mode is enabled", "Mode is disabled")
    for value in values:
        body = {"operation": "add_claim_value", "payload": slot | {"value": value}}
        made = (await edge.post(change, body | {"evidence": [{"quote": value}]})).json()
    (clash,) = made["result"]["contradictionIds"]
    said = {"entity": "The Gate", "predicate": "denies", "content": "not so", "source_path": "a.md"}
    said |= {"attribute": made["result"]["attributeId"]}
    quote = (await edge.post("/api/ontology/assertions", said)).json()["assertionId"]

    newer = (await edge.get(f"{place}/version", params=path | {"version": "2"})).json()
    assert (newer["claimKey"], newer["content"]) == ("main_entry", "Mode is disabled")
    missing = await edge.get(f"{place}/version", params=path | {"version": "3"})
    assert (missing.status_code, missing.json()["error"]) == (404, "Claim version not found")
    shown = (await edge.get(f"{place}/evidence", params=path)).json()
    assert [each["evidence"] for each in shown["items"]] == [
        [{"quote": one}] for one in values[::-1]
    ]
    unknown = await edge.get(f"{place}/evidence", params=path | {"claim": "x"})
    assert (unknown.status_code, unknown.json()["error"]) == (404, "Claim path not found")
    known = (await edge.get(f"{place}/explain", params=path)).json()
    assert [each["content"] for each in known["versions"]] == [*values[::-1]]
    assert [each["id"] for each in known["contradictions"]] == [clash]
    assert [each["id"] for each in known["assertions"]] == [quote]
    for kind, row in (
        ("contradictions", known["contradictions"]),
        ("assertions", known["assertions"]),
    ):
        assert (await edge.get(f"/api/ontology/{kind}/{row[0]['id']}")).json() == row[0]
        assert (await edge.get(f"/api/ontology/{kind}/{'0' * 32}")).status_code == 404


async def test_proposals_are_reviewed_before_a_decision(edge: Edge) -> None:
    """With their sources, values that exclude each other, and what a merge would move."""
    text = "x" * 2_000 + " the harbour opens at six " + "y" * 2_000
    memory = (await edge.post("/api/memory/remember", {"content": text})).json()
    slot = {"entity": "Harbour", "aspect": "hours", "claim": "opens"}
    log = "/api/ontology/proposals"
    given = [
        {"operation": "set_claim_value", "payload": slot | {"value": value}, "evidence": evidence}
        for value, evidence in (("six", [{"quote": "opens at six"}]), ("seven", [{"quote": "hm"}]))
    ]
    given[0] |= {"source_kind": "memory", "source_id": memory["id"]}
    given.append({"operation": "create_entity", "payload": {"name": "Pier"}, "source_path": "a.md"})
    made = await edge.post(f"{log}/batch", {"proposals": given})
    assert (made.status_code, made.json()["count"]) == (201, 3)
    found = []
    for each in made.json()["items"]:
        (item,) = (await edge.get(f"{log}/{each['id']}/evidence")).json()["items"]
        found.append((item["kind"], item["memoryId"], len(item["excerpt"])))
    assert found == [
        ("memory", memory["id"], 1_200),
        ("provided_quote", None, 2),
        ("unresolved", None, 0),
    ]
    (clash,) = (await edge.get(f"{log}/conflicts")).json()["items"]
    assert {each["value"] for each in clash["values"]} == {"six", "seven"}

    await apply(edge, *GRAPH, ("create_entity", {"name": "Mnemesh"}))
    repair = f"{log}/repair"
    assert (await edge.post(f"{repair}/duplicates", {})).json()["items"] == []
    plan = {"entity": "Mnemesh", "sources": ["Postgres"]}
    blocked = await edge.post(f"{repair}/merge-plan", plan)
    assert (blocked.status_code, blocked.json()["error"][:13]) == (409, "Merge blocked")
    moved = (await edge.post(f"{repair}/merge-plan", plan | {"force": True})).json()
    assert [each["name"] for each in moved["mergedEntities"]] == ["Postgres"]
    assert (await read(edge, "stats"))["entityCount"] == 2
    names = "/api/ontology/entities/Mnemesh/aliases"
    (alias,) = (await edge.get(names)).json()["items"]
    assert (await edge.request("DELETE", f"{names}/{alias['id']}")).status_code == 200
    assert (await edge.get(names)).json()["items"] == []


@pytest.mark.slow
async def test_communities_are_groups_that_are_linked_with_each_other(edge: Edge) -> None:
    groups = ("Harbour", "Pilot", "Tide"), ("Garden", "Rose", "Spade", "Fence")
    links = [(one, other) for group in groups for one in group for other in group if one < other]
    for one, other in (*links, ("Harbour", "Garden")):
        ends = {"source_entity": one, "target_entity": other}
        await apply(edge, ("create_link", ends | {"link_type": "uses", "strength": 0.9}))
    found = (await read(edge, "communities"))["items"]
    assert [(each["name"], each["member_count"]) for each in found] == [
        ("Garden", 4),
        ("Harbour", 3),
    ]
    assert found[1]["summary"] == "Harbour, Pilot, Tide (uses)"
    assert 0.8 < found[0]["cohesion"] < 1
    edge.world.pass_time(hours=1)
    assert (await read(edge, "communities"))["items"] == found
    await apply(edge, ("archive_entity", {"entity": "Harbour"}))
    later = (await read(edge, "communities"))["items"]
    assert (later[0]["cohesion"], later[0]["member_count"]) == (1.0, 4)
    assert later[0]["updated_at"] > found[0]["updated_at"]
    await apply(
        edge, *(("archive_entity", {"entity": name}) for name in (*groups[0][1:], *groups[1]))
    )
    assert (await read(edge, "communities"))["items"] == []


async def test_hygiene_names_empty_and_equal_entities_and_changes_nothing(edge: Edge) -> None:
    await apply(edge, *GRAPH)
    for kind in ("tool", "concept"):
        await apply(edge, ("create_entity", {"name": "Mercury", "entity_type": kind}))
    counts = "SELECT (SELECT count(*) FROM entities), (SELECT count(*) FROM ontology_proposals)"
    before = await edge.world.rows(counts)
    found = await read(edge, "hygiene")
    reasons = {(each["name"], each["reason"]) for each in found["suspiciousEntities"]}
    assert reasons == {("Mercury", "nothing_known")}
    (same,) = found["duplicateEntities"]
    assert (same["canonicalName"], sorted(same["types"])) == ("mercury", ["concept", "tool"])
    assert await edge.world.rows(counts) == before


async def test_the_constellation_has_the_graphs_that_agents_share(edge: Edge) -> None:
    """An isolated agent sees its own alone; an operator sees the shared ones, too."""
    for name, policy in (("ann", "isolated"), ("bob", "shared"), ("eve", "isolated")):
        await edge.world.agent(name, ReadPolicy(policy))
        await apply(edge, *GRAPH, ("create_entity", {"name": f"{name}'s boat"}), agent_id=name)
    said = {"entity": "Mnemesh", "aspect": "a", "claim_key": "b", "value": "x" * 200}
    await apply(edge, ("add_claim_value", said), agent_id="ann", propose=True)

    drawn = await read(edge, "constellation", agent_id="ann", limit="1001")
    assert drawn["limit"] == 1000
    assert {each["agent"] for each in drawn["entities"]} == {"ann", "bob"}
    assert len(drawn["dependencies"]) == 2
    named = {(each["agent"], each["name"]): each for each in drawn["entities"]}
    own = named["ann", "Mnemesh"]
    claims = [one["content"] for each in own["aspects"] for one in each["attributes"]]
    assert sorted(claims) == ["Postgres 17", "stays in the EU"]
    (waiting,) = drawn["proposals"]
    assert (waiting["targetEntityName"], waiting["preview"]) == ("Mnemesh", "x" * 137 + "...")
    assert drawn["metadata"]["proposals"]["pending"] == 1

    network = await read(edge, "network", agent_id="ann")
    points = [(each["agent"], each["name"]) for each in network["entities"]]
    assert sorted(points) == sorted(named)
    lines = {(points[source], points[target], *rest) for source, target, *rest in network["links"]}
    wanted = (("ann", "Mnemesh"), ("ann", "Postgres"), "uses", 0.5)
    assert (wanted in lines, len(lines)) == (True, 2)
    assert (await read(edge, "network", agent_id="ann", limit="1"))["links"] == []
    alone = await read(edge, "constellation", agent_id="ann", entity=own["id"])
    assert alone["entities"] == [own]

    token = edge.token("agent", {"agent": "ann"})
    bound = (await edge.get("/api/knowledge/constellation", token=token)).json()
    assert {each["agent"] for each in bound["entities"]} == {"ann"}
    bound = (await edge.get("/api/knowledge/network", token=token)).json()
    assert {each["agent"] for each in bound["entities"]} == {"ann"}
    foreign = {"entity": named["bob", "Mnemesh"]["id"]}
    refused = await edge.get("/api/knowledge/constellation", token=token, params=foreign)
    assert (refused.status_code, refused.json()["error"]) == (404, "Entity not found")
    few = await read(edge, "constellation", agent_id="ann", types="project")
    assert ({each["name"] for each in few["entities"]}, few["dependencies"]) == ({"Mnemesh"}, [])
    known = await read(edge, "constellation", agent_id="ann", min_mentions="1")
    assert {each["name"] for each in known["entities"]} == {"Postgres"}


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["agent", "project"])
async def test_an_erasure_removes_the_graph_and_counts_it(edge: Edge, kind: str) -> None:
    red = await edge.world.project("red")
    await edge.world.agent("bob", project_id=red)
    await edge.world.agent("eve")
    await apply(edge, *GRAPH, agent_id="bob")
    await apply(edge, *GRAPH, agent_id="eve")
    report = (await edge.get("/api/agents/bob/report")).json()["records"]
    assert (report["pg.entities"], report["pg.entity_attributes"]) == (2, 3)
    scope = {"kind": kind, "id": "bob" if kind == "agent" else "red"}
    begun = await edge.post("/api/erasures", {"scope": scope})
    erasure_id = begun.json()["erasure_id"]
    await driver.drive(edge.services.erasure, erasure_id)
    envelope = (await edge.get(f"/api/erasures/{erasure_id}/certificate")).json()
    tiers = json.loads(base64.b64decode(envelope["payload"]))["predicate"]["tiers"]
    found = {name: tier["removed"] for name, tier in tiers.items() if tier["removed"]}
    wanted = {
        "pg.graphs": 1,
        "pg.entities": 2,
        "pg.entity_aliases": 1,
        "pg.entity_aspects": 2,
        "pg.entity_attributes": 3,
        "pg.entity_dependencies": 1,
        "pg.entity_dependency_history": 1,
        "pg.ontology_proposals": 6,
        "pg.memory_entity_mentions": 2,
    }
    assert {name: found.get(name) for name in wanted} == wanted
    assert await edge.world.value("SELECT count(*) FROM entities") == 2
    assert (await read(edge, "stats", agent_id="eve"))["entityCount"] == 2


@pytest.mark.slow
async def test_the_log_ends_with_the_history_of_memories(edge: Edge) -> None:
    world = edge.world
    await apply(edge, *GRAPH)
    await edge.post(
        "/api/ontology/proposals", {"operation": "create_entity", "payload": {"name": "Later"}}
    )
    assert (await world.retention().sweep())["graphHistoryPurged"] == 0
    world.pass_time(days=181)
    assert (await world.retention().sweep())["graphHistoryPurged"] == 7
    left = (await edge.get("/api/ontology/proposals")).json()["items"]
    assert [each["status"] for each in left] == ["pending"]
    assert (await read(edge, "stats"))["entityCount"] == 2


@pytest.mark.slow
async def test_the_command_line_builds_and_shows_a_graph(served: Edge) -> None:
    lines = [json.dumps({"operation": name, "payload": payload}) for name, payload in GRAPH]
    bad = [*lines[:2], "{}", *lines[2:]]
    refused = await run(served, "ontology", "stream", "apply", "-", stdin="\n".join(bad))
    assert (refused.exit_code, refused.stderr.startswith("Error: line 3: ")) == (1, True)
    broken = "\n".join([*lines[:2], "", '{"operation": "nope", "payload": {"a": 1}}'])
    refused = await run(served, "ontology", "stream", "apply", "-", stdin=broken)
    assert refused.stderr.startswith("Error: line 4: Unsupported ontology"), refused.stderr
    unwritable = '{"operation": "create_entity", "payload": {"name": "a\\u0000b"}}'
    refused = await run(
        served, "ontology", "stream", "apply", "-", stdin=f"{lines[0]}\n{unwritable}"
    )
    assert refused.stderr.startswith("Error: line 2: payload contains a char"), refused.stderr
    surrogate = unwritable.replace("u0000", "ud800")
    refused = await run(served, "ontology", "stream", "apply", "-", stdin=surrogate)
    assert ": line 1: " in refused.stderr, refused.stderr
    assert (await done(served, "knowledge", "entities"))["items"] == []

    stream = ("ontology", "stream", "apply", "-")
    both = await run(served, *stream, "--dry-run", "--propose", stdin="\n".join(lines))
    assert (both.exit_code, both.stderr) == (1, "Error: dry_run and propose cannot be combined\n")

    turn = {"content": "Harbour uses Tide Table.", "sequence": "plan.md", "position": 0}
    await served.post("/api/memory/remember", turn)
    said = await run(served, "ontology", "extract", "plan.md", "--lines")
    tried = await run(served, *stream, "--dry-run", stdin=said.stdout)
    assert tried.stdout == "possible  1 operations\n", said.stdout
    applied = await run(served, "ontology", "stream", "apply", "-", stdin="\n".join(lines))
    assert applied.stdout == "applied  6 operations\n"
    shown = await run(served, "knowledge", "tree", "Mnemesh")
    assert "  runtime\n    general\n      db: Postgres 17\n" in shown.stdout
    for verb in (["entity", "Mnemesh"], ["groups", "Mnemesh", "runtime"], ["hygiene"]):
        assert (await run(served, "knowledge", *verb)).exit_code == 0
    report = await served.get("/api/knowledge/hygiene", token=served.token("admin"))
    assert await done(served, "knowledge", "hygiene") == report.json()
    told = await run(served, "knowledge", "claims", "Mnemesh", "runtime", "general")
    assert "Postgres 17" in told.stdout

    claim = ("Mnemesh", "runtime", "db")
    tried = await run(served, "ontology", "claim", "set", *claim, "SQLite", "--dry-run")
    assert tried.stdout.splitlines() == [
        "operation  set_claim_value",
        "status     valid; nothing was changed",
    ]
    blank = await run(served, "ontology", "entity", "create", "")
    assert blank.stderr == "Error: payload.name is required\n"
    proposed = await done(
        served, "ontology", "claim", "set", *claim, "SQLite", "--propose", "--evidence", "so said"
    )
    proposal = proposed["proposal"]
    assert proposal["evidence"] == [{"quote": "so said"}]
    assert "pending" in (await run(served, "ontology", "proposals", "list")).stdout
    assert "SQLite" in (await run(served, "ontology", "proposals", "show", proposal["id"])).stdout
    await done(served, "ontology", "proposals", "apply", "--all")
    versions = (await done(served, "ontology", "claim", "versions", *claim))["items"]
    assert [each["content"] for each in versions] == ["SQLite", "Postgres 17", "Postgres 16"]
    restored = await run(served, "ontology", "claim", "undo", *claim)
    assert restored.exit_code == 0, restored.output
    values = await run(served, "knowledge", "attributes", *claim[:2], "general", "db")
    assert "Postgres 17" in values.stdout
    assert (await done(served, "ontology", "contradictions"))["items"] == []

    await done(served, "ontology", "claim", "set", "Mnemesh", "platform", "os", "Linux")
    await done(served, "ontology", "aspect", "merge", "Mnemesh", "runtime", "platform")
    shown = await run(served, "knowledge", "tree", "Mnemesh")
    assert ("platform" in shown.stdout, "os: Linux" in shown.stdout) == (False, True)


@pytest.mark.slow
async def test_all_proposals_are_applied_oldest_first_also_from_several_pages(
    served: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.cli.knowledge.ontology.PAGE", 2)
    claim = ("Harbour", "runtime", "db")
    for value in "abc":
        await done(served, "ontology", "claim", "set", *claim, value, "--propose")
        served.world.pass_time(seconds=1)

    await run(served, "ontology", "proposals", "apply", "--all")

    versions = (await done(served, "ontology", "claim", "versions", *claim))["items"]
    assert [each["content"] for each in versions] == ["c", "b", "a"]


async def test_a_failed_detection_of_communities_logs_its_reason(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(community_detection, "PROGRAM", ("sh", "-c", "exit 3"))
    assert await community_detection._louvain([]) is None
    assert [describe(each)["message"] for each in caplog.records] == [
        "the detection of communities failed, the former ones stay: exit status 3"
    ]
