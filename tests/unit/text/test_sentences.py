"""Where sentences end."""

import pytest

from storage.text.sentences import sentence_breaks, split_sentences


@pytest.mark.parametrize(
    "text",
    [
        "I moved.| Where to?| Oslo!",
        "i moved.| now i live in oslo",
        "Dr. Ito sees me on Friday.| So does Mrs. Lee.",
        "I read J. K. Rowling.| She doesn't.| I do.",
        "Acme Inc. makes anvils.| She left Acme Inc.| Then she came back.",
        "Ich wohne seit dem 3. Mai 2020 in der Bahnhofstr. 5.| Und du?",
        "It costs 3.50 at shop.example.org.| Buy two.",
        "oh no...|what did she say?!|tell me",
        "a list|\n- with two|\n- items",
        "我搬家了。|你呢？|好",
        "هل انتقلت؟| نعم",
    ],
)
def test_a_text_is_split_at_the_bars(text):
    assert split_sentences(text.replace("|", "")) == [each.strip() for each in text.split("|")]


def test_a_text_without_words_has_no_sentence():
    assert split_sentences(" \n\n ") == []


def test_breaks_in_a_part_depend_on_the_text_before_it():
    text = "Ask Dr. Ito. She knows. Really."
    assert sentence_breaks(text, text.index(" Ito"), text.index("knows")) == [(12, 13)]


def test_a_part_may_begin_with_a_break():
    assert sentence_breaks("Yes. No.", 4, 8) == [(4, 5)]
