"""A write with `captured_at` has its own time, and a removal since then wins."""

from __future__ import annotations

from datetime import datetime, timedelta

import pytest

from erasure import driver
from mnemesh.spool import MAX_AGE_DAYS
from storage.rows.deletion import removal_marks
from tests.support.memory_calls import post
from tests.support.services import edge
from tests.support.sessions import append, said

__all__ = ["edge"]

pytestmark = pytest.mark.postgres

EXCHANGE = ("I am allergic to walnuts.", "Noted.")
NOTE = "Ann keeps bees"
ALL = {*EXCHANGE, NOTE}
ANN = {"user_id": "ann"}


def wait(edge) -> datetime:
    """Let ten minutes pass; returns the time before them."""
    before = edge.world.now[0]
    edge.world.now[0] += timedelta(minutes=10)
    return before


async def arrive(edge, captured_at: datetime) -> dict[str, datetime]:
    """Send Ann's exchange and note; returns her memories with their times."""
    queued = {"captured_at": captured_at.isoformat(), **ANN}
    note = {"content": NOTE, "tags": ["hobby"], "metadata": {"shelf": "a", "year": 2020}}
    note["importance"] = 0.9
    for route, fields in (
        ("sessions/append", {"session": "s", "messages": said(*EXCHANGE)}),
        ("memory/remember", note),
    ):
        answer = await edge.post(f"/api/{route}", fields | queued)
        assert answer.is_success or answer.json()["code"] in ("tombstoned", "scope_erased")
    listed = (await edge.get("/api/memories", params=ANN)).json()["memories"]
    return {each["content"]: datetime.fromisoformat(each["created_at"]) for each in listed}


async def test_a_write_has_the_time_at_which_it_was_made(edge):
    captured_at = wait(edge)
    assert await arrive(edge, captured_at) == dict.fromkeys(ALL, captured_at)


@pytest.mark.parametrize(
    ("forget", "left"),
    [
        ({"filters": {"since": "2001-01-01T00:00:00Z"}, **ANN}, set()),
        ({"filters": {"since": "2001-01-01T00:00:00Z"}, "all_users": True}, set()),
        ({"filters": {"since": "2001-01-01T00:00:00Z"}, "user_id": "ben"}, ALL),
        ({"filters": {"until": "2001-01-01T00:00:00Z"}, **ANN}, ALL),
        ({"filters": {"since": "2201-01-01T00:00:00Z"}, **ANN}, ALL),
        ({"filters": {"sequence": "s"}, **ANN}, {NOTE}),
        ({"filters": {"sequence": "other"}, **ANN}, ALL),
        ({"filters": {"type": ["turn", "plan"], "who": "user"}, **ANN}, {"Noted.", NOTE}),
        ({"filters": {"tags": ["hobby"], "metadata": {"shelf": "a"}}, **ANN}, {*EXCHANGE}),
        ({"filters": {"tags": ["hobby"], "metadata": {"shelf": "b"}}, **ANN}, ALL),
        ({"filters": {"importance_min": 0.9}, **ANN}, {*EXCHANGE}),
        ({"filters": {"importance_min": 0.95}, **ANN}, ALL),
        ({"filters": {"metadata": {"year": {"$lt": 2021}}}, **ANN}, {*EXCHANGE}),
        ({"filters": {"metadata": {"year": {"$gt": 2021}}}, **ANN}, ALL),
        ({"filters": {"metadata": {"shelf": {"$ne": "a"}}}, **ANN}, {NOTE}),
        ({"filters": {"metadata": {"shelf": None}}, **ANN}, {NOTE}),
        ({"filters": {"sequence": "s"}, "dry_run": True, **ANN}, ALL),
    ],
)
async def test_a_forget_by_filters_covers_what_was_waiting(edge, forget, left):
    captured_at = wait(edge)
    await post(edge, "memory/forget", **forget)
    assert (await arrive(edge, captured_at)).keys() == left
    wait(edge)
    assert (await arrive(edge, edge.world.now[0])).keys() == ALL


