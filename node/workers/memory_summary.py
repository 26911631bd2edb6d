"""Writes `MEMORY.md`, a summary of the top memories of the node's own agent.

Pinned memories come first, then important and often recalled ones. When one of them is deleted or
forgotten, the file is removed at once and then rewritten without it.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import Final

import trio

from node.memory.memory_context import MemoryContext
from storage.durable_files import write_file
from storage.errors import MnemeshError
from storage.model import MemoryId, id_text
from storage.rows import memory_lists
from storage.rows.memory_lists import MapLabel

log = logging.getLogger(__name__)

INTERVAL_S: Final = 600.0
FIRST_S: Final = 30.0
"""Seconds between attempts while there is nothing to write."""
MAX_LINES: Final = 100
MAX_BYTES: Final = 16 * 1024
ID_COMMENT: Final = len("<!-- 00000000-0000-0000-0000-000000000000 -->")
HEAD: Final = "<!-- Written by mnemesh from memories; changes are lost. -->\n"


class SummaryFile:
    """`MEMORY.md`, and the memories that it names. A file without HEAD is never changed."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.due = trio.Event()
        """Set when the file was deleted."""
        self.named: frozenset[MemoryId] = frozenset()
        """Memories that the file may name."""

    def write(self, named: Sequence[MapLabel]) -> None:
        """Write these memories, up to 16 KiB, or delete the file if there are none.

        Blocking.
        """
        if not self.is_ours:
            return
        lines, size = [HEAD, "# Working memory\n\n"], 0
        for each in named:
            line = f"- {' '.join(each.content.split())} <!-- {id_text(each.id)} -->\n"
            size += len(line.encode())
            if size > MAX_BYTES - 256:
                break
            lines.append(line)
        text = "".join(lines).encode()
        if not named:
            self.path.unlink(missing_ok=True)
        elif not self.path.exists() or self.path.read_bytes() != text:
            write_file(self.path, text)

    @property
    def is_ours(self) -> bool:
        """Whether there is no file, or one that was written here."""
        if os.path.lexists(self.path) and not self.path.is_file():
            return False
        try:
            with self.path.open("rb") as file:
                return file.read(len(HEAD)) == HEAD.encode()
        except FileNotFoundError:
            return True

    def drop(self) -> None:
        """Delete the file, if the node wrote it."""
        if self.is_ours:
            self.path.unlink(missing_ok=True)
        self.named = frozenset()
        self.due.set()

    def holds(self, ids: Collection[MemoryId]) -> bool:
        """Whether a line of the file is about one of these memories, regardless of its author."""
        if not self.path.exists() or not self.is_ours:
            return False
        wanted = {f"<!-- {id_text(each)} -->" for each in ids}
        lines = self.path.read_text("utf-8", "replace").splitlines()
        return any(line[-ID_COMMENT:] in wanted for line in lines)

    def count(self, ids: Collection[MemoryId]) -> int:
        """How many of these memories the file names, by its text."""
        try:
            text = self.path.read_text("utf-8", "replace") if self.path.is_file() else ""
        except FileNotFoundError:
            return 0
        return sum(id_text(each) in text for each in ids) if text.startswith(HEAD) else 0


class MemorySummary:
    """The worker that writes `MEMORY.md`."""

    def __init__(self, context: MemoryContext, file: SummaryFile) -> None:
        self._context = context
        self._file = file

    async def run(self) -> None:
        """Write the file now, every 10 min, and when it was deleted, until cancelled.

        Without memories it looks for some every 30 s.
        """
        self._file.drop()  # it may name what was forgotten before a crash
        while True:
            try:
                await self.write()
            except (MnemeshError, OSError) as error:
                log.warning("MEMORY.md was not written: %s", error)
            with trio.move_on_after(INTERVAL_S if self._file.named else FIRST_S):
                await self._file.due.wait()

    async def write(self) -> None:
        """Write the file from the present memories."""
        context, self._file.due = self._context, trio.Event()
        agent = context.agents.own
        found: Sequence[MapLabel] = ()
        if agent is not None:
            reader = context.agents.reader(agent)
            found = await context.db.read(
                memory_lists.for_summary, agent.id, reader, context.now(), MAX_LINES
            )
        removed = context.residency.was_removed
        file, named = self._file, [each for each in found if not removed(each.id)]
        file.named = frozenset(each.id for each in named)
        await trio.to_thread.run_sync(file.write, named)
        if file.due.is_set():  # one was removed while the thread wrote
            file.drop()
