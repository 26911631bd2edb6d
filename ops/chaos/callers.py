"""Executes planned calls: writers use the Python client, short-lived guest agents the CLI."""

from __future__ import annotations

import json
import subprocess
import threading
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from typing import Final

from mnemesh.client import BlockingClient, ClientError, MemoryDraft, Refused
from mnemesh.client.folders import SOCKET
from mnemesh.client.wire import messages
from ops.chaos import plan
from ops.chaos.delays import delaying_proxy
from ops.chaos.journal import Act, Call, Journal, Result
from ops.mesh.nodes import Node, NodeFailed

TIMEOUT_S: Final = 60.0
"""How long a call is retried while its node is down."""
RETRY_S: Final = 0.3
DELAY_S: Final = 1.0
"""The time between a forget and the arrival of the request that was held back."""
ERASED: Final = (0, 2)
"""Exit codes of `erase`: complete, and certified with pending items."""


class Caller:
    """Calls one node as one agent, and adds each call to the journal."""

    def __init__(self, node: Node, agent: str, project: str, journal: Journal) -> None:
        self.node = node
        self.agent = agent
        self.project = project
        self.journal = journal
        self.ids: dict[str, str] = {}  # ids of the acknowledged memories, by key

    def open(self, address: str | None = None) -> BlockingClient:
        """A client that waits for the node while it is down."""
        return BlockingClient(
            address or self.node.workspace,
            agent=self.agent,
            token=self.node.token,
            connect_timeout_s=TIMEOUT_S,
        )

    def remember(self, client: BlockingClient, keys: Sequence[str], private: bool) -> Result:
        """Store new memories: one by `remember`, several in a batch."""
        began = self.journal.now()
        visibility = "private" if private else "global"
        ids: list[str] = []
        try:
            if len(keys) == 1:
                text = plan.text_of(keys[0])
                reply = client.remember(text, project=self.project, visibility=visibility)
                ids.append(reply.memory.id)
            else:
                drafts = [
                    MemoryDraft(plan.text_of(key), project=self.project, visibility=visibility)
                    for key in keys
                ]
                ids += [outcome.id or "" for outcome in client.remember_batch(drafts)]
            result: Result = "done" if all(ids) else "unknown"
        except ClientError as error:
            result = result_of(error)
        self.add("remember", keys, result, began, private, ids)
        if result == "done":
            self.ids.update(zip(keys, ids, strict=True))
        return result

    def correct(self, client: BlockingClient, key: str, choice: float) -> None:
        """Store a memory that replaces a colleague's, which may not have arrived or may be gone."""
        candidates = self.journal.correctable(self.agent, self.project)
        if not candidates:
            return
        wrong, wrong_id = candidates[int(choice * len(candidates))]
        began = self.journal.now()
        try:
            reply = client.remember(plan.text_of(key), project=self.project, replaces=[wrong_id])
        except ClientError as error:
            self.add("remember", (key,), result_of(error), began, corrects=wrong)
        else:
            self.ids[key] = reply.memory.id
            self.add("remember", (key,), "done", began, ids=[reply.memory.id], corrects=wrong)

    def forget(self, client: BlockingClient, key: str) -> None:
        """Forget an acknowledged memory."""
        began = self.journal.now()
        try:
            client.forget(self.ids.pop(key))
            result: Result = "done"
        except ClientError as error:
            result = result_of(error)
        self.add("forget", (key,), result, began)

    def add(
        self,
        act: Act,
        keys: Sequence[str],
        result: Result,
        began: float,
        private: bool = False,
        ids: Sequence[str] = (),
        corrects: str | None = None,
    ) -> None:
        """Add a call that has just ended to the journal."""
        self.journal.add(
            Call(
                act=act,
                node=self.node.name,
                agent=self.agent,
                project=self.project,
                keys=tuple(keys),
                result=result,
                began=began,
                ended=self.journal.now(),
                private=private,
                ids=tuple(ids),
                corrects=corrects,
            )
        )


def command(
    node: Node, *arguments: str, good: Sequence[int] = (0,)
) -> subprocess.CompletedProcess[str]:
    """Run a command, retrying for up to 60 s while it fails; returns the last attempt."""
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        done = node.command(*arguments, timeout=2 * TIMEOUT_S)
        if done.returncode in good or time.monotonic() > deadline:
            return done
        time.sleep(RETRY_S)


