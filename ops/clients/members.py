"""Reads the attributes of the client's types from their source, for the Python reference."""

from __future__ import annotations

import ast
import inspect
import re
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple, get_args, get_type_hints

import msgspec


class Member(NamedTuple):
    """A field, a property or a method."""

    name: str
    type: str
    meaning: str


def with_nested(kinds: Iterable[type[Any]]) -> list[type[Any]]:
    """These classes and the records in their fields, sorted by name."""
    found = set(kinds)
    unread = [kind for kind in found if issubclass(kind, msgspec.Struct)]
    while unread:
        for hint in get_type_hints(unread.pop()).values():
            new = set(_records_in(hint)) - found
            found |= new
            unread += new
    return sorted(found, key=lambda kind: kind.__name__)


def members(kind: type[Any]) -> list[Member]:
    """The public members of a class, including inherited ones, sorted by name."""
    found: dict[str, Member] = {}
    for base in reversed(kind.__mro__):
        if base.__module__.startswith("mnemesh."):
            for member in own_members(base):
                if member.meaning or member.name not in found:  # a mixin only repeats a field
                    found[member.name] = member
    return sorted(found.values())


def own_members(kind: type[Any]) -> Iterator[Member]:
    """The public members that the body of a class defines."""
    source = inspect.getsource(kind)
    definition = ast.parse(source).body[0]
    assert isinstance(definition, ast.ClassDef)
    for node in definition.body:
        if isinstance(node, ast.AnnAssign):
            name = ast.unparse(node.target)
            if not name.startswith("_"):
                hint = get_type_hints(kind)[name]
                yield Member(name, _type_text(hint), _comment(source.splitlines(), node))
        elif isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) and node.name[0] != "_":
            yield _method(node)


def _method(node: ast.FunctionDef | ast.AsyncFunctionDef) -> Member:
    assert node.returns is not None, f"{node.name} has no return type"
    is_property = "property" in map(ast.unparse, node.decorator_list)
    arguments = ", ".join(each.arg for each in node.args.args[1:])
    name = node.name if is_property else f"{node.name}({arguments})"
    summary = (ast.get_docstring(node) or "").partition("\n")[0]
    return Member(name, ast.unparse(node.returns), summary)


def _comment(lines: list[str], field: ast.AnnAssign) -> str:
    """The comment lines above a field, and the comment behind it."""
    last_line = lines[(field.end_lineno or field.lineno) - 1]
    parts = [last_line.partition("  # ")[2]]
    for line in reversed(lines[: field.lineno - 1]):
        if not line.lstrip().startswith("#"):
            break
        parts.insert(0, line.lstrip("# "))
    return " ".join(parts).strip()


def _type_text(hint: object) -> str:
    text = re.sub(r"\w+\.(?=\w)", "", inspect.formatannotation(hint))
    return re.sub(r"^Optional\[(.*)\]$", r"\1 | None", text)


def _records_in(hint: object) -> Iterator[type[Any]]:
    if isinstance(hint, type) and issubclass(hint, msgspec.Struct):
        yield hint
    for argument in get_args(hint):
        yield from _records_in(argument)
