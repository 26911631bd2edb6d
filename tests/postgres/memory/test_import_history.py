"""`import --history`, and the dates of sections."""

from __future__ import annotations

import json
import os
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
import trio

from mnemesh import BlockingClient, InvalidArgument, open_client
from node.importing.destination import Destination
from node.importing.git_log import GitError
from tests.support.commands import done, run
from tests.support.folders import write
from tests.support.memory_calls import post, stored
from tests.support.port import Port, port
from tests.support.repositories import Repo
from tests.support.retention import configure, sweep
from tests.support.services import Edge, edge, served

__all__ = ["edge", "port", "served"]

pytestmark = pytest.mark.slow

SECRET = "ghp_" + "a1B2c3D4e5F6" * 3


@pytest.fixture
def repo(edge: Edge, tmp_path: Path) -> Repo:
    edge.world.now[0] = datetime.now(UTC) + timedelta(hours=1)  # files have the machine's time
    return Repo(tmp_path / "team")


def port_is(number: int) -> str:
    return f"# Ops\n## Port\nQuillon listens on {number}\n"


def with_three_ports(repo: Repo) -> Repo:
    for year in (1, 2, 3):
        repo.commit(f"202{year}-01-01", {"ops.md": port_is(7000 + year)}, f"Use port {year}")
    return repo


def touch(file: Path, day: str) -> None:
    moment = datetime.fromisoformat(f"{day}T12:00:00Z").timestamp()
    os.utime(file, (moment, moment))


def last_word(row: dict[str, Any]) -> str:
    return row["content"].split()[-1]


def day_of(moment: datetime | None) -> str | None:
    if moment is None:
        return None
    return "now" if datetime.now(UTC) - moment < timedelta(hours=1) else str(moment.date())


async def sections(served: Edge) -> list[dict[str, Any]]:
    return [row for row in await stored(served) if row["source_type"] == "file"]


async def spans(served: Edge) -> list[tuple[str, str | None, str | None, str | None]]:
    """Each wording's last word, when it began and ended, and the last word of its successor."""
    rows = await sections(served)
    rows.sort(key=lambda row: (row["held_from"] or row["created_at"], last_word(row)))
    words = {row["id"]: last_word(row) for row in rows}
    return [
        (
            last_word(row),
            day_of(row["held_from"] or row["created_at"]),
            day_of(row["superseded_at"]),
            None if row["superseded_by"] == row["id"] else words.get(row["superseded_by"]),
        )
        for row in rows
    ]


async def id_of(served: Edge, word: str) -> str:
    (row,) = (row for row in await sections(served) if last_word(row) == word)
    return row["id"].hex()


async def sync(served: Edge, source: object, *options: str) -> Any:
    return await done(served, "import", str(source), "--history", *options)


async def recalled(served: Edge, **fields: Any) -> list[str]:
    answer = await post(served, "memory/recall", query="Quillon listens", **fields)
    return [last_word(hit) for hit in answer["results"] if "Quillon" in hit["content"]]


async def correct(served: Edge, word: str) -> None:
    """A colleague says that a section of the agent `docs` is wrong."""
    wrong = await id_of(served, word)
    await post(served, "memory/remember", content="Not so", agent_id="ops", replaces=[wrong])


async def with_a_colleague(served: Edge) -> None:
    await done(served, "project", "create", "team")
    for name in ("docs", "ops"):
        await done(served, "agent", "add", name, "--project", "team", "--memory", "shared")


THREE_PORTS = [
    ("7001", "2021-01-01", "2022-01-01", "7002"),
    ("7002", "2022-01-01", "2023-01-01", "7003"),
    ("7003", "2023-01-01", None, None),
]


async def test_the_log_gives_earlier_wordings_and_commit_messages(served: Edge, repo: Repo) -> None:
    planned = await sync(served, with_three_ports(repo), "--dry-run")
    assert await stored(served) == []
    told = await sync(served, repo)
    for report in (planned, told):
        assert (report["stored"], report["earlier"], report["commits"]) == (1, 2, 3)
    assert await spans(served) == THREE_PORTS
    assert await recalled(served) == ["7003"]
    assert await recalled(served, as_of="2022-06-01T00:00:00Z") == ["7002"]
    *_, last = (row for row in await stored(served) if row["type"] == "commit")
    assert (last["content"], last["who"]) == ("Use port 3", "Ann")
    assert day_of(last["created_at"]) == "2023-01-01"
    expected = {"commit": repo.git("rev-parse", "HEAD"), "files": ["ops.md"]}
    assert json.loads(last["metadata"]) == expected


