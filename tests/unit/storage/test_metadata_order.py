"""An index of ordered labels never misses a value that satisfies a comparison."""

from hypothesis import given
from hypothesis import strategies as st

from storage.hot.range_index import RangeIndex
from storage.metadata import ORDERS, conditions_text, matches, metadata_text
from storage.metadata_order import ordered_labels, required_ranges

VALUES = st.one_of(
    st.integers(-(10**400), 10**400),
    st.integers(-3, 3),
    st.floats(allow_nan=False, allow_infinity=False),
    st.text(st.characters(codec="utf-8", exclude_characters="\0"), max_size=6),
    st.text("012-T:", max_size=60),
)


def rows_within(index, conditions):
    return set(index.rows_within(required_ranges(conditions), None).tolist())


@given(st.lists(VALUES, max_size=12), st.sampled_from(sorted(ORDERS)), VALUES, st.data())
def test_every_matching_row_is_found_after_removals(values, comparison, bound, data):
    stored = {row: metadata_text({"at": each, "other": 1}) for row, each in enumerate(values)}
    index = RangeIndex()
    for row, metadata in stored.items():
        index.add(row, ordered_labels(metadata))
    for row in data.draw(st.lists(st.integers(0, 12))):
        index.remove(row)
        stored.pop(row, None)
        if data.draw(st.booleans()):
            stored[row] = metadata_text({"at": data.draw(VALUES)})
            index.add(row, ordered_labels(stored[row]))
    conditions = conditions_text({"at": {comparison: bound}})
    matching = {row for row, metadata in stored.items() if matches(metadata, conditions)}
    assert matching <= rows_within(index, conditions) <= stored.keys()
    assert len(index) == sum(len(ordered_labels(each)) for each in stored.values())


def test_days_and_seconds_are_told_apart():
    index = RangeIndex()
    for row in range(28):
        values = {"day": f"2026-02-{row + 1:02}T10:00:00Z", "at": 1_770_000_000 + row}
        index.add(row, ordered_labels(metadata_text(values)))
    days = {"day": {"$gte": "2026-02-10", "$lt": "2026-02-13"}}
    assert rows_within(index, conditions_text(days)) - {12} == {9, 10, 11}
    assert rows_within(index, conditions_text({"at": {"$lte": 1_770_000_001}})) == {0, 1}
    assert rows_within(index, conditions_text({"at": {"$lte": "9"}})) == set()
