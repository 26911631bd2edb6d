"""What is wrong on this machine: disk, database, index snapshot, TLS certificates, configuration.

Each check yields one problem for each cause, and none while all is well. Texts name no agents and
no projects, since they are logged, too.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import AsyncIterator, Iterator
from datetime import timedelta
from pathlib import Path
from typing import Final

import trio
from cryptography import x509

from erasure.offline.signed_json import keyid
from node.services import Services
from node.telemetry.log_lines import reason
from node.telemetry.problem_list import NodeProblem
from storage.errors import MnemeshError
from storage.health import Failure, TaskKind
from storage.postgres.database_errors import NoSpace
from storage.rows.deletion import erasures, ledger
from storage.rows.mesh import peers
from storage.rows.privacy import holds, subject_requests

MAX_LISTED: Final = 20
"""Maximum problems listed per kind."""
FULL_BYTES: Final = 64 << 20
LOW_BYTES: Final = 10 << 30
LOW_SHARE: Final = 0.05
"""Share of the disk below which free space is a problem."""
VOLUME_S: Final = 5.0
"""Seconds after which a volume that does not answer counts as gone."""
CERTIFICATE_DAYS: Final = 30
"""Days before a certificate's expiry from which it is reported."""
REQUEST_TEXTS: Final = {
    "overdue": "a data subject request is overdue",
    "due_soon": "a data subject request is due soon",
}
"""Problem texts by the state of a data subject request."""
ASK_DOCTOR: Final = "run `mnemesh doctor` here; "
"""Prefix of a remedy; `mnemesh doctor` omits it."""
DATABASE_TODO: Final = f"{ASK_DOCTOR}the node resumes automatically once the cause is fixed"


def disk_problems(folder: Path) -> Iterator[NodeProblem]:
    """Free space below 5 %, or below 10 GiB on large disks; less than 64 MiB; a read-only disk."""
    if os.statvfs(folder).f_flag & os.ST_RDONLY:
        text = f"the disk holding {folder} is read-only, possibly after an error"
        yield NodeProblem(
            "disk_read_only", text, "check `dmesg`; repair the disk, then restart the node"
        )
    space = shutil.disk_usage(folder)
    if space.free >= min(space.total * LOW_SHARE, LOW_BYTES):
        return
    left = f"{space.free >> 20:,} of {space.total >> 20:,} MiB free on the disk holding {folder}"
    todo = "free up space or enlarge the disk; the node resumes automatically"
    yield NodeProblem("disk_full" if space.free < FULL_BYTES else "disk_low", left, todo)


async def database_problems(services: Services) -> AsyncIterator[NodeProblem]:
    """A database that accepts no writes, and erasures that are overdue."""
    problem = _write_problem(services)
    if problem is not None:
        yield problem
        return
    now = services.local.wall()
    for erasure_id, due, waiting in await services.db.read(erasures.overdue, now, MAX_LISTED):
        nodes = f", {waiting} nodes have not responded" if waiting else ""
        yield NodeProblem(
            "erasure_overdue",
            f"the erasure was due on {due:%Y-%m-%d}{nodes}",
            f"see `mnemesh erasure status {erasure_id}`; start the missing nodes, or revoke those "
            "that are gone for good",
            due,
            erasure=erasure_id,
        )
    left = await services.workers.physical.backlog()
    if left is not None and left.overdue_since is not None:
        yield NodeProblem(
            "physical_overdue",
            "erased bytes are still in the database files, although their rewrite is overdue",
            left.waits_for
            or "keep the node running in its window, or run `mnemesh erase physical`",
            left.overdue_since,
        )


