"""`python -m ops.fuzz TARGET`: feeds mutated inputs to a target until one fails or time is up.

A target is a module of this package with `seeds()`, which yields valid inputs, and `run_one(data)`,
which must neither raise nor hang.
"""

from __future__ import annotations

import argparse
import importlib
import os
import sys
from pathlib import Path
from typing import Final

TARGETS: Final = {
    "readers": ("the file formats of `mnemesh import`", ["node"]),
    "wire": ("the frames and signed records of gossip", ["gossip", "erasure", "storage"]),
}
"""What each target tests, and the packages whose coverage guides it."""
FOLDER: Final = Path(__file__).parents[2] / ".venv" / "fuzz"
"""Keeps each target's corpus between runs, and the inputs that failed."""
HANG_S: Final = 20
MAX_INPUT: Final = 1 << 17  # bytes


def main() -> int:
    """Run a target. libFuzzer ends the process, with a status other than 0 after a failure."""
    listed = "; ".join(f"{name}: {what}" for name, (what, _) in TARGETS.items())
    parser = argparse.ArgumentParser(prog="ops/dev fuzz", description=f"Targets: {listed}.")
    parser.add_argument("target", choices=TARGETS, metavar="TARGET")
    parser.add_argument("--seconds", type=int, default=600, help="how long to run (default: 600)")
    parser.add_argument("--seed", type=int, default=0, help="of the mutations (default: random)")
    parser.add_argument("--replay", type=Path, metavar="FILE", help="run one saved input")
    options = parser.parse_args()
    if options.replay:
        target = importlib.import_module(f"ops.fuzz.{options.target}")
        target.run_one(options.replay.read_bytes())
        return 0
    try:
        import atheris
    except ModuleNotFoundError:
        parser.error("atheris is only available on x86-64 Linux")
    with atheris.instrument_imports(include=TARGETS[options.target][1]):
        target = importlib.import_module(f"ops.fuzz.{options.target}")
    corpus = FOLDER / options.target
    corpus.mkdir(parents=True, exist_ok=True)
    for number, seed in enumerate(target.seeds()):
        (corpus / f"seed-{number}").write_bytes(seed)
    flags = {
        "max_total_time": options.seconds,
        "seed": options.seed,
        "timeout": HANG_S,
        "max_len": MAX_INPUT,
        "rss_limit_mb": 1024,
        "artifact_prefix": f"{FOLDER}{os.sep}{options.target}-",
        "print_final_stats": 1,
        "verbosity": 0,
    }
    arguments = [sys.argv[0], str(corpus), *(f"-{name}={value}" for name, value in flags.items())]
    atheris.Setup(arguments, target.run_one)
    atheris.Fuzz()
    return 0


if __name__ == "__main__":
    sys.exit(main())
