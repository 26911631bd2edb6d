"""Messages whose times have no zone are recognised in whichever zone they are imported."""

from __future__ import annotations

import json
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path

import pytest

from node.importing import sources
from tests.support.commands import done, run
from tests.support.folders import write
from tests.support.memory_calls import stored
from tests.support.services import Edge, edge, served
from tests.support.zones import set_zone

__all__ = ["edge", "served", "set_zone"]

pytestmark = pytest.mark.slow

SetZone = Callable[[str], None]
FILES = {
    "_chat.txt": "".join(f"[15/03/2025, {hour}:00:00] Ann: ok\n" for hour in (10, 11, 11)),
    "tickets.csv": "date,author,text\n2025-03-01,Ann,Cough\n2025-03-02,Ann,Cough\n",
    "log.jsonl": '{"role":"user","content":"Salary","timestamp":"2025-03-01 09:30"}',
    "ids.json": '{"messages":[{"id":"m1","role":"user","content":"Debt","time":"2025-03-01"}]}',
}
MESSAGES = 7
NDJSON = {"Content-Type": "application/x-ndjson"}
OTHER_ZONES = ("America/New_York", "Asia/Kathmandu", "UTC")


@pytest.fixture(params=["earlier release", "this release"])
async def chats(
    served: Edge, tmp_path: Path, set_zone: SetZone, request: pytest.FixtureRequest
) -> str:
    """A folder that was imported in Chicago."""
    folder = write(tmp_path / "chats", FILES)
    set_zone("America/Chicago")
    with pytest.MonkeyPatch.context() as patch:
        if request.param == "earlier release":  # whose source ids depend on the zone
            patch.setattr(sources, "_local_keys", lambda _: [])
        assert (await done(served, "import", folder, "--user", "ann"))["stored"] == MESSAGES
    return folder


async def test_each_message_keeps_its_memory(served: Edge, chats: str, set_zone: SetZone) -> None:
    before = {row["id"]: (row["content"], row["position"]) for row in await stored(served)}
    for zone in OTHER_ZONES:
        set_zone(zone)
        await done(served, "import", chats, "--user", "ann")
        rows = await stored(served)
        assert {row["id"]: (row["content"], row["position"]) for row in rows} == before
    (salary,) = (row for row in rows if row["content"] == "Salary")
    assert salary["created_at"] == datetime(2025, 3, 1, 9, 30, tzinfo=UTC)


@pytest.mark.parametrize("removal", ["erase", "forget", "restrict"])
async def test_removed_messages_stay_out(
    served: Edge, chats: str, tmp_path: Path, set_zone: SetZone, removal: str
) -> None:
    ids = [row["id"].hex() for row in await stored(served)]
    write(tmp_path, {"ids.jsonl": "\n".join(json.dumps({"id": each}) for each in ids)})
    if removal == "forget":
        for each in ids:
            await done(served, "forget", each, "--user", "ann")
    elif removal == "erase":
        await run(served, "erase", "selection", str(tmp_path / "ids.jsonl"), "--yes")
    else:
        await done(served, "restriction", "place", str(tmp_path / "ids.jsonl"))
    copy = write(tmp_path / "copy", FILES)
    for zone in OTHER_ZONES:
        set_zone(zone)
        assert (await done(served, "import", chats, copy, "--user", "ann"))["stored"] == 0
    write(tmp_path / "chats", {"_chat.txt": f"{FILES['_chat.txt']}[17/03/2025, 10:00:00] Ann: ok"})
    assert (await done(served, "import", chats, "--user", "ann"))["stored"] == 1


async def test_the_words_of_a_forgotten_message_are_stored_when_said_an_hour_later(
    served: Edge, tmp_path: Path
) -> None:
    first = "[15/03/2025, 10:00:00] Ann: ok\n"
    await done(served, "import", write(tmp_path / "in", {"_chat.txt": first}))
    (row,) = await stored(served)
    await done(served, "forget", row["id"].hex())
    chat = write(tmp_path / "in", {"_chat.txt": first + first.replace("10:", "11:")})
    assert (await done(served, "import", chat))["stored"] == 1


@pytest.mark.parametrize("written", ["soon", "2025-03-01T10:00:00+01:00"])
async def test_a_local_time_must_be_one(served: Edge, written: str) -> None:
    line = {"content": "Hi", "local_time": {"written": written}}
    answer = await served.post("/api/memory/import", line, headers=NDJSON)
    assert "local_time.written must be" in answer.text
