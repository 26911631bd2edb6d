"""A node with data from 0.9 or earlier keeps `keep_users` and `backup_window` as they were."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import pytest

from node.config.load import Config, load_config
from node.config.reload import Reloader
from node.upgrade import old_defaults
from node.upgrade.context import UpgradeContext, settings_marker
from tests.support.memory import World
from tests.support.read_only import make_read_only

OLD = (False, None)
NEW = (True, "auto")


@pytest.fixture
async def old(world: World) -> World:
    """A node whose database got its last migration later than its first."""
    await world.change(
        "UPDATE schema_migrations SET applied_at = applied_at + interval '1 day'"
        f" WHERE version > {old_defaults.LAST_OLD_SCHEMA}"
    )
    return world


def write(world: World, text: str, name: str = "agent.yaml") -> Path:
    file = world.services.workspace.root / name
    file.touch(0o600)
    file.write_text(text, encoding="utf-8")
    return file


async def start(world: World) -> Reloader:
    """Load the settings and run the step, as a start does."""
    workspace = world.services.workspace
    load = partial(load_config, workspace.root, {})
    reloader = Reloader(load().config, load)
    await old_defaults.keep(UpgradeContext(workspace, reloader, world.db, world.node))
    return reloader


def kept(config: Config) -> tuple[object, object]:
    return config.gossip.keep_users, config.erasure.backup_window


async def test_a_new_node_gets_the_defaults_and_its_file_stays(world: World) -> None:
    file = write(world, "version: 1\n")
    assert (await start(world)).current == Config()
    assert file.read_text() == "version: 1\n"


async def test_an_old_node_gets_two_lines_and_the_other_defaults(old: World) -> None:
    file = write(old, "# ours\ngossip:  # the mesh\n  # five\n  kappa: 5\n")
    reloader = await start(old)
    assert file.read_text() == (
        "# ours\ngossip:  # the mesh\n  keep_users: false\n  # five\n  kappa: 5\n"
        "\nerasure:\n  backup_window: null\n"
    )
    assert kept(reloader.current) == OLD
    assert (reloader.current.gossip.keep_all, reloader.current.erasure.physical) == (20_000, "auto")
    assert (await reloader.reload()).status == "unchanged"


async def test_values_in_the_file_stay(old: World) -> None:
    text = "gossip: {keep_users: true}\nerasure: {backup_window: auto}\n"
    file = write(old, text)
    assert kept((await start(old)).current) == NEW
    assert file.read_text() == text


async def test_the_lines_are_written_once_so_that_they_can_be_removed(old: World) -> None:
    write(old, "version: 1\n")
    await start(old)
    write(old, "version: 1\n")
    assert kept((await start(old)).current) == NEW


async def test_a_crash_before_the_marker_writes_no_line_twice(old: World) -> None:
    file = write(old, "version: 1\n")
    await start(old)
    once = file.read_text()
    settings_marker(old.services.workspace).unlink()
    assert kept((await start(old)).current) == OLD
    assert file.read_text() == once


async def test_a_workspace_without_a_file_gets_one(old: World) -> None:
    await start(old)
    assert kept(load_config(old.services.workspace.root, {}).config) == OLD


async def test_a_file_of_another_name_is_not_hidden_by_a_new_one(old: World) -> None:
    file = write(old, "gossip: {kappa: 7}\n", "config.yaml")
    await start(old)
    loaded = load_config(file.parent, {})
    assert (loaded.source, loaded.config.gossip.kappa, kept(loaded.config)) == (file, 7, OLD)


async def test_with_a_read_only_file_the_old_values_hold_until_it_has_others(
    old: World, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    file = write(old, "version: 1\n")
    make_read_only(monkeypatch, file)
    await start(old)
    reloader = await start(old)
    assert caplog.text.count("read-only; set gossip.keep_users and erasure.backup_window") == 2
    result = await reloader.reload()
    assert (result.status, len(result.warnings), kept(reloader.current)) == ("unchanged", 2, OLD)
    assert file.read_text() == "version: 1\n"

    write(old, "gossip: {keep_users: true}\n")
    result = await reloader.reload()
    assert kept(reloader.current) == (True, None)
    assert result.warnings == ("erasure.backup_window: keeps its default of 0.9 until you set it",)
