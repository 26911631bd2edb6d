"""A wrong argument raises InvalidArgument, whether the client or the node finds it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from datetime import UTC, datetime
from math import inf, nan
from typing import Any

import pytest

from mnemesh.client import Client, InvalidArgument, MemoryDraft, filters
from mnemesh.client.client import destination_of
from mnemesh.client.connection import Connection
from tests.support.port import Port, port
from tests.support.services import edge

__all__ = ["edge", "port"]

pytestmark = pytest.mark.postgres

SAID = {"role": "user", "content": "x"}


class Bottomless(dict):
    """Nested without end, since each version of Python can serialise a different depth."""

    def items(self) -> Any:
        return [("a", Bottomless(a=1))]


WRONG: list[tuple[Callable[[Client], Awaitable[Any]], str]] = [
    (lambda client: client.remember(5), "content"),
    (lambda client: client.remember("x" * (1 << 20) + "y"), "content"),
    (lambda client: client.remember("\ud800"), "a character that cannot be stored"),
    (lambda client: client.remember("x", ttl_s=0), "ttl_s"),
    (lambda client: client.remember("x", ttl_s=inf), "ttl_s"),
    (lambda client: client.remember("x", ttl_s=1e308), "ttl_s"),
    (lambda client: client.remember("x", importance="high"), "importance"),
    (lambda client: client.remember("x", tags=["a", 1]), "tags"),
    (lambda client: client.remember("x", tags=5), "tags"),
    (lambda client: client.remember("x", who=object()), "who"),
    (lambda client: client.remember("x", created_at="2026-02-30"), "created_at"),
    (lambda client: client.remember("x", created_at=1_785_585_600), "created_at"),
    (lambda client: client.remember("x", vector="abc"), "vector"),
    (lambda client: client.remember_messages([{**SAID, "created_at": "Friday"}]), "created_at"),
    (lambda client: client.remember_batch(["x", MemoryDraft("y", type=1)]), "type"),
    (lambda client: client.remember_batch("text"), "drafts: expected a list, not a string"),
    (lambda client: client.remember_batch(None), "drafts: expected a list"),
    (lambda client: client.remember_batch([]), "memories"),
    (lambda client: client.remember_batch([{}]), "content is"),
    (lambda client: client.append_turns("s", None), "messages: expected a list"),
    (lambda client: client.recall("x", limit=51), "limit"),
    (lambda client: client.recall("x", filters={"tag": "a"}), "unknown filter: tag"),
    (lambda client: client.context("x", filters="a"), "filters: expected a dict"),
    (lambda client: client.context("x", filters={"since": 5}), "since"),
    (lambda client: client.get("abc"), "the memory id is not a UUID"),
    (lambda client: client.get(None), "the memory id is not a UUID"),
    (lambda client: client.get_many(5), "memory_ids: expected a memory id"),
    (lambda client: client.forget(b"abc"), "id"),
    (lambda client: client.put_item("a", "k", {}, ttl_s=nan), "ttl_s"),
    (lambda client: client.put_item("a", "k", {"a": nan}), "value"),
    (lambda client: client.put_item("a", "k", Bottomless(a=1)), "value: is nested too deeply"),
    (lambda client: client.put_item("a", 7, {}), "key"),
    (lambda client: client.put_items([{"id": 1}]), "unknown field"),
    (lambda client: client.get_items([("a",)]), "expected a pair"),
    (lambda client: client.search_items(limit="5"), "limit"),
]


async def test_an_error_names_the_wrong_argument(port: Port) -> None:
    unexplained = []
    async with port.client() as client:
        for call, cause in WRONG:
            with pytest.raises(InvalidArgument) as error:
                await call(client)
            if cause not in str(error.value):
                unexplained.append((cause, str(error.value)))
        assert (await client.list()).memories == ()
    assert unexplained == []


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
    with pytest.raises(InvalidArgument, match="until: expected a datetime"):
        filters(until="Friday")
