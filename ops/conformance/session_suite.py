"""The tests of the OpenAI Agents SDK for its sessions, against the adapter."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from ops.conformance.published_tests import fetch_tests, fresh_node, make_environment, run_tests

SOURCE: Final = "openai-agents==0.28.0"
PACKAGES: Final = (SOURCE, "pytest>=9", "pytest-asyncio>=1.2", "inline-snapshot")
FILES: Final = ("tests/memory/test_session.py", "tests/memory/test_session_limit.py")


def run_suite(folder: Path) -> int:
    """Run the tests against a fresh node; returns their exit code."""
    python = make_environment(folder, PACKAGES)
    tests = fetch_tests(SOURCE, folder)
    with fresh_node(folder) as node:
        return run_tests(python, tests.parent, FILES, node, "ops.conformance.session_plugin")
