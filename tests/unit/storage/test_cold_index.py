"""The segments and files of the cold index, without a database."""

from __future__ import annotations

import os
import random
from collections.abc import Callable, Sequence
from pathlib import Path
from threading import Thread
from typing import Any

import msgspec
import numpy as np
import pytest
from numpy.typing import NDArray

from storage import row_table
from storage.cold import segment as segments
from storage.cold.cold_marks import ColdMarks
from storage.cold.entries import Entry, TextTotals, segment_of, user_label
from storage.cold.files import MANIFEST, Progress, count_keys
from storage.cold.index import ColdIndex
from storage.cold.parts import Selection, sample_accuracy
from storage.cold.segment import Damaged, key_of_id, keys_of_ids
from storage.filters import NO_FILTERS, Filters
from storage.hot.graph import HotGraph
from storage.hot.settings import HotSettings
from storage.kernels.search import rank
from storage.kernels.tables import Part, Scope
from storage.kernels.vectors import nearest
from storage.model import MemoryKind, Resident, Viewer, Visibility
from storage.text.terms import key_of, query_words
from storage.users import EVERYONE, GENERAL, UserView
from tests.support import hits

DIMENSION = 128
AGENT, OTHER = b"agent number one", b"agent number two"
NOW = 1_700_000_000_123
PROGRESS = Progress("database", "1:1:", None)


def vector(number: int) -> NDArray[np.float32]:
    """A unit vector in one of 40 topics."""
    made = np.random.default_rng(number % 40).standard_normal(DIMENSION)
    made += np.random.default_rng(1_000 + number).standard_normal(DIMENSION)
    return np.asarray(made / np.linalg.norm(made), np.float32)


def entry(number: int, agent: bytes = AGENT, user_id: str | None = None) -> Entry:
    text = f"note unique{number} about topic{number % 7}"
    return Entry(b"memory%010d" % number, agent, None, text, vector(number), user_id=user_id)


def opened(folder: Path, *batches: Sequence[Entry]) -> ColdIndex:
    """The index in a folder, with one more file for each batch."""
    index = ColdIndex(folder, "model", DIMENSION)
    index.open()
    index.progress = PROGRESS
    for batch in batches:
        index.apply(keys_of_ids(each.id for each in batch), batch)
        index.save()
    return index


def parts(
    index: ColdIndex, users: UserView = GENERAL, filters: Filters = NO_FILTERS, agent: bytes = AGENT
) -> list[Part]:
    return Selection(Viewer(agent, users=users), filters, False, False).parts(index.readable())


def by_vector(found: Sequence[Part], query: NDArray[np.float32], count: int) -> list[bytes]:
    return [part.ids[row].tobytes() for part, row, _ in nearest(Scope(found, 0), query, count)]


def by_words(index: ColdIndex, text: str, users: UserView = GENERAL) -> dict[bytes, float]:
    found = hits.by_words(parts(index, users), query_words(text))
    return {part.ids[row].tobytes(): score for part, row, score in found}


def resident(number: int) -> Resident:
    return Resident(entry(number).id, MemoryKind.CELL, AGENT, None, Visibility.GLOBAL, "text", 0)


def traces(index: ColdIndex, number: int) -> list[str]:
    """What the files contain of an entry."""
    data = b"".join(each.read_bytes() for each in index.folder.path.iterdir())
    made = entry(number)
    code = np.rint(vector(number) / (np.abs(vector(number)).max() / np.float32(127)))
    parts = {
        "id": made.id,
        "key": np.int64(key_of_id(made.id)).tobytes(),
        "code": code.astype(np.int8).tobytes(),
        "word": np.int64(key_of(f"unique{number}")).tobytes(),
    }
    return [name for name, part in parts.items() if part in data]


@pytest.fixture
def index(tmp_path: Path) -> ColdIndex:
    return opened(tmp_path, [*map(entry, range(60))], [*map(entry, range(60, 120))])


