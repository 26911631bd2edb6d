"""Finds the problems of a node, for `mnemesh status`, the API, the metric and the log."""

from __future__ import annotations

from collections import Counter
from typing import Final

from node.embed import embedder_health
from node.monitoring import (
    agreement_problems,
    at_risk,
    mesh_problems,
    node_problems,
    server_problems,
)
from node.process.roles import Role
from node.services import Services
from node.telemetry.metrics import set_counts
from node.telemetry.problem_list import NodeProblem
from storage.errors import MnemeshError
from storage.health import TaskKind

ORDER: Final = ("not_ready", "database", "no_space", "disk_full")
"""Codes that come first, since they cause others."""


async def check_problems(services: Services) -> list[NodeProblem]:
    """All current problems, root causes first. Updates their metrics."""
    now = services.local.wall()
    _measure_failures(services)
    found = services.problems.update(await _find(services), now)
    set_counts(services.metrics.node.problems, Counter(each.code for each in found))
    return found


async def _find(services: Services) -> list[NodeProblem]:
    if services.lifecycle.role is Role.STANDBY:
        return await _find_on_standby(services)
    mesh = services.mesh
    found = [
        *node_problems.start_problems(services),
        *node_problems.disk_problems(services.workspace.root),
        *node_problems.graph_problems(services),  # of the in-memory vector index
        *node_problems.port_problems(services),
        *node_problems.task_problems(services),
        *node_problems.certificate_problems(services),
        *node_problems.configuration_problems(services),
        *node_problems.retention_problems(services),
        *[each async for each in node_problems.keyring_problems(services)],
        *server_problems.rollback_problems(services),
        *agreement_problems.went_back_problems(mesh),
        *agreement_problems.twin_problems(mesh),
        *agreement_problems.missing_problems(mesh),
        *mesh_problems.quarantine_problems(mesh),  # sending is paused: deletions may be missing
        *mesh_problems.membership_problems(mesh),
        *mesh_problems.address_problems(services),
        *mesh_problems.stamp_problems(services),  # timestamps in the future
        *mesh_problems.link_problems(services),
        *mesh_problems.refusal_problems(services),  # deletions refused by or from peers
    ]
    try:
        found += [each async for each in node_problems.database_problems(services)]
        # the append-only log of erasures
        found += [each async for each in node_problems.ledger_problems(services)]
        # the register of data subject requests and legal holds
        found += [each async for each in node_problems.register_problems(services)]
        found += await at_risk.deletion_problems(services)
        found += await at_risk.order_problems(services)
        found += [each async for each in node_problems.profile_problems(services)]
        found += await _setup_problems(services)
    except MnemeshError as error:
        found.append(node_problems.unreadable(services, error))
    return sorted(found, key=lambda each: each.code not in ORDER)


async def _find_on_standby(services: Services) -> list[NodeProblem]:
    """The problems of this process and its database; the active one lists those of the node."""
    found = [
        *node_problems.disk_problems(services.workspace.root),
        *node_problems.task_problems(services),
        *node_problems.certificate_problems(services),
        *node_problems.configuration_problems(services),
    ]
    try:
        found += await _setup_problems(services)
    except MnemeshError as error:
        found.insert(0, node_problems.unreadable(services, error))
    return found


async def _setup_problems(services: Services) -> list[NodeProblem]:
    dsn = services.reloader.current.database.dsn
    is_shared = services.shared is not None
    return await server_problems.setup_problems(services.db, dsn, is_shared=is_shared)


def _measure_failures(services: Services) -> None:
    health = services.local.health
    counts = {embedder_health.TASK: 0}
    for kind in (TaskKind.WORKER, TaskKind.EMBEDDER, TaskKind.SNAPSHOT):
        counts |= dict.fromkeys(health.names(kind), 0)
        counts |= {name: failure.count for name, failure in health.failing(kind).items()}
    for kind in (TaskKind.ERASURE, TaskKind.LINK):  # one series each: ids must not become labels
        counts[kind.value] = max((each.count for each in health.failing(kind).values()), default=0)
    set_counts(services.metrics.node.consecutive_failures, counts)
