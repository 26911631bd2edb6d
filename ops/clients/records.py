"""Writes the fields of the records that the direct methods return, from the operations' results.

`mnemesh/client/results.py` adds their properties.
"""

from __future__ import annotations

import inspect
import re
from collections.abc import Mapping
from typing import Final, NamedTuple

from node.memory.operations.items import Item
from node.memory.operations.results import FactOutcome, HistoryEvent, HitInfo, MemoryInfo
from node.search.operations.results import EntityRule
from ops.clients.schemas import Schema, Types, optional

HEAD: Final = '''\
"""The fields of the records in `mnemesh.client.results`."""

from __future__ import annotations

from datetime import datetime
from typing import Any

from msgspec import Struct, field

from mnemesh import types

'''
_COMMENTED_FIELD: Final = re.compile(
    r"^(?:    # (.+)\n)?    (\w+): .*?(?:  # (.+))?$", re.MULTILINE
)


class Source(NamedTuple):
    """The result whose fields a record has."""

    result: type
    renamed: Mapping[str, str] = {}
    left_out: tuple[str, ...] = ()  # of no use, or in the subclass in another form


_AGENT: Final = {"agent_id": "agent", "agent": "agent_name"}
SOURCES: Final = {
    "MemoryFields": Source(MemoryInfo, _AGENT | {"superseded_by": "superseded_by_id"}),
    "HitFields": Source(HitInfo, _AGENT, left_out=("around", "entities")),
    "ItemFields": Source(Item, left_out=("created_at", "updated_at")),
    "EventFields": Source(HistoryEvent, {"created_at": "at"}),
    "FactFields": Source(FactOutcome),
    "RuleFields": Source(EntityRule),
}


def records_source(schemas: Mapping[str, Schema], types: Types) -> str:
    """The source of `mnemesh/generated/records.py`."""
    classes = [
        _class_source(name, source, schemas[source.result.__name__], types)
        for name, source in SOURCES.items()
    ]
    return HEAD + "\n\n".join(classes)


def _class_source(name: str, source: Source, schema: Schema, types: Types) -> str:
    comments = _comments(source.result)
    lines = [
        f"class {name}(Struct, frozen=True, kw_only=True, gc=False):",
        f'    """The fields of `types.{source.result.__name__}`."""\n',
    ]
    for key, part in schema["properties"].items():
        if key in source.left_out:
            continue
        if key in comments:
            lines.append(f"    # {comments[key]}")
        kind = types.annotation(part, is_input=False, prefix="types.")
        attribute = source.renamed.get(key, key)
        lines.append(_field(attribute, key, kind, is_required=key in schema["required"]))
    return "\n".join(lines) + "\n"


def _field(attribute: str, key: str, kind: str, *, is_required: bool) -> str:
    """A list becomes a tuple, which is empty if the node leaves the key out."""
    is_list = kind.startswith("list[")
    if is_list:
        kind = f"tuple[{kind.removeprefix('list[').removesuffix(']')}, ...]"
    if not (is_required or is_list):
        kind = optional(kind)
    default = None
    if kind.endswith("| None"):
        default = "None"
    elif not is_required:
        default = "()"
    if attribute != key:
        options = f"name={key!r}" if default is None else f"name={key!r}, default={default}"
        return f"    {attribute}: {kind} = field({options})"
    return f"    {attribute}: {kind}" if default is None else f"    {attribute}: {kind} = {default}"


def _comments(result: type) -> dict[str, str]:
    """The comment above or beside each field, which the reference shows as its meaning."""
    classes = [each for each in result.__mro__ if each.__module__.startswith("node.")]
    return {
        field: above or beside
        for each in classes
        for above, field, beside in _COMMENTED_FIELD.findall(inspect.getsource(each))
        if above or beside
    }
