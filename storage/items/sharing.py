"""What marks an item as shared, so that the agents of a project see one value under its key.

No agent can change the memory of another. So each has its own item under a key, and a reader takes
the one with the highest stamp. A deletion is an item too, without a value. Pure functions.

    ann   {"shared": "01a2…0001"}                    {"toll": 12}
    bob   {"shared": "01a2…0002"}                    {"toll": 14}   hides ann's
    cleo  {"shared": "01a2…0003", "deleted": true}   {}             hides both
"""

from __future__ import annotations

from typing import Final

from storage.metadata import metadata_object
from storage.model import ITEM, Hlc, Memory, version_text

STAMP: Final = "shared"
"""The key in an item's metadata for the time of its shared put, as `version_text`."""
DELETED: Final = "deleted"


def is_shared_item(source_type: str | None, metadata: str | None) -> bool:
    """Whether a memory with these fields is an item that was put or deleted as shared."""
    return source_type == ITEM and metadata_object(metadata).get(STAMP) is not None


def is_deletion(item: Memory) -> bool:
    """Whether an item only marks its key as deleted; the opposite of the fragment `is_value`."""
    return metadata_object(item.metadata).get(DELETED) is not None


def given_stamp(metadata: str | None) -> Hlc | None:
    """The stamp in the metadata of an item, which may come from an import or a peer."""
    text = metadata_object(metadata).get(STAMP)
    try:
        stamp = int(text, 16) if isinstance(text, str) else -1
    except ValueError:
        return None
    return stamp if stamp >= 0 and version_text(stamp) == text else None


def stamp_of(item: Memory) -> Hlc:
    """When an item was put, as the SQL function `item_stamp` has it."""
    stamp = given_stamp(item.metadata)
    return item.hlc if stamp is None else min(stamp, item.hlc)
