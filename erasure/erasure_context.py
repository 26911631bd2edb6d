"""The services shared by all erasures of a node, and the state of a single erasure.

The states are totally ordered. Each is committed before the work of the next one starts, so a run
continues after a crash from the last committed state; a database trigger rejects steps back.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from enum import StrEnum
from pathlib import Path
from typing import Any, Protocol
from weakref import WeakValueDictionary

import msgspec
import numpy as np
import trio
from numpy.typing import NDArray

from erasure.parts import Software
from erasure.settings import ErasureSettings
from erasure.tier_registry import Target, TierRegistry
from storage.backups.keyring import Keyring
from storage.errors import Conflict, Forbidden, MnemeshError
from storage.health import TaskKind
from storage.local_node import LocalNode, Notifier
from storage.model import MemoryId, NodeId, Scope
from storage.postgres.pool import Database
from storage.rows.deletion.erasures import ErasureRow
from storage.rows.deletion.scopes import Bounds
from storage.rows.mesh.registry import LiveAccess


class State(StrEnum):
    """States of an erasure, in order; each comment says what is complete in that state."""

    REQUESTED = "requested"  # allowed by the schema, but unused
    INTENDED = "intended"  # the erasure is committed and will run to completion
    QUIESCED = "quiesced"  # searches leave the scope out, and writes for it are refused
    SEALED = "sealed"  # the records to remove are listed
    TOMBSTONED = "tombstoned"  # the memories have tombstones, and peers are notified
    REMOVED = "removed"  # the rows are deleted
    PURGED = "purged"  # vectors are removed from the hot graph, caches are cleared
    AGGREGATED = "aggregated"  # cluster centroids are recomputed without the removed memories
    SNAPSHOTTED = "snapshotted"  # files are removed
    VERIFIED = "verified"  # a search for copies found none
    CERTIFIED = "certified"  # the certificate, or a peer's receipt, is signed
    CLOSED = "closed"  # the status of each peer is signed, also of one that never answered


_RANK = {state: rank for rank, state in enumerate(State)}


def reached(state: str, wanted: State) -> bool:
    """Whether `state` is `wanted` or a later one."""
    return _RANK[State(state)] >= _RANK[wanted]


class Role(StrEnum):
    """Whether this node started the erasure or follows the notice of a peer."""

    ORIGIN = "origin"
    PEER = "peer"


class ResidueFound(MnemeshError):
    """Copies were found after their removal; no certificate is issued."""

    code = "residue_found"
    retryable = True


class HoldInForce(Conflict):
    """A legal hold covers the whole scope."""

    code = "hold_in_force"


class ApprovalRequired(Conflict):
    """A second credential must approve the erasure of a project."""

    code = "approval_required"


class LedgerForked(Conflict):
    """The ledger contradicts a tree head that it signed before: see `mnemesh ledger check`."""

    code = "ledger_forked"


class ScopePresent(Conflict):
    """The node cannot sign that it has no records of the scope, since it has some."""

    code = "scope_present"


class RequestIdConflict(Conflict):
    """The request id belongs to the erasure of another scope."""

    code = "request_id_conflict"


class StillRunning(Conflict):
    """The scope's erasure is not certified yet."""

    code = "erasure_running"


class NotEntitled(Forbidden):
    """This node holds no key that may reopen the erased scope for writes."""

    code = "forbidden"


class Count(Protocol):
    """Adds `n`, or a duration in seconds, to the metric `name`.

    `label` contains the label values, joined by commas. Must not block.
    """

    def __call__(self, name: str, label: str = "", n: float = 1) -> None: ...


def count_into(metrics: object) -> Count:
    """A `Count` that increments Prometheus counters and observes histograms.

    The collectors are looked up by name among the fields of `metrics`.
    """

    def count(name: str, label: str = "", n: float = 1) -> None:
        collector: Any = getattr(metrics, name)
        child = collector.labels(*label.split(",")) if label else collector
        if hasattr(child, "inc"):
            child.inc(n)
        else:
            child.observe(n)

    return count


def _no_metrics(name: str, label: str = "", n: float = 1) -> None:
    """Default of `count`."""


async def _no_scope_caches(scope: Scope) -> None:
    """Default of `scope_closed`."""


async def _no_user_caches() -> None:
    """Default of `user_closed`."""


async def _nothing_borrowed(ids: Sequence[MemoryId]) -> None:
    """For a node without knowledge graphs."""


async def _no_clusters() -> None:
    """Default of `clusters_changed`."""


def _may_have_backups() -> bool:
    """Default of `has_made_backup`."""
    return True


def _no_checkpoint(point: str) -> None:
    """Default of `checkpoint`."""


class RefusedRecord(msgspec.Struct, frozen=True):
    """A peer's fence (signed end of an epoch), notice, document or tree head that was refused."""

    peer: NodeId
    kind: str
    reason: str
    at: datetime


