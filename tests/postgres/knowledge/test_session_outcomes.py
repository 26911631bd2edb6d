"""What the knowledge graph takes from sessions: weights, health, checkpoints and summaries."""

from __future__ import annotations

import base64
import json
from collections.abc import Sequence
from typing import Any

import pytest

from erasure import driver
from storage.rows.memory.sessions import LoggedContext, SessionKey
from tests.support.knowledge_calls import apply, read
from tests.support.memory_calls import post
from tests.support.model_claims import raw, store
from tests.support.port import Port, port
from tests.support.services import Edge, edge

__all__ = ["edge", "port"]

pytestmark = pytest.mark.slow


async def claim(edge: Edge, aspect: str = "hours", weight: float = 0.5, **user: Any) -> str:
    """A claim about Harbour in an aspect of this weight; its id."""
    slot = {"entity": "Harbour", "aspect": aspect}
    made = await apply(
        edge,
        ("set_claim_value", slot | {"claim_key": "what", "value": f"{aspect} begin at dawn"}),
        ("create_aspect", slot | {"weight": weight}),
        **user,
    )
    return str(made["items"][0]["result"]["memoryId"])


async def session(
    edge: Edge,
    memory: str | None = None,
    matches: Sequence[bool] = (),
    *,
    section: str | None = "memories",
    user_id: str | None = None,
) -> None:
    """Reopen and end a session whose prompts did or did not match a memory."""
    edge.world.pass_time(seconds=1)
    sessions = edge.services.sessions
    key = SessionKey(edge.services.agents.resolve("default").id, None, user_id, "s")
    started, now = await sessions.start(key), edge.world.now[0]
    for matched in matches:
        sessions.record(
            LoggedContext(started.id, 0, 9, 99, 1, now, [raw(memory or "")], [section], [matched])
        )
    await sessions.end(key)


async def weights(edge: Edge) -> list[float]:
    rows = await edge.world.rows("SELECT weight FROM entity_aspects ORDER BY name, graph_id")
    return [round(row[0], 4) for row in rows]


async def test_matches_of_injected_memories_raise_their_aspects_once(edge: Edge) -> None:
    usual, high, unseen = [
        await claim(edge, name, weight) for name, weight in (("a", 0.5), ("b", 0.99), ("c", 0.5))
    ]
    await session(edge, usual, [False, True, True, True])
    await session(edge, high, [True] * 4)
    await session(edge, unseen, [True] * 3, section=None)
    assert await weights(edge) == [0.56, 1.0, 0.5]
    totals = await read(edge, "stats")
    names = ("feedbackUpdatedAspectCount", "maxWeightAspectCount", "minWeightAspectCount")
    assert [totals[name] for name in names] == [2, 1, 0]


async def test_a_session_changes_only_its_users_graph(edge: Edge) -> None:
    general, own = await claim(edge), await claim(edge, user_id="u1")
    await session(edge, general, [True], user_id="u1")
    await session(edge, general, [True], user_id="u2")
    await session(edge, own, [True, True], user_id="u1")
    assert await weights(edge) == [0.5, 0.54]
    for user, count in (("u1", 1), ("u2", 0)):
        found = await read(edge, "entities/health", min_comparisons=1, user_id=user)
        assert len(found["items"]) == count


async def test_stale_aspects_decay_at_every_tenth_session_down_to_the_floor(edge: Edge) -> None:
    for name, weight in (("a", 0.102), ("b", 0.5), ("c", 0.1), ("d", 0.05)):
        await claim(edge, name, weight)
    edge.world.pass_time(days=15)
    await claim(edge, "fresh", 0.5)
    for _ in range(9):
        await session(edge)
    assert await weights(edge) == [0.102, 0.5, 0.1, 0.05, 0.5]
    await session(edge)
    assert await weights(edge) == [0.1, 0.495, 0.1, 0.05, 0.5]
    edge.configure(knowledge={"feedback": {"decay_interval_sessions": 1}})
    edge.world.pass_time(days=13)
    await session(edge)
    assert await weights(edge) == [0.1, 0.495, 0.1, 0.05, 0.5]
    edge.world.pass_time(days=2)
    await session(edge)
    assert await weights(edge) == [0.1, 0.49, 0.1, 0.05, 0.495]


async def test_health_has_the_win_rate_and_its_trend_and_goes_with_the_entity(edge: Edge) -> None:
    memory = await claim(edge)
    for won in (False, False, True, True):
        assert len((await read(edge, "entities/health", min_comparisons=4))["items"]) == 0
        await session(edge, memory, [won])
    (found,) = (await read(edge, "entities/health"))["items"]
    names = ("entityName", "comparisonCount", "winRate", "avgMargin", "trend")
    assert [found[name] for name in names] == ["Harbour", 4, 0.5, 0.0, "improving"]
    assert (await read(edge, "entities/health", since="2027-01-01T00:00:00Z"))["items"] == []
    await post(edge, "memory/forget", id=memory)
    assert await edge.world.value("SELECT count(*) FROM entity_comparisons") == 0