def result_of(error: ClientError) -> Result:
    """`refused` if the failed call certainly had no effect, else `unknown`."""
    return "refused" if isinstance(error, Refused) and not error.retryable else "unknown"


def write(caller: Caller, seed: int, stopping: threading.Event) -> None:
    """Execute the steps of a writer until the run stops."""
    with caller.open() as client:
        for step in plan.steps(seed, caller.agent):
            if stopping.wait(step.pause):
                return
            if step.corrects:
                caller.correct(client, step.keys[0], step.choice)
            elif step.keys:
                caller.remember(client, step.keys, step.private)
            elif caller.ids:
                caller.forget(client, list(caller.ids)[int(step.choice * len(caller.ids))])


def write_late(caller: Caller, stopping: threading.Event) -> int:
    """Remember and forget, while the first attempt of each remember arrives after its forget.

    Returns how many of those attempts the node has refused as late.
    """
    workspace = caller.node.workspace
    own_socket = workspace.with_name(f"{caller.agent}.sock")
    refused = 0
    with (
        delaying_proxy(own_socket, workspace / ".daemon" / SOCKET) as proxy,
        caller.open(proxy.address) as client,
    ):
        for number in count(1):
            key = f"{caller.agent}-late-{number}"
            proxy.hold(plan.text_of(key))
            if caller.remember(client, [key], private=False) == "done":
                caller.forget(client, key)
            if stopping.wait(DELAY_S):
                break
            refused += isinstance(proxy.deliver(), messages.Late)
    return refused


def run_guests(node: Node, seed: int, journal: Journal, stopping: threading.Event) -> None:
    """Run the guest agents of a node (see `plan.Visit`), one at a time, until the run stops."""
    for visit in plan.visits(seed, node.name):
        if stopping.is_set():
            return
        guest = Caller(node, visit.agent, plan.ALL, journal)
        agent_id = add_agent(node, guest.agent, guest.project)
        import_texts(guest, visit.keys)
        with guest.open() as client:
            guest.correct(client, f"{guest.agent}-0", 0.5)
        stopping.wait(visit.pause)
        if visit.ending == "erase":
            erase(guest, agent_id)
        elif visit.ending == "forget":
            began = journal.now()
            done = command(node, "forget", "--agent", guest.agent, "--tag", guest.agent, "--yes")
            guest.add("forget", visit.keys, "unknown" if done.returncode else "done", began)


def add_agent(node: Node, agent: str, project: str) -> str:
    """Create an agent that reads all memories of its project; returns its id."""
    done = command(
        node,
        *("agent", "add", agent, "--project", project),
        *("--memory", "shared", "--description", plan.text_of(agent), "--json"),
    )
    if done.returncode:
        raise NodeFailed(f"node {node.name} adds no agent: {done.stderr.strip()[-300:]}")
    agent_id: str = json.loads(done.stdout)["id"]
    return agent_id


def import_texts(guest: Caller, keys: Sequence[str]) -> None:
    """Import memories that have the agent's name as a tag."""
    source = guest.node.workspace.parent / f"{guest.agent}.jsonl"
    lines = [json.dumps({"content": plan.text_of(key), "tags": [guest.agent]}) for key in keys]
    source.write_text("\n".join(lines), encoding="utf-8")
    began = guest.journal.now()
    given = ("import", str(source), "--agent", guest.agent, "--project", guest.project)
    done = command(guest.node, *given)
    guest.add("remember", keys, "unknown" if done.returncode else "done", began)


def erase(guest: Caller, agent_id: str) -> None:
    """Erase an agent while it keeps writing memories."""
    began = guest.journal.now()
    given = ("erase", "agent", agent_id, "--yes", "--json", "--timeout", str(TIMEOUT_S))
    with ThreadPoolExecutor(max_workers=1) as pool, guest.open() as client:
        erasure = pool.submit(command, guest.node, *given, good=ERASED)
        number = plan.GUEST_TEXTS
        while not erasure.done():
            number += 1
            if guest.remember(client, (f"{guest.agent}-{number}",), False) != "done":
                break
            time.sleep(RETRY_S)
        done = erasure.result()
    guest.add("erase", (), "done" if done.returncode in ERASED else "unknown", began)
