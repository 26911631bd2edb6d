"""How claims of the knowledge graph are ranked among the other hits."""

from __future__ import annotations

import pytest

from node.search.hits import best_of, claim_score, path_matcher


@pytest.mark.parametrize(
    "cosine, importance, match, score",
    [
        (0.5, 0.8, 0.0, 0.59),
        (0.0, 1.0, 0.0, 0.3),
        (0.5, 0.8, 0.6, 0.6),
        (0.1, 0.1, 0.19, 0.1),
        (0.0, 0.0, 0.0, 0.15),
    ],
)
def test_a_path_that_matches_counts_for_more_than_a_near_text(
    cosine: float, importance: float, match: float, score: float
) -> None:
    assert claim_score(cosine, importance, match, 0.3) == pytest.approx(score)


def test_rare_words_of_a_question_count_for_more() -> None:
    words = [("name",), ("ada",), ("dogs", "dog")]
    weights = {"name": 1.0, "ada": 3.0, "dogs": 4.0, "dog": 4.0}
    match = path_matcher(words, weights)
    assert match("Ada / pets / dog age") == 7 / 8
    assert match("") == path_matcher(words, {})("Ada") == 0.0


def test_the_graph_leaves_places_for_other_hits() -> None:
    """Two of five, eight of twenty, if there are as many."""
    assert best_of([True] * 9 + [False] * 9, 5) == [0, 1, 2, 9, 10]
    assert sum(at >= 30 for at in best_of([True] * 30 + [False] * 30, 20)) == 8
    assert best_of([False, True, True], 2) == [0, 1]
    assert best_of([True, True, True], 2) == [0, 1]
    assert best_of([True, False], 1) == [0]
