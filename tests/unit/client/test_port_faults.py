"""Errors for requests that the client refuses before sending."""

from __future__ import annotations

from datetime import UTC, datetime
from math import inf, nan
from typing import Any

import pytest
import trio

from mnemesh.client import BlockingClient, Client, InvalidArgument, MemoryDraft, filters
from mnemesh.client.client import destination_of
from mnemesh.client.connection import Connection

MADE = datetime(2026, 8, 1)


class Bottomless(dict):
    """Nested without end, since each version of Python can serialise a different depth."""

    def items(self) -> Any:
        return [("a", Bottomless(a=1))]


async def refusal(method: str, *given: Any, **options: Any) -> str:
    """The text of the InvalidArgument that a call gets before anything is sent."""
    client = Client(Connection(destination_of("unix:/nowhere", None, None, None, 1.0)))
    with trio.fail_after(60), pytest.raises(InvalidArgument) as error:
        await getattr(client, method)(*given, **options)
    return str(error.value)


@pytest.mark.parametrize(
    ("method", "given", "options", "text"),
    [
        ("remember", [5], {}, "content: Expected `str`, got `int`"),
        ("remember", ["x"], {"ttl_s": 0}, "ttl_s: expected a positive number of seconds"),
        ("remember", ["x"], {"ttl_s": inf}, "ttl_s: expected a positive number of seconds"),
        ("put_item", ["a", "k", {}], {"ttl_s": nan}, "ttl_s: expected a positive number"),
        ("put_item", ["a", "k", {"a": nan}], {}, "value: expected an object of JSON values"),
        ("put_item", ["a", "k", Bottomless(a=1)], {}, "value: is nested too deeply"),
        ("put_item", ["a", 7, {}], {}, "items.0.key: Expected `str`, got `int`"),
        ("remember", ["x"], {"importance": "high"}, "importance: Expected `float`, got `str`"),
        ("remember", ["x"], {"tags": ["a", 1]}, "tags.1: Expected `str`, got `int`"),
        ("remember", ["x"], {"created_at": MADE}, "created_at: the time must include a time zone"),
        ("remember", ["x"], {"created_at": 1_785_585_600}, "created_at: expected a datetime"),
        (
            "remember_messages",
            [[{"role": "user", "content": "x", "created_at": "last Friday"}]],
            {},
            "created_at: expected a datetime",
        ),
        ("remember", ["x"], {"vector": "abc"}, "vector: expected a sequence of numbers"),
        ("remember", ["\ud800"], {}, "a text contains a character that cannot be stored"),
        (
            "remember_batch",
            [["x", MemoryDraft("y", type=1)]],
            {},
            "drafts.1.type: Expected `str`, got",
        ),  # type: ignore[arg-type]
        ("remember_batch", ["text"], {}, "drafts: expected a list, not a string"),
        ("remember_batch", [[]], {}, "drafts: Expected `array` of length >= 1"),
        ("recall", ["x"], {"limit": 51}, "limit: Expected `int` <= 50"),
        ("recall", ["x"], {"filters": {"tag": "a"}}, "filters: unknown filter: tag"),
        ("get", ["abc"], {}, "the memory id is not a UUID"),
        ("get", [None], {}, "the memory id is not a UUID"),
        ("forget", [b"abc"], {}, "memories.0: Expected `bytes` of length >= 16"),
    ],
)
async def test_an_error_names_the_field_of_the_wrong_value(
    method: str, given: list[Any], options: dict[str, Any], text: str
) -> None:
    assert (await refusal(method, *given, **options)).startswith(text)


@pytest.mark.parametrize(
    ("call", "earlier", "text"),
    [
        (lambda client: client.remember("x", tags=5), TypeError, "tags: expected a string or"),
        (lambda client: client.remember("x", ttl_s=1e308), OverflowError, "ttl_s: expected"),
        (lambda client: client.remember("x", who=object()), InvalidArgument, "who: a value of"),
        (lambda client: client.context("x", filters="a"), TypeError, "filters: expected a dict"),
        (lambda client: client.context("x", filters={"since": 5}), TypeError, "filters: since: "),
        (lambda client: client.append_turns("s", None), TypeError, "messages: expected a list"),
        (lambda client: client.remember_batch(None), TypeError, "drafts: expected a list"),
        (lambda client: client.remember_batch([{}]), InvalidArgument, "drafts[0]: content is"),
        (lambda client: client.put_items([{"id": 1}]), AttributeError, "items[0]: unknown field"),
        (lambda client: client.get_items([("a",)]), ValueError, "keys[0]: expected a pair"),
        (lambda client: client.search_items(limit="5"), TypeError, "limit: expected a number"),
        (lambda client: client.get_many(5), TypeError, "memory_ids: expected a memory id"),
        (lambda client: client.watch(credit="5"), TypeError, "credit: expected a number"),
    ],
)
def test_a_wrong_type_is_a_client_error_and_still_the_error_of_earlier_releases(
    call: Any, earlier: type[Exception], text: str
) -> None:
    with BlockingClient("unix:/nowhere") as client, pytest.raises(InvalidArgument) as error:
        call(client)
    assert isinstance(error.value, earlier)
    assert str(error.value).startswith(text)


async def test_a_credit_out_of_bounds_is_refused() -> None:
    client = Client(Connection(destination_of("unix:/nowhere", None, None, None, 1.0)))
    for credit in (0, 1_001):
        with pytest.raises(InvalidArgument, match="expected 1 to 1000"):
            async with client.watch(credit=credit):
                pass


def test_filters_take_one_or_many_or_nothing() -> None:
    when = datetime(2026, 8, 1, tzinfo=UTC)
    made = filters(tags="ops", who=["ann", "bob"], project=None, since=when)
    assert (made.tags, made.who, made.project) == (("ops",), ("ann", "bob"), ())
    assert made.since_ms == int(when.timestamp() * 1000)
    with pytest.raises(InvalidArgument, match="until: the time must include a time zone"):
        filters(until=MADE)
