"""Counts and roots of a tier, from the batches of its plan."""

from collections import Counter

from hypothesis import given
from hypothesis import strategies as st

from erasure.offline import hashes
from erasure.verification import TierRecords
from storage.rows.deletion.erasure_items import HELD, LeafBatch

# Zero bytes at either end are where strings of numpy differ from bytes.
LEAVES = st.builds(
    lambda first, last: bytes([first, *bytes(30), last]),
    st.sampled_from([0, 1, 127, 128, 255]),
    st.sampled_from([0, 32, 255]),
)
BATCHES = st.lists(
    st.tuples(st.sampled_from(["remove", "drop", HELD]), st.sets(LEAVES), st.booleans()), max_size=5
)


@given(BATCHES)
def test_each_record_counts_once_and_held_ones_are_not_removed(
    batches: list[tuple[str, set[bytes], bool]],
) -> None:
    plans = {leaf: plan for plan, leaves, _ in sorted(batches, reverse=True) for leaf in leaves}
    freed = sorted(leaf for leaf, plan in plans.items() if plan != HELD)

    made = TierRecords.of(
        [LeafBatch(plan, b"".join(sorted(leaves)), removed) for plan, leaves, removed in batches]
    )

    assert (made.by_plan, made.leaves) == (Counter(plans.values()), b"".join(freed))
    assert (made.removal.n, made.removal.root) == hashes.tier_root(freed)
    assert (made.plan.n, made.plan.root) == hashes.tier_root(plans)
    assert made.left == sum(len(ids) for plan, ids, done in batches if not done and plan != HELD)
