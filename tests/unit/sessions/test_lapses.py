"""Which statements limit themselves in time, and when they lapse."""

from datetime import UTC, datetime, timedelta

import pytest

from storage.model import to_ms
from storage.text.standing import find

SAID = datetime(2026, 3, 3, 10, tzinfo=UTC)  # a Tuesday


def holds_after(text, **time):
    statements = find(text)
    assert statements, "it is no statement at all"
    now_ms = to_ms(SAID + timedelta(**time))
    return any(each.holds_at(now_ms, text, to_ms(SAID)) for each in statements)


@pytest.mark.parametrize(
    ("text", "holds_days", "lapsed_days"),
    [
        ("Just this once, answer in French.", 0.02, 0.1),
        ("For this message only, don't use bullet points.", 0.02, 0.1),
        ("Answer in French this time.", 0.02, 0.1),
        ("Antworte diesmal auf Englisch.", 0.02, 0.1),
        ("I have a cold today.", 0.5, 1),
        ("I have a cold today, so keep your answers short.", 0.5, 1),
        ("I don't eat meat this week.", 5, 7),
        ("I can't drive until Friday.", 3, 8),
        ("Don't send reminders for now.", 3, 8),
        ("My legs are sore after yesterday's race.", 1, 8),
        ("I'm training for the triathlon on 28 June.", 110, 120),
        ("Ich trinke diese Woche keinen Kaffee.", 5, 7),
    ],
)
def test_a_statement_lapses_when_its_time_is_over(text, holds_days, lapsed_days):
    assert holds_after(text, days=holds_days)
    assert not holds_after(text, days=lapsed_days)


@pytest.mark.parametrize(
    "text",
    [
        "I moved to Porto last week.",
        "I adopted a cat yesterday.",
        "I was diagnosed with asthma today.",
        "I'm vegan today and for good.",
        "I have lived in Graz since 2019, and I work as a baker.",
        "I play chess on Sunday.",
        "I work from home every Friday.",
        "I love hiking in summer.",
        "My birthday is on 3 May.",
        "From today on, answer in French.",
        "Always use this time zone.",
        "I don't like mushrooms, so suggest something for tonight.",
        "I prefer trains, yet I fly a lot.",
        "Not just this once, always answer in German.",
        "This time I mean it: never use emojis.",
        "I'm on blood thinners at the moment.",
        "I work as a teacher at the Fourth of July School.",
        "I'm a simple yet demanding cook.",
        "My wedding day is 12 June.",
        "Ich wohne seit gestern in Graz.",
    ],
)
def test_a_date_does_not_end_a_lasting_statement(text):
    assert holds_after(text, days=800)
