"""A node for the guards: a new workspace that serves requests and runs no background work."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from time import monotonic
from typing import Any
from urllib.parse import quote

import trio

from node.cli.daemon import create_workspace
from node.config.load import load_config
from node.config.reload import Reloader
from node.process.workspace import Workspace
from node.runtime.app import open_node
from node.services import Services

SLOWDOWN = 20


class SlowClock(trio.abc.Clock):
    """Stretches the node's deadlines, so that a busy machine does not cut a search short."""

    def start_clock(self) -> None:
        pass

    def current_time(self) -> float:
        return monotonic() / SLOWDOWN

    def deadline_to_sleep_time(self, deadline: float) -> float:
        return (deadline - self.current_time()) * SLOWDOWN


def dsn_of(target: Mapping[str, Any]) -> str:
    place = f"host={quote(str(target['host']), safe='')}&port={target['port']}"
    return f"postgresql://{target['user']}@/{target['database']}?{place}"


@asynccontextmanager
async def quiet_node(folder: Path, dsn: str) -> AsyncIterator[tuple[Services, trio.Nursery]]:
    """A loaded node with the settings of `mnemesh init`, and a nursery for its listeners."""
    workspace = Workspace(folder)
    create_workspace(workspace, 0)
    load = partial(load_config, folder, {"MNEMESH_DSN": dsn})
    with trio.fail_after(600 / SLOWDOWN):
        async with (
            trio.open_nursery() as nursery,
            open_node(workspace, Reloader(load().config, load), nursery) as services,
            trio.open_nursery() as listeners,
        ):
            services.lifecycle.serve()
            yield services, listeners
            listeners.cancel_scope.cancel()
