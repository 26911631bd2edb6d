"""SIGHUP: what a reload plans, applies, refuses and reports."""

from __future__ import annotations

from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest
import trio

from node.config.load import Config, load_config, parse_config
from node.config.reload import Reloader, flatten, is_hot, make_plan
from node.config.value_words import PRIVATE_KEYS, in_words
from storage.errors import Conflict
from storage.postgres.database_errors import DatabaseUnavailable

DAY = 86_400_000


def config_of(raw: dict[str, Any]) -> Config:
    return parse_config(raw, {}).config


def keys(changes: Any) -> list[str]:
    return [change.key for change in changes]


def reloader_on(folder: Path) -> Reloader:
    def load() -> Any:
        return load_config(folder, {})

    return Reloader(load().config, load)


def test_gossip_needs_a_restart_only_for_its_addresses_clock_and_membership() -> None:
    cold = {key for key in flatten(Config()) if key.startswith("gossip.") and not is_hot(key)}
    sections = {key.split(".")[1] for key in cold}
    assert sections == {"name", "listen", "advertise", "peers", "hlc", "membership"}


@pytest.mark.parametrize(
    "key", ["log.level", "erasure.backup_window", "quotas.user.bytes", "auth.rate_limits.admin.max"]
)
def test_a_key_is_hot_if_it_or_a_section_above_it_is_marked(key: str) -> None:
    assert is_hot(key)


@pytest.mark.parametrize(
    "key", ["database.dsn", "network.port", "auth.mode", "gossip.listen", "embedding.model"]
)
def test_keys_that_need_a_restart(key: str) -> None:
    assert not is_hot(key)


def test_equal_configurations_plan_nothing() -> None:
    planned = make_plan(Config(), Config())
    assert (planned.hot, planned.cold, planned.config) == ((), (), Config())


def test_plan_splits_hot_and_cold_changes() -> None:
    new = config_of({"eviction": {"idle": "1d"}, "network": {"port": 4000}})
    planned = make_plan(Config(), new)
    assert (keys(planned.hot), keys(planned.cold)) == (["eviction.idle"], ["network.port"])


def test_planned_configuration_keeps_cold_values() -> None:
    new = config_of(
        {
            "eviction": {"idle": "1d"},
            "network": {"port": 4000},
            "gossip": {"fanout": 7, "listen": "a:1"},
            "auth": {"default_token_ttl": "1h", "rate_limits": {"forget": {"max": 3}}},
            "agents": {"roster": [{"name": "a"}]},
        }
    )
    config = make_plan(Config(), new).config
    assert (config.eviction.idle, config.network.port) == (DAY, 3850)
    assert (config.gossip.fanout, config.gossip.listen) == (7, None)
    assert (config.auth.default_token_ttl, config.auth.rate_limits.forget.max) == (7 * DAY, 3)
    assert [entry.name for entry in config.agents.roster] == ["a"]


def test_a_new_ttl_is_hot() -> None:
    new = config_of({"retention": {"soft_deleted_ttl": "7d"}})
    planned = make_plan(Config(), new)
    assert keys(planned.hot) == ["retention.soft_deleted_ttl"]
    assert planned.config.retention.soft_deleted_ttl == 7 * DAY


async def test_reload_applies_hot_and_names_cold(tmp_path: Path) -> None:
    reloader = reloader_on(tmp_path)
    seen: list[Config] = []
    reloader.on_change(seen.append)
    (tmp_path / "agent.yaml").write_text(
        "eviction: {ceiling: 7}\ndatabase: {dsn: 'postgres://hunter2'}\n"
    )
    with trio.fail_after(60):
        result = await reloader.reload()
    assert result.as_dict() == {
        "status": "applied",
        "changed": ["eviction.ceiling"],
        "restart": ["database.dsn"],
        "problems": [],
        "warnings": [],
    }
    assert seen == [reloader.current]
    assert (reloader.current.eviction.ceiling, reloader.current.database.dsn) == (7, None)
    assert "hunter2" not in result.text()


