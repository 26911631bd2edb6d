"""Installs the programs, takes each through the scenario, and reports on every check."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from itertools import chain
from pathlib import Path
from typing import Final

from ops.conformance.assistants import checks, scenario
from ops.conformance.assistants.assistant import Assistant
from ops.conformance.assistants.claude_code import ClaudeCode
from ops.conformance.assistants.codex import Codex
from ops.conformance.assistants.memory import stored_turns
from ops.conformance.assistants.model import Model
from ops.conformance.assistants.recording import write_recording
from ops.conformance.assistants.sandbox import Sandbox
from ops.conformance.assistants.scenario import FORGOTTEN
from ops.conformance.assistants.terminal import Terminal
from ops.conformance.assistants.waiting import Stuck
from ops.mesh.nodes import ROOT, await_exit

ASSISTANTS: Final[dict[str, type[Assistant]]] = {each.NAME: each for each in (ClaudeCode, Codex)}
INSTALLED: Final = ROOT / ".venv-assistants"
TOOLS: Final = ("node", "npm", "tmux", "git", "ip")

Result = tuple[str, list[str]]
"""What should hold, and the faults."""


def run_suite(folder: Path, names: Sequence[str] = ()) -> int:
    """Test these programs or all, also after a failure; returns 1 if any has failed.

    Raises OSError if a tool is missing, or without the right to create a network namespace.
    """
    tools = {name: _find_tool(name) for name in TOOLS}
    tools["mnemesh"] = Path(sys.executable).with_name("mnemesh")
    if os.geteuid() != 0:
        raise PermissionError("needs root, to give the programs a network of their own")
    failed = []
    for name in names or ASSISTANTS:
        kind = ASSISTANTS[name]
        programs = tools | {kind.PROGRAM: _install(kind)}
        with _in_sandbox(kind, folder / name, programs) as assistant:
            if not _passes(assistant):
                failed.append(name)
    if failed:
        print(f"failed: {', '.join(failed)}", file=sys.stderr)
    return 1 if failed else 0


def _find_tool(name: str) -> Path:
    found = shutil.which(name)
    if found is None:
        raise FileNotFoundError(f"needs {', '.join(TOOLS)}; {name} is missing")
    return Path(found)


def _install(kind: type[Assistant]) -> Path:
    """Install or update the current release; returns its program."""
    options = ["--prefix", str(INSTALLED), "--no-audit", "--no-fund", "--loglevel=error"]
    command = ["npm", "install", *options, f"{kind.PACKAGE}@latest"]
    subprocess.run(command, stdout=subprocess.DEVNULL, check=True)
    return INSTALLED / "node_modules" / ".bin" / kind.PROGRAM


@contextmanager
def _in_sandbox(
    kind: type[Assistant], root: Path, programs: dict[str, Path]
) -> Iterator[Assistant]:
    sandbox = Sandbox(root, programs)
    with ExitStack() as stack:
        stack.callback(sandbox.network.close)
        stack.callback(await_exit, root)
        stack.callback(_stop_node, sandbox)
        with sandbox.network.entered():
            model = stack.enter_context(closing(Model()))
        terminal = stack.enter_context(closing(Terminal(sandbox)))
        yield kind(sandbox, model, terminal)


def _stop_node(sandbox: Sandbox) -> None:
    if (sandbox.home / ".mnemesh").exists():
        sandbox.run("mnemesh", "down")


def _passes(assistant: Assistant) -> bool:
    try:
        assistant.install()
        print(f"== {assistant.sandbox.run(assistant.PROGRAM, '--version').strip()}", flush=True)
        return report(chain(_results_of_hooks(assistant), _results_of_imports(assistant)))
    except Stuck as reason:
        print(f"STUCK   {reason}; the screen:\n{assistant.terminal.screen()}", flush=True)
        return False


def report(results: Iterable[Result]) -> bool:
    """Print each result as it comes; returns whether none has a fault."""
    has_passed = True
    for claim, faults in results:
        print(f"{'FAILED' if faults else 'ok':6}  {claim}", flush=True)
        print("".join(f"        - {fault}\n" for fault in faults), end="")
        has_passed = has_passed and not faults
    return has_passed


def _results_of_hooks(assistant: Assistant) -> Iterator[Result]:
    read = scenario.tell_and_ask_again(assistant)
    faults = [] if scenario.DATABASE in read else [f"no request has {scenario.DATABASE!r}"]
    yield "the second conversation gets a fact of the first", faults

    scenario.work(assistant)
    scenario.resume_and_fork(assistant)
    question = "What is the oven called, and in which room is the safe?"
    read = scenario.ask_for_forgotten(assistant, question, "I know neither of them.")
    yield "what the model forgot stays away, also after a fork", checks.mentions(read, FORGOTTEN)

    scenario.forget_by_hand_and_fork(assistant)
    read = scenario.ask_for_forgotten(assistant, "What is my home address?", "I do not know it.")
    yield "what the user forgot stays away, also after a fork", checks.mentions(read, FORGOTTEN)

    scenario.run_headless(assistant)
    if os.environ.get("MNEMESH_RECORD") == "1":
        print(f"wrote   {write_recording(assistant).relative_to(ROOT)}")
    expected = assistant.expected
    turns = stored_turns(assistant.sandbox)
    typed = checks.not_stored_once(expected, turns, "user", "script")
    yield "all that was typed is stored once, as the user's", typed
    answers = checks.not_stored_once(expected, turns, "assistant")
    yield "final answers and approved plans are stored once, as the assistant's", answers
    yield "nothing else is stored", checks.unwanted_turns(expected, turns)


def _results_of_imports(assistant: Assistant) -> Iterator[Result]:
    sandbox = assistant.sandbox
    by_hooks = stored_turns(sandbox)
    copy = shutil.copytree(assistant.transcripts, sandbox.root / "transcripts")
    before = by_hooks
    for ordinal in ("first", "second"):
        sandbox.run("mnemesh", "import", str(assistant.transcripts))
        after = stored_turns(sandbox)
        yield f"the {ordinal} import changes no turn", checks.changed_turns(before, after)
        before = after

    question = "Do you remember the oven's name, the room with the safe, or my home address?"
    read = scenario.ask_for_forgotten(assistant, question, "I remember none of them.")
    yield "no forgotten fact returns after the imports", checks.mentions(read, FORGOTTEN)

    # Last, since this agent gets the forgotten turns. The copy lacks the conversation above.
    sandbox.run("mnemesh", "agent", "add", "newcomer")
    sandbox.run("mnemesh", "import", str(copy), "--agent", "newcomer")
    by_import = stored_turns(sandbox, "newcomer")
    differences = checks.different_texts(by_hooks, by_import, assistant.expected.forgotten_turns)
    yield "an import alone stores the same texts as the hooks", differences
