"""The moments that dates, and times without a zone, stand for."""

from __future__ import annotations

from datetime import UTC, date, datetime
from zoneinfo import ZoneInfo

import pytest

from mnemesh.local_days import LOCAL, in_callers_zone
from tests.support.zones import set_zone

__all__ = ["set_zone"]

LA = "America/Los_Angeles"


@pytest.mark.parametrize(
    ("zone", "name", "given", "utc"),
    [
        (LA, "since", "2025-03-09", "2025-03-09T08:00"),
        (LA, "until", date(2025, 3, 10), "2025-03-10T07:00"),  # a day of 23 hours
        (LA, "as_of", "2025-03-09", "2025-03-10T06:59:59.999"),
        (LA, "expires_at", "2025-08-13", "2025-08-13T07:00"),
        (LA, "created_at", "2025-08-13", "2025-08-13T07:00"),
        (LA, "since", "2025-08-13 18:00", "2025-08-14T01:00"),
        (LA, "received", datetime(2025, 8, 13, 18), "2025-08-14T01:00"),
        (LA, "since", "2025-08-13T18:00+02:00", "2025-08-13T16:00"),
        ("Asia/Tokyo", "since", "2025-08-13", "2025-08-12T15:00"),
        ("Asia/Tokyo", "created_at", "2025-08-13", "2025-08-13T00:00"),  # the 13th in UTC too
        ("Asia/Tokyo", "since", "1970-01-01", "1970-01-01T00:00"),
        ("America/Santiago", "since", "2025-09-07", "2025-09-07T04:00"),  # it has no midnight
        ("America/Santiago", "as_of", "2025-04-05", "2025-04-06T03:59:59.999"),  # of 25 hours
    ],
)
def test_a_machine_and_a_named_zone_give_the_same_moment(set_zone, zone, name, given, utc) -> None:
    set_zone(zone)
    for own in (LOCAL, ZoneInfo(zone)):
        read = datetime.fromisoformat(in_callers_zone({name: given}, own)[name])
        assert read == datetime.fromisoformat(utc).replace(tzinfo=UTC)


@pytest.mark.parametrize(
    ("now", "offset"),
    [
        ("Asia/Tokyo", "+09:00"),
        ("2025-07-01T12:00[Europe/Berlin]", "+01:00"),
        ("2025-07-01T12:00+02:00", "+02:00"),
        ("2025-07-01T12:00-07:00", "-08:00"),  # the machine's offset in summer
    ],
)
def test_the_zone_of_now_comes_first(set_zone, now: str, offset: str) -> None:
    set_zone(LA)
    read = in_callers_zone({"now": now, "filters": {"since": "2025-01-10"}}, LOCAL)
    assert read["filters"] == {"since": f"2025-01-10T00:00:00{offset}"}


def test_calendar_days_own_data_and_invalid_values_stay() -> None:
    given = {
        "request_date": "2025-01-10",
        "filters": {"metadata": {"since": "2025-01-10"}, "until": "2025-02-30", "since": 5},
    }
    assert in_callers_zone(given, ZoneInfo(LA)) == given
