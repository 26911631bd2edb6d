"""A node that has nothing to do."""

from __future__ import annotations

import sys
from collections.abc import Iterator

import pytest

from ops.mesh.evidence import query
from ops.mesh.mesh_run import wait_until
from ops.mesh.nodes import Node
from tests.e2e.programs import programs

pytestmark = pytest.mark.e2e

REPORTING_NODE = """
import sys, trio
from node.cli.main import main
from node.serving import run
start = run._start_workers
async def report(services):
    mark = services.workspace.root / "resting"
    while True:
        mark.touch() if services.db.activity.is_resting else mark.unlink(missing_ok=True)
        await trio.sleep(0.05)
def start_reporting(nursery, services, *others):
    start(nursery, services, *others)
    nursery.start_soon(report, services)
run._start_workers = start_reporting
sys.argv = ["mnemesh", "up"]
main()
"""


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    with programs("1", kind=Node) as (made,):
        made.program = (sys.executable, "-c", REPORTING_NODE)
        made.start()
        yield made


def test_its_own_tasks_let_it_rest_and_a_request_wakes_it(node: Node) -> None:
    mark = node.workspace / "resting"
    node.api.post("/api/memory/remember", {"content": "Ann likes tea"})
    wait_until(mark.exists, 120, "the rest")
    wait_until(lambda: bool(node.api.get("/api/agents")) and not mark.exists(), 120, "its end")


def test_a_small_database_keeps_a_small_log(node: Node) -> None:
    wait_until(lambda: query(node, "SHOW max_wal_size")[0][0] == "64MB", 120, "the limit")
