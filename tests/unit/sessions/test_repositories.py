"""Which repository a folder belongs to, and where memory is turned off."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from click.testing import CliRunner

from mnemesh.assistants.repository import KEPT_NAME, off_marker, remote_name, repository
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


SHOP = "https://git.example/acme/shop.git"
CHANGES = [
    ("set-url", "origin", "https://git.example/acme/storefront.git"),
    ("set-url", "origin", "https://git.example/acme-labs/shop.git"),
    ("set-url", "origin", "git@work-account:acme/shop.git"),
    ("remove", "origin"),
]


@pytest.fixture
def register(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    return tmp_path / "state" / "mnemesh" / "repositories"


def name_of(folder: Path) -> str:
    return repository(str(folder), keep=True)


def clone_of_shop(folder: Path, trace: str = "logs/HEAD") -> Path:
    """A repository with the line that `git clone` or `git fetch` leaves in the file `trace`."""
    lines = {
        "logs/HEAD": f"0 1 Ann <ann@example.com> 1 +0000\tclone: from {SHOP}\n",
        "FETCH_HEAD": "1\t\tbranch 'main' of https://git.example/acme/shop\n",
    }
    make_repository(folder, SHOP)
    (folder / ".git" / trace).write_text(lines[trace])
    return folder


@pytest.mark.usefixtures("register")
@pytest.mark.parametrize("change", CHANGES)
def test_a_folder_keeps_its_name_when_its_remote_changes(tmp_path: Path, change) -> None:
    shop = make_repository(tmp_path / "shop", SHOP)
    assert name_of(shop) == "git.example/acme/shop"
    git(shop, "remote", *change)
    assert repository(str(shop)) == name_of(shop) == "git.example/acme/shop"
    if change[0] == "set-url":
        assert name_of(make_repository(tmp_path / "later", change[2])) == "git.example/acme/shop"


@pytest.mark.usefixtures("register")
@pytest.mark.parametrize("change", CHANGES)
@pytest.mark.parametrize("trace", ["logs/HEAD", "FETCH_HEAD"])
def test_a_folder_that_only_the_register_knows_keeps_its_name(tmp_path, change, trace) -> None:
    shop = clone_of_shop(tmp_path / "shop", trace)
    name = name_of(shop)
    (shop / ".git" / KEPT_NAME).unlink()  # as the hooks of 0.8 left it
    git(shop, "remote", *change)
    assert name_of(shop) == name


def test_a_new_project_does_not_get_the_memory_of_its_template(tmp_path, register) -> None:
    name_of(clone_of_shop(tmp_path / "shop"))
    for entry in register.iterdir():
        os.utime(entry, (1, 1))
    blog = clone_of_shop(tmp_path / "blog")
    git(blog, "remote", "set-url", "origin", "https://git.example/ann/blog.git")
    assert name_of(blog) == "git.example/ann/blog"
