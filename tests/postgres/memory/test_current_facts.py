"""Memories over time: given dates, `replaces` and `as_of`."""

from __future__ import annotations

import json
from datetime import date, datetime, timedelta
from typing import Any
from zoneinfo import ZoneInfo

import pytest

from mnemesh.client import filters
from node.search import recall as search
from node.search.query import RecallQuery
from node.search.recall import recall
from tests.support.changing_facts import GRAZ, NANTES, NDJSON, found, listed, post, store
from tests.support.port import Port, port
from tests.support.services import Edge, edge

__all__ = ["edge", "port"]

pytestmark = pytest.mark.postgres

UNKNOWN_ID = "5f1c0a9b-e2d3-4876-9f1c-0a9be2d34876"


async def test_as_of_answers_from_what_was_true_then(edge: Edge) -> None:
    nantes = await store(edge, NANTES, "2023-03-01")
    graz = await store(edge, GRAZ, "2024-06-01T12:00:00Z", replaces=nantes)
    expected = {
        "2023-02-28": set(),
        "2023-03-01": {nantes},
        "2024-06-01T11:59:59.999Z": {nantes},
        "2024-06-01T12:00:00Z": {graz},
        "2024-06-01": {graz},
    }
    for as_of, ids in expected.items():
        assert await found(edge, as_of=as_of) == ids, as_of
        assert await found(edge, as_of=as_of, fast=True) == ids, as_of
        assert set(await listed(edge, as_of=as_of)) == ids, as_of
        await edge.world.context.residency.make_cold([*map(_raw, (nantes, graz))])
        assert await found(edge, as_of=as_of) == ids, as_of
        await edge.world.context.residency.reload(edge.world.db, [*map(_raw, (nantes, graz))])
    assert await found(edge) == {graz}
    assert await listed(edge) == [graz]
    assert await found(edge, include_superseded=True) == {nantes, graz}
    assert await found(edge, include_superseded=True, as_of="2024-01-01") == {nantes}


def _raw(memory_id: str) -> bytes:
    return bytes.fromhex(memory_id.replace("-", ""))


async def test_replaces_is_atomic_repeatable_and_checked(edge: Edge) -> None:
    await edge.world.agent("bob")
    foreign = await store(edge, "Bob lives in Oslo", agent_id="bob", visibility="private")
    nantes = await store(edge, NANTES)
    for wrong in (UNKNOWN_ID, foreign):
        await post(edge, "memory/remember", 404, content=GRAZ, replaces=[nantes, wrong])
    await post(edge, "memory/remember", 400, content=NANTES, replaces=[nantes])
    assert await listed(edge) == [nantes]
    graz = await store(edge, GRAZ, replaces=[nantes])
    assert await store(edge, GRAZ, replaces=[nantes]) == graz
    await post(edge, "memory/remember", 409, content="Ada lives in Rome", replaces=[nantes])
    rivals = [{"content": f"Ada lives in {city}", "replaces": [graz]} for city in ("Pisa", "Bern")]
    first, second = (await post(edge, "memory/remember/batch", memories=rivals))["results"]
    assert (first["status"], second["status"]) == (200, 409)
    assert await found(edge) == {first["id"]}


async def test_a_replaced_text_can_be_stated_again(edge: Edge) -> None:
    nantes = await store(edge, NANTES)
    graz = await store(edge, GRAZ, replaces=nantes)
    back = await store(edge, NANTES, replaces=graz)
    assert back != nantes
    assert await found(edge) == {back}


async def test_the_same_text_at_another_time_is_another_memory(edge: Edge) -> None:
    text = "Watered the orchids"
    november = await store(edge, text, "2025-11-02")
    december = await store(edge, text, "2025-12-20")
    assert await store(edge, text, "2025-12-20T01:00:00+01:00") == december
    assert await found(edge, text, filters={"since": "2025-12-01"}) == {december}
    assert await listed(edge, until="2025-12-01") == [november]
    today = await store(edge, text)
    assert await store(edge, text) == today
    assert await listed(edge) == [today, december, november]


async def test_an_export_keeps_dates_and_what_was_replaced(edge: Edge) -> None:
    first = await store(edge, NANTES, "2023-03-01")
    graz = await store(edge, GRAZ, "2024-06-01", replaces=first)
    await store(edge, NANTES, "2025-01-01", replaces=graz)
    await edge.world.agent("bob")
    lines = [json.loads(each) for each in (await edge.get("/api/memory/export")).text.splitlines()]
    body = "\n".join(json.dumps(each | {"to_agent": "bob", "adopt": True}) for each in lines)
    answer = await edge.request("POST", "/api/memory/import", content=body, headers=NDJSON)
    assert answer.json()["stored"] == 3, answer.text
    for as_of, text in (("2023-06-01", NANTES), ("2024-06-01", GRAZ), ("2025-06-01", NANTES)):
        page = await edge.get("/api/memories", params={"agent_id": "bob", "as_of": as_of})
        assert [each["content"] for each in page.json()["memories"]] == [text]


