"""Passes on the user of a run of Agent Framework.

Middleware would not do, since it belongs to one agent. A router or a workflow has no memory of its
own, and passes the words of its session's user on to agents that have one.

For the same reason, a user's run can be under way before any provider exists, if one of its tools
creates the first. Such early runs have begun without the wrapper, so they are looked for once.
"""

from __future__ import annotations

import gc
import sys
import traceback
import weakref
from collections.abc import Callable
from functools import cache
from typing import Any, NamedTuple

from mnemesh.adapters.common import requires
from mnemesh.adapters.patches import Wrapper
from mnemesh.adapters.runs import Step, async_events, awaited, is_inside_run, raising_hidden_errors

with requires("agent-framework-core"):
    from agent_framework import AgentSession, ResponseStream, SessionContext


class _EarlyRun(NamedTuple):
    session: weakref.ref[AgentSession]
    context: weakref.ref[SessionContext]

    def is_under_way(self) -> bool:
        context = self.context()
        return context is not None and context.response is None


def passing_on_user(user_of_agent: Callable[[Any], str | None]) -> Wrapper:
    """For the method `run`, which returns a stream or something to await."""

    def wrapper(run: Callable[..., Any], agent: Any, args: Any, kwargs: Any) -> Any:
        user_id = _user_of(kwargs.get("session")) or user_of_agent(agent) or _user_of_early_run()
        step = raising_hidden_errors(user_id)  # the model is told of a tool's error
        with step():
            result = run(*args, **kwargs)
        if not isinstance(result, ResponseStream):
            return awaited(step, lambda: result)
        if hasattr(result, "with_pull_context_manager"):
            return result.with_pull_context_manager(step)
        return ResponseStream.from_awaitable(_stream_in_steps(step, result))

    return wrapper


async def _stream_in_steps(step: Step, stream: Any) -> Any:
    """For the versions whose streams cannot be given a block for each update."""
    await awaited(step, lambda: stream)
    return ResponseStream(
        async_events(step, stream), finalizer=lambda _: awaited(step, stream.get_final_response)
    )


def _user_of(session: AgentSession | None) -> str | None:
    user_id = None if session is None else session.state.get("user_id")
    return user_id if isinstance(user_id, str) and user_id.strip() else None


@cache
def find_early_runs() -> list[_EarlyRun]:
    """The users' runs that exist at the first call. The framework keeps no list of its runs."""
    objects = gc.get_objects()
    sessions = [each for each in objects if issubclass(type(each), AgentSession)]
    of_users = {each.session_id: each for each in sessions if _user_of(each)}
    return [
        _EarlyRun(weakref.ref(of_users[each.session_id]), weakref.ref(each))
        for each in objects
        if issubclass(type(each), SessionContext) and each.session_id in of_users
    ]


def has_early_run() -> bool:
    """Whether an early run is still under way."""
    if not any(map(_EarlyRun.is_under_way, find_early_runs())):
        return False
    gc.collect()  # a run that has failed may be kept only by the cycles of its traceback
    return any(map(_EarlyRun.is_under_way, find_early_runs()))


def _user_of_early_run() -> str | None:
    """The user of the early run that is calling, unless a thread or a task lies in between."""
    sessions = [each.session() for each in find_early_runs() if each.is_under_way()]
    if not sessions or is_inside_run():
        return None
    for frame, _ in traceback.walk_stack(sys._getframe()):
        if frame.f_globals.get("__name__", "").startswith("agent_framework."):
            for value in frame.f_locals.values():
                if value is not None and any(value is each for each in sessions):
                    return _user_of(value)
    return None
