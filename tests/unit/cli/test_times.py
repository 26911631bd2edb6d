"""Times on the command line."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta, timezone

import click
import pytest

from node.cli.times import age_or_time, past_day


def read(text: str) -> str:
    command = click.Command("recall", params=[click.Option(["--since"])])
    made = age_or_time(click.Context(command), command.params[0], text)
    assert made is not None
    return made


@pytest.mark.parametrize(
    ("text", "ago"),
    [("30m", timedelta(minutes=30)), ("12h", timedelta(hours=12)), ("7d", timedelta(days=7))],
)
def test_an_age_counts_back_from_now(text: str, ago: timedelta) -> None:
    begun = datetime.now(UTC)
    made = datetime.fromisoformat(read(text))
    assert begun - ago <= made <= datetime.now(UTC) - ago


def test_a_time_is_converted_to_utc() -> None:
    assert read("2026-08-01T12:00:00+02:00") == "2026-08-01T10:00:00+00:00"


@pytest.mark.parametrize("text", ["yesterday", "2026-02-30", "7 d", "", "999999y", "-1d"])
def test_anything_else_is_refused_with_what_was_expected(text: str) -> None:
    with pytest.raises(click.BadParameter, match="expected 7d"):
        read(text)


@pytest.mark.parametrize("text", ["9999-12-31T23:59:59-05:00", "0001-01-01T00:00:00+05:00"])
def test_a_time_outside_the_calendar_in_utc_is_refused(text: str) -> None:
    with pytest.raises(click.BadParameter, match="is not a time"):
        read(text)


def test_today_in_the_easternmost_time_zone_is_not_in_the_future() -> None:
    today = datetime.now(timezone(timedelta(hours=14))).date().isoformat()
    assert past_day(click.Context(click.Command("add")), click.Option(["--on"]), today) == today
