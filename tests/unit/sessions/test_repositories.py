"""Which repository a folder belongs to, and where memory is turned off."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from mnemesh.assistants.repository import off_marker, remote_name, repository
from node.cli.main import cli
from tests.support.assistants import git, make_repository


@pytest.mark.parametrize(
    "url",
    [
        "git@github.com:Acme/shop.git",
        "https://ann:a-token@github.com/acme/shop/",
        "ssh://git@ssh.github.com:443/acme/shop.git",
        "github.com:acme/shop",
    ],
)
def test_a_remote_has_one_name_without_its_login(url: str) -> None:
    assert remote_name(url) == "github.com/acme/shop"


@pytest.mark.parametrize("remote", [None, "git@example.com:acme/shop.git"])
def test_subfolders_worktrees_and_clones_are_one_repository(
    tmp_path: Path, remote: str | None
) -> None:
    shop = make_repository(tmp_path / "shop", remote)
    (shop / "src").mkdir()
    (tmp_path / "link").symlink_to(shop / "src")
    git(shop, "worktree", "add", tmp_path / "fix")
    git(tmp_path, "clone", shop, "second")
    names = {repository(str(tmp_path / each)) for each in ("shop/src", "link", "fix", "second")}
    assert names == {repository(str(shop))}
    assert str(tmp_path.name) not in repository(str(shop))
    namesake = make_repository(tmp_path / "other" / "shop")
    assert repository(str(namesake)) not in names
    assert (repository(str(shop.rename(tmp_path / "moved"))) in names) is bool(remote)


def test_a_folder_outside_git_is_its_own_repository(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    home = make_repository(tmp_path / "home", "git@example.com:ann/dotfiles.git")
    monkeypatch.setenv("HOME", str(home))
    notes, drafts = str(home / "notes"), str(home / "notes" / "drafts")
    assert len({repository(str(home)), repository(notes), repository(drafts)}) == 3


def test_off_applies_below_a_folder_and_in_its_worktrees(tmp_path: Path) -> None:
    shop = make_repository(tmp_path / "shop")
    (shop / "src").mkdir()
    git(shop, "worktree", "add", tmp_path / "fix")

    def run(command: str, folder: Path) -> int:
        return CliRunner().invoke(cli, ["hooks", command, str(folder)]).exit_code

    def are_off() -> list[bool]:
        return [bool(off_marker(str(each))) for each in (shop / "src", tmp_path / "fix", tmp_path)]

    assert (run("off", shop), are_off()) == (0, [True, True, False])
    assert run("on", shop / "src") == 1
    assert (run("on", shop), are_off()) == (0, [False] * 3)
