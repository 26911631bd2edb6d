"""Input from strangers: what fits, and how the rest is told."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from types import MappingProxyType
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pydantic_core import PydanticCustomError

from node.api.inputs import adapter, parse, parse_json, parse_query
from node.api.table import OPERATIONS
from node.memory.operations.reads import GetManyInput, ListInput, read_cursor, write_cursor
from node.memory.operations.writes import BatchInput, MemoryInput, RememberInput
from node.search.operations.recall import RecallInput, SearchQuery
from storage.errors import InvalidInput
from storage.model import SortKey


def refusal(data: dict[str, Any]) -> str:
    with pytest.raises(InvalidInput) as refused:
        parse(MemoryInput, data)
    return str(refused.value)


@pytest.mark.parametrize(
    ("field", "value", "reason"),
    [
        ("content", None, "content is required"),
        ("content", 7, "content must be a string, not 7"),
        (
            "ttl_seconds",
            "soon",
            'ttl_seconds must be a number of seconds from 0.001 to 3153600000, not "soon"',
        ),
        (
            "expires_at",
            "soon",
            'expires_at must be a date or time like 2026-08-01T12:00:00Z, not "soon"',
        ),
        (
            "expires_at",
            7,
            "expires_at must be a date or time like 2026-08-01T12:00:00Z, not 7",
        ),
        ("expires_at", "2026-01-01T00:00:00", "expires_at must include a time zone"),
        (
            "expires_at",
            "9999-12-31T23:59:59-12:00",
            'expires_at must be a time from 1970 to 8999, not "9999-12-31T23:59:59-12:00"',
        ),
        (
            "created_at",
            "1900-01-01T00:00:00Z",
            'created_at must be a time from 1970 to 8999, not "1900-01-01T00:00:00Z"',
        ),
        ("importance", "high", 'importance must be a number, not "high"'),
        ("pinned", "yes", 'pinned must be true or false, not "yes"'),
        ("visibility", "public", 'visibility must be global, private or archived, not "public"'),
        ("tags", [1], "tags[0] must be a string, not 1"),
        ("content", ["my secret"], "content must be a string, not a list"),
        ("metadata", "my secret", "metadata must be an object, not a string"),
        ("agent_id", "x" * 300, "agent_id must have at most 256 characters, not 300"),
        ("pinned", "t" * 64, "pinned must be true or false, not a string of 64 characters"),
        ("pinned", "\x1b\ud800", 'pinned must be true or false, not "??"'),
        ("a\x1b]0;x", 1, "unknown field: a?]0;x"),
    ],
)
def test_what_does_not_fit_is_named(field: str, value: Any, reason: str) -> None:
    assert refusal({"content": "x"} | {field: value}) == reason


def test_a_missing_field_is_named() -> None:
    assert refusal({}) == "content is required"


def test_tags_come_as_a_list_or_with_commas() -> None:
    listed = parse(MemoryInput, {"content": "x", "tags": ["a", "b,c"]})
    joined = parse(MemoryInput, {"content": "x", "tags": " a, b ,,"})
    assert listed.tags == ("a", "b,c")
    assert joined.tags == ("a", "b")


@pytest.mark.parametrize(
    ("text", "limit"), [("7", 7), ("0", 1), ("51", 50), ("x", 10), ("9" * 5000, 10)]
)
def test_a_number_in_a_query_is_moved_into_its_bounds(text: str, limit: int) -> None:
    assert parse(SearchQuery, {"q": "x", "limit": text}).limit == limit


@pytest.mark.parametrize(
    "raw",
    [b"{", b"nul", b"\xff", b'{"a": NaN}', b'{"a": 1e', b"1" * 5000],
)
def test_a_body_that_is_no_json_is_refused(raw: bytes) -> None:
    with pytest.raises(InvalidInput, match="the body is not valid JSON"):
        parse_json(raw)


@pytest.mark.parametrize("raw", [b"", b"  ", b"[]", b"7", b'"x"', b"null", b"{}"])
def test_a_body_without_an_object_is_an_empty_one(raw: bytes) -> None:
    assert parse_json(raw) == {}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
def test_a_body_may_be_nested_200_levels_deep(encoding: str) -> None:
    assert parse_json(("[" * 200 + '"\u2200["' + "]" * 200).encode(encoding)) == {}
    with pytest.raises(InvalidInput, match="the body is nested deeper than the limit of 200"):
        parse_json(('["\u2200",' + "[" * 200 + "]" * 201).encode(encoding))


@pytest.mark.parametrize("tags", [[1] * 100_000, "a," * 100_000], ids=["numbers", "text"])
def test_too_many_tags_are_refused_before_each_is_checked(tags: object) -> None:
    with pytest.raises(InvalidInput, match=r"^tags has more than 64 items$"):
        parse(RememberInput, {"content": "x", "tags": tags})


def test_no_list_of_an_input_gets_an_error_for_each_of_any_number_of_items() -> None:
    def unbounded(schema: Any, name: str) -> Iterator[str]:
        if isinstance(schema, dict):
            item = schema.get("items_schema") or schema.get("values_schema")
            is_bounded = "max_length" in schema or schema.get("fail_fast")
            if schema.get("type") in ("list", "dict") and item != {"type": "any"}:
                yield from () if is_bounded else (name,)
            name = schema["name"] if schema.get("type") == "dataclass-field" else name
            schema = [part for key, part in schema.items() if key != "metadata"]
        for part in schema if isinstance(schema, list) else ():
            yield from unbounded(part, name)

    schemas = [adapter(each.input_type).core_schema for each in OPERATIONS.values()]
    assert set(unbounded(schemas, "")) == {"lines", "evidence"}  # they are counted beforehand


PIECES = ("a", "é", " ", "\n", "\x00", "\ud800", "`", "<think>", "\n</think>\n", "<thinking>")


@given(
    st.fixed_dictionaries(
        {
            "role": st.sampled_from(["user", "assistant", "system", "tool", "", None, []]),
            "content": st.lists(st.sampled_from(PIECES), max_size=3).map("".join),
        },
        optional={
            "name": st.sampled_from([None, "Ann", 7]),
            "created_at": st.sampled_from([None, 86_400, "2026-08-01", "soon"]),
            "refusal": st.just("No"),
        },
    )
)
def test_the_shortcut_for_plain_messages_changes_nothing(message: dict[str, Any]) -> None:
    def read(one: object) -> object:
        try:
            return parse(RememberInput, {"messages": [one]}).messages
        except InvalidInput as error:
            return str(error)

    assert read(message) == read(MappingProxyType(message))  # only a dict takes the shortcut


def test_a_duplicate_name_is_refused() -> None:
    with pytest.raises(InvalidInput, match="duplicate field: agent_id"):
        parse_json(b'{"agent_id": "a", "agent_id": "b"}')
    with pytest.raises(InvalidInput, match="duplicate filter: q"):
        parse_query([("q", "1"), ("q", "2")])


@given(
    st.timedeltas(min_value=timedelta(0), max_value=timedelta(days=365 * 1000)),
    st.integers(min_value=0, max_value=(1 << 63) - 1),
    st.binary(min_size=16, max_size=16),
)
def test_a_cursor_comes_back_exactly(age: timedelta, stamp: int, memory_id: bytes) -> None:
    place = SortKey(datetime(1970, 1, 1, tzinfo=UTC) + age, stamp, memory_id)
    assert read_cursor(write_cursor(place)) == place


@pytest.mark.slow
@given(st.text(max_size=60))
def test_any_cursor_is_read_or_refused_by_name(text: str) -> None:
    with suppress(PydanticCustomError):
        place = read_cursor(text)
        assert len(place.id) == 16


@pytest.mark.parametrize(
    ("kind", "data", "text"),
    [
        (GetManyInput, {"ids": [0] * 201}, "ids has more than 200 items"),
        (BatchInput, {"memories": [0] * 501}, "memories has more than 500 items"),
        (ListInput, dict.fromkeys(map(str, range(1_001))), "the body has more than 1000 fields"),
        (
            RecallInput,
            {"query": "a", "filters": dict.fromkeys(map(str, range(1_001)))},
            "filters has more than 1000 fields",
        ),
        (
            ListInput,
            {"importance_min": 10**400},
            "importance_min must be a number, not a number that large",
        ),
    ],
)
def test_an_oversized_input_is_refused_as_a_whole(kind: Any, data: Any, text: str) -> None:
    with pytest.raises(InvalidInput) as refused:
        parse(kind, data)
    assert text == str(refused.value)