@pytest.mark.parametrize("first", [["--history"], []])
async def test_a_later_run_gives_the_same_past(served: Edge, repo: Repo, first: list[str]) -> None:
    repo.commit("2021-01-01", {"ops.md": port_is(7001)})
    await done(served, "import", str(repo), *first)
    before = await id_of(served, "7001")
    repo.commit("2022-01-01", {"ops.md": port_is(7002)})
    repo.commit("2023-01-01", {"ops.md": port_is(7003)})
    await sync(served, repo)
    assert (await spans(served), await id_of(served, "7001")) == (THREE_PORTS, before)


async def test_a_run_with_nothing_new_reads_and_changes_nothing(served, repo, monkeypatch) -> None:
    (repo.folder / "running.md").symlink_to("ops.md")
    await sync(served, with_three_ports(repo))
    before = await stored(served)
    (repo.folder / "ops.md").touch()
    with monkeypatch.context() as patch:
        patch.setattr("node.importing.documents.read_version", None)
        await sync(served, repo)
    (repo.folder / "running.md").unlink()
    await done(served, "import", str(repo), "--sync", "--yes")
    assert await stored(served) == before
    assert (await sync(served, repo, "--restart"))["earlier"] == 0


@pytest.mark.parametrize("failing", range(6))
async def test_an_interrupted_run_is_completed(served, repo, monkeypatch, failing: int) -> None:
    repo.commit("2021-01-01", {"ops.md": port_is(7001)})
    await sync(served, repo)
    repo.commit("2022-01-01", {"ops.md": port_is(7002)})
    repo.commit("2023-01-01", {"ops.md": port_is(7003)})
    calls = iter(range(100))

    def interrupted(method: Any) -> Any:
        def call(*arguments: Any) -> Any:
            if next(calls) == failing:
                raise GitError("interrupted")
            return method(*arguments)

        return call

    with monkeypatch.context() as patch:
        patch.setattr(Destination, "store", interrupted(Destination.store))
        patch.setattr(Destination, "place", interrupted(Destination.place))
        assert "interrupted" in (await run(served, "import", str(repo), "--history")).stderr
    await sync(served, repo)
    assert await spans(served) == THREE_PORTS


async def test_an_uncommitted_edit_keeps_its_time_when_it_is_committed(served, repo) -> None:
    repo.commit("2021-01-01", {"ops.md": port_is(7001)})
    write(repo.folder, {"ops.md": port_is(7002)})
    touch(repo.folder / "ops.md", "2022-01-01")
    for _ in range(2):
        await sync(served, repo)
    repo.commit("2022-06-01", {})
    await sync(served, repo)
    repo.commit("2023-01-01", {"ops.md": port_is(7003)})
    await sync(served, repo)
    assert await spans(served) == THREE_PORTS


async def test_an_uncommitted_edit_that_is_taken_back_ends(served: Edge, repo: Repo) -> None:
    repo.commit("2021-01-01", {"ops.md": port_is(7001)})
    for number, day in ((7002, "2022-01-01"), (7001, "2023-01-01")):
        write(repo.folder, {"ops.md": port_is(number)})
        touch(repo.folder / "ops.md", day)
        await sync(served, repo)
    assert [each[:3] for each in await spans(served)] == [
        ("7001", "2021-01-01", "2022-01-01"),
        ("7002", "2022-01-01", "2023-01-01"),
        ("7001", "2023-01-01", None),
    ]


async def test_a_reverted_commit_leaves_one_wording_for_each_time(served, repo) -> None:
    repo.commit("2021-01-01", {"ops.md": port_is(7001)})
    await sync(served, repo)
    repo.commit("2022-01-01", {"ops.md": port_is(7002)})
    repo.commit("2023-01-01", {"ops.md": port_is(7001)})
    await sync(served, repo)
    for year, number in ((2021, "7001"), (2022, "7002"), (2023, "7001")):
        assert await recalled(served, as_of=f"{year}-06-01T00:00:00Z") == [number]


