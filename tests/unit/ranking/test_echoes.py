"""Stored questions rank behind their answers."""

from types import SimpleNamespace

import pytest

from node.search.ranking.echoes import behind_answers, only_asks
from storage.model import Details
from storage.text.question import Question
from storage.text.terms import query_words

ASKED = "Which port does staging use?"
QUESTION = Question(words=tuple(query_words(ASKED)))


def hits(*texts, foreign=True):
    """By descending score; a pair is a text and its position in a conversation."""
    made = []
    for rank, each in enumerate(texts):
        text, position = each if isinstance(each, tuple) else (each, None)
        details = None if position is None else Details(sequence="talk", position=position)
        memory = SimpleNamespace(content=text, details=details, foreign=foreign)
        made.append(SimpleNamespace(memory=memory, score=0.9 - rank / 10))
    return made


@pytest.mark.parametrize(
    "text",
    [
        ASKED,
        "Hi there! Which port is it? And which host?",
        "Welchen Port nutzt Staging?!",
        "端口是多少\uff1f",
    ],
)
def test_a_text_of_questions_only_asks(text):
    assert only_asks(text)


@pytest.mark.parametrize(
    "text",
    [
        "",
        "Staging uses port 8443.",
        f"{ASKED} 8443.",
        f"{ASKED} It is the usual one for TLS.",
        "I have never opened a port on staging, so how do I start?",
    ],
)
def test_a_text_with_a_statement_says_something(text):
    assert not only_asks(text, is_prompt=True)


def test_only_a_prompt_may_lack_the_question_mark():
    assert only_asks("which port does staging use", is_prompt=True)
    assert not only_asks("What we use is port 8443")


def test_repetitions_move_behind_the_first_statement_on_the_subject():
    found = hits(ASKED, "What port does staging use?", "Lunch is at noon.", "Staging is on 8443.")
    lowered = behind_answers(found, QUESTION)
    assert lowered.keys() == {0, 1}
    assert all(score < found[3].score for score in lowered.values())


def test_a_reply_needs_none_of_the_words():
    assert behind_answers(hits((ASKED, 4), ("8443.", 5)), QUESTION).keys() == {0}


def test_a_single_question_of_this_node_stays_before_its_own_reply():
    assert not behind_answers(hits((ASKED, 0), ("Port 8443.", 1), foreign=False), QUESTION)
    assert behind_answers(hits((ASKED, 0), "Staging is on 8443.", foreign=False), QUESTION)


def test_a_question_stays_first_without_an_answer_or_if_it_is_another_one():
    assert not behind_answers(hits(ASKED, "Lunch is at noon."), QUESTION)
    assert not behind_answers(hits("Is the port closed?", "Staging is on 8443."), QUESTION)


def test_a_question_that_also_tells_something_keeps_its_place():
    telling = "We moved staging to port 8443 after the outage last week, is it safe to use now?"
    assert not behind_answers(hits(telling, "Staging is slow."), QUESTION)


@pytest.mark.parametrize(
    ("text", "version", "is_successor", "is_lowered"),
    [
        ("Staging has moved behind the new proxy.", 3, True, True),
        ("Staging has moved behind the new proxy.", 1, True, False),
        ("Staging has moved behind the new proxy.", 3, False, False),
        ("Staging uses port 9443.", 3, False, True),
        ("Lunch is at noon.", 3, True, False),
    ],
)
def test_an_assistants_reply_moves_only_behind_a_later_correction(
    text, version, is_successor, is_lowered
):
    reply, other = found = hits("Staging uses port 8443.", text)
    reply.memory.details, reply.memory.version = Details(sequence="talk", who="assistant"), 2
    other.memory.details, other.memory.version = Details(is_successor=is_successor), version
    assert bool(behind_answers(found, QUESTION)) == is_lowered
