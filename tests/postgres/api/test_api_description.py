"""The OpenAPI description against the running server."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest
import trio

from gossip.members import CONNECT_MS
from node.privacy.orders import CONFIRM_S
from tests.support.memory import ADDRESS
from tests.support.services import Edge, edge, served, write_config

__all__ = ["edge", "served"]

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[3]
CHECKS = (
    "not_a_server_error",
    "status_code_conformance",
    "content_type_conformance",
    "response_schema_conformance",
    "positive_data_acceptance",
)
ENDLESS = "/api/memory/watch"
NETWORKING = ("/api/projects/redeem", "/api/node/gossip")
"""They would dial or listen at generated addresses."""
MODEL_SWITCH = "/api/model/switch"
"""It would read a generated folder, or restart the node in the middle of the run."""
TIMEOUT_S = 10 + CONNECT_MS // 1_000 + CONFIRM_S
"""The default, and the waits for a link and for a confirmation from a member that never comes."""
SETTINGS = """
[checks.positive_data_acceptance]
expected-statuses = ["2xx", "3xx", "401", "403", "404", "409", "410", "429", "5xx"]
"""
"""The default statuses, and 410: the run may erase an agent that its later requests name."""


async def test_schemathesis_finds_no_fault(served: Edge, tmp_path: Path) -> None:
    """No 5xx, no undocumented status or media type, no valid request refused."""
    write_config(served.services.workspace.root, gossip={"advertise": ADDRESS})
    (authorization,) = (f"{name}: {value}" for name, value in served.admitted.items())
    command = [
        *(sys.executable, "-m", "schemathesis.cli", "run", f"{served.url}/openapi.json"),
        *("--header", authorization, "--exclude-path", ENDLESS),
        *(word for path in (*NETWORKING, MODEL_SWITCH) for word in ("--exclude-path", path)),
        *("--checks", ",".join(CHECKS), "--phases", "fuzzing", "--mode", "all"),
        *("--max-examples", "1", "--seed", "1", "--no-shrink", "--no-color"),
        *("--request-timeout", str(TIMEOUT_S)),
    ]
    (tmp_path / "schemathesis.toml").write_text(SETTINGS)
    environment = os.environ | {
        "SCHEMATHESIS_HOOKS": "tests.support.api_requests",
        "PYTHONPATH": str(ROOT),
    }
    done = await trio.run_process(
        command,
        cwd=tmp_path,
        env=environment,
        capture_stdout=True,
        stderr=subprocess.STDOUT,
        check=False,
    )
    assert done.returncode == 0, done.stdout.decode()[-20_000:]
