"""A node that is killed during an erasure finishes it after the start, and its proof is true.

Marks on every way into the node are nowhere above the level that the certificate states.
"""

from __future__ import annotations

import json
from base64 import b64decode
from collections.abc import Iterator
from typing import Any

import pytest

from ops.mesh.mesh_run import wait_until
from ops.mesh.nodes import Node
from tests.e2e.canaries import database_files_with_marks, leave_marks, places_with_marks
from tests.e2e.programs import ask, programs, say

pytestmark = pytest.mark.e2e

MEMORIES = 20
FILES = 3_000
"""So many that the kill finds the node between the rows and the files."""
TIMEOUT_S = 60.0
BETWEEN = ("removed", "purged", "aggregated")
"""States after the rows and before the files."""


@pytest.fixture
def node() -> Iterator[Node]:
    with programs("1") as (made,):
        made.start()
        yield made


def state(node: Node, erasure_id: str) -> Any:
    return node.api.get(f"/api/erasures/{erasure_id}")


def test_the_identity_file_is_gone_when_the_certificate_says_so(node: Node) -> None:
    say(node, "agent", "add", "bob")
    batch = [{"content": f"bob's note {n}"} for n in range(MEMORIES)]
    node.api.post("/api/memory/remember/batch", {"agent_id": "bob", "memories": batch})
    agents = node.workspace / "agents"
    (agents / "bob").mkdir()
    for number in range(FILES):
        (agents / "bob" / f"{number}.md").write_text("I am bob")

    vectors = leave_marks(node, "bob")
    node.stop()  # writes a snapshot
    node.start()
    assert len(places_with_marks(node, vectors)) >= 5  # four tables, the snapshot

    begun = node.api.post("/api/erasures", {"scope": {"kind": "agent", "id": "bob"}})
    erasure_id = begun["erasure_id"]
    seen = begun["state"]
    while seen not in BETWEEN:
        seen = state(node, erasure_id)["state"]
        assert seen not in ("verified", "certified", "closed"), "killed too late"
    node.kill()
    assert list(agents.rglob("*.md"))

    node.start()
    wait_until(lambda: state(node, erasure_id)["certificate"], TIMEOUT_S, "the certificate")

    assert list(agents.iterdir()) == []
    stated = json.loads(b64decode(state(node, erasure_id)["certificate"]["payload"]))["predicate"]
    files = stated["tiers"]["file.agent"]
    assert (files["found"], files["removed"], files["after"]) == (FILES + 1, FILES + 1, 0)
    assert stated["tiers"]["pg.memories"]["removed"] > MEMORIES
    again = node.command("erase", "agent", "bob", "--yes", "--json")
    assert json.loads(again.stdout)["certificate"] == state(node, erasure_id)["certificate"]
    assert ask(node, "erasure", "list", "--json")["erasures"][0]["erasure_id"] == erasure_id

    assert places_with_marks(node, vectors) == []
    assert stated["tiers"]["pg.memories"]["level"] == "L1"
    assert database_files_with_marks(node)
    node.command("erase", "physical", erasure_id, "--yes")
    assert database_files_with_marks(node) == []
