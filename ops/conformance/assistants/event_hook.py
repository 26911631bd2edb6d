"""`event_hook.py LOG TRANSCRIPTS` appends its event to a log, with the length of each transcript.

It runs as a script beside the hook of mnemesh, and so notes what that hook can find on disk.
"""

from __future__ import annotations

import json
import sys
from pathlib import Path


def log_event(log: Path, transcripts: Path) -> None:
    event = json.load(sys.stdin)
    lines = {str(file): file.read_bytes().count(b"\n") for file in transcripts.rglob("*.jsonl")}
    with log.open("ab", buffering=0) as file:  # in one write, since hooks can run at once
        file.write(json.dumps({"event": event, "lines": lines}).encode() + b"\n")


if __name__ == "__main__":
    log_event(Path(sys.argv[1]), Path(sys.argv[2]))