@pytest.mark.slow
def test_the_scan_finds_the_nearest_and_compares_a_user_exactly(tmp_path: Path) -> None:
    entries = [entry(n, user_id="ann" if n % 2 else None) for n in range(5_000)]
    index, vectors = opened(tmp_path, entries), np.array([each.vector for each in entries])
    found, everyone = 0, parts(index, EVERYONE)
    assert [(each.table.has_signs, each.is_exact) for each in everyone] == [(True, False)]
    for query in map(vector, range(9_000, 9_020)):
        best = {entries[at].id for at in np.argsort(-(vectors @ query))[:10]}
        found += len(best.intersection(by_vector(everyone, query, 14)))
    assert found >= 196
    (own,) = parts(index, UserView("ann", general=False))
    assert (own.visible, own.is_exact) == (2_500, True)
    recall, compared = sample_accuracy(index.segments, random.Random(1))
    assert (recall >= 0.9, compared < 1_000) == (True, True)


def test_a_readers_cached_view_serves_no_other_and_follows_removals(index: ColdIndex) -> None:
    def found(**how: Any) -> int:
        return len(by_vector(parts(index, **how), vector(0), 200))

    assert [found(), found(), found(agent=OTHER)] == [120, 120, 0]
    assert found(filters=Filters(tags=frozenset({"none"}))) == 0
    assert found(users=UserView("ann", general=False)) == 0
    index.wipe([entry(3).id])
    assert found() == Scope(parts(index), 0).visible == 119
    assert by_words(index, "unique3") == {}


def test_a_large_hot_graph_is_scanned() -> None:
    graph = HotGraph(DIMENSION, HotSettings(exact_limit=0, m=2, ef_construction=2), lambda: 0)
    vectors = np.array([*map(vector, range(2_000))])
    residents = [*map(resident, range(len(vectors)))]
    for part in (slice(600), slice(600, None)):  # the second part grows the table
        graph.insert(residents[part], vectors[part])
        graph.search(vectors[0], 1)
    graph.purge([residents[5].id], rebuild=False)
    vectors[5] = 0
    for query in map(vector, range(9_000, 9_010)):
        best = np.argsort(-(vectors @ query))[:10]
        assert [hit.resident for hit in graph.search(query, 10)] == [residents[at] for at in best]
    assert graph._state.rows.signs is not None
    assert not graph._state.rows.signs.bits[:, 5].any()


def test_other_users_change_neither_hits_nor_scores(tmp_path: Path) -> None:
    own = [entry(n, user_id="ann" if n < 5 else None) for n in range(100)]
    others = [entry(n, user_id="bob") for n in range(100, 110)]
    alone, together = opened(tmp_path / "a", own), opened(tmp_path / "b", [*own, *others])
    for users in (GENERAL, UserView("ann"), UserView("ann", general=False)):
        assert by_words(together, "topic3", users) == by_words(alone, "topic3", users) != {}


@pytest.mark.parametrize("most_moved", [0, 1_000])
def test_only_the_rows_that_are_not_resident_are_searched(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, most_moved: int
) -> None:
    monkeypatch.setattr("storage.hot.state.MOST_MOVED", most_moved)
    index = opened(tmp_path, [entry(n, user_id=(None, "ann", "bob")[n % 3]) for n in range(90)])
    graph = HotGraph(DIMENSION, HotSettings(), lambda: 0)
    marks = ColdMarks(index, graph.searcher)
    selection = Selection(Viewer(AGENT, users=UserView("ann")), NO_FILTERS, False, True)
    for added, evicted in ((range(20), ()), (range(20, 80), range(10)), (range(5), range(30, 80))):
        graph.insert([*map(resident, added)], np.array([*map(vector, added)]))
        graph.evict(entry(n).id for n in evicted)
        with graph.searcher.lock:
            found = selection.parts(marks.segments())
        cold = [entry(n).id for n in range(90) if n % 3 < 2 and entry(n).id not in graph]
        assert sorted(by_vector(found, vector(0), 90)) == cold
        assert (
            sorted(x.ids[row].tobytes() for x, row, _ in hits.by_words(found, [("note",)])) == cold
        )
        assert Scope(found, 0).visible == len(cold)


