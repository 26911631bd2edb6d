"""The manual names the events of a history as the node records them."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.support.memory_calls import remember
from tests.support.services import Edge, edge

__all__ = ["edge"]

pytestmark = pytest.mark.postgres

PAGE = Path(__file__).parents[3] / "docs/reference/http.md"


async def test_the_life_of_a_memory_has_the_events_of_the_manual(edge: Edge) -> None:
    memory_id = (await remember(edge, "The kettle is red"))["id"]
    await remember(edge, "The kettle is red")
    await edge.post("/api/memory/modify", {"id": memory_id, "content": "The kettle is blue"})
    for action in ("delete", "recover", "forget"):
        await edge.post(f"/api/memory/{action}", {"id": memory_id})

    history = (await edge.get(f"/api/memory/{memory_id}/history")).json()
    events = [each["event"] for each in history["events"]]
    assert events == ["created", "none", "updated", "deleted", "recovered", "deleted"]
    table = PAGE.read_text("utf-8").partition("| event |")[2].partition("\n\n")[0]
    assert set(re.findall(r"^\| `(\w+)`", table, re.M)) == set(events)
