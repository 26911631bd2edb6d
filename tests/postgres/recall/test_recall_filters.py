"""Filters of a recall: one meaning for residents and rows, and refusals by name."""

from __future__ import annotations

import random
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import numpy as np
import pytest
import trio

from node.search import finder
from storage.filter_columns import conditions_of
from storage.filters import Filters, passes
from storage.kernels.tables import Part, Scope, matching_rows
from storage.metadata import conditions_text, metadata_text
from storage.model import Memory, MemoryKind, ReadPolicy, Resident, Viewer, Visibility
from storage.postgres.pool import Tx
from storage.row_table import small_part
from storage.rows.memory import memories
from storage.rows.search import full_text
from storage.text.question import USERS
from storage.text.traits import LENGTH
from tests.support.memory import START, World
from tests.support.seeds import each_seed
from tests.support.services import Edge, edge

__all__ = ["edge"]

pytestmark = pytest.mark.postgres

AGENTS = [bytes([number]) * 16 for number in range(1, 4)]
PROJECTS = [bytes([number]) * 16 for number in range(11, 13)]
TAGS = ("ops", "web", 'a"b', "c,d")
VALUES = (None, True, 1, 1.0, 0.1, 2**60, 1e23, "", "Z", "a", "é", "10", [1, True], {"a": [1]}, {})
KINDS = (MemoryKind.CELL, MemoryKind.L1, MemoryKind.L2, MemoryKind.BEACON)


def near_start(rng: random.Random) -> datetime:
    """A moment around START with microseconds, often exactly on a millisecond."""
    micros = rng.randrange(-3_000, 3_000)
    return START + timedelta(microseconds=micros - micros % rng.choice([1, 1000]))


def a_row(rng: random.Random, number: int) -> Memory:
    return Memory(
        id=number.to_bytes(16, "big"),
        kind=rng.choice(KINDS),
        agent_id=rng.choice(AGENTS),
        project_id=rng.choice([None, *PROJECTS]),
        content="the harbour opens",
        normalized_content="the harbour opens",
        content_hash=None,
        created_at=near_start(rng),
        updated_at=START,
        origin_node=bytes(16),
        agent_epoch=1,
        project_epoch=0,
        hlc=number,
        type=rng.choice(["fact", "decision"]),
        tags=tuple(rng.sample(TAGS, rng.randrange(len(TAGS)))),
        who=rng.choice([None, "eve", "bob"]),
        importance=rng.choice([0.0, 0.1, 0.3, 0.5, 0.7, 1.0]),
        pinned=rng.random() < 0.5,
        visibility=rng.choice([Visibility.GLOBAL, Visibility.PRIVATE]),
        scope_label=rng.choice([None, "team-a", "a:b"]),
        source_type=rng.choice([None, "file", "turn", "session-summary"]),
        source_id=rng.choice([None, "a.md", "b.md"]),
        sequence=rng.choice([None, "talk"]),
        metadata=metadata_text({"n": rng.choice(VALUES), "repository": rng.choice(VALUES[6:10])})
        if rng.random() < 0.7
        else None,
    )


def some(rng: random.Random, values: Any) -> frozenset[Any]:
    return (
        frozenset(rng.sample(list(values), rng.randrange(1, 3)))
        if rng.random() < 0.3
        else (frozenset())
    )


