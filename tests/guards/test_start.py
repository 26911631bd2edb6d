"""Commands and short scripts import no heavy module that they do not use.

Imports are most of their time. To see what brings a module in, run `python -X importtime`.
"""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.scripted_node import a_node_that_says

pytestmark = pytest.mark.slow

NEVER = "numpy pydantic httpx importlib.metadata rich.text"
LOOPS = "asyncio trio anyio logging"
REPORT = "import atexit, sys; atexit.register(lambda: print(*sys.modules, file=sys.stderr))\n"
COMMAND = "import mnemesh.__main__ as program; program.main()"
TIME = "2026-01-01T00:00:00Z"
HIT = {"score": 1, "tier": "hot", "source_id": None, "created_at": TIME, "tags": []}


def loaded(program: str, *arguments: str, home: Path) -> tuple[set[str], str]:
    """The modules that a program has loaded at its end, and all that it has printed."""
    done = subprocess.run(
        [sys.executable, "-c", REPORT + program, *arguments],
        env={"HOME": str(home), "PATH": os.environ["PATH"]},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    assert "Traceback" not in done.stderr
    return {*done.stderr.splitlines()[-1].split()}, done.stdout + done.stderr


@pytest.mark.parametrize(
    "command",
    [
        "--help",
        "remember x",
        "list",
        "context x",
        "status",
        "members",
        "user list",
        "mcp",
        "import -",
    ],
)
def test_a_command_loads_no_heavy_module(command: str, tmp_path: Path) -> None:
    with a_node_that_says([(403, [{"error": "not for you"}])] * 3) as (url, _):
        modules, _ = loaded(COMMAND, *command.split(), "--url", url, home=tmp_path)
    assert "node.cli.main" in modules
    assert modules & {*NEVER.split(), *LOOPS.split(), "mnemesh.generated.types"} == set()


def test_a_recall_prints_its_hits_without_heavy_modules(tmp_path: Path) -> None:
    hit = HIT | {"agent": None, "agent_id": "ann", "content": "Alice likes tea"}
    answer = {"results": [hit], "constraints": [], "meta": {"weak": False, "degraded": []}}
    with a_node_that_says([(200, [answer])]) as (url, _):
        modules, printed = loaded(COMMAND, "recall", "tea", "--url", url, home=tmp_path)
    assert "Alice likes tea" in printed
    unused = {*NEVER.split(), *LOOPS.split(), "mnemesh.generated.types", "storage.model"}
    assert modules & unused == set()


@pytest.mark.parametrize(
    ("script", "unused"),
    [
        ("mnemesh.open, mnemesh.EmbeddedClient", LOOPS),
        ("mnemesh.BlockingClient(*at, **briefly).recall('tea')", LOOPS),
        ("import asyncio; asyncio.run(recall(mnemesh.AsyncClient(*at, **briefly)))", "trio"),
        ("import trio; trio.run(recall, mnemesh.open_client(*at, **briefly))", "asyncio"),
    ],
)
def test_a_client_loads_only_the_event_loop_that_it_uses(
    script: str, unused: str, tmp_path: Path
) -> None:
    program = f"""
import contextlib, mnemesh
at, briefly = ["unix:{tmp_path}/none"], dict(connect_timeout_s=0)

async def recall(opened):
    async with opened as client:
        await client.recall("tea")

with contextlib.suppress(mnemesh.NodeUnavailable):
    {script}
"""
    modules, _ = loaded(program, home=tmp_path)
    assert "mnemesh.client.client" in modules
    assert modules & {*NEVER.split(), *unused.split()} == set()
