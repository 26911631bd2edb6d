"""`import --history` when branches, folders or the privacy of files change between runs."""

from __future__ import annotations

import pytest

from tests.postgres.memory.test_import_history import (
    THREE_PORTS,
    id_of,
    port_is,
    repo,
    spans,
    sync,
    touch,
    with_three_ports,
)
from tests.support.commands import done
from tests.support.memory_calls import stored
from tests.support.services import Edge, edge, served

__all__ = ["edge", "repo", "served"]

pytestmark = pytest.mark.slow

PRIVATE = "---\nvisibility: private\n---\n"


async def shared_texts(served: Edge) -> list[str]:
    """The last line of each memory that other nodes get."""
    rows = [row for row in await stored(served) if row["visibility"] == "global"]
    return sorted(row["content"].splitlines()[-1] for row in rows)


@pytest.mark.parametrize("options", [["--history"], []])
async def test_a_note_that_becomes_private_hides_its_commit_messages(served, repo, options) -> None:
    repo.commit("2021-01-01", {"ops.md": port_is(7001), "pay.md": "Peter gets 4000"}, "Start")
    repo.commit("2022-01-01", {"pay.md": "Peter gets 5000"}, "Raise it to 500")
    await sync(served, repo)
    repo.git("commit", "--quiet", "--amend", "--message", "Raise it to 5000", day="2022-01-02")
    repo.commit("2023-01-01", {"pay.md": None, "bonus.md": "Peter gets 5000"}, "Call it a bonus")
    await sync(served, repo)
    repo.commit("2024-01-01", {"bonus.md": f"{PRIVATE}Peter gets 5000"}, "Hide the bonus")
    await done(served, "import", str(repo), *options)
    assert await shared_texts(served) == ["Quillon listens on 7001", "Start"]


@pytest.mark.parametrize("in_steps", [False, True])
async def test_a_file_that_git_comes_to_ignore_is_hidden(served, repo, in_steps: bool) -> None:
    repo.commit("2021-01-01", {"ops.md": port_is(7001), "staff.md": "Gustave is late"}, "Start")
    repo.commit("2022-01-01", {"staff.md": "Gustave was warned"}, "Warn Gustave")
    if in_steps:
        await sync(served, repo)
    repo.git("rm", "--quiet", "--cached", "staff.md")
    repo.commit("2023-01-01", {".gitignore": "staff.md\n"}, "Ignore a file")
    await sync(served, repo)
    assert await shared_texts(served) == ["Ignore a file", "Quillon listens on 7001", "Start"]


async def times(served: Edge) -> list[tuple[str, str | None, str | None]]:
    """Each wording's last word, and when it began and ended."""
    return [each[:3] for each in await spans(served)]


async def current_messages(served: Edge) -> list[str]:
    commits = [row for row in await stored(served) if row["type"] == "commit"]
    return [row["content"] for row in commits if row["superseded_by"] is None]


async def assert_restart_changes_nothing(served: Edge, source: object) -> None:
    before = await spans(served)
    await sync(served, source, "--restart")
    assert await spans(served) == before


@pytest.mark.parametrize("leave", [("switch", "--detach"), ("reset", "--hard")])
async def test_going_back_and_forth_leaves_one_wording_for_each_time(served, repo, leave) -> None:
    repo.commit("2021-01-01", {"ops.md": port_is(7001)}, "First")
    repo.commit("2022-01-01", {"ops.md": port_is(7002), "shelf.md": "It is oak"}, "Second")
    latest = repo.git("rev-parse", "HEAD")
    await sync(served, repo)
    for commit in ("HEAD~", latest):
        repo.git(*leave, "--quiet", commit)
        await sync(served, repo)
    assert await times(served) == [
        ("7001", "2021-01-01", "2022-01-01"),
        ("7002", "2022-01-01", "now"),
        ("oak", "2022-01-01", "now"),
        ("7001", "now", "now"),
        ("7002", "now", None),
        ("oak", "now", None),
    ]
    assert await current_messages(served) == ["First", "Second"]
    await assert_restart_changes_nothing(served, repo)