def a_filter(rng: random.Random) -> Filters:
    def maybe(value: Any) -> Any:
        return value if rng.random() < 0.2 else None

    return Filters(
        agents=some(rng, AGENTS),
        projects=some(rng, PROJECTS),
        kinds=some(rng, KINDS),
        types=some(rng, ["fact", "decision", "none"]),
        tags=some(rng, TAGS),
        who=some(rng, ["eve", "bob"]),
        any_tags=maybe(some(rng, TAGS)) or frozenset(),
        not_tags=maybe(some(rng, TAGS)) or frozenset(),
        not_types=maybe(some(rng, ["fact", "none"])) or frozenset(),
        not_who=maybe(some(rng, ["eve", "bob"])) or frozenset(),
        not_agents=maybe(some(rng, AGENTS)) or frozenset(),
        since=maybe(near_start(rng)),
        until=maybe(near_start(rng)),
        importance_min=maybe(rng.choice([0.0, 0.1, 0.3, 0.7])),
        pinned=maybe(rng.random() < 0.5),
        visibility=maybe(rng.choice([Visibility.GLOBAL, Visibility.PRIVATE])),
        scope_label=maybe(rng.choice(["team-a", "a:b"])),
        source_type=maybe("file"),
        source_id=maybe("a.md"),
        sequence=maybe("talk"),
        metadata=maybe(conditions_text({"n": a_condition(rng)})),
        repository=maybe("a"),
        unassigned=rng.random() < 0.5,
    )


def a_condition(rng: random.Random) -> Any:
    """A value that must be equal, or a comparison with one."""
    comparison = rng.choice([None, "$ne", "$gt", "$gte", "$lt", "$lte", "$in", "$nin"])
    if comparison in ("$in", "$nin"):
        return {comparison: rng.sample(VALUES, 3)}
    if comparison in (None, "$ne"):
        value = rng.choice(VALUES)
        return {"$ne": value} if comparison else value
    return {comparison: rng.choice([each for each in VALUES if type(each) in (int, float, str)])}


async def test_a_caller_has_one_slow_search_at_a_time(world: World, monkeypatch) -> None:
    """Conditions are checked for each row, and other recalls do not wait."""
    monkeypatch.setattr(finder, "INLINE_S", -1.0)
    ann = await world.agent("ann")
    await world.store(ann, "the harbour opens", metadata=metadata_text({"year": 2024}))
    recent = Filters(metadata=conditions_text({"year": {"$ne": 2020}}))
    ended = trio.Event()

    async def search(task_status: trio.TaskStatus[None]) -> None:
        async with world.searching.metadata_searches.take(ann.id):
            task_status.started()
            await ended.wait()

    async with trio.open_nursery() as nursery:
        await nursery.start(search)
        waiting = await world.recall(ann, "harbour", filters=recent, deadline_s=0.2)
        assert (waiting.hits, "hot: deadline" in waiting.degraded) == ((), True)
        assert len((await world.recall(ann, "harbour")).hits) == 1
        ended.set()
    assert len((await world.recall(ann, "harbour", filters=recent)).hits) == 1


async def test_a_search_that_was_too_late_is_not_repeated(world: World, monkeypatch) -> None:
    """Without the cold index, a recall searches the residents again beside the rows."""
    monkeypatch.setattr(finder, "INLINE_S", -1.0)
    ann = await world.agent("ann")
    await world.store(ann, "the harbour opens", metadata=metadata_text({"year": 2024}))
    recent = Filters(metadata=conditions_text({"year": {"$ne": 2020}}))
    world.context.residency.state.mark_cold()
    world.context.cold.report_damage(OSError())
    late = await world.recall(ann, "harbour", filters=recent, deadline_s=1e-9)
    assert "hot: deadline" in late.degraded


@each_seed([1, 2])
def test_the_columns_reject_what_the_records_do(seed: int) -> None:
    rng = random.Random(seed)
    records = [Resident.of(a_row(rng, number), bytes(16)) for number in range(300)]
    table = small_part(records, [0.0] * len(records), 0.0).table
    all_rows = np.arange(len(records), dtype=np.int32)
    for _ in range(200):
        filters = replace(a_filter(rng), agents=frozenset(), metadata=None, scope_label=None)
        if filters.has_choices:
            continue
        rows = matching_rows(table, table.size, all_rows, conditions_of(filters))
        part = Part(table, table.size, np.ones(1, np.int8), len(rows), rows=rows)
        found = Scope([part], 0, *filters.period_ms).with_traits(LENGTH)
        assert found.tolist() == [at for at, each in enumerate(records) if passes(each, filters)]


