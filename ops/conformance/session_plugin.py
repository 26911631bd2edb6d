"""A pytest plugin that replaces the OpenAI Agents SDK's SQLiteSession by sessions on a node.

Sessions with the same database file share one new agent. `MNEMESH_WORKSPACE` names the node.
"""

from __future__ import annotations

import asyncio
import itertools
from fnmatch import fnmatch
from pathlib import Path
from typing import Any, Final
from weakref import WeakKeyDictionary

import pytest

from mnemesh.adapters.openai_agents import MnemeshSession
from mnemesh.client import AsyncClient
from ops.conformance.new_agent import make_agent

OF_SQLITE: Final = (
    "test_await_mutation_*",
    "test_sqlite_session_close*",
    "test_sqlite_session_*connection*",
    "test_sqlite_session_*corrupt*",
    "test_sqlite_session_*null*",
    "test_sqlite_session_*lock*",
    "test_sqlite_session_*clear_session_rolls_back",
    "test_sqlite_session_rollback_*",
    "test_sqlite_session_post_commit_*",
    "test_sqlite_session_late_serialization_*",
    "test_session_settings_*",
)
"""Tests of SQLite's connections and locks, and of the SDK's settings."""


class Clients:
    """The client of an agent for the running event loop."""

    def __init__(self) -> None:
        self._agent = make_agent("session")
        self._by_loop: WeakKeyDictionary[asyncio.AbstractEventLoop, AsyncClient] = (
            WeakKeyDictionary()
        )

    def __getattr__(self, name: str) -> Any:
        loop = asyncio.get_running_loop()
        if loop not in self._by_loop:
            self._by_loop[loop] = AsyncClient(agent=self._agent)
        return getattr(self._by_loop[loop], name)


FILES: Final[dict[object, Clients]] = {}
IN_MEMORY: Final = itertools.count()
"""Keys in FILES for in-memory databases, which have no path."""


class NodeSession(MnemeshSession):
    """Takes the arguments of the SDK's SQLiteSession."""

    def __init__(
        self, session_id: str, db_path: str | Path = ":memory:", *, session_settings: Any = None
    ) -> None:
        place = next(IN_MEMORY) if db_path == ":memory:" else db_path
        if place not in FILES:
            FILES[place] = Clients()
        clients: Any = FILES[place]
        super().__init__(session_id, clients, session_settings=session_settings)

    def close(self) -> None:
        """Do nothing: the client is closed with its event loop."""


def pytest_collectstart(collector: pytest.Collector) -> None:
    """Replace SQLiteSession in a test module."""
    if isinstance(collector, pytest.Module):
        collector.obj.SQLiteSession = NodeSession


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Deselect the tests in OF_SQLITE."""
    left_out = [each for each in items if any(fnmatch(each.name, one) for one in OF_SQLITE)]
    config.hook.pytest_deselected(items=left_out)
    items[:] = [each for each in items if each not in left_out]
