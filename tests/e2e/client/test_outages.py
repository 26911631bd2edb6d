"""An adapter's calls while its node is stopped, paused, without its database, or only slow."""

from __future__ import annotations

import asyncio
import time
from contextlib import contextmanager
from pathlib import Path

import psutil
import pytest
import yaml

from mnemesh import AsyncClient, BlockingClient, NodeUnavailable, Refused
from mnemesh.adapters import outages
from mnemesh.adapters.common import awaitable
from mnemesh.adapters.langchain import MnemeshRetriever
from mnemesh.adapters.outages import OutageGuard
from mnemesh.adapters.writes import Owner, new_write
from tests.support.embedding_server import embedding_server
from tests.support.node_process import started, workspace

__all__ = ["workspace"]

FOREVER = float("inf")
ANYONE = Owner(None, None)


class Caller:
    """Lists memories with a new client and guard each time, and counts the calls that began."""

    def __init__(self, workspace, kind):
        self._workspace = workspace
        self._kind = kind
        self.calls = 0

    def __call__(self, *, strict=False, **options):
        kind = AsyncClient if self._kind == "async" else BlockingClient
        client = kind(self._workspace, connect_timeout_s=FOREVER, **options)
        guard = OutageGuard(client, strict=strict)

        def work():
            self.calls += 1
            return (client if self._kind == "blocking" else awaitable(client)).list()

        if self._kind == "blocking":
            return guard.call(ANYONE, work, "nothing was listed")
        return asyncio.run(guard.acall(ANYONE, work, "nothing was listed"))


@pytest.fixture
def callers(workspace):
    return [Caller(workspace, kind) for kind in ("blocking", "in threads", "async")]


@contextmanager
def paused(processes):
    for each in processes:
        each.suspend()
    try:
        yield
    finally:
        for each in processes:
            each.resume()


def database_processes(workspace):
    (file,) = Path(workspace).rglob("postmaster.pid")
    server = psutil.Process(int(file.read_text().split()[0]))
    return [server, *server.children()]


def check_outage(call, caplog):
    """Only the first call waits for the node."""
    caplog.clear()
    calls = call.calls
    assert [call() for _ in range(3)] == [None] * 3
    with pytest.raises(NodeUnavailable):
        call(strict=True)
    assert call.calls == calls + 1
    assert ["nothing was listed" in each for each in caplog.messages] == [True] * 3


def await_return(call):
    deadline = time.monotonic() + 60
    while call() is None:
        assert time.monotonic() < deadline
        time.sleep(0.1)


def test_a_stopped_node_holds_up_one_call_and_is_used_again(workspace, callers, caplog):
    for call in callers:
        check_outage(call, caplog)
        with started(workspace):
            await_return(call)


@pytest.mark.parametrize("what", ["node", "database"])
def test_a_paused_process_holds_up_one_call_and_is_used_again(workspace, callers, caplog, what):
    with started(workspace) as node:
        for call in callers:
            await_return(call)
            is_node = what == "node"
            with paused([psutil.Process(node.pid)] if is_node else database_processes(workspace)):
                check_outage(call, caplog)
        await_return(call)


def test_a_slow_call_is_waited_for_and_a_wrong_token_fails_only_a_strict_one(workspace, callers):
    def slow():
        time.sleep(outages.CHECK_S * (outages.MAX_SILENT_CHECKS + 3))
        return "done"

    with started(workspace), BlockingClient(workspace) as client:
        assert OutageGuard(client, strict=True).call(ANYONE, slow, "") == "done"
        for call in callers:
            with pytest.raises(Refused, match="token"):
                call(token="wrong", strict=True)
            assert call(token="wrong") is None


def test_a_write_waits_while_the_embedding_server_is_down(workspace, caplog):
    file = Path(workspace, "agent.yaml")
    with embedding_server() as server:
        embedding = {"provider": "remote", "base_url": server.url, "model": "m", "dimensions": 32}
        file.write_text(yaml.safe_dump(yaml.safe_load(file.read_text()) | {"embedding": embedding}))
        with started(workspace), BlockingClient(workspace) as client:
            guard = OutageGuard(client, strict=False)
            write = new_write(ANYONE, "remember", {"content": "The ferry leaves at nine"})
            server.fails_on = lambda text: True
            assert guard.store(write, write.call_on(client), "a note") is None
            assert "embedding server" in caplog.text
            server.fails_on = lambda text: False
            await_return(lambda: client.list().memories or None)


def test_a_retriever_finds_nothing_during_an_outage_unless_it_is_strict(workspace, caplog):
    with BlockingClient(workspace, connect_timeout_s=FOREVER) as client:
        assert MnemeshRetriever(client=client).invoke("ferry") == []
        assert "no documents were recalled" in caplog.text
        with pytest.raises(NodeUnavailable):
            MnemeshRetriever(client=client, strict=True).invoke("ferry")
