"""Inputs of operations: their base class, field types, and parser."""

from __future__ import annotations

import binascii
import json
import re
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, tzinfo
from functools import partial
from inspect import cleandoc
from itertools import islice
from typing import Annotated, Any, ClassVar, Final, TypeAlias, cast
from zoneinfo import ZoneInfo

import numpy as np
from numpy.typing import NDArray
from pydantic import (
    AfterValidator,
    BeforeValidator,
    ConfigDict,
    Field,
    GetCoreSchemaHandler,
    GetJsonSchemaHandler,
    GetPydanticSchema,
    TypeAdapter,
    ValidationError,
    WrapValidator,
    model_validator,
)
from pydantic_core import CoreSchema, PydanticCustomError
from pydantic_core.core_schema import no_info_after_validator_function

from mnemesh.local_days import in_callers_zone
from node.json_limits import too_deep, too_many_elements
from node.memory.writing.drafts import MAX_LABEL, MAX_TAG
from node.validation import expected, field_error, one_of, printable_name, validation_message
from storage.content import UNPRINTABLE
from storage.errors import InvalidInput
from storage.identity.records import MAX_TAGS
from storage.metadata import CHOICES, COMPARISONS, conditions_text, metadata_text
from storage.model import ID_FORM, LAST_POSITION, Hlc, MemoryId, Visibility, parse_id
from storage.users import MAX_USER_BYTES, user_id_problem

MAX_NAME: Final = 256  # characters
MAX_SUBJECT_CHARS: Final = 1_024
MAX_VALUES: Final = 64  # of one filter
MAX_SUBJECTS: Final = 32
MAX_DIMENSION: Final = 8_192
MAX_REPLACED: Final = 500  # as many as a text has chunks
MAX_OFFSET: Final = 100_000
MAX_FIELDS: Final = 1_000
"""Of one object. More are refused as a whole, since each wrong one would get its own error."""
VECTOR: Final = "vector"
"""The JSON format of vectors, whose length depends on the node's model."""
EARLIEST: Final = datetime(1970, 1, 1, tzinfo=UTC)
LATEST: Final = datetime(9000, 1, 1, tzinfo=UTC)
MIN_TTL_S: Final = 0.001
MAX_TTL_S: Final = 100 * 365 * 86_400
MAX_MICROS: Final = (LATEST - EARLIEST) // timedelta(microseconds=1)
CURSOR: Final = "the nextCursor of a previous page"
_TIME: Final = "a date or time like 2026-08-01T12:00:00Z"
_TIME_RANGE: Final = "a time from 1970 to 8999"
_VISIBILITIES: Final = {each.value: each for each in Visibility}
_DATE: Final = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}")
_WITH_ZONE: Final = re.compile(r"([^\[]+)\[([^\[\]]+)\]")
_ARRAY_START: Final = re.compile(r'\[\s*"')
_LISTED: Final = re.compile(r"[^,\s][^,]*")
_WHOLE: Final = re.compile(r"[+-]?[0-9]{1,20}")


def _count_fields(value: object) -> object:
    if type(value) is dict and len(value) > MAX_FIELDS:
        raise field_error(f"has more than {MAX_FIELDS} fields")
    return value


class Input:
    """Base of all inputs, which are dataclasses with slots and keyword-only fields."""

    __slots__ = ()
    __pydantic_config__ = ConfigDict(
        extra="forbid",
        strict=True,
        allow_inf_nan=False,
        hide_input_in_errors=True,
        arbitrary_types_allowed=True,
    )

    RULES: ClassVar[Mapping[str, Any]] = {}
    """JSON Schema keywords that document cross-field rules; the handler enforces them."""

    @classmethod
    def __get_pydantic_json_schema__(
        cls, schema: CoreSchema, handler: GetJsonSchemaHandler
    ) -> dict[str, Any]:
        made = handler(schema)
        own = handler.resolve_ref_schema(made)
        # pydantic 2.12 ignores the docstring of a dataclass. A generated one is the signature.
        if cls.__doc__ and not cls.__doc__.startswith(f"{cls.__name__}("):
            own.setdefault("description", cleandoc(cls.__doc__))
        own.update(cls.RULES)
        return made

    @classmethod
    def __get_pydantic_core_schema__(cls, source: Any, handler: GetCoreSchemaHandler) -> CoreSchema:
        """Fields are strict, but the input itself may also be a mapping."""
        schema = handler(source)
        inner: Any = schema
        while inner["type"] != "dataclass":
            inner = inner["schema"]
        inner["strict"] = False
        return schema

    _counts_fields = model_validator(mode="before")(staticmethod(_count_fields))


