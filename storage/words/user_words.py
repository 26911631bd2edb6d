"""The terms of a user's resident, which a search scans.

In the shared word index, a search would read the postings of all users and then discard nearly all.
So the terms of a user's memory are kept in its own record instead. A search then takes time in
proportion to that user's memories, its statistics depend on no other user, and the terms are
evicted, saved and erased with the record.
"""

from __future__ import annotations

import msgspec

from storage.kernels.tally import pack_terms
from storage.model import Memory, NodeId, Resident
from storage.text import terms
from storage.words.bm25 import MAX_WEIGHT


def packed_terms(text: str) -> bytes:
    """The terms of a text. They follow an entry of weight 0, whose key is the number of words."""
    found = terms.text_terms(text)
    return pack_terms(found.words, found.keys, found.key_weights, MAX_WEIGHT)


def resident_of(memory: Memory, node_id: NodeId) -> Resident:
    """`Resident.of` as the hot graph keeps it: a user's memory has its terms."""
    resident = Resident.of(memory, node_id)
    if resident.details is None or memory.user_id is None:
        return resident
    details = msgspec.structs.replace(resident.details, terms=packed_terms(memory.searched_text))
    return msgspec.structs.replace(resident, details=details)
