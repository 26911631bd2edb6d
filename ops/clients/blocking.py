"""Writes the methods of `BlockingClient`: those of `Client`, with their signatures and docs."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from typing import Final

from ops.clients.source import PACKAGE

SOURCES: Final = {
    "client": "Client",
    "browsing_calls": "BrowsingCalls",
    "item_calls": "ItemCalls",
    "session_calls": "SessionCalls",
    "file_imports": "FileImports",
}
"""The classes with the asynchronous methods, by module."""

WRAPPED_BY_HAND: Final = ("watch", "project", "join")
"""The methods whose results have a blocking counterpart."""

HEAD: Final = '''\
"""The methods of `Client` for synchronous programs."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import TYPE_CHECKING, TypeVar

{imports}

if TYPE_CHECKING:
    from mnemesh import types

T = TypeVar("T")


class BlockingCalls(ABC):
    """The methods of `BlockingClient` that run a method of `Client` and wait for its result."""

    @abstractmethod
    def _call(self, work: Callable[[Client], Awaitable[T]]) -> T: ...

'''


def blocking_calls() -> str:
    """The source of `mnemesh/generated/blocking_calls.py`."""
    imports = ["from mnemesh.client.client import Client"]
    methods: list[str] = []
    for module, name in SOURCES.items():
        text = (PACKAGE / "client" / f"{module}.py").read_text(encoding="utf-8")
        for node in ast.parse(text).body:
            if isinstance(node, ast.Import | ast.ImportFrom):
                if getattr(node, "module", None) != "__future__":
                    imports.append(ast.unparse(node))
            elif isinstance(node, ast.ClassDef) and node.name == name:
                methods += (_method(each, text) for each in _public_coroutines(node))
    # A parameter may be named like a module, which then looks used.
    imports = [line for line in imports if not line.startswith("from mnemesh.client.wire import")]
    return HEAD.format(imports="\n".join(imports)) + "\n".join(methods)


def _public_coroutines(kind: ast.ClassDef) -> Iterator[ast.AsyncFunctionDef]:
    for node in kind.body:
        if isinstance(node, ast.AsyncFunctionDef) and not (
            node.name.startswith("_") or node.name in WRAPPED_BY_HAND
        ):
            yield node


def _method(method: ast.AsyncFunctionDef, source: str) -> str:
    assert method.returns is not None, f"{method.name} has no return type"
    assert ast.get_docstring(method), f"{method.name} has no docstring"
    parameters = method.args
    positional = parameters.args[1:]
    passed = [each.arg for each in positional]
    passed += [f"*{parameters.vararg.arg}"] if parameters.vararg else []
    passed += [f"{each.arg}={each.arg}" for each in parameters.kwonlyargs]
    signature = ast.unparse(parameters)
    body = [str(ast.get_source_segment(source, method.body[0]))]
    body.append(f"return self._call(lambda client: client.{method.name}({', '.join(passed)}))")
    head = f"    def {method.name}({signature}) -> {ast.unparse(method.returns)}:\n"
    return head + "".join(f"        {line}\n" for line in body)
