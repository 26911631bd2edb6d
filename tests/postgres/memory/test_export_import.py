"""Export and import are inverse: what an agent exports is what another one has after an import."""

from __future__ import annotations

import json
from itertools import count
from pathlib import Path
from typing import Any
from unicodedata import normalize

import pytest
import trio
from click.testing import CliRunner
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from node.cli.main import cli
from tests.support.services import Edge, edge, served

__all__ = ["edge", "served"]

pytestmark = pytest.mark.postgres

OF_THE_COPY = frozenset(
    {
        *("id", "agent", "agent_id", "epochs", "version", "updated_at", "updated_by"),
        *("seen_count", "access_count", "idempotency_key"),
    }
)
"""Fields that say which memory it is, or what happened to it."""

TEXT = st.text(
    st.characters(exclude_categories=["Cs"], exclude_characters="\0")
    | st.sampled_from("\r\n\t \u2028\u2029\x85\x1c\ufeff"),
    min_size=1,
    max_size=60,
).filter(lambda text: bool(text.strip(" \t\r\n\x85\ufeff\u2028\u2029") and text.split()))
LABEL = st.text(st.characters(categories=["L", "N"]), min_size=1, max_size=12)
JSON = st.recursive(
    st.none() | st.booleans() | st.integers(-(1 << 53), 1 << 53) | TEXT,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(LABEL, inner, max_size=3),
    max_leaves=6,
)
MEMORY = st.fixed_dictionaries(
    {"content": TEXT},
    optional={
        "type": LABEL,
        "tags": st.lists(LABEL, max_size=4),
        "who": LABEL,
        "importance": st.integers(0, 1000).map(lambda share: share / 1000),
        "pinned": st.booleans(),
        "visibility": st.sampled_from(["global", "private"]),
        "scope": LABEL,
        "source_type": LABEL,
        "source_id": LABEL,
        "metadata": st.dictionaries(LABEL, JSON, max_size=4),
        "sequence": LABEL,
        "position": st.integers(0, (1 << 31) - 1),
        "created_at": st.sampled_from(["2020-02-29T12:00:00.123Z", "1999-12-31T23:59:59+05:30"]),
        "expires_at": st.just("2099-01-01T00:00:00Z"),
    },
)


def done(edge: Edge, *args: str) -> str:
    result = CliRunner(env=edge.environment).invoke(cli, args)
    assert result.exit_code == 0, result.output
    return result.stdout


def exported(edge: Edge, agent: str, file: Path) -> list[dict[str, Any]]:
    """The memories of an agent without what makes them its own, in their order."""
    done(edge, "export", "--agent", agent, "-o", str(file), "--force")
    rows = [json.loads(line) for line in file.read_text("utf-8").split("\n") if line]
    return [{name: row[name] for name in row.keys() - OF_THE_COPY} for row in rows]


@pytest.mark.slow
async def test_an_import_gives_what_was_exported(served: Edge, tmp_path: Path) -> None:
    numbers = count()

    @settings(max_examples=12, deadline=None, suppress_health_check=list(HealthCheck))
    @given(st.lists(MEMORY, min_size=1, max_size=12))
    def check(memories: list[dict[str, Any]]) -> None:
        number = next(numbers)
        for name in ("giver", "taker"):
            done(served, "agent", "add", f"{name}-{number}")
        file = tmp_path / "memories.jsonl"
        file.write_text("\n".join(map(json.dumps, memories)))
        done(served, "import", str(file), "--agent", f"giver-{number}")
        first = exported(served, f"giver-{number}", tmp_path / "first.jsonl")
        done(served, "import", str(tmp_path / "first.jsonl"), "--as", f"taker-{number}")
        assert exported(served, f"taker-{number}", tmp_path / "second.jsonl") == first
        given_texts = {normalize("NFC", one["content"]) for one in memories}
        assert {normalize("NFC", row["content"]) for row in first} <= given_texts

    await trio.to_thread.run_sync(check)


async def test_an_import_joins_accents_and_keeps_variants_of_characters(
    served: Edge, tmp_path: Path
) -> None:
    def check() -> None:
        file = tmp_path / "note.txt"
        file.write_text("Zoe\u0308 met \ufa19\u7530 about 5 \u212b", "utf-8")
        done(served, "agent", "add", "reader")
        done(served, "import", str(file), "--agent", "reader")
        (row,) = exported(served, "reader", tmp_path / "out.jsonl")
        assert row["content"].endswith("Zo\u00eb met \ufa19\u7530 about 5 \u212b")

    await trio.to_thread.run_sync(check)