async def test_a_rebase_stores_nothing_twice(served: Edge, repo: Repo) -> None:
    await sync(served, with_three_ports(repo))
    repo.git("reset", "--quiet", "--hard", "HEAD~2")
    for year in (2, 3, 4):
        repo.commit(f"202{year}-01-01", {"ops.md": port_is(7000 + year)}, f"Reworded {year}")
    await sync(served, repo)
    ended = ("7003", "2023-01-01", "2024-01-01", "7004")
    assert await spans(served) == [*THREE_PORTS[:2], ended, ("7004", "2024-01-01", None, None)]
    commits = [row for row in await stored(served) if row["type"] == "commit"]
    current = [row["content"] for row in commits if row["superseded_by"] is None]
    assert current == ["Reworded 2", "Reworded 3", "Reworded 4", "Use port 1"]


async def test_only_the_first_parent_and_the_named_folder_count(served: Edge, repo: Repo) -> None:
    repo.commit("2021-01-01", {"docs/ops.md": port_is(7001), "other.md": "Elsewhere"})
    repo.git("switch", "--quiet", "--create", "side")
    repo.commit("2021-05-01", {"docs/ops.md": port_is(1)})
    repo.commit("2021-06-01", {"docs/ops.md": port_is(7002)})
    repo.git("switch", "--quiet", "main")
    repo.git("merge", "--quiet", "--no-ff", "--message", "Merge", "side", day="2022-01-01")
    repo.commit("2022-06-01", {"other.md": "Changed"})
    repo.commit("2023-01-01", {"docs/ops.md": port_is(7003)})
    assert (await sync(served, repo.folder / "docs"))["commits"] == 3
    assert await spans(served) == THREE_PORTS


@pytest.mark.parametrize("in_steps", [False, True])
async def test_a_renamed_file_keeps_its_dates_and_its_old_place(served, repo, in_steps) -> None:
    text = "## Gate\nIt closes at ten\n## Ferry\nIt leaves at nine\n"
    repo.commit("2021-01-01", {"port.md": f"{text}## Tolls\nThere are none\n"})
    if in_steps:
        await sync(served, repo)
    repo.commit("2022-01-01", {"port.md": text})
    repo.commit("2023-01-01", {"port.md": None, "harbour.md": text})
    await sync(served, repo)
    assert await spans(served) == [
        ("nine", "2021-01-01", "2023-01-01", "nine"),
        ("none", "2021-01-01", "2022-01-01", None),
        ("ten", "2021-01-01", "2023-01-01", "ten"),
        ("nine", "2023-01-01", None, None),
        ("ten", "2023-01-01", None, None),
    ]
    rows = await sections(served)
    assert {day_of(row["created_at"]) for row in rows} == {"2021-01-01"}
    places = {(x["sequence"].partition("@")[0], x["position"], last_word(x)) for x in rows}
    assert places == {
        *(("team/port.md", 0, "ten"), ("team/port.md", 1, "nine"), ("team/port.md", 2, "none")),
        *(("team/harbour.md", 0, "ten"), ("team/harbour.md", 1, "nine")),
    }


async def test_outside_a_repository_history_supersedes(served: Edge, tmp_path: Path) -> None:
    notes = tmp_path / "notes"
    for year, more in ((1, "## Tolls\nThere are none\n"), (2, ""), (3, "")):
        write(notes, {"ops.md": port_is(7000 + year) + more})
        touch(notes / "ops.md", f"202{year}-01-01")
        await sync(served, notes, "--sync")
    removed = ("none", "2021-01-01", "2022-01-01", None)
    assert await spans(served) == [THREE_PORTS[0], removed, *THREE_PORTS[1:]]


