"""The public surface of mnemesh as a set of lines, one fact each.

A release keeps its promises when each of its lines is still there. Lines that end in `required`
count the other way round: nothing that existed may get a new one. This file imports nothing of the
tests, so that the interpreter of an installed release can run it.
"""

from __future__ import annotations

import importlib
import importlib.metadata
import inspect
import re
import typing
from collections.abc import Iterator, Mapping, Sequence, Set
from typing import Any

import click
from click.testing import CliRunner

import mnemesh

ADAPTERS = ("langchain", "langgraph", "openai_agents")
PACKAGES = ("mnemesh", "node", "gossip", "erasure", "storage")
DUNDERS = ("__enter__", "__aenter__", "__iter__", "__aiter__")
NOT_CONSTRUCTED = ("Client", "Subscription", "Deliveries")
"""Classes that programs get from a call and never construct."""
SEPARATORS = " .(["


def removed(recorded: Set[str], present: Set[str]) -> list[str]:
    """Recorded facts that no longer hold, without those that follow from another one."""
    found: list[str] = []
    for fact in sorted(recorded - present):
        follows = any(fact.startswith(gone) and fact[len(gone)] in SEPARATORS for gone in found)
        if not follows and " required in " not in fact:
            found.append(fact)
    return found


def newly_required(recorded: Set[str], present: Set[str]) -> list[str]:
    """Arguments and fields that existing calls must now give."""
    added = (fact.partition(" required in ") for fact in sorted(present - recorded))
    return [f"{name} is required in {call}" for name, _, call in added if call in recorded]


def is_served(fact: str) -> bool:
    """Whether a fact is one of `served`, not of `installed`."""
    return fact.rpartition(" required in ")[2].startswith(("http ", "mcp ", "metric "))


def installed() -> set[str]:
    """Python names, commands and extras of the mnemesh that this interpreter imports."""
    from node.cli.main import cli

    extras = importlib.metadata.metadata("mnemesh").get_all("Provides-Extra") or ()
    facts = {f"extra {name}" for name in extras} | set(_command(cli, "cli mnemesh"))
    facts.update(_module("mnemesh", [*mnemesh.__all__, "open"]))
    facts.update(_module("mnemesh.generated.operations", ["Api"]))
    for name in ADAPTERS:
        facts.update(_module(f"mnemesh.adapters.{name}"))
    return facts


def served(openapi: Mapping[str, Any], metrics: str, mcp: Mapping[str, Any]) -> set[str]:
    """Routes, metrics and MCP lists of a running node; `mcp` has the results of the list calls."""
    facts = {*_routes(openapi), *_metrics(metrics)}
    for tool in mcp.get("tools", ()):
        path, schema = f"mcp tool {tool['name']}", tool["inputSchema"]
        facts.update([path], _schema(schema, path, schema))
    for kind, key in (
        ("resources", "uri"),
        ("resourceTemplates", "uriTemplate"),
        ("prompts", "name"),
    ):
        facts.update(f"mcp {kind} {each[key]}" for each in mcp.get(kind, ()))
    return facts


def _module(name: str, names: Sequence[str] = ()) -> Iterator[str]:
    module = importlib.import_module(name)
    names = names or getattr(module, "__all__", ())
    names = names or [n for n in dir(module) if n.startswith("Mnemesh")]
    exported = [(each, getattr(mnemesh, each)) for each in mnemesh.__all__]
    for each in names:
        path, value = f"python {name}.{each}", getattr(module, each)
        yield path
        if inspect.isclass(value):
            if each not in NOT_CONSTRUCTED and not issubclass(value, BaseException):
                yield from _signature(value, path)
            if issubclass(value, BaseException):
                bases = [*exported, *((b.__name__, b) for b in value.__mro__ if not _is_ours(b))]
                yield from (f"{path} is a {base}" for base, kind in bases if kind in value.__mro__)
            yield from _members(value, path, ())
        elif callable(value):
            yield from _signature(value, path)


def _is_ours(value: object) -> bool:
    return str(getattr(value, "__module__", "")).partition(".")[0] in PACKAGES


def _members(kind: type, path: str, seen: tuple[type, ...]) -> Iterator[str]:
    """Methods and fields, and those of the fields' types, which need not be exported."""
    own = [base for base in kind.__mro__ if _is_ours(base)]
    names = {name for base in own for name in (*vars(base), *inspect.get_annotations(base))}
    hints = {
        name: hint
        for base in own
        if hasattr(base, "__struct_fields__")
        for name, hint in typing.get_type_hints(base).items()
    }
    for name in names:
        if name.startswith("_") and name not in DUNDERS:
            continue
        yield f"{path}.{name}"
        member = inspect.getattr_static(kind, name, None)
        if inspect.isfunction(member) and name not in DUNDERS:
            yield from _signature(member, f"{path}.{name}")
        for inner in _classes_in(hints.get(name)):
            if _is_ours(inner) and inner not in seen and len(seen) < 2:
                yield from _members(inner, f"{path}.{name}", (*seen, kind))


