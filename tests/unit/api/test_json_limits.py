"""The size of a JSON text is judged without parsing it."""

from __future__ import annotations

import json
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node import json_limits
from node.json_limits import too_deep, too_many_elements, too_many_values

TEXTS = st.text('"\\[]{},aé', max_size=4)
VALUES = st.recursive(
    st.none() | st.integers() | TEXTS,
    lambda inner: st.lists(inner, min_size=1) | st.dictionaries(TEXTS, inner, min_size=1),
)


def counted(value: Any) -> tuple[int, int, int]:
    """The elements, the values and the depth."""
    if not isinstance(value, list | dict):
        return int(isinstance(value, str)), 1, 0
    is_object = isinstance(value, dict)
    parts = value.values() if is_object else value
    elements, values, depths = zip(*map(counted, parts), strict=True)
    return 1 + sum(elements) + is_object * len(value), 1 + sum(values), 1 + max(depths)


@given(st.lists(VALUES, min_size=1))
def test_each_limit_admits_exactly_as_much_as_it_states(value: list[Any]) -> None:
    raw = json.dumps(value, ensure_ascii=False).encode()
    elements, values, depth = counted(value)
    assert not too_many_elements([raw], elements)
    assert too_many_elements([raw], elements - 1)
    assert not too_many_values(raw, values)
    assert too_many_values(raw, values - 1)
    spare = json_limits.MAX_DEPTH - depth
    assert not too_deep(b"[" * spare + raw)
    assert too_deep(b"[" * (spare + 1) + raw)


def test_an_open_string_does_not_hide_the_next_line() -> None:
    assert too_many_elements([b'"', b"[[], []]"], 2)


@pytest.mark.parametrize(("part", "is_refused"), [(b"[],", True), (b"[1],", False)])
def test_a_long_text_needs_four_bytes_for_each_element(part: bytes, is_refused: bool) -> None:
    raw = b"[%b1234]" % (part * 300_000)
    assert bool(too_many_elements([raw], json_limits.MAX_BULK_ELEMENTS)) == is_refused