async def test_text_has_one_fact_per_line(tmp_path: Path) -> None:
    reloader = reloader_on(tmp_path)
    (tmp_path / "agent.yaml").write_text("retention: {batch_limit: 0}\nnetwork: {port: 1}\n")
    with trio.fail_after(60):
        result = await reloader.reload()
    assert result.text().splitlines() == [
        "configuration applied",
        "  changed: retention.batch_limit",
        "  needs a restart: network.port",
        "  warning: retention.batch_limit: out of range; using 1",
    ]


async def test_cold_change_is_named_every_time(tmp_path: Path) -> None:
    reloader = reloader_on(tmp_path)
    (tmp_path / "agent.yaml").write_text("network: {port: 4000}")
    with trio.fail_after(60):
        results = [await reloader.reload() for _ in range(2)]
    assert [(result.status, result.restart) for result in results] == [
        ("unchanged", ("network.port",))
    ] * 2


@pytest.mark.parametrize(
    "text, problem",
    [
        (
            "retention: {soft_deleted_ttl: x}\nauth: {rate_limits: {forget: {max: 9}}}",
            "retention.s",
        ),
        ("eviction: {ceiling: 5}\nunknown: 1", "unknown: unknown key"),
        ("eviction: {ceiling: 5}\nsearch: {alpha: [", "line 2"),
        ("eviction: {ceiling: 5}\nretention: {tomb_min_retention_d: 1}", "retention.tomb_min"),
        ("eviction: {ceiling: 5, idle: '7'}", "eviction.idle"),
        ("eviction: {ceiling: 5}\ngossip: {eps: 0.6}", "gossip.eps"),
        ("eviction: {ceiling: 5}\nnetwork: {bind: 0.0.0.0}", "refusing to bind"),
        ("#" * 300_000, "is larger than"),
    ],
)
async def test_an_invalid_file_changes_nothing(tmp_path: Path, text: str, problem: str) -> None:
    reloader = reloader_on(tmp_path)
    seen: list[Config] = []
    reloader.on_change(seen.append)
    (tmp_path / "agent.yaml").write_text(text)
    with trio.fail_after(60):
        result = await reloader.reload()
    assert result.status == "rejected"
    assert result.problems[0].startswith(problem)
    assert (reloader.current, seen) == (Config(), [])


async def test_a_missing_file_changes_nothing(tmp_path: Path) -> None:
    (tmp_path / "agent.yaml").write_text("eviction: {ceiling: 5}")
    reloader = reloader_on(tmp_path)
    (tmp_path / "agent.yaml").unlink()
    with trio.fail_after(60):
        result = await reloader.reload()
    assert (result.status, result.problems) == ("rejected", ("agent.yaml does not exist",))
    assert reloader.current.eviction.ceiling == 5


@pytest.mark.parametrize(
    "text", ["", " \n\n", "# a comment\n", "{}", "null", "~", "---\n", "\ufeff"]
)
async def test_a_file_without_keys_changes_nothing(tmp_path: Path, text: str) -> None:
    file = tmp_path / "agent.yaml"
    file.write_text("retention: {soft_deleted_ttl: 365d}")
    reloader = reloader_on(tmp_path)
    file.write_text(text, encoding="utf-8")
    (problem,) = (await reloader.reload()).problems
    assert problem.startswith("agent.yaml is empty")
    assert reloader.current.retention.soft_deleted_ttl == 365 * DAY
    file.write_text("version: 1")
    await reloader.reload()
    assert reloader.current == Config()


