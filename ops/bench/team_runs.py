"""Logs of multi-agent runs with questions about them, and their replay into a project.

A file `team-runs*.json.gz` has `{runs: [{id, messages: [[agent, role, text]]}], questions: [{kind,
query, any_of: [strings]}]}`.
"""

from __future__ import annotations

import gzip
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from mnemesh.client.chat import shortened
from ops.mesh.nodes import Node

FILES: Final = "team-runs*.json.gz"
PROJECT: Final = "team"
NEWCOMER: Final = "newcomer"
"""An agent of the project that took no part in the runs."""
BUDGET: Final = 2_000
"""Tokens of a context."""


class Message(msgspec.Struct, frozen=True, array_like=True):
    """A turn of a run, with the agent that stores it."""

    agent: str
    role: str
    text: str


class Run(msgspec.Struct, frozen=True):
    """The messages of all agents that worked on one task, in order."""

    id: str
    messages: tuple[Message, ...]


class Question(msgspec.Struct, frozen=True):
    """A prompt, and the strings of which its context must have one."""

    kind: str
    query: str
    any_of: tuple[str, ...]

    def is_answered_by(self, context: str) -> bool:
        """Whether the context has one of the strings, ignoring case and spacing."""
        plain = _plain(context)
        return any(_plain(each) in plain for each in self.any_of)


class Team(msgspec.Struct, frozen=True):
    """The runs of one project, and questions about them."""

    runs: tuple[Run, ...]
    questions: tuple[Question, ...]

    def messages(self) -> list[Message]:
        """The messages of all runs."""
        return [each for run in self.runs for each in run.messages]

    def busiest_agent(self) -> str:
        """The agent with the most turns."""
        return Counter(each.agent for each in self.messages()).most_common(1)[0][0]


def load(folder: Path) -> dict[str, Team]:
    """The team of each file in the folder, by the file's name without its suffixes."""
    teams = {}
    for file in sorted(folder.glob(FILES)):
        try:
            team = msgspec.json.decode(gzip.decompress(file.read_bytes()), type=Team)
        except msgspec.DecodeError as error:
            raise SystemExit(f"{file.name} does not have the format of runs: {error}") from error
        if not team.messages() or not team.questions:
            raise SystemExit(f"{file.name} needs at least one message and one question")
        teams[file.name.removesuffix(".json.gz")] = team
    return teams


def replay(node: Node, runs: Sequence[Run]) -> None:
    """Let each agent append its turns under the run's key, one at a time; adds the newcomer."""
    node.api.post("/api/projects", {"name": PROJECT})
    names = {NEWCOMER, *(each.agent for run in runs for each in run.messages)}
    for name in sorted(names):
        node.api.post("/api/agents", {"name": name, "project": PROJECT, "read_policy": "shared"})
    for run in runs:
        for each in run.messages:
            speaker = each.agent if each.role == "assistant" else None
            turn = {"role": each.role, "content": shortened(each.text, each.role), "name": speaker}
            body = {"agent_id": each.agent, "session": run.id, "messages": [turn], "only_new": True}
            node.api.post("/api/sessions/append", body)


def contexts(node: Node, reader: str, queries: Sequence[str]) -> list[str]:
    """The context that an agent of the project gets for each query."""
    texts = []
    for query in queries:
        body = {"agent_id": reader, "query": query, "max_tokens": BUDGET}
        found = node.api.post("/api/context", body)
        if found["degraded"] or found["tokens"] > BUDGET:
            raise TimeoutError(f"a context of {found['tokens']} tokens: {found['degraded']}")
        texts.append(found["text"])
    return texts


def _plain(text: str) -> str:
    return " ".join(text.lower().split())