def _classes_in(hint: object) -> Iterator[type]:
    if inspect.isclass(hint):
        yield hint
    for each in typing.get_args(hint):
        yield from _classes_in(each)


def _signature(function: Any, path: str) -> Iterator[str]:
    if inspect.iscoroutinefunction(function):
        yield f"{path} is async"
    parameters = [p for p in inspect.signature(function).parameters.values() if p.name != "self"]
    for position, each in enumerate(parameters):
        if each.kind in (each.VAR_POSITIONAL, each.VAR_KEYWORD):
            continue
        name = f"{path}({each.name})"
        yield name
        if each.kind is not each.KEYWORD_ONLY:
            yield f"{name} at {position}"
        if each.default is each.empty:
            yield f"{each.name} required in {path}"
        elif isinstance(each.default, int | float | str):
            yield f"{name} defaults to {each.default!r}"


def _command(command: click.Command, path: str) -> Iterator[str]:
    yield path
    arguments = [each for each in command.params if isinstance(each, click.Argument)]
    for each in command.params:
        is_argument = isinstance(each, click.Argument)
        flags = [*each.opts, *each.secondary_opts]
        for flag in [f"ARGUMENT{arguments.index(each)}"] if is_argument else flags:
            yield f"{path} {flag}"
            yield from (f"{path} {flag} ={c}" for c in getattr(each.type, "choices", ()))
            if each.required:
                yield f"{flag} required in {path}"
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in {*command.list_commands(context), *command.commands}:
            inner = command.get_command(context, name)
            assert inner is not None
            yield from _command(inner, f"{path} {name}")
    elif command.name == "verify":  # it has a parser of its own
        yield from (f"{path} {flag}" for flag in _flags_in_help(command))


def _flags_in_help(command: click.Command) -> list[str]:
    text = CliRunner().invoke(command, ["--help"]).output
    return re.findall(r"^  (?:-\w, )?(--[a-z-]+)", text, re.M)


def _routes(document: Mapping[str, Any]) -> Iterator[str]:
    for route, methods in document["paths"].items():
        for method, operation in methods.items():
            path = f"http {method.upper()} {re.sub(r'{[^}]*}', '{}', route)}"
            yield path
            for each in operation.get("parameters", ()):
                if each["in"] != "path":
                    yield f"{path} ?{each['name']}"
                    yield from _schema(each.get("schema"), f"{path} ?{each['name']}", document)
                    if each.get("required"):
                        yield f"?{each['name']} required in {path}"
            body = operation.get("requestBody", {}).get("content", {}).get("application/json")
            if body:
                yield f"{path} body"
                yield from _schema(body.get("schema"), f"{path} body", document)


def _schema(
    schema: Any, path: str, root: Mapping[str, Any], seen: tuple[str, ...] = (), only: bool = True
) -> Iterator[str]:
    """Fields and allowed values of a JSON Schema; `only` is false inside one of several forms."""
    if not isinstance(schema, dict) or schema.get("$ref") in seen:
        return
    if "$ref" in schema:
        target: Any = root
        for part in schema["$ref"].split("/")[1:]:
            target = target.get(part, {})
        yield from _schema(target, path, root, (*seen, schema["$ref"]), only)
    for kind in ("allOf", "anyOf", "oneOf"):
        for each in schema.get(kind, ()):
            yield from _schema(each, path, root, seen, only and kind == "allOf")
    yield from (f"{path} ={value}" for value in schema.get("enum", ()))
    yield from (f"{name} required in {path}" for name in schema.get("required", ()) if only)
    for name, each in schema.get("properties", {}).items():
        if each is not False:
            yield f"{path}.{name}"
            yield from _schema(each, f"{path}.{name}", root, seen, only)
    yield from _schema(schema.get("items"), f"{path}[]", root, seen, only)


def _metrics(text: str) -> Iterator[str]:
    for name, kind in re.findall(r"^# TYPE (mnemesh\S+) (\S+)", text, re.M):
        if not name.endswith("_created"):  # appears with the first use
            yield from (f"metric {name}", f"metric {name} is a {kind}")


if __name__ == "__main__":
    print("\n".join(installed()))
