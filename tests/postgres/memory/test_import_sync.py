"""`import --sync`, and memories that were imported under another identity."""

from __future__ import annotations

import hashlib
import json
import shutil
from pathlib import Path

import pytest

from node.importing.origins import Origin
from tests.support.commands import done, run
from tests.support.folders import write
from tests.support.memory_calls import stored
from tests.support.services import Edge, edge, served

__all__ = ["edge", "served"]

pytestmark = pytest.mark.slow


async def last_words(served: Edge) -> list[str]:
    return sorted(row["content"].split()[-1] for row in await stored(served))


async def test_a_sync_deletes_what_is_gone_and_nothing_else(served: Edge, tmp_path: Path) -> None:
    files = {"a.md": "# A\nkept\n# B\ncut", "sub/deep/b.md": "removed", "c.md": "unreadable"}
    notes = write(tmp_path / "notes", files | {"d.md": "emptied", ".e.md": "hidden"})
    sibling = write(tmp_path / "notes2", {"a.md": "sibling"})
    await done(served, "import", notes, sibling, f"{notes}/.e.md")
    await done(served, "remember", "typed")
    shutil.rmtree(tmp_path / "notes/sub")
    write(tmp_path / "notes", {"a.md": "# A\nkept", "d.md": "-"})
    (tmp_path / "notes/c.md").write_bytes(b"caf\xe9")
    planned = json.loads(
        (await run(served, "import", notes, "--sync", "--dry-run", "--json")).stdout
    )
    unasked = await run(served, "import", notes, "--sync")
    assert "is gone: 3" in unasked.stderr
    assert "--yes is required" in unasked.stderr
    assert (planned["stale"], planned["deleted"], len(await stored(served))) == (3, 0, 8)
    assert "3 deleted" in (await run(served, "import", notes, "--sync", "--yes")).stdout
    assert await last_words(served) == ["hidden", "kept", "sibling", "typed", "unreadable"]


@pytest.mark.parametrize("emptied", ["", "disk"])
@pytest.mark.parametrize(
    "left",
    [{}, {".DS_Store": "x", "lost+found/#12": "x", "NOT_MOUNTED": ""}, {"deep/b.md": "\n"}],
)
async def test_an_empty_folder_counts_as_missing(
    served: Edge, tmp_path: Path, emptied: str, left: dict[str, str]
) -> None:
    notes = write(tmp_path / "notes", {"a.md": "local", "disk/deep/b.md": "mounted"})
    await done(served, "import", notes)
    shutil.rmtree(tmp_path / "notes" / emptied)
    (tmp_path / "notes" / emptied).mkdir()
    write(tmp_path / "notes" / emptied, left)
    synced = await run(served, "import", notes, "--sync", "--yes")
    assert (synced.exit_code, await last_words(served)) == (1, ["local", "mounted"])
    assert str(tmp_path / "notes" / emptied) in synced.stderr
    await run(served, "import", notes, "--sync", "--yes", "--delete-missing")
    assert "mounted" not in await last_words(served)


async def test_a_truncated_file_keeps_its_memories_while_others_are_deleted(
    served: Edge, tmp_path: Path
) -> None:
    notes = write(tmp_path / "notes", {"a.md": "kept", "b.md": "truncated", "c.md": "removed"})
    await done(served, "import", notes)
    (tmp_path / "notes/b.md").write_text("")
    (tmp_path / "notes/c.md").unlink()
    assert "b.md: 1" in (await run(served, "import", notes, "--sync", "--yes")).stderr
    assert await last_words(served) == ["kept", "truncated"]
    await done(served, "import", notes, "--sync", "--yes", "--delete-missing")
    assert await last_words(served) == ["kept"]


@pytest.mark.parametrize("blank", [b"", b"\xef\xbb\xbf \r\n", b"\0" * 9])
@pytest.mark.parametrize("name", ["b.json", "b.jsonl", "b.csv", "b.ipynb", "b.html", "b.txt"])
async def test_a_blank_file_of_any_format_loses_its_memories_on_request(
    served: Edge, tmp_path: Path, name: str, blank: bytes
) -> None:
    notes = write(tmp_path / "notes", {"a.md": "kept", name: "emptied"})
    await done(served, "import", notes, "--format", "text")
    (tmp_path / "notes" / name).write_bytes(blank)
    assert f"{name}: 1" in (await run(served, "import", notes, "--sync", "--yes")).stderr
    await done(served, "import", notes, "--sync", "--yes", "--delete-missing")
    assert await last_words(served) == ["kept"]


async def test_a_sync_leaves_the_memories_of_other_users(served: Edge, tmp_path: Path) -> None:
    notes = write(tmp_path, {"a.csv": "text,user_id\ngeneral,\nann,ann"})
    await done(served, "import", notes, "--general")
    await done(served, "import", write(tmp_path, {"b.md": "bob"}) + "/b.md", "--user", "bob")
    for name in ("a.csv", "b.md"):
        (tmp_path / name).unlink()
    assert (await done(served, "import", notes, "--sync", "--yes", "--user", "bob"))["deleted"] == 1
    assert await last_words(served) == ["ann", "general"]
    assert (await done(served, "import", notes, "--sync", "--yes"))["deleted"] == 1
    assert await last_words(served) == ["ann"]


async def test_marking_a_note_private_hides_its_memory(served: Edge, tmp_path: Path) -> None:
    await done(served, "import", write(tmp_path, {"a.md": "# A\nText"}))
    (before,) = await stored(served)
    write(tmp_path, {"a.md": "---\nvisibility: private\nauthor: Ann\n---\n# A\nText"})
    for _ in range(2):
        assert (await done(served, "import", str(tmp_path)))["stored"] == 0
    (now,) = await stored(served)
    assert (now["id"], now["visibility"], now["who"]) == (before["id"], "private", "Ann")


