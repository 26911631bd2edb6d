"""Speakers and tenses in questions."""

from datetime import UTC, datetime

import pytest

from storage.text.question import ASSISTANTS, USERS, Wanted, among, understand

NOW = datetime(2026, 12, 23, tzinfo=UTC)
KNOWN = among(["Ann Lee", "Ann Roy", "Will", "elise", "build bot", "April", "user"])


@pytest.mark.parametrize(
    "text, speakers, topic",
    [
        ("What are Elise's hobbies?", {"elise"}, "hobbies"),
        ("Where does Ann Lee work?", {"Ann Lee"}, "work"),
        ("Where does Ann work?", {"Ann Lee", "Ann Roy"}, "work"),
        ("What did Will cook yesterday?", {"Will"}, "cook"),
        ("Who wrote to April?", {"April"}, "wrote"),
        ("what will the build cost?", set(), "build"),
        ("how to add a user?", set(), "user"),
        ("Where did I park?", USERS, "park"),
        ("Which book have you recommended to me?", ASSISTANTS, "book"),
    ],
)
def test_a_named_speaker_is_taken_out_of_the_topic(text, speakers, topic):
    question = understand(text, NOW, KNOWN)
    assert question.speakers == speakers
    assert topic in question.topic
    assert question.names.isdisjoint(question.topic.lower().split())


def test_a_question_of_only_a_name_and_a_date_keeps_its_words():
    question = understand("Elise yesterday", NOW, KNOWN)
    assert (question.topic, question.speakers) == ("Elise yesterday", {"elise"})


def test_a_speaker_is_no_month():
    assert understand("What was said after April?", NOW, KNOWN).periods == ()


@pytest.mark.parametrize(
    "text, wanted",
    [
        ("Where does Bo work?", Wanted.LATEST),
        ("What do we run before a release?", Wanted.LATEST),
        ("Where did Bo work before?", Wanted.EARLIER),
        ("Which car did Bo use to drive?", Wanted.EARLIER),
        ("What was my previous address?", Wanted.EARLIER),
        ("Wo hat Bo früher gewohnt?", Wanted.EARLIER),
        ("When was the meeting originally?", Wanted.EARLIEST),
    ],
)
def test_a_question_about_the_past_wants_an_earlier_statement(text, wanted):
    assert understand(text, NOW, KNOWN).wanted is wanted