@pytest.mark.parametrize(
    ("key", "value", "words"),
    [
        ("retention.history_ttl", 360_000, "6 minutes"),
        ("retention.diff_grace_h", 36, "36 hours"),
        ("retention.batch_limit", 500, "500"),
        ("a2a.task_retention_days", 1, "1 day"),
        ("erasure.backup_window", 7 * DAY, "7 days"),
        ("erasure.backup_window", "auto", "auto"),
        ("eviction.idle", 7 * DAY, "7 days"),
        ("eviction.idle", None, "not set"),
        ("quotas.user.bytes", 1 << 30, "1GiB"),
        ("gossip.repair.period_s", 0.5, "500 milliseconds"),
        ("gossip.limits.tombstones_per_s", 200, "200 a second"),
        ("gossip.peers", ("a:1", "b:2"), "a:1, b:2"),
        ("search.weights", {"recency": 0.5}, "recency: 0.5"),
        ("pipeline.enabled", False, "false"),
        ("language_model.proxy", "http://ann:hunter2@proxy:1", "a hidden value"),
        ("language_model.agents", ("ann", "bob"), "a list of 2"),
    ],
)
def test_a_value_is_put_into_words(key: str, value: object, words: str) -> None:
    assert in_words(key, value) == words


def test_every_setting_has_words_and_those_that_can_be_secret_are_hidden() -> None:
    defaults = flatten(Config())
    assert all(in_words(key, value) for key, value in defaults.items())
    secret = {key for key in defaults if key.endswith((".dsn", ".proxy", "_url", "_env"))}
    assert secret <= set(PRIVATE_KEYS) <= defaults.keys()


async def test_a_refusing_part_gets_the_others_rolled_back(tmp_path: Path) -> None:
    reloader = reloader_on(tmp_path)
    ceilings: list[int] = []

    def refuse(_: Config) -> None:
        raise Conflict("eviction.ceiling: below the exempt residents")

    reloader.on_change(lambda config: ceilings.append(config.eviction.ceiling))
    reloader.on_change(refuse)
    (tmp_path / "agent.yaml").write_text("eviction: {ceiling: 5}")
    with trio.fail_after(60):
        result = await reloader.reload()
    assert (result.status, result.problems) == (
        "rejected",
        ("eviction.ceiling: below the exempt residents",),
    )
    assert (ceilings, reloader.current) == ([5, 1_000_000], Config())


async def test_a_failing_check_rejects_before_anything_changes(tmp_path: Path) -> None:
    reloader = reloader_on(tmp_path)
    seen: list[Config] = []
    reloader.on_change(seen.append)

    async def no_lowering(old: Config, new: Config) -> list[str]:
        await trio.lowlevel.checkpoint()
        lower = new.retention.tomb_min_retention_d < old.retention.tomb_min_retention_d
        return ["retention.tomb_min_retention_d: a tombstone is younger"] if lower else []

    reloader.add_check(no_lowering)
    (tmp_path / "agent.yaml").write_text("retention: {tomb_min_retention_d: 10}")
    with trio.fail_after(60):
        result = await reloader.reload()
    assert result.problems == ("retention.tomb_min_retention_d: a tombstone is younger",)
    assert seen == []


async def test_a_check_without_its_database_rejects_the_file(tmp_path: Path) -> None:
    reloader = reloader_on(tmp_path)
    reloader.add_check(AsyncMock(side_effect=DatabaseUnavailable("no answer")))
    (tmp_path / "agent.yaml").write_text("retention: {tomb_min_retention_d: 10}")
    with trio.fail_after(60):
        result = await reloader.reload()
    assert result.problems == ("the new values could not be checked: no answer",)
    assert (result.status, reloader.current) == ("rejected", Config())


async def test_many_reloads_at_once_apply_once(tmp_path: Path) -> None:
    reloader = reloader_on(tmp_path)
    seen: list[Config] = []
    reloader.on_change(seen.append)
    (tmp_path / "agent.yaml").write_text("eviction: {ceiling: 5}")
    statuses: list[str] = []

    async def one() -> None:
        statuses.append((await reloader.reload()).status)

    with trio.fail_after(60):
        async with trio.open_nursery() as nursery:
            for _ in range(20):
                nursery.start_soon(one)
    assert (len(seen), statuses.count("applied"), statuses.count("unchanged")) == (1, 1, 19)
