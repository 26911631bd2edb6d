"""No import brings back what was erased, and the erased owner can still store new words."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from storage.rows.deletion.packed_envelopes import unpack
from tests.support.agent_calls import Caller
from tests.support.commands import done, run
from tests.support.erasure_nodes import predicate
from tests.support.folders import write
from tests.support.memory_calls import stored
from tests.support.services import Edge, edge, served

__all__ = ["edge", "served"]

pytestmark = pytest.mark.slow

SICK = "Marta is on sick leave."
GATE = "The code of the gate is 4711."
WHOSE = ("--agent", "clerk", "--user", "marta")
CHAT = [
    {
        "uuid": "c1",
        "name": "Leave",
        "chat_messages": [
            {"sender": "human", "text": "I am sick today.", "created_at": "2024-05-01T08:00:00Z"}
        ],
    }
]


@pytest.fixture
async def clerk(served: Edge) -> Edge:
    await done(served, "project", "create", "office", "--no-share")
    await done(served, "agent", "add", "clerk", "--project", "office")
    return served


async def having(served: Edge, part: str) -> list[dict[str, Any]]:
    return [row for row in await stored(served) if part in row["content"]]


async def erase(served: Edge, kind: str, folder: Path) -> None:
    """Erase the texts about the sick leave, and let the owner store again."""
    if kind == "selection":
        ids = [json.dumps({"id": row["id"].hex()}) for row in await having(served, "sick")]
        write(folder, {"found.jsonl": "\n".join(ids)})
    target = {
        "selection": [str(folder / "found.jsonl")],
        "user": ["marta", "--agent", "clerk"],
        "agent": ["clerk"],
        "project": ["office"],
    }
    await run(served, "erase", kind, *target[kind], "--yes")
    assert await having(served, "sick") == []
    if kind == "agent":
        await done(served, "agent", "add", "clerk", "--project", "office")
    if kind == "project":
        assert (await run(served, "erasure", "reopen", "project", "office")).exit_code == 0


@pytest.mark.parametrize("kind", ["selection", "user", "agent", "project"])
async def test_an_erased_text_is_left_out_until_it_is_restored(
    clerk: Edge, tmp_path: Path, kind: str
) -> None:
    folder = tmp_path / "notes"
    files = {"a.md": f"# Away\n{SICK}", "b.md": GATE, "conversations.json": json.dumps(CHAT)}
    notes = write(folder, files)
    assert (await done(clerk, "import", notes, *WHOSE))["stored"] == 3
    (gate,) = await having(clerk, "4711")
    await done(clerk, "forget", gate["id"].hex(), *WHOSE)
    await erase(clerk, kind, tmp_path)

    for changes in ({}, {"a.md": f"# Away\n{SICK} Call her."}, {"a.md": "", "old/c.md": SICK}):
        told = await done(clerk, "import", write(folder, changes), *WHOSE)
        assert told["stored"] == 0
        assert "left out" in {each["note"][:8] for each in told["notes"]}
    write(folder, {"new.md": "Marta is back at work."})
    assert (await done(clerk, "import", notes, *WHOSE))["stored"] == 1
    assert (await done(clerk, "import", notes, *WHOSE, "--restore"))["stored"] == 3

    envelope = await clerk.world.value(
        "SELECT envelope FROM erasure_documents WHERE doc = 'certificate'"
    )
    kept = {each["what"]: each["n"] for each in predicate(unpack(envelope))["retained"]}
    assert kept["keyed hashes of imported texts"] == (2 if kind == "selection" else 3)
    marks = await clerk.world.value("SELECT string_agg(e::text, '') FROM erased_imports e")
    for secret in (b"marta", b"clerk", gate["id"]):
        assert secret.hex() not in marks


@pytest.mark.parametrize("is_edited", [False, True])
@pytest.mark.parametrize("kind", ["selection", "user"])
async def test_other_words_under_the_heading_of_an_erased_text_are_stored(
    clerk: Edge, tmp_path: Path, kind: str, is_edited: bool
) -> None:
    folder = tmp_path / "notes"
    await done(clerk, "import", write(folder, {"a.md": f"# News\n{SICK}"}), *WHOSE)
    if is_edited:
        (row,) = await having(clerk, "sick")
        await done(clerk, "modify", row["id"].hex(), "She called in sick.", *WHOSE)
    await erase(clerk, kind, tmp_path)
    notes = write(folder, {"a.md": "# News\nShe has moved to Porto."})
    assert (await done(clerk, "import", notes, *WHOSE))["stored"] == 1


@pytest.mark.parametrize("is_forgotten", [False, True])
@pytest.mark.parametrize("kind", ["selection", "user"])
async def test_every_earlier_wording_stays_out(
    clerk: Edge, tmp_path: Path, kind: str, is_forgotten: bool
) -> None:
    folder = tmp_path / "notes"
    wordings = ["She lives in Graz with her sister.", "Moved abroad last winter, now Oslo.", SICK]
    for text in wordings:
        await done(clerk, "import", write(folder, {"a.md": f"# News\n{text}"}), *WHOSE)
    if is_forgotten:
        (row,) = await having(clerk, "sick")
        await done(clerk, "forget", row["id"].hex(), *WHOSE)
        await done(clerk, "remember", "Still sick.", *WHOSE)
    await erase(clerk, kind, tmp_path)
    for text in wordings:
        notes = write(folder, {"a.md": f"# News\n{text}", "copy.md": f"# Old\n{text}"})
        assert (await done(clerk, "import", notes, *WHOSE))["stored"] == 0


@pytest.mark.parametrize("has_history", [True, False])
async def test_the_text_in_the_file_stays_out_although_its_memory_was_edited(
    clerk: Edge, tmp_path: Path, has_history: bool
) -> None:
    notes = write(tmp_path / "notes", {"a.md": f"# News\n{SICK}"})
    await done(clerk, "import", notes, *WHOSE)
    (row,) = await having(clerk, "sick")
    await done(clerk, "modify", row["id"].hex(), "She is away.", *WHOSE)
    if not has_history:
        await clerk.world.rows("DELETE FROM memory_history")
    await erase(clerk, "user", tmp_path)
    assert (await done(clerk, "import", notes, *WHOSE))["stored"] == 0


@pytest.mark.parametrize("kind", ["selection", "user", "agent", "project"])
async def test_an_earlier_export_is_refused_after_the_tombstones_have_expired(
    clerk: Edge, tmp_path: Path, kind: str
) -> None:
    await done(clerk, "remember", SICK, *WHOSE)
    export = tmp_path / "export.jsonl"
    export.write_text((await run(clerk, "export", *WHOSE)).stdout)
    assert SICK in export.read_text()
    await erase(clerk, kind, tmp_path)
    await clerk.world.rows("DELETE FROM tombstones")
    said = await run(clerk, "import", str(export), "--as", "clerk", "--json")
    assert (json.loads(said.stdout)["refused"], await having(clerk, "sick")) == (1, [])


async def test_a_line_stays_out_once_the_equal_memory_that_it_found_is_erased(clerk: Edge) -> None:
    guest, marta = (Caller(clerk.services, "clerk", user) for user in ("guest", "marta"))
    for each in (guest, marta):
        await each.note(SICK)
    lines = await guest.export()
    assert (await marta.take(lines, to_user="marta", from_user="guest"))["deduped"] == 1
    await run(clerk, "forget", await marta.id_of(SICK), "--evidence", "--yes", *WHOSE)
    assert (await marta.take(lines, to_user="marta", from_user="guest"))["refused"] == 1
    assert (await marta.texts(), await guest.texts()) == (set(), {SICK})


@pytest.mark.parametrize("is_forgotten", [False, True])
@pytest.mark.parametrize(
    ("kind", "of_user", "options"),
    [
        ("agent", (), ()),
        ("project", (), ()),
        ("selection", (), ()),
        ("agent", ("--user", "marta"), ()),
        ("user", (), ("--user", "marta")),
        ("agent", ("--user", "guest"), ("--user", "marta", "--from-user", "guest")),
        ("user", ("--user", "guest"), ("--user", "marta", "--from-user", "guest")),
    ],
)
async def test_the_copies_of_an_export_stay_out_until_they_are_restored(
    clerk: Edge,
    tmp_path: Path,
    kind: str,
    of_user: tuple[str, ...],
    options: tuple[str, ...],
    is_forgotten: bool,
) -> None:
    await done(clerk, "agent", "add", "source")
    await done(clerk, "remember", GATE, "--agent", "source", *of_user)
    export = tmp_path / "export.jsonl"
    lines = (await run(clerk, "export", "--agent", "source", *of_user)).stdout
    export.write_text(lines.replace(GATE, SICK))
    command = ("import", str(export), "--as", "clerk", *options)
    assert (await done(clerk, *command))["stored"] == 1
    if is_forgotten:
        (copy,) = await having(clerk, "sick")
        whose = WHOSE if copy["user_id"] else WHOSE[:2]
        await done(clerk, "forget", copy["id"].hex(), *whose)
        await done(clerk, "remember", "Still sick.", *whose)
    await erase(clerk, kind, tmp_path)
    for table in ("tombstones", "memory_history"):  # they expire
        await clerk.world.rows(f"DELETE FROM {table}")

    said = await run(clerk, *command, "--json")
    assert (json.loads(said.stdout)["refused"], await having(clerk, "sick")) == (1, [])
    if kind == "agent":  # otherwise the copy would have the id of the removed one
        assert (await done(clerk, *command, "--restore"))["stored"] == 1
        assert (await done(clerk, *command))["deduped"] == 1


async def test_a_removed_copy_keeps_its_line_from_no_other_user_or_agent(clerk: Edge) -> None:
    for name in ("source", "other"):
        await done(clerk, "agent", "add", name)
    source, marta = Caller(clerk.services, "source"), Caller(clerk.services, "clerk", "marta")
    await source.note(GATE)
    lines = await source.export()
    await marta.take(lines, to_user="marta")
    await marta("forget", ids=[await marta.id_of(GATE)])
    for other in (marta.of("bea"), Caller(clerk.services, "other", "marta")):
        assert (await other.take(lines, to_user=other.user))["stored"] == 1


async def test_a_line_that_found_an_equal_memory_stays_out_of_the_next_agent_of_that_name(
    clerk: Edge, tmp_path: Path
) -> None:
    await done(clerk, "agent", "add", "source")
    source, target = (Caller(clerk.services, name) for name in ("source", "clerk"))
    await source.note(SICK)
    await target.note(SICK)
    lines = await source.export()
    assert (await target.take(lines))["deduped"] == 1
    await run(clerk, "erase", "agent", "clerk", "--yes")
    await done(clerk, "agent", "add", "clerk", "--project", "office")
    assert ((await target.take(lines))["refused"], await target.texts()) == (1, set())


@pytest.mark.parametrize("kind", ["user", "agent", "project"])
async def test_the_graph_of_an_export_stays_out_until_it_is_restored(
    clerk: Edge, tmp_path: Path, kind: str
) -> None:
    await done(clerk, "agent", "add", "source")
    source, marta = Caller(clerk.services, "source"), Caller(clerk.services, "clerk", "marta")
    await source.change("create_entity", name="Clinic", description=SICK)
    lines = await source.export()
    await marta.take(lines, to_user="marta")
    assert await marta.names() == ["Clinic"]
    await erase(clerk, kind, tmp_path)
    assert ((await marta.take(lines, to_user="marta"))["refused"], await marta.names()) == (1, [])
    assert await clerk.world.value("SELECT count(*) FROM ontology_proposals") == 1  # the source's
    await marta.take(lines, to_user="marta", restore=True)
    assert (await marta.take(lines, to_user="marta"))["deduped"] == 1
    assert await marta.names() == ["Clinic"]
