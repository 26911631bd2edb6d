"""Finds a node by its name or id, for operations and for the command line. Pure functions.

A node chooses its own name, so two can have the same. Such a name then stands for neither.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from storage.errors import InvalidInput, NotFound
from storage.model import NodeId, find_id, name_key

ID_PREFIX: Final = 8
"""The fewest hex digits of an id that stand for it."""


def find_node(text: str, names: Mapping[NodeId, str | None]) -> NodeId:
    """The node with this id, or the one in `names` with this name or start of an id.

    A whole id is never a name. Case is ignored, unless a name matches exactly. Raises NotFound,
    and InvalidInput with the candidates if there are several.
    """
    if (node_id := find_id(text)) is not None:
        return node_id
    exact = {each for each, name in names.items() if name == text}
    similar = {each for each, name in names.items() if name and name_key(name) == name_key(text)}
    found = exact or similar
    if len(text) >= ID_PREFIX:
        found |= {each for each in names if each.hex().startswith(text.lower())}
    if not found:
        raise NotFound(f"no member has the name or id {text}; see `mnemesh members`")
    if len(found) > 1:
        ids = ", ".join(sorted(each.hex() for each in found))
        raise InvalidInput(f"{text} matches several nodes; use one of their ids: {ids}")
    return found.pop()
