"""Later statements in other words, without any help from the model. The pairs are model-written."""

from datetime import UTC, datetime

import pytest

from storage.text.compare.successors import OldStatement
from storage.text.question import among, understand

ASIDE = " Could you also suggest a few quick recipes for the evenings of a busy week?" * 3
CASES = [  # a question, its old answer, what replaces that, and what does not
    ("Where do I live?", "I live in Lisbon", "We moved to Oslo", "My sister moved to Oslo"),
    ("Where do I live?", "I live in Lisbon", "I relocated to Oslo", "I might have moved to Oslo"),
    ("Where does Anna live?", "Anna lives in Graz", "Anna moved to Linz", "I moved to Linz"),
    ("Where do I work?", "I work at Initech", "I got hired by Hooli", "I joined a choir"),
    ("Where do I bank?", "I bank with Nordsee", "I opened an account with Tal", "I moved to Tal"),
    ("Which car do I own?", "I own a Volvo", "I switched to a Kia", "I have not switched to a Kia"),
    (
        "Who is my doctor?",
        "My doctor is Dr. Patel",
        "My new GP is Dr. Ito",
        "Our new vet is Dr. Ito",
    ),
    (
        "Who is our lead?",
        "Marta is our lead",
        "Jonas took over from Marta",
        "Jonas took over billing",
    ),
    (
        "Which day is standup?",
        "Standup is on Monday",
        "We now meet on Fridays",
        "Yoga moved to Friday",
    ),
    ("Which tracker do we use?", "Our tracker is Jira", "We dropped Jira", "We dropped Slack"),
]


def replaces(new, old, asked):
    question = understand(asked, datetime(2026, 1, 1, tzinfo=UTC), among(()))
    return OldStatement(old, question).is_replaced_by(new, is_close=False, is_sure=False)


@pytest.mark.parametrize("form", ["{}", "Good morning. {}." + ASIDE])
@pytest.mark.parametrize(("asked", "old", "new", "other"), CASES)
def test_a_reported_change_replaces_only_its_own_subject(form, asked, old, new, other):
    assert replaces(form.format(new), form.format(old), asked)
    assert not replaces(form.format(other), form.format(old), asked)


@pytest.mark.parametrize(
    ("asked", "old", "new"),
    [
        ("Where does the cache live?", "The cache lives in Redis", "We moved to Oslo"),
        ("How do retries work?", "Retries work with a backoff", "I joined Hooli"),
        ("Where is my car parked?", "My car is parked outside", "I traded it in for a Kia"),
        ("How much is my rent?", "My rent is 900 euros", "I upgraded to Windows 11"),
    ],
)
def test_the_word_of_a_subject_in_another_question_ties_nothing(asked, old, new):
    assert not replaces(new, old, asked)
