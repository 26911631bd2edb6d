"""Writes the table of a recall's filters, from which the commands and the MCP tools offer them."""

from __future__ import annotations

import textwrap
from collections.abc import Mapping
from typing import Final

from ops.clients.schemas import Schema

HEAD: Final = '''\
"""The filters of a recall, for the programs that cannot afford to import their declaration."""

from __future__ import annotations

from typing import Final, Literal, NamedTuple


class Filter(NamedTuple):
    """A field of `HitFilters`."""

    form: Literal["text", "texts", "time", "number", "flag", "object"]
    meaning: str
    is_own: bool  # it can also select an agent's own memories to change or delete
    choices: tuple[str, ...] = ()
    bounds: tuple[float | None, float | None] = (None, None)


'''
_FORMS: Final = {
    "string": "text",
    "array": "texts",
    "number": "number",
    "boolean": "flag",
    "object": "object",
}


def filters_source(schemas: Mapping[str, Schema]) -> str:
    """The source of `mnemesh/generated/filters.py`."""
    own = schemas["OwnFilters"]["properties"]
    entries = [
        f"    {name!r}: Filter({_arguments(field, is_own=name in own)}),\n"
        for name, field in schemas["HitFilters"]["properties"].items()
    ]
    return f"{HEAD}FILTERS: Final = {{\n{''.join(entries)}}}\n"


def _arguments(field: Schema, *, is_own: bool) -> str:
    value = field["anyOf"][0] if "anyOf" in field else field  # the other option is null
    form = "time" if value.get("format") == "date-time" else _FORMS[value.get("type", "string")]
    lines = textwrap.wrap(field["description"], 80, drop_whitespace=False)
    arguments = [repr(form), " ".join(map(repr, lines)), f"is_own={is_own}"]
    if choices := value.get("items", value).get("enum"):
        arguments.append(f"choices={tuple(choices)!r}")
    if form == "number":
        arguments.append(f"bounds=({value.get('minimum')}, {value.get('maximum')})")
    return ", ".join(arguments)
