"""What a repeated text, source or idempotency key means: nothing of a call is lost."""

from __future__ import annotations

from typing import Any

import pytest

from storage.model import id_text
from tests.support.services import Edge, edge

__all__ = ["edge"]

pytestmark = pytest.mark.slow

LONG = "\U0001d7d8" * 160
"""A label of 640 bytes."""


async def post(edge: Edge, content: str, **fields: Any) -> dict[str, Any]:
    answer = await edge.post("/api/memory/remember", {"content": content} | fields)
    assert answer.status_code == 200, answer.text
    return answer.json()  # type: ignore[no-any-return]


async def row(edge: Edge, memory_id: str) -> dict[str, Any]:
    return (await edge.get(f"/api/memory/{memory_id}")).json()  # type: ignore[no-any-return]


MERGES: list[tuple[dict[str, Any], dict[str, Any], dict[str, Any]]] = [
    ({"ttl_seconds": 60}, {}, {"expires_at": None}),
    ({"ttl_seconds": 60}, {"ttl_seconds": 3600}, {"expires_at": "2026-08-01T13:00:00.000Z"}),
    ({"tags": ["a", "b"]}, {"tags": ["c", "a"]}, {"tags": ["a", "b", "c"]}),
    ({"importance": 0.7}, {"importance": 0.9}, {"importance": 0.9}),
    ({}, {"pinned": True}, {"pinned": True}),
    ({}, {"type": "decision"}, {"type": "decision"}),
]
"""First call, second call, and what it changes."""
KEPT: list[tuple[dict[str, Any], dict[str, Any], dict[str, Any]]] = [
    ({}, {"ttl_seconds": 60}, {"expires_at": None}),
    ({"importance": 0.7}, {"importance": 0.7}, {"importance": 0.7}),
    ({"importance": 0.7}, {"importance": 0.2}, {"importance": 0.7}),
    ({"pinned": True}, {}, {"pinned": True}),
    ({"type": "decision"}, {}, {"type": "decision"}),
]
"""First call, second call, and what it leaves."""


async def test_a_repeated_text_adds_what_the_call_says_beside_it(edge: Edge) -> None:
    for number, (first, second, expected) in enumerate(MERGES + KEPT):
        stored = await post(edge, f"Cake {number} is for Friday", **first)
        again = await post(edge, f"cake {number} is for  Friday.", **second)
        merged = [*expected] if number < len(MERGES) else []
        assert (again["id"], again["deduped"]) == (stored["id"], True)
        assert again.get("merged", []) == merged, expected
        now = await row(edge, stored["id"])
        assert {name: now[name] for name in expected} == expected
        assert (now["seen_count"], now["content"]) == (2, f"Cake {number} is for Friday")


async def test_a_hit_shows_what_was_merged(edge: Edge) -> None:
    """The memory in RAM changes with its row."""
    await post(edge, "The cake is for Friday", ttl_seconds=60)
    await post(edge, "The cake is for Friday", tags=["party"], pinned=True)
    edge.world.pass_time(minutes=5)
    filters = {"tags": ["party"], "pinned": True}
    for fast in (False, True):
        body = {"query": "cake", "fast": fast, "filters": filters}
        found = (await edge.post("/api/memory/recall", body)).json()["results"]
        assert [hit["tags"] for hit in found] == [["party"]]


async def test_equal_texts_of_another_speaker_source_or_visibility_stay_apart(edge: Edge) -> None:
    base = {"who": "ann", "visibility": "global"}
    ids = {(await post(edge, "I will bring the cake", **base))["id"]}
    others: list[dict[str, Any]] = [
        {"who": "bob"},
        {"visibility": "private"},
        {"scope": "s"},
        {"source_type": "chat"},
        {"source_type": "chat", "source_id": "talk:2"},
        {"who": LONG, "scope": LONG, "source_type": LONG, "source_id": LONG},
    ]
    for other in others:
        stored = await post(edge, "I will bring the cake", **base | other)
        again = await post(edge, "I will bring the cake", **base | other)
        assert stored["id"] not in ids
        assert (again["id"], again["deduped"]) == (stored["id"], True)
        now = await row(edge, stored["id"])
        assert {name: now[name] for name in other} == other
        ids.add(stored["id"])


async def test_a_text_that_no_agent_can_read_does_not_count_as_stored(edge: Edge) -> None:
    hidden = await post(edge, "shelved")
    await edge.post("/api/memory/modify", {"id": hidden["id"], "visibility": "archived"})
    fresh = await post(edge, "shelved")
    assert fresh["deduped"] is False
    back = await edge.post("/api/memory/modify", {"id": hidden["id"], "visibility": "global"})
    assert (back.status_code, back.json().get("id")) == (409, fresh["id"])


