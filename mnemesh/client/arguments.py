"""Converts arguments to the fields of operations; invalid ones raise InvalidArgument."""

from __future__ import annotations

import json
import math
import uuid
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Set, ValuesView
from contextlib import suppress
from datetime import UTC, date, datetime, timedelta
from enum import Enum
from numbers import Integral, Real
from typing import Any, Final, Protocol, TypeAlias, TypeVar, cast, runtime_checkable

from mnemesh.client.chat import plain_messages, prompt_text
from mnemesh.client.exceptions import InvalidArgument
from mnemesh.client.records import Record
from mnemesh.client.values import ChatMessage
from mnemesh.local_days import LOCAL, read_iso, with_zone

Moment: TypeAlias = datetime | date | str
"""A datetime, a date, or either as ISO 8601 text; local unless it has a time zone."""
Lifetime: TypeAlias = float | timedelta
"""A number of seconds, or a timedelta."""
T = TypeVar("T")
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


def wrong_type(name: str, expected: str, given: object) -> InvalidArgument:
    """The error for an argument. It names only the value's type, since errors may be logged."""
    found = "a string" if isinstance(given, str) else type(given).__name__
    return InvalidArgument(f"{name}: expected {expected}, not {found}")


def as_tuple(given: str | Iterable[str], name: str) -> tuple[str, ...]:
    """One string or several, as a tuple."""
    if isinstance(given, str):
        return (given,)
    if isinstance(given, Mapping):
        raise wrong_type(name, "a string or a list of strings", given)
    return tuple(_iterate(given, name, "a string or a list of strings"))


def as_iterator(given: Iterable[T], name: str) -> Iterator[T]:
    """The entries of a list or of another iterable; a single string or dict is refused."""
    if isinstance(given, str | bytes | Mapping):
        raise wrong_type(name, "a list", given)
    return _iterate(given, name, "a list")


def _iterate(given: Iterable[T], name: str, expected: str) -> Iterator[T]:
    try:
        return iter(given)
    except TypeError:
        raise wrong_type(name, expected, given) from None


def convert_each(given: Iterable[Any], name: str, convert: Callable[[Any], T]) -> Iterator[T]:
    """Convert the entries of a list; an error says which entry is wrong."""
    for at, entry in enumerate(as_iterator(given, name)):
        try:
            yield convert(entry)
        except InvalidArgument as error:
            raise InvalidArgument(f"{name}[{at}]: {error}") from None


def chat_messages(messages: Iterable[Any]) -> tuple[ChatMessage, ...]:
    """The messages of a conversation, in any form that `plain_messages` reads."""
    read = []
    for at, given in enumerate(as_iterator(messages, "messages")):
        try:
            of_each_speaker = plain_messages(given)
        except ValueError as error:
            raise InvalidArgument(f"messages[{at}] {error}") from None
        for plain in of_each_speaker:
            created_ms = milliseconds(plain["created_at"])
            read.append(ChatMessage(plain["role"], plain["content"], plain["name"], created_ms))
    return tuple(read)


def query_text(given: object) -> str:
    """A prompt, which may be a list of content parts, as text."""
    try:
        return prompt_text(given)
    except ValueError as error:
        raise InvalidArgument(f"query {error}") from None


def read_moment(given: Moment, name: str) -> date:
    """A date or a datetime; `name` is the field named in the error."""
    with suppress(ValueError):
        found = read_iso(given) if isinstance(given, str) else given
        if isinstance(found, date):
            return found
    raise InvalidArgument(f"{name}: expected a datetime, a date or an ISO 8601 string")


def has_zone(moment: date) -> bool:
    return isinstance(moment, datetime) and moment.utcoffset() is not None


def milliseconds(given: Moment | None, name: str = "created_at") -> int | None:
    """The value of the field `name` as Unix milliseconds."""
    if given is None:
        return None
    moment = read_moment(with_zone(given, name, LOCAL), name)
    if not isinstance(moment, datetime) or not has_zone(moment):
        raise InvalidArgument(f"{name}: expected a time from 1970 to 8999")
    return (moment - _EPOCH) // timedelta(milliseconds=1)


def time_text(since_1970_ms: int) -> str:
    """Unix milliseconds as ISO 8601 text."""
    try:
        return (_EPOCH + timedelta(milliseconds=since_1970_ms)).isoformat()
    except (TypeError, ValueError, OverflowError):
        raise InvalidArgument(
            "a time must be a number of milliseconds within 1970 to 9999"
        ) from None


def moment_text(given: Moment | None, name: str) -> str | None:
    """A time as ISO 8601 text.

    One without a zone gets it when the call is sent, since the call's `now` may name one.
    """
    if given is None:
        return None
    moment = read_moment(given, name)
    if isinstance(moment, datetime):
        return moment.isoformat(timespec="milliseconds")
    return moment.isoformat()


def local_time(given: datetime | str | None) -> str | None:
    """The `now` of a recall as text, with the name of its time zone if it has one."""
    if given is None or isinstance(given, str):
        return given
    if not isinstance(given, datetime):
        raise InvalidArgument("now: expected a datetime or a time zone name")
    zone = getattr(given.tzinfo, "key", None)
    return given.isoformat() + (f"[{zone}]" if zone else "")