def test_merged_and_reopened_files_answer_alike(index: ColdIndex) -> None:
    index.apply(keys_of_ids([entry(3).id]), [entry(3, OTHER)])
    index.save()
    before = by_words(index, "topic3 unique10")
    assert entry(3).id not in before
    assert max(before, key=before.__getitem__) == entry(10).id
    while index.merge():
        continue
    again = opened(index.folder.path)
    assert (again.rows, len(again.files) < 3) == (120, True)
    assert by_words(again, "topic3 unique10") == before


def test_a_wiped_memory_is_in_no_file_and_the_others_stay(index: ColdIndex) -> None:
    assert traces(index, 7) == ["id", "key", "code", "word"]
    order = random.Random(1).sample(range(120), 120)
    for done in range(0, 120, 24):
        index.wipe([entry(n).id for n in order[done : done + 24]])
        left = order[done + 24 :]
        assert [traces(index, n) for n in order[done : done + 24]] == [[]] * 24
        assert by_words(opened(index.folder.path), "note").keys() == {entry(n).id for n in left}
        assert all(by_words(index, f"unique{n}").keys() == {entry(n).id} for n in left[:20])
    assert [count_keys(each.path, [], key_of_id(AGENT)) for each in index.files] == [0, 0]


@pytest.mark.parametrize("is_interrupted", [False, True])
def test_the_columns_of_a_row_survive_a_merge_and_go_with_their_memory(
    tmp_path: Path, is_interrupted: bool
) -> None:
    text = "did I feed the zebra yesterday?"
    turn = msgspec.structs.replace(
        entry(0),
        who="Ann",
        sequence="talk",
        position=77,
        tags=("zoo", "food"),
        source_id="talk:77",
        type="turn",
        metadata='{"repository":"zoo"}',
        is_global=False,
        text=text,
        created_ms=NOW,
        expires_ms=NOW + 1,
    )
    index = opened(tmp_path, [turn, *map(entry, range(1, 30))], [*map(entry, range(30, 60))])
    assert index.merge()
    (file,) = index.files
    _, rows = file.find(keys_of_ids([turn.id]))
    (described,) = row_table.described_rows(file.table, rows)
    assert all(described.tolist())
    values = [described[name].tobytes() for name in row_table.COLUMNS if name != "positions"]
    assert all(each in file.path.read_bytes() for each in values)
    if is_interrupted:
        file.hide(rows)
        (file,) = opened(tmp_path).files
    else:
        index.wipe([turn.id])
    assert not any(row_table.described_rows(file.table, rows)[0].tolist())
    assert not any(each in file.path.read_bytes() for each in values)


def test_the_label_of_a_user_goes_with_the_last_memory(tmp_path: Path) -> None:
    index = opened(tmp_path, [entry(n, user_id=f"user{n % 3}") for n in range(30)])
    label = np.int64(user_label("user1")).tobytes()
    assert label in index.files[0].path.read_bytes()
    index.wipe([entry(n).id for n in range(1, 30, 3)])
    assert label not in index.files[0].path.read_bytes()


@pytest.mark.parametrize("calls", range(3))
def test_a_wipe_that_a_crash_interrupted_is_finished_at_the_start(
    index: ColdIndex, monkeypatch: pytest.MonkeyPatch, calls: int
) -> None:
    blank, left = segments._blank_keys, iter(range(calls))

    def crashing(keys: NDArray[np.int64], places: NDArray[np.intp]) -> None:
        next(left)
        blank(keys, places)

    with monkeypatch.context() as patch:
        patch.setattr(segments, "_blank_keys", crashing)
        with pytest.raises(StopIteration):
            index.wipe([entry(7).id, entry(70).id])
    again = opened(index.folder.path)
    assert (again.rows, traces(again, 7), traces(again, 70)) == (118, [], [])


