"""A real node reports what keeps failing, and exports the series that the alert rules need."""

from __future__ import annotations

import asyncio
import json
import re
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest
import yaml
from prometheus_client.parser import text_string_to_metric_families

from ops.mesh.api import ApiError
from ops.mesh.mesh_run import counter, wait_until
from ops.mesh.nodes import Node
from storage.postgres.embedded import allow_login, find_running
from storage.postgres.migrate import run_script
from storage.postgres.owner_role import OWNER
from tests.e2e.programs import programs
from tests.support.memory import direction

pytestmark = pytest.mark.e2e

RULE_TESTS = Path(__file__).parents[3] / "ops" / "prometheus" / "rules_test.yml"
FAILURES = "mnemesh_node_consecutive_failures"
RETENTION_RUNS = "mnemesh_retention_runs_total"
TIMEOUT_S = 60.0


class Embeddings(BaseHTTPRequestHandler):
    """An OpenAI-compatible server that answers 503 while `down` is set."""

    down = threading.Event()

    def do_POST(self) -> None:
        texts = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["input"]
        data = [{"embedding": direction(text, 16).tolist()} for text in texts]
        body = json.dumps({"data": data}).encode()
        self.send_response(503 if self.down.is_set() else 200)
        self.send_header("Retry-After", "0")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    with ThreadingHTTPServer(("127.0.0.1", 0), Embeddings) as server, programs("1") as (made,):
        threading.Thread(target=server.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}/v1"
        embedding = {"provider": "remote", "base_url": url, "model": "test", "dimensions": 16}
        made.write_config(
            {"network": {"port": 0}, "embedding": embedding, "pipeline": {"enabled": True}}
        )
        try:
            made.start()
            yield made
        finally:
            server.shutdown()


def problems(node: Node) -> dict[str, Any]:
    return {each["code"]: each for each in node.api.get("/api/status")["problems"]}


def test_every_series_of_the_rule_tests_exists_before_its_first_event(node: Node) -> None:
    assert problems(node) == {}
    exported = {
        (sample.name, frozenset(sample.labels.items())): sample.value
        for family in text_string_to_metric_families(node.api.text("/metrics"))
        for sample in family.samples
    }
    for case in yaml.safe_load(RULE_TESTS.read_text("utf-8"))["tests"]:
        for given in case["input_series"]:
            name, _, selector = given["series"].partition("{")
            labels = set(re.findall(r'(\w+)="([^"]*)"', selector)) - {("instance", "a")}
            if name != "up" and 'instance="a"' in selector:  # the others are a cluster's
                value = exported[name, frozenset(labels)]
                assert value == 0 or name == "mnemesh_hot_measured_recall", given


def test_a_failing_embedding_server_is_a_problem_until_it_recovers(node: Node) -> None:
    Embeddings.down.set()
    try:
        with pytest.raises(ApiError):
            node.api.post("/api/memory/remember", {"content": "the tide turns at noon"})
        assert "503" in problems(node)["embedder_failed"]["text"]
        metrics = node.api.text("/metrics")
        assert counter(metrics, FAILURES, task="embedder") >= 1
        refused = {"route": "/api/memory/remember", "status": "503"}
        assert counter(metrics, "mnemesh_http_requests_total", **refused) == 1
    finally:
        Embeddings.down.clear()
    wait_until(lambda: not problems(node), TIMEOUT_S, "recovery without another request")
    assert counter(node.api.text("/metrics"), FAILURES, task="embedder") == 0


def test_a_failing_worker_shows_in_status_doctor_and_metrics_until_it_recovers(node: Node) -> None:
    def failures() -> str:
        return problems(node).get("worker_failed", {}).get("text", "")

    # Retention uses the same table soon after the start, and then not for hours.
    wait_until(lambda: counter(node.api.text("/metrics"), RETENTION_RUNS), TIMEOUT_S, "retention")
    sql(node, "ALTER TABLE memory_jobs RENAME TO hidden_jobs")
    try:
        wait_until(lambda: "pipeline failed" in failures(), TIMEOUT_S, "the problem")
        assert counter(node.api.text("/metrics"), FAILURES, task="pipeline") >= 2
        assert "pipeline failed" in node.command("doctor", "--json").stdout
    finally:
        sql(node, "ALTER TABLE hidden_jobs RENAME TO memory_jobs")
    wait_until(lambda: not problems(node), TIMEOUT_S, "recovery")
    assert counter(node.api.text("/metrics"), FAILURES, task="pipeline") == 0


def sql(node: Node, statement: str) -> None:
    """Run a statement as the owner of the node's tables."""
    data_dir = node.workspace / "memory" / "pg"
    with allow_login(data_dir, OWNER):
        asyncio.run(run_script(find_running(data_dir) | {"user": OWNER}, statement))
