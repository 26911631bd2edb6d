"""A cache of encoded hit records, for answers from the hot graph (in-memory vector index).

A resident is a memory in the hot graph; its record (its fields in a search response, without the
scores) is cached by graph row. A record is dropped when the resident changes or is evicted; all are
dropped when an agent, node or project may have a new name. Answers are not cached.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final

import msgspec
import numpy as np
from numpy.typing import NDArray

from node.memory.context import MemoryContext
from node.search.cold_search import none_is_nearer
from node.search.prepared_query import AccessMasks, PreparedQuery, Rights, rights_of
from node.search.query import now_ms, search_hot_blocking
from storage.filters import readable_agents
from storage.hot.fast_search import FastHits, FastQuery
from storage.identity.access_list import AccessList
from storage.model import Resident
from storage.users import GENERAL

CACHE_BYTES: Final = 32 << 20
"""Capacity of the cache in bytes, including its overhead."""
MAX_CACHED_RECORD: Final = 64 << 10
"""Maximum bytes of a cached record; longer ones are encoded for each answer."""


class EncodedAnswer(msgspec.Struct, frozen=True, eq=False):
    """The hits of one answer: their cosines of shape (n,), highest first, and their records.

    `weak` means that all matches have a score below `min_score`.
    """

    cosines: NDArray[np.float32]
    records: list[bytes]
    weak: bool = False
    of_users: Sequence[int] = ()
    """The indexes of the hits that belong to a user."""
    is_whole: bool = True
    """False if cold memories may belong among the hits; `recall_fast` must answer then."""


class EncodedRecords:
    """A cache of the encoded records of residents; for tasks of one event loop.

    `encode` makes the bytes of a record; it must not block and may run several times for a record.
    """

    def __init__(
        self,
        context: MemoryContext,
        encode: Callable[[Resident], bytes],
        cache_bytes: int = CACHE_BYTES,
    ) -> None:
        self._context = context
        self._encode = encode
        self._searcher = context.residency.graph.fast_searcher(cache_bytes)
        self._names: tuple[int, AccessList] | None = None
        self._masks = AccessMasks()
        self._uncounted: list[NDArray[np.int64]] = []

    def __len__(self) -> int:
        return len(self._searcher.cache)

    @property
    def size_bytes(self) -> int:
        """Bytes of all cached records."""
        return self._searcher.cache.size

    def answers(self, searches: Sequence[PreparedQuery]) -> list[EncodedAnswer]:
        """An answer for each search; call `count_accesses` after they were sent.

        The searches may filter by agent only. Those with the same viewer and limit are batched
        into one graph search.
        """
        self._drop_old_names()
        groups: dict[tuple[Rights, int], list[int]] = {}
        for position, search in enumerate(searches):
            groups.setdefault((rights_of(search), search.wanted), []).append(position)
        answers: dict[int, EncodedAnswer] = {}
        for positions in groups.values():
            group = [searches[position] for position in positions]
            answers.update(zip(positions, self._answer(group), strict=True))
        if self._context.residency.has_cold:
            for position, search in enumerate(searches):
                if not none_is_nearer(self._context, search, answers[position].cosines):
                    answers[position] = msgspec.structs.replace(answers[position], is_whole=False)
        return [answers[position] for position in range(len(searches))]

    def count_accesses(self) -> None:
        """Count an access for each hit of the answers since the last call."""
        served, self._uncounted = self._uncounted, []
        for labels in served:
            self._searcher.count_accesses(labels, now_ms(self._context))

    def _answer(self, group: Sequence[PreparedQuery]) -> list[EncodedAnswer]:
        if group[0].viewer.users != GENERAL:
            return self._by_records(group)
        query = self._query(group[0])
        vectors = np.concatenate([search.vector for search in group]).reshape(len(group), -1)
        found = self._searcher.search(vectors, query)
        self._uncounted.append(found.labels)
        records = self._records(found)
        answers = [
            EncodedAnswer(found.cosines[start:stop], records[start:stop])
            for start, stop in zip(found.offsets, found.offsets[1:], strict=False)
        ]
        if found.incomplete:
            others = self._by_records([group[position] for position in found.incomplete])
            for position, answer in zip(found.incomplete, others, strict=True):
                answers[position] = answer
        return answers

    def _by_records(self, searches: Sequence[PreparedQuery]) -> list[EncodedAnswer]:
        """The answers of searches that access classes alone cannot decide."""
        return [
            EncodedAnswer(
                np.array([hit.score for hit in hits], np.float32),
                self.records([hit.resident for hit in hits]),
                weak,
                [at for at, hit in enumerate(hits) if hit.resident.user_id is not None],
            )
            for hits, weak in search_hot_blocking(self._context, searches)
        ]

    def _query(self, search: PreparedQuery) -> FastQuery:
        settings = self._context.settings
        least_cosine = -1.0
        if settings.min_score > 0:  # a vector-only hit scores `alpha * cosine`
            least_cosine = settings.min_score / settings.alpha if settings.alpha else 2.0
        return FastQuery(
            k=search.wanted,
            mask=self._masks.of(search),
            agents=readable_agents(search.viewer, search.filters.agents),
            min_cosine=least_cosine,
            now_ms=now_ms(self._context),
            is_removed=self._context.residency.removing,
        )

    def _records(self, found: FastHits) -> list[bytes]:
        if not found.missing:
            return found.values  # type: ignore[return-value]  # no value is None
        encoded = self._encode_all(found.missing.values())
        made = dict(zip(found.missing, encoded, strict=True))
        return [made[at] if value is None else value for at, value in enumerate(found.values)]

    def records(self, residents: Sequence[Resident]) -> list[bytes]:
        """The encoded record of each resident, from the cache where possible."""
        self._drop_old_names()
        kept = self._searcher.cached_records(residents)
        pairs = zip(residents, kept, strict=True)
        made = iter(self._encode_all([resident for resident, value in pairs if value is None]))
        return [next(made) if value is None else value for value in kept]

    def _encode_all(self, residents: Iterable[Resident]) -> list[bytes]:
        """Encode records, and cache those that are not too long."""
        made = [(resident, self._encode(resident)) for resident in residents]
        short = [each for each in made if len(each[1]) <= MAX_CACHED_RECORD]
        if short:
            self._searcher.cache_records(short)
        return [value for _, value in made]

    def _drop_old_names(self) -> None:
        agents = self._context.agents
        names = (agents.name_changes + agents.roster.renames, self._context.access.current)
        if self._names is None or names[0] != self._names[0] or names[1] is not self._names[1]:
            self._searcher.clear()
            self._names = names