@dataclass(slots=True, kw_only=True)
class Nothing(Input):
    """No fields."""


def mutually_exclusive(*names: str) -> dict[str, Any]:
    """The JSON Schema keyword for mutually exclusive fields."""
    return {"not": {"required": [*names]}}


def both_or_none(first: str, second: str) -> dict[str, Any]:
    """The JSON Schema keywords for two strings that must be given together."""
    is_first, is_second = (
        {"required": [name], "properties": {name: {"type": "string", "minLength": 1}}}
        for name in (first, second)
    )
    return {"if": is_first, "then": is_second, "else": {"not": is_second}}


def described(**keywords: Any) -> Any:
    """JSON Schema keywords that document rules which code enforces.

    Only `maxItems` is enforced here, since each further item would be validated on the event loop.
    """
    return Field(json_schema_extra=keywords, max_length=keywords.get("maxItems"))


def _read_time(value: object) -> object:
    if value is None or isinstance(value, datetime):
        return value
    if not isinstance(value, str) or len(value) > 64:
        raise expected(_TIME)
    try:
        moment = datetime.fromisoformat(value)
    except ValueError:
        raise expected(_TIME) from None
    if moment.tzinfo is None:
        raise field_error("must include a time zone")
    try:
        utc = moment.astimezone(UTC)
    except (OverflowError, ValueError):
        raise expected(_TIME_RANGE) from None
    if not EARLIEST <= utc <= LATEST:
        raise expected(_TIME_RANGE)
    return utc


def _read_day(value: object) -> object:
    is_date = isinstance(value, str) and _DATE.fullmatch(value) is not None
    return _read_time(f"{value}T00:00:00Z" if is_date else value)


def _read_as_of(value: object) -> object:
    is_date = isinstance(value, str) and _DATE.fullmatch(value) is not None
    return _read_time(f"{value}T23:59:59.999Z" if is_date else value)


def read_now(value: object) -> datetime | None:
    """A `LocalTime`. Raises PydanticCustomError."""
    if value is None or isinstance(value, datetime):
        return value
    wrong = expected(
        "a time with its offset (2026-08-01T12:00:00+02:00), a time zone "
        "(Europe/Berlin), or both (2026-08-01T12:00:00[Europe/Berlin])"
    )
    if not isinstance(value, str) or len(value) > 128:
        raise wrong
    try:
        if not value[:1].isdigit():
            return datetime.now(ZoneInfo(value))
        match = _WITH_ZONE.fullmatch(value)
        moment = datetime.fromisoformat(match[1] if match else value)
        if match or _DATE.fullmatch(value):
            zone = ZoneInfo(match[2]) if match else UTC
            moment = moment.astimezone(zone) if moment.tzinfo else moment.replace(tzinfo=zone)
    except (ValueError, KeyError, OSError, OverflowError):  # KeyError: an unknown zone
        raise wrong from None
    if moment.tzinfo is None or not EARLIEST <= moment <= LATEST:
        raise wrong
    return moment


def stated_now(value: object) -> datetime | None:
    """The time in NOW_HEADER or in a `now`; None if there is no valid one.

    If the name of its zone is unknown here, its offset counts.
    """
    with suppress(ValueError):
        return read_now(value)
    if isinstance(value, str) and "[" in value:
        return stated_now(value.partition("[")[0])
    return None


def int_if_integral(value: object) -> object:
    """Convert a float such as 2.0 to an integer, since JSON has a single number type."""
    return int(value) if isinstance(value, float) and value.is_integer() else value


