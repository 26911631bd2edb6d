"""A write with `captured_at` has its own time, and a removal since then wins."""

from __future__ import annotations

from datetime import datetime, timedelta

import pytest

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
    note = {"content": NOTE, "tags": ["hobby"], "metadata": {"shelf": "a"}}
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


@pytest.mark.parametrize("exists", [True, False])
async def test_a_session_that_was_forgotten_meanwhile_stays_away(edge, exists):
    if exists:
        await append(edge, "s", "Hello", "Good morning", **ANN)
    captured_at = wait(edge)
    await edge.post("/api/sessions/forget", {"session": "s", **ANN})
    assert (await arrive(edge, captured_at)).keys() == {NOTE}
