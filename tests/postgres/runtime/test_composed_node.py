"""The parts of a whole node: each follows a reload, and its metrics show what happened."""

from __future__ import annotations

import errno
import time
from collections import deque
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from types import FunctionType, MethodType
from typing import Any
from unittest.mock import AsyncMock
from urllib.parse import quote

import numpy as np
import pytest
import trio

from erasure import requests
from gossip.cores.quarantine import Started
from mnemesh.__main__ import PACKAGES
from node.agents.directory import DEFAULT_AGENT
from node.config.load import Config, ConfigError, load_config, parse_config
from node.config.reload import Reloader, flatten, is_hot
from node.memory.writing.drafts import Draft
from node.memory.writing.remember import remember
from node.monitoring.gauges import measure
from node.process.workspace import Workspace
from node.runtime.app import open_node, sync_roster
from node.search.query import RecallQuery
from node.search.recall import recall
from node.services import Services
from node.telemetry.log_lines import describe
from storage.errors import InvalidInput, StartRefused, first_error
from storage.postgres.database_errors import CommitUnknown
from storage.rows.local.node_state import DatabaseTaken
from tests.support.erasure_nodes import agent, project, request
from tests.support.memory import World, config
from tests.support.services import write_config

pytestmark = pytest.mark.postgres

OTHERS = (
    "rebuild",
    "warning",
    "mesh",
    "auto",
    0.4,
    1_000,
    "10d",
    [{"name": "walker"}],
    ["ab" * 16],
)
"""Values for keys whose default is no number."""
PLAIN = (str, bytes, int, float, bool, type(None))


def nested(key: str, value: object) -> dict[str, Any]:
    """The file's form of one key."""
    for part in reversed(key.split(".")):
        value = {part: value}
    assert isinstance(value, dict)
    return value


def merged(one: dict[str, Any], other: dict[str, Any]) -> dict[str, Any]:
    """Two files as one."""
    both = one | other
    for name in one.keys() & other.keys():
        if isinstance(one[name], dict):
            both[name] = merged(one[name], other[name])
    return both


def other_value(key: str, default: Any) -> dict[str, Any]:
    """A file that gives a key a valid value beside its default."""
    others: tuple[object, ...] = OTHERS
    if isinstance(default, bool):
        others = (not default,)
    elif key == "language_model.base_url":
        return {"language_model": {"base_url": "http://localhost/v1", "model": "small"}}
    elif key == "language_model.ca_file":
        others = ("/ca.pem",)
    elif key == "language_model.profiles":
        others = (True,)
    elif key in ("language_model.agents", "language_model.entity_types"):
        others = (["walker"],)
    elif key == "retention.rules":
        others = ([{"type": "log", "ttl": "7d"}],)
    elif key == "search.index":
        others = ("auto",)
    elif key == "erasure.physical":
        others = ("manual",)
    elif key == "search.weights":
        others = ({"recency": 0},)
    elif isinstance(default, int | float):
        others = (default - 1, default + 1, default * 0.9, f"{round(default * 0.9)}ms", "10d")
    for value in others:
        try:
            made = parse_config(nested(key, value), {})
        except (ConfigError, InvalidInput):
            continue
        if flatten(made.config)[key] != default and not made.warnings:
            return nested(key, value)
    raise AssertionError(f"no other value for {key}")


def every_hot_key_changed() -> dict[str, Any]:
    """A file in which each hot key has another value than by default."""
    changed: dict[str, Any] = {}
    for key, default in flatten(Config()).items():
        if is_hot(key):
            changed = merged(changed, other_value(key, default))
    return changed


def held(root: object) -> dict[str, object]:
    """Every plain value that an object holds, however deep, by the way to it."""
    found: dict[str, object] = {}
    seen: set[int] = set()
    kept: list[object] = []
    waiting = deque([("", root)])
    while waiting:
        path, value = waiting.popleft()
        if isinstance(value, PLAIN):
            found[path] = value
        elif id(value) not in seen:
            seen.add(id(value))
            kept.append(value)
            waiting.extend((f"{path}.{name}", part) for name, part in parts(value))
    return found


def parts(value: object) -> Iterator[tuple[str, object]]:
    """What an object of the product, a container or a function holds; nothing of libraries."""
    if isinstance(value, Mapping):
        yield from ((str(key), part) for key, part in value.items())
    elif isinstance(value, list | tuple | deque):
        yield from ((str(at), part) for at, part in enumerate(value))
    elif isinstance(value, partial):
        yield from numbered(value.func, *value.args, *value.keywords.values())
    elif isinstance(value, MethodType):
        yield from numbered(value.__self__)
    elif isinstance(value, FunctionType):
        yield from numbered(*(each.cell_contents for each in value.__closure__ or ()))
    elif type(value).__module__.partition(".")[0] in PACKAGES and not isinstance(value, type):
        names = [name for each in type(value).__mro__ for name in getattr(each, "__slots__", ())]
        yield from ((name, getattr(value, name)) for name in names if hasattr(value, name))
        yield from getattr(value, "__dict__", {}).items()


