"""The base class and the field types of results, and their JSON.

Results are msgspec structs because these are built and encoded faster than dicts. Their JSON Schema
comes from pydantic, like that of inputs: msgspec cannot describe a union of untagged structs.
"""

from __future__ import annotations

import inspect
import json
import operator
from functools import reduce
from typing import Annotated, Any, TypeAlias, TypeVar, get_args

import msgspec
from msgspec import UNSET, UnsetType
from pydantic import Field, GetCoreSchemaHandler, GetJsonSchemaHandler
from pydantic_core import CoreSchema, core_schema

T = TypeVar("T")

Omittable: TypeAlias = T | UnsetType
"""A field whose key is left out while its value is UNSET, which must be its default."""
Time: TypeAlias = Annotated[str, Field(json_schema_extra={"format": "date-time"})]
"""ISO 8601 in UTC; see `iso_time`."""
UsedLimit: TypeAlias = Omittable[int]
"""The request's `limit` after clamping."""
JsonObject: TypeAlias = dict[str, Any]
"""An object whose keys the user chooses, such as metadata."""


class Result(msgspec.Struct):
    """Base of all results and their parts. The class name is the name of the OpenAPI schema."""

    @classmethod
    def __get_pydantic_core_schema__(cls, source: Any, handler: GetCoreSchemaHandler) -> CoreSchema:
        fields = {
            each.encode_name: core_schema.typed_dict_field(
                handler.generate_schema(_without_unset(each.type)),
                required=each.default is not UNSET,
            )
            for each in msgspec.structs.fields(cls)
        }
        return core_schema.typed_dict_schema(fields, ref=f"{cls.__module__}.{cls.__name__}")

    @classmethod
    def __get_pydantic_json_schema__(
        cls, schema: CoreSchema, handler: GetJsonSchemaHandler
    ) -> dict[str, Any]:
        made = handler(schema)
        about = {"title": cls.__name__, "description": inspect.cleandoc(cls.__doc__ or "")}
        handler.resolve_ref_schema(made).update(about)
        return made


class CamelResult(Result, rename="camel"):
    """A result whose keys are camelCase. New results use snake_case."""


class CursorPage(Result, kw_only=True):
    """A page of a list; `nextCursor` is the `cursor` of the next page, if there may be one."""

    next_cursor: Omittable[str] = msgspec.field(default=UNSET, name="nextCursor")


class Count(Result):
    """How many records were affected."""

    count: int


def _without_unset(kind: Any) -> Any:
    options = get_args(kind)
    if UnsetType not in options:
        return kind
    return reduce(operator.or_, (each for each in options if each is not UnsetType))


def encode(body: Any) -> bytes:
    """Compact JSON in UTF-8; lone surrogates are replaced."""
    try:
        return msgspec.json.encode(body)
    except UnicodeEncodeError:
        text = json.dumps(msgspec.to_builtins(body), ensure_ascii=False, separators=(",", ":"))
        return text.encode("utf-8", "replace")


def as_json(result: Result) -> JsonObject:
    """A result as the dict that a client gets by parsing it."""
    found: JsonObject = msgspec.to_builtins(result)
    return found