async def ledger_problems(services: Services) -> AsyncIterator[NodeProblem]:
    """Unresolved forks: Merkle logs of erasures that contradict a tree head their node signed."""
    forks = [one for one in await services.db.read(ledger.forks) if one.settled_at is None]
    known = await services.db.read(peers.all_peers) if forks else []
    nodes = {keyid(one.ledger_key): one.peer_id.hex() for one in known if one.ledger_key}
    for fork in forks:
        log = fork.log_id.hex()
        peer = nodes.get(log)
        text = (
            "has a ledger"
            if peer
            else "no certificates can be issued because this node has a ledger"
        )
        yield NodeProblem(
            "ledger_fork",
            f"{text} that contradicts its signed head of size {fork.size}: entries were changed or "
            "removed, or a backup was restored",
            f"find out which happened, then run `mnemesh ledger settle {log}` on this node",
            fork.seen_at,
            peer=peer,
        )


async def register_problems(services: Services) -> AsyncIterator[NodeProblem]:
    """Registered data subject requests past 80 % of their deadline; legal holds due for review."""
    now = services.local.wall()
    waiting = await services.db.read(subject_requests.waiting, now, MAX_LISTED)
    for state, text in REQUEST_TEXTS.items():
        late = [each for each in waiting if each.state == state]
        if late:
            numbers = ", ".join(str(each.number) for each in late)
            yield NodeProblem(
                f"request_{state}",
                f"{text}: request {numbers}, due on {late[0].due_at:%Y-%m-%d}",
                f"see `mnemesh request show {late[0].number}`; answer it, or extend its deadline",
            )
    held, since = await services.db.read(holds.review_due, now)
    if held:
        yield NodeProblem(
            "hold_review",
            f"legal holds due for review: {held}",
            "see `mnemesh hold list`; release those that are no longer justified",
            since,
        )


async def profile_problems(services: Services) -> AsyncIterator[NodeProblem]:
    """A language model that the settings keep from the profiles of users."""
    if cause := await services.workers.model_worker.held_back_by():
        yield NodeProblem(
            "profiles_held_back",
            f"the language model does not update profiles: {cause}",
            "set language_model.profiles to true to send users' memories and apply their facts, "
            "or to false to leave it so",
        )


def retention_problems(services: Services) -> Iterator[NodeProblem]:
    """Data that is kept for longer than configured."""
    retention = services.workers.retention
    if doubt := retention.clock.doubt:
        todo = (
            "check the date and turn on time synchronisation; if the date is right, you can also "
            "confirm it with `mnemesh retention run --trust-clock`"
        )
        yield NodeProblem("retention_behind", f"retention is paused: {doubt}", todo)
    elif cause := retention.backlog:
        todo = "see `mnemesh retention show`; `mnemesh retention run` tries again now"
        yield NodeProblem("retention_behind", cause, todo)


async def keyring_problems(services: Services) -> AsyncIterator[NodeProblem]:
    """A keyring whose volume is gone or hangs; the keyring's upkeep finds other faults."""
    if (keyring := services.erasure.keyring) is None:
        return
    is_there = False
    with trio.move_on_after(VOLUME_S):
        is_there = await trio.to_thread.run_sync(
            os.path.isfile, keyring.path, abandon_on_cancel=True
        )
    if not is_there:
        yield NodeProblem(
            "keyring_missing",
            f"the keyring {keyring.path} cannot be found, so deletions and erasures are refused",
            "mount its volume again, and restart the node if deletions still fail",
        )


def graph_problems(services: Services) -> Iterator[NodeProblem]:
    """An in-memory vector index that is not loaded."""
    degraded = services.index.residency.state.degraded
    if degraded is not None:
        todo = "wait; until then, recalls search the database, which is slower"
        yield NodeProblem("graph_incomplete", degraded, todo)


def port_problems(services: Services) -> Iterator[NodeProblem]:
    """An agent port that has no room for another client."""
    usage = services.port_usage
    if usage.limit is not None and usage.connections >= usage.limit:
        yield NodeProblem(
            "connection_limit",
            f"the agent port is at its limit of {usage.limit} connections, and refuses new clients",
            "close unused clients, or raise `agent_port.connections` and restart the node",
        )


