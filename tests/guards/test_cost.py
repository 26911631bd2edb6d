"""The main operations cost no more function calls and SQL statements than `costs.json` says.

After a change that is worth its cost, or that saves some, rewrite that file and commit it:

    MNEMESH_RECORD=1 ops/dev test tests/guards/test_cost.py
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
import tomllib
from importlib.metadata import packages_distributions
from pathlib import Path

import pytest
import trio

from tests.guards.quiet_node import dsn_of

pytestmark = pytest.mark.postgres

ROOT = Path(__file__).resolve().parents[2]
COSTS = Path(__file__).with_name("costs.json")
TOLERANCE = 1.03


def libraries(imported):
    """The product's direct dependencies among these packages; the others vary between versions."""

    def name_of(requirement):
        return re.match(r"[\w.-]+", requirement)[0].lower().replace("_", "-")

    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    extras = [each for name, each in project["optional-dependencies"].items() if name != "dev"]
    declared = {name_of(each) for group in (project["dependencies"], *extras) for each in group}
    owners = packages_distributions()
    return sorted(declared & {name_of(each) for top in imported for each in owners.get(top, ())})


def differences(recorded, measured):
    for name in sorted(recorded["counts"].keys() | measured["counts"].keys()):
        before, now = recorded["counts"].get(name), measured["counts"].get(name)
        if before is None or now is None or now > TOLERANCE * before:
            yield f"{name}: {now}, recorded {before}"
    for name in sorted({*measured["libraries"]} - {*recorded["libraries"]}):
        yield f"a node now imports {name}"


async def test_no_operation_costs_more_than_recorded(tmp_path, database_target):
    module, dsn = "tests.guards.count_costs", dsn_of(database_target)
    with trio.fail_after(600):
        done = await trio.run_process(
            [sys.executable, "-m", module, str(tmp_path / "node"), dsn],
            cwd=ROOT,
            stdin=subprocess.DEVNULL,
            capture_stdout=True,
        )
    printed = json.loads(done.stdout)
    measured = {"counts": printed["counts"], "libraries": libraries(printed["imported"])}
    if os.environ.get("MNEMESH_RECORD"):
        COSTS.write_text(json.dumps(measured, indent=1, sort_keys=True) + "\n", encoding="utf-8")
    found = [*differences(json.loads(COSTS.read_text(encoding="utf-8")), measured)]
    assert not found, "\n".join([*found, "", __doc__])
