"""A sandbox with a node and a model, in which hosts run as services."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import sys
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Final, NamedTuple

from ops.conformance.assistants.sandbox import Sandbox
from ops.conformance.assistants.waiting import Stuck, wait_until
from ops.conformance.hosts.model import Model
from ops.conformance.hosts.servers import JsonServer
from ops.mesh.nodes import await_exit

STOP_S: Final = 30


class Stored(NamedTuple):
    user_id: str | None
    who: str | None
    content: str


class Machine:
    def __init__(self, sandbox: Sandbox, stack: ExitStack) -> None:
        self.sandbox = sandbox
        self._stack = stack
        self.model = self.serve(Model)

    def serve[S: JsonServer](self, kind: Callable[[], S]) -> S:
        with self.sandbox.network.entered():
            return self._stack.enter_context(closing(kind()))

    def shell(self, command: str) -> str:
        """Raises Stuck if the command fails."""
        return self.sandbox.run("bash", "-c", command)

    def start(self, command: str, variables: Mapping[str, str]) -> subprocess.Popen[bytes]:
        """Start a service, which ends with the machine at the latest."""
        with self.log_of(command).open("ab") as log, self.sandbox.network.entered():
            service = subprocess.Popen(
                command.split(),
                cwd=self.sandbox.home,
                env=self.sandbox.environment | dict(variables),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        self._stack.callback(stop, service)
        return service

    def log_of(self, command: str) -> Path:
        return self.sandbox.root / f"{command.split()[0]}.log"

    def add_node(self, command: str, workspace: str) -> None:
        """Run a command that starts a node."""
        self.shell(command)
        self._stack.callback(self.shell, f"mnemesh down --path {workspace}")

    def stored(self, agent: str) -> list[Stored]:
        lines = map(json.loads, self.shell(f"mnemesh export --agent {agent}").splitlines())
        memories = (each for each in lines if "content" in each)
        return [Stored(each.get("user_id"), each.get("who"), each["content"]) for each in memories]

    def differences(self, agent: str, expected: list[Stored]) -> list[str]:
        """How the agent's memories differ from these, once it has had time to store them."""
        with suppress(Stuck):  # the faults say what is missing
            wait_until(lambda: {*expected} <= {*self.stored(agent)}, "the last exchange")
        found, wanted = Counter(self.stored(agent)), Counter(expected)
        missing = [f"missing: {each}" for each in (wanted - found).elements()]
        return missing + [f"unwanted: {each}" for each in (found - wanted).elements()]

    def erase(self, command: str) -> list[str]:
        """The faults of an erasure. Its status is 2 until the node has rewritten its files."""
        result = json.loads(self.shell(f"{command} --yes --json || [ $? = 2 ]"))
        return [] if result["complete"] else [f"not complete: {result['leftovers']}"]


@contextmanager
def machine_with(programs: Mapping[str, Path], root: Path) -> Iterator[Machine]:
    sandbox = Sandbox(root, {"mnemesh": Path(sys.executable).with_name("mnemesh"), **programs})
    with ExitStack() as stack:
        stack.callback(sandbox.network.close)
        stack.callback(await_exit, root)
        machine = Machine(sandbox, stack)
        machine.add_node("mnemesh init && mnemesh up --detach", "~/.mnemesh")
        yield machine


def stop(service: subprocess.Popen[bytes]) -> None:
    """End a service with the processes that it has started."""
    if service.poll() is not None:
        return
    os.killpg(service.pid, signal.SIGTERM)
    with suppress(subprocess.TimeoutExpired):
        service.wait(STOP_S)
    with suppress(ProcessLookupError):
        os.killpg(service.pid, signal.SIGKILL)
    service.wait()


def faults(text: str, *, has: tuple[str, ...] = (), lacks: tuple[str, ...] = ()) -> list[str]:
    """How a text differs from one that has some words, each once, and lacks others."""
    counts = dict.fromkeys(has, 1) | dict.fromkeys(lacks, 0)
    wrong = [word for word, count in counts.items() if text.count(word) != count]
    places = {
        word: re.findall(rf"(?s).{{0,300}}{re.escape(word)}.{{0,80}}", text) for word in wrong
    }
    return [f"{word!r} occurs {text.count(word)} times: {places[word]}" for word in wrong]
