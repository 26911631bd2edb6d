"""No text of a memory, question, tag, token or key reaches the log, at any level."""

from __future__ import annotations

import io
import logging
from pathlib import Path
from typing import Any

import asyncpg
import pytest
import trio

from gossip import views
from node.index.residency import Residency
from node.process.periodic import every
from node.telemetry.logs import LogSettings, open_logs
from storage.vectors.linked_index import IndexFault
from tests.support.a2a_calls import rpc, task
from tests.support.mcp_calls import HEADERS, tool
from tests.support.port import Port, port
from tests.support.postgres import run_sql
from tests.support.services import Edge, edge

__all__ = ["edge", "port"]

pytestmark = pytest.mark.postgres

TEXT, QUESTION, TAG, TOKEN = (f"canary{name}xyz" for name in ("text", "question", "tag", "token"))
BODY = {"content": f"{TEXT} sings", "tags": [TAG], "type": TAG, "who": TAG, "source_id": TAG}


async def driver_error(target: dict[str, Any]) -> asyncpg.PostgresError:
    """An error of the driver whose message and detail quote a row."""
    sql = f"DO $$ BEGIN RAISE unique_violation USING MESSAGE = '{TEXT}', DETAIL = '{TAG}'; END $$"
    with pytest.raises(asyncpg.UniqueViolationError) as caught:
        await run_sql(target, sql)
    return caught.value


async def use(edge: Edge, port: Port) -> None:
    """Calls of all kinds that succeed, and some that are refused."""
    row = (await edge.post("/api/memory/remember", BODY)).json()
    for body in ({"query": QUESTION}, {"query": QUESTION, "fast": True}, {"query": [QUESTION]}):
        await edge.post("/api/memory/recall", body)
    await edge.post("/api/memory/remember", BODY | {"tags": {TAG: TEXT}})
    await edge.post("/api/memory/modify", {"id": row["id"], "content": f"{TEXT} twice"})
    await edge.post("/api/memory/remember", {TEXT: TAG})
    await edge.get(f"/api/memory/{TEXT}")
    await edge.get("/api/memories", token=TOKEN)
    async with port.client() as client:
        await client.remember(f"{TEXT} of the port", tags=[TAG])
        await client.recall(QUESTION)
        await client.remember_messages([{"role": TAG, "content": TEXT}])
    await tool(edge, "remember", {"content": TEXT, "tags": [TAG]})
    await tool(edge, "recall", {"query": QUESTION, TAG: TEXT})
    await tool(edge, TEXT, {"query": [QUESTION]})
    for wrong in ({"method": TEXT}, {"jsonrpc": "2.0", "id": 1, "method": "tools/call", TAG: TEXT}):
        await edge.post("/mcp", wrong, headers=HEADERS)
    await task(edge, "remember", {"content": f"{TEXT} of a task", "tags": [TAG]})
    await task(edge, "recall", {"query": QUESTION, TAG: TEXT})
    await rpc(edge, "SendMessage", {"message": {"parts": TEXT}})
    await rpc(edge, "message/send", {"message": TEXT}, version=TAG)
    await edge.post("/api/memory/forget", {"ids": [row["id"]], "reason": TEXT})


async def fail(edge: Edge, monkeypatch: pytest.MonkeyPatch, error: Exception) -> None:
    """The same error in a request, in a worker and in the hot graph."""

    def raising(*given: Any) -> Any:
        raise error

    async def work() -> None:
        raise RuntimeError(f"{TEXT} of a worker") from error

    def broken(*given: Any, **options: Any) -> Any:
        raise IndexFault("the index is full") from error

    with monkeypatch.context() as patched:
        patched.setattr(views, "members", raising)
        assert (await edge.get("/api/members")).status_code == 500
        patched.setattr(Residency, "_insert", broken)
        await edge.post("/api/memory/remember", {"content": f"{TEXT} stays cold", "tags": [TAG]})
    with trio.move_on_after(0.3):
        await every(
            lambda: 0.1, work, name="test", health=edge.services.local.health, first_after=0.0
        )


async def test_nothing_that_was_given_to_the_node_is_in_its_log(
    port: Port,
    database_target: dict[str, Any],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    edge = port.edge
    error = await edge.asyncio_thread.call(driver_error, database_target)
    console, folder = io.StringIO(), tmp_path / "logs"
    folder.mkdir()
    with open_logs(folder, LogSettings(level="debug", format="text"), console=console):
        await use(edge, port)
        await fail(edge, monkeypatch, error)
        logging.getLogger("asyncpg").error("%s of a library", TEXT, exc_info=error)
    (file,) = folder.iterdir()
    written = file.read_text() + console.getvalue()
    keys = [path.read_bytes() for path in edge.services.workspace.keys.rglob("*") if path.is_file()]
    secrets = [TEXT, QUESTION, TAG, TOKEN, edge.secret.hex(), edge.authority.local_credential]
    secrets += [form(key) for key in keys for form in (bytes.hex, pem_body) if form(key)]
    assert [secret for secret in secrets if secret in written] == []
    for said in ("request failed", "a pass failed", "stay cold", "SQLSTATE 23505"):
        assert said in written


def pem_body(key: bytes) -> str:
    """The first line of a PEM file's body, empty for another file."""
    return "".join(key.decode("ascii", "replace").splitlines()[1:2])
