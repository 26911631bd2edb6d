"""`python -m ops.trace NAME`: the files of one real node that a call enters."""

from __future__ import annotations

import argparse
import json
import sys
import tempfile
from collections.abc import Sequence
from multiprocessing.connection import Client, Connection
from pathlib import Path

from node.client import BlockingClient
from ops.mesh.api import ApiError, Unreachable
from ops.mesh.mesh_run import NotInTime, wait_until
from ops.mesh.nodes import Node, NodeFailed, await_exit
from ops.trace.calls import CALLS, Prepare, TracedCall
from ops.trace.events import FunctionCall, path_of, value_path

TRACED = 5
"""Number of traced requests; the median by files, then function calls, is shown."""
DONE_S = 20.0
QUIET_S = 0.2
"""Seconds without a function call after which the work for a request is over."""

DESCRIPTION = """\
Starts a real node, sends it one call and prints the files of the node that the call
enters, in order of first entry, each with its number of function calls. The last line
is one JSON object:

  files     files that were entered on the event loops
  calls     function calls in them
  returns   how often the call went into a file that it had entered and left before
  workers   further files, which worker threads alone entered for blocking calls: disk,
            keys, changes of the hot graph

The node's timers, its start, the client and all libraries are left out. The call is made
once to warm up and then five times with different texts; the median is shown.
"""

EXAMPLES = """\
calls:
  remember   POST /api/memory/remember with a new text
  recall     POST /api/memory/recall with a question that one memory answers
  fast       the same question over the agent port, from residents alone
  forget     POST /api/memory/forget with the id of a memory
  erase      POST /api/erasures with an agent that has one memory, up to the certificate

examples:
  ops/dev trace remember           every file on the way of a new text
  ops/dev trace recall --value     only files that get the question as an argument
  ops/dev trace forget --json      {"trace": "forget", "files": 18, ...}
"""


def parse(arguments: Sequence[str]) -> argparse.Namespace:
    """The options of a trace."""
    parser = argparse.ArgumentParser(
        prog="ops/dev trace",
        description=DESCRIPTION,
        epilog=EXAMPLES,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("name", choices=CALLS, metavar="CALL", help=", ".join(CALLS))
    parser.add_argument(
        "--value",
        action="store_true",
        help="show only files with a function that gets the text, question or id itself as an "
        "argument, alone or in a plain list or dict, and count them as value_files; "
        "value_returns is how often it comes back to one. Objects with the value in a field "
        "do not count",
    )
    parser.add_argument("--json", action="store_true", help="print the JSON line alone")
    return parser.parse_args(arguments)


def main(arguments: Sequence[str] | None = None) -> int:
    """Trace and print; returns the exit code."""
    options = parse(sys.argv[1:] if arguments is None else arguments)
    try:
        calls = trace(options.name)
    except (ApiError, Unreachable, NodeFailed, NotInTime) as error:
        print(f"ops/dev trace: {error}", file=sys.stderr)
        return 1
    path, shown = path_of(call for call in calls if not call.worker), path_of(calls)
    found = {"trace": options.name, "files": len(path.files)}
    found |= {"calls": path.calls, "returns": path.returns}
    if options.value:
        shown = value_path(call for call in calls if not call.worker)
        found |= {"value_files": len(shown.files), "value_returns": shown.returns}
    if not options.json:
        for file, count in shown.files.items():
            print(f"{count:6}  {file}{'' if file in path.files else '  (worker thread)'}")
    print(json.dumps(found))
    return 0


def trace(name: str) -> list[FunctionCall]:
    """The function calls of a fresh node for one request; errors of node and API propagate."""
    with tempfile.TemporaryDirectory(prefix="mnt-", ignore_cleanup_errors=True) as folder:
        root = Path(folder)
        root.chmod(0o755)
        address = str(root / "trace")
        program = (sys.executable, "-m", "ops.trace.recorder", address, "up")
        node = Node("T", root / "T", root / "T.log", 0, {"network": {"port": 0}}, program=program)
        node.write_config()
        try:
            node.start()
            records = _records(node, address, CALLS[name])
            node.stop()
        finally:
            node.kill()
            await_exit(root)
    return sorted(records, key=_size)[TRACED // 2]


def _records(node: Node, address: str, prepare: Prepare) -> list[list[FunctionCall]]:
    with Client(address, "AF_UNIX") as recorder, BlockingClient(node.workspace) as client:
        record(recorder, prepare(node.api, client, 0))
        return [record(recorder, prepare(node.api, client, 1 + each)) for each in range(TRACED)]


def _size(calls: list[FunctionCall]) -> tuple[int, int]:
    return len({call.file for call in calls}), len(calls)


def record(recorder: Connection, call: TracedCall) -> list[FunctionCall]:
    """Send a request and get the node's function calls for it. Raises NotInTime.

    Calls are missing when a timer of the node starts the work before the request wakes its task.
    """
    recorder.send(call.values)
    recorder.recv()
    answer = call.send()
    recorder.send(QUIET_S)
    calls = [FunctionCall(*each) for each in recorder.recv()]
    wait_until(lambda: call.done(answer), DONE_S, "the end of the call")
    return calls


if __name__ == "__main__":
    sys.exit(main())
