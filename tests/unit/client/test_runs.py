"""A framework's wrapped methods pass on their user while they run, and at no other time."""

from __future__ import annotations

import inspect

import pytest

from mnemesh.adapters.runs import pass_on_user
from mnemesh.client.conversations import default_user, running_for

NAMES = ("call", "of_class", "awaited", "stream", "astream")


class Runner:
    """Each method gives the user that an adapter would act for, and then fails if it should."""

    closed_for = None

    def call(self, *, user_id=None, error=None):
        if error:
            raise error
        return default_user()

    @classmethod
    def of_class(cls, *, user_id=None):
        return default_user()

    async def awaited(self, *, user_id=None):
        return default_user()

    def stream(self, *, user_id=None):
        try:
            yield default_user()
            yield default_user()
        finally:
            self.closed_for = default_user()

    async def astream(self, *, user_id=None):
        try:
            yield default_user()
            yield default_user()
        finally:
            self.closed_for = default_user()


pass_on_user(Runner, (*NAMES, "of_a_later_version"), lambda _, given: given.get("user_id"))


async def test_the_user_is_set_during_each_kind_of_method() -> None:
    runner = Runner()
    assert runner.call(user_id="ann") == Runner.of_class(user_id="ann") == "ann"
    assert await runner.awaited(user_id="ann") == "ann"
    assert [*runner.stream(user_id="ann")] == ["ann", "ann"]
    assert [each async for each in runner.astream(user_id="ann")] == ["ann", "ann"]
    assert default_user() is None


def test_a_run_without_a_user_keeps_that_of_the_run_around_it() -> None:
    with running_for("ann"):
        assert (Runner().call(), Runner().call(user_id="ben")) == ("ann", "ben")
        assert [*Runner().stream()] == ["ann", "ann"]


def test_an_error_ends_the_inheritance() -> None:
    with pytest.raises(KeyboardInterrupt):
        Runner().call(user_id="ann", error=KeyboardInterrupt())
    assert default_user() is None


async def test_the_consumer_of_a_stream_does_not_inherit_and_can_abandon_it() -> None:
    first, second = Runner(), Runner()
    events, async_events = first.stream(user_id="ann"), second.astream(user_id="ben")
    assert (next(events), await anext(async_events), default_user()) == ("ann", "ben", None)
    events.close()
    await async_events.aclose()
    assert (first.closed_for, second.closed_for, default_user()) == ("ann", "ben", None)


def test_a_method_keeps_its_kind_and_its_signature() -> None:
    assert inspect.iscoroutinefunction(Runner.awaited)
    assert inspect.isgeneratorfunction(Runner.stream)
    assert inspect.isasyncgenfunction(Runner.astream)
    assert all("user_id" in inspect.signature(getattr(Runner, each)).parameters for each in NAMES)
