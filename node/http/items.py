"""Routes for items: JSON objects stored under a namespace and key.

An item is stored as a memory, with the namespace in `scope_label` and the key in `source_id`.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any, Final

from node.http.endpoint import Exchange, Route
from node.operations.items import (
    DELETE_ITEMS,
    GET_ITEMS,
    LIST_NAMESPACES,
    PUT_ITEMS,
    SEARCH_ITEMS,
    GetItemsInput,
    SearchItemsInput,
)
from storage.item_values import namespace_labels
from storage.model import id_text, iso_time
from storage.rows.items import FoundItem


def items_view(
    exchange: Exchange[GetItemsInput] | Exchange[SearchItemsInput], found: Sequence[FoundItem]
) -> dict[str, Any]:
    """Items with their values."""
    return {
        "items": [
            {
                "namespace": namespace_labels(each.memory.scope_label or ""),
                "key": each.memory.source_id,
                "value": json.loads(each.memory.content),
                "id": id_text(each.memory.id),
                "created_at": iso_time(each.memory.created_at),
                "updated_at": iso_time(each.memory.updated_at),
                "expires_at": iso_time(each.memory.expires_at),
                "score": each.score,
            }
            for each in found
        ]
    }


ITEM_ROUTES: Final[tuple[Route[Any, Any], ...]] = (
    Route("POST", "/api/items/put", PUT_ITEMS, lambda _, count: {"count": count}),
    Route("POST", "/api/items/get", GET_ITEMS, items_view),
    Route("POST", "/api/items/delete", DELETE_ITEMS, lambda _, count: {"count": count}),
    Route("POST", "/api/items/search", SEARCH_ITEMS, items_view),
    Route(
        "POST",
        "/api/items/namespaces",
        LIST_NAMESPACES,
        lambda _, found: {"namespaces": [*map(list, found)]},
    ),
)
