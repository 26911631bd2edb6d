"""A team's documents, records and notes with questions about them, and their import into a node.

A file `team-NAME.json.gz` has the fields of `Knowledge`. Dates are days in ISO 8601.
"""

from __future__ import annotations

import gzip
import json
import os
import shutil
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from ops.bench import team_runs
from ops.mesh.nodes import Node, NodeFailed

FILES: Final = "team-*.json.gz"
"""Without the files of `team_runs`."""
PROJECT: Final = "team"
IMPORTER: Final = "librarian"
BUDGET: Final = 1_500
"""Tokens of a context."""
IMPORT_TIMEOUT_S: Final = 1_800


class Revision(msgspec.Struct, frozen=True):
    """The text of each document on one day, by its path."""

    at: str
    files: dict[str, str]


class Record(msgspec.Struct, frozen=True):
    """A commit, a ticket or the like."""

    id: str
    text: str
    author: str
    date: str
    type: str


class Note(msgspec.Struct, frozen=True):
    """What an agent has written. It `replaces` the notes with those keys."""

    key: str
    agent: str
    date: str
    text: str
    type: str | None = None
    replaces: tuple[str, ...] = ()


class Question(msgspec.Struct, frozen=True):
    """An agent's prompt. Its context must have a string of each group."""

    kind: str
    agent: str
    query: str
    all_of: tuple[tuple[str, ...], ...]

    def is_answered_by(self, context: str) -> bool:
        """Case and spacing do not matter."""
        groups = (team_runs.Question(self.kind, self.query, each) for each in self.all_of)
        return all(each.is_answered_by(context) for each in groups)


class Knowledge(msgspec.Struct, frozen=True):
    """What one team has, the oldest revision first, and questions about it."""

    revisions: tuple[Revision, ...]
    records: tuple[Record, ...]
    notes: tuple[Note, ...]
    questions: tuple[Question, ...]


def files_in(folder: Path) -> list[Path]:
    return sorted({*folder.glob(FILES)} - {*folder.glob(team_runs.FILES)})


def load(folder: Path) -> dict[str, Knowledge]:
    """The knowledge of each file in the folder, by the file's name without its suffixes."""
    teams = {}
    for file in files_in(folder):
        try:
            team = msgspec.json.decode(gzip.decompress(file.read_bytes()), type=Knowledge)
        except msgspec.DecodeError as error:
            raise SystemExit(f"{file.name} is no team's knowledge: {error}") from error
        if not team.revisions or not team.questions:
            raise SystemExit(f"{file.name} needs at least one revision and one question")
        teams[file.name.removesuffix(".json.gz")] = team
    return teams


def store(node: Node, team: Knowledge, *, with_history: bool = True) -> None:
    """Import the documents as a git repository and the records as a file, and write the notes."""
    node.api.post("/api/projects", {"name": PROJECT})
    names = {IMPORTER, *(x.agent for x in team.notes), *(x.agent for x in team.questions)}
    for name in sorted(names):
        node.api.post("/api/agents", {"name": name, "project": PROJECT, "read_policy": "shared"})
    with tempfile.TemporaryDirectory(prefix="mnb-") as scratch:
        documents = Path(scratch, "documents")
        subprocess.run(["git", "init", "--quiet", documents], check=True)
        for revision in team.revisions:
            _commit(documents, revision)
            _import(node, documents, "--history" if with_history else "--sync", "--yes")
    store_records(node, team.records)
    ids: dict[str, str] = {}
    for note in sorted(team.notes, key=lambda each: each.date):
        body = {
            "agent_id": note.agent,
            "content": note.text,
            "created_at": note.date,
            "type": note.type or "fact",
            "replaces": [ids[key] for key in note.replaces],
        }
        ids[note.key] = node.api.post("/api/memory/remember", body)["id"]


def store_records(node: Node, records: Sequence[Record]) -> None:
    lines = [*map(msgspec.to_builtins, records)]
    for each in lines:
        each["source_id"] = each.pop("id")
    with tempfile.TemporaryDirectory(prefix="mnb-") as scratch:
        file = Path(scratch, "records.jsonl")
        file.write_text("".join(f"{json.dumps(each)}\n" for each in lines), "utf-8")
        _import(node, file)


def contexts(
    node: Node, questions: Sequence[Question], reader: str | None = None, **options: object
) -> list[str]:
    """The context for each question, which its own agent asks unless there is a `reader`."""
    texts = []
    for each in questions:
        body = {"agent_id": reader or each.agent, "query": each.query, "max_tokens": BUDGET}
        found = node.api.post("/api/context", body | options)
        if found["degraded"] or found["tokens"] > BUDGET:
            raise TimeoutError(f"a context of {found['tokens']} tokens: {found['degraded']}")
        texts.append(found["text"])
    return texts


def _commit(folder: Path, revision: Revision) -> None:
    for each in folder.iterdir():
        if each.is_file():
            each.unlink()
        elif each.name != ".git":
            shutil.rmtree(each)
    for path, text in revision.files.items():
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_text(text, "utf-8")
    moment = f"{revision.at}T12:00:00Z"
    dated = os.environ | {"GIT_AUTHOR_DATE": moment, "GIT_COMMITTER_DATE": moment}
    git = ["git", "-C", str(folder), "-c", "user.name=docs", "-c", "user.email=docs@example.org"]
    subprocess.run([*git, "add", "--all"], check=True)
    subprocess.run([*git, "commit", "--quiet", "--message", "Update"], env=dated, check=True)


def _import(node: Node, path: Path, *options: str) -> None:
    arguments = "import", str(path), "--agent", IMPORTER, *options
    done = node.command(*arguments, timeout=IMPORT_TIMEOUT_S)
    if done.returncode:
        raise NodeFailed(f"mnemesh import failed: {done.stderr}")
