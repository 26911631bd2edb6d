"""The scoring function."""

from datetime import UTC, datetime

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from node.search.ranking.context import CONTEXT, context_signals
from node.search.ranking.question import NO_QUESTION, among, understand
from node.search.ranking.scoring import SIGNALS, Pool, score
from storage.model import Details, MemoryKind, Resident, Visibility

NOW = datetime(2026, 12, 23, tzinfo=UTC)


def column(*values):
    return np.array(values, np.float32)


def memory(text="text", agent=b"a", **details):
    given = Details(**details) if details else None
    created_ms = int(NOW.timestamp() * 1000)
    return Resident(
        b"", MemoryKind.CELL, agent, None, Visibility.GLOBAL, text, created_ms, details=given
    )


def test_a_note_scores_by_meaning_and_words_also_beside_turns():
    memories = [memory(), memory(), memory(sequence="s", position=0)]
    for context in (None, np.zeros((3, len(CONTEXT)), np.float32)):
        pool = Pool(memories, column(0.9, 0.5, 0), column(0, 1, 0), context)
        scored = score(pool, NO_QUESTION, 0.7, 2)
        assert [(each.place, round(each.score, 3)) for each in scored] == [(1, 0.65), (0, 0.63)]


def test_only_neighbours_of_the_same_sequence_and_agent_are_context():
    memories = [
        memory("your dog?", sequence="s", position=0),
        memory(sequence="s", position=1),
        memory(sequence="s", position=9),
        memory(sequence="t", position=1),
        memory(agent=b"b", sequence="s", position=1),
    ]
    match = column(1, 0, 0, 0, 0)
    signals = context_signals(memories, match, match, match[:, None], np.array([True]), 0.5)
    found = {name: (signals[:, at] > 0).tolist() for at, name in enumerate(CONTEXT)}
    assert found == {
        "neighbours": [True, True, False, False, False],
        "session": [True, True, True, False, False],
        "reply": [False, True, False, False, False],
        "exact": [True, False, False, False, False],
    }


@given(
    st.lists(st.tuples(st.booleans(), *[st.floats(0, 1, width=32)] * 6), min_size=1, max_size=40),
    st.sampled_from(["tea", "When did Ann drink tea today?"]),
    st.floats(0, 1),
    st.dictionaries(st.sampled_from([*SIGNALS]), st.sampled_from([0.0, 100.0])),
)
def test_scores_are_ordered_between_0_and_1_and_the_sum_of_their_shares(rows, text, alpha, changed):
    turn = {"sequence": "s", "position": 0, "who": "Ann"}
    memories = [memory("I had tea today " * 9, **turn if row[0] else {}) for row in rows]
    values = np.array([row[1:] for row in rows], np.float32)
    pool = Pool(memories, values[:, 0], values[:, 1], values[:, 2:])
    weights = {name: each.weight for name, each in SIGNALS.items()} | changed
    scored = score(pool, understand(text, NOW, among(["Ann"])), alpha, 10, weights)
    scores = [each.score for each in scored]
    assert scores == sorted(scores, reverse=True)
    assert all(0 <= each <= 1 for each in scores)
    assert [sum(each.signals.values()) for each in scored] == pytest.approx(scores, abs=1e-5)