def numbered(*values: object) -> Iterator[tuple[str, object]]:
    """Values by their place."""
    return ((str(at), value) for at, value in enumerate(values))


def settled(
    before: dict[str, object], wanted: dict[str, object], again: dict[str, object]
) -> dict[str, object]:
    """What a start with other settings makes different, and only that: `before` and `again` are
    of two starts with the same ones."""
    return {
        path: value
        for path, value in wanted.items()
        if before.get(path) == again.get(path) != value
    }


class Restarted:
    """One workspace whose node is started again and again."""

    def __init__(self, folder: Path, target: Mapping[str, Any]) -> None:
        self.workspace = Workspace(folder)
        self.workspace.prepare()
        host, port, user = quote(str(target["host"]), safe=""), target["port"], target["user"]
        self.fixed = {
            "database": {
                "dsn": f"postgresql://{user}@/{target['database']}?host={host}&port={port}"
            },
            "embedding": {"provider": "precomputed", "model": "plain", "dimensions": 8},
        }

    def write(self, changed: dict[str, Any]) -> None:
        write_config(self.workspace.root, **self.fixed, **changed)

    @asynccontextmanager
    async def node(self) -> AsyncIterator[Services]:
        """A node with a project, a peer and an agent that were heard of."""
        load = partial(load_config, self.workspace.root, {})
        async with trio.open_nursery() as watching:
            async with open_node(self.workspace, Reloader(load().config, load), watching) as node:
                node.mesh.replica.quarantines.start(bytes(16), Started(0), node.mesh.replica.now())
                node.mesh.replica.scores.of(bytes(16), 0)
                node.mesh.walk_starts.limits.grant(bytes(16), 0, 0)
                yield node
            watching.cancel_scope.cancel()


@pytest.mark.slow
async def test_a_reload_changes_every_part_that_a_restart_would(
    tmp_path: Path, database_target: dict[str, Any]
) -> None:
    restarted = Restarted(tmp_path / "node", database_target)
    changed = every_hot_key_changed()
    with trio.fail_after(120):
        restarted.write({})
        async with restarted.node() as node:
            before = held(node)
            restarted.write(changed)
            result = await node.reloads.run()
            await sync_roster(node)
            reloaded = held(node)
        async with restarted.node() as node:
            wanted = held(node)
        restarted.write({})
        async with restarted.node() as node:
            again = held(node)
    assert (result.status, result.restart) == ("applied", ())
    configured = settled(before, wanted, again)
    assert len(configured) >= len(result.changed)
    assert {path: reloaded.get(path) for path in configured} == configured


def test_a_value_that_was_copied_at_the_start_is_found() -> None:
    class Settings(dict[str, int]):
        """Stands for the configuration."""

    def start(settings: Settings) -> list[object]:
        return [settings, partial(print, settings["fanout"]), time.monotonic_ns()]

    settings = Settings(fanout=6)
    running = start(settings)
    before = held(running)
    settings["fanout"] = 7
    configured = settled(before, held(start(Settings(fanout=7))), held(start(Settings(fanout=6))))
    assert configured == {".0.fanout": 7, ".1.1": 7}
    assert {path: held(running)[path] for path in configured} == {".0.fanout": 7, ".1.1": 6}


@pytest.mark.slow
async def test_metrics_show_an_erasure(tmp_path: Path, database_target: dict[str, Any]) -> None:
    restarted = Restarted(tmp_path / "node", database_target)
    restarted.write({})
    with trio.fail_after(120):
        async with restarted.node() as node:
            bob = await node.registry.put("bob")
            await requests.erase(node.erasure, request(agent(bob.id)))
            await measure(node)
    value = node.metrics.registry.get_sample_value
    assert value("mnemesh_erasure_rows_removed_total", {"tier": "pg.agents"}) == 1
    assert value("mnemesh_erasure_phase_seconds_count", {"state": "sealed"}) == 1
    assert value("mnemesh_erasure_erasures", {"state": "closed"}) == 1
    assert value("mnemesh_erasure_oldest_open_seconds") == 0
    assert value("mnemesh_erasure_ledger_size") == 4


