"""Shows the times of a tool call in the caller's zone; structured fields stay in UTC."""

from __future__ import annotations

from datetime import datetime, tzinfo


def local_time(utc_text: str, zone: tzinfo | None) -> str:
    """A time of the API as ISO 8601 in a zone."""
    moment = datetime.fromisoformat(utc_text)
    if zone is None or not 1 < moment.year < 9999:  # the ends of the calendar would overflow
        return utc_text
    return moment.astimezone(zone).isoformat(timespec="seconds")


def local_date(utc_text: str, zone: tzinfo | None) -> str:
    """The date that a zone has at a time of the API."""
    return local_time(utc_text, zone).partition("T")[0]
