"""A node without peers contacts nobody, whichever local model it has."""

from __future__ import annotations

import re
import socket
import subprocess

import pytest

from ops.network.hosts import Host, Network
from tests.support.onnx_models import write_cross_encoder, write_encoder

WATCH = """
table inet watch {
    chain output {
        type filter hook output priority 0
        ip daddr 127.0.0.1 tcp dport 3850 accept
        ip daddr 127.0.0.1 tcp sport 3850 accept
        meta l4proto { tcp, udp } counter reject
    }
}
"""
"""Counts all but the node's own HTTP traffic, including look-ups of names."""


def attempts(host: Host) -> int:
    with host.namespace.entered():
        rules = subprocess.check_output(["nft", "list", "table", "inet", "watch"], text=True)
    return int(re.findall(r"packets (\d+)", rules)[0])


@pytest.mark.parametrize("kind", ["bundled", "onnx"])
def test_quick_a_node_with_local_models_sends_nothing(
    network: Network, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    for name in ("ORT_DISABLE_TELEMETRY", "HF_HUB_DISABLE_TELEMETRY", "DO_NOT_TRACK", "CI"):
        monkeypatch.delenv(name, raising=False)
    host = network.laptop("laptop")
    host.namespace.nft(WATCH)
    if kind == "onnx":
        model = write_encoder(network.folder / "model", {"tea": [1, 0, 0], "[UNK]": [0, 1, 0]})
        reranker = write_cross_encoder(network.folder / "reranker", {"tea": 1.0})
        host.run("init", "--model", str(model))
        host.configure(reranker={"model": str(reranker)})
    host.configure()
    host.up()
    host.run("remember", "Ann likes tea")
    assert "Ann likes" in host.run("recall", "tea").stdout
    host.down()
    assert (attempts(host), [*host.home.iterdir()]) == (0, [host.workspace])  # nor a device id
    with host.namespace.entered(), socket.socket() as probe:
        probe.connect_ex(("127.0.0.1", 1))
    assert attempts(host)
