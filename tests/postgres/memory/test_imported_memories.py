"""A memory that was brought from another program is stored privately, and only once."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.support.commands import done
from tests.support.folders import write
from tests.support.memory_calls import stored
from tests.support.other_memories import (
    AGENT_FILE,
    APRIL,
    CLAUDE_MEMORY,
    TELEGRAM_PAGE,
    ZEP_DUMP,
    claude_chat,
)
from tests.support.services import Edge, edge, served

__all__ = ["edge", "served"]

pytestmark = pytest.mark.slow

ROTA = ("create_file", {"path": "rota.md", "file_text": "Glazing is on Tuesdays."})
FILES = {
    "memories.json": json.dumps([CLAUDE_MEMORY]),
    "conversations.json": json.dumps(claude_chat(ROTA)),
    "helper.af": json.dumps(AGENT_FILE),
    "zep.json": json.dumps(ZEP_DUMP),
    "messages.html": TELEGRAM_PAGE,
}
MEMORIES = 18


async def test_importing_again_adds_nothing(served: Edge, tmp_path: Path) -> None:
    first = write(tmp_path / "first", FILES)
    assert (await done(served, "import", first, "--user", "ida"))["stored"] == MEMORIES
    before = await stored(served)
    assert [row["visibility"] for row in before] == ["private"] * MEMORIES
    for folder in (first, write(tmp_path / "copy", FILES)):
        assert (await done(served, "import", folder, "--user", "ida"))["stored"] == 0
    assert {row["id"] for row in await stored(served)} == {row["id"] for row in before}


async def test_a_later_export_updates_what_changed(served: Edge, tmp_path: Path) -> None:
    await done(served, "import", write(tmp_path / "march", FILES), "--user", "ida")
    ended = {"uuid": "f2", "fact": "Ida lives in Ghent", "valid_at": APRIL, "invalid_at": APRIL}
    later = {
        "memories.json": FILES["memories.json"].replace("Ghent", "Oslo"),
        "zep.json": json.dumps([ended]),
    }
    await done(served, "import", write(tmp_path / "may", later), "--user", "ida")
    texts = [row["content"] for row in await stored(served)]
    assert len(texts) == MEMORIES
    assert "Home\n\nShe lives in Oslo." in texts
    assert [x for x in texts if "Ghent" in x] == ["Only until 2025-04-02: Ida lives in Ghent"]
