"""Runs the checks of `mnemesh doctor`, and adds the problems that a running node reports."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

from node.admin.doctor import database_checks, keyring_check, local_checks
from node.admin.doctor.local_checks import CheckResult
from node.admin.doctor.ram import check_ceiling, machine_bytes
from node.monitoring.node_problems import ASK_DOCTOR
from node.process.workspace import Workspace
from storage.identity.keyring import KeyStore
from storage.paths import exists

FAULTS: Final = frozenset(
    {"not_ready", "database", "no_space", "disk_full", "not_listening", "revoked", "went_back"}
)
"""Codes of problems that keep a node from serving, or from ever reaching its peers."""


async def examine(
    workspace: Workspace, reported_problems: Callable[[], Sequence[dict[str, Any]]]
) -> list[CheckResult]:
    """The results of all checks on a workspace, the node's folder.

    `reported_problems` returns the problems that a running node lists.
    """
    results = [local_checks.check_workspace(workspace)]
    if not exists(workspace.root):
        return results
    if KeyStore(workspace.keys).is_moved:  # only the active node may present them to peers
        identity = None
        keys = await local_checks.check_shared_keys(workspace)
    else:
        identity, keys = local_checks.check_keys(workspace)
    results.append(keys)
    config, found = local_checks.check_configuration(workspace)
    pid, process = local_checks.check_process(workspace)
    results += [*found, process, local_checks.check_disk(workspace)]
    if pid is not None:
        results += map(reported, reported_problems())
    if config is None:
        return results
    results += local_checks.check_ports(config, pid)
    results += keyring_check.check_backups(config)
    results.append(local_checks.check_snapshot(workspace))  # of the vector index
    model, loaded = await local_checks.check_model(workspace, config)
    results += [loaded, *await local_checks.check_reranker(workspace, config)]
    if model is not None:
        results.append(check_ceiling(config.eviction, model.dimension, machine_bytes()))
    return results + await database_checks.check_database(
        workspace, config, model, identity, running=pid is not None
    )


def reported(problem: dict[str, Any]) -> CheckResult:
    """Convert a problem reported by the running node to a check result."""
    about = problem["peer"] or problem["project"] or problem["erasure"]
    text = f"{about}: {problem['text']}" if about else problem["text"]
    verdict: local_checks.Verdict = "fault" if problem["code"] in FAULTS else "warning"
    todo = problem["todo"].removeprefix(ASK_DOCTOR)  # the remedy, without "run mnemesh doctor"
    return CheckResult(problem["code"], verdict, text, todo)
