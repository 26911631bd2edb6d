"""`mnemesh model use` as an operator runs it: killed on the way, and with the node stopped."""

from __future__ import annotations

import pytest

from mnemesh import BlockingClient
from node.embed.catalog import BUNDLED_ID
from ops.mesh.mesh_run import wait_until
from ops.mesh.nodes import START_S
from tests.e2e.programs import ask, programs, say
from tests.support.onnx_models import write_encoder

pytestmark = pytest.mark.e2e

SYNONYMS = {"car": [1, 0, 0], "wagon": [1, 0, 0], "tea": [0, 1, 0], "brew": [0, 1, 0]}


def test_a_switch_resumes_after_a_kill_and_keeps_its_clients() -> None:
    with programs("1") as (node,):
        # The model fails on a text without one of its words, which holds the switch up.
        folder = write_encoder(node.workspace.parent / "synonyms", SYNONYMS)
        node.start()
        with BlockingClient(node.workspace) as client:
            client.remember("the car")
            obstacle = client.remember("nothing that it knows").id
            assert "in the background" in say(node, "model", "use", str(folder))
            node.kill()
            node.start()
            wait_until(lambda: node.api.get("/api/model")["switch"]["error"], START_S, "a stall")
            assert obstacle in node.command("status").stdout.partition("Switching to")[2]
            client.remember("some tea")
            client.forget(obstacle)
            config = node.workspace / "agent.yaml"
            wait_until(lambda: str(folder) in config.read_text(), START_S, "the switch")
            assert client.recall("wagon", fast=True).hits[0].content == "the car"
            assert client.recall("brew", fast=True).hits[0].content == "some tea"
        state = ask(node, "model", "use", "bundled", "--wait", "--json")
        assert state == {"model": BUNDLED_ID, "switch": None}
        assert say(node, "model", "cancel") == "no switch is running\n"
        node.stop()
        assert str(folder) not in config.read_text()
        assert "memories embedded with synonyms@3#" in say(node, "model", "use", str(folder))
        assert str(folder) in config.read_text()
