"""Each key of `gossip` that is marked hot reaches the part that uses it while the node runs."""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import is_dataclass, replace
from typing import Any

import pytest

from gossip.gossip_context import GossipContext
from gossip.settings import HOT, GossipSettings, RepairSettings
from tests.support.memory import World
from tests.support.mesh import SLOW_REPAIR, Town, until

pytestmark = pytest.mark.slow

PEER, AGENT = b"p" * 16, b"a" * 16


def another(settings: Any) -> Any:
    """The same section with another value for each hot key."""
    values: dict[str, Any] = {}
    for name, declared in settings.__pydantic_fields__.items():
        value = getattr(settings, name)
        if is_dataclass(value):
            values[name] = another(value)
        elif HOT in declared.metadata:
            highs = [bound.le for bound in declared.metadata if hasattr(bound, "le")]
            values[name] = another_value(value, min(highs, default=math.inf))
    return replace(settings, **values)


def another_value(value: float | None, highest: float) -> float:
    if value is None:
        return 0.5
    if isinstance(value, bool):
        return not value
    step = 1 if isinstance(value, int) else 0.1
    return value + step if value + step <= highest else value - step


def held(mesh: GossipContext) -> list[GossipSettings | object]:
    """The sections that the parts of the mesh read at each use."""
    return [
        mesh.replica.settings,
        mesh.walks.core.settings,
        *(each.settings for each in mesh.replica.quarantines._projects.values()),
        mesh.replica.quarantines._settings,
        mesh.replica.scores._settings,
        mesh.walk_starts.limits._settings,
    ]


def copied(mesh: GossipContext) -> dict[str, Callable[[GossipSettings], int]]:
    """Numbers that parts keep in a form of their own, as expressions of the settings."""
    peer = mesh.replica.scores.of(PEER, 0)
    diffs, energy = mesh.walk_starts.limits._of(AGENT, 0)
    return {
        f"{mesh.relay.max_age_ms}": lambda new: new.relay_cache_s * 1_000,
        f"{mesh.relay.max_bytes}": lambda new: new.relay_cache_mib << 20,
        f"{peer._diffs.rate}": lambda new: new.limits.peer_diffs_per_s,
        f"{peer._diffs.burst}": lambda new: new.limits.peer_diffs_burst,
        f"{peer._bytes.rate}": lambda new: new.limits.peer_bytes_per_s,
        f"{peer._tombstones.rate}": lambda new: new.limits.tombstones_per_s,
        f"{diffs.rate}": lambda new: new.limits.agent_diffs_per_s,
        f"{energy.burst}": lambda new: new.limits.agent_energy_per_min * 1_000,
    }


async def test_no_part_keeps_the_values_of_its_start(world: World) -> None:
    mesh = world.services.mesh
    await world.project("p")
    await mesh.quarantine.start(mesh.replica.access.current.projects, 0)
    copied(mesh)  # makes the limits of a peer and of an agent before the change
    new = another(mesh.replica.settings)
    mesh.configure(new, 24)
    parts = {new, new.quarantine, new.limits}
    assert [each for each in held(mesh) if each not in parts] == []
    assert {kept: str(value(new)) for kept, value in copied(mesh).items()} == {
        kept: kept for kept in copied(mesh)
    }


async def test_another_threshold_is_published_at_once(town: Town) -> None:
    a, b = [await town.node(name) for name in "ab"]
    project = await town.join("p", a, b)
    await a.agent("gardener", "roses garden soil", project)
    await a.linked(b)
    a.mesh.configure(replace(a.mesh.replica.settings, tau=0.6), 24)
    await a.mesh.profile_exchange.publish()

    async def known() -> bool:
        profile = b.mesh.replica.profiles.get(a.id, project)
        return profile is not None and profile.tau_ppm == 600_000

    await until(known, "b knows the threshold", 10)


async def test_a_shorter_period_of_repair_does_not_wait_for_the_longer_one(town: Town) -> None:
    a, b = [await town.node(name, settings=SLOW_REPAIR) for name in "ab"]
    await town.join("p", a, b)
    await a.linked(b)
    a.mesh.configure(replace(a.mesh.replica.settings, repair=RepairSettings(period_s=0.2)), 24)
    before = a.count("repair_sessions_total")

    async def again() -> bool:
        return a.count("repair_sessions_total") >= before + 6

    await until(again, "a pulls more often", 10)
