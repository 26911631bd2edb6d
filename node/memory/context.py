"""What storing, changing and forgetting memories need beside the indexes."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from gossip.cores.traits import Traits
from gossip.drivers.copies.walk_driver import PlannedWalks
from node.agents.registry import AgentRegistry
from node.index.context import IndexContext
from node.memory.clusters import Clusters
from node.memory.delivery.local import LocalDelivery
from node.memory.delivery.subscriptions import Subscriptions
from node.memory.derivations import Derivations
from node.memory.items.key_locks import KeyLocks
from node.memory.settings import WriteSettings
from node.memory.writing.quotas import Usages
from node.process.fair_queue import PAUSE_FACTOR, FairQueue
from storage.group_commit import GroupCommit
from storage.model import ProjectId
from storage.rows.deletion.scopes import OpenEpochs, ScopeKey
from storage.rows.mesh.diffs import DiffRow


@dataclass(kw_only=True)
class WriteContext(IndexContext):
    """The settings and queues of writes; one for each node."""

    settings: WriteSettings
    """A reload replaces the object."""
    registry: AgentRegistry
    clusters: Clusters
    derivations: Derivations
    deliveries: LocalDelivery
    """Passes shared memories to the agents of this node that they concern."""
    subscriptions: Subscriptions
    walk_energy: Callable[[ProjectId, bytes, Traits], int]
    """Gossip forwarding budget of a new memory (milli-units), by project, int8 vector and traits.

    Thread-safe.
    """
    start_walks: Callable[[Sequence[DiffRow]], AbstractContextManager[PlannedWalks]]
    """Surrounds the commit of new memories, which then also starts their walks."""
    epochs: dict[ScopeKey, OpenEpochs]
    """Cached erasure generations (epochs) of recently written agent and project pairs."""
    commits: GroupCommit[Any, Any] = field(default_factory=GroupCommit)
    long_texts: FairQueue = field(default_factory=partial(FairQueue, PAUSE_FACTOR))
    """Held while a long text is stored."""
    item_keys: KeyLocks = field(default_factory=KeyLocks)
    usages: Usages = field(default_factory=Usages)
    """Cached quota usage of agents and projects."""
