"""`ops/dev bench million` at a size at which its times mean nothing."""

from __future__ import annotations

import io
import json

import pytest
from rich.console import Console

from ops.bench.million.growth import run

pytestmark = pytest.mark.e2e


def test_a_node_finds_the_exact_answers_and_loses_nothing_when_it_is_killed() -> None:
    output = io.StringIO()
    run(Console(file=output), size=1_000, without=("release", "hot"))
    bars = {bar["name"]: bar for bar in json.loads(output.getvalue().splitlines()[-1])["bars"]}
    assert [bars[name] for name in ("cold_lost", "processes_left") if not bars[name]["ok"]] == []
    assert bars["cold_recall_1000"]["value"] > 0.8
    assert "by_pgvector" in bars
