"""Dates and periods in texts, in each language."""

from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import pytest
from hypothesis import given
from hypothesis import strategies as st

from storage.text.dates import FOREVER, find_periods

NOW = datetime(2026, 12, 23, 15, tzinfo=UTC)  # a Wednesday


def days(text, now=NOW):
    def day(ms):
        moment = None if abs(ms) == FOREVER else datetime.fromtimestamp(ms / 1000, now.tzinfo)
        return f"{moment:%Y-%m-%d}" if moment else ""

    return [
        f"{day(start)}..{day(end if end == FOREVER else end - 1)}"
        for (start, end), *_ in find_periods(text, now)
    ]


@pytest.mark.parametrize(
    "expected, texts",
    [
        (
            "2026-12-22..2026-12-22",
            "yesterday|Was gab es gestern?|Qu'a-t-on mangé hier?|ayer|ieri|ontem|gisteren"
            "|last night|on Tuesday|last Tuesday|one day ago",
        ),
        ("2026-12-21..2026-12-21", "the day before yesterday|vorgestern|avant-hier|anteayer"),
        (
            "2026-12-14..2026-12-20",
            "dinner last week?|in der letzten Woche|la semaine dernière|la semana pasada"
            "|la settimana scorsa|na semana passada|vorige week",
        ),
        ("2026-12-19..2026-12-20", "last weekend|letztes Wochenende|el fin de semana pasado"),
        (
            "2026-12-20..2026-12-20",
            "3 days ago|vor drei Tagen|il y a trois jours|hace 3 días|tre giorni fa|há três dias",
        ),
        (
            "2026-07-15..2026-07-15",
            "on 2026-07-15?|15.07.2026|7/15/2026|15/07/2026|July 15th, 2026|the 15th of July"
            "|am 15. Juli|le 15 juillet 2026|el 15 de julio de 2026|2026-07-15T10:00:00Z",
        ),
        ("2026-07-01..2026-07-31", "in July?|im Juli|en juillet|en julio|last July|2026-07"),
        ("2026-05-01..2026-05-31", "in May|May 2026|im Mai"),
        ("2026-11-01..2026-11-30", "last month|letzten Monat|le mois dernier|el mes pasado"),
        ("2025-01-01..2025-12-31", "last year|in 2025|im Jahr 2025|l'année dernière"),
        ("2026-12-09..2026-12-23", "in the past two weeks|in den letzten 2 Wochen"),
        ("2024-05-01..2024-07-31", "between May and July 2024|from May to July 2024"),
        ("2023-06-01..2023-08-31", "summer 2023|im Sommer 2023"),
        ("2025-07-01..2025-09-30", "Q3 2025|the third quarter of 2025"),
        ("2023-08-25..2023-08-31", "the last week of August 2023"),
        ("2026-03-01..2026-12-23", "since March|seit März"),
        ("..2023-12-31", "before January 1st, 2024"),
        ("2025-01-01..", "after 2024"),
    ],
)
def test_an_expression_names_its_period(expected, texts):
    assert {text: days(text) for text in texts.split("|")} == {
        text: [expected] for text in texts.split("|")
    }


@pytest.mark.parametrize(
    "text",
    [
        "May I ask what we do on the second try?",
        "What did April say?",
        "Was ist hier los?",
        "my last name",
        "the last day of school",
        "error 2019 in the log",
        "ticket ZX-2024",
        "RFC 2045",
        "Spring Boot",
        "31 February 2024",
    ],
)
def test_words_that_only_look_like_dates_name_no_period(text):
    assert days(text) == []


def test_days_begin_in_the_zone_of_now():
    now = NOW.astimezone(ZoneInfo("Pacific/Auckland"))  # already the 24th
    ((period, *_),) = find_periods("yesterday", now)
    assert datetime.fromtimestamp(period.start_ms / 1000, UTC) == datetime(
        2026, 12, 22, 11, tzinfo=UTC
    )


WORDS = """
    in on since before to and of the last next this past 0 2 31 999 1900 2099 0000-00-00 9999-12-31
    day week weekend months year quarter ago May February winter Friday Q4 first early few vor
"""


@given(
    st.lists(st.sampled_from(WORDS.split()), max_size=8),
    st.datetimes(datetime(1, 1, 2), datetime(9999, 12, 30), timezones=st.just(UTC)),
)
def test_any_sequence_of_date_words_is_read_without_an_error(words, now):
    text = " ".join(words)
    assert all(0 <= each.start < each.end <= len(text) for each in find_periods(text, now))


def test_other_words_keep_the_parts_of_a_date_apart():
    text = "An owl sang its last sad old week song the day before yesterday, 2020 times."
    (found,) = find_periods(text, NOW)
    assert text[found.start : found.end] == "the day before yesterday"