def _read_ttl(value: object) -> object:
    if value is None:
        return None
    is_number = isinstance(value, int | float) and not isinstance(value, bool)
    if not is_number or not MIN_TTL_S <= cast("float", value) <= MAX_TTL_S:
        raise expected(f"a number of seconds from {MIN_TTL_S} to {MAX_TTL_S}")
    return value


def _split(value: object, most: int) -> object:
    """A list or comma-separated text as a tuple. pydantic would count the items only at the end."""
    if isinstance(value, str):
        parts = (found[0].rstrip() for found in _LISTED.finditer(value))
        value = [*islice(parts, most + 1)]
    if not isinstance(value, list | tuple):
        return value
    if len(value) > most:
        raise field_error(f"has more than {most} items")
    return tuple(value)


def _load(text: str, **options: Any) -> object:
    """Parse JSON that is given as a string. Raises ValueError, also beyond the limits."""
    raw = text.encode("utf-8", "surrogatepass")
    if problem := too_many_elements([raw]) or too_deep(raw):
        raise field_error(problem)
    return json.loads(text, **options)


def _read_array(value: object) -> object:
    """Parse a JSON array of strings, by which a query string can carry a name with a comma."""
    if not isinstance(value, str) or _ARRAY_START.match(value) is None:
        return value
    try:
        return _load(value)
    except ValueError:
        return value  # a name that only starts like an array


def _split_names(value: object) -> object:
    return _split(_read_array(value), MAX_VALUES)


def _read_subjects(value: object) -> object:
    found = _read_array(value)
    return (found,) if isinstance(found, str) else _split(found, MAX_SUBJECTS)


def _read_flag(value: object) -> object:
    return (
        {"1": True, "true": True, "0": False, "false": False}.get(value, value)
        if isinstance(value, str)
        else value
    )


def _read_number(value: object) -> object:
    if not isinstance(value, str):
        return value
    try:
        return float(value) if len(value) <= 32 else value
    except ValueError:
        return value


def _read_visibility(value: object) -> object:
    if not isinstance(value, str) or value not in _VISIBILITIES:
        raise expected(one_of(_VISIBILITIES))
    return _VISIBILITIES[value]


def _read_digits(value: object) -> object:
    is_text = isinstance(value, str) and value.isascii() and value.isdigit()
    return int(value) if is_text else int_if_integral(value)  # type: ignore[call-overload]


def _bounded(value: object, low: int, high: int) -> int | None:
    """An integer clamped to the bounds; None for a value that is not an integer."""
    if isinstance(value, str):
        if _WHOLE.fullmatch(value) is None:
            return None
        value = int(value)
    if isinstance(value, bool) or not isinstance(value, int):
        return None
    return min(max(value, low), high)


def clamped(default: int, low: int, high: int) -> BeforeValidator:
    """Clamps an integer to the bounds; a value that is not an integer becomes `default`."""

    def clamp(value: object) -> int:
        number = _bounded(value, low, high)
        return default if number is None else number

    return BeforeValidator(clamp)


def converted(kind: Any, make: Callable[[Any], object]) -> GetPydanticSchema:
    """A field type that is validated and described as `kind`, then converted by `make`."""
    return GetPydanticSchema(
        lambda _, handler: no_info_after_validator_function(make, handler.generate_schema(kind))
    )


def _read_id(text: str) -> bytes:
    try:
        return parse_id(text, "id")
    except InvalidInput:
        raise expected("a UUID") from None


def _read_user(text: str) -> str:
    if problem := user_id_problem(text):
        raise field_error(problem)
    return text


def _read_version(text: str) -> Hlc:
    return int(text, 16)


def _read_vector(value: object, read_numbers: Callable[[object], object]) -> object:
    if not isinstance(value, str):
        return read_numbers(value)
    try:
        vector = np.frombuffer(binascii.a2b_base64(value, strict_mode=True), "<f4")
    except ValueError:
        raise expected("a list of numbers, or float32 bytes in base64") from None
    if not 1 <= len(vector) <= MAX_DIMENSION:
        raise field_error(f"must have 1 to {MAX_DIMENSION} numbers")
    return vector


def _as_metadata[T](make: Callable[[dict[str, Any]], T]) -> Callable[[dict[str, Any]], T]:
    """Wrap `make` so that its InvalidInput becomes a validation error of the field."""

    def read(value: dict[str, Any]) -> T:
        try:
            return make(value)
        except InvalidInput as error:
            raise field_error(str(error).removeprefix("metadata ")) from None

    return read


