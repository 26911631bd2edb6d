"""The types of the values in `agent.yaml`: texts, names, durations, sizes, hosts, origins.

A value of the wrong type or out of range is an error that names its key.
"""

from __future__ import annotations

import ipaddress
import math
from contextlib import suppress
from functools import lru_cache
from typing import Annotated, TypeAlias
from urllib.parse import urlsplit

from pydantic import AfterValidator, BaseModel, BeforeValidator, ConfigDict, Field, ValidationInfo
from pydantic_core import PydanticCustomError

from node.config.units import format_duration, parse_duration, parse_size
from storage.content import check_name, check_text
from storage.errors import InvalidInput
from storage.model import find_id

MINUTE_MS = 60_000
HOUR_MS = 60 * MINUTE_MS
DAY_MS = 24 * HOUR_MS
YEAR_MS = 365 * DAY_MS


class Section(BaseModel):
    """Base class of configuration sections: frozen, strictly typed, no unknown keys."""

    model_config = ConfigDict(
        extra="forbid",
        frozen=True,
        strict=True,
        allow_inf_nan=False,
        hide_input_in_errors=True,
        populate_by_name=True,
    )


def _storable(value: str) -> str:
    try:
        return check_text(value, "it")
    except InvalidInput as error:
        raise ValueError("contains a character that cannot be stored") from error


Text: TypeAlias = Annotated[str, Field(max_length=4096), AfterValidator(_storable)]
Name: TypeAlias = Annotated[str, Field(min_length=1, max_length=128), AfterValidator(_storable)]


def _agent_name(value: str) -> str:
    try:
        return check_name(value, "it", 128)
    except InvalidInput as error:
        raise ValueError(str(error).removeprefix("it ")) from error


LocalName: TypeAlias = Annotated[str, AfterValidator(_agent_name)]
Duration: TypeAlias = Annotated[int, BeforeValidator(parse_duration)]
PositiveDuration: TypeAlias = Annotated[int, BeforeValidator(parse_duration), Field(ge=1)]
Share: TypeAlias = Annotated[float, Field(ge=0, le=1)]
Size: TypeAlias = Annotated[int, BeforeValidator(parse_size)]


def _count_or_size(value: object) -> int | str:
    """Validate a ceiling; a size stays text, which tells it from a number of memories."""
    if type(value) is int and 1 <= value <= 100_000_000:
        return value
    with suppress(ValueError):
        if isinstance(value, str) and parse_size(value) >= 1 << 20:
            return value
    raise ValueError("expected 1 to 100000000 memories, or a size of at least 1MiB, such as 4GiB")


Ceiling: TypeAlias = Annotated[int | str, BeforeValidator(_count_or_size)]


def clamp(section: str, default: int, low: int, high: int) -> BeforeValidator:
    """A validator that clamps a number to `low`..`high` with a warning; fractions are truncated.

    A number that is not finite becomes `default`.
    """

    def convert(value: object, info: ValidationInfo) -> int:
        if not isinstance(value, int | float) or isinstance(value, bool):
            raise ValueError("expected a whole number")
        if not math.isfinite(value):
            _warn(section, info, f"not a finite number; using {default}")
            return default
        nearest = min(max(int(value), low), high)
        if nearest != int(value):
            _warn(section, info, f"out of range; using {nearest}")
        return nearest

    return BeforeValidator(convert)


def clamp_duration(section: str, low: int, high: int) -> AfterValidator:
    """A validator that clamps a `Duration` to `low`..`high` with a warning."""

    def convert(ms: int, info: ValidationInfo) -> int:
        nearest = min(max(ms, low), high)
        if nearest != ms:
            _warn(section, info, f"out of range; using {format_duration(nearest)}")
        return nearest

    return AfterValidator(convert)


def _warn(section: str, info: ValidationInfo, text: str) -> None:
    warnings_of(info).append(f"{section}.{info.field_name}: {text}")


def warnings_of(info: ValidationInfo) -> list[str]:
    """The warning list of the configuration being parsed; validators append to it."""
    context: dict[str, list[str]] = info.context or {}
    return context.setdefault("warnings", [])


def keyed(error: InvalidInput) -> PydanticCustomError:
    """Wrap an error whose message already starts with its key, so that no key is prepended."""
    return PydanticCustomError("keyed", "{text}", {"text": str(error)})


def _host(value: str) -> str:
    if not value or any(sign.isspace() or sign in "/[]@" for sign in value):
        raise ValueError("expected an IP address or a host name")
    return value


Host: TypeAlias = Annotated[str, Field(max_length=253), AfterValidator(_host)]


def as_tuple(value: object) -> object:
    """Convert a YAML list to a tuple, as frozen sections require; other values pass through."""
    return tuple(value) if isinstance(value, list) else value


def _origin(value: str) -> str:
    """Validate that an origin has the form that browsers send, since it is compared exactly."""
    try:
        parts = urlsplit(value)
        host = parts.hostname
    except ValueError:
        host = None
    if not host or "@" in value or value != f"{parts.scheme}://{parts.netloc}".lower():
        raise ValueError("expected scheme://host or scheme://host:port in lower case")
    return value


def _dsn(value: str) -> str:
    """Validate the form of a PostgreSQL address; the error does not repeat it."""
    try:
        scheme = urlsplit(value).scheme
    except ValueError:
        scheme = ""
    if scheme not in ("postgresql", "postgres"):
        raise ValueError(
            "expected postgresql://...; special characters in a password must be percent-encoded"
        )
    return value


Dsn: TypeAlias = Annotated[Text, AfterValidator(_dsn)]


def _node_id(value: str) -> str:
    if (node_id := find_id(value)) is None:
        raise ValueError(
            "must be a node's id from `mnemesh members`; a name grants nothing, since any member "
            "can give itself that name"
        )
    return node_id.hex()


NodeIdText: TypeAlias = Annotated[str, AfterValidator(_node_id)]
"""The id of a node, as `mnemesh members` shows it."""

Origin: TypeAlias = Annotated[str, Field(max_length=300), AfterValidator(_origin)]


@lru_cache(64)
def is_loopback(host: str) -> bool:
    """Whether `host` is a loopback address or `localhost`; other names are not resolved."""
    if host.lower() == "localhost":
        return True
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return False
    mapped = getattr(address, "ipv4_mapped", None)
    return (mapped or address).is_loopback
