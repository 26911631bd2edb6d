"""Writes `mnemesh.types`: Python types for the JSON Schemas of the OpenAPI document.

A result becomes a frozen record with snake_case attributes. A nested input becomes a TypedDict, so
that callers write plain dicts. Constraints are left to the node, which validates every request.
"""

from __future__ import annotations

import keyword
import re
from typing import Any, Final, TypeAlias

from ops.clients.source import docstring

Schema: TypeAlias = Any
"""A JSON Schema: an object, or true for any value."""

SCALARS: Final = {"integer": "int", "number": "float", "boolean": "bool", "null": "None"}
HEAD: Final = '''\
"""The results of the operations in `client.api`, and the types of their nested arguments.

Results are immutable, with snake_case attributes; `to_dict()` gives the JSON of the HTTP API. A
field that the node left out is None. Arguments are TypedDicts: pass plain dicts.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import date, datetime
from typing import Any, Literal, Required, TypedDict

from msgspec import field

from mnemesh.client.records import Record

'''

PROMPTS: Final = frozenset({"PromptContext", "UserProfile"})
"""Results that programs put into a prompt, so that `str` gives their `text`."""


class Types:
    """Translates schemas to annotations, and collects the classes that these refer to."""

    def __init__(self, named: dict[str, Schema]) -> None:
        self._named = named
        self._classes: dict[str, str] = {}
        self._is_input: dict[str, bool] = {}

    def source(self) -> str:
        """The module with all classes that were referred to so far."""
        classes = "\n\n".join(self._classes[name] for name in sorted(self._classes))
        return f"{HEAD}{classes}"

    def annotation(self, schema: Schema, *, is_input: bool, prefix: str = "") -> str:
        """The type of an argument or of a result; `prefix` goes before the names of classes."""

        def inner(part: Schema) -> str:
            return self.annotation(part, is_input=is_input, prefix=prefix)

        if not isinstance(schema, dict):
            return "Any"
        if "$ref" in schema:
            name: str = schema["$ref"].rpartition("/")[2]
            if "properties" not in self._named[name]:
                return inner(self._named[name])
            self._define(name, is_input)
            return prefix + name
        if is_input and (values := [schema["const"]] if "const" in schema else schema.get("enum")):
            return f"Literal[{', '.join(map(repr, values))}]"
        kind = schema.get("type")
        if kind is None:
            options = [*dict.fromkeys(map(inner, schema.get("anyOf") or schema.get("oneOf") or ()))]
            return "Any" if not options or "Any" in options else " | ".join(options)
        if kind == "string":
            if schema.get("format") == "date-time":
                return "datetime | date | str" if is_input else "datetime"
            return "str"
        if kind == "array":
            if "prefixItems" in schema:
                return f"tuple[{', '.join(map(inner, schema['prefixItems']))}]"
            return f"{'Sequence' if is_input else 'list'}[{inner(schema.get('items'))}]"
        if kind == "object":
            if is_input:
                return "Mapping[str, Any]"
            return f"dict[str, {inner(schema.get('additionalProperties'))}]"
        return SCALARS[kind]

    def _define(self, name: str, is_input: bool) -> None:
        if "_" in name:  # the schema tells equal names apart by their modules
            raise ValueError(f"{name} shares its class name with another type; rename one")
        if name in self._is_input:
            if self._is_input[name] != is_input:
                raise ValueError(f"{name} is both an input and a result")
            return
        self._is_input[name] = is_input
        schema = self._named[name]
        bases = "TypedDict, total=False" if is_input else "Record, frozen=True, kw_only=True"
        lines = [
            self._field(key, part, is_input, key in schema.get("required", ()))
            for key, part in schema["properties"].items()
        ]
        about = docstring(paragraphs(schema.get("description", "")), 1)
        body = f"{about}\n" + "".join(f"    {line}\n" for line in lines)
        if name in PROMPTS:
            body += "\n    def __str__(self) -> str:\n        return self.text\n"
        self._classes[name] = f"class {name}({bases}):\n{body if body.strip() else '    pass'}"

    def _field(self, key: str, schema: Schema, is_input: bool, is_required: bool) -> str:
        kind = self.annotation(schema, is_input=is_input)
        if is_input:
            return f"{key}: Required[{kind}]" if is_required else f"{key}: {kind}"
        name = python_name(key)
        kind = kind if is_required else optional(kind)
        if name == key:
            return f"{name}: {kind}" + ("" if is_required else " = None")
        return f"{name}: {kind} = field({'' if is_required else 'default=None, '}name={key!r})"


def optional(annotation: str) -> str:
    """The annotation with None allowed."""
    is_optional = annotation == "Any" or annotation.endswith("None")
    return annotation if is_optional else f"{annotation} | None"


def python_name(key: str) -> str:
    """A JSON key in snake_case, with `_` after a keyword or a name that the classes need."""
    name = re.sub(r"(?<=[a-z0-9])(?=[A-Z])|\W", "_", key).lower()
    is_taken = keyword.iskeyword(name) or name in ("field", "list", "dict", "datetime")
    return f"{name}_" if is_taken else name


def paragraphs(text: str) -> list[str]:
    """The paragraphs of a description, each on one line."""
    return [" ".join(each.split()) for each in text.split("\n\n")]
