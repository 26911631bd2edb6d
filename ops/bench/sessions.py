"""Sessions: appends next to batches, a context next to a recall, and the hook's time."""

from __future__ import annotations

import json
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

from rich.console import Console

from mnemesh import BlockingClient
from mnemesh.assistants.repository import repository
from ops.bench.bench_node import on_a_node
from ops.bench.result import Result
from ops.mesh.nodes import Node
from ops.tooling.conversations import make_conversations

SIZE: Final = 10_000
BATCH: Final = 100
SESSION: Final = 1_000
"""Turns of one session."""
PAIRS: Final = 20
QUESTIONS: Final = 300
HOOKS: Final = 40


def run(console: Console, size: int = SIZE) -> int:
    """Run the benchmark; returns the exit code."""
    limits = {name: {"max": 1_000_000} for name in ("remember", "recall")}
    measure = partial(_measure, size)
    return on_a_node("sessions", "plain", 2 * size, measure, console, auth={"rate_limits": limits})


def _measure(size: int, node: Node, result: Result, console: Console) -> None:
    turns, questions = make_conversations(PAIRS)
    while len(turns) < size:
        turns += make_conversations(PAIRS, seed=len(turns))[0]
    texts = [f"{turn.text} ({number})" for number, turn in enumerate(turns[:size])]
    asked = [each.text for each in questions[:: max(1, len(questions) // QUESTIONS)]][:QUESTIONS]
    console.print(f"storing {len(texts):,} turns twice ...")
    plain, appended = _store(node, texts)
    result.figures |= {"batch_per_s": round(plain), "append_per_s": round(appended)}
    result.aim("append", "rate of appends / plain batches", round(appended / plain, 2), ">=", 0.8)

    def over_http(path: str, **fields: Any) -> Callable[[str], object]:
        return lambda query: node.api.post(path, {"query": query, **fields})

    with BlockingClient(node.workspace) as client:
        calls: dict[str, Callable[[str], object]] = {
            "recall": over_http("/api/memory/recall"),
            "context": over_http("/api/context", session="bench"),
            "client_recall": client.recall,
            "client_context": partial(client.context, session="bench"),
        }
        medians = _medians(calls, asked)
    result.figures |= {f"{name}_ms": round(value, 2) for name, value in medians.items()}
    ratio = round(medians["context"] / medians["recall"], 2)
    result.aim("context", "median of a context / a recall, over HTTP", ratio, "<=", 2)

    times = sorted(_hook_times(node, asked[:HOOKS]))
    result.figures["hook_median_ms"] = round(statistics.median(times), 1)
    slow = round(times[int(0.95 * len(times)) - 1], 1)
    result.aim("hook", "ms of the prompt hook as a process, 95th percentile", slow, "<=", 150)


def _store(node: Node, texts: Sequence[str]) -> tuple[float, float]:
    """Texts per second as plain batches and as turns; the two alternate."""
    node.api.post("/api/agents", {"name": "plain"})
    metadata = {"repository": repository(str(node.workspace.parent))}  # that of the hook
    plain = appended = 0.0
    for start in range(0, len(texts), BATCH):
        group = texts[start : start + BATCH]
        batch = {"agent_id": "plain", "memories": [{"content": text} for text in group]}
        plain += _seconds(partial(node.api.post, "/api/memory/remember/batch", batch))
        said = [{"role": ("user", "assistant")[n % 2], "content": x} for n, x in enumerate(group)]
        turns = {"session": f"talk-{start // SESSION}", "messages": said, "metadata": metadata}
        appended += _seconds(partial(node.api.post, "/api/sessions/append", turns))
    return len(texts) / plain, len(texts) / appended


def _medians(calls: dict[str, Callable[[str], object]], asked: Sequence[str]) -> dict[str, float]:
    """Median milliseconds of each call; they take turns, each with different questions."""
    times: dict[str, list[float]] = {name: [] for name in calls}
    for at in range(len(asked)):
        for shift, (name, call) in enumerate(calls.items()):
            query = asked[(at + shift * len(asked) // len(calls)) % len(asked)]
            times[name].append(1000 * _seconds(partial(call, query)))
    return {name: statistics.median(each) for name, each in times.items()}


def _hook_times(node: Node, prompts: Sequence[str]) -> list[float]:
    """Milliseconds of the installed command, run by a shell, each time in a new session."""
    command = _install_hook(node)

    def submit(number: int, prompt: str) -> None:
        event = {"hook_event_name": "UserPromptSubmit", "prompt": prompt}
        event |= {"session_id": f"hook-{number}", "cwd": str(node.workspace.parent)}
        printed = subprocess.check_output(["sh", "-c", command], input=json.dumps(event).encode())
        if problem := json.loads(printed or "{}").get("systemMessage"):
            raise TimeoutError(problem)

    return [1000 * _seconds(partial(submit, *each)) for each in enumerate(prompts)]


def _install_hook(node: Node) -> str:
    """Install the hooks for the node; returns the command that is run for a prompt."""
    settings = node.workspace.with_suffix(".json")
    install = ["hooks", "install", "claude-code", f"--settings={settings}"]
    command = [sys.executable, "-P", "-m", "mnemesh", *install]
    subprocess.run(command, env=node.environment(), check=True, capture_output=True)
    (group,) = json.loads(settings.read_text(encoding="utf-8"))["hooks"]["UserPromptSubmit"]
    return str(group["hooks"][0]["command"])


def _seconds(work: Callable[[], object]) -> float:
    started = time.perf_counter()
    work()
    return time.perf_counter() - started
