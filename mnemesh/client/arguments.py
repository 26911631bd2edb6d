"""Converts client arguments to message fields; invalid ones raise InvalidArgument."""

from __future__ import annotations

import json
import math
import uuid
from collections.abc import Iterable, Mapping
from datetime import UTC, date, datetime, time, timedelta
from typing import Any, Final, Protocol, TypeAlias, runtime_checkable

import numpy as np

from mnemesh.client.chat import plain_messages, prompt_text
from mnemesh.client.exceptions import InvalidArgument
from mnemesh.client.wire.messages import MAX_CREDIT
from mnemesh.client.wire.values import ChatMessage

Moment: TypeAlias = datetime | date | str
"""An aware datetime, a date (in UTC), or either as ISO 8601 text."""
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


def as_tuple(given: str | Iterable[str]) -> tuple[str, ...]:
    """One string or several, as a tuple."""
    return (given,) if isinstance(given, str) else tuple(given)


def chat_messages(messages: Iterable[Any]) -> tuple[ChatMessage, ...]:
    """The messages of a conversation, in any form that `plain_messages` reads."""
    read = []
    for at, given in enumerate(messages):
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


def milliseconds(
    given: Moment | None, name: str = "created_at", *, day_at: time = time.min
) -> int | None:
    """A time as Unix milliseconds; `name` is the field named in the error.

    A date stands for the time `day_at` of that day in UTC.
    """
    if given is None:
        return None
    if isinstance(given, str):
        try:
            given = (date if len(given) == len("2026-08-01") else datetime).fromisoformat(given)
        except ValueError:
            raise InvalidArgument(
                f"{name}: expected a datetime, a date or an ISO 8601 string"
            ) from None
    if not isinstance(given, date):
        raise InvalidArgument(f"{name}: expected a datetime, a date or an ISO 8601 string")
    if not isinstance(given, datetime):
        given = datetime.combine(given, day_at, UTC)
    if given.tzinfo is None:
        raise InvalidArgument(f"{name}: the time must include a time zone")
    return (given - _EPOCH) // timedelta(milliseconds=1)


def local_time(given: datetime | str | None) -> str | None:
    """The `now` of a recall as text, with the name of its time zone if it has one."""
    if given is None or isinstance(given, str):
        return given
    if not isinstance(given, datetime) or given.tzinfo is None:
        raise InvalidArgument("now: expected a timezone-aware datetime or a time zone name")
    zone = getattr(given.tzinfo, "key", None)
    return given.isoformat() + (f"[{zone}]" if zone else "")


@runtime_checkable
class HasId(Protocol):
    """A result that stands for a memory, such as a hit or what `remember` returned."""

    @property
    def id(self) -> str: ...


MemoryRef: TypeAlias = str | bytes | HasId


def id_texts(given: MemoryRef | Iterable[MemoryRef]) -> tuple[str, ...]:
    """One memory or several, as the UUID text of their ids."""
    ids = [given] if isinstance(given, str | bytes | HasId) else given
    return tuple(raw_id(each).hex() for each in ids)


def lifetime_ms(given: float | None) -> int | None:
    """Convert a TTL in seconds to milliseconds, at least 1."""
    if given is None:
        return None
    if isinstance(given, int | float) and 0 < given < math.inf:
        return max(int(given * 1000), 1)
    raise InvalidArgument("ttl_s: expected a positive number of seconds")


def json_text(given: Mapping[str, Any] | None, name: str = "metadata") -> str | None:
    """A mapping as compact JSON; `name` is the field named in the error."""
    if given is None:
        return None
    try:
        return json.dumps(given, ensure_ascii=False, allow_nan=False, separators=(",", ":"))
    except RecursionError as error:
        raise InvalidArgument(f"{name}: is nested too deeply") from error
    except (TypeError, ValueError) as error:
        raise InvalidArgument(f"{name}: expected an object of JSON values") from error


def user_text(given: object) -> str:
    """The id of an end user, unchanged; the node checks the rest."""
    if not isinstance(given, str) or not given.strip():
        raise InvalidArgument("user_id: expected a string that is not empty")
    return given


def vector_bytes(given: Any) -> bytes | None:
    """An array or a sequence of numbers as little-endian float32."""
    if given is None or isinstance(given, bytes):
        return given
    try:
        return np.ascontiguousarray(given, dtype="<f4").tobytes()
    except (ValueError, TypeError) as error:
        raise InvalidArgument("vector: expected a sequence of numbers") from error


def raw_id(given: MemoryRef) -> bytes:
    """The 16 bytes of a memory's id, which may be UUID text or in a result."""
    if isinstance(given, bytes):
        return given
    try:
        return uuid.UUID(given if isinstance(given, str) else given.id).bytes
    except (ValueError, AttributeError, TypeError) as error:
        raise InvalidArgument("the memory id is not a UUID") from error


def check_credit(credit: int) -> None:
    """Check the `credit` of a subscription."""
    if not 0 < credit <= MAX_CREDIT:
        raise InvalidArgument(f"credit: expected 1 to {MAX_CREDIT}")
