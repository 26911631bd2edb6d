"""What a new memory is to an earlier one."""

from __future__ import annotations

from datetime import UTC, datetime

import pytest

from node.memory.pipeline.judgement import is_earlier, judge
from storage.content import normalize
from storage.items.values import ITEM
from storage.model import Memory, MemoryKind

NOW = datetime(2026, 8, 1, tzinfo=UTC)


def memory(content: str, stamp: int = 1, **fields: object) -> Memory:
    text = normalize(content)
    return Memory(
        id=stamp.to_bytes(16, "big"),
        kind=MemoryKind.CELL,
        agent_id=bytes(16),
        project_id=None,
        content=content,
        normalized_content=text.normalized,
        content_hash=text.content_hash,
        created_at=NOW,
        updated_at=NOW,
        origin_node=bytes(16),
        agent_epoch=1,
        project_epoch=0,
        hlc=stamp,
        first_hlc=stamp,
        **fields,  # type: ignore[arg-type]
    )


@pytest.mark.parametrize(
    ("earlier", "new", "action"),
    [
        ("The rent of the flat is 900", "The rent of the flat is 950", "update"),
        ("The gate is open", "The gate is not open", "update"),
        ("Dark mode is enabled", "Dark mode is disabled", "contradiction"),
        ("Deploys run on Friday", "deploys run on friday.", "none"),
        ("Alice likes tea", "The office is in Oslo", "add"),
        ("rent is 900", "rent is 950", "update"),
        ("The rent of flat 1 is 900", "The rent of flat 2 is 950", "add"),
    ],
)
def test_texts_are_compared_by_fixed_rules(earlier: str, new: str, action: str) -> None:
    assert judge(memory(new, 2), [memory(earlier)]).action == action


@pytest.mark.parametrize(
    ("earlier", "new", "is_certain"),
    [
        ("The rent of the flat is 900", "The rent of the flat is now 950", True),
        ("The gate is open", "The gate is not open", True),
        ("Ticket 4471 is open", "Ticket 4417 is open", False),
        ("Ann is allergic to peanuts", "Ann is not allergic to shellfish", False),
        ("We visited Rome in 2019", "We visited Rome in 2021", False),
        ("The rent of Ann is 900 euros", "The rent of Bob is 950 euros", False),
        ("Ann works in the Berlin office", "Bob now works in the Berlin office", False),
    ],
)
def test_only_another_value_of_the_same_statement_needs_no_person(
    earlier: str, new: str, is_certain: bool
) -> None:
    found = judge(memory(new, 2), [memory(earlier)])
    assert (found.action, found.is_certain) == ("update", is_certain)


def test_a_plain_correction_is_preferred_to_a_nearer_guess() -> None:
    others = [
        memory(f"The gate of this house is {each}") for each in ("red", "new", "wide", "tall")
    ]
    old = memory("The gate of this house is open")
    new = memory("The gate of this house is not open", 9)
    assert judge(new, [memory("Alice likes tea"), *others[:3], old]).target == old


@pytest.mark.parametrize("field", ["who", "metadata"])
def test_a_statement_of_somebody_else_needs_a_person(field: str) -> None:
    old = memory("My rent is 900", 1, **{field: '{"user": "ann"}'})
    new = memory("My rent is 950", 2, **{field: '{"user": "bob"}'})
    assert not judge(new, [old]).is_certain


def test_only_earlier_statements_of_the_same_scope_count() -> None:
    new = memory("The gate is not open", 2, scope_label="home")
    same = memory("The gate is open", 1, scope_label="home")
    others = [
        memory("The gate is open", 1),
        memory("The gate is open", 3, scope_label="home"),
        memory("The gate is open", 1, scope_label="home", source_type=ITEM),
        memory("The gate is open", 1, scope_label="home", sequence="chat"),
        memory("The gate is open", 1, scope_label="home", deleted_at=NOW),
    ]
    assert [is_earlier(one, new) for one in (same, *others)] == [True, *[False] * 5]
