"""The base class of the results in `mnemesh.types`, and how they are read from JSON."""

from __future__ import annotations

from functools import cache
from typing import Any, get_args, get_origin

import msgspec


class Record(msgspec.Struct, frozen=True, omit_defaults=True):
    """A result of an operation, or a part of one."""

    def to_dict(self) -> dict[str, Any]:
        """The JSON object, with the keys of the HTTP API."""
        found: dict[str, Any] = msgspec.to_builtins(self)
        return found


def decode(text: bytes, kind: Any) -> Any:
    """JSON text as a value of type `kind`. Raises DecodeError."""
    decoder = _decoder(kind)
    if decoder is None:
        return convert(msgspec.json.decode(text), kind)
    return decoder.decode(text)


def convert(value: Any, kind: Any) -> Any:
    """Parsed JSON as a value of type `kind`; unknown keys are ignored. Raises ValidationError.

    msgspec does the work, except that it cannot choose between records without a tag.
    """
    if _decoder(kind) is not None:
        return msgspec.convert(value, kind)
    origin = get_origin(kind)
    arguments = get_args(kind)
    if origin is list:
        return [convert(each, arguments[0]) for each in msgspec.convert(value, list)]
    if origin is dict:
        items = msgspec.convert(value, dict).items()
        return {key: convert(each, arguments[1]) for key, each in items}
    if origin is not None:
        return _convert_union(value, arguments)
    given = msgspec.convert(value, dict)
    fields = {}
    for field in _fields(kind):
        if field.encode_name in given:
            fields[field.name] = convert(given[field.encode_name], field.type)
        elif field.required:
            raise msgspec.ValidationError(f"missing field `{field.encode_name}`")
    return kind(**fields)


def _convert_union(value: Any, options: tuple[Any, ...]) -> Any:
    """Take the option that fits and has a field for the most keys."""

    def known_keys(option: Any) -> int:
        if isinstance(value, dict) and isinstance(option, type) and issubclass(option, Record):
            return len(value.keys() & option.__struct_encode_fields__)
        return 0

    reasons = []
    for option in sorted(options, key=known_keys, reverse=True):
        try:
            return convert(value, option)
        except msgspec.ValidationError as error:
            reasons.append(str(error))
    raise msgspec.ValidationError(reasons[0])


@cache
def _fields(kind: type[Record]) -> tuple[msgspec.structs.FieldInfo, ...]:
    return msgspec.structs.fields(kind)


@cache
def _decoder(kind: Any) -> msgspec.json.Decoder[Any] | None:
    """None for a type that msgspec cannot decode."""
    try:
        return msgspec.json.Decoder(kind)
    except TypeError:
        return None
