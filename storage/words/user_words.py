"""The terms of a user's resident, which a search scans.

In the shared word index, a search would read the postings of all users and then discard nearly all.
So the terms of a user's memory are kept in its own record instead. A search then takes time in
proportion to that user's memories, its statistics depend on no other user, and the terms are
evicted, saved and erased with the record.
"""

from __future__ import annotations

from struct import Struct
from typing import Final

import msgspec

from storage.model import Memory, NodeId, Resident
from storage.text import terms
from storage.words.bm25 import MAX_WEIGHT

_TERM: Final = Struct("<IB")
"""A term's key, cut to 32 bits, and its weight."""
_KEY_MASK: Final = 0xFFFF_FFFF


def packed_terms(text: str) -> bytes:
    """The terms of a text. They follow an entry of weight 0, whose key is the number of words."""
    found = terms.text_terms(text)
    keys = found.keys or map(terms.cached_key, found.weights)
    pairs = zip(keys, found.weights.values(), strict=True)
    entries = [_TERM.pack(key & _KEY_MASK, min(weight, MAX_WEIGHT)) for key, weight in pairs]
    return b"".join([_TERM.pack(found.words, 0), *entries])


def resident_of(memory: Memory, node_id: NodeId) -> Resident:
    """`Resident.of` as the hot graph keeps it: a user's memory has its terms."""
    resident = Resident.of(memory, node_id)
    if resident.details is None or memory.user_id is None:
        return resident
    details = msgspec.structs.replace(resident.details, terms=packed_terms(memory.searched_text))
    return msgspec.structs.replace(resident, details=details)
