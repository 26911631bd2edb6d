"""The labels by which peers apply a subscription's filters."""

from datetime import UTC, datetime

import pytest

from gossip.cores.traits import Traits, conditions_of
from storage.filters import Filters
from storage.identity.records import DiffMeta
from storage.metadata import conditions_text

ANN, BOB = b"a" * 16, b"b" * 16
FIELDS = DiffMeta(
    created_ms=0,
    type="risk",
    tags=("urgent", "brakes"),
    who="Ann",
    scope_label="bikes",
    source_type="file",
    source_id="report.md",
    sequence="report",
    metadata='{"state":"open","year":2026}',
)
TRAITS = Traits(agent_id=ANN, fields=FIELDS)


@pytest.mark.parametrize(
    ("name", "fitting", "other"),
    [
        ("agents", frozenset({ANN, BOB}), frozenset({BOB})),
        ("types", frozenset({"risk", "fact"}), frozenset({"fact"})),
        ("tags", frozenset({"urgent", "brakes"}), frozenset({"urgent", "tyres"})),
        ("who", frozenset({"Ann"}), frozenset({"Bob"})),
        ("pinned", False, True),
        ("scope_label", "bikes", "report"),
        ("source_type", "file", "turn"),
        ("source_id", "report.md", "file"),
        ("sequence", "report", "bikes"),
        ("metadata", conditions_text({"state": "open"}), conditions_text({"state": "done"})),
    ],
)
def test_a_memory_meets_the_conditions_of_the_filters_that_it_passes(name, fitting, other):
    assert TRAITS.meets(conditions_of(Filters(**{name: fitting})))
    assert not TRAITS.meets(conditions_of(Filters(**{name: other})))


def test_times_and_numbers_are_left_to_the_subscribers_node():
    numbers = conditions_text({"year": 2026.0, "size": {"$gt": 1}})
    filters = Filters(since=datetime.now(UTC), importance_min=0.9, metadata=numbers)
    assert conditions_of(filters) == ()


def test_conditions_have_no_text():
    ((label,),) = conditions_of(Filters(tags=frozenset({"urgent"})))
    assert b"urgent" not in label