async def test_a_plain_import_dates_each_section_and_keeps_no_past(served, repo) -> None:
    gate = "## Gate\nIt closes at ten\n"
    repo.commit("2020-01-01", {"old.md": gate})
    repo.commit("2021-01-01", {"old.md": None, "ops.md": port_is(7001) + gate})
    repo.commit("2022-01-01", {"ops.md": port_is(7002) + gate})
    write(repo.folder, {"new.md": "Not committed"})
    touch(repo.folder / "new.md", "2024-01-01")
    await done(served, "import", str(repo))
    repo.commit("2023-01-01", {"ops.md": port_is(7003) + gate})
    await done(served, "import", str(repo), "--sync", "--yes")
    assert await spans(served) == [
        ("ten", "2020-01-01", None, None),
        ("7003", "2023-01-01", None, None),
        ("committed", "2024-01-01", None, None),
    ]


async def test_an_edited_release_keeps_the_date_of_its_heading(served: Edge, repo: Repo) -> None:
    changelog = "# Changes\n## 1.0 (2019-03-05)\n### Fixed\nQuillon listens on {}\n"
    repo.commit("2021-01-01", {"CHANGELOG.md": changelog.format(7001)})
    repo.commit("2022-01-01", {"CHANGELOG.md": changelog.format(7002)})
    await sync(served, repo)
    assert {day_of(row["created_at"]) for row in await sections(served)} == {"2019-03-05"}
    assert await recalled(served, as_of="2021-06-01T00:00:00Z") == ["7001"]
    assert await recalled(served, as_of="2022-06-01T00:00:00Z") == ["7002"]


async def test_a_retention_rule_counts_from_the_import_of_an_old_file(served, repo) -> None:
    configure(served.world, rules=[{"source_type": "file", "ttl": "90d"}])
    told = await sync(served, with_three_ports(repo))
    assert told["past_ttl"] == {"retention.rules[0]": 2}
    await sweep(served.world)
    assert await spans(served) == THREE_PORTS[2:]


@pytest.mark.parametrize("options", [["--history"], ["--sync", "--yes"], []])
async def test_a_correction_concerns_its_wording(served, tmp_path: Path, options) -> None:
    async def after(files: dict[str, str]) -> list[str]:
        await done(served, "import", write(tmp_path / "notes", files), "--agent", "docs", *options)
        return await recalled(served, agent_id="ops")

    served.world.now[0] = datetime.now(UTC) + timedelta(hours=1)
    await with_a_colleague(served)
    await after({"ops.md": port_is(7001)})
    await correct(served, "7001")
    (tmp_path / "notes/ops.md").unlink()
    assert await after({"running.md": port_is(7001)}) == []
    assert (
        await after({"running.md": port_is(1).replace("Quillon", "See"), "b.md": port_is(7001)})
        == []
    )
    assert await after({"b.md": port_is(9000)}) == ["9000"]


async def test_what_is_private_ignored_or_hidden_has_no_past(served: Edge, repo: Repo) -> None:
    private = "---\nvisibility: private\n---\n"
    names = ("now.md", "then.md", "gone.md", "ignored.md", ".hidden.md")
    repo.commit("2021-01-01", {name: f"# {name}\nThe {name} secret" for name in names})
    repo.commit("2022-01-01", {x: f"{private}Another {x} secret" for x in names[1:3]}, "A secret")
    files = {"now.md": f"{private}Mine", "then.md": "Public", "gone.md": None, "ignored.md": None}
    repo.commit("2023-01-01", files | {".gitignore": "ignored.md\nbuild/\n"})
    write(repo.folder, {"ignored.md": "A local secret", "build/a.md": "A built secret"})
    await sync(served, repo)
    assert [row["content"] for row in await stored(served) if "secret" in row["content"]] == []


async def test_a_note_that_becomes_private_hides_its_past(served: Edge, repo: Repo) -> None:
    repo.commit("2020-01-01", {"ops.md": "# Ops\n## Tolls\nThere are none\n"})
    await sync(served, with_three_ports(repo))
    repo.commit("2024-01-01", {"ops.md": f"---\nvisibility: private\n---\n{port_is(7004)}"})
    await sync(served, repo)
    assert [row["visibility"] for row in await sections(served)] == ["private"] * 5


