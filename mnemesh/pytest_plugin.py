"""Fixtures that give each test an empty node.

pytest loads this module in every run, so it imports the client only when a fixture is used.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from mnemesh.client.blocking import BlockingClient
    from mnemesh.fresh_node import FreshNode


class _SessionNode:
    """The node of a pytest process, which is started again if a test has ended it."""

    def __init__(self) -> None:
        self._node: FreshNode | None = None

    def take(self) -> FreshNode:
        """An empty node that is ready. Raises NodeUnavailable."""
        from mnemesh.client.exceptions import NodeUnavailable
        from mnemesh.fresh_node import FreshNode

        is_new = self._node is None
        node = self._node = self._node or FreshNode()
        try:
            node.wait()
        except NodeUnavailable:
            self.close()
            if is_new:
                raise
            return self.take()
        return node

    def close(self) -> None:
        if self._node is not None:
            self._node.close()
            self._node = None


@pytest.fixture(scope="session")
def _mnemesh_session_node() -> Iterator[_SessionNode]:
    session_node = _SessionNode()
    yield session_node
    session_node.close()


@pytest.fixture
def mnemesh_workspace(_mnemesh_session_node: _SessionNode) -> Iterator[Path]:
    """The folder of an empty mnemesh node; clients and commands without an address use it."""
    from mnemesh.client import conversations

    node = _mnemesh_session_node.take()
    with pytest.MonkeyPatch.context() as patch:  # a test may undo the fixture `monkeypatch`
        for name in [each for each in os.environ if each.startswith("MNEMESH_")]:
            patch.delenv(name)
        patch.setenv("MNEMESH_WORKSPACE", str(node.workspace))
        conversations.reset_user_guard()
        yield node.workspace
    node.renew()


@pytest.fixture
def mnemesh_client(mnemesh_workspace: Path) -> Iterator[BlockingClient]:
    """A client of an empty mnemesh node, like the one that `mnemesh.open` returns."""
    from mnemesh.client.blocking import BlockingClient

    with BlockingClient(mnemesh_workspace) as client:
        yield client
