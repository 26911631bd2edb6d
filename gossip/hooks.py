"""The callbacks by which gossip reaches the layers above it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import TypeAlias

import msgspec
import numpy as np
from numpy.typing import NDArray

from erasure.erasure_context import Count
from erasure.user_holdings import SpooledUser
from gossip.cores.profile import AgentInterest, Subscription
from gossip.wire.first_contact import Check, Redeem, Reply
from gossip.wire.messages import Ask, SubjectAsk, WireEnding
from storage.model import Hlc, Memory, MemoryId, NodeId, ProjectId
from storage.postgres.pool import Tx
from storage.rows.memory.memories import StoredMemory
from storage.rows.privacy.orders import Answer

StoredHook: TypeAlias = Callable[[Sequence[StoredMemory]], Awaitable[None]]
ForgottenHook: TypeAlias = Callable[[Sequence[MemoryId]], Awaitable[None]]
DeliverHook: TypeAlias = Callable[[Tx, Sequence["Announced"]], Awaitable[object]]
InterestSource: TypeAlias = Callable[[ProjectId], Awaitable["LocalInterests | None"]]
SharedSearch: TypeAlias = Callable[[Ask], Awaitable[Mapping[MemoryId, "SharedHit"]]]
"""Returns the hits, best first."""
SubjectSearch: TypeAlias = Callable[[SubjectAsk, Collection[ProjectId | None]], Awaitable[bytes]]


class SharedHit(msgspec.Struct, frozen=True):
    """What a peer cannot tell from the memory of a hit."""

    context: Sequence[float] = ()
    """What its neighbours add to its score."""
    endings: tuple[WireEnding, ...] = ()


class Announced(msgspec.Struct, frozen=True, eq=False):
    """A stored memory that other agents may read, with its int8 vector.

    A new text of a known memory is delivered again.
    """

    memory: Memory
    diff_id: bytes | None  # of its signed version; None outside a project
    q8: bytes
    has_new_text: bool = False


class LocalInterests(msgspec.Struct, frozen=True, eq=False):
    """What this node's profile in a project is built from."""

    interests: tuple[AgentInterest, ...]
    subscriptions: tuple[Subscription, ...]
    plain_ppm: int  # the threshold of a description in a young project
    valid_from: Hlc  # earlier profiles were shaped by a memory that has changed or is gone


@dataclass(frozen=True, slots=True)
class MeshHooks:
    """Callbacks into the node. All are awaited by the task of a link and may block it."""

    stored: StoredHook  # after the commit of memories from a peer; once per memory
    forgotten: ForgottenHook  # after the commit of tombstones from a peer; ids may repeat
    interests: InterestSource  # every 5 s, for each project; None if erased; reads only
    interests_version: Callable[[], int]  # grows when they have changed; must not block
    count: Count  # a metric by name; must not block
    agents_taken: Callable[[], Awaitable[None]]  # agents have moved to another node
    # marks a peer's memories that are corrected here, and adds them to the feeds of interested
    # local agents; in the transaction that stores them, in the asyncio thread; may run again
    deliver: DeliverHook
    # searches the project's shared memories for a peer's question, best first; reads only
    search: SharedSearch
    # answers a peer's data protection officer from these projects; None: data without a project
    find_subject: SubjectSearch
    # stores what is in buffers, before tables are searched; returns whose turns still wait
    store_waiting: Callable[[], Awaitable[set[SpooledUser]]]
    # puts the record of a hold or restriction from a peer into effect
    take_order: Callable[[bytes, NodeId], Awaitable[Answer]]
    answer_ticket: Callable[[Check | Redeem], Awaitable[Reply]]  # of a node that wants to join
    # the stored form of the vectors of texts, without those that the model refuses
    embed: Callable[[Mapping[int, str]], Awaitable[Mapping[int, NDArray[np.float32]]]]
