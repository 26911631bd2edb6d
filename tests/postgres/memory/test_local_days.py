"""Every interface reads a date as the caller's day."""

from __future__ import annotations

import sys
from datetime import UTC, date, datetime
from pathlib import Path

import pytest

import mnemesh
from mnemesh.local_days import NOW_HEADER
from tests.support.changing_facts import post, store
from tests.support.commands import done
from tests.support.folders import write
from tests.support.mcp_calls import over_stdio
from tests.support.memory_calls import stored
from tests.support.port import Port, port
from tests.support.services import Edge, edge, served
from tests.support.zones import set_zone

__all__ = ["edge", "port", "served", "set_zone"]

pytestmark = pytest.mark.slow

LA = "America/Los_Angeles"
DAY = {"since": "2025-03-09", "until": "2025-03-10"}  # the clocks go forward
CALLS = {
    "call before": "2025-03-08T23:30-08:00",
    "call early": "2025-03-09T00:30-08:00",
    "call late": "2025-03-09T23:30-07:00",
    "call after": "2025-03-10T00:30-07:00",
}
OF_THE_DAY = {"call early", "call late"}


async def store_calls(edge: Edge) -> None:
    for text, at in CALLS.items():
        await store(edge, text, at)


async def test_the_command_line_forgets_the_local_day(served: Edge, set_zone) -> None:
    set_zone(LA)
    await store_calls(served)
    await done(served, "forget", "--since", "2025-03-09", "--until", "2025-03-10T00:00", "--yes")
    assert {row["content"] for row in await stored(served)} == CALLS.keys() - OF_THE_DAY


@pytest.mark.parametrize("zone", [LA, "AAA8BBB,M3.2.0,M11.1.0"])
async def test_mcp_knows_the_offset_of_each_season(served: Edge, zone: str) -> None:
    await store_calls(served)
    environment = served.environment | {"PYTHONPATH": str(Path(__file__).parents[3]), "TZ": zone}
    program = [sys.executable, "-m", "node.cli.main", "mcp", "--everywhere"]
    async with over_stdio(program, environment, "legacy") as client:
        listed = str(await client.call_tool("list_memories", DAY))
    assert {text for text in CALLS if text in listed} == OF_THE_DAY
    if zone == LA:  # only a name tells the node how to show the dates of another season
        assert listed.count("(2025-03-09, ") == len(OF_THE_DAY)


async def test_python_uses_the_zone_of_now_or_of_its_machine(port: Port, set_zone) -> None:
    await store_calls(port.edge)
    async with port.client() as client:
        for zone, now in ((LA, None), ("Asia/Tokyo", LA)):
            set_zone(zone)
            for given in (
                DAY,
                mnemesh.filters(since=date(2025, 3, 9), until=datetime(2025, 3, 10)),
            ):
                hits = (await client.recall("call", filters=given, now=now)).hits
                assert {hit.content for hit in hits} == OF_THE_DAY
        set_zone(LA)
        await client.remember_batch([{"content": "call dated", "created_at": "2025-03-09"}])
        assert (await client.api.forget(filters=DAY)).count == 3
    assert {row["content"] for row in await stored(port.edge)} == CALLS.keys() - OF_THE_DAY


async def test_http_takes_the_zone_from_a_header_or_from_now(edge: Edge) -> None:
    await store_calls(edge)
    listed = await edge.get("/api/memories", params=DAY, headers={NOW_HEADER: LA})
    recalled = await post(edge, "memory/recall", query="call", filters=DAY, now=LA)
    for found in (listed.json()["memories"], recalled["results"]):
        assert {each["content"] for each in found} == OF_THE_DAY
    refused = await edge.get("/api/memories", params=DAY, headers={NOW_HEADER: "Mars/Olympus"})
    assert (refused.status_code, NOW_HEADER in refused.json()["error"]) == (400, True)


async def test_imported_dates_are_local(served: Edge, tmp_path: Path, set_zone) -> None:
    set_zone(LA)
    files = {"offers.csv": "text,date,Expires At\nThe voucher is valid,2025-03-09,2099-08-13"}
    await done(served, "import", write(tmp_path / "in", files))
    (row,) = await stored(served)
    assert row["created_at"] == datetime(2025, 3, 9, 8, tzinfo=UTC)
    assert row["expires_at"] == datetime(2099, 8, 13, 7, tzinfo=UTC)


async def test_a_message_that_was_dated_in_utc_is_not_imported_twice(
    served: Edge, tmp_path: Path, set_zone
) -> None:
    chat = write(tmp_path / "in", {"a.jsonl": '{"role":"user","content":"Hi","date":"2025-03-09"}'})
    for zone in ("UTC", LA):
        set_zone(zone)
        await done(served, "import", chat)
    assert len(await stored(served)) == 1