@dataclass(slots=True)
class ErasureContext:
    """Services, settings and in-memory state of a node's erasures; one per node.

    `scope_closed` drops the caches of the layers above for a scope whose last epoch was closed.
    Awaited after the commit; may run twice.
    `user_closed` follows it for a user, whose tokens are revoked by then.

    `forget_borrowed` forgets the facts that other agents have derived from some planned memories.
    It may run twice.
    `clusters_changed` reloads cluster centroids into memory. Awaited after the commit that
    recomputed them; may run twice.
    `checkpoint` is called with the name of each committed state, and with `batch:<step or tier>`
    after each batch; tests use it to interrupt a run.
    """

    node: LocalNode
    db: Database
    access: LiveAccess
    settings: ErasureSettings  # replaced by a reload; a run keeps those it started with
    tiers: TierRegistry  # the tables, caches and files that can contain copies
    ledger_dir: Path  # file copy of the ledger, outside PostgreSQL
    software: Software  # version and commit in every certificate, receipt etc.
    scope_closed: Callable[[Scope], Awaitable[None]] = _no_scope_caches
    user_closed: Callable[[], Awaitable[None]] = _no_user_caches
    forget_borrowed: Callable[[Sequence[MemoryId]], Awaitable[None]] = _nothing_borrowed
    clusters_changed: Callable[[], Awaitable[None]] = _no_clusters
    # Has readers, standbys and replicas confirm an erasure, by id, and returns descriptions of
    # those that did and did not. None if there can be none.
    confirm_elsewhere: Callable[[str], Awaitable[tuple[list[str], list[str]]]] | None = None
    count: Count = _no_metrics  # called after the commit of what it counts
    not_covered: tuple[str, ...] = ()  # more places that certificates list as out of reach
    has_own_server: bool = True  # PostgreSQL is the embedded one
    has_made_backup: Callable[[], bool] = _may_have_backups  # by `mnemesh backup`, at any time
    keyring: Keyring | None = None  # of encrypted backups; only the active node has it
    keyring_copies_ms: int | None = None  # how long copies of it are kept; None: not stated
    checkpoint: Callable[[str], None] = _no_checkpoint
    outbox_due: Notifier = field(default_factory=Notifier)  # outbox rows were committed
    run_due: Notifier = field(default_factory=Notifier)  # a new erasure (intent) was committed
    certified: Notifier = field(default_factory=Notifier)  # an erasure got its certificate
    # `hidden` has the memories that searches of the hot graph leave out until they are purged.
    hidden: dict[str, frozenset[MemoryId]] = field(default_factory=dict)  # by erasure id
    refusals: dict[bytes, RefusedRecord] = field(default_factory=dict)  # in the ledger, by digest
    # While a restored node waits for the lost end of its ledger, and so appends nothing: the peers
    # that have sent all that they kept of it. None at other times.
    answered: set[bytes] | None = None
    ledger_lock: trio.Lock = field(default_factory=trio.Lock)  # guards the ledger file
    head_lock: trio.Lock = field(default_factory=trio.Lock)  # orders the tree heads for peers
    _runs: WeakValueDictionary[str, trio.Lock] = field(default_factory=WeakValueDictionary)

    @property
    def is_restoring(self) -> bool:
        """Whether this node was restored, and still waits for the lost end of its ledger."""
        return self.answered is not None

    @property
    def failures(self) -> dict[str, str]:
        """Why erasures cannot continue, by erasure id."""
        failing = self.node.health.failing(TaskKind.ERASURE)
        return {erasure_id: failure.cause for erasure_id, failure in failing.items()}

    def knows_no_backups(self) -> bool:
        """Whether `erasure.backup_window` is `auto`, and the node has never made a backup.

        The operator of an external server backs it up unseen.
        """
        return self.settings.counts_backups and self.has_own_server and not self.has_made_backup()

    def run_lock(self, erasure_id: str) -> trio.Lock:
        """The lock of one erasure's run: a repeated request waits for it and joins the run."""
        return self._runs.setdefault(erasure_id, trio.Lock())

    def run_settings(self) -> dict[str, object]:
        """The settings that a new run stores in its row and keeps until its end."""
        settings = self.settings
        return {
            "batch_rows": settings.batch_rows,
            "graph": settings.graph,
            "mode": settings.mode,
            "backup_window_ms": settings.backup_window_ms,
            "max_offline_ms": settings.max_offline_ms,
            "content_suppression_ms": settings.content_suppression_ms,
        }

    def intent_committed(self) -> None:
        """Wake the service loop and the senders of the outbox."""
        self.run_due.notify()
        self.outbox_due.notify()


class Sample(msgspec.Struct, frozen=True):
    """A memory to erase, kept in RAM so that the verification can search for it afterwards."""

    memory_id: MemoryId
    text: str
    vector: NDArray[np.float32] | None


@dataclass(slots=True)
class ErasureRun:
    """The in-memory state of one running erasure."""

    row: ErasureRow
    whole_scope: bool  # False when records of a newer epoch exist: those are left alone
    leaf_key: bytes = field(repr=False)  # 32-byte HMAC key for the erased records' Merkle leaves
    scope: Scope | None  # None when only its pseudonym (handle) is known, so no copies are here
    bounds: Bounds  # which rows the erasure covers
    samples: tuple[Sample, ...] = ()
    target: Target | None = None  # the currently planned memories; None: not read yet

    @property
    def id(self) -> str:
        return self.row.erasure_id

    @property
    def batch_rows(self) -> int:
        """Rows per transaction."""
        return int(self.row.config["batch_rows"])
