"""`import --history` when branches, folders or the privacy of files change between runs."""

from __future__ import annotations

import pytest

from tests.postgres.memory.test_import_history import port_is, repo, sync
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
