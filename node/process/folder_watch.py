"""Waits for new files in a folder, with inotify on Linux and kqueue on macOS."""

from __future__ import annotations

import ctypes
import logging
import os
import select
import sys
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Final

import trio

log = logging.getLogger(__name__)

POLL_S: Final = 0.25
"""The length of a wait if the system cannot watch the folder, as when its watches are used up."""
IN_CLOSE_WRITE, IN_MOVED_TO, IN_MOVE_SELF = 0x8, 0x80, 0x800


@contextmanager
def watch_folder(folder: Path) -> Iterator[Callable[[], Awaitable[None]]]:
    """Create a folder if necessary; yields a function that waits until it may have new files."""
    with ExitStack() as stack:
        try:
            folder.mkdir(mode=0o700, exist_ok=True)
            wait = _watch(folder, stack)
        except OSError as error:
            log.debug("a folder is polled, since it cannot be watched: %s", error)
            wait = partial(trio.sleep, POLL_S)
        yield wait


def _watch(folder: Path, stack: ExitStack) -> Callable[[], Awaitable[None]]:
    if sys.platform == "linux":
        libc = ctypes.CDLL(None, use_errno=True)
        events = IN_CLOSE_WRITE | IN_MOVED_TO | IN_MOVE_SELF
        descriptor = _checked(libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC))
        stack.callback(os.close, descriptor)
        _checked(libc.inotify_add_watch(descriptor, os.fsencode(folder), events))
        take = partial(os.read, descriptor, 1 << 16)
    else:
        queue = stack.enter_context(closing(select.kqueue()))
        opened = os.open(folder, os.O_RDONLY)
        stack.callback(os.close, opened)
        flags = select.KQ_EV_ADD | select.KQ_EV_CLEAR
        events = select.KQ_NOTE_WRITE | select.KQ_NOTE_DELETE | select.KQ_NOTE_RENAME
        queue.control([select.kevent(opened, select.KQ_FILTER_VNODE, flags, events)], 0)
        descriptor = queue.fileno()
        take = partial(queue.control, None, 1, 0)

    async def wait() -> None:
        await trio.lowlevel.wait_readable(descriptor)
        take()

    return wait


def _checked(result: int) -> int:
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result
