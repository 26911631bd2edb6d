"""`python -m ops.cluster`: runs the set-up of ops/ha through faults, and checks it."""

from __future__ import annotations

import argparse
import secrets
import shutil
import signal
import sys
import tempfile
import time
from pathlib import Path

import httpx
from rich.console import Console

from mnemesh.client import ClientError
from node.cli.command_group import Failure
from ops.cluster import cluster_run
from ops.cluster.agents import Agents
from ops.cluster.deployment import Cluster
from ops.cluster.faults import FAULTS, plan
from ops.cluster.processes import Stuck, janitor
from ops.cluster.programs import Missing, find_programs
from ops.mesh import report
from ops.mesh.api import ApiError, Unreachable
from ops.mesh.findings import Findings
from storage.errors import StartRefused


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="ops/dev cluster",
        description="Starts etcd, Patroni, HAProxy, an active node, a standby and readers, and "
        "kills, pauses and switches each while agents write, forget and erase. The exit code is 1 "
        "if a check fails.",
    )
    parser.add_argument("--seed", type=int, help="the same faults again (default: random)")
    parser.add_argument("--faults", type=_count, help="default: 20, or one of each of --kinds")
    parser.add_argument("--memories", type=_count, default=100_000, help="default: 100000")
    parser.add_argument(
        "--kinds", nargs="+", choices=[*FAULTS], metavar="KIND", help=f"of {', '.join(FAULTS)}"
    )
    parser.add_argument(
        "--members", type=int, choices=(2, 3), default=2, help="PostgreSQL servers (default: 2)"
    )
    parser.add_argument("--json", type=Path, metavar="FILE", help="also write the report as JSON")
    return parser.parse_args()


def _count(text: str) -> int:
    if not (text.isascii() and text.isdigit() and int(text)):
        raise argparse.ArgumentTypeError(f"expected a positive number, not {text!r}")
    return int(text)


def main() -> int:
    options = parse()
    seed = secrets.randbelow(1 << 32) if options.seed is None else options.seed
    count = options.faults or (len(options.kinds) if options.kinds else 20)
    kinds = plan(seed, options.kinds or [*FAULTS], count)
    console = Console() if sys.stdout.isatty() else Console(width=120)
    findings, begun = Findings(), time.monotonic()

    def say(text: str) -> None:
        print(f"{time.monotonic() - begun:4.0f} s  {text}", flush=True)

    signal.signal(signal.SIGTERM, signal.default_int_handler)
    root = Path(tempfile.mkdtemp(prefix="mnc-")).resolve()
    root.chmod(0o755)
    say(f"seed {seed}; configuration and logs are in {root}")
    findings.note("seed", seed)
    try:
        with janitor(root):
            cluster = Cluster(root, find_programs(root, say), options.members)
            agents = Agents(cluster, seed, cluster_run.start(cluster, options.memories, say))
            outages = cluster_run.inflict(cluster, agents, kinds, seed, say)
            cluster_run.check_times(cluster, agents, outages, findings)
            cluster_run.check_data(cluster, agents, outages, findings, say)
    except (Missing, StartRefused, KeyboardInterrupt) as error:
        shutil.rmtree(root, ignore_errors=True)
        print(f"ops/dev cluster: {str(error) or 'interrupted'}", file=sys.stderr)
        return 130 if isinstance(error, KeyboardInterrupt) else 2
    except (Stuck, ApiError, Unreachable, ClientError, Failure, httpx.HTTPError) as error:
        findings.failure = f"{type(error).__name__}: {error}"
    report.show(console, findings, time.monotonic() - begun)
    if options.json is not None:
        report.write(options.json, findings)
    if findings.ok:
        shutil.rmtree(root, ignore_errors=True)
    else:
        say(f"the logs are kept in {root}; repeat the faults with --seed {seed}")
    return 0 if findings.ok else 1


if __name__ == "__main__":
    sys.exit(main())
