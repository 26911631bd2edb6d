"""The plan of a chaos run, and its checker with planted violations."""

from __future__ import annotations

import json
from itertools import islice
from pathlib import Path
from typing import Any

import pytest

from ops.chaos import plan
from ops.chaos.checker import NodeState, Violation, check
from ops.chaos.journal import Call, Journal

pytestmark = pytest.mark.slow

MEMBERS = {"all": ("A", "B", "C"), "pair": ("A", "B")}


def remember(key: str = "m", **fields: Any) -> Call:
    given: dict[str, Any] = {
        "act": "remember", "node": "A", "agent": "ann", "project": "all", "keys": (key,),
        "result": "done", "began": 1.0, "ended": 2.0, "ids": (f"id-{key}",),
    }  # fmt: skip
    return Call(**given | fields)


def forget(**fields: Any) -> Call:
    return remember(**{"act": "forget", "began": 3.0, "ended": 4.0, "ids": ()} | fields)


def erase(**fields: Any) -> Call:
    return forget(**{"act": "erase", "keys": ()} | fields)


def found(calls: list[Call], **held: str) -> list[tuple[str, str, str]]:
    """Kind, memory and node of the violations; `held` has the keys on each node."""
    states = {
        name: NodeState({key: frozenset({f"id-{key}"}) for key in held.get(name, "").split()})
        for name in "ABC"
    }
    return [(each.kind, each.key, each.node) for each in check(calls, MEMBERS, states)]


def test_equal_seeds_make_equal_plans() -> None:
    def whole(seed: int) -> list[object]:
        return [
            list(islice(plan.faults(seed, "ABC"), 50)),
            list(islice(plan.steps(seed, "all-A"), 500)),
            list(islice(plan.visits(seed, "A"), 50)),
        ]

    assert whole(7) == whole(7)
    assert all(one != other for one, other in zip(whole(7), whole(8), strict=True))


def test_each_fault_occurs_once_before_one_repeats() -> None:
    first = list(islice(plan.faults(7, "ABC"), len(plan.DECK)))
    assert {(fault.damage, len(fault.nodes) == 3) for fault in first} == set(plan.DECK)


def test_a_writer_never_uses_a_key_twice() -> None:
    keys = [key for step in islice(plan.steps(7, "all-A"), 500) for key in step.keys]
    assert len(set(keys)) == len(keys) > 500


def test_a_stored_text_leads_to_its_memory() -> None:
    assert plan.key_of(plan.text_of("all-A-12")) == "all-A-12"


def test_no_violation_when_nodes_agree_with_the_calls() -> None:
    calls = [remember("m"), remember("n", project="pair"), remember("p", private=True)]
    assert found([*calls, remember("f"), forget(keys=("f",))], A="m n p", B="m n", C="m") == []


def test_an_acknowledged_memory_without_a_copy_at_home_is_lost() -> None:
    assert found([remember()], B="m", C="m") == [("lost", "m", "A")]


def test_a_memory_that_one_node_lacks_makes_the_nodes_unequal() -> None:
    assert found([remember()], A="m", C="m") == [("unequal", "m", "B")]


@pytest.mark.parametrize("end", [forget(), erase()])
def test_an_ended_memory_on_any_node_has_returned(end: Call) -> None:
    assert found([remember(), end], C="m") == [("returned", "m", "C")]


def test_an_erasure_covers_what_its_agent_remembers_meanwhile() -> None:
    assert found([erase(), remember(began=3.5, ended=5.0)], A="m") == [("returned", "m", "A")]


def test_an_erasure_of_another_agent_ends_nothing() -> None:
    assert found([remember(), erase(agent="bob")], B="m", C="m") == [("lost", "m", "A")]


def test_a_memory_outside_its_project_has_leaked() -> None:
    calls = [remember(project="pair")]
    assert found(calls, A="m", B="m", C="m") == [("leaked", "m", "C")]


def test_a_private_memory_on_another_node_has_leaked() -> None:
    assert found([remember(private=True)], A="m", B="m") == [("leaked", "m", "B")]


@pytest.mark.parametrize(
    "calls",
    [
        [remember(result="unknown")],
        [remember(), forget(result="unknown")],
        [remember(result="unknown"), forget()],
    ],
)
def test_a_call_without_an_answer_may_have_taken_effect_on_all_nodes_or_none(
    calls: list[Call],
) -> None:
    assert found(calls, A="m", B="m", C="m") == []
    assert found(calls) == []
    assert found(calls, A="m", B="m") == [("unequal", "m", "C")]


def test_a_refused_forget_ends_nothing() -> None:
    assert found([remember(), forget(result="refused")], B="m", C="m") == [("lost", "m", "A")]


def test_a_memory_under_two_ids_is_doubled() -> None:
    states = {name: NodeState({"m": frozenset({"1", "2"})}) for name in "ABC"}
    kinds = [each.kind for each in check([remember()], MEMBERS, states)]
    assert kinds == ["doubled"] * 3


def test_a_node_in_quarantine_is_a_violation() -> None:
    states = {"A": NodeState({}), "B": NodeState({}, quarantined=True)}
    assert check([], MEMBERS, states) == [Violation("quarantined", "B")]


def test_a_violation_names_memory_node_calls_and_times() -> None:
    states = {name: NodeState({"m": frozenset({"id-m"})} if name == "B" else {}) for name in "ABC"}
    (violation,) = check([remember(), forget()], MEMBERS, states)
    assert str(violation).splitlines() == [
        "returned: memory m (id-m) on node B",
        "    1.00-2.00 s remember by ann: done",
        "    3.00-4.00 s forget by ann: done",
    ]


def test_the_journal_is_also_a_file(tmp_path: Path) -> None:
    journal = Journal(tmp_path / "journal.jsonl")
    journal.add(remember())
    journal.add(forget())
    lines = (tmp_path / "journal.jsonl").read_text(encoding="utf-8").splitlines()
    assert [json.loads(line)["act"] for line in lines] == ["remember", "forget"]
    assert journal.calls == [remember(), forget()]


def test_a_corrected_memory_is_hidden_exactly_where_its_correction_is_returned() -> None:
    calls = [remember("m"), remember("c", node="B", agent="bob", corrects="m")]
    assert found(calls, A="c", B="c", C="c") == []
    assert found(calls, A="c m", B="c", C="c") == [("uncorrected", "m", "A")]
    assert found([*calls, forget(keys=("c",))], A="m", B="m") == [("unequal", "m", "C")]
