"""A framework's wrapped methods pass on their user while they run, and at no other time."""

from __future__ import annotations

import inspect

import pytest
import wrapt

from mnemesh import UserRequired
from mnemesh.adapters.patches import Patch
from mnemesh.adapters.runs import (
    enclosing,
    noting_errors,
    passing_on,
    raising_hidden_errors,
    streaming,
)
from mnemesh.client.conversations import default_user, running_for

NAMES = ("call", "awaited", "stream", "astream")


class Runner:
    """Each method gives the user that an adapter would act for, and then fails if it should."""

    closed_for = None

    def call(self, *, user_id=None, error=None):
        if error:
            raise error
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


def patch(kind, name):
    wrapper_of = streaming if "stream" in name else enclosing
    wrapper = wrapper_of(lambda _, user_id=None, **__: passing_on(user_id))
    Patch(f"{__name__}:{kind.__name__}.{name}", wrapper).apply()


class Traced(Runner):
    """A tracer has wrapped its methods first, as OpenInference does."""

    spans = ()


class SpanStream(wrapt.ObjectProxy):
    """As OpenInference's, it can be iterated over only after `aiter`."""

    async def __aiter__(self):
        async for event in self.__wrapped__:
            yield f"traced {event}"


def trace(method, runner, args, kwargs):
    runner.spans += (method.__name__,)
    result = method(*args, **kwargs)
    return SpanStream(result) if inspect.isasyncgen(result) else result


@pytest.fixture(scope="module", autouse=True)
def _patched():
    for name in NAMES:
        wrapt.wrap_function_wrapper(Traced, name, trace)
        patch(Traced, name)
        patch(Runner, name)


async def test_the_user_is_set_during_each_kind_of_method() -> None:
    runner = Runner()
    assert runner.call(user_id="ann") == "ann"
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


async def test_a_tracer_beneath_the_wrapper_gets_its_object_and_its_stream() -> None:
    runner = Traced()
    assert runner.call(user_id="ann") == await runner.awaited(user_id="ann") == "ann"
    assert [each async for each in runner.astream(user_id="ann")] == ["traced ann"] * 2
    assert runner.spans == ("call", "awaited", "astream")


@pytest.mark.parametrize(
    "function_of",
    [lambda: Traced.call, lambda: vars(Traced)["call"], lambda: Traced().call.__func__],
)
def test_the_method_can_be_called_as_a_function(function_of) -> None:
    runner = Traced()
    assert (function_of()(runner, user_id="ann"), runner.spans) == ("ann", ("call",))


def test_a_refusal_passes_through_all_runs_that_hide_it() -> None:
    def hiding(work):
        with raising_hidden_errors()(), pytest.raises(UserRequired):
            work()

    def refused():
        with noting_errors():
            raise UserRequired("no user")

    with pytest.raises(UserRequired):
        hiding(lambda: hiding(refused))


def test_a_method_keeps_its_kind_and_its_signature() -> None:
    assert inspect.iscoroutinefunction(Runner.awaited)
    assert inspect.isgeneratorfunction(Runner.stream)
    assert inspect.isasyncgenfunction(Runner.astream)
    assert all("user_id" in inspect.signature(getattr(Runner, each)).parameters for each in NAMES)