@runtime_checkable
class HasId(Protocol):
    """A result that stands for a memory, such as a hit or what `remember` returned."""

    @property
    def id(self) -> str: ...


MemoryRef: TypeAlias = str | bytes | uuid.UUID | HasId
"""The id of a memory, or a result that has one."""


def id_texts(given: MemoryRef | Iterable[MemoryRef], name: str) -> tuple[str, ...]:
    """One memory or several, as the UUID text of their ids."""
    if isinstance(given, str | bytes | uuid.UUID) or hasattr(given, "id"):
        return (id_text(cast("MemoryRef", given)),)
    return tuple(map(id_text, _iterate(given, name, "a memory id or a list of them")))


def lifetime_ms(given: Lifetime | None) -> int | None:
    """Convert a TTL to milliseconds, at least 1."""
    if given is None:
        return None
    seconds = given.total_seconds() if isinstance(given, timedelta) else given
    if isinstance(seconds, int | float) and 0 < seconds * 1000 < math.inf:
        return max(int(seconds * 1000), 1)
    raise InvalidArgument("ttl_s: expected a positive number of seconds")


def lifetime_seconds(given: Lifetime | None) -> float | None:
    """Convert a TTL to seconds, at least a millisecond."""
    ms = lifetime_ms(given)
    return None if ms is None else ms / 1000


def json_value(value: Any) -> Any:
    """The `default` of `json.dumps` for common Python values. Raises TypeError and ValueError."""
    if isinstance(value, datetime) and value.utcoffset() is None:
        raise ValueError("a time must include a time zone")
    if isinstance(value, date):
        return value.isoformat()
    if isinstance(value, uuid.UUID):
        return str(value)
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, Record):
        return value.to_dict()
    if isinstance(value, Mapping):
        return dict(value)
    if hasattr(value, "tolist"):  # numpy's arrays and numbers
        return value.tolist()
    is_list = isinstance(value, Sequence | Set | ValuesView | Iterator)
    if is_list and not isinstance(value, bytes | bytearray):
        return list(value)
    raise TypeError(f"{type(value).__name__} cannot be sent as JSON")


def json_text(
    given: Mapping[str, Any] | None, name: str = "metadata", *, is_exact: bool = False
) -> str | None:
    """A mapping as compact JSON; `name` is the field named in the error.

    Times and UUIDs in it become text. With `is_exact` they are refused, for a value that must be
    read back as it was given.
    """
    if given is None:
        return None
    try:
        return json.dumps(
            given,
            ensure_ascii=False,
            allow_nan=False,
            separators=(",", ":"),
            default=None if is_exact else json_value,
        )
    except RecursionError as error:
        raise InvalidArgument(f"{name}: is nested too deeply") from error
    except (TypeError, ValueError) as error:
        raise InvalidArgument(f"{name}: expected an object of JSON values ({error})") from error


def as_json_text(given: Mapping[str, Any] | str | None) -> str | None:
    """The `metadata` of a draft or of filters, which may be JSON text already."""
    return given if isinstance(given, str) else json_text(given)


def user_text(given: object) -> str:
    """The id of an end user, unchanged; the node checks the rest."""
    if not isinstance(given, str) or not given.strip():
        raise InvalidArgument("user_id: expected a string that is not empty")
    return given


def vector_bytes(given: Any) -> bytes | None:
    """An array or a sequence of numbers as little-endian float32."""
    if given is None or isinstance(given, bytes):
        return given
    import numpy as np  # it takes longer than all other imports of the client

    try:
        return np.ascontiguousarray(given, dtype="<f4").tobytes()
    except (ValueError, TypeError, OverflowError) as error:
        raise InvalidArgument("vector: expected a sequence of numbers") from error


def id_text(given: MemoryRef) -> str:
    """The UUID text of a memory's id, which may be 16 bytes or in a result."""
    try:
        if isinstance(given, bytes):
            return str(uuid.UUID(bytes=given))
        if isinstance(given, uuid.UUID):
            return str(given)
        return str(uuid.UUID(given if isinstance(given, str) else given.id))
    except (ValueError, AttributeError, TypeError) as error:
        raise InvalidArgument("the memory id is not a UUID") from error


def in_range(given: int, name: str, least: int, most: int) -> int:
    """A whole number that the node would move into its bounds without an error."""
    if isinstance(given, bool) or not isinstance(given, int | Integral):
        raise wrong_type(name, "a whole number", given)
    if not least <= given <= most:
        raise InvalidArgument(f"{name}: expected {least} to {most}")
    return int(given)


def check_number(given: object, name: str) -> None:
    """Check a number that the client calculates with; the node checks all others."""
    if not isinstance(given, Real):
        raise wrong_type(name, "a number", given)
    if not isinstance(given, Integral) and math.isnan(given):
        raise InvalidArgument(f"{name}: expected a number, not NaN")
