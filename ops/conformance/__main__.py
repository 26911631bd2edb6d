"""`python -m ops.conformance SUITE`: runs an upstream test suite against a node."""

from __future__ import annotations

import argparse
import subprocess
import sys
import tempfile
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from ops.conformance import a2a_suite, framework_suite, mcp_suite, session_suite, store_suite
from ops.conformance.assistants import suite as assistant_suite
from ops.conformance.hosts import suite as host_suite
from ops.mesh.nodes import NodeFailed

DESCRIPTION: Final = """\
Starts a node and runs tests that others publish against it. Needs a package index.
Ends with 0 when all pass but those that are listed with a reason, and when one of
these passes it fails, too.

  mcp        the conformance suite of the Model Context Protocol, against /mcp;
             needs Node.js 26 with npm; reasons: ops/conformance/expected_failures.yaml
  a2a KIT    the compatibility kit of A2A, against both bindings; KIT is a checkout of the
             branch 1.0-dev of a2aproject/a2a-tck; reasons: ops/conformance/a2a_plugin.py
  langgraph  the tests of LangGraph's stores and of LangChain's retrievers, against the
             adapters; reasons: ops/conformance/store_plugin.py
  openai     the tests of the OpenAI Agents SDK for its sessions, against the adapter
  adapters [FRAMEWORK ...] [--matrix]
             our own tests in tests/frameworks: each adapter with the newest release of its
             framework and a scripted model, on two nodes; by default with all frameworks
  assistants [claude-code|codex]
             the current Claude Code and Codex with the hooks and a scripted model; needs
             root, npm, tmux and iproute2; MNEMESH_RECORD=1 rewrites the tests' recordings
  hosts [(openclaw|hermes|litellm)[-features]|team|ai-sdk]
             the guides of the plugins, with the current programs, two people and a scripted
             model; needs root, npm and iproute2, and for OpenClaw Node.js 26 or micromamba
"""
SUITES: Final[Mapping[str, Callable[..., int]]] = {
    "mcp": mcp_suite.run_suite,
    "a2a": a2a_suite.run_suite,
    "langgraph": store_suite.run_suite,
    "openai": session_suite.run_suite,
    "adapters": framework_suite.run_suite,
    "assistants": assistant_suite.run_suite,
    "hosts": host_suite.run_suite,
}


def main(arguments: Sequence[str] | None = None) -> int:
    """Run a suite; returns its exit code, or 2 when it cannot run."""
    parser = argparse.ArgumentParser(
        prog="ops/dev conformance",
        description=DESCRIPTION,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("suite", choices=[*SUITES])
    parser.add_argument("words", nargs="*", metavar="KIT, FRAMEWORK, ASSISTANT or HOST")
    parser.add_argument(
        "--matrix",
        action="store_true",
        help="also test each framework at its lowest version, and beside OpenInference",
    )
    chosen = parser.parse_intermixed_args(arguments)
    run = SUITES[chosen.suite]
    if chosen.suite == "adapters":
        if not {*chosen.words} <= {*framework_suite.FRAMEWORKS}:
            parser.error(f"the frameworks are {', '.join(framework_suite.FRAMEWORKS)}")
        run = partial(run, names=chosen.words, matrix=chosen.matrix)
    elif chosen.matrix:
        parser.error("only adapters has a matrix")
    elif chosen.suite == "assistants":
        if not {*chosen.words} <= {*assistant_suite.ASSISTANTS}:
            parser.error(f"the assistants are {', '.join(assistant_suite.ASSISTANTS)}")
        run = partial(run, names=chosen.words)
    elif chosen.suite == "hosts":
        if not {*chosen.words} <= {*host_suite.SCENARIOS}:
            parser.error(f"the hosts are {', '.join(host_suite.SCENARIOS)}")
        run = partial(run, names=chosen.words)
    elif chosen.suite == "a2a" and len(chosen.words) == 1:
        run = partial(run, kit=Path(chosen.words[0]))
    elif chosen.suite == "a2a" or chosen.words:
        parser.error("a2a needs the folder of its kit, the others need none")
    try:
        with tempfile.TemporaryDirectory(prefix="mnc-", ignore_cleanup_errors=True) as folder:
            return run(Path(folder))
    except (NodeFailed, OSError, subprocess.SubprocessError) as error:
        print(f"cannot run: {error}", file=sys.stderr)
        return 2


if __name__ == "__main__":
    sys.exit(main())
