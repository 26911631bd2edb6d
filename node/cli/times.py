"""Times on the command line: `7d` for an age or a duration, dates, and ISO 8601.

A date or a time without a zone gets the local one when the request is sent.
"""

from __future__ import annotations

import os
import re
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Final
from zoneinfo import ZoneInfo

import click

from mnemesh.local_days import is_future, read_iso

_AGE: Final = re.compile(r"(\d{1,6})([smhdy])")
_SECONDS: Final = {"s": 1, "m": 60, "h": 3_600, "d": 86_400, "y": 86_400 * 365}
YEAR_S: Final = _SECONDS["y"]


def age_or_time(context: click.Context, option: click.Parameter, text: str | None) -> str | None:
    """Click callback: an age, a date or a time as ISO 8601. Raises BadParameter."""
    if text is None:
        return None
    with suppress(ValueError, OverflowError):
        if age := _AGE.fullmatch(text):
            seconds = int(age[1]) * _SECONDS[age[2]]
            return (datetime.now(UTC) - timedelta(seconds=seconds)).isoformat()
        time = read_iso(text)
        if isinstance(time, datetime) and time.tzinfo:
            time = time.astimezone(UTC)
        return time.isoformat()
    raise click.BadParameter(
        f"{text!r} is not a time: expected 7d, 12h or 30m for an age, a date such as 2026-08-01, "
        "or ISO 8601 such as 2026-08-01T12:00 or 2026-08-01T12:00:00Z",
        context,
        option,
    )


def day(context: click.Context, option: click.Parameter, text: str | None) -> str | None:
    """Click callback: validate a date or a time. Raises BadParameter."""
    if text is not None:
        _read_day(context, option, text)
    return text


def past_day(context: click.Context, option: click.Parameter, text: str | None) -> str | None:
    """As `day`, but also rejects the future."""
    if text is not None and is_future(_read_day(context, option, text), datetime.now(UTC)):
        raise click.BadParameter(f"{text!r} is in the future", context, option)
    return text


def _read_day(context: click.Context, option: click.Parameter, text: str) -> datetime:
    with suppress(ValueError, OverflowError):
        time = read_iso(text)
        if isinstance(time, datetime):
            return time if time.tzinfo else time.astimezone()
        return datetime(time.year, time.month, time.day, tzinfo=UTC)
    raise click.BadParameter(
        f"{text!r} is not a date: expected a date such as 2026-11-30, or a time such as "
        "2026-11-30T12:00",
        context,
        option,
    )


def local_now() -> str:
    """The local time as a `now`. It names the zone if possible, since the offset changes."""
    now = datetime.now().astimezone()
    setting = os.environ.get("TZ", "/etc/localtime").removeprefix(":")
    name = os.path.realpath(setting).rpartition("/zoneinfo/")[2] if setting[:1] == "/" else setting
    with suppress(ValueError, KeyError, OSError):  # KeyError: an unknown zone
        if now.astimezone(ZoneInfo(name)).utcoffset() == now.utcoffset():
            return f"{now.isoformat()}[{name}]"
    return now.isoformat()


def up_to_a_year(context: click.Context, option: click.Parameter, text: str | None) -> int | None:
    """Click callback: a duration such as `12h` in seconds, up to a year. Raises BadParameter."""
    if text is None:
        return None
    match = _AGE.fullmatch(text)
    seconds = int(match[1]) * _SECONDS[match[2]] if match else 0
    if not 1 <= seconds <= YEAR_S:
        raise click.BadParameter(
            f"{text!r}: expected a duration such as 30m, 12h or 7d, from 1s to 365d",
            context,
            option,
        )
    return seconds
