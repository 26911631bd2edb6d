"""What the hot graph derives from a memory serves only its viewers, and goes with it."""

from __future__ import annotations

import pickle

import msgspec
import numpy as np
import pytest

from storage import row_table
from storage.filters import NO_FILTERS
from storage.hot.access_mask import AccessMask, UserMask
from storage.hot.snapshot import SnapshotFolder, SnapshotOwner, SnapshotStamp
from storage.model import Details
from storage.text import terms, traits
from storage.words.user_words import packed_terms
from tests.support.hits import NOW, by_vector, by_words

TEXT = "did I feed the zebra yesterday?"


@pytest.fixture
def turn(resident):
    def make(number, who, user_id=None, agent=0, text=TEXT):
        details = Details(
            sequence=f"talk {number}",
            position=7,
            source_type="turn",
            source_id=f"turn {number}",
            metadata=f'{{"repository":"zoo {number}"}}',
            who=who,
            expires_ms=NOW + 1 + number,
            user_id=user_id,
            terms=user_id and packed_terms(text),
        )
        made = resident(number, agent, content=text)
        made = msgspec.structs.replace(made, type=f"t{number}", tags=("zoo", "food", f"t{number}"))
        return msgspec.structs.replace(made, created_ms=NOW - 1 - number, details=details)

    return make


@pytest.fixture
def restarted(graph, tmp_path):
    """A graph from the snapshot of another, and the bytes of that file."""

    def restart(hot):
        folder, again = SnapshotFolder(tmp_path, SnapshotOwner(b"n" * 16, "m", 8, 1)), graph()
        folder.write(hot, SnapshotStamp("7", 1, 2, 3, 4))
        again.restore(folder.read()[0])
        return again, folder.path.read_bytes()

    return restart


@pytest.mark.parametrize("is_restored", [False, True])
@pytest.mark.parametrize("user_id", [None, "ann"])
@pytest.mark.parametrize("removal", ["evict", "hide", "forget", "purge", "replace"])
@pytest.mark.slow
def test_nothing_derived_from_a_memory_stays_in_ram_or_in_the_snapshot(
    graph, turn, restarted, rng, removal, user_id, is_restored
):
    hot, secret = graph(), turn(2, "Quirina Xu", user_id)
    others = [turn(n, "Bob Xu", user_id, text="a plain note") for n in (1, 3)]
    hot.insert([others[0], secret, others[1]], rng.normal(size=(3, 8)))
    hot = restarted(hot)[0] if is_restored else hot
    (row,) = row_table.describe([secret])
    needles = [row[name].tobytes() for name in row_table.COLUMNS if name != "positions"]
    needles += [b"Quirina", *filter(None, [secret.details.terms])]

    def traces():
        state = hot._state
        kept = [vars(state.residents.speakers), state.residents.terms, state.rows.columns]
        places = pickle.dumps(kept), restarted(hot)[1]
        return [each in data for data in places for each in needles] + [b"quirina" in places[0]]

    assert all(traces()[:-1])
    if removal == "replace":
        hot.insert([msgspec.structs.replace(others[0], id=secret.id)], rng.normal(size=(1, 8)))
    else:
        getattr(hot, removal)([secret.id], **({"rebuild": False} if removal == "purge" else {}))
    assert not any(traces())
    assert hot.faulty(each.id for each in hot.residents()) == []
    hot.forget([each.id for each in hot.residents()])
    assert not any(vars(hot._state.residents.speakers).values())
    assert not any(each.any() for each in hot._state.rows.columns.values())


def test_an_erasure_empties_the_caches_that_describing_a_memory_fills(turn):
    row_table.describe([turn(1, "Ann")])
    caches = terms.cached_key, traits._read
    assert all(each.cache_info().currsize for each in caches)
    terms.clear_caches()
    assert not any(each.cache_info().currsize for each in caches)


@pytest.mark.parametrize("name", row_table.COLUMNS)
def test_a_column_that_differs_from_its_record_is_a_fault(graph, turn, rng, name):
    hot, records = graph(), [turn(n, "Ann") for n in range(40)]
    hot.insert(records, rng.normal(size=(40, 8)))
    hot._state.rows.columns[name][hot.searcher.rows_of([records[35].id])] ^= 1
    assert hot.faulty([b"no such memory..", *(each.id for each in records)]) == [records[35].id]


@pytest.mark.parametrize("is_restored", [False, True])
@pytest.mark.parametrize("user_id", [None, "ann", "bob", "nobody"])
@pytest.mark.parametrize("agent", [0, 1])
@pytest.mark.slow
def test_vectors_words_and_speakers_are_those_of_the_viewers_agent_and_user(
    graph, turn, restarted, rng, agent, user_id, is_restored
):
    hot, users = graph(exact_limit=0), (None, "ann", "bob")
    records = [turn(n, f"Dr {n % 12}", users[n % 3], n % 2) for n in range(120)]
    hot.insert(records, rng.normal(size=(120, 8)))
    hot = restarted(hot)[0] if is_restored else hot
    mask = AccessMask(lambda one: one.agent_id[-1] == agent and one.user_id is None)
    if user_id is not None:
        own = AccessMask(lambda one: one.agent_id[-1] == agent and one.user_id is not None)
        mask = UserMask(mask, own, user_id)
    seen = [x for x in records if x.agent_id[-1] == agent and x.user_id in (None, user_id)]
    assert {hit.resident for hit in by_vector(hot, np.ones(8), 120, mask)} == {*seen}
    assert hot.searcher.speakers(["dr"], mask) == {each.details.who for each in seen}
    found = by_words(hot.searcher.parts(mask, NO_FILTERS), [("zebra",)])
    assert {part.records[row] for part, row, _ in found} == {x for x in seen if x.user_id}
