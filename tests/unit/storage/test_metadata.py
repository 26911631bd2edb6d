"""Metadata of memories: what is accepted, and what conditions mean."""

from __future__ import annotations

import json
from typing import Any

import pytest

from storage.errors import InvalidInput
from storage.metadata import (
    MAX_BYTES,
    conditions_object,
    conditions_text,
    matches,
    merged_metadata,
    metadata_object,
    metadata_text,
    parse_conditions,
    parse_metadata,
)


def nested(levels: int) -> Any:
    return {"a": nested(levels - 1)} if levels else 1


def test_an_object_comes_back_with_its_order_and_numbers() -> None:
    given = {"b": [1, 2.5, 1e300, True, None], "a": {"é": "two  spaces\n"}}
    text = metadata_text(given)
    assert json.dumps(metadata_object(text)) == json.dumps(given)
    assert parse_metadata(text) == text


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ([1], "must be an object"),
        ({"a": float("nan")}, "a value that is not JSON-serialisable"),
        ({"a": float("inf")}, "a value that is not JSON-serialisable"),
        ({"a": {1, 2}}, "a value that is not JSON-serialisable"),
        ({"a": "\x00"}, "cannot be stored"),
        ({"\ud800": 1}, "cannot be stored"),
        ({"a": "é" * (MAX_BYTES // 2)}, "exceeds 16384 bytes"),
        (nested(9), "more than 8 levels"),
    ],
)
def test_what_no_row_can_hold_is_refused(given: Any, message: str) -> None:
    with pytest.raises(InvalidInput, match=message):
        metadata_text(given)


def test_the_limits_themselves_are_accepted() -> None:
    assert len(metadata_text({"a": "x" * (MAX_BYTES - 8)})) == MAX_BYTES
    assert metadata_object(metadata_text(nested(8))) == nested(8)


@pytest.mark.parametrize("text", ["", "{", "[1]", '{"a":1e999}', "x" * 40_000, "[" * 20_000])
def test_text_that_is_no_object_is_refused(text: str) -> None:
    with pytest.raises(InvalidInput):
        parse_metadata(text)


@pytest.mark.parametrize(
    ("given", "wanted", "expected"),
    [
        ({"a": 1}, {"a": 1.0}, True),
        ({"a": True}, {"a": 1}, False),
        ({"a": [1, {"b": True}]}, {"a": [1, {"b": True}]}, True),
        ({"a": [1, {"b": True}]}, {"a": [1, {"b": 1}]}, False),
        ({"a": {"b": 1, "c": 2}}, {"a": {"c": 2, "b": 1}}, True),
        ({}, {"a": None}, True),
        ({}, {"a": {"$ne": 1}}, True),
        ({"a": 1}, {"a": {"$ne": 1}}, False),
        ({"a": 1}, {"a": {"$eq": 1}}, True),
        ({"a": 2}, {"a": {"$eq": 1}}, False),
        ({"a": 2}, {"a": {"$gt": 1, "$lte": 2}}, True),
        ({"a": 2}, {"a": {"$gt": 2}}, False),
        ({"a": "2026-08-01"}, {"a": {"$gte": "2026"}}, True),
        ({"a": "Z"}, {"a": {"$lt": "a"}}, True),
        ({"a": "3"}, {"a": {"$gt": 1}}, False),
        ({"a": True}, {"a": {"$gte": 0}}, False),
        ({}, {"a": {"$lt": 1}}, False),
        ({"a": 1, "b": 2}, {"a": 1, "b": 3}, False),
    ],
)
def test_conditions(given: dict[str, Any], wanted: dict[str, Any], expected: bool) -> None:
    assert matches(metadata_text(given) or None, conditions_text(wanted)) is expected


@pytest.mark.parametrize(
    "wanted",
    [{"a": {"$has": [1]}}, {"a": {"$gt": True}}, {"a": {"$gt": None}}, {"a": {"$gt": 1, "b": 2}}],
)
def test_other_comparisons_are_refused(wanted: dict[str, Any]) -> None:
    with pytest.raises(InvalidInput):
        conditions_text(wanted)


def test_a_value_in_a_condition_is_at_most_as_deep_as_one_in_metadata() -> None:
    deepest = json.loads("[" * 7 + "]" * 7)
    conditions = conditions_text({"a": deepest})
    assert parse_conditions(conditions_object(conditions)) == conditions
    with pytest.raises(InvalidInput, match="more than 8 levels"):
        conditions_text({"a": [deepest]})


def test_conditions_do_not_grow_when_they_are_written_for_a_peer() -> None:
    conditions = conditions_text({"a": [0] * 8_000})
    assert len(conditions_object(conditions)) == len(conditions)


def test_a_merge_has_the_keys_of_both_and_the_new_values() -> None:
    old, new = metadata_text({"a": 1, "b": 1}), metadata_text({"b": 2, "c": 2})
    assert merged_metadata(old, new) == metadata_text({"a": 1, "b": 2, "c": 2})
    assert merged_metadata(old, None) == old


def test_too_many_parts_are_refused_before_all_are_checked() -> None:
    with pytest.raises(InvalidInput, match="exceeds 16384 bytes"):
        metadata_text({"a": [[0] * 6_000] * 3, "b": "\x00"})
