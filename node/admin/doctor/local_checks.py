"""Checks of this machine: workspace, configuration, process, ports, disk, snapshot, model."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Literal, TypeAlias

import trio

from mnemesh.volumes import is_open_to_group
from node.access import cluster_keys
from node.config.load import Config, ConfigError
from node.config.ports import listen_addresses, owner, try_listen
from node.config.secret_store import with_secret
from node.embed.choose import open_embedder
from node.embed.embedder import Embedder
from node.embed.reranker import load_reranker
from node.monitoring.node_problems import disk_problems
from node.process.workspace import Workspace
from node.telemetry.log_lines import reason
from node.upgrade.settings import load_upgraded_config
from storage.errors import KeyStoreError, MnemeshError, StartRefused
from storage.hot.snapshot import NAME, SnapshotOutdated, SnapshotRefused, check_file
from storage.identity.keyring import KeyStore, NodeIdentity

Verdict: TypeAlias = Literal["ok", "warning", "fault"]


@dataclass(frozen=True, slots=True)
class CheckResult:
    """The result of one check; `todo` is the remedy, empty for `ok`."""

    check: str
    verdict: Verdict
    text: str
    todo: str = ""


def check_workspace(workspace: Workspace) -> CheckResult:
    """Check the owner and permissions of the workspace, the node's folder, and its subfolders."""
    if not workspace.root.exists():
        return CheckResult(
            "workspace", "fault", f"{workspace.root} is missing", "run `mnemesh init`"
        )
    if is_open_to_group(workspace.root):
        text = f"{workspace.root} is open to its group, as after a mount with fsGroup"
        return CheckResult("workspace", "fault", text, "run `mnemesh init`, which makes it private")
    try:
        workspace.check_folders()
    except StartRefused as error:
        return CheckResult(
            "workspace",
            "fault",
            str(error),
            "follow the instructions above as the user that runs the node",
        )
    return CheckResult("workspace", "ok", f"{workspace.root} is private to this user")


def check_keys(workspace: Workspace) -> tuple[NodeIdentity | None, CheckResult]:
    """Check the key files; also returns the node's identity, or None if a key is unusable."""
    keys = KeyStore(workspace.keys)
    try:
        keys.check()
        identity = keys.node()
    except KeyStoreError as error:
        return None, CheckResult(
            "keys",
            "fault",
            str(error),
            "follow the instructions above as the user that runs the node",
        )
    text = f"the files in {workspace.keys} are readable only by this user"
    return identity, CheckResult("keys", "ok", text)


async def check_shared_keys(workspace: Workspace) -> CheckResult:
    """Check the cluster key of a workspace whose keys are in the database."""
    try:
        await cluster_keys.read_shared(workspace, os.environ)
    except MnemeshError as error:
        return CheckResult("keys", "fault", reason(error), "follow the instructions above")
    return CheckResult("keys", "ok", "the cluster key decrypts the keys in the database")


def check_configuration(workspace: Workspace) -> tuple[Config | None, list[CheckResult]]:
    """Load the configuration (None if invalid), with a result per error or adjusted value."""
    try:
        loaded = load_upgraded_config(workspace, os.environ)
    except ConfigError as error:
        todo = "fix the file; ops/agent.example.yaml in the source tree lists every key"
        return None, [
            CheckResult("configuration", "fault", f"{error.source}: {problem}", todo)
            for problem in error.problems
        ]
    name = loaded.source.name if loaded.source else "no agent.yaml; using the defaults"
    adjusted = [
        CheckResult("configuration", "warning", warning, "set a value within the allowed range")
        for warning in loaded.warnings
    ]
    return loaded.config, adjusted or [CheckResult("configuration", "ok", f"{name} is valid")]


def check_process(workspace: Workspace) -> tuple[int | None, CheckResult]:
    """The pid of the running node, if any; removes the pid file of a killed one."""
    was_listening = workspace.pid_file.exists()
    pid = workspace.running_pid()
    if pid is not None:
        return pid, CheckResult("process", "ok", f"the node is running (pid {pid})")
    if was_listening:
        text = "the node was killed or the machine went down; removed the stale pid file"
        todo = f"run `mnemesh up`; the end of the log in {workspace.logs} shows what happened"
        return None, CheckResult("process", "warning", text, todo)
    return None, CheckResult("process", "ok", "the node is not running")


def check_ports(config: Config, pid: int | None) -> Iterator[CheckResult]:
    """Check that each port is free, or in use by the node itself."""
    with ExitStack() as held:
        for address in listen_addresses(config):
            fault = try_listen(address, held)
            if fault is None and pid is None:
                yield CheckResult("port", "ok", f"{address.key}: {address} is free")
            elif fault is None:
                todo = f"restart the node if {address.key} was changed"
                if address.key != "network.port" and config.database.dsn is not None:
                    todo += "; a standby listens there only once it is active"
                text = f"{address.key}: the node is not listening on {address}"
                yield CheckResult("port", "warning", text, todo)
            elif pid is not None and owner(address.port).startswith(f"pid {pid} "):
                yield CheckResult(
                    "port", "ok", f"{address.key}: the node is listening on {address}"
                )
            else:
                todo = f"stop that program, or change {address.key}"
                yield CheckResult("port", "fault", fault, todo)


def check_disk(workspace: Workspace) -> CheckResult:
    """Check the free disk space of the workspace."""
    for problem in disk_problems(workspace.root):
        verdict: Verdict = "fault" if problem.code == "disk_full" else "warning"
        return CheckResult("disk", verdict, problem.text, problem.todo)
    return CheckResult("disk", "ok", "there is enough free space")


def check_snapshot(workspace: Workspace) -> CheckResult:
    """Check that the snapshot of the vector index is intact."""
    try:
        memory_count = check_file(workspace.hot / NAME)
    except SnapshotOutdated:
        return CheckResult("snapshot", "ok", "from another release; the next start replaces it")
    except SnapshotRefused as error:
        todo = "no action needed; the next start loads from the database instead, which is slower"
        return CheckResult("snapshot", "warning", f"{workspace.hot / NAME}: {error}", todo)
    if memory_count is None:
        return CheckResult("snapshot", "ok", "none yet")
    return CheckResult("snapshot", "ok", f"{memory_count:,} memories, file intact")


async def check_model(workspace: Workspace, config: Config) -> tuple[Embedder | None, CheckResult]:
    """Check the embedding model with one word; also returns it, closed, or None on failure."""
    settings = config.embedding.settings(workspace.models)
    try:
        environ = with_secret(os.environ, settings.api_key_env, workspace.secrets)
        async with open_embedder(settings, environ) as embedder:
            if settings.provider != "precomputed":  # where clients supply the vectors
                await embedder.embed(["memory"])
            return embedder, CheckResult("model", "ok", f"{embedder.model_id} works")
    except (MnemeshError, OSError) as error:
        todo = "fix the `embedding` section of agent.yaml, or the files or service it points to"
        return None, CheckResult("model", "fault", reason(error), todo)


async def check_reranker(workspace: Workspace, config: Config) -> list[CheckResult]:
    """Check the reranker with one pair of texts; no result if none is configured."""
    try:
        settings = config.reranker.settings(workspace.root)
        reranker = await trio.to_thread.run_sync(load_reranker, settings)
        if reranker is None:
            return []
        await reranker.score("memory", ["memory"])
    except (MnemeshError, OSError) as error:
        todo = "fix or remove the `reranker` section of agent.yaml"
        return [CheckResult("reranker", "fault", reason(error), todo)]
    return [CheckResult("reranker", "ok", f"{settings.model} works")]
