"""The generated parts of the clients are current, and type-check in a program."""

from __future__ import annotations

import inspect
import subprocess
import sys
from pathlib import Path

import pytest

import mnemesh
from ops.clients.files import generated_files

CACHE = Path(__file__).parents[3] / ".mypy_cache" / "program"


def test_the_generated_files_are_current() -> None:
    for path, text in generated_files().items():
        assert path.read_text(encoding="utf-8") == text, "run `ops/dev reference`"


def test_the_blocking_client_has_every_method_with_its_signature() -> None:
    methods = inspect.getmembers(mnemesh.Client, inspect.iscoroutinefunction)
    assert len(methods) > 15
    for name, method in methods:
        if not name.startswith("_"):
            blocking = getattr(mnemesh.BlockingClient, name)
            found = inspect.signature(blocking)
            named = [each for each in found.parameters.values() if each.name != "unknown"]
            result = found.return_annotation.replace("BlockingProject", "Project[Client]")
            expected = inspect.signature(method)
            assert found.replace(parameters=named, return_annotation=result) == expected


PROGRAM = """
from datetime import datetime
from typing import assert_type

import mnemesh
from mnemesh import BlockingClient

with mnemesh.open("./memory") as memory:
    client: BlockingClient = memory
    assert_type(memory.remember("Deploys run on Friday", tags=["ops"]).id, str)
    assert_type(memory.recall("when do we deploy?", limit=3).hits[0].content, str)
    assert_type(memory.api.list_agents().agents[0], mnemesh.types.AgentInfo)
    hold = memory.api.place_hold("law", scope={"kind": "agent", "id": "ann"})
    assert_type(hold.placed_at, datetime)
    memory.api.list_holds(cursor=memory.api.list_holds().next_cursor)

    memory.remember("text", importance="high")  # type: ignore[arg-type]
    memory.recall("text", limt=3)  # type: ignore[call-arg]
    memory.api.put_agent("ann", read_policy="public")  # type: ignore[arg-type]
    mnemesh.opne  # type: ignore[attr-defined]


async def main() -> None:
    try:
        async with mnemesh.open_async("./memory") as memory, mnemesh.AsyncClient() as client:
            assert_type(await memory.recall("text"), mnemesh.Answer)
            assert_type((await client.api.status()).node_id, str)
    except mnemesh.Refused as error:
        assert_type(error.code, str)
"""


@pytest.mark.slow
def test_a_program_passes_mypy_strict_and_its_mistakes_are_found(tmp_path: Path) -> None:
    """With --strict, an ignore comment on a line without that error is itself an error."""
    (tmp_path / "program.py").write_text(PROGRAM)
    done = subprocess.run(
        [sys.executable, "-m", "mypy", "--strict", "--cache-dir", str(CACHE), "program.py"],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout
