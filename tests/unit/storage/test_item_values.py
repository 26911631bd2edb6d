"""The stored forms of items: values come back exactly, and only chosen fields are searched."""

from __future__ import annotations

import json
import tracemalloc
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from storage.errors import ContentTooLarge, InvalidInput
from storage.items.values import item_content, item_options, namespace_text, value_text

VALUES = st.recursive(
    st.none()
    | st.booleans()
    | st.integers()
    | st.floats(allow_nan=False, allow_infinity=False)
    # Cs: lone surrogates, which UTF-8 does not have
    | st.text(st.characters(exclude_categories=["Cs"])),
    lambda inner: (
        st.lists(inner, max_size=3) | st.dictionaries(st.text("ab.é\0"), inner, max_size=3)
    ),
    max_leaves=8,
)
REPORT = {
    "title": "Roof",
    "parts": [{"text": "It leaks"}, {"text": "It was  mended"}],
    "cost": 41.5,
    "owner": {"name": "ann"},
}


@given(st.dictionaries(st.text("xyz"), VALUES, max_size=4))
def test_every_json_object_comes_back_as_it_was_put(value: dict[str, Any]) -> None:
    stored = item_content(value_text(value), None)
    assert json.loads(stored.given) == value
    stored.storage.encode()
    assert "\x00" not in stored.given + stored.storage


@pytest.mark.parametrize(
    ("value", "index", "searched"),
    [
        ({"text": "I like  pizza"}, None, "I like pizza"),
        ({"theme": "dark", "size": 12}, None, "theme: dark size: 12"),
        (REPORT, ("title",), "Roof"),
        (REPORT, ("$.owner.name",), "ann"),
        (REPORT, ("parts[*].text", "owner.name"), "It leaks It was mended ann"),
        (REPORT, ("parts[1].text", "parts[7].text", "missing.name", "title.x"), "It was mended"),
        (REPORT, ("$",), "Roof It leaks It was mended 41.5 ann"),
        (REPORT, (), ""),
        ({"a": None, "b": " "}, None, ""),
        ({"a": "x\0y"}, None, "x y"),
    ],
)
def test_the_chosen_fields_are_searched(
    value: dict[str, Any], index: tuple[str, ...] | None, searched: str
) -> None:
    assert item_content(value_text(value), item_options(index, None)).storage == searched


@pytest.mark.parametrize("index", ["$", {}, ["$"] * 33, [1], ["a["]])
def test_options_from_elsewhere_are_checked(index: object) -> None:
    with pytest.raises(InvalidInput, match=r"^index "):
        item_content('{"a":1}', json.dumps({"index": index}))


@pytest.mark.parametrize("path", ["$", "a[*]", "a[*].b"])
def test_paths_that_pass_over_a_value_again_and_again_are_refused(path: str) -> None:
    value = value_text({"a": [{}] * 1_000})
    assert item_content(value, item_options([path], None)).storage == ""
    with pytest.raises(InvalidInput, match=r"^index visits more than 4007 parts of the value$"):
        item_content(value, item_options([path] * 32, None))


def test_each_column_of_a_table_can_have_a_path() -> None:
    value = value_text({"rows": [{f"c{column}": 0 for column in range(32)}] * 200})
    options = item_options([f"rows[*].c{column}" for column in range(32)], None)
    assert item_content(value, options).storage.count("0") == 32 * 200


def test_a_text_above_the_limit_is_not_parsed() -> None:
    with pytest.raises(ContentTooLarge):
        item_content("[" * 11, None, max_bytes=10)


def test_a_large_value_is_searched_by_its_beginning() -> None:
    value = {"numbers": list(range(100_000, 200_000))}
    stored = item_content(value_text(value), item_options(["$"] * 32, None))
    assert 60_000 < len(stored.storage) <= 1 << 16
    assert stored.storage.startswith("100000 100001")


@pytest.mark.parametrize(
    "value",
    [[], "text", None, {"a": float("nan")}, {"a": float("inf")}, {"a": "\ud800"}, {"a": {1}}],
)
def test_what_json_does_not_have_is_refused(value: object) -> None:
    with pytest.raises(InvalidInput, match=r"^value "):
        value_text(value)


def nested(levels: int) -> dict[str, Any]:
    return {"{[": [nested(levels - 2)]} if levels > 1 else {"[" * 200: 1}


def test_a_value_has_at_most_100_levels() -> None:
    assert json.loads(value_text(nested(99))) == nested(99)
    for levels in (101, 900):
        with pytest.raises(InvalidInput, match="value is nested more than 100 levels"):
            value_text(nested(levels))


@pytest.mark.parametrize("text", ["", "{", "[1]", '{"a": 1e999}', '{"a": "\\ud800"}', "[" * 9_999])
def test_a_text_that_is_no_such_object_is_refused(text: str) -> None:
    with pytest.raises(InvalidInput, match=r"^value "):
        item_content(text, None)


@pytest.mark.parametrize("path", ["", ".", "a..b", "a[", "a[x]", "[*", "a.", "a[-]"])
def test_a_path_of_another_form_is_refused(path: str) -> None:
    with pytest.raises(InvalidInput, match=r"^index "):
        item_options([path], None)


@pytest.mark.parametrize("labels", [["a.b"], ["a", ""], ["x"] * 33, ["x" * 257], ["a\0"]])
def test_a_namespace_that_could_be_mistaken_for_another_is_refused(labels: list[str]) -> None:
    with pytest.raises(InvalidInput, match=r"^namespace "):
        namespace_text(labels)


def test_a_long_invalid_path_is_refused_without_backtracking() -> None:
    with pytest.raises(InvalidInput, match="must be paths"):
        item_options(["a" * 100_000 + "]"], None)


def test_an_index_that_is_no_list_is_refused_as_such() -> None:
    with pytest.raises(InvalidInput, match="index must be a list"):
        item_content('{"a":1}', '{"index":"a"}')


def test_a_long_name_is_not_copied_for_each_element_of_its_list() -> None:
    name = "k" * 10_000
    value = value_text({name: [1] * 3_000})
    tracemalloc.start()
    try:
        searched = item_content(value, None).storage
        assert tracemalloc.get_traced_memory()[1] < 10 << 20
    finally:
        tracemalloc.stop()
    assert (f"{name}: 1 " * 7)[: 1 << 16] == searched
