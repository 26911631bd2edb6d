"""`client.api`: every operation as a typed method."""

from __future__ import annotations

import asyncio
import math
from datetime import UTC, datetime
from pathlib import Path

import pytest
import trio

import mnemesh
from mnemesh import types
from mnemesh.client.address import short_socket_path
from mnemesh.client.wire import messages
from mnemesh.client.wire.codec import FrameBuffer, read_request
from tests.support.port import Port, Raw, port
from tests.support.services import edge

__all__ = ["edge", "port"]

pytestmark = pytest.mark.postgres


async def test_calls_take_python_values_and_return_records(port: Port) -> None:
    async with port.client() as client:
        agent = await client.api.put_agent("ann", description="Sails boats")
        assert agent in (await client.api.list_agents()).agents
        review = datetime(2090, 1, 2, 3, 4, tzinfo=UTC)
        for _ in range(2):
            hold = await client.api.place_hold(
                "law", scope={"kind": "agent", "id": "ann"}, review_date=review
            )
        assert (hold.name, hold.review_at) == ("ann", review)
        first = await client.api.list_holds(limit=1)
        second = await client.api.list_holds(limit=1, cursor=first.next_cursor)
        assert first.holds == [hold] != second.holds != []
        assert (await client.api.release_hold(hold.hold)).released_at is not None

        token = await client.api.issue_token(role="readonly", scope="all", ttl_seconds=60)
        assert token.to_dict().keys() == {"token", "id", "expiresAt"}
        assert "# HELP" in await client.api.metrics()
    async with port.client("ann") as client:
        stored = await client.api.remember(content="Ann sails", tags=("sea", "boats"))
        again = await client.api.remember(content="Ann sails")
        assert (type(stored), type(again)) == (types.NewMemory, types.DuplicateMemory)
        assert [each.agent for each in (await client.api.list(tags=["sea"])).memories] == ["ann"]


@pytest.mark.slow
async def test_a_long_export_arrives_whole_and_can_be_imported(port: Port) -> None:
    texts = [f"note {number} " + "tide " * 4_000 + "end" for number in range(16)]
    async with port.client() as client:
        await client.remember_batch(texts)
        lines = await client.api.export_memories()
        assert sorted(line.content for line in lines) == sorted(texts)
        report = await client.api.import_memories(lines)
        assert (report.deduped, report.failed) == (len(texts), 0)


async def test_errors_name_their_cause(port: Port) -> None:
    async with port.client() as client:
        with pytest.raises(mnemesh.Refused) as refused:
            await client.api.get_agent("nobody")
        assert refused.value.code.endswith("not_found")
        with pytest.raises(mnemesh.Refused, match="read_policy"):
            await client.api.put_agent("ann", read_policy="public")
        for name, value in {
            "importance": math.nan,
            "metadata": {"a": object()},
        }.items():
            with pytest.raises(mnemesh.InvalidArgument, match=f"^{name}: "):
                await client.api.remember(content="Ann sails", **{name: value})
        with pytest.raises(mnemesh.InvalidArgument, match="cannot be sent"):
            await client.api.remember(content="x" * messages.MAX_FRAME)


async def test_the_blocking_and_the_asyncio_client_have_the_same_calls(port: Port) -> None:
    address = f"unix:{port.path}"

    async def on_asyncio() -> types.AgentInfo:
        async with mnemesh.AsyncClient(address) as client:
            return await client.api.get_agent("ann")

    def program() -> None:
        with mnemesh.BlockingClient(address) as client:
            assert client.api.put_agent("ann") == asyncio.run(on_asyncio())
        with pytest.raises(mnemesh.Closed):
            client.api.list_agents()

    await trio.to_thread.run_sync(program)


async def test_after_a_broken_connection_only_reads_are_repeated(
    port: Port, tmp_path: Path, nursery: trio.Nursery
) -> None:
    """A relay breaks the connection in the middle of the first reply to each operation."""
    received: list[str] = []

    async def relay(stream: trio.SocketStream) -> None:
        frames, node = FrameBuffer(), await port.raw(hello=False)
        async with stream, node.stream:
            async for data in stream:
                for request in map(read_request, frames.feed(data)):
                    await node.say(request)
                    reply = await node.hear()
                    if isinstance(request, messages.Invoke):
                        received.append(request.operation)
                        if received.count(request.operation) == 1:
                            await Raw(stream).say(messages.ResultPart(request.id, b'{"half'))
                            return
                    await Raw(stream).say(reply)

    listening = trio.socket.socket(trio.socket.AF_UNIX)
    with short_socket_path(str(tmp_path / "relay")) as name:
        await listening.bind(name)
    listening.listen()
    await nursery.start(trio.serve_listeners, relay, [trio.SocketListener(listening)])
    async with mnemesh.open_client(f"unix:{tmp_path / 'relay'}") as client:
        with pytest.raises(mnemesh.NodeUnavailable, match="may have taken effect"):
            await client.api.issue_token(role="readonly", scope="all")
        assert len((await client.api.list_tokens()).tokens) == 1
    assert received == ["issue_token", "list_tokens", "list_tokens"]