def _read_object(value: object) -> object:
    """Parse a JSON string, as given in a query string; other values pass through."""
    if not isinstance(value, str):
        return value
    try:
        return _load(value, object_pairs_hook=_unique_keys)
    except PydanticCustomError:
        raise
    except ValueError:
        raise field_error("is not valid JSON") from None


def cursor_time(micros: int) -> datetime:
    """The time that a cursor contains as microseconds since 1970. Raises PydanticCustomError."""
    if not 0 <= micros < MAX_MICROS:
        raise expected(CURSOR)
    return EARLIEST + timedelta(microseconds=micros)


_Moment: TypeAlias = Annotated[datetime, described(pattern=r"^(19[7-9]|[2-8]\d\d)\d-")]
Timestamp: TypeAlias = Annotated[_Moment | None, BeforeValidator(_read_day)]
"""ISO 8601 text with a time zone, or a date for the start of that day in UTC; aware, in UTC.

`parse` first applies the zone of a caller that has stated one."""
Day: TypeAlias = Timestamp
AsOf: TypeAlias = Annotated[_Moment | None, BeforeValidator(_read_as_of)]
"""As `Timestamp`, but a date includes the whole day."""
LocalTime: TypeAlias = Annotated[_Moment | None, BeforeValidator(read_now)]
"""A time that keeps the caller's zone: ISO 8601 with an offset, with an IANA zone in brackets
(RFC 9557), or a zone alone for the current time there."""
Lifetime: TypeAlias = Annotated[
    Annotated[float, described(minimum=MIN_TTL_S, maximum=MAX_TTL_S)] | None,
    BeforeValidator(_read_ttl),
]
"""A time to live in seconds."""
NAME_FORM: Final = rf"^(?!.*\.\.)(?=.*[^ ])[^/{UNPRINTABLE}]+$"
TAG_FORM: Final = NAME_FORM.replace("[^/", "[^")
"""What `check_name` accepts, as patterns of JSON schema."""
Tag: TypeAlias = Annotated[str, described(minLength=1, maxLength=MAX_TAG, pattern=TAG_FORM)]
Tags: TypeAlias = Annotated[
    tuple[Tag, ...], BeforeValidator(partial(_split, most=MAX_TAGS)), described(maxItems=MAX_TAGS)
]
"""A list, or comma-separated text."""
NewName: TypeAlias = Annotated[str, Field(min_length=1), described(pattern=NAME_FORM)]
"""The name of an agent or project to create."""
Label: TypeAlias = Annotated[str, described(maxLength=MAX_LABEL)]  # short free text
TypeLabel: TypeAlias = Annotated[str, described(minLength=1, maxLength=64)]  # such as "fact"
Importance: TypeAlias = Annotated[float, described(minimum=0, maximum=1)]
NON_BLANK: Final = {"type": "string", "pattern": "^[^\x00]*[^\\s\ufeff\x00][^\x00]*$"}
NonBlank: TypeAlias = Annotated[str, described(**NON_BLANK)]
WHOLE: Final = BeforeValidator(int_if_integral)
DIGITS: Final = BeforeValidator(_read_digits)
"""As `WHOLE`, for an integer that a query string may carry."""
Flag: TypeAlias = Annotated[bool, BeforeValidator(_read_flag)]
Fraction: TypeAlias = Annotated[
    Annotated[float, Field(ge=0, le=1)] | None, BeforeValidator(_read_number)
]
"""A number between 0 and 1."""
DeadlineMs: TypeAlias = Annotated[
    int | None, BeforeValidator(lambda value: _bounded(value, 1, 60_000))
]
"""Milliseconds."""
SequenceNumber: TypeAlias = Annotated[
    Annotated[int, Field(ge=0, le=(1 << 63) - 1)] | None, BeforeValidator(_read_digits)
]  # a serial row id or version number
VisibilityField: TypeAlias = Annotated[Visibility, BeforeValidator(_read_visibility)]
StorableText: TypeAlias = Annotated[str, Field(pattern=r"^[^\x00]*$")]
"""Text without U+0000, which PostgreSQL cannot store."""
SearchText: TypeAlias = Annotated[StorableText, Field(max_length=MAX_NAME)]
"""Text that the entries of a list must contain; an empty one matches all."""
_SCALAR: Final = {"type": ["string", "number", "boolean", "null"], "pattern": "^[^\x00]*$"}
_KEYS: Final = {"propertyNames": {"pattern": "^[^\x00]*$"}}
_VALUE: Final = _KEYS | {
    "type": ["string", "number", "boolean", "null", "array", "object"],
    "pattern": "^[^\x00]*$",
    "items": _SCALAR,
    "additionalProperties": _SCALAR,
}
Metadata: TypeAlias = Annotated[
    str,
    converted(
        Annotated[dict[str, Any], described(**_KEYS, additionalProperties=_VALUE)],
        _as_metadata(metadata_text),
    ),
]
"""A JSON object, as its text; see `storage/metadata.py`, which allows deeper nesting than the
schema describes."""
_OPERAND: Final = {"type": ["string", "number"], "pattern": "^[^\x00]*$"}
_OPERANDS: Final = {"type": "array", "items": _OPERAND}
_CONDITION: Final = {
    "type": ["string", "number", "boolean", "null", "object"],
    "pattern": "^[^\x00]*$",
    "properties": dict.fromkeys(sorted(COMPARISONS), _OPERAND) | dict.fromkeys(CHOICES, _OPERANDS),
    "additionalProperties": False,
}
FilterObject: TypeAlias = Annotated[
    dict[str, Any],
    BeforeValidator(_read_object),
    described(**_KEYS, additionalProperties=_CONDITION, maxProperties=8),
]
MetadataFilter: TypeAlias = Annotated[str, converted(FilterObject, _as_metadata(conditions_text))]
"""Conditions on metadata, as text for `Filters`; in a query string the object is JSON text."""
Quotation: TypeAlias = Annotated[
    dict[StorableText, StorableText], BeforeValidator(_count_fields), described(**_KEYS)
]
"""A source location and its quoted text, as string fields."""
Position: TypeAlias = Annotated[int, WHOLE, described(minimum=0, maximum=LAST_POSITION)]
"""The index of a memory in its conversation or file."""
Name: TypeAlias = Annotated[str, Field(min_length=1, max_length=MAX_NAME)]
_USER_FORM: Final = r"^(?=.*\S)[^\x00-\x1f\x7f-\x9f]+$"
UserName: TypeAlias = Annotated[
    str,
    described(minLength=1, maxLength=MAX_USER_BYTES, pattern=_USER_FORM),
    AfterValidator(_read_user),
]
User: TypeAlias = UserName | None
"""The type of `user_id`: the end user that a call acts for. `Call.run` applies it, and also
`include_general` and `all_users`, so a handler need not read them."""
General: TypeAlias = Flag
"""The type of `general`: whether a write has no user on purpose. Pass it to `Call.writer`."""
IncludeGeneral: TypeAlias = Flag
"""The type of `include_general`: whether a call for a user also sees memories without a user."""
AllUsers: TypeAlias = Flag
"""The type of `all_users`: whether a call sees the memories of every user."""
_Listed: TypeAlias = Annotated[Name, described(pattern="^[^,\x00]*[^, \x00][^,\x00]*$")]
Names: TypeAlias = Annotated[
    tuple[_Listed, ...],
    BeforeValidator(_split_names),
    described(minItems=1, maxItems=MAX_VALUES),
]
"""Up to 64 names: a list, comma-separated text, or the JSON text of a list."""
Subjects: TypeAlias = Annotated[
    tuple[Annotated[NonBlank, Field(max_length=MAX_SUBJECT_CHARS)], ...],
    BeforeValidator(_read_subjects),
    described(minItems=1, maxItems=MAX_SUBJECTS),
]
"""One text, or up to 32 as a list or as the JSON text of a list."""
IdText: TypeAlias = Annotated[StorableText, Field(min_length=1, max_length=64)]
Id: TypeAlias = Annotated[
    MemoryId, converted(Annotated[IdText, described(pattern=f"^({ID_FORM})$")], _read_id)
]
"""A UUID with or without dashes, as 16 bytes."""
Replaced: TypeAlias = Annotated[
    tuple[Id, ...],
    BeforeValidator(partial(_split, most=MAX_REPLACED)),
    described(maxItems=MAX_REPLACED),
]
"""The ids of the memories that a new one replaces: a list, or comma-separated text."""
NodeName: TypeAlias = Name
"""A node by its name, its id, or the first 8 or more digits of that; see `Call.member`."""
Version: TypeAlias = Annotated[
    Hlc, converted(Annotated[str, Field(pattern="^[0-9a-f]{16}$")], _read_version)
]
"""The version of a memory as responses contain it: 16 hex digits."""
Vector: TypeAlias = Annotated[
    NDArray[np.float32],
    converted(
        Annotated[
            list[Annotated[float, described(minimum=-1, maximum=1)]],
            Field(min_length=1, max_length=MAX_DIMENSION),
            described(format=VECTOR),
        ],
        lambda numbers: np.asarray(numbers, np.float32),
    ),
    WrapValidator(_read_vector),
]
"""A list of numbers, or the base64 text of their bytes as little-endian float32."""


