"""Recalls and contexts return the hits that `answers.json` records, wherever the memories are.

Real nodes are asked through the client alone, so the test does not depend on how the search works.
A hit or two may differ between runs, because a node loads cold memories while it is asked.
`pytest -s` prints the shares. After a change that is meant to give other answers, rewrite the file:

    MNEMESH_RECORD=1 ops/dev test tests/guards/test_answers.py
"""

from __future__ import annotations

import json
import os
import secrets
import shutil
import sys
import time
import zlib
from collections.abc import Iterator
from pathlib import Path

import pytest

from mnemesh import BlockingClient
from mnemesh.client import filters
from ops.mesh.mesh_run import counter, wait_until
from ops.mesh.nodes import START_S, UP, Node, free_port
from storage.identity.keyring import KeyStore
from tests.e2e.programs import add_agents, programs, say
from tests.guards import seeded_store
from tests.guards.seeded_store import NOW, PROJECT, Query, Store
from tests.support.cluster import make_server, readable_folder

pytestmark = pytest.mark.e2e

ANSWERS = Path(__file__).with_name("answers.json")
LEAST_SHARE = 0.95
WORST = 3
"""The queries that are printed for each scenario."""
CONTEXT_TOKENS = 300
RESIDENTS = 2_000
AGENT = "ann"
SEEDED = (sys.executable, "-m", "tests.guards.seeded_node")
BASE = "resident"
"""The recording has the hits of other scenarios only where they differ from those of this one."""
WITHOUT_FAST = ("mesh", "no cold index")
"""A `fast` recall asks neither other nodes nor the rows."""

Answers = dict[str, dict[str, list[str]]]
"""The numbers of the hits, by scenario and by the number of the query."""


def number_of(text: object) -> str:
    """It does not change when other texts are added."""
    return f"{zlib.crc32(str(text).encode()) >> 4:07x}"


def configure(node: Node, **sections: object) -> None:
    """No memory is copied to a peer or evicted for its age."""
    node.config = {
        "network": {"port": 0},
        "database": {"lease": "10m"},
        "readers": {"lease": "10m"},
        "gossip": {"listen": node.address, "tau": 1.0, "keep_all": 0, "min_copies": 0},
        "eviction": {"idle": None},
        "search": {"index": "scan", "reach": "local"},
        "ask": {"deadline_ms": 60_000},
    }
    node.write_config(sections)


def ask(client: BlockingClient, query: Query, reach: str, *, has_index: bool = True) -> list[str]:
    """The texts of a complete answer; a member answers only so many questions per second."""
    options = query.options | {"now": NOW, "reach": reach}
    if "filters" in options:
        options["filters"] = filters(**options["filters"])
    lasting = {"copies: not in step"}
    if query.kind == "context" and not has_index:
        lasting.add("cold: not searched")
    for _ in range(100):
        if query.kind == "context":
            answer = client.context(query.text, CONTEXT_TOKENS, **options)
            found = answer.parts
        else:
            answer = client.recall(query.text, deadline_ms=60_000, **options)
            found = answer.hits
        if {*answer.degraded} <= lasting:  # no search has failed
            return [each.content for each in found]
        time.sleep(0.3)
    raise AssertionError(f"{query} stays degraded: {answer.degraded}")


def until(node: Node, what: str, holds) -> None:
    wait_until(lambda: holds(node.api.get("/api/status")), START_S, what)


def residents(node: Node) -> float:
    return counter(node.api.text("/metrics"), "mnemesh_hot_residents")


def stages(node: Node) -> list[str]:
    answer = node.api.post("/api/memory/recall", {"agent_id": AGENT, "query": "violin"})
    return [each["name"] for each in answer["meta"]["stages"]]