async def test_only_the_hits_of_a_rare_tag_are_checked(world: World, monkeypatch) -> None:
    ann = await world.agent("ann")
    for number in range(20):
        await world.store(ann, f"harbour note {number}", tags=("usual",))
    rare = await world.store(ann, "the harbour opens", tags=("rare",))
    checked = set()

    def noting(memory: Resident, filters: Filters) -> bool:
        if filters.tags:
            checked.add(memory.id)
        return passes(memory, filters)

    monkeypatch.setattr("node.search.prepared_query.passes", noting)
    found = await world.found(ann, "harbour", filters=Filters(tags=frozenset(["rare"])))
    assert found == checked == {rare.id}


async def test_a_tag_that_passes_the_column_by_chance_is_no_hit(world: World) -> None:
    ann = await world.agent("ann")
    await world.store(ann, "the harbour", tags=tuple(f"tag {n}" for n in range(64)))
    rare = await world.store(ann, "the harbour opens", tags=("rare",))
    found = await world.found(
        ann, "the harbour", filters=Filters(tags=frozenset(["rare"])), limit=1
    )
    assert found == {rare.id}


@pytest.mark.parametrize("user", [None, "eve"])
@pytest.mark.slow
async def test_a_question_names_the_same_speakers_in_ram_and_cold(world: World, user) -> None:
    ann = (await world.agent("ann")).for_user(user)
    names = [
        f"{first} {last}"
        for first in ("Jo", "Émile", "Иван")
        for last in ("Ash", "Elm", "Fir", "Oak")
    ]
    for who in (*names, "user"):
        await world.store(ann, "The budget looks fine", who=who, user_id=user)
    untagged = Filters(tags=frozenset(["none has it"]))

    async def named() -> list[frozenset[str]]:
        asked = [f"What did {who} say about the budget?" for who in (*names, "I")]
        found = [await world.recall(ann, each, filters=untagged) for each in asked]
        return [each.prepared.question.speakers for each in found]

    in_ram = await named()
    assert in_ram == [*({who} for who in names), USERS]
    residency = world.context.residency
    residency.evict([each.id for each in residency.graph.residents()])
    assert await world.context.cold.catch_up()
    assert await named() == in_ram


@pytest.mark.slow
async def test_cold_rows_exactly_on_until_hide_no_earlier_one(world: World) -> None:
    ann = await world.agent("ann")
    early = await world.store(ann, "blue paint", created_at=START - timedelta(milliseconds=1))
    for number in range(60):
        await world.store(ann, f"Order {number} of blue paint was shipped", created_at=START)
    residency = world.context.residency
    residency.evict([each.id for each in residency.graph.residents()])
    assert await world.context.cold.catch_up()
    options = {"filters": Filters(until=START), "fast": True, "limit": 1}
    assert await world.found(ann, "order of blue paint shipped", **options) == {early.id}


@pytest.mark.slow
@each_seed(range(3))
async def test_both_searches_of_rows_and_the_twin_agree_on_random_filters(
    world: World, seed: int
) -> None:
    rng = random.Random(seed)
    rows = [a_row(rng, number) for number in range(1, 201)]
    vector = np.ones(world.context.embedder.dimension, np.float32)
    vector /= np.linalg.norm(vector)
    model = world.context.embedder.model_id
    reader = Viewer(AGENTS[0], ReadPolicy.SHARED, projects=frozenset(PROJECTS), project=PROJECTS[0])
    readable = {
        row.id
        for row in rows
        if row.agent_id == reader.agent_id
        or (row.visibility is Visibility.GLOBAL and row.project_id == reader.project)
    }

    async def fill(tx: Tx) -> None:
        for row in rows:
            await memories.insert(tx, row)
            await memories.insert_vector(tx, row, model, vector)

    await world.db.transact(fill)
    residents = [Resident.of(row, world.node.node_id) for row in rows]
    matched = 0
    for _ in range(40):
        filters = a_filter(rng)
        expected = {one.id for one in residents if one.id in readable and passes(one, filters)}
        by_vector = await world.db.read(
            memories.search_vectors,
            vector,
            model,
            reader,
            START,
            limit=500,
            filters=filters,
            superseded=False,
        )
        by_word = await world.db.read_committed(
            full_text.search,
            {"harbour": 1.0},
            vector,
            model,
            reader,
            START,
            limit=500,
            filters=filters,
            superseded=False,
        )
        assert {found.memory.id for found in by_vector} == expected
        assert {found.memory.id for found in by_word.rows} == expected
        matched += len(expected)
    assert matched > 100


