"""Tells whether the installed MCP SDK can serve `/mcp`.

mnemesh can be installed beside frameworks that need mcp 1, which has another interface for servers.
"""

from __future__ import annotations

from importlib import metadata
from typing import Final

from mnemesh.versions import is_older

OLDEST: Final = "2.3"
REQUIREMENT: Final = f"mcp>={OLDEST},<3"
"""That of the extra `mcp`."""


def sdk_fault() -> str | None:
    """Why the MCP server cannot run in this environment, and what to do; None if it can."""
    try:
        installed = metadata.version("mcp")
    except metadata.PackageNotFoundError:
        found = "no mcp"
    else:
        if not is_older(installed, OLDEST):
            return None
        found = f"mcp {installed}"
    return (
        f"the MCP server needs mcp {OLDEST} or later, and the environment of mnemesh has {found}. "
        f"Run `pip install '{REQUIREMENT}'` there. If another package needs an older mcp, install "
        "mnemesh in a virtual environment of its own too, and run the node from that one"
    )