def task_problems(services: Services) -> Iterator[NodeProblem]:
    """Workers, the embedder, snapshots, erasures and links whose last attempts failed."""
    health = services.local.health
    see_log = (
        f"see the log in {services.workspace.logs} and fix the cause; the node retries "
        "automatically"
    )
    if workers := health.failing(TaskKind.WORKER):
        text = "; ".join(
            f"{name} failed {_times(failure)}: {failure.cause}"
            for name, failure in sorted(workers.items())[:MAX_LISTED]
        )
        yield NodeProblem("worker_failed", text, see_log)
    for failure in health.failing(TaskKind.EMBEDDER).values():
        yield NodeProblem(
            "embedder_failed",
            f"the embedding model failed {_times(failure)}: {failure.cause}",
            "check the embedding server and the `embedding` settings; the node retries "
            "automatically",
        )
    for failure in health.failing(TaskKind.SNAPSHOT).values():
        yield NodeProblem(
            "snapshot_failed",
            f"{failure.cause}, so the next start will be slower",
            f"check the free space and ownership of {services.workspace.hot}",
        )
    for erasure_id, failure in [*health.failing(TaskKind.ERASURE).items()][:MAX_LISTED]:
        yield NodeProblem(
            "erasure_failed",
            f"the erasure cannot continue: {failure.cause}",
            "fix the cause; the node retries within a minute",
            erasure=erasure_id,
        )
    health.keep_only(TaskKind.LINK, [peer.hex() for peer in services.access.current.nodes()])
    for peer, failure in [*health.failing(TaskKind.LINK).items()][:MAX_LISTED]:
        text = (
            f"the connection was closed by an error on this node {_times(failure)}: {failure.cause}"
        )
        yield NodeProblem("link_failed", text, see_log, peer=peer)


def _times(failure: Failure) -> str:
    return "once" if failure.count == 1 else f"{failure.count} times in a row"


def certificate_problems(services: Services) -> Iterator[NodeProblem]:
    """Certificates that expire within 30 days: the node certificate and the HTTPS one."""
    workspace = services.workspace
    files = {
        "certificate_expiring": (
            workspace.keys / "node.crt",
            "rejoin the mesh with a new workspace before that date",
        ),
        "https_expiring": (
            workspace.url_certificate,
            "renew the network.tls files and restart the node",
        ),
    }
    for code, (file, todo) in files.items():
        if not file.exists():
            continue
        end = x509.load_pem_x509_certificate(file.read_bytes()).not_valid_after_utc
        if end - services.local.wall() < timedelta(days=CERTIFICATE_DAYS):
            text = f"the certificate in {file} expires on {end:%Y-%m-%d}"
            yield NodeProblem(code, text, todo)


def configuration_problems(services: Services) -> Iterator[NodeProblem]:
    """What the last reload rejected or left for a restart."""
    if services.reloads.last is None:
        return
    at, result = services.reloads.last
    if result.problems:
        yield NodeProblem(
            "reload_rejected",
            "agent.yaml was rejected and the previous settings remain in effect: "
            f"{'; '.join(result.problems)}",
            "fix the file and run `mnemesh reload`",
            at,
        )
    if result.restart:
        yield NodeProblem(
            "restart_needed",
            f"changes to agent.yaml require a restart: {', '.join(result.restart)}",
            "restart the node",
            at,
        )


def start_problems(services: Services) -> Iterator[NodeProblem]:
    """A node that is not serving yet, or no longer."""
    if services.lifecycle.not_ready is not None and not services.lifecycle.is_halted:
        yield NodeProblem(
            "not_ready",
            f"the node is {services.lifecycle.not_ready}",
            "wait, for example with `mnemesh status --wait`",
        )


def unreadable(services: Services, error: MnemeshError) -> NodeProblem:
    """The problem of a database that answers no query."""
    return _write_problem(services) or NodeProblem(
        "database", f"the database cannot be read: {reason(error)}", DATABASE_TODO
    )


def _write_problem(services: Services) -> NodeProblem | None:
    fault = services.db.fault
    if fault is None:
        return None
    code = NoSpace.code if fault.code == NoSpace.code else "database"
    return NodeProblem(code, f"nothing can be stored: {fault.text}", DATABASE_TODO, fault.since)
