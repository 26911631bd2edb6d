"""All operations of the node. HTTP, OpenAPI, the agent port and the clients derive from this."""

from __future__ import annotations

import pkgutil
from collections.abc import Iterator, Mapping
from importlib import import_module
from types import MappingProxyType
from typing import Any, Final

from node.api.operation import Operation

SUBJECTS: Final = ("memory", "search", "agents", "sessions", "knowledge", "privacy", "admin", "a2a")
"""The packages of `node` that have a subpackage `operations`."""


def _declared(subject: str) -> Iterator[Operation[Any, Any]]:
    package = import_module(f"node.{subject}.operations")
    for found in pkgutil.iter_modules(package.__path__, f"{package.__name__}."):
        values = vars(import_module(found.name)).values()
        yield from (each for each in values if isinstance(each, Operation))


def _by_name() -> Mapping[str, Operation[Any, Any]]:
    table: dict[str, Operation[Any, Any]] = {}
    for subject in SUBJECTS:
        for operation in _declared(subject):
            if table.setdefault(operation.name, operation) is not operation:
                raise TypeError(f"two operations are named {operation.name}")
    return MappingProxyType(table)


OPERATIONS: Final = _by_name()
"""Every `Operation` constant in the `operations` of SUBJECTS."""