async def test_metrics_show_the_work_of_embedder_graph_and_database(
    tmp_path: Path, database_target: dict[str, Any]
) -> None:
    restarted = Restarted(tmp_path / "node", database_target)
    restarted.fixed["embedding"] = {"provider": "bundled"}
    restarted.write({})
    with trio.fail_after(120):
        async with restarted.node() as node:
            bob, graph = await node.registry.put("bob"), node.index.residency.graph
            await remember(node.writing, Draft(content="The kiln is cold", agent_id=bob.id))
            await recall(node.search, RecallQuery(query="kiln", agent=bob))
            await trio.to_thread.run_sync(graph.rebuild)
            await measure(node)
    value = node.metrics.registry.get_sample_value
    assert value("mnemesh_memory_embed_texts_total") >= value("mnemesh_memory_embed_seconds_count")
    assert value("mnemesh_memory_embed_seconds_sum") > 0
    assert value("mnemesh_hot_search_seconds_count") >= 1
    assert value("mnemesh_hot_rebuild_seconds_count") == 1
    assert value("mnemesh_database_transactions_total", {"result": "ok"}) > 1
    assert value("mnemesh_database_seconds_sum") > 0
    assert value("mnemesh_database_size_bytes") > 1 << 20


@pytest.mark.slow
async def test_a_database_belongs_to_one_node(
    tmp_path: Path, database_target: dict[str, Any]
) -> None:
    nodes = [Restarted(tmp_path / name, database_target) for name in ("one", "two")]
    owners: list[str] = []
    refused: list[str] = []

    async def start(node: Restarted) -> None:
        node.write({})
        try:
            async with node.node() as services:
                owners.append(services.local.node_id.hex())
        except* DatabaseTaken as group:
            refused.append(str(first_error(group)))

    with trio.fail_after(120):
        async with trio.open_nursery() as nursery:
            for node in nodes:
                nursery.start_soon(start, node)
        (owner,), (error,) = list(owners), list(refused)
        for node in nodes:
            await start(node)
    assert error.startswith(f"the database belongs to node {owner} (")
    assert (owners, refused) == ([owner] * 2, [error] * 2)


async def test_another_model_is_refused_with_the_way_back(
    tmp_path: Path, database_target: dict[str, Any]
) -> None:
    """An erasure needs the node, and the node its former model."""
    restarted = Restarted(tmp_path / "node", database_target)
    restarted.write({})
    refused: list[str] = []
    with trio.fail_after(120):
        async with restarted.node() as node:
            vector = np.ones(8, np.float32)
            draft = Draft("Kettles whistle.", node.agents.resolve(DEFAULT_AGENT).id, vector=vector)
            await remember(node.writing, draft)
        restarted.fixed["embedding"] |= {"model": "fancy"}
        restarted.write({})
        try:
            async with restarted.node():
                raise AssertionError("it started")
        except* StartRefused as group:
            refused.append(str(first_error(group)))
    assert "Restore the previous model to start now" in refused[0]


async def test_a_start_skips_the_roster_entries_that_are_refused(
    world: World, caplog: pytest.LogCaptureFixture
) -> None:
    erased = await world.project("p")
    await world.agent("ann", project_id=erased)
    await requests.erase(world.services.erasure, request(project(erased)))
    roster = [{"name": "ann"}, {"name": "bob", "description": " "}, {"name": "cy"}]
    world.services.reloader.current = config(agents={"roster": roster})
    await world.restart()
    logged = [describe(each)["data"] for each in caplog.records if each.name == "node.runtime.app"]
    assert logged == [{"source": "agents.roster[0]"}, {"source": "agents.roster[1]"}]
    assert [each.name for each in world.services.agents.all()] == ["ann", "cy", DEFAULT_AGENT]
    assert not world.services.reloads.roster_due.is_set()


async def test_transient_failures_of_roster_entries_ask_for_a_retry(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    put = AsyncMock(side_effect=[OSError(errno.ENOSPC, "full"), None, CommitUnknown(), None])
    monkeypatch.setattr(world.services.registry, "put", put)
    world.services.reloader.current = config(agents={"roster": [{"name": "ann"}, {"name": "bob"}]})
    done = [await sync_roster(world.services) for _ in range(2)]
    assert (done, put.await_count) == ([False, False], 4)


async def test_a_ceiling_in_bytes_applies_at_the_start_and_on_reload(
    tmp_path: Path, database_target: dict[str, Any]
) -> None:
    restarted = Restarted(tmp_path / "node", database_target)
    restarted.write({"eviction": {"ceiling": "1MiB"}})
    with trio.fail_after(120):
        async with restarted.node() as node:
            ceilings = [node.index.residency.graph.stats().ceiling]
            restarted.write({"eviction": {"ceiling": "2MiB"}})
            await node.reloads.run()
            ceilings.append(node.index.residency.graph.stats().ceiling)
    assert ceilings == [845, 1_691]
