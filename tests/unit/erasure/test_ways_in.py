"""Every way by which rows enter a node stores new data, or asks `earlier_rows` first.

The ways are found in the source: the functions that use an INSERT into a table of users' data, and
those that make a `Draft`. A new one fails here until it is listed.
"""

from __future__ import annotations

import ast
import re
from functools import cache
from itertools import pairwise
from pathlib import Path

import pytest

from storage.postgres.queries import load

ROOT = Path(__file__).parents[3]
INSERT = re.compile(r"INSERT INTO (memories|sessions|recall_log|a2a_tasks)\b")
CHECKS = {"earlier_rows.refusals", "earlier_rows.check", "earlier_rows.memory_scopes"}

OF_PEER = (
    "gossip.drivers.copies.inbound:check_not_deleted storage.rows.deletion.scopes:check_not_deleted"
)
OF_WRITER = "node.memory.writing.writer:_admit node.memory.writing.writer:_find_imported"
OF_MOVE = "node.memory.agent_moves:_store node.memory.agent_moves:_ended"
FIND_COPIES = "node.memory.imports.exported_memory:find_copies"
CHECKED = {
    "gossip.drivers.copies.inbound:store_diff": (
        f"gossip.drivers.copies.inbound:lock_and_check {OF_PEER}"
    ),
    "gossip.drivers.copies.copy_store:_insert": "gossip.drivers.copies.copy_store:_insert",
    "node.a2a.operations.tasks:_insert": "node.a2a.operations.tasks:_insert",
    "node.memory.agent_moves:_store": OF_MOVE,
    "node.memory.agent_moves:_replace": OF_MOVE,
    "node.memory.writing.writer:store_batch": f"{OF_WRITER} {FIND_COPIES}",
    "node.memory.writing.writer:_resolve_conflict": f"{OF_WRITER} {FIND_COPIES}",
    "node.sessions.spool:_apply": "node.sessions.spool:_apply node.sessions.store:append "
    "node.sessions.store:_count_erased",
    "node.sessions.store:_open": "node.sessions.store:_open",
    "node.sessions.turn_commits:_write": "node.sessions.turn_commits:_write "
    "node.memory.writing.writer:store_batch node.memory.writing.writer:_admit "
    "node.memory.writing.writer:_find_erased",
    "node.search.recall_log:_insert": "node.search.recall_log:_insert",
}
"""The ways for rows that were made earlier, each with the calls that lead to the check."""

NEW = {
    "node.agents.registry:_put": "the description in a request",
    "node.knowledge.make_changes:_draft": "claims, whose sources are locked",
    "node.memory.agent_moves:adopt_agent": "sessions for turns that are stored and live",
    "node.memory.forget:_under_new_id": "a locked row that is recovered",
    "node.memory.items.outdated:_turn_into_deletion": "a mark that replaces a locked, live item",
    "node.memory.items.store:_blank_draft": "the value or the deletion in a request",
    "node.memory.operations.writes:make_draft": "a request; an export's line goes to `store_batch`",
    "node.memory.writing.writer:_insert_without_conflicts": "the memory in a request",
    "node.memory.writing.writer:insert_rows": "claims, whose sources are locked",
    "node.sessions.store:set_summary": "the summary of a stored session",
    "node.workers.consolidation:_write_text": "a summary of locked rows",
}
"""The ways that store only what is made now, with what that is."""


@cache
def functions(*packages: str) -> dict[str, set[str]]:
    """The names, such as `insert` and `memories.insert`, that each function mentions."""
    found: dict[str, set[str]] = {}
    for path in (path for package in packages for path in (ROOT / package).rglob("*.py")):
        module = ".".join(path.relative_to(ROOT).with_suffix("").parts)
        for top in ast.parse(path.read_text()).body:
            for each in top.body if isinstance(top, ast.ClassDef) else [top]:
                if isinstance(each, ast.FunctionDef | ast.AsyncFunctionDef):
                    found.setdefault(f"{module}:{each.name}", set()).update(mentioned(each))
    return found


def mentioned(function: ast.AST) -> set[str]:
    names = set()
    for each in ast.walk(function):
        if isinstance(each, ast.Call) and isinstance(each.func, ast.Name):
            names.add(f"{each.func.id}()")
        if isinstance(each, ast.Name):
            names.add(each.id)
        elif isinstance(each, ast.Attribute):
            names |= {each.attr, f"{getattr(each.value, 'id', '')}.{each.attr}"}
    return names


def inserting() -> set[str]:
    """The functions of `storage.rows` that run such an INSERT, as their callers name them."""
    queries = {
        (path.stem, f"SQL.{query.name}")
        for path in (ROOT / "storage/rows/sql").glob("*.sql")
        for query in load(path.stem)
        if INSERT.search(query.text)
    }
    return {
        name.rpartition(".")[2].replace(":", ".")
        for name, names in functions("storage/rows").items()
        if any(f".{module}:" in name and query in names for module, query in queries)
    }


@pytest.mark.slow
def test_every_way_in_is_listed() -> None:
    doors = {*inserting(), "Draft()"}
    assert {"memories.insert", "new_memories.insert", "sessions.open_sessions"} <= doors
    found = {
        name for name, names in functions("erasure", "gossip", "node").items() if names & doors
    }
    assert found == CHECKED.keys() | NEW.keys()


@pytest.mark.parametrize("way", CHECKED)
def test_a_way_for_earlier_rows_leads_to_the_check(way: str) -> None:
    known = functions("erasure", "gossip", "node") | functions("storage/rows")
    calls = CHECKED[way].split()
    for caller, callee in pairwise(calls):
        assert callee.partition(":")[2] in known[caller], f"{caller} does not call {callee}"
    assert known[calls[-1]] & CHECKS
