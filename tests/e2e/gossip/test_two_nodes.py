"""Two real nodes through the flow of the README, and three through the chapter for officers."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from node.cli.privacy.subject_list import read_list
from ops.examples import langgraph_store
from ops.mesh.erasure_check import TOLERATED, offline
from ops.mesh.evidence import files_with, raw, rows_with, vectors
from ops.mesh.mesh_run import wait_until
from ops.mesh.nodes import Node
from storage.identity.keyring import KeyStore
from tests.e2e import canaries
from tests.e2e.auditor import audit, damages
from tests.e2e.officer import Officer, chapter
from tests.e2e.programs import add_agents, ask, hits, programs, say
from tests.support.erasure_nodes import counts
from tests.support.node_pair import ARRIVAL_S, CHICKEN, SOUP, join, pair

__all__ = ["pair"]

pytestmark = pytest.mark.e2e

BREAD = "Bake bread with rye flour and honey, a recipe for dinner"
OVEN = "Bake bread in a hot oven, a recipe for dinner"
YEAST = "Bake bread with yeast and patience, a recipe for dinner"
FERRY = "The ferry to Bergen leaves at seven"
COOK = "the cook of the harbour inn"
ANN = (
    "Ann Example has a rowing boat in the harbour of Bremen",
    "Ann Example has two rowing boats in the harbour of Kiel",
)
ANN_AT_HOME = "Ann Example is at home on Mondays"
BOATS = "The harbour of Bremen has rowing boats for everybody"
SEA = "rowing, boats and the harbour"
STARS = f"astronomy, telescopes, galaxies and {canaries.MARK}"
OARS = "Rowing boats and their oars lie in the harbour, for rowing"


def remember(node: Node, text: str) -> str:
    return str(node.api.remember("ann", "team", text)["id"])


def test_what_one_node_remembers_the_other_recalls(pair: tuple[Node, Node]) -> None:
    one, two = pair
    remember(one, CHICKEN)
    wait_until(
        lambda: CHICKEN in hits(two, "dan", "how do we roast chicken?"), ARRIVAL_S, "the memory"
    )
    found = two.api.recall("dan", CHICKEN)
    assert [hit["agent"] for hit in found if hit["content"] == CHICKEN] == ["ann"]


def test_a_graph_on_one_node_finds_what_an_agent_on_the_other_remembered(
    pair: tuple[Node, Node],
) -> None:
    one, two = pair
    remember(one, FERRY)
    question = {"agent_id": "dan", "query": langgraph_store.QUESTION, "reach": "mesh"}

    def is_found() -> bool:
        answer = two.api.post("/api/memory/recall", question)
        return FERRY in [hit["content"] for hit in answer["results"]]

    wait_until(is_found, ARRIVAL_S, "the digest of the other node")
    texts = langgraph_store.main(two.workspace, "dan")
    assert FERRY in texts[2].splitlines()


def test_forgetting_on_one_node_empties_the_other(pair: tuple[Node, Node]) -> None:
    one, two = pair
    memory_id = remember(one, SOUP)
    wait_until(lambda: SOUP in hits(two, "dan", "leek and potato soup"), ARRIVAL_S, "the memory")
    say(one, "forget", memory_id, "--agent", "ann")
    wait_until(lambda: not rows_with(two, [], [SOUP]), ARRIVAL_S, "the end of the copy")
    assert SOUP not in hits(two, "dan", "leek and potato soup")
    assert rows_with(one, [], [SOUP]) == []


def test_an_erased_agent_leaves_proof_and_nothing_else(pair: tuple[Node, Node]) -> None:
    one, two = pair
    remember(one, BREAD)
    item = {"namespace": ["recipes"], "key": "oven", "value": {"text": OVEN}}
    one.api.post("/api/items/put", {"agent_id": "ann", "items": [item], "visibility": "global"})
    message = {"role": "user", "name": "eve", "content": YEAST}
    said = {"agent_id": "ann", "messages": [message], "metadata": {"source": COOK}}
    one.api.post("/api/memory/remember", said | {"project": "team"})
    texts = [BREAD, OVEN, YEAST, COOK]
    wait_until(lambda: all(rows_with(two, [], [text]) for text in texts), ARRIVAL_S, "the copies")
    listed = ask(one, "agent", "list", "--json")["agents"]
    agent_id = next(agent["id"] for agent in listed if agent["name"] == "ann")

    done = one.command("erase", "agent", "ann", "--yes", "--json", "--wait", "closed")
    assert done.returncode in (0, 2), done.stderr
    answer = json.loads(done.stdout)
    assert answer["receipts"] == {"have": 1, "of": 1}

    folder = one.workspace.parent / "evidence"
    say(one, "certificate", answer["erasure_id"], "-o", str(folder))
    report, code = offline(folder)
    assert code == 2, report
    assert {item["kind"] for item in report["pending"]} <= TOLERATED
    removed = counts((folder / "certificate.json").read_bytes())
    assert removed["pg.memories"] >= len(texts), removed

    again = one.command("erase", "agent", agent_id, "--yes", "--json")
    assert again.returncode in (0, 2), again.stderr
    assert json.loads(again.stdout)["removed_now"] == 0

    for node in pair:
        assert rows_with(node, [], texts) == []
        assert rows_with(node, [raw(agent_id)], beside=("tombstones", "outbox", "holders")) == []
        assert files_with(node, [raw(agent_id)], texts) == []
    assert hits(two, "dan", BREAD) == []


@pytest.fixture
def third(pair: tuple[Node, Node]) -> Iterator[Node]:
    """Another member of the project."""
    with programs("3") as (node,):
        join(pair[0], node)
        add_agents(node, "team", SEA, "eve")
        yield node


def test_the_officers_chapter_ends_without_anything_pending(
    pair: tuple[Node, Node], third: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    one, two = pair
    nodes = (one, two, third)
    add_agents(one, "team", SEA, "bob")
    add_agents(one, "team", STARS, "gus")
    one.api.remember("bob", "team", ANN[0])
    third.api.remember("eve", "team", ANN[1])
    one.api.remember("bob", "team", BOATS)
    third.api.remember("eve", "team", OARS)  # so that its node is asked about them
    private = {"agent_id": "eve", "content": ANN_AT_HOME, "visibility": "private"}
    third.api.post("/api/memory/remember", private)
    texts = (*ANN, BOATS)
    wait_until(
        lambda: all(rows_with(node, [], [text]) for node in (one, third) for text in texts),
        ARRIVAL_S,
        "the copies",
    )
    typed = Officer(nodes)
    monkeypatch.chdir(typed.folder)
    enter, find, erase, clean, evidence, scopes, others = chapter()

    typed.run(enter)
    typed.run(find)
    listed = read_list(typed.folder / "ann.jsonl")
    assert (len(listed.found), listed.not_searched) == (len(ANN) + 1, {})
    typed.run(erase)
    assert [rows_with(node, [], [*ANN, ANN_AT_HOME]) for node in nodes] == [[], [], []]
    typed.run(clean, everywhere=True)
    typed.run(evidence[:2], until_complete=True)
    assert "We have deleted the data." in typed.run(evidence[2:])
    assert rows_with(third, [], [BOATS]) != []

    marked = erase_marks_while_a_holder_is_away(typed)

    typed.run(scopes)
    typed.run(clean, everywhere=True)
    typed.run(others, until_complete=True)
    assert [rows_with(node, [], [BOATS]) for node in nodes] == [[], [], []]
    assert [canaries.database_files_with_marks(node, marked) for node in nodes] == [[], [], []]
    typed.run([line.replace("bob", "gus") for line in others[:2]], until_complete=True)
    for name in ("evidence", "evidence-gus", "evidence-team"):
        assert audit(typed.folder / name)[0] == 0
    for code, damage in damages(KeyStore(nodes[0].workspace / "keys").erasure_key()).items():
        found, report = audit(typed.folder / "evidence-gus", damage)
        assert found == code, report
        assert ("does not reach L2" in str(report)) == (code == 1), report


def erase_marks_while_a_holder_is_away(typed: Officer) -> list[bytes]:
    """Erase gus: marks stay only where the evidence says so. Returns the marked vectors."""
    one, two, third = typed.mesh
    note = {"agent_id": "gus", "content": STARS, "visibility": "private"}
    (interest,) = vectors(one, [raw(one.api.post("/api/memory/remember", note)["id"])]).values()
    wait_until(lambda: canaries.profile_wants(third, one, interest), ARRIVAL_S, "the profile")
    marked = canaries.spread_marks(one, "gus", OARS, third)
    asked = {"agent_id": "dan", "query": OARS, "reach": "mesh", "deadline_ms": 30_000}
    wait_until(
        lambda: canaries.MARK in str(two.api.post("/api/memory/recall", asked)),
        canaries.WAIT_S,
        "a hit",
    )
    assert canaries.places_with_marks(third, marked)
    third.stop()
    assert canaries.database_files_with_marks(third)

    def pending(folder: str) -> set[str]:
        typed.run([f"mnemesh certificate gus -o {folder}"])
        code, report = audit(typed.folder / folder)
        assert code == 2, report
        return {each["kind"] for each in report["pending"]}

    typed.run(["mnemesh erase agent gus --yes"])
    assert pending("away") >= {"receipt", "closure", "physical"}
    third.start()
    typed.run(["mnemesh erase agent gus --yes --wait closed"])
    assert pending("closed") & {"receipt", "closure", "physical"} == {"physical"}
    for node in typed.mesh:
        assert canaries.places_with_marks(node, marked) == []
        assert not canaries.profile_wants(node, one, interest)
    return marked


def test_the_verifier_needs_no_workspace(tmp_path: Path) -> None:
    missing = str(tmp_path / "no.json")
    done = subprocess.run(
        [sys.executable, "-m", "node.cli.main", "verify", missing, "--trust", missing],
        env={"PATH": "/usr/bin:/bin", "HOME": str(tmp_path)},
        capture_output=True,
        text=True,
        check=False,
        timeout=90,
    )
    assert done.returncode == 4
    assert list(tmp_path.iterdir()) == []
