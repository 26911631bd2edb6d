"""The knowledge graph of the MCP reference memory server: its file, or a `read_graph` result.

Each observation and each relation becomes a memory that names its entities.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from node.importing.parsers.piece import ExportParser, Fault, ReadResult, SourceFile
from node.importing.parsers.record import read_record

_ENTITY: Final = frozenset({"name", "entityType"})
_RELATION: Final = frozenset({"from", "to", "relationType"})


def fits(value: Any) -> bool:
    """Whether a value is an entity or a relation."""
    return isinstance(value, dict) and (value.keys() >= _ENTITY or value.keys() >= _RELATION)


def read(item: dict[str, Any], at: str, file: SourceFile) -> Iterator[ReadResult]:
    """The memories of an entity or relation."""
    rest = {name: item[name] for name in item if name not in {*_RELATION, "type", "observations"}}
    if item.keys() >= _RELATION:
        relation = str(item["relationType"]).replace("_", " ")
        texts = [f"{item['from']} {relation} {item['to']}"]
    else:
        observations = item.get("observations") or []
        if not isinstance(observations, list):
            yield Fault(at, "observations must be a list")
            return
        name = rest.pop("name")
        kind = rest.pop("entityType")
        subject = f"{name} ({kind})" if kind else str(name)
        texts = [f"{subject[:300]}: {each}" for each in observations] or [subject]
        rest |= {"entity": name, "entity_type": kind}
    for text in texts:
        yield read_record(rest | {"content": text}, at, file)


def _graphs(value: Any) -> list[Any]:
    parts = [value.get("entities"), value.get("relations")] if isinstance(value, dict) else [value]
    items = [item for part in parts if isinstance(part, list) for item in part]
    return [items] if any(map(fits, items)) else []


def _read_graph(items: list[Any], file: SourceFile) -> Iterator[ReadResult]:
    for number, item in enumerate(items, 1):
        if fits(item):
            yield from read(item, f"[{number}]", file)
        else:
            yield Fault(f"[{number}]", "is neither an entity nor a relation")


READER: Final = ExportParser(_graphs, _read_graph)