def parse_query(pairs: Iterable[tuple[str, str]]) -> dict[str, str]:
    """The query string as a map. Raises InvalidInput for a duplicate name."""
    found: dict[str, str] = {}
    for name, value in pairs:
        if name in found:
            raise InvalidInput(f"duplicate filter: {printable_name(name)}")
        found[name] = value
    return found


def parse_json(raw: bytes) -> dict[str, Any]:
    """The object in a JSON body; empty for other JSON values and for an empty body.

    Raises InvalidInput for invalid JSON, NaN, infinities, duplicate names and deep nesting.
    """
    if not raw.strip():
        return {}
    if problem := too_deep(as_utf8(raw)):
        raise InvalidInput(f"the body {problem}")
    try:
        value = _DECODER.decode(raw.decode(json.detect_encoding(raw), "surrogatepass"))
    except ValueError as error:
        if isinstance(error, _DuplicateKey):
            raise InvalidInput(f"duplicate field: {printable_name(error.name)}") from None
        raise InvalidInput("the body is not valid JSON") from None
    return value if isinstance(value, dict) else {}


def as_utf8(raw: bytes) -> bytes:
    """JSON in UTF-8, also if it was sent as UTF-16 or UTF-32."""
    encoding = json.detect_encoding(raw)
    return raw if encoding == "utf-8" else raw.decode(encoding, "replace").encode()