async def test_another_branch_holds_only_while_it_is_checked_out(served, repo) -> None:
    repo.commit("2021-01-01", {"ops.md": port_is(7001)}, "First")
    repo.git("switch", "--quiet", "--create", "side")
    repo.commit("2021-06-01", {"ops.md": port_is(1)}, "Aside")
    repo.git("switch", "--quiet", "main")
    repo.commit("2022-01-01", {"ops.md": port_is(7002)}, "Second")
    for branch in ("main", "side", "main"):
        repo.git("switch", "--quiet", branch)
        await sync(served, repo)
    repo.commit("2023-01-01", {"shelf.md": "It is oak"}, "Third")
    await sync(served, repo)
    assert await times(served) == [
        ("7001", "2021-01-01", "2022-01-01"),
        ("7002", "2022-01-01", "now"),
        ("oak", "2023-01-01", None),
        ("1", "now", "now"),
        ("7002", "now", None),
    ]
    assert await current_messages(served) == ["Aside", "First", "Second", "Third"]


async def test_a_branch_that_has_merged_main_holds_from_the_merge(served, repo) -> None:
    repo.commit("2021-01-01", {"ops.md": port_is(7001), "toll.md": "There are none"}, "First")
    repo.git("switch", "--quiet", "--create", "side")
    repo.commit("2021-02-01", {"ops.md": port_is(1), "toll.md": None}, "Try")
    repo.commit("2021-09-01", {"ops.md": port_is(7002)}, "Settle")
    repo.git("switch", "--quiet", "main")
    repo.commit("2021-06-01", {"shelf.md": "It is oak"}, "Meanwhile")
    await sync(served, repo)
    repo.git("switch", "--quiet", "side")
    repo.git("merge", "--quiet", "--message", "Merge", "main", day="2022-01-01")
    repo.git("switch", "--quiet", "main")
    repo.git("merge", "--quiet", "--ff-only", "side")
    repo.commit("2023-01-01", {"ops.md": port_is(7003), "shelf.md": None}, "Last")
    await sync(served, repo)
    assert await times(served) == [
        ("7001", "2021-01-01", "2022-01-01"),
        ("none", "2021-01-01", "2022-01-01"),
        ("oak", "2021-06-01", "2023-01-01"),
        ("7002", "2022-01-01", "2023-01-01"),
        ("7003", "2023-01-01", None),
    ]
    assert "Meanwhile" in await current_messages(served)
    await assert_restart_changes_nothing(served, repo)


async def test_a_wording_holds_until_its_commit_is_amended(served: Edge, repo: Repo) -> None:
    repo.commit("2021-01-01", {"ops.md": port_is(7001)}, "First")
    repo.commit("2022-01-01", {"ops.md": port_is(7002)}, "Second")
    await sync(served, repo)
    (repo.folder / "ops.md").write_text(port_is(7003))
    repo.git("commit", "--quiet", "--all", "--amend", "--message", "Amended", day="2023-01-01")
    await sync(served, repo)
    assert await spans(served) == THREE_PORTS
    assert await current_messages(served) == ["Amended", "First"]
    await assert_restart_changes_nothing(served, repo)


async def test_a_deepened_clone_adds_the_older_wordings(served, repo, tmp_path) -> None:
    clone = tmp_path / "clone"
    with_three_ports(repo)
    repo.git("clone", "--quiet", "--depth=2", repo.folder.as_uri(), str(clone))
    await sync(served, clone)
    repo.git("-C", str(clone), "fetch", "--quiet", "--unshallow")
    await sync(served, clone, "--restart")
    assert await spans(served) == THREE_PORTS


@pytest.mark.parametrize("title", ["Ops", "1.0 (2019-03-05)"])
@pytest.mark.parametrize("plain_after", [2, 3])
async def test_what_a_plain_import_overwrote_is_restored(served, repo, plain_after, title) -> None:
    for year in (1, 2, 3):
        repo.commit(f"202{year}-01-01", {"ops.md": port_is(7000 + year).replace("Ops", title)})
        if year == 1:
            await sync(served, repo)
        if year == plain_after:
            await done(served, "import", str(repo))
    for _ in range(2):
        await sync(served, repo)
        assert await spans(served) == THREE_PORTS


@pytest.mark.parametrize("removal", ["delete", "forget"])
async def test_a_removed_earlier_wording_is_not_restored(served, repo, removal: str) -> None:
    repo.commit("2021-01-01", {"ops.md": port_is(7001)})
    (repo.folder / "ops.md").write_text(port_is(7002))
    touch(repo.folder / "ops.md", "2022-01-01")
    await sync(served, repo)
    await done(served, removal, await id_of(served, "7001"), "--yes")
    repo.commit("2023-01-01", {})
    await sync(served, repo)
    assert await times(served) == [("7002", "2022-01-01", None)]