async def test_imports_of_earlier_releases_are_recognised(served: Edge, tmp_path: Path) -> None:
    """Their ids had the file's path, and a row's author, visibility and user were not in them."""
    table = "text,author,visibility,user_id\nrow,Ann,private,\nhers,Ann,,ann"
    notes = write(tmp_path / "notes", {"a.md": "# A\nsection", "b.csv": table})
    path = Origin.of(Path(notes)).path
    row, hers = (hashlib.sha256(text).hexdigest()[:16] for text in (b"row", b"hers"))
    earlier = [
        ("a.md", "A", {"content": "A\n\nsection"}),
        ("b.csv", row, {"content": "row", "who": "Ann"}),
        ("b.csv", hers, {"content": "hers", "who": "Ann", "metadata": {"user_id": "ann"}}),
        ("gone.md", "A", {"content": "gone"}),
    ]
    lines = [
        fields | {"source_type": "file", "source_id": f"{path}/{name}#{key}"}
        | {"sequence": f"{path}/{name}", "position": 0}
        for name, key, fields in earlier
    ]  # fmt: skip
    write(tmp_path, {"old.jsonl": "\n".join(map(json.dumps, lines))})
    await done(served, "import", str(tmp_path / "old.jsonl"))
    ids = [each["id"] for each in await stored(served)]
    planned = await done(served, "import", notes, "--general", "--sync", "--dry-run")
    assert (planned["stored"], planned["stale"]) == (0, 1)
    assert (await done(served, "import", notes, "--general", "--sync", "--yes"))["deleted"] == 1
    section, moved, private = rows = await stored(served)
    assert [section["id"], private["id"]] == [ids[0], ids[3]]
    assert (private["visibility"], moved["user_id"]) == ("private", "ann")
    assert path not in str(rows)


async def test_an_import_of_the_first_release_is_recognised(served: Edge, tmp_path: Path) -> None:
    text = "# A\n\nText"
    source_id = f"a.md#{hashlib.sha256(text.encode()).hexdigest()[:16]}"
    line = {"content": text, "source_type": "file", "source_id": source_id}
    await done(served, "import", write(tmp_path / "old", {"a.jsonl": json.dumps(line)}))
    told = await done(served, "import", write(tmp_path / "notes", {"a.md": text}))
    assert (told["stored"], len(await stored(served))) == (0, 1)


async def test_a_row_is_recognised_under_the_id_that_its_column_once_gave_it(served, tmp_path):
    earlier = '{"content": "pears", "source_id": "7"}\n{"content": "plums", "source_id": "8"}'
    await done(served, "import", write(tmp_path / "earlier", {"a.jsonl": earlier}))
    table = "Source ID,Title,Text\n7,Fruit,pears\n8,Fruit,figs"
    report = await done(served, "import", write(tmp_path / "now", {"a.csv": table}))
    assert (report["stored"], report["updated"]) == (1, 1)
    assert await last_words(served) == ["figs", "pears", "plums"]


async def test_a_later_import_dates_a_note_and_a_sync_deletes_an_emptied_one(
    served: Edge, tmp_path: Path
) -> None:
    notes = write(tmp_path / "notes", {"05-03-2024.md": "- kept", "2024-03-06.md": "- emptied"})
    await done(served, "import", notes)
    undated, _ = await stored(served)
    write(tmp_path / "notes", {"2024-03-06.md": "-"})
    await done(served, "import", notes, "--date-order", "dmy", "--sync", "--yes")
    (dated,) = await stored(served)
    assert dated["id"] == undated["id"]
    assert dated["created_at"] < undated["created_at"]
    assert str(dated["created_at"].date()) == "2024-03-05"


async def test_marking_a_note_private_also_hides_its_former_sections(
    served: Edge, tmp_path: Path
) -> None:
    files = {"a.md": "# A\nkept\n# B\nrenamed\n# C\nremoved", "b.md": "other"}
    await done(served, "import", write(tmp_path, files))
    write(tmp_path, {"a.md": "---\nvisibility: private\n---\n# A\nkept\n# D\nrenamed"})
    await done(served, "import", str(tmp_path))
    rows = await stored(served)
    assert [row["content"].split()[-1] for row in rows if row["visibility"] == "global"] == [
        "other"
    ]

    (kept,) = (row["id"].hex() for row in rows if row["content"].endswith("kept"))
    await done(served, "modify", kept, "--visibility", "global")
    await done(served, "import", str(tmp_path))
    assert [row["visibility"] for row in await stored(served)].count("global") == 2


@pytest.mark.parametrize(
    "table",
    [
        "ID,Timestamp,Contents,Attachments\n1,2024-01-05 10:00:00,my password is Hunter2024!,",
        "timestamp,sender,message\n2024-01-05 10:00,Ann,my password is Hunter2024!",
        "source_id,sender,message\n7,Ann,my password is Hunter2024!",
    ],
)
async def test_a_chat_that_was_imported_as_global_is_hidden_and_not_stored_twice(
    served: Edge, tmp_path: Path, table: str
) -> None:
    folder = write(tmp_path, {"messages.csv": table})
    await done(served, "import", folder, "--share", "--no-scrub")
    (before,) = await stored(served)
    await done(served, "import", folder)
    (now,) = await stored(served)
    assert (now["id"], now["visibility"]) == (before["id"], "private")
    assert now["content"] == "my password is [redacted]"