async def test_a_text_that_was_forgotten_meanwhile_stays_away(edge):
    turn_id, _ = (await append(edge, "s", EXCHANGE[0], "Oh dear.", **ANN))["ids"]
    note = await post(edge, "memory/remember", content=NOTE, **ANN)
    captured_at = wait(edge)
    await post(edge, "memory/forget", ids=[turn_id, note["id"]], **ANN)
    assert (await arrive(edge, captured_at)).keys() == {"Oh dear.", "Noted."}


async def test_a_forget_of_a_period_covers_a_waiting_note_that_is_dated_in_it(edge):
    captured_at = wait(edge)
    await post(edge, "memory/forget", filters={"until": "2001-01-01T00:00:00Z"})
    note = {"content": NOTE, "created_at": "2000-06-01T00:00:00Z"}
    answer = await edge.post("/api/memory/remember", note | {"captured_at": str(captured_at)})
    assert answer.json()["code"] == "tombstoned"


@pytest.mark.parametrize("is_deleted_first", [False, True])
async def test_a_forgotten_note_stays_away_as_long_as_a_spool_keeps_it(edge, is_deleted_first):
    note = await post(edge, "memory/remember", content=NOTE, **ANN)
    captured_at = wait(edge)
    if is_deleted_first:
        await post(edge, "memory/delete", ids=[note["id"]], **ANN)
        edge.world.now[0] += timedelta(days=2)
    await post(edge, "memory/forget", ids=[note["id"]], **ANN)
    edge.world.now[0] = captured_at + timedelta(days=MAX_AGE_DAYS)
    await edge.services.db.transact(removal_marks.drop_expired_texts, edge.world.now[0], 100)
    assert (await arrive(edge, captured_at)).keys() == {*EXCHANGE}


@pytest.mark.parametrize("is_by_id", [True, False])
async def test_an_erased_selection_covers_what_was_waiting(edge, is_by_id):
    if is_by_id:
        chosen = {"memories": [(await post(edge, "memory/remember", content=NOTE, **ANN))["id"]]}
    else:
        await post(edge, "memory/remember", content="Ann paints", tags=["hobby"], **ANN)
        chosen = {"filters": {"tags": ["hobby"]}, **ANN}
    captured_at = wait(edge)
    begun = await post(edge, "erasures/selection", **chosen)
    await driver.drive(edge.services.erasure, begun["erasure_id"])
    assert (await arrive(edge, captured_at)).keys() == {*EXCHANGE}
    wait(edge)
    assert (await arrive(edge, edge.world.now[0])).keys() == ALL


async def test_a_waiting_note_replaces_what_it_still_can(edge):
    old = [await post(edge, "memory/remember", content=f"Hive {name} is red") for name in "ABC"]
    captured_at = wait(edge)
    await post(edge, "memory/forget", ids=[old[0]["id"]])
    await post(edge, "memory/remember", content="Hive B is gone", replaces=[old[1]["id"]])
    note = {"content": "All hives are blue", "replaces": [each["id"] for each in old]}
    assert (await edge.post("/api/memory/remember", note)).json()["code"] == "not_found"
    await post(edge, "memory/remember", **note, captured_at=captured_at.isoformat())
    hits = (await post(edge, "memory/recall", query="hive"))["results"]
    assert {each["content"] for each in hits} == {"Hive B is gone", "All hives are blue"}


@pytest.mark.parametrize("exists", [True, False])
async def test_a_session_that_was_forgotten_meanwhile_stays_away(edge, exists):
    if exists:
        await append(edge, "s", "Hello", "Good morning", **ANN)
    captured_at = wait(edge)
    await edge.post("/api/sessions/forget", {"session": "s", **ANN})
    assert (await arrive(edge, captured_at)).keys() == {NOTE}
