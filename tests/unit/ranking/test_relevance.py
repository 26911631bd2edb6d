"""The balance of meaning and words."""

import pytest

from node.search.ranking.question import Question
from node.search.ranking.relevance import WordCoverage


@pytest.mark.parametrize(("absent", "alpha"), [("zebra", 2 / 3), ("os.path", 0.5), ("is_dir", 0.5)])
def test_a_word_that_no_text_has_favours_meaning_unless_it_is_code(absent, alpha):
    text = f"file {absent}"
    question = Question(text, text, (("file",), (absent,)))
    coverage = WordCoverage(question, {"file": 2.0, absent: 2.0}, [50, 0])
    assert coverage.balance(0.5, lambda: [[True, False]]).alpha == pytest.approx(alpha)
