"""A Model Context Protocol host calls the node's tools: `python -m ops.examples.mcp_host`.

It starts `mnemesh mcp` as Claude or Cursor do, here with fixed calls in place of a model.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping

import anyio
from mcp.client.client import Client
from mcp.client.stdio import StdioServerParameters, stdio_client


async def main(environment: Mapping[str, str] | None = None) -> str:
    """Store a fact with one tool and find it with another; returns the text for the model."""
    server = StdioServerParameters(
        command=sys.executable,
        args=["-m", "node.cli.main", "mcp"],
        env=None if environment is None else dict(environment),
    )
    async with Client(stdio_client(server)) as client:
        await client.call_tool("remember", {"content": "The garden gate sticks when it rains"})
        answer = await client.call_tool("recall", {"query": "what about the gate?", "limit": 1})
        return "".join(part.text for part in answer.content if part.type == "text")


if __name__ == "__main__":
    print(anyio.run(main))
