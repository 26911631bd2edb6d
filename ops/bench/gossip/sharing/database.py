"""Watches rows arrive in a PostgreSQL server, and reads the server's CPU time.

Polling has a connection of its own, whose CPU time is left out. So it is not part of any cost.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import asyncpg

from ops.bench.bench_node import cpu_s_of
from ops.mesh import evidence
from ops.mesh.mesh_run import NotInTime
from ops.mesh.nodes import processes_below
from storage.postgres.data_folder import DATABASE, ROLE
from storage.postgres.embedded import PORT

COUNT: Final = "SELECT count(*) FROM memories WHERE id = ANY ($1::bytea[])"
IDS_PER_POLL: Final = 200
MIN_PAUSE_S: Final = 0.005
PAUSE_SHARE: Final = 0.01
"""Pauses grow with the wait: a long one needs few polls, and is still timed to within 1 %."""
WAIT_S: Final = 120.0
WAIT_S_PER_ROW: Final = 0.1


@dataclass(frozen=True, slots=True)
class Database:
    """A server with a table `memories`, whose files are below `folder`."""

    folder: Path
    connection: asyncpg.Connection

    def cpu_s(self) -> float:
        """CPU seconds up to now."""
        polling = self.connection.get_server_pid()
        return cpu_s_of([pid for pid in processes_below(self.folder) if pid != polling])

    async def wait_for(self, ids: Sequence[str], *, present: bool = True) -> None:
        """Wait until all these rows are committed, or all are gone. Raises NotInTime."""
        begun = time.monotonic()
        limit_s = WAIT_S + WAIT_S_PER_ROW * len(ids)
        for start in range(0, len(ids), IDS_PER_POLL):
            polled = [evidence.raw(each) for each in ids[start : start + IDS_PER_POLL]]
            expected = len(polled) if present else 0
            while await self.connection.fetchval(COUNT, polled) != expected:
                waited_s = time.monotonic() - begun
                if waited_s > limit_s:
                    what = "copies" if present else "deletions"
                    raise NotInTime(f"not within {limit_s:.0f} s: the {what} in {self.folder}")
                await asyncio.sleep(max(MIN_PAUSE_S, PAUSE_SHARE * waited_s))


@asynccontextmanager
async def connected(socket_dir: Path) -> AsyncIterator[asyncpg.Connection]:
    """A connection to the server with this socket folder."""
    connection = await asyncpg.connect(
        host=str(socket_dir),
        port=PORT,
        user=ROLE,
        database=DATABASE,
        # A plan that was cached for the empty table would scan the full one at every poll.
        server_settings={"enable_seqscan": "off"},
    )
    try:
        yield connection
    finally:
        await connection.close()
