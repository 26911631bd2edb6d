"""The score of the compiled search, for a few memories whose cosines are given."""

from datetime import UTC, datetime

import numpy as np
import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from node.search.hits import scored_hit
from node.search.prepared_query import PreparedQuery
from node.search.ranking.reader import QuestionReader
from node.search.ranking.signals import SIGNALS, WEIGHTS
from node.search.settings import SearchSettings
from storage.filters import NO_FILTERS
from storage.kernels.search import rank
from storage.kernels.tables import Scope
from storage.model import Details, MemoryKind, ReadPolicy, Resident, Viewer, Visibility
from storage.row_table import small_part
from storage.text.question import among, understand

NOW = datetime(2026, 12, 23, tzinfo=UTC)
NOW_MS = int(NOW.timestamp() * 1000)


def memory(text="text", agent=b"a", **details):
    given = Details(**details) if details else None
    return Resident(
        b"", MemoryKind.CELL, agent, None, Visibility.GLOBAL, text, NOW_MS, details=given
    )


def ranked(text, memories, cosines, limit=10, **settings):
    """The hits by row, the best first."""
    question = understand(text, NOW, among(["Ann"]))
    viewer = Viewer(b"a", ReadPolicy.SHARED)
    search = PreparedQuery(np.ones(1, np.float32), limit, viewer, NO_FILTERS, False, question)
    reader = QuestionReader(search, lambda _, row: memories[row])
    query = reader.query(SearchSettings(**settings), limit, limit, len(memories))
    hits = rank(Scope([small_part(memories, cosines, 0.0)], NOW_MS), query).hits
    return {each[1]: scored_hit(memories[each[1]], each, "hot") for each in hits}


@pytest.mark.parametrize("third", [{}, {"sequence": "s", "position": 0}], ids=["note", "turn"])
def test_a_note_scores_by_meaning_and_words_also_beside_turns(third):
    hits = ranked("tea", [memory(), memory("tea"), memory(**third)], [0.9, 0.5, 0], 2, alpha=0.7)
    assert [(row, round(hit.score, 3)) for row, hit in hits.items()] == [(1, 0.65), (0, 0.63)]


def test_only_neighbours_of_the_same_sequence_agent_and_user_are_context():
    memories = [
        memory("your dog?", sequence="s", position=0),
        memory(sequence="s", position=1),
        memory(sequence="s", position=9),
        memory(sequence="t", position=1),
        memory(agent=b"b", sequence="s", position=1),
        memory(user_id="bob", sequence="s", position=1),
    ]
    hits = ranked("dog", memories, [0.9, 0, 0, 0, 0, 0])
    found = {
        name: {row for row, hit in hits.items() if hit.context[at] > 0}
        for at, name in enumerate(("neighbours", "session", "reply", "exact"))
    }
    assert found == {"neighbours": {0, 1}, "session": {0, 1, 2}, "reply": {1}, "exact": {0}}


@pytest.mark.parametrize(
    ("absent", "is_kept"), [("zebra", False), ("os.path", True), ("is_dir", True)]
)
def test_a_word_that_no_text_has_favours_meaning_unless_it_is_code(absent, is_kept):
    memories = [memory("a file"), *[memory()] * 9]
    signals = ranked(f"file {absent}", memories, [0.5] * 10, alpha=0.5)[0].signals
    assert signals["meaning"] / 0.5 >= signals["words"]
    assert (signals["meaning"] / 0.5 == pytest.approx(signals["words"])) == is_kept


@given(
    st.lists(
        st.tuples(st.none() | st.integers(0, 5), st.integers(0, 9), st.floats(0, 1, width=32)),
        min_size=1,
        max_size=40,
    ),
    st.sampled_from(["tea", "When did Ann drink tea today?"]),
    st.floats(0, 1),
    st.dictionaries(st.sampled_from([*SIGNALS]), st.sampled_from([0.0, 100.0])),
)
@example([(0, 1, 2**-9), (0, 2, 0.0)], "tea", 2**-8, {"substance": 0.0, "words": 0.0})
def test_scores_are_ordered_between_0_and_1_and_the_sum_of_their_shares(rows, text, alpha, changed):
    memories = [
        memory(
            "I had tea today " * repeats + "and?",
            **{} if position is None else {"sequence": "s", "position": position, "who": "Ann"},
        )
        for position, repeats, _ in rows
    ]
    cosines = [cosine for *_, cosine in rows]
    hits = ranked(text, memories, cosines, alpha=alpha, weights=WEIGHTS | changed).values()
    scores = [each.score for each in hits]
    assert scores == sorted(scores, key=np.float32, reverse=True)  # the precision of the sort keys
    assert all(0 <= each <= 1 for each in scores)
    assert [sum(each.signals.values()) for each in hits] == pytest.approx(scores, abs=1e-5)