@pytest.mark.parametrize("in_steps", [False, True])
async def test_a_removed_credential_is_scrubbed(served: Edge, repo: Repo, in_steps: bool) -> None:
    repo.commit("2021-01-01", {"ops.md": f"# Login\nUse {SECRET} here"}, f"Add {SECRET}")
    if in_steps:
        await sync(served, repo)
    repo.commit("2022-01-01", {"ops.md": "# Login\nAsk Ann"})
    await sync(served, repo)
    texts = [row["content"] for row in await stored(served)]
    assert sum("[redacted]" in text for text in texts) == 2
    assert SECRET not in str(texts)


@pytest.mark.parametrize("visibility", ["private", "archived"])
@pytest.mark.parametrize("first", [["--history"], []])
async def test_hiding_a_section_hides_all_its_wordings(served, repo, visibility, first) -> None:
    await done(served, "import", str(with_three_ports(repo)), *first)
    await done(served, "modify", await id_of(served, "7003"), "--visibility", visibility)
    repo.commit("2024-01-01", {"ops.md": port_is(7004)})
    await sync(served, repo)
    assert {row["visibility"] for row in await sections(served)} == {visibility}


@pytest.mark.parametrize("first", [["--history"], []])
async def test_forgetting_a_section_leaves_none_of_its_wordings(served, repo, first) -> None:
    await done(served, "import", str(with_three_ports(repo)), *first)
    await done(served, "forget", await id_of(served, "7003"), "--yes")
    await sync(served, repo, "--restart")
    assert await served.world.rows("SELECT FROM memories WHERE source_type = 'file'") == []


async def test_the_wordings_are_deleted_and_recovered_together(served: Edge, repo: Repo) -> None:
    await sync(served, with_three_ports(repo))
    present = await id_of(served, "7003")
    await done(served, "delete", present, "--yes")
    assert await spans(served) == []
    await done(served, "recover", present)
    assert await spans(served) == THREE_PORTS


async def test_a_restriction_covers_the_earlier_wordings(served, repo, tmp_path: Path) -> None:
    await sync(served, with_three_ports(repo))
    write(tmp_path, {"ids.jsonl": json.dumps({"id": await id_of(served, "7003")})})
    await done(served, "restriction", "place", str(tmp_path / "ids.jsonl"))
    await sync(served, repo, "--restart")
    assert await spans(served) == []
    await done(served, "restriction", "lift", str(tmp_path / "ids.jsonl"))
    assert await spans(served) == THREE_PORTS


async def test_an_export_carries_the_past(served: Edge, repo: Repo, tmp_path: Path) -> None:
    async def copy() -> None:
        file = str(tmp_path / "export.jsonl")
        await run(served, "export", "-o", file, "--force")
        await done(served, "import", file, "--as", "copy")

    await done(served, "agent", "add", "copy")
    release = "# Changes\n## 1.0 (2019-03-05)\nFirst"
    repo.commit("2021-01-01", {"ops.md": port_is(7001), "changes.md": release})
    await sync(served, repo)
    await copy()
    repo.commit("2022-01-01", {"ops.md": port_is(7002), "changes.md": None})
    repo.commit("2023-01-01", {"ops.md": port_is(7003)})
    await sync(served, repo)
    await copy()
    expected = [THREE_PORTS[0], ("First", "2021-01-01", "2022-01-01", None), *THREE_PORTS[1:]]
    assert await spans(served) == [each for each in expected for _ in range(2)]


async def test_a_broken_repository_is_an_error_only_with_history(served, tmp_path: Path) -> None:
    notes = write(tmp_path / "notes", {".git": "nonsense", "a.md": "Text"})
    assert "git cannot read" in (await run(served, "import", notes, "--history")).stderr
    assert "the dates are those of the files" in str(await done(served, "import", notes))


async def test_python_imports_and_syncs(port: Port, repo: Repo) -> None:
    def blocking() -> None:
        with BlockingClient(f"unix:{port.path}") as client:
            told = client.import_files(with_three_ports(repo).folder, history=True, tags=["docs"])
            assert (told.stored, told.earlier, told.commits, told.errors) == (1, 2, 3, [])
            with pytest.raises(InvalidArgument, match="does not exist"):
                client.import_files(repo.folder / "missing")

    await trio.to_thread.run_sync(blocking)
    assert await spans(port.edge) == THREE_PORTS
    repo.commit("2024-01-01", {"ops.md": None, "gate.md": "It closes at ten"})
    async with open_client(f"unix:{port.path}") as client:
        told = await client.import_files([str(repo)], sync=True)
    assert (told.stored, told.deleted) == (1, 1)
    assert await spans(port.edge) == [("ten", "2024-01-01", None, None)]


