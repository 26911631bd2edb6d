"""Runs each benchmark at its smallest size, to see that it still works.

Figures of that size mean nothing. So a benchmark passes if it prints its result and meets its exact
limits, which are those on wrong results.
"""

from __future__ import annotations

import gzip
import json
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Sequence
from datetime import timedelta
from pathlib import Path
from typing import Final

import msgspec
from rich.console import Console

from ops.bench import coding_logs
from ops.bench.interests import subjects
from ops.bench.quality_tasks import Asked, Corpus, Turn
from ops.bench.team_runs import Message, Question, Run, Team
from ops.mesh.nodes import ROOT
from ops.tooling.conversations import START, make_conversations
from ops.tooling.corpus import load_default

DATA: Final = "DATA"
"""Stands for a folder with a generated data set."""
SMALLEST: Final = {
    "breadth": ["--size 100"],
    "chat": ["--size 200 --without minilm"],
    "quality": [
        f"{DATA} --part bundled",
        f"{DATA} --part graph",
        f"{DATA} --part teams --without release",
        f"{DATA} --part teams --without cold --size 50",
        f"{DATA} --part knowledge --without release",
        f"{DATA} --part coding",
    ],
    "peers": ["--size 300"],
    "against": [
        f"{DATA} --size 600",
        "--part laptop --size 100",
        "--part index --size 200",
        "--part append --size 300",
        "--part calls --size 30",
    ],
    "million": ["--size 1000"],
    "users": ["--size 1000"],
    "gossip": [
        "--part walk --size 3",
        "--part sharing --size 20 --nodes 2 --delay 5",
        "--part tombstones --size 3",
        "--part missed --size 20",
        "--part agreement --size 200",
        "--part liveness --size 12",
        "--part idle --size 2",
    ],
    "ask": ["--size 600"],
    "interests": [f"{DATA} --size 2 --without minilm"],
    "retention": ["--size 2000"],
    "import": ["--size 20000"],
    "past": ["--size 30"],
    "backup": ["--size 1000"],
    "erasures": ["--size 2"],
    "index": ["--size 1000"],
}


def run(console: Console, folders: Sequence[str] = tuple(SMALLEST)) -> int:
    """Run the benchmarks that `folders` names; returns the exit code."""
    if unknown := [name for name in folders if name not in SMALLEST]:
        raise SystemExit(f"{unknown[0]} is not a benchmark; choose from {', '.join(SMALLEST)}")
    code = 0
    with tempfile.TemporaryDirectory(prefix="mnb-") as data:
        write_talks(Path(data))
        write_subjects(Path(data))
        write_team_runs(Path(data))
        write_knowledge(Path(data))
        write_transcripts(Path(data))
        for name, options in [(x, each) for x in folders for each in SMALLEST[x]]:
            words = [data if word == DATA else word for word in options.split()]
            begun, output = time.monotonic(), _output_of(name, *words)
            if fault := fault_in(output):
                console.print(output, markup=False, highlight=False)
                code = 1
            seconds = time.monotonic() - begun
            console.print(f"{name} {options}: {fault or 'ok'}, {seconds:.0f} s", highlight=False)
    return code


def _output_of(*arguments: str) -> str:
    command = [sys.executable, "-m", "ops.bench", *arguments]
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, text=True) as process:
        try:
            return process.communicate()[0]
        except KeyboardInterrupt:  # `subprocess.run` would kill it, and leave its nodes running
            process.terminate()
            process.communicate()
            raise


def fault_in(output: str) -> str | None:
    """What is wrong with a benchmark that has printed this."""
    last = output.rstrip().rpartition("\n")[2]
    if not last.startswith('{"bench"'):
        return "it ended without a result"
    missed = [bar for bar in json.loads(last)["bars"] if not bar["ok"]]
    wrong = [f"{bar['name']} is {bar['value']}" for bar in missed if bar["bar"].startswith("==")]
    return ", ".join(wrong) or None


def write_talks(folder: Path) -> None:
    """Write generated conversations in the format of `bench quality`."""
    turns, questions = make_conversations(1)
    begun = START.timestamp()
    said = (
        Turn(str(at), each.text, each.talk, each.speaker, time=begun + 60 * at)
        for at, each in enumerate(turns)
    )
    asked = (Asked(each.text, (str(each.evidence),)) for each in questions)
    data = msgspec.json.encode([Corpus(tuple(said), tuple(asked))])
    (folder / "locomo.json.gz").write_bytes(gzip.compress(data))


def write_team_runs(folder: Path) -> None:
    """Write three short runs in the format of `bench quality --part teams`."""
    runs, questions = [], []
    for number, place in enumerate(("warehouse", "harbour", "bakery")):
        task, outcome = f"Count the crates in the {place}.", f"There are {410 + number}."
        messages = (
            Message("Lead", "user", task),
            Message("Lead", "assistant", f"The plan is to walk through the {place} and count."),
            Message("Counter", "assistant", outcome),
        )
        runs.append(Run(place, messages))
        questions.append(Question("task", task, (outcome,)))
    data = msgspec.json.encode(Team(tuple(runs), tuple(questions)))
    (folder / "team-runs-generated.json.gz").write_bytes(gzip.compress(data))


def write_knowledge(folder: Path) -> None:
    """Write a small handbook in the format of `bench quality --part knowledge`."""
    revisions = [
        {"at": day, "files": {"gate.md": f"# Gate\n\nThe gate opens at {hour} on weekdays.\n"}}
        for day, hour in (("2023-01-10", "seven"), ("2025-01-10", "nine"))
    ]
    record = {"text": "Open the gate later", "author": "Ann", "date": "2025-01-10"}
    note = {"agent": "clerk", "date": "2025-02-01", "text": "The porter has the key of the gate."}
    question = {"kind": "before", "agent": "clerk", "query": "When did the gate open in 2024?"}
    team = {
        "revisions": revisions,
        "records": [record | {"id": "c1", "type": "commit"}],
        "notes": [note | {"key": "n1"}],
        "questions": [question | {"all_of": [["at seven"]]}],
    }
    (folder / "team-generated.json.gz").write_bytes(gzip.compress(msgspec.json.encode(team)))


def write_transcripts(folder: Path) -> None:
    """Write three short conversations as Claude Code does, for `bench quality --part coding`."""
    project = folder / coding_logs.TRANSCRIPTS / "shop"
    project.mkdir(parents=True)
    for day, page in enumerate(("checkout", "search", "checkout")):
        said = {
            "user": f"Why is the {page} page slow?",
            "assistant": f"The {page} page loads each product with a query of its own.",
        }
        lines = [
            {
                "type": role,
                "uuid": f"{day}-{role}",
                "timestamp": (START + timedelta(days=day)).isoformat(),
                "message": {"role": role, "content": text},
            }
            for role, text in said.items()
        ]
        (project / f"{day}.jsonl").write_bytes(msgspec.json.Encoder().encode_lines(lines))


def write_subjects(folder: Path) -> None:
    """Write the largest subjects of Python's manual in the format of `bench interests`."""
    texts: defaultdict[str, list[str]] = defaultdict(list)
    for each in load_default():
        texts[each.subject].append(each.text)
    largest = sorted(texts, key=lambda name: -len(texts[name]))[:2]
    found = [subjects.Subject(name, name, tuple(texts[name])) for name in largest]
    (folder / subjects.FILE).write_bytes(gzip.compress(msgspec.json.encode({"manual": found})))
