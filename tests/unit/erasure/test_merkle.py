"""The Merkle tree, compared with the recursive definition of RFC 9162."""

from __future__ import annotations

from hashlib import sha256

import pytest
from hypothesis import given
from hypothesis import strategies as st

from erasure.offline import hashes

LIMIT = 64
HASHES = [hashes.leaf_hash(b"entry%d" % n) for n in range(LIMIT)]


def defined_root(hashes: list[bytes]) -> bytes:
    if not hashes:
        return sha256(b"").digest()
    if len(hashes) == 1:
        return hashes[0]
    split = 1
    while split * 2 < len(hashes):
        split *= 2
    return sha256(b"\x01" + defined_root(hashes[:split]) + defined_root(hashes[split:])).digest()


ROOTS = [defined_root(HASHES[:size]) for size in range(LIMIT + 1)]


def test_root_equals_the_definition_for_every_size() -> None:
    assert [hashes.root_of_hashes(HASHES[:size]) for size in range(LIMIT + 1)] == ROOTS


def test_leaves_of_many_records_are_those_of_each() -> None:
    key, rids = bytes(range(32)), ["", "4711", "ä" * 100]
    assert list(hashes.leaves(key, "pg.memories", rids)) == [
        hashes.leaf(key, "pg.memories", rid) for rid in rids
    ]


def test_frontier_has_the_root_after_each_append() -> None:
    frontier, found = hashes.Frontier(), []
    for hashed in HASHES:
        found.append(frontier.root)
        frontier = hashes.Frontier(frontier.size, frontier.peaks).append(hashed)
    assert [*found, frontier.root] == ROOTS


def test_frontier_has_the_root_however_the_leaves_are_split() -> None:
    found = {
        (size, hashes.Frontier().extend(HASHES[:cut]).extend(HASHES[cut:size]).root)
        for size in range(LIMIT + 1)
        for cut in range(size + 1)
    }
    assert found == set(enumerate(ROOTS))


def test_root_of_thousands_of_leaves_equals_the_definition() -> None:
    many = [hashes.leaf_hash(b"%d" % n) for n in range(3_333)]
    assert hashes.Frontier().extend(many[:5]).extend(iter(many[5:])).root == defined_root(many)


def test_frontier_that_does_not_fit_its_size_is_refused() -> None:
    with pytest.raises(ValueError, match="one hash for each set bit"):
        hashes.Frontier(3, (bytes(32),))


def test_inclusion_holds_for_every_leaf_of_every_size_and_for_no_other() -> None:
    for size in range(1, LIMIT + 1):
        for index in range(size):
            path = hashes.inclusion_path(HASHES[:size], index)
            assert hashes.verify_inclusion(HASHES[index], index, size, path, ROOTS[size])
            assert not hashes.verify_inclusion(
                HASHES[(index + 1) % LIMIT], index, size, path, ROOTS[size]
            )
            assert not hashes.verify_inclusion(
                HASHES[index], index, size, path, ROOTS[(size + 1) % LIMIT]
            )


def test_consistency_holds_for_every_pair_of_sizes() -> None:
    for second in range(1, LIMIT + 1):
        for first in range(1, second + 1):
            path = hashes.consistency_path(HASHES[:second], first)
            assert hashes.verify_consistency(first, second, ROOTS[first], ROOTS[second], path)


def test_consistency_with_another_old_tree_never_holds() -> None:
    for second in range(1, LIMIT + 1):
        for first in range(1, second + 1):
            path = hashes.consistency_path(HASHES[:second], first)
            other = hashes.leaf_hash(ROOTS[first])
            assert not hashes.verify_consistency(first, second, other, ROOTS[second], path)
            assert not hashes.verify_consistency(first, second, ROOTS[first], other, path)


@given(st.data())
def test_a_changed_path_never_holds(data: st.DataObject) -> None:
    size = data.draw(st.integers(2, LIMIT))
    index = data.draw(st.integers(0, size - 1))
    path = hashes.inclusion_path(HASHES[:size], index)
    at = data.draw(st.integers(0, len(path) - 1))
    changed = [*path[:at], hashes.leaf_hash(path[at]), *path[at + 1 :]]
    for bad in (changed, path[:-1], [*path, path[0]]):
        assert not hashes.verify_inclusion(HASHES[index], index, size, bad, ROOTS[size])


@given(st.data())
def test_a_changed_consistency_path_never_holds(data: st.DataObject) -> None:
    second = data.draw(st.integers(2, LIMIT))
    first = data.draw(st.integers(1, second - 1))
    path = hashes.consistency_path(HASHES[:second], first)
    at = data.draw(st.integers(0, len(path) - 1))
    changed = [*path[:at], hashes.leaf_hash(path[at]), *path[at + 1 :]]
    for bad in (changed, path[:-1], [*path, path[0]]):
        assert not hashes.verify_consistency(first, second, ROOTS[first], ROOTS[second], bad)


@given(
    st.integers(-3, 1 << 60),
    st.integers(-3, 1 << 60),
    st.lists(st.binary(min_size=32, max_size=32), max_size=70),
)
def test_verification_answers_for_any_numbers(first: int, second: int, path: list[bytes]) -> None:
    root = bytes(32)
    assert hashes.verify_inclusion(root, first, second, path, root) is False
    same = 0 < first == second and not path
    assert hashes.verify_consistency(first, second, root, root, path) is (
        same and second <= hashes.MAX_SIZE
    )


def test_proofs_outside_the_tree_are_refused() -> None:
    with pytest.raises(IndexError):
        hashes.inclusion_path(HASHES[:3], 3)
    for first in (0, 4):
        with pytest.raises(IndexError):
            hashes.consistency_path(HASHES[:3], first)