async def test_a_client_of_a_user_imports_and_syncs(port: Port, repo: Repo) -> None:
    async with open_client(f"unix:{port.path}") as client:
        ann = client.for_user("ann")
        told = await ann.import_files(with_three_ports(repo).folder, history=True)
        assert (told.stored, told.earlier, told.commits, told.errors) == (1, 2, 3, [])
        repo.commit("2024-01-01", {"ops.md": None, "gate.md": "It closes at ten"})
        told = await ann.import_files(repo.folder, sync=True)
        assert (told.stored, told.deleted, told.errors) == (1, 1, [])
        assert {each.user_id for each in (await ann.list()).memories} == {"ann"}


async def test_only_the_own_sections_can_be_placed(served: Edge, repo: Repo) -> None:
    await sync(served, with_three_ports(repo))
    await done(served, "agent", "add", "other")
    ended = {"id": await id_of(served, "7003"), "superseded_at": "2024-01-01T00:00:00Z"}
    assert await post(served, "memory/import/place", memories=[ended], agent_id="other") == {
        "count": 0
    }
    assert (await post(served, "memory/import/list", agent_id="other"))["memories"] == []
    dangling = {"memories": [ended | {"superseded_by": "0" * 32}]}
    assert (await served.post("/api/memory/import/place", dangling)).status_code == 404
    assert await spans(served) == THREE_PORTS


async def messages(served: Edge) -> list[str]:
    return sorted(row["content"] for row in await stored(served) if row["source_type"] == "commit")


@pytest.mark.parametrize("order", ["docs .", ". docs", "docs/ops.md docs . docs"])
async def test_a_commit_is_stored_once_for_a_folder_and_its_parts(
    served: Edge, repo: Repo, order: str
) -> None:
    for year in (1, 2):
        files = {"docs/ops.md": port_is(7000 + year), "news.txt": f"The news of year {year}"}
        repo.commit(f"202{year}-01-01", files, f"Use port {year}")
        repo.commit(f"202{year}-06-01", {"news.txt": f"More of {year}"}, f"Add news {year}")
        for source in order.split():
            await sync(served, repo.folder / source)
    assert await messages(served) == ["Add news 1", "Add news 2", "Use port 1", "Use port 2"]
    assert [each for each in await spans(served) if each[0].startswith("700")] == [
        ("7001", "2021-01-01", "2022-01-01", "7002"),
        ("7002", "2022-01-01", None, None),
    ]


async def test_one_import_of_a_folder_and_its_part_stores_a_commit_once(
    served: Edge, repo: Repo
) -> None:
    repo.commit("2021-01-01", {"docs/ops.md": port_is(7001)}, "Use port 1")
    await sync(served, repo.folder / "docs", str(repo.folder))
    assert await messages(served) == ["Use port 1"]


async def test_a_hidden_folder_gets_its_past_after_its_repository(served: Edge, repo: Repo) -> None:
    for year in (1, 2):
        files = {".docs/ops.md": port_is(7000 + year), "news.txt": "The news"}
        repo.commit(f"202{year}-01-01", files, f"Use port {year}")
    await sync(served, repo.folder)
    assert (await sync(served, repo.folder / ".docs"))["earlier"] == 1


async def test_a_sync_names_the_earlier_wordings_that_it_deletes(served: Edge, repo: Repo) -> None:
    await sync(served, with_three_ports(repo).folder)
    write(repo.folder, {"ops.md": "# Ops\n## Host\nIt runs in the cellar\n"})
    asked = await run(served, "import", str(repo.folder), "--sync")
    assert "memories whose file or section is gone: 1" in asked.stderr
    assert "their earlier wordings, which are deleted with them: 2" in asked.stderr
