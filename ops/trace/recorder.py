"""Runs `mnemesh` under a profile hook: `python -m ops.trace.recorder SOCKET ARGS ...`.

The hook does nothing until a client of SOCKET sends the values to look for. From then on it records
every function call into a file of the repository, until the client fetches the recording.
"""

from __future__ import annotations

import dis
import signal
import sys
import threading
import time
from collections.abc import Collection, Iterator
from contextvars import ContextVar
from functools import cache
from importlib.metadata import entry_points
from inspect import CO_VARARGS, CO_VARKEYWORDS
from multiprocessing.connection import Connection, Listener
from pathlib import Path
from types import CodeType, FrameType
from typing import Any, Final

import trio

from ops.trace.events import FunctionCall

ROOT: Final = Path(__file__).resolve().parents[2]
PACKAGES: Final = ("node", "gossip", "erasure", "storage")
DEPTH: Final = 4
"""Levels of plain collections that are searched for the value, as in parameters of a statement."""
WIDTH: Final = 64
"""Items of a collection that are searched."""
LOOPS: Final = ("MainThread", "asyncio")
"""Threads of the event loops, trio's and asyncio's; all others are workers."""
LONGEST_S: Final = 20.0
"""Seconds after which a recording ends even if the node is still working."""

_upkeep: ContextVar[bool] = ContextVar("upkeep", default=False)
"""Whether a task is upkeep and not recorded; worker threads and the asyncio loop inherit it."""


class Recorder(trio.abc.Instrument):
    """The profile hook and the calls that it recorded.

    Tasks that exist when a recording starts, such as timers and service loops, are ignored as
    upkeep until a task of the traced request wakes them. Tasks that wait on a socket are recorded.
    """

    def __init__(self) -> None:
        self._values: Collection[str | bytes] | None = None
        self._next: Collection[str | bytes] = ()
        self._calls: list[FunctionCall] = []
        self._armed = threading.Event()

    def install(self) -> None:
        """Hook this thread, which must be the main one, and every thread that starts later."""
        signal.signal(signal.SIGUSR1, self._arm)
        threading.setprofile(self._profile)
        sys.setprofile(self._profile)

    def start(self, values: Collection[str | bytes]) -> None:
        """Begin a recording; call it from any thread but the main one."""
        self._calls = []
        self._next = values
        self._armed.clear()
        signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGUSR1)
        self._armed.wait()

    def take(self, quiet_s: float) -> list[FunctionCall]:
        """End the recording after `quiet_s` without a call; returns the calls in order of time."""
        deadline = time.monotonic() + LONGEST_S
        known = -1
        while known != len(self._calls) and time.monotonic() < deadline:
            known = len(self._calls)
            time.sleep(quiet_s)
        self._values = None
        return self._calls

    def task_spawned(self, task: trio.lowlevel.Task) -> None:
        """Count a task that another thread starts, as the HTTP server does for each request."""
        starter = _running()
        if starter is not None and _is_system(starter):
            task.context.run(_upkeep.set, False)

    def task_scheduled(self, task: trio.lowlevel.Task) -> None:
        """Count a task from the moment that the traced request wakes it."""
        waker = _running()
        if waker is not None and not waker.context.get(_upkeep, False):
            task.context.run(_upkeep.set, False)

    def _arm(self, number: int, frame: FrameType | None) -> None:
        """Runs in the trio thread, so no task advances meanwhile."""
        running = _running()
        for task in _tasks(trio.lowlevel.current_root_task()):
            if task is running:
                _upkeep.set(True)
            else:
                task.context.run(_upkeep.set, _is_system(task) or not _reads(task))
        trio.lowlevel.add_instrument(self)
        self._values = self._next
        self._armed.set()

    def _profile(self, frame: FrameType, event: str, argument: object) -> None:
        values = self._values
        if values is None or event != "call":
            return
        code = frame.f_code
        file = own_file(code.co_filename)
        if file is None or frame.f_lasti != _first(code) or _upkeep.get():
            return
        caller = frame.f_back
        while caller is not None and own_file(caller.f_code.co_filename) is None:
            caller = caller.f_back
        origin = None if caller is None else own_file(caller.f_code.co_filename)
        value = any(is_value(given, values) for given in _arguments(frame))
        thread = threading.current_thread()
        self._calls.append(
            FunctionCall(thread.ident or 0, file, origin, value, thread.name not in LOOPS)
        )