def test_an_erasure_interrupts_a_merge_that_copies_its_rows(index: ColdIndex) -> None:
    erasure = Thread(target=index.wipe, args=([entry(7).id],))

    def erase_meanwhile() -> None:
        if index.writing in index.folder.names() and erasure.ident is None:
            erasure.start()
            while not index._interrupts and erasure.is_alive():
                erasure.join(0.001)

    assert not index.merge(erase_meanwhile)
    erasure.join(30)
    assert (traces(index, 7), index.stray_files(), len(index.files)) == ([], [], 2)


def test_a_row_that_is_replaced_during_a_merge_stays_replaced(index: ColdIndex) -> None:
    assert index.merge(lambda: index.apply(keys_of_ids([entry(7).id]), []))
    index.wipe()
    assert (index.rows, traces(index, 7)) == (119, [])


def test_damage_to_any_array_is_noticed(index: ColdIndex) -> None:
    file = index.files[0]
    for name in file.sizes.layout():
        raw = getattr(file, name).reshape(-1).view(np.uint8)
        raw[len(raw) // 2 + 1] ^= 4
        with pytest.raises(Damaged):
            opened(index.folder.path)
        raw[len(raw) // 2 + 1] ^= 4
    assert opened(index.folder.path).rows == 120


@pytest.mark.parametrize("only_cold", [False, True])
def test_a_file_that_is_damaged_while_it_is_mapped_gives_an_answer_or_an_error(
    only_cold: bool,
) -> None:
    """A search reads a file before its checksums are verified again."""
    entries = [
        msgspec.structs.replace(
            entry(n, user_id="ann" if n % 3 else None),
            who="Ann",
            sequence="talk",
            position=n,
            tags=["a"],
        )
        for n in range(60)
    ]
    rng, errors = np.random.default_rng(1), set()
    segment = segment_of(entries, DIMENSION, TextTotals())
    segment.marks.is_cold = np.ones(segment.size, np.bool_)
    how = {
        "vector": vector(1),
        "alpha": 0.5,
        "periods": [(0, 5)],
        "speakers": [1],
        "is_plain": False,
    }
    viewer = Viewer(AGENT, users=UserView("ann"))
    for name in segment.sizes.layout():
        array = getattr(segment, name)
        values, bits = array.reshape(-1).view(f"u{array.itemsize}"), 8 * array.itemsize
        for turn, value in enumerate([0, 1 << bits - 1, (1 << bits - 1) - 1, (1 << bits) - 1] * 6):
            whole, segment.views = values.copy(), {}
            values[rng.random(len(values)) < (0.02, 0.5, 1)[turn % 3]] = value
            filters = Filters(tags=frozenset("a")) if turn >= 12 else NO_FILTERS
            try:
                found = Selection(viewer, filters, False, only_cold).parts([segment])
                ranking = rank(
                    Scope(found, 0), hits.query_of(query_words("note topic3"), 60, **how)
                )
            except (Damaged, IndexError):
                errors.add(name)
            else:
                assert all(0 <= row < 60 for _, row, *_ in ranking.hits)
            values[:] = whole
    assert errors >= {"offsets", "documents", "starts", "classes"}


@pytest.mark.parametrize(
    "damage", [Path.unlink, lambda path: os.truncate(path, 10), lambda path: path.write_bytes(b"x")]
)
def test_a_missing_or_cut_file_is_noticed(index: ColdIndex, damage: Callable[[Path], None]) -> None:
    damage(index.files[0].path)
    for notice in (index.verify, lambda: opened(index.folder.path)):
        with pytest.raises(Damaged):
            notice()


def test_files_of_a_crashed_merge_are_deleted_at_the_start(index: ColdIndex) -> None:
    names = index.folder.names()
    for name in ("unfinished.segment", f".{MANIFEST}.new"):
        (index.folder.path / name).write_bytes(b"left")
    assert index.stray_files() == ["unfinished.segment"]
    assert opened(index.folder.path).folder.names() == names
