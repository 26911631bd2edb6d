"""docs/reference/protocol.md names every message, field and limit as the code has them."""

from __future__ import annotations

import re
from dataclasses import asdict
from pathlib import Path
from typing import get_args

import pytest
from msgspec import inspect

from gossip.drivers.links.channel import ChannelLimits
from gossip.wire.messages import AclMember, Branch, Message, Presence, WalkCopy, WireEnding, WireHit

PAGE = Path(__file__).resolve().parents[2] / "docs/reference/protocol.md"


def shape(kind: inspect.Type) -> str:
    """A field's type and bounds, as the page writes them."""
    match kind:
        case inspect.BoolType():
            return "bool"
        case inspect.IntType(ge=0, le=le) if le == 2**63 - 1:
            return "uint"
        case inspect.IntType(ge=low, le=high):
            return f"int {low}..{high}"
        case inspect.BytesType(min_length=low, max_length=high):
            return f"bytes {bounds(low, high)}"
        case inspect.StrType(min_length=low, max_length=high):
            return f"str {bounds(low, high)}"
        case inspect.VarTupleType(item_type=item, max_length=high):
            return f"[{shape(item)}] {bounds(None, high)}"
        case inspect.TupleType(item_types=items):
            return f"({', '.join(map(shape, items))})"
        case inspect.EnumType(cls=cls):
            return " / ".join(each.value for each in cls)
        case inspect.StructType(cls=cls):
            return cls.__name__
    raise AssertionError(f"no notation for {kind}")


def bounds(low: int | None, high: int | None) -> str:
    return str(high) if low == high else f"{low or 0}..{high}"


def fields(message: type) -> str:
    described = inspect.type_info(message)
    assert isinstance(described, inspect.StructType)
    return ", ".join(f"`{each.encode_name}` {shape(each.type)}" for each in described.fields)


def rows(heading: str) -> list[list[str]]:
    """The cells of the table below a heading, without its two head lines."""
    section = PAGE.read_text("utf-8").split(f"\n## {heading}\n")[1].split("\n## ")[0]
    lines = [line for line in section.splitlines() if line.startswith("|")]
    return [[cell.strip() for cell in line.strip("|").split("|")] for line in lines[2:]]


def test_the_page_has_every_message_with_its_tag_and_fields() -> None:
    written = [(tag, name, given) for tag, name, given, *_ in rows("Messages")]
    assert written == [
        (str(kind.__struct_config__.tag), kind.__name__, fields(kind)) for kind in get_args(Message)
    ]


@pytest.mark.parametrize("nested", [Presence, Branch, WalkCopy, AclMember, WireHit, WireEnding])
def test_the_page_has_the_nested_arrays(nested: type) -> None:
    pattern = rf"^`{nested.__name__}`: (.*?)\.\n"
    (listed,) = re.findall(pattern, PAGE.read_text("utf-8"), re.M | re.S)
    assert " ".join(listed.split()) == fields(nested)


def test_the_page_has_the_limits_of_a_link() -> None:
    written = {name.strip("`"): float(value) for name, value, _ in rows("Limits of a link")}
    assert written == asdict(ChannelLimits())
