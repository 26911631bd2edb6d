"""Calls an operation by name over the agent port; the methods of `Api` are made of this."""

from __future__ import annotations

import json
from collections.abc import Mapping
from itertools import chain
from typing import Any, Final

import msgspec

from mnemesh.client.api_fields import api_field
from mnemesh.client.arguments import json_value
from mnemesh.client.connection import Route, UserConnection
from mnemesh.client.exceptions import InvalidArgument, ProtocolError, UnusableValue
from mnemesh.client.records import convert
from mnemesh.client.repeatable import is_repeatable
from mnemesh.client.wire import messages

NDJSON: Final = "application/x-ndjson"


async def invoke(
    connection: Route | UserConnection,
    operation: str,
    kind: Any,
    fields: Mapping[str, Any],
    *,
    is_read: bool,
) -> Any:
    """Send the fields that are not None, and return the result as a value of type `kind`.

    After a broken connection it is sent again only if it `is_read` or `is_repeatable`.
    """
    given = _encode(operation, fields)
    result = await connection.request(
        lambda number: messages.Invoke(number, operation, given),
        messages.Result,
        is_repeatable=is_read or is_repeatable(operation, fields),
    )
    try:
        return read_result(result.data, result.media_type, kind)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise ProtocolError(f"the result of {operation} cannot be read: {error}") from error


def read_result(body: bytes, media_type: str, kind: Any) -> Any:
    """The body of a response as a `kind`: bytes, text, JSON, or a list for JSON Lines."""
    if kind is bytes:
        return body
    if kind is str:
        return body.decode("utf-8")
    if media_type.startswith(NDJSON):
        return convert([msgspec.json.decode(line) for line in body.splitlines()], kind)
    return convert(msgspec.json.decode(body), kind)


def _encode(operation: str, fields: Mapping[str, Any]) -> bytes:
    parts = []
    for name, value in fields.items():
        if value is None:
            continue
        try:
            parts.append(f'"{name}":'.encode() + _json(api_field(operation, name, value)))
        except (InvalidArgument, TypeError, ValueError, RecursionError) as error:
            raise UnusableValue(f"{name}: {error}") from error
    return b"{" + b",".join(parts) + b"}"


def _json(value: Any) -> bytes:
    """msgspec is ten times faster, but it accepts too much: it turns NaN into null, for example."""
    if type(value) in (str, int, bool) or _are_text_objects(value):
        return msgspec.json.encode(value)
    return json.dumps(
        value, ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=json_value
    ).encode()


def _are_text_objects(value: Any) -> bool:
    """Whether it is a sequence of dicts with only texts as keys and values, like most messages."""
    if type(value) not in (list, tuple) or not all(type(each) is dict for each in value):
        return False
    keys_and_values = chain(*value, *map(dict.values, value))
    return set(map(type, keys_and_values)) <= {str}
