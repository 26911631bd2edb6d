"""Which short messages say too little for the spare room of a context."""

import pytest

from node.contexts.small_talk import says_little


@pytest.mark.parametrize(
    "text",
    ["That sounds delicious!", "continue the script", "That's wonderful to hear.", "tell me more"],
)
def test_a_remark_says_little(text):
    assert says_little(text)


@pytest.mark.parametrize(
    "text",
    [
        *("Dad is gone", "got the job", "passed the test!", "Mum died", "km not miles please"),
        *("It's in the car.", "room 12", "Oma ist krank", "еду с собакой", "我十点以后有空"),
    ],
)
def test_a_fact_in_few_words_does_not(text):
    assert not says_little(text)
