"""Runs the A2A (Agent2Agent) compatibility kit against the JSON-RPC and HTTP+JSON bindings."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Final

from ops.conformance.published_tests import fresh_node, make_environment, run_tests

PACKAGES: Final = (
    *(
        "pytest>=8",
        "pytest-asyncio>=1.2",
        "httpx>=0.27",
        "jsonschema>=4.21",
        "gherkin-official>=29",
    ),
    *("grpcio>=1.60", "protobuf<7", "googleapis-common-protos>=1.62", "Jinja2>=3.1"),
)
"""What the kit needs; its messages are generated for an older protobuf than the node has."""
PLUGIN: Final = "ops.conformance.a2a_plugin"
SCRIPTED: Final = (sys.executable, "-m", "ops.conformance.a2a_script", "up")


def run_suite(folder: Path, kit: Path) -> int:
    """Run the kit against a fresh node with a scripted agent; returns its exit code."""
    python = make_environment(folder, PACKAGES)
    with fresh_node(folder, SCRIPTED) as node:
        chosen = [f"--sut-host={node.api.url}", "--transport=jsonrpc,http_json", "-rfxXs"]
        return run_tests(python, kit.resolve(), ["tests/compatibility", *chosen], node, PLUGIN)
