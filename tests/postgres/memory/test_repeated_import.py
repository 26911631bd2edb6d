"""An import of a file that was imported before changes only what the file itself changed."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from node.memory.settings import Quota, Quotas
from tests.support.commands import done, run
from tests.support.folders import write
from tests.support.memory_calls import post
from tests.support.services import Edge, edge, served
from tests.support.spies import spy

__all__ = ["edge", "served"]

pytestmark = pytest.mark.slow

FIRST = "# Deploys\n\nDeploys run on Friday.\n"
CHANGES: list[tuple[tuple[str, ...], dict[str, Any]]] = [
    (("Deploys run on Monday.",), {"content": "Deploys run on Monday."}),
    (("--remove-tag", "notes"), {"tags": []}),
    (("--type", "fact"), {"type": "fact"}),
    (("--importance", "0.1"), {"importance": 0.1}),
    (("--visibility", "private"), {"visibility": "private"}),
]
"""Options of `modify`, and what they leave in the memory."""


async def test_an_unchanged_file_keeps_what_was_changed_in_its_memories(
    served: Edge, tmp_path: Path
) -> None:
    file = tmp_path / "notes.md"
    file.write_text(FIRST)
    command = ("import", str(file), "--tag", "notes", "--type", "note")
    await done(served, *command)
    (row,) = (await done(served, "list"))["memories"]
    for options, _ in CHANGES:
        await done(served, "modify", row["id"], *options)
    told = await done(served, *command)
    assert (told["stored"], told["updated"], told["deduped"]) == (0, 0, 1)
    (now,) = (await done(served, "list"))["memories"]
    expected = {name: value for _, values in CHANGES for name, value in values.items()}
    assert {name: now[name] for name in expected} == expected


async def test_a_changed_file_replaces_the_text_and_keeps_the_rest(
    served: Edge, tmp_path: Path
) -> None:
    file = tmp_path / "notes.md"
    file.write_text(FIRST)
    command = ("import", str(file), "--tag", "notes")
    await done(served, *command)
    (row,) = (await done(served, "list"))["memories"]
    await done(served, "modify", row["id"], "Never.", "--remove-tag", "notes")
    file.write_text(FIRST.replace("Friday", "Tuesday"))
    assert (await done(served, *command))["updated"] == 1
    (now,) = (await done(served, "list"))["memories"]
    assert (now["content"], now["tags"]) == ("notes > Deploys\n\nDeploys run on Tuesday.", [])


async def test_a_change_to_the_text_of_the_source_is_kept_when_the_source_follows(
    served: Edge, tmp_path: Path
) -> None:
    """The source has the new text, too; a later change here is one that the source did not make."""
    file = tmp_path / "notes.md"
    file.write_text(FIRST)
    await done(served, "import", str(file))
    (row,) = (await done(served, "list"))["memories"]
    tuesday = "Deploys\n\nDeploys run on Tuesday."
    await done(served, "modify", row["id"], tuesday)
    file.write_text(FIRST.replace("Friday", "Tuesday"))
    await done(served, "import", str(file))
    await done(served, "modify", row["id"], "Never.")
    await done(served, "import", str(file))
    assert (await done(served, "get", row["id"]))["content"] == "Never."


async def test_a_copy_of_an_export_keeps_what_was_changed_when_the_file_follows(
    served: Edge, tmp_path: Path
) -> None:
    file = tmp_path / "notes.md"
    file.write_text(FIRST)
    await done(served, "import", str(file))
    (row,) = (await done(served, "list"))["memories"]
    await done(served, "modify", row["id"], "Never.", "--visibility", "private")
    await run(served, "export", "-o", str(tmp_path / "export.jsonl"))
    await run(served, "agent", "add", "heir")
    await done(served, "import", str(tmp_path / "export.jsonl"), "--as", "heir")
    await done(served, "import", str(file), "--agent", "heir")
    rows = (await done(served, "list", "--agent", "heir", "--by", "heir"))["memories"]
    assert [(row["content"], row["visibility"]) for row in rows] == [("Never.", "private")]


async def test_an_archived_section_stays_archived(served: Edge, tmp_path: Path) -> None:
    file = tmp_path / "notes.md"
    file.write_text(FIRST)
    await done(served, "import", str(file))
    (row,) = (await done(served, "list"))["memories"]
    await done(served, "modify", row["id"], "--visibility", "archived")
    assert (await done(served, "import", str(file)))["deduped"] == 1
    assert (await done(served, "list"))["memories"] == []


async def test_a_dry_run_says_what_the_node_would_do(served: Edge, tmp_path: Path) -> None:
    """The node is asked, so that the import then does the same."""
    for text in ("kept", "forgotten"):
        await done(served, "remember", text)
    exported = tmp_path / "export.jsonl"
    await run(served, "export", "-o", str(exported))
    rows = (await done(served, "list"))["memories"]
    gone = next(row["id"] for row in rows if row["content"] == "forgotten")
    await done(served, "forget", gone)
    (tmp_path / "notes.md").write_text(FIRST)
    await done(served, "import", str(tmp_path / "notes.md"))
    (tmp_path / "notes.md").write_text(FIRST.replace("Friday", "Tuesday"))
    (tmp_path / "new.chat").write_text("".join(f"ann: note {n}\n" for n in range(6)))
    served.world.configure(quotas=Quotas(agent=Quota(memories=6)))
    before = await served.world.rows("SELECT count(*), max(hlc) FROM memories")
    planned = json.loads((await run(served, "import", str(tmp_path), "--dry-run", "--json")).stdout)
    assert await served.world.rows("SELECT count(*), max(hlc) FROM memories") == before
    counts = ("read", "stored", "updated", "deduped", "refused", "failed")
    assert {name: planned[name] for name in counts} == {
        "read": 9,
        "stored": 4,
        "updated": 1,
        "deduped": 1,
        "refused": 1,
        "failed": 2,
    }
    told = json.loads((await run(served, "import", str(tmp_path), "--json")).stdout)
    assert {name: told[name] for name in counts} == {name: planned[name] for name in counts}
    assert told["failures"] == planned["failures"]


FILES = {
    "notes.md": FIRST,
    "people.csv": "name,city\nAnn,Oslo\nBob,Rome\n",
    "facts.jsonl": '{"content": "Tea is green"}\n{"content": "Ice is cold", "source_id": "7"}\n',
    "talk.chat": "[2024-08-01 12:00] ann: Is the ferry late?\n[2024-08-01 12:01] bob: It is.\n",
    "WhatsApp Chat.txt": "13/03/2024, 10:00 - Ann: Lunch?\n13/03/2024, 10:01 - Bob: At noon\n",
}


@pytest.mark.parametrize("options", [(), ("--share",), ("--sync", "--yes"), ("--history",)])
async def test_an_unchanged_import_embeds_and_writes_nothing(
    served: Edge, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, options: tuple[str, ...]
) -> None:
    write(tmp_path / "files", FILES)
    command = ("import", str(tmp_path / "files"), *options)
    assert (await done(served, *command))["stored"] == 9
    versions = "SELECT id, xmin::text FROM memories WHERE source_id IS NOT NULL ORDER BY id"
    before = await served.world.rows(versions)
    embedded = spy(monkeypatch, served.world.context.embedder, "embed")
    assert (await done(served, *command))["deduped"] == 9
    assert embedded == []
    assert await served.world.rows(versions) == before


async def test_an_unchanged_import_is_refused_for_a_restricted_user(
    served: Edge, tmp_path: Path
) -> None:
    write(tmp_path / "files", FILES)
    command = ("import", str(tmp_path / "files"), "--user", "ann", "--json")
    await run(served, *command)
    await post(served, "users/restrict", user_id="ann")
    told = json.loads((await run(served, *command)).stdout)
    assert (told["stored"], told["deduped"]) == (0, 0)