async def test_now_keeps_the_callers_zone(edge: Edge, monkeypatch: pytest.MonkeyPatch) -> None:
    seen: list[datetime | None] = []

    async def watched(context: Any, query: RecallQuery) -> Any:
        seen.append(query.now)
        return await recall(context, query)

    monkeypatch.setattr(search, "recall", watched)
    for now in ("2026-01-05T01:00:00+09:00", "2026-01-05T01:00[Asia/Tokyo]", "Asia/Tokyo"):
        await found(edge, now=now)
    assert [each and each.utcoffset() for each in seen] == [timedelta(hours=9)] * 3
    assert seen[0] == seen[1]
    for wrong in ("2026-01-05T01:00", "Mars/Olympus", "Asia", "../zone", "", "2026-01-05[]", 5):
        refused = await post(edge, "memory/recall", 400, query="x", now=wrong)
        assert refused["error"].startswith("now must be a time with its offset")


async def test_the_client_has_the_same_arguments(port: Port) -> None:
    async with port.client() as client:
        nantes = await client.remember(NANTES, created_at=date(2023, 3, 1))
        graz = await client.remember(GRAZ, created_at="2024-06-01", replaces=nantes.id)
        for fast in (False, True):
            then = await client.recall(NANTES, as_of="2024-01-01", fast=fast)
            assert [hit.id for hit in then.hits] == [nantes.id]
        page = await client.list(filters(since="2023-01-01", as_of=date(2024, 6, 1)))
        assert [each.id for each in page.memories] == [graz.id]
        now = datetime(2026, 1, 5, tzinfo=ZoneInfo("Asia/Tokyo"))
        answer = await client.recall(GRAZ, now=now, explain=True)
        ((hit,), (signals,)) = answer.hits, answer.signals
        assert sum(signals.values()) == pytest.approx(hit.score)


async def texts(edge: Edge, **params: str) -> list[str]:
    page = await edge.get("/api/memories", params=params)
    return [each["content"] for each in page.json()["memories"]]


async def test_chunks_conversations_and_sources_keep_a_given_time(edge: Edge) -> None:
    ways: list[dict[str, Any]] = [
        {"chunks": ["Watered the orchids", "and the ferns"]},
        {"messages": [{"role": "user", "content": "I watered the orchids"}]},
        {"content": "Orchids watered", "source_id": "plants"},
    ]
    for way in ways:
        for day in ("2025-11-02", "2025-12-20"):
            await post(edge, "memory/remember", created_at=day, **way)
        assert (await post(edge, "memory/remember", created_at="2025-12-20", **way))["deduped"]
    assert len(await listed(edge, since="2025-12-01")) == 4
    assert len(await listed(edge, until="2025-12-01")) == 3  # a source is one memory


async def test_a_new_text_of_a_replaced_source_is_current(edge: Edge) -> None:
    page = await store(edge, NANTES, source_id="profile")
    await store(edge, GRAZ, replaces=page)
    await store(edge, NANTES, source_id="profile")
    assert page not in await found(edge)
    await store(edge, "Ada lives in Oslo", source_id="profile")
    assert page in await found(edge)


async def judge_all(edge: Edge) -> None:
    edge.world.pass_time(seconds=1)
    while await edge.services.workers.pipeline.tick():
        pass


async def start_pipeline(edge: Edge, *, destructive: bool = True) -> None:
    edge.configure(pipeline={"enabled": True, "destructive": destructive})
    await judge_all(edge)


@pytest.mark.parametrize("is_judged_between", [True, False])
async def test_a_value_that_returns_is_current_again(edge: Edge, is_judged_between: bool) -> None:
    await start_pipeline(edge)
    for rent in (900, 950, 900):
        edge.world.pass_time(seconds=1)
        await store(edge, f"The rent is {rent}")
        if is_judged_between:
            await judge_all(edge)
    await judge_all(edge)
    assert await texts(edge) == ["The rent is 900"]


async def test_a_review_turns_around_when_the_earlier_value_returns(edge: Edge) -> None:
    await start_pipeline(edge, destructive=False)
    ids = []
    for rent in (900, 950, 900):
        ids.append(await store(edge, f"The rent is {rent}"))
        await judge_all(edge)
    (item,) = (await edge.get("/api/pipeline/decisions?review=true")).json()["items"]
    assert (item["id"], item["earlier"]["id"]) == (ids[0], ids[1])


async def test_the_pipeline_goes_by_when_a_fact_was_true(edge: Edge) -> None:
    await start_pipeline(edge)
    for rent, day in ((950, "2025-01-01"), (900, "2023-01-01")):
        await store(edge, f"The rent is {rent}", day)
        await judge_all(edge)
    assert await texts(edge) == ["The rent is 950"]
    assert await texts(edge, as_of="2024-01-01") == ["The rent is 900"]


async def test_editing_a_correction_away_brings_back_what_it_hid(edge: Edge) -> None:
    await start_pipeline(edge)
    await store(edge, "The rent is 900")
    wrong = await store(edge, "The rent is 950")
    for text, count in (("The rent is 960", 1), ("The deposit is 960", 2)):
        await judge_all(edge)
        await post(edge, "memory/modify", id=wrong, content=text)
        await judge_all(edge)
        assert len(await found(edge, "The rent is, The deposit is")) == count


async def test_forgetting_an_automatic_correction_brings_back_what_it_hid(edge: Edge) -> None:
    await start_pipeline(edge)
    for rent in (900, 950, 990):
        last = await store(edge, f"The rent is {rent}")
        await judge_all(edge)
    await post(edge, "memory/forget", id=last)
    assert await texts(edge) == ["The rent is 950"]