class _DuplicateKey(ValueError):
    def __init__(self, name: str) -> None:
        super().__init__("duplicate name")
        self.name = name


def _unique_keys(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    found = dict(pairs)
    if len(found) != len(pairs):
        seen: set[str] = set()
        for name, _ in pairs:
            if name in seen:
                raise _DuplicateKey(name)
            seen.add(name)
    return found


def _refuse_constant(name: str) -> object:
    raise ValueError(name)


def parse[I: Input](
    kind: type[I], data: Mapping[str, Any], *, noun: str = "field", zone: tzinfo | None = None
) -> I:
    """Validate `data`; an unknown name is reported as "unknown {noun}". Raises InvalidInput.

    `zone` is the caller's, if it has stated one outside the data.
    """
    if zone is not None or "now" in data:
        data = in_callers_zone(data, zone)
    text: str | None = None
    try:
        found: I = adapter(kind).validate_python(data)
        return found
    except ValidationError as error:
        text = validation_message(error, noun)
    raise InvalidInput(text)


def adapter(kind: type[Input]) -> TypeAdapter[Any]:
    """The validator of an input class, which also gives its JSON schema; cached."""
    found = _adapters.get(kind)
    if found is None:
        found = _adapters[kind] = TypeAdapter(kind)
    return found


_DECODER: Final = json.JSONDecoder(parse_constant=_refuse_constant, object_pairs_hook=_unique_keys)
"""`json.loads` would build one for each request, which takes longer than most parsing."""
_adapters: Final[dict[Any, TypeAdapter[Any]]] = {}
