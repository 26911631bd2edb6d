"""Runs commands against a node that the test serves."""

from __future__ import annotations

import json
from typing import Any

import trio
from click.testing import CliRunner, Result

from node.cli.main import cli
from tests.support.services import Edge


async def run(edge: Edge, *args: str, stdin: str | None = None) -> Result:
    """One command in a thread, by the user of the node."""

    def invoke() -> Result:
        return CliRunner(env=edge.environment).invoke(cli, list(args), input=stdin)

    return await trio.to_thread.run_sync(invoke)


async def done(edge: Edge, *args: str, stdin: str | None = None) -> Any:
    """A command with --json that ends well; what it printed."""
    result = await run(edge, *args, "--json", stdin=stdin)
    assert result.exit_code == 0, result.output
    return json.loads(result.stdout)
