"""`ops/dev trace` on a real node."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from ops.trace.__main__ import main
from storage import content

ROOT = Path(__file__).resolve().parents[2]

pytestmark = pytest.mark.e2e


def test_a_trace_lists_the_files_of_a_call_and_sums_them_up(
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert main(["remember", "--value"]) == 0
    *lines, last = capsys.readouterr().out.splitlines()
    files = [line.split()[1] for line in lines]
    sums = json.loads(last)
    counted = ["trace", "files", "calls", "returns", "value_files", "value_returns"]
    assert list(sums) == counted
    assert sums["trace"] == "remember"
    assert sums["value_files"] == len(files) < sums["files"] < sums["calls"]
    assert str(Path(content.__file__).relative_to(ROOT)) in files
    assert sums["files"] <= 30  # so that a reader can follow a request
    assert sums["value_files"] <= 8