async def test_sessions_about_an_entity_expand_it_and_start_a_traversal(edge: Edge) -> None:
    await claim(edge)
    for key, text in (("old", "Is the Harbour open?"), ("new", "Harbour fees"), ("other", "Hello")):
        edge.world.pass_time(days=10)
        await post(
            edge, "sessions/append", session=key, messages=[{"role": "user", "content": text}]
        )
        await post(edge, "sessions/end", session=key, summary=f"About {key} things")

    async def keys(entity: str = "harbour", **given: Any) -> list[str]:
        found = await post(edge, "knowledge/expand/session", entity=entity, **given)
        return [each["sessionKey"] for each in found["summaries"]]

    assert await keys() == ["new", "old"]
    assert await keys(session="old") == ["old"]
    assert await keys(since="2026-08-15T00:00:00Z") == ["new"]
    assert await keys(time_range="last_week") == await keys("Nobody") == []
    assert await keys(user_id="u1") == []
    found = await post(edge, "knowledge/expand", entity="Harbour")
    assert [each["content"] for each in found["sessions"]] == [
        "About new things",
        "About old things",
    ]
    assert len(found["memories"]) == 2
    tight = await post(edge, "knowledge/expand", entity="Harbour", max_tokens=9)
    assert [len(tight[name]) for name in ("claims", "sessions", "memories")] == [1, 1, 0]

    for key, source, count in (("old", "checkpoint", 1), ("other", "session_key", 0)):
        await post(edge, "memory/recall", query="when does it open?", session_key=key)
        status = (await read(edge, "traversal/status"))["status"]
        assert (status["source"], len(status["focalEntities"])) == (source, count)
    assert (await post(edge, "ontology/extract", source="session:old"))["textCount"] == 2


async def test_a_hint_finds_its_memory_until_the_text_changes(edge: Edge) -> None:
    memory = await store(edge, "Under the blue pot", hints=["Where is the spare key?"])
    await store(edge, "The spare tyre is flat")
    await store(edge, "In the shed", hints=["Where is the spare key?"], user_id="u1")

    async def best() -> Any:
        found = await post(edge, "memory/recall", query="spare keys", explain=True)
        assert "In the shed" not in str(found)
        return found["results"][0]

    hit = await best()
    assert (hit["id"], hit["score"], "hint" in hit["explain"]) == (memory, 0.75, True)
    await post(edge, "memory/modify", id=memory, content="Water the blue pot", general=True)
    assert (await best())["id"] != memory
    for hints in (["?!"], ["why"] * 9):
        refused = await edge.post(
            "/api/memory/remember", {"content": "x", "hints": hints, "general": True}
        )
        assert (refused.status_code, "hints" in refused.text) == (400, True)


async def test_hints_are_exported_imported_and_found_by_a_subject_search(edge: Edge) -> None:
    memory = await store(edge, "Under the blue pot", hints=["Where is Annika's key?"])
    found = await post(edge, "subjects/search", words=["annika"])
    assert [each["id"] for each in found["memories"]] == [memory]
    line = (await edge.get("/api/memory/export")).json() | {"to_agent": "new", "adopt": True}
    await edge.post("/api/agents", {"name": "new", "read_policy": "isolated"})
    headers = {"Content-Type": "application/x-ndjson"}
    await edge.request("POST", "/api/memory/import", content=json.dumps(line), headers=headers)
    (hit,) = (await post(edge, "memory/recall", query="Annika's key", agent_id="new"))["results"]
    assert (hit["content"], hit["agent"], hit["score"]) == ("Under the blue pot", "new", 0.75)


async def test_a_link_belongs_to_an_aspect_also_after_merges(edge: Edge) -> None:
    await claim(edge, "pilots")
    link = {"source_entity": "Harbour", "link_type": "uses", "target_entity": "Tug"}
    made = await apply(
        edge,
        ("create_link", link | {"aspect": "pilots"}),
        ("create_aspect", {"entity": "Harbour", "aspect": "fleet"}),
        ("merge_aspects", {"entity": "Harbour", "aspect": "fleet", "sources": ["pilots"]}),
        ("create_entity", {"name": "Port"}),
        ("create_aspect", {"entity": "Port", "aspect": "fleet"}),
        ("merge_entities", {"entity": "Port", "sources": ["Harbour"]}),
    )
    (found,) = (await read(edge, "entities/Port/dependencies"))["items"]
    assert found["aspectId"] == made["items"][4]["result"]["aspectId"]
    unknown = {"operation": "create_link", "payload": link | {"aspect": "tides"}}
    assert (await edge.post("/api/ontology/operations/apply", unknown)).status_code == 404


@pytest.mark.parametrize("scope", ["user", "selection"])
async def test_an_erasure_removes_hints_and_comparisons(
    edge: Edge, scope: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.privacy.operations.waiting.WAIT_S", 0.0)
    facts = {"entities": [{"name": "Harbour"}], "apply": True}
    memory = await store(edge, "Harbour is near", hints=["Where?"], facts=facts, user_id="u1")
    await session(edge, memory, [True], user_id="u1")
    given = {"user_id": "u1", "wait": False} if scope == "user" else {"memories": [memory]}
    erasure = (await post(edge, f"erasures/{scope}", **given))["erasure_id"]
    await driver.drive(edge.services.erasure, erasure)
    envelope = (await edge.get(f"/api/erasures/{erasure}/certificate")).json()
    tiers = json.loads(base64.b64decode(envelope["payload"]))["predicate"]["tiers"]
    for table in ("memory_hints", "entity_comparisons"):
        assert tiers[f"pg.{table}"]["removed"] == 1
        assert not await edge.world.rows(f"SELECT FROM {table}")


async def test_the_contexts_of_real_prompts_are_fed_back(edge: Edge) -> None:
    await claim(edge)
    await post(edge, "sessions/start", session="s")
    for _ in range(3):
        await post(edge, "context", query="Do the Harbour's hours begin at dawn?", session="s")
    await post(edge, "sessions/end", session="s")
    assert await weights(edge) == [0.56]


async def test_the_client_stores_hints(port: Port) -> None:
    async with port.client() as client:
        await client.remember("Under the blue pot", hints="Where is the spare key?")
        (hit,) = (await client.recall("spare key")).hits
    assert (hit.content, hit.score) == ("Under the blue pot", 0.75)
