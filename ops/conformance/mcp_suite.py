"""Runs the Model Context Protocol (MCP) conformance suite against a node's `/mcp` endpoint."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import Final

from ops.mesh.nodes import Node, await_exit

HERE: Final = Path(__file__).parent
SUITE: Final = "@modelcontextprotocol/conformance@0.1.16"
CLIENT: Final = "undici@7.30.5"
"""The HTTP client to which `authorize.mjs` adds the token."""
OLDEST_NODE_JS: Final = 26


def check_tools() -> None:
    """Raises FileNotFoundError when Node.js or npm is missing or too old."""
    if not shutil.which("node") or not shutil.which("npm"):
        raise FileNotFoundError(f"needs node and npm of Node.js {OLDEST_NODE_JS} or newer")
    said = subprocess.run(["node", "--version"], capture_output=True, text=True, check=True).stdout
    found = re.match(r"v(\d+)", said)
    if found is None or int(found[1]) < OLDEST_NODE_JS:
        raise FileNotFoundError(f"needs Node.js {OLDEST_NODE_JS} or newer, found {said.strip()}")


def run_suite(folder: Path) -> int:
    """Run the suite against a fresh node; returns its exit code.

    Raises FileNotFoundError when Node.js or npm is missing or too old.
    """
    check_tools()
    client = folder / "client"
    client.mkdir()
    install = ["npm", "install", "--no-audit", "--no-fund", "--silent", SUITE, CLIENT]
    subprocess.run(install, cwd=client, check=True)
    shutil.copy(HERE / "authorize.mjs", client)
    node = Node("M", folder / "M", folder / "M.log", 0, {"network": {"port": 0}})
    node.write_config()
    try:
        node.start()
        token = node.command("token", "create", "--role", "admin", "--all").stdout.split()[0]
        url = f"{node.api.url}/mcp"
        expected = HERE / "expected_failures.yaml"
        command = ["npx", "conformance", "server", "--url", url]
        done = subprocess.run(
            [*command, "--expected-failures", str(expected)],
            cwd=client,
            env={**os.environ, "MNEMESH_TOKEN": token, "NODE_OPTIONS": "--import ./authorize.mjs"},
            check=False,
        )
        node.stop()
    finally:
        node.kill()
        await_exit(folder)
    return done.returncode
