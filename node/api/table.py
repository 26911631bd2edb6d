"""All operations of the node. HTTP, OpenAPI, the agent port and the clients derive from this."""

from __future__ import annotations

import pkgutil
from collections.abc import Iterator, Mapping
from functools import cache
from importlib import import_module
from typing import Any, Final

from node.api.operation import Operation

SUBJECTS: Final = (
    "memory",
    "search",
    "browsing",
    "agents",
    "contexts",
    "sessions",
    "knowledge",
    "privacy",
    "admin",
    "a2a",
)
"""The packages of `node` that have a subpackage `operations`."""


def _declared(subject: str) -> Iterator[Operation[Any, Any]]:
    package = import_module(f"node.{subject}.operations")
    for found in pkgutil.iter_modules(package.__path__, f"{package.__name__}."):
        values = vars(import_module(found.name)).values()
        yield from (each for each in values if isinstance(each, Operation))


@cache
def _by_name(count: int) -> Mapping[str, Operation[Any, Any]]:
    """The operations of the first `count` subjects."""
    table = {**_by_name(count - 1)} if count > 1 else {}
    for operation in _declared(SUBJECTS[count - 1]):
        if table.setdefault(operation.name, operation) is not operation:
            raise TypeError(f"two operations are named {operation.name}")
    return table


class _Operations(Mapping[str, Operation[Any, Any]]):
    """Imports the subjects in their order, and only as far as a name requires."""

    def __getitem__(self, name: str) -> Operation[Any, Any]:
        for count in range(1, len(SUBJECTS)):
            if name in (table := _by_name(count)):
                return table[name]
        return _by_name(len(SUBJECTS))[name]

    def __iter__(self) -> Iterator[str]:
        return iter(_by_name(len(SUBJECTS)))

    def __len__(self) -> int:
        return len(_by_name(len(SUBJECTS)))


OPERATIONS: Final[Mapping[str, Operation[Any, Any]]] = _Operations()
"""Every operation that is declared in the `operations` of SUBJECTS, by name."""
