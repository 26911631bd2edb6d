"""Hides what earlier imports stored of a note that has since become private.

The node does that for each section that it gets again. But a section may have been renamed or
removed in the same edit, and without `--sync` its memory stays.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from typing import Any

from node.cli.node_api import Api, Node
from node.importing.origins import trail_of


def hide_earlier_sections(node: Node, owner: Mapping[str, Any], trails: Collection[str]) -> int:
    """Make the memories private that the files with these trails once stored as global.

    Returns their number.
    """
    if not trails:
        return 0
    with node.stream(Api.export_memories, **owner, all_users=False) as lines:
        memories = map(json.loads, filter(None, lines))
        ids = [each["id"] for each in memories if _is_left_over(each, owner, trails)]
    for memory_id in ids:
        body = {**owner, "id": memory_id, "visibility": "private"}
        node.post_with_retry("/api/memory/modify", json.dumps(body))
    return len(ids)


def _is_left_over(
    memory: Mapping[str, Any], owner: Mapping[str, Any], trails: Collection[str]
) -> bool:
    """False for a section that was imported as private, and that a person has then shared."""
    if memory.get("user_id") != owner.get("user_id"):
        return False
    is_global = memory["visibility"] == "global"
    was_global = memory.get("source_visibility", "global") == "global"
    return is_global and was_global and trail_of(memory.get("source_id") or "") in trails