@pytest.mark.parametrize("cold", [False, True])
async def test_a_recall_keeps_to_its_filters_hot_and_cold(world: World, cold: bool) -> None:
    agent = world.context.agents.resolve(None)
    wanted = await world.store(agent, "the harbour opens at six", tags=("ops", "web"), who="eve")
    other = await world.store(agent, "the harbour opens at ten", tags=("ops",))
    if cold:
        world.context.residency.evict([wanted.id, other.id])
    filters = Filters(tags=frozenset(["ops", "web"]), who=frozenset(["eve"]))
    assert await world.found(agent, "harbour", filters=filters) == {wanted.id}


async def test_a_fast_recall_keeps_to_its_filters(world: World) -> None:
    agent = world.context.agents.resolve(None)
    wanted = await world.store(agent, "the harbour opens at six", pinned=True)
    await world.store(agent, "the harbour opens at ten")
    found = await world.found(agent, "harbour opens", filters=Filters(pinned=True), fast=True)
    assert found == {wanted.id}


async def test_a_fast_recall_touches_no_database(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    agent = world.context.agents.resolve(None)
    stored = await world.store(agent, "the harbour opens at six")

    async def refuse(*args: object, **kwargs: object) -> None:
        raise AssertionError("the database was asked")

    for way in ("read", "read_committed", "transact"):
        monkeypatch.setattr(type(world.db), way, refuse)
    assert await world.found(agent, "harbour opens", fast=True) == {stored.id}


async def test_a_deadline_of_the_caller_gives_a_partial_answer_marked_so(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    agent = world.context.agents.resolve(None)
    stored = await world.store(agent, "the harbour opens at six")

    async def late(*args: object, **kwargs: object) -> None:
        await trio.sleep_forever()

    world.context.residency.state.mark_cold()
    monkeypatch.setattr(type(world.db), "read_committed", late)
    answer = await world.recall(agent, "harbour opens", deadline_s=0.05)
    assert [hit.memory.id for hit in answer.hits] == [stored.id]
    assert "text: deadline" in answer.degraded  # on a slow machine, other searches are late, too


async def remember(edge: Edge, content: str, **fields: Any) -> str:
    answer = await edge.post("/api/memory/remember", {"content": content} | fields)
    assert answer.status_code == 200, answer.text
    return str(answer.json()["id"])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("filters", "query"),
    [
        ({"tags": ["ops", "web"]}, {"tags": "ops,web"}),
        ({"type": "decision"}, {"type": "decision"}),
        ({"who": "eve"}, {"who": "eve"}),
        ({"importance_min": 0.9}, {"importance_min": "0.9"}),
        ({"pinned": True}, {"pinned": "true"}),
        ({"visibility": "private"}, {"visibility": "private"}),
        ({"scope": 'a"b'}, {"scope": 'a"b'}),
        ({"since": "2026-08-01T12:30:00Z"}, {"since": "2026-08-01T12:30:00Z"}),
        ({"agent": "bob"}, {"agent": "bob"}),
    ],
)
async def test_each_filter_works_in_a_body_and_in_a_query_string(
    edge: Edge, filters: dict[str, Any], query: dict[str, str]
) -> None:
    await edge.world.agent("bob")
    await remember(edge, "the harbour opens at ten")
    edge.world.pass_time(hours=1)
    wanted = await remember(
        edge,
        "the harbour opens at six",
        agent_id="bob",
        tags=["ops", "web"],
        type="decision",
        who="eve",
        importance=0.9,
        pinned=True,
        visibility="private",
        scope='a"b',
    )
    who = {"agent_id": "bob"}
    body = await edge.post("/api/memory/recall", who | {"query": "harbour", "filters": filters})
    asked = await edge.get("/api/memory/search", params=who | {"q": "harbour"} | query)
    for answer in (body, asked):
        assert [hit["id"] for hit in answer.json()["results"]] == [wanted], answer.text


@pytest.mark.slow
@pytest.mark.parametrize(
    ("filters", "text"),
    [
        ({"colour": "red"}, "unknown filter: colour"),
        ({"kind": "agent"}, 'kind must be beacon, cell, l1 or l2, not "agent"'),
        ({"kind": ["cell", "soup"]}, 'kind must be beacon, cell, l1 or l2, not "soup"'),
        (
            {"since": "yesterday"},
            'since must be a date or time like 2026-08-01T12:00:00Z, not "yesterday"',
        ),
        ({"since": "2026-08-01T12:00:00"}, "since must include a time zone"),
        ({"importance_min": "much"}, 'importance_min must be a number, not "much"'),
        ({"importance_min": 7}, "importance_min must be at most 1, not 7"),
        ({"pinned": "maybe"}, 'pinned must be true or false, not "maybe"'),
        ({"visibility": "archived"}, 'visibility must be global or private, not "archived"'),
        ({"tags": ["t"] * 65}, "tags has more than 64 items"),
        ({"who": "a\x00"}, "who contains a character that cannot be stored"),
    ],
)
async def test_a_bad_filter_is_refused_by_name(
    edge: Edge, filters: dict[str, Any], text: str
) -> None:
    answer = await edge.post("/api/memory/recall", {"query": "harbour", "filters": filters})
    assert (answer.status_code, answer.json()["error"]) == (400, text)


async def test_an_unknown_agent_in_a_filter_is_named(edge: Edge) -> None:
    body = {"query": "harbour", "filters": {"agent": "ghost"}}
    answer = await edge.post("/api/memory/recall", body)
    text = "agent not found: neither a known name nor an id"
    assert (answer.status_code, answer.json()["error"]) == (404, text)


async def test_nothing_that_is_written_becomes_a_statement(edge: Edge) -> None:
    stored = await remember(edge, "Orbit'); DROP TABLE memories;--")
    body = {"query": "Orbit'); DROP TABLE memories;--"}
    answer = await edge.post("/api/memory/recall", body)
    assert [hit["id"] for hit in answer.json()["results"]] == [stored]
    refused = await edge.post("/api/memory/recall", body | {"filters": {"a' OR 1=1": "x"}})
    assert (refused.status_code, refused.json()["error"][:14]) == (400, "unknown filter")


async def test_explain_gives_the_parts_of_a_score(edge: Edge) -> None:
    await remember(edge, "the harbour opens at six")
    body = {"query": "harbour", "explain": True}
    (hit,) = (await edge.post("/api/memory/recall", body)).json()["results"]
    parts = hit["explain"]
    assert hit["score"] == pytest.approx(
        parts["meaning"]["part"] + parts["words"]["part"], abs=2e-6
    )
    assert (parts["meaning"]["weight"], parts["words"]["weight"]) == (0.5, 0.5)


def test_an_exact_millisecond_is_no_rounding_error() -> None:
    row = a_row(random.Random(0), 1)
    for ms in range(0, 2000, 7):
        moment = datetime(2026, 8, 1, tzinfo=UTC) + timedelta(milliseconds=ms)
        made = Resident.of(Memory(**{**_fields(row), "created_at": moment}), bytes(16))
        assert passes(made, Filters(since=moment))
        assert not passes(made, Filters(until=moment))


def _fields(row: Memory) -> dict[str, Any]:
    return {name: getattr(row, name) for name in Memory.__slots__}