async def test_another_text_of_one_source_replaces_the_old_one(edge: Edge) -> None:
    source = {"source_type": "wiki", "source_id": "page-1"}
    await post(edge, "The office is in Oslo", tags=["place"], **source)
    changed = await post(edge, "The office is in Bergen", **source)
    assert (changed["deduped"], changed["merged"]) == (True, ["content"])
    listed = (await edge.get("/api/memories")).json()["memories"]
    assert [(one["content"], one["tags"]) for one in listed] == [
        ("The office is in Bergen", ["place"])
    ]
    found = (await edge.post("/api/memory/recall", {"query": "office in Bergen"})).json()
    assert found["results"][0]["content"] == "The office is in Bergen"


async def test_in_a_batch_the_last_text_of_a_source_wins(edge: Edge) -> None:
    texts = ["draft one", "draft two", "draft three"]
    items = [{"content": text, "source_id": "page-1"} for text in texts]
    await edge.post("/api/memory/remember/batch", {"memories": items})
    listed = (await edge.get("/api/memories")).json()["memories"]
    assert [one["content"] for one in listed] == ["draft three"]


async def test_an_idempotency_key_belongs_to_one_request(edge: Edge) -> None:
    body = {"content": "pay 100", "idempotency_key": "k", "ttl_seconds": 60}
    first = (await edge.post("/api/memory/remember", body)).json()
    edge.world.pass_time(seconds=5)
    repeated = (await edge.post("/api/memory/remember", body)).json()
    assert (repeated["id"], repeated["deduped"]) == (first["id"], True)
    others: list[dict[str, Any]] = [
        {"content": "pay 200"},
        {"tags": ["x"]},
        {"ttl_seconds": 61},
        {"visibility": "private"},
    ]
    for other in others:
        refused = await edge.post("/api/memory/remember", body | other)
        assert refused.status_code == 409
        assert (refused.json()["code"], refused.json()["id"]) == ("key_reused", first["id"])
    batch = await edge.post("/api/memory/remember/batch", {"memories": [body | others[0]]})
    assert batch.json()["results"][0]["id"] == first["id"]
    assert (await row(edge, first["id"]))["expires_at"] == "2026-08-01T12:01:00.000Z"
    assert await edge.world.value("SELECT count(*) FROM memories WHERE kind = 'cell'") == 1


async def test_a_repeated_request_does_not_undo_a_change(edge: Edge) -> None:
    body = {"content": "pay 100", "tags": ["open"], "idempotency_key": "k"}
    first = (await edge.post("/api/memory/remember", body)).json()
    await edge.post("/api/memory/modify", {"id": first["id"], "content": "paid", "tags": []})
    repeated = (await edge.post("/api/memory/remember", body)).json()
    assert (repeated["deduped"], repeated["content"], repeated["tags"]) == (True, "paid", "")


async def test_lists_and_exports_keep_the_order_of_a_batch(edge: Edge) -> None:
    turns = [f"turn {number}" for number in range(8)]
    for at in (None, "2026-07-01T12:00:00Z"):
        items = [{"content": turn, "created_at": at, "scope": at} for turn in turns]
        await edge.post("/api/memory/remember/batch", {"memories": items})
    exported = (await edge.get("/api/memory/export")).text.splitlines()
    assert [line.split('"content":"')[1][:6] for line in exported] == turns * 2
    listed: list[str] = []
    query: dict[str, Any] = {"limit": 3}
    while True:
        page = (await edge.get("/api/memories", params=query)).json()
        listed += [one["content"] for one in page["memories"]]
        if "nextCursor" not in page:
            break
        query["cursor"] = page["nextCursor"]
    assert listed == turns[::-1] * 2


