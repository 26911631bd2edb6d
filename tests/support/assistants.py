"""Sessions of Claude Code 2.1 and Codex 0.177, recorded against a scripted model.

Each line of a recording is a hook's event or a line of a transcript, in the order in which they
appeared. Transcripts are reduced to their conversation and a few other lines, and the programs' own
prompts are cut. The sessions take place in `bank`, in `shop`, and in its worktree `shop-fix`.
They were recorded headless, and are replayed as those of a person unless `headless` is given.

The interactive recordings, with dialogs and forks, are written by `ops/dev conformance assistants`.
"""

from __future__ import annotations

import json
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import trio

from mnemesh import hook

EXPLANATION = (
    "The outage came from the connection pool: the nightly report held all 20 connections, so "
    "checkout requests timed out. I will check the setting."
)
SUMMARY = (
    "The checkout outage was traced to the connection pool, and the report moves to the replica."
)


def git(folder: Path, *arguments: object) -> None:
    who = ["-c", "user.name=Test", "-c", "user.email=test@example.com"]
    subprocess.run(
        ["git", "-C", folder, *who, *map(str, arguments)], check=True, capture_output=True
    )


def make_repository(folder: Path, remote: str | None = None) -> Path:
    folder.mkdir(parents=True)
    git(folder, "init")
    git(folder, "commit", "--allow-empty", "-m", "Start")
    if remote:
        git(folder, "remote", "add", "origin", remote)
    return folder


async def run_hook(event: dict[str, Any], options: dict[str, str]) -> dict[str, Any]:
    """Handle an event in this process, at least a millisecond after the previous event.

    A real hook takes longer than that to start. Within one millisecond, a request to forget would
    also retract the answer before it.
    """
    await trio.to_thread.run_sync(time.sleep, 0.002)
    return await trio.to_thread.run_sync(hook.handle, event, options)


def replay(harness: str, root: Path, *, headless: bool = False) -> Iterator[dict[str, Any]]:
    """The events; meanwhile the transcripts grow in `root / "transcripts"` as they did."""
    make_repository(root / "bank", "git@example.com:norvik/bank.git")
    shop = make_repository(root / "shop", "https://example.com/acme/shop.git")
    git(shop, "worktree", "add", root / "shop-fix")
    (root / "transcripts").mkdir()
    recording = Path(__file__).with_name("recordings") / f"{harness}.jsonl"
    lines = recording.read_text(encoding="utf-8")
    if not headless:
        lines = lines.replace('"source":"exec"', '"source":"cli"')
    for text in lines.splitlines():
        step = json.loads(text.replace("ROOT", str(root)))
        if "event" in step:
            yield step["event"]
        else:
            with (root / "transcripts" / step["file"]).open("a") as file:
                print(json.dumps(step["line"]), file=file)


def replay_interactive(harness: str, root: Path) -> Iterator[dict[str, Any]]:
    """As `replay`. A `Stop` comes once the lines that its hook would wait for are written."""
    make_repository(root / "shop", "https://example.com/acme/shop.git")
    recording = Path(__file__).with_name("recordings") / f"{harness}-interactive.jsonl"
    stop = None
    for text in recording.read_text(encoding="utf-8").splitlines():
        step = json.loads(text.replace("ROOT", str(root)))
        if "line" in step:
            transcript = root / "transcripts" / step["file"]
            transcript.parent.mkdir(parents=True, exist_ok=True)
            with transcript.open("a") as file:
                print(json.dumps(step["line"]), file=file)
            continue
        if stop is not None:
            yield stop
        stop = step["event"] if step["event"]["hook_event_name"] == "Stop" else None
        if stop is None:
            yield step["event"]
    if stop is not None:
        yield stop
