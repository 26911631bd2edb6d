"""The cold index after a promotion: kept if the new primary has all that it indexed."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import pytest
import trio

from node.config.load import load_config
from node.config.reload import Reloader
from node.memory.writing.drafts import Draft
from node.memory.writing.remember import remember_batch
from node.process.workspace import Workspace
from node.runtime.app import open_node
from tests.support.cluster import PostgresServer, make_server, readable_folder


async def indexed_after(workspace: Workspace, server: PostgresServer, text: str) -> int:
    """Start a node on a server and store a text; returns the rows of its saved cold index."""
    load = partial(load_config, workspace.root, {"MNEMESH_DSN": server.dsn})
    async with (
        trio.open_nursery() as nursery,
        open_node(workspace, Reloader(load().config, load), nursery) as node,
    ):
        await remember_batch(node.writing, [Draft(text, node.agents.resolve(None).id)])
        await node.index.cold.tick()
        await node.index.cold.save()
        return node.index.cold.index.rows


@pytest.mark.slow
async def test_only_a_promotion_that_lost_indexed_rows_rebuilds_the_index(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    workspace = Workspace(tmp_path / "node")
    workspace.prepare()
    with readable_folder() as folder:
        first = make_server(folder / "first")
        assert await indexed_after(workspace, first, "The kettle is blue.") == 1
        second = first.copy("second", synchronous=False)
        first.kill()
        second.promote()
        assert await indexed_after(workspace, second, "The kettle is old.") == 2
        assert "rebuilt" not in caplog.text

        third = second.copy("third", synchronous=False)
        third.stop()
        second.sql("SELECT pg_switch_wal()")
        assert await indexed_after(workspace, second, "The kettle is lost.") == 3
        second.kill()
        third.start()
        third.promote()
        assert await indexed_after(workspace, third, "The kettle is new.") == 3
        assert "rebuilt" in caplog.text