async def test_forget_by_filter_reaches_every_state(edge: Edge) -> None:
    ids = {}
    for state in ("live", "deleted", "expired", "archived", "superseded"):
        life = {"ttl_seconds": 60} if state == "expired" else {}
        ids[state] = (await post(edge, f"{state} secret", tags=["s"], **life))["id"]
    await edge.post("/api/memory/delete", {"id": ids["deleted"]})
    await edge.post("/api/memory/modify", {"id": ids["archived"], "visibility": "archived"})
    live, superseded = (bytes.fromhex(ids[one].replace("-", "")) for one in ("live", "superseded"))
    await edge.world.change(
        f"UPDATE memories SET superseded_by = '\\x{live.hex()}' WHERE id = '\\x{superseded.hex()}'"
    )
    edge.world.pass_time(minutes=5)
    body = {"filters": {"tags": "s"}}
    planned = await edge.post("/api/memory/forget", body | {"dry_run": True})
    done = await edge.post("/api/memory/forget", body)
    assert (planned.json()["count"], done.json()) == (5, {"count": 5})
    for memory_id in ids.values():
        back = await edge.post("/api/memory/recover", {"id": memory_id})
        assert back.status_code == 404, back.text
    assert await edge.world.value("SELECT count(*) FROM memories WHERE kind = 'cell'") == 0


async def test_composed_and_decomposed_spellings_are_one(edge: Edge) -> None:
    composed, apart = "Jos\u00e9", "Jose\u0301"
    stored = await post(edge, f"{apart} likes tea", who=apart, tags=[apart], scope=apart)
    again = await post(edge, f"{composed} likes tea", who=composed, tags=[composed], scope=composed)
    assert (again["id"], again["deduped"]) == (stored["id"], True)
    for name in (composed, apart):
        filters = {"who": [name], "tags": [name], "scope": name}
        body = {"query": name, "filters": filters}
        (hit,) = (await edge.post("/api/memory/recall", body)).json()["results"]
        assert (hit["who"], hit["words"]) == (composed, 1.0)
    await edge.post("/api/memory/modify", {"id": stored["id"], "tags": [f" {apart} "]})
    assert (await row(edge, stored["id"]))["tags"] == [composed]


async def test_what_cannot_be_shown_takes_no_place_in_the_word_search(edge: Edge) -> None:
    edge.world.configure(word_candidates=20)
    ids = []
    for state in ("expired", "archived", "superseded"):
        life = {"ttl_seconds": 60} if state == "expired" else {}
        items = [{"content": f"zebra {state} {n}", "type": state} | life for n in range(30)]
        done = await edge.post("/api/memory/remember/batch", {"memories": items})
        ids += [one["id"] for one in done.json()["results"]]
    live = await edge.world.store(edge.services.agents.resolve(None), "the zebra crossing")
    other = f"'\\x{live.id.hex()}'"
    await edge.world.change("UPDATE memories SET visibility = 'archived' WHERE type = 'archived'")
    await edge.world.change(
        f"UPDATE memories SET superseded_by = {other} WHERE type = 'superseded'"
    )
    await edge.world.restart()
    edge.world.configure(word_candidates=20)
    edge.world.pass_time(minutes=5)
    answer = await edge.world.recall(edge.services.agents.resolve(None), "zebra", limit=5)
    assert [(hit.memory.id, hit.words) for hit in answer.hits] == [(live.id, 1.0)]
    assert id_text(live.id) not in ids


@pytest.mark.parametrize("stored", [None, "Monday", "Friday", "Sunday"])
@pytest.mark.parametrize("keys", [(None, None), ("b", "a")])
async def test_of_two_texts_for_a_source_in_one_batch_the_last_wins(edge: Edge, stored, keys):
    if stored:
        await post(edge, stored, source_id="day")
    memories = [
        {"content": text, "source_id": "day", "idempotency_key": key}
        for text, key in zip(("Monday", "Friday"), keys, strict=True)
    ]
    answer = await edge.post("/api/memory/remember/batch", {"memories": memories})
    (memory_id,) = {each["id"] for each in answer.json()["results"]}
    assert (await row(edge, memory_id))["content"] == "Friday"


@pytest.mark.parametrize("field", ["content", "metadata"])
@pytest.mark.parametrize("retried", [[0], [1], [2], [3], [1, 2], [0, 1, 2, 3]])
async def test_a_retry_undoes_no_later_change_of_its_source(edge: Edge, field, retried):
    writes = [
        {"content": "The price", "source_id": "price", "idempotency_key": f"key{number}"}
        | {field: f"{price} euros" if field == "content" else {"euros": price}}
        for number, price in enumerate((10, 10, 20, 30))
    ]

    async def send(*memories):
        answer = await edge.post("/api/memory/remember/batch", {"memories": memories})
        (memory_id,) = {each["id"] for each in answer.json()["results"]}
        return (await edge.get(f"/api/memory/{memory_id}")).json()[field]

    for write in writes:
        assert await send(write) == write[field]
    assert await send(*(writes[at] for at in retried)) == writes[-1][field]
    assert await send(writes[2] | {"idempotency_key": "new"}) == writes[2][field]