def scenarios(store: Store, of_member: Store) -> Iterator[tuple[str, Node]]:
    """Each scenario, with the node to ask while it lasts."""
    with readable_folder() as folder, programs("1", "2", "3") as (node, member, reader):
        database = make_server(folder / "pg")
        key = secrets.token_hex(32)
        cluster = ("env", f"MNEMESH_DSN={database.dsn}", f"MNEMESH_CLUSTER_KEY={key}")
        node.program = (*cluster, *SEEDED, "node", "up")
        member.program = (*SEEDED, "member", "up")
        KeyStore(node.workspace / "keys").change_handle_key(bytes(32))  # it hashes digests' words
        configure(node)
        node.start()
        node.api.post("/api/projects", {"name": PROJECT})
        add_agents(node, PROJECT, "the office", AGENT)
        with BlockingClient(node.workspace, agent=AGENT) as client:
            store.fill(client)
        until(node, "all memories in RAM", lambda status: not status["cold"])
        yield BASE, node

        configure(member)
        certificate, invitation = (member.workspace.with_name(x) for x in ("pem", "invitation"))
        certificate.write_text(say(member, "node", "certificate"), encoding="ascii")
        admit = ("project", "admit", PROJECT, str(certificate), "--address", member.address)
        invitation.write_text(say(node, *admit), encoding="ascii")
        say(member, "init", "--join", str(invitation))
        member.start()
        add_agents(member, PROJECT, "the office", AGENT)
        with BlockingClient(member.workspace, agent=AGENT) as client:
            of_member.fill(client)
        until(member, "the link", lambda status: status["mesh"]["linked"] == 1)
        yield "mesh", member
        member.stop()

        shutil.rmtree(reader.workspace)
        configure(reader, gossip={})
        reader.program = (*cluster, *UP, "--reader", "--port", str(free_port()))
        reader.start()
        node.stop()  # or the reader might pass requests on
        yield "reader", reader
        reader.stop()

        node.program = (*cluster, *SEEDED, "graph", "up")
        configure(node, search={"index": "graph", "reach": "local"})
        node.start()
        until(node, "all memories in RAM", lambda status: not status["cold"])
        yield "graph", node
        node.stop()

        node.program = (*cluster, *SEEDED, "cold", "up")
        configure(node, eviction={"ceiling": RESIDENTS})
        node.start()
        wait_until(lambda: 0.9 * RESIDENTS <= residents(node) <= RESIDENTS, START_S, "eviction")
        yield "partly cold", node

        # The database disowns the cold index, and a file in place of its folder prevents a new one.
        files = node.workspace / "memory" / "cold"
        files.rename(files.with_name("lost"))
        files.touch()
        database.sql("DELETE FROM generations")
        wait_until(lambda: "text" in stages(node), START_S, "a search of the rows")
        yield "no cold index", node


def write_recording(answers: Answers) -> None:
    lines = []
    for query, usual in answers[BASE].items():
        own = {BASE: usual}
        own |= {x: each[query] for x, each in answers.items() if each.get(query, usual) != usual}
        lines.append(f'"{query}": {json.dumps({x: " ".join(hits) for x, hits in own.items()})}')
    ANSWERS.write_text("{\n" + ",\n".join(lines) + "\n}\n", encoding="ascii")


def read_recording(scenario: str) -> dict[str, list[str]]:
    recorded = json.loads(ANSWERS.read_text(encoding="ascii"))
    return {query: each.get(scenario, each[BASE]).split() for query, each in recorded.items()}


def shares(pairs: list[tuple[list[str], list[str]]]) -> tuple[float, float]:
    """Of the recorded hits that are still returned, and of the queries with the same first hit."""
    kept = sum(len({*before} & {*now}) for before, now in pairs)
    same_first = sum(before[:1] == now[:1] for before, now in pairs)
    return kept / sum(len({*before}) for before, _ in pairs), same_first / len(pairs)


def compare(scenario: str, found: dict[str, list[str]], asked, texts: dict[str, str]) -> float:
    """Print how a scenario differs from the recording; returns the share of hits that it kept."""
    recorded = read_recording(scenario)
    assert recorded.keys() <= asked.keys(), "a recorded query is no longer asked"
    pairs = {asked[x]: (before, found[x]) for x, before in recorded.items() if x in found}
    print(f"\n{scenario:24} same hits  same first hit")
    for kind in (*dict.fromkeys(query.kind for query in pairs), "all"):
        share, first = shares([each for x, each in pairs.items() if kind in (x.kind, "all")])
        print(f"  {kind:22} {share:9.1%} {first:15.1%}")
    lost = {query: len({*before} - {*now}) for query, (before, now) in pairs.items()}
    for query in sorted(filter(lost.get, lost), key=lost.get, reverse=True)[:WORST]:
        before, now = pairs[query]
        print(f"  {query}")
        for title, own, other in (("recorded", before, now), ("now", now, before)):
            print(f"    {title}")
            for hit in own:
                print(f"    {' ' if hit in other else '*'} {texts.get(hit, hit)}")
    return share


def test_each_scenario_returns_the_recorded_hits():
    asked = {number_of(query): query for query in seeded_store.queries()}
    answers: Answers = {}
    stores = seeded_store.main_store(), seeded_store.member_store()
    texts = {number_of(text): text for store in stores for text in store.texts()}
    for scenario, node in scenarios(*stores):
        reach = "mesh" if scenario == "mesh" else "local"
        with BlockingClient(node.workspace, agent=AGENT) as client:
            found = {
                number: ask(client, query, reach, has_index=scenario != "no cold index")
                for number, query in asked.items()
                if not (query.options.get("fast") and scenario in WITHOUT_FAST)
            }
        texts |= {number_of(text): text for hits in found.values() for text in hits}
        answers[scenario] = {query: [*map(number_of, hits)] for query, hits in found.items()}
    if os.environ.get("MNEMESH_RECORD"):
        write_recording(answers)
    kept = {name: compare(name, found, asked, texts) for name, found in answers.items()}
    assert min(kept.values()) >= LEAST_SHARE, f"{kept}\n\n{__doc__}"
