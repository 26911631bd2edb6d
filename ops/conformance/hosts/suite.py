"""Installs the hosts, takes each through its scenario, and reports on every check."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from ops.conformance.assistants.suite import Result, report
from ops.conformance.assistants.waiting import Stuck
from ops.conformance.hosts import ai_sdk, bot_features, chats, programs, proxy, proxy_features
from ops.conformance.hosts.bots import Hermes, OpenClaw
from ops.conformance.hosts.machine import Machine, machine_with

LOG_CHARS: Final = 4_000


class Scenario(NamedTuple):
    results: Callable[[Machine], Iterator[Result]]
    installations: Sequence[Callable[[], programs.Programs]]


SCENARIOS: Final = {
    "openclaw": Scenario(partial(chats.two_people, OpenClaw), [programs.openclaw]),
    "hermes": Scenario(partial(chats.two_people, Hermes), [programs.hermes]),
    "openclaw-features": Scenario(bot_features.in_openclaw, [programs.openclaw]),
    "hermes-features": Scenario(bot_features.in_hermes, [programs.hermes]),
    "team": Scenario(chats.team_on_two_nodes, [programs.openclaw, programs.hermes]),
    "litellm": Scenario(proxy.two_people, [programs.litellm]),
    "litellm-features": Scenario(proxy_features.with_features, [programs.litellm]),
    "ai-sdk": Scenario(ai_sdk.two_people, [programs.ai_sdk]),
}


def run_suite(folder: Path, names: Sequence[str] = ()) -> int:
    """Run these scenarios or all, also after a failure; returns 1 if any has failed.

    Raises OSError if an installation fails, or without the right to create a network namespace.
    """
    if os.geteuid() != 0:
        raise PermissionError("needs root, to give the programs a network of their own")
    failed = [name for name in names or SCENARIOS if not _passes(name, folder / name)]
    if failed:
        print(f"failed: {', '.join(failed)}", file=sys.stderr)
    return 1 if failed else 0


def _passes(name: str, root: Path) -> bool:
    print(f"== {name}", flush=True)
    scenario = SCENARIOS[name]
    installed: programs.Programs = {}
    for install in scenario.installations:
        installed |= install()
    with machine_with(installed, root) as machine:
        try:
            return report(scenario.results(machine))
        except Stuck as reason:
            print(f"STUCK   {reason}")
            for log in root.glob("*.log"):
                print(f"-- the end of {log.name}:\n{log.read_text()[-LOG_CHARS:]}", flush=True)
            return False