@cache
def own_file(name: str) -> str | None:
    """A source file relative to the repository; None for libraries and generated code."""
    path = Path(name)
    if not path.is_relative_to(ROOT) or path.relative_to(ROOT).parts[0] not in PACKAGES:
        return None
    return str(path.relative_to(ROOT))


@cache
def _first(code: CodeType) -> int:
    """Bytecode offset at which a call begins; -1 for modules, lambdas and comprehensions.

    A coroutine or generator resumes at a later offset.
    """
    if code.co_name.startswith("<"):
        return -1
    return next((one.offset for one in dis.get_instructions(code) if one.opname == "RESUME"), -1)


def _arguments(frame: FrameType) -> Iterator[object]:
    """Arguments of a call without `self`."""
    code = frame.f_code
    count = code.co_argcount + code.co_kwonlyargcount
    count += bool(code.co_flags & CO_VARARGS) + bool(code.co_flags & CO_VARKEYWORDS)
    names = code.co_varnames[:count]
    values = frame.f_locals
    return (values[name] for name in names if name in values and name not in ("self", "cls"))


def is_value(given: Any, values: Collection[str | bytes], depth: int = DEPTH) -> bool:
    """Whether an argument is one of the values, alone or in a plain list, tuple, set or dict.

    An object with the value in a field is not: most functions that get one use other fields of it.
    """
    if isinstance(given, str | bytes):
        return given in values
    if type(given) not in (list, tuple, set, frozenset, dict) or depth == 0:
        return False
    parts = list(given.values() if isinstance(given, dict) else given)
    return any(is_value(part, values, depth - 1) for part in parts[:WIDTH])


def _tasks(root: trio.lowlevel.Task | None) -> Iterator[trio.lowlevel.Task]:
    if root is None:
        return
    yield root
    for nursery in root.child_nurseries:
        for task in nursery.child_tasks:
            yield from _tasks(task)


def _reads(task: trio.lowlevel.Task) -> bool:
    return any(frame.f_code.co_name == "wait_readable" for frame, _ in task.iter_await_frames())


def _is_system(task: trio.lowlevel.Task) -> bool:
    """Whether a task delivers what other threads send to the trio thread."""
    nursery = task.parent_nursery
    return nursery is None or nursery.parent_task is trio.lowlevel.current_root_task()


def _running() -> trio.lowlevel.Task | None:
    """The task that runs now; None in the run loop, which wakes tasks at their deadlines."""
    return trio.lowlevel.current_task() if trio.lowlevel.in_trio_task() else None


def serve(recorder: Recorder, address: str) -> None:
    """Serve one client at a time: a list of values starts a recording, a number fetches it."""
    with Listener(address, "AF_UNIX") as listener:
        while True:
            with listener.accept() as client:
                _answer(recorder, client)


def _answer(recorder: Recorder, client: Connection) -> None:
    while True:
        try:
            asked = client.recv()
        except EOFError:
            return
        if isinstance(asked, float):
            client.send([tuple(call) for call in recorder.take(asked)])
        else:
            recorder.start(asked)
            client.send(None)


def main() -> None:
    """Run the installed program."""
    address = sys.argv.pop(1)
    recorder = Recorder()
    threading.Thread(target=serve, args=(recorder, address), name="trace", daemon=True).start()
    recorder.install()
    (program,) = entry_points(group="console_scripts", name="mnemesh")
    program.load()()


if __name__ == "__main__":
    main()
