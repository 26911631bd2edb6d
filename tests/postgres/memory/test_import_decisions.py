"""What a person decided about a memory holds when its file is edited, moved or renamed."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from node.importing.origins import Origin
from tests.support.commands import done, run
from tests.support.folders import write
from tests.support.memory_calls import stored
from tests.support.services import Edge, edge, served

__all__ = ["edge", "served"]

pytestmark = pytest.mark.slow

CODE = "The safe opens with 4711."
SYNC = ("--sync", "--yes")


async def having(served: Edge, part: str) -> list[dict]:
    return [row for row in await stored(served) if part in row["content"]]


async def id_of(served: Edge, part: str) -> str:
    (row,) = await having(served, part)
    return row["id"].hex()


@pytest.mark.parametrize("visibility", ["private", "archived"])
async def test_a_hidden_text_stays_hidden(served: Edge, tmp_path: Path, visibility: str) -> None:
    tmp_path /= "notes"
    notes = write(tmp_path, {"office.md": CODE, "shed.md": "# Shed\nThe rake is new."})
    await done(served, "import", notes)
    await done(served, "modify", await id_of(served, "safe"), "--visibility", visibility)
    (tmp_path / "office.md").unlink()
    await done(served, "import", notes, *SYNC)
    for files in (
        {"old/bureau.md": CODE},
        {"old/bureau.md": CODE.replace("4711", "4712")},
        {"shed.md": f"# Shed\nThe rake is new. {CODE}"},
    ):
        planned = await done(served, "import", write(tmp_path, files), "--dry-run")
        told = await done(served, "import", notes, *SYNC)
        assert [each["note"][:10] for each in told["notes"]] == ["not shared"]
        assert planned["notes"] == told["notes"]
        assert {row["visibility"] for row in await having(served, "safe")} == {visibility}
    again = await done(served, "import", notes)
    assert (again["stored"], again["notes"]) == (0, [])
    found = await done(served, "recall", "safe")
    assert ("4711" in json.dumps(found)) == (visibility == "private")


async def test_a_memory_follows_its_text_to_another_number(served: Edge, tmp_path: Path) -> None:
    async def days(*texts: str) -> dict[str, tuple[bytes, str]]:
        write(tmp_path, {"a.md": "".join(f"# Day\n{text}\n" for text in texts)})
        await done(served, "import", str(tmp_path), *SYNC)
        return {row["content"][5:]: (row["id"], row["visibility"]) for row in await stored(served)}

    await days(CODE, "Snow fell.")
    await done(served, "modify", await id_of(served, "safe"), "--visibility", "private")
    before = await days(CODE, "Snow fell.")
    after = await days("Hens bought.", CODE, "Snow fell.")
    assert after == before | {"Hens bought.": (after["Hens bought."][0], "global")}
    assert await days("Snow fell.", "Hens bought.", CODE) == after
    assert (await days("Snow fell.", CODE))[CODE][1] == "private"


async def test_a_text_that_was_shared_again_stays_shared(served: Edge, tmp_path: Path) -> None:
    notes = write(tmp_path, {"a.md": f"# Safe\n{CODE}"})
    await done(served, "import", notes)
    await done(served, "modify", await id_of(served, "safe"), "--visibility", "private")
    (tmp_path / "a.md").rename(tmp_path / "b.md")
    await done(served, "import", notes, *SYNC)
    await done(served, "modify", await id_of(served, "safe"), "--visibility", "global")
    await done(served, "import", write(tmp_path, {"b.md": f"# Safe\n{CODE} Oil it."}))
    assert [row["visibility"] for row in await stored(served)] == ["global"]


async def test_a_forgotten_text_is_left_out_until_it_is_restored(
    served: Edge, tmp_path: Path
) -> None:
    tmp_path /= "notes"
    notes = write(tmp_path, {"office.md": CODE, "shed.md": "The rake is new."})
    await done(served, "import", notes)
    await done(served, "forget", await id_of(served, "safe"))
    write(tmp_path, {"office.md": CODE.replace("4711", "4712")})
    for files in ({}, {"office.md": "", "bureau.md": CODE}):
        told = await done(served, "import", write(tmp_path, files), *SYNC)
        assert [each["note"][:8] for each in told["notes"]] == ["left out"]
        assert await having(served, "safe") == []
    assert (await done(served, "import", notes, "--restore"))["stored"] == 1
    assert (await done(served, "import", notes))["deduped"] == 2


async def test_a_restricted_text_is_left_out(served: Edge, tmp_path: Path) -> None:
    notes = write(tmp_path / "notes", {"office.md": CODE})
    await done(served, "import", notes)
    write(tmp_path, {"ids.jsonl": json.dumps({"id": await id_of(served, "safe")})})
    await done(served, "restriction", "place", str(tmp_path / "ids.jsonl"))
    write(tmp_path / "notes", {"copy.md": f"# Codes\n{CODE}"})
    told = await done(served, "import", notes, "--restore")
    assert (len(told["notes"]), await stored(served)) == (2, [])


async def test_a_file_takes_back_only_what_it_gave(served: Edge, tmp_path: Path) -> None:
    front = "tags: [old, kept]\npinned: true\nimportance: 0.9\nexpires_at: 2099-01-01\nroom: 4"
    notes = write(tmp_path, {"a.md": f"---\n{front}\n---\nText"})
    await done(served, "import", notes, "--tag", "given")
    await done(served, "modify", await id_of(served, "Text"), "--add-tag", "mine")
    await done(
        served, "import", write(tmp_path, {"a.md": "---\ntags: [kept, new]\n---\nText"}), *SYNC
    )
    (row,) = await stored(served)
    assert (row["tags"], row["pinned"]) == (["kept", "new", "given", "mine"], False)
    assert (row["importance"], row["expires_at"], row["metadata"]) == (0.5, None, None)


async def test_the_same_path_on_another_machine_is_another_source(
    served: Edge, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    notes = write(tmp_path / "notes", {"a.md": "# A\nfirst"})
    earlier = Origin.of(tmp_path / "notes/a.md").earlier.source_id("#A")
    line = {"content": "A\n\nfirst", "source_type": "file", "source_id": earlier}
    await done(served, "import", write(tmp_path / "old", {"a.jsonl": json.dumps(line)}))
    assert (await done(served, "import", notes))["stored"] == 0
    monkeypatch.setenv("MNEMESH_MACHINE", "other")
    await done(served, "import", write(tmp_path / "notes", {"a.md": "# A\nsecond"}), *SYNC)
    assert [row["content"][3:] for row in await stored(served)] == ["first", "second"]


async def test_a_sync_of_a_missing_folder_deletes_only_what_has_moved(
    served: Edge, tmp_path: Path
) -> None:
    notes = write(tmp_path / "notes", {"a.md": "moved", "b.md": "unmounted"})
    await done(served, "import", notes)
    (tmp_path / "notes").rename(tmp_path / "vault")
    await done(served, "import", str(tmp_path / "vault/a.md"))
    told = await run(served, "import", notes, *SYNC)
    assert ("1 deleted" in told.stdout, "are kept: 1" in told.stderr) == (True, True)
    assert [row["content"] for row in await stored(served)] == ["moved", "unmounted"]
    assert "does not exist" in (await run(served, "import", f"{notes}2", *SYNC)).stderr


async def test_a_note_with_its_own_title_is_found_by_its_file_name(served, tmp_path: Path) -> None:
    notes = {
        "ADR-017.md": "# Use one queue\nTwo queues doubled the alerts.",
        "ADR-018.md": "---\ntitle: Keep the cache\n---\nIt saves a second.",
        "drop-the-proxy.md": "# Drop the proxy\nNobody uses it.",
    }
    await done(served, "import", write(tmp_path, notes))
    for query, start in (
        ("ADR-017", "ADR-017 > Use one queue\n"),
        ("ADR-018", "ADR-018 > Keep the cache\n"),
        ("drop-the-proxy", "Drop the proxy\n"),
    ):
        found = (await served.post("/api/memory/recall", {"query": query})).json()
        assert found["results"][0]["content"].startswith(start)


async def test_decisions_hold_when_notes_gain_their_file_names(
    served: Edge, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    sections = {
        "safe": CODE,
        "alarm": "The alarm is off on Sundays.",
        "key": "The spare one is under the mat.",
        "rent": "It is due on the third.",
        "wifi": "Guests may use it.",
        "plants": "Ann waters them.",
    }
    body = "".join(f"## {name}\n{text}\n" for name, text in sections.items())
    notes = write(tmp_path / "notes", {"ADR-017.md": f"# Office\n{body}"})
    with monkeypatch.context() as release_0_8:
        release_0_8.setattr("node.importing.sources._hides_file_name", lambda *_: False)
        await done(served, "import", notes)
    await done(served, "forget", await id_of(served, "safe"), "--yes")
    await done(served, "modify", await id_of(served, "alarm"), "--visibility", "private")
    await done(served, "modify", await id_of(served, "spare"), "--visibility", "archived")
    await done(served, "modify", await id_of(served, "rent"), "Ask Ann for the rent.")
    before = {row["id"]: row["visibility"] for row in await stored(served)}
    for _ in range(2):
        await done(served, "import", notes, *SYNC)
        assert {row["id"]: row["visibility"] for row in await stored(served)} == before
        assert await having(served, "4711") == await having(served, "third") == []
        assert len(await having(served, "ADR-017 > Office > plants")) == 1
