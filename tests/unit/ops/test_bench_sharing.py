"""The texts, delayed links, options and figures of the benchmark of sharing."""

from __future__ import annotations

import gzip
import io
import os
import socket
import statistics
import time
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest
from rich.console import Console

from ops.bench.__main__ import parse
from ops.bench.chat.chats import DATA_FILE
from ops.bench.gossip.sharing.cost import Cost, Cpu
from ops.bench.gossip.sharing.link_proxy import HOST, Links, link_proxy
from ops.bench.gossip.sharing.loads import Plan
from ops.bench.gossip.sharing.measure import in_order
from ops.bench.gossip.sharing.report import report
from ops.bench.gossip.sharing.texts import choose_texts
from ops.bench.quality_tasks import Corpus, Turn
from ops.bench.result import Result

DELAY_S = 0.05
TIMEOUT_S = 10


@pytest.fixture
def listener() -> Iterator[socket.socket]:
    with socket.create_server((HOST, 0)) as server:
        server.settimeout(TIMEOUT_S)
        yield server


def dial(port: int) -> socket.socket:
    return socket.create_connection((HOST, port), TIMEOUT_S)


def accept(listener: socket.socket) -> socket.socket:
    connection, _ = listener.accept()
    connection.settimeout(TIMEOUT_S)
    return connection


def test_the_proxy_delays_both_directions(listener: socket.socket) -> None:
    _, port = listener.getsockname()
    with link_proxy(port, DELAY_S) as proxy, dial(proxy.port) as peer, accept(listener) as node:
        for sender, receiver in ((peer, node), (node, peer)):
            begun = time.monotonic()
            sender.sendall(b"x")
            assert receiver.recv(1) == b"x"
            assert time.monotonic() - begun >= DELAY_S


def test_a_long_stream_arrives_whole(listener: socket.socket) -> None:
    _, port = listener.getsockname()
    sent = os.urandom(16 * 2**20)
    with link_proxy(port, DELAY_S) as proxy, dial(proxy.port) as peer, accept(listener) as node:
        peer.sendall(sent)
        peer.shutdown(socket.SHUT_WR)
        with node.makefile("rb") as stream:
            assert stream.read() == sent


def test_a_link_that_bypasses_the_proxy_is_noticed(listener: socket.socket) -> None:
    _, port = listener.getsockname()
    with link_proxy(port, DELAY_S) as proxy, dial(proxy.port), accept(listener):
        assert proxy.links_of(os.getpid()) == Links(delayed=1, direct=0)
        with dial(port), accept(listener):
            assert proxy.links_of(os.getpid()) == Links(delayed=1, direct=1)


def test_generated_texts_are_distinct_and_have_about_450_characters() -> None:
    texts = choose_texts(300, folder=None)
    assert len(set(texts.paragraphs)) == texts.generated == 300
    assert statistics.mean(map(len, texts.paragraphs)) == pytest.approx(450, rel=0.1)


def test_real_texts_are_used_once_and_topped_up(tmp_path: Path) -> None:
    real = " ".join(["Roses need water."] * 25)
    history = Corpus((Turn("1", real), Turn("2", real.upper()), Turn("3", "Thanks!")), ())
    (tmp_path / DATA_FILE).write_bytes(gzip.compress(msgspec.json.encode([history] * 30)))
    texts = choose_texts(5, tmp_path)
    assert texts.paragraphs.count(real) == 1
    assert texts.generated == 4


def test_only_the_batches_grow_with_the_size() -> None:
    usual = Plan(size=4_000, nodes=4).texts_needed()
    large = Plan(size=40_000, nodes=12).texts_needed()
    assert large == usual | {"private_batches": 40_000, "burst": 40_000}


def test_a_load_that_needs_memories_runs_after_a_burst() -> None:
    assert in_order(["forget", "quiet"]) == ["quiet", "burst", "forget"]


def test_cpu_time_is_per_memory_and_node_and_is_compared_with_the_earlier_commit() -> None:
    own = Cost(count=100, nodes=4, seconds=2, cpu=Cpu(node_s=1.5, postgres_s=0.5))
    earlier = Cost(count=100, nodes=4, seconds=8, cpu=Cpu(node_s=4, postgres_s=0))
    result = Result("gossip")
    report({"forget": own}, {"forget": earlier}, result, Console(file=io.StringIO()))
    assert result.figures["forget_cpu_ms"] == 5
    assert result.figures["earlier_forget_cpu_ms"] == 10
    assert result.figures["ratio_forget_cpu_ms"] == 0.5
    assert result.figures["ratio_forget_per_s"] == 4
    assert "ratio_forget_postgres_ms" not in result.figures


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--part burst,nonsense", "no part 'nonsense'"),
        ("--nodes 1", "at least 2"),
        ("--delay -1", "cannot be negative"),
        ("--part walk --delay 50", "only to sharing"),
        ("data 0123abcd", "--against"),
    ],
)
def test_wrong_options_are_refused(options: str, message: str) -> None:
    run, given = parse(["gossip", *options.split()])
    output = io.StringIO()
    assert run(Console(file=output, width=200), **given) == 2
    assert message in output.getvalue()
