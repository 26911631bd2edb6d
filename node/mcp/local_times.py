"""Reads and shows the times of a tool call in the caller's zone; structured fields stay in UTC."""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from datetime import datetime, tzinfo
from typing import Any, Final

from node.api.inputs import read_now

_DATE: Final = re.compile(r"\d{4}-\d\d-\d\d")
_TIME_OF_DAY: Final = {
    **dict.fromkeys(("since", "until", "created_at", "now"), "00:00:00"),
    "as_of": "23:59:59.999",
}
"""What a date stands for in each argument that takes one."""


def stated_now(value: object) -> datetime | None:
    """The time in a header or in the argument `now`; None if there is no valid one."""
    with suppress(ValueError):  # the operation reports a wrong argument
        return read_now(value)
    return None


def with_local_days(arguments: Mapping[str, Any], now: datetime | None) -> dict[str, Any]:
    """The arguments with each date as a time in the zone of `now`, and not in UTC."""
    read = dict(arguments)
    if now is None or not now.utcoffset():
        return read
    for name, value in arguments.items():
        if name in _TIME_OF_DAY and isinstance(value, str) and _DATE.fullmatch(value):
            read[name] = f"{value}T{_TIME_OF_DAY[name]}{now:%z}"
        elif name == "filters" and isinstance(value, dict):
            read[name] = with_local_days(value, now)
        elif name == "memories" and isinstance(value, list):
            read[name] = [with_local_days(x, now) if isinstance(x, dict) else x for x in value]
    return read


def local_time(utc_text: str, zone: tzinfo | None) -> str:
    """A time of the API as ISO 8601 in a zone."""
    moment = datetime.fromisoformat(utc_text)
    if zone is None or not 1 < moment.year < 9999:  # the ends of the calendar would overflow
        return utc_text
    return moment.astimezone(zone).isoformat(timespec="seconds")


def local_date(utc_text: str, zone: tzinfo | None) -> str:
    """The date that a zone has at a time of the API."""
    return local_time(utc_text, zone).partition("T")[0]
