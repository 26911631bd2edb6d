"""A doubtful retention rule is refused, with its place and its cause."""

from __future__ import annotations

import pytest

from node.config.load import ConfigError, parse_config


def problem_of(**retention):
    with pytest.raises(ConfigError) as caught:
        parse_config({"retention": retention}, {})
    return caught.value.problems[0]


@pytest.mark.parametrize(
    ("rule", "problem"),
    [
        ({}, ": a rule needs at least one selector"),
        ({"pinned": False}, ": a rule needs at least one selector"),
        ({"agent": "ann", "tag": "log"}, ".tag: unknown key"),
        ({"agent": "ann", "tags": []}, ".tags: expected a name"),
        ({"agent": "ann", "tags": None}, ".tags: expected a name"),
        ({"tags": 2026}, ".tags: expected a name"),
        ({"agent": " "}, ".agent[0]: must not be empty"),
        ({"agent": "ann", "ttl": "59m"}, ".ttl: must be at least 1h"),
        ({"agent": "ann", "ttl": 7}, ".ttl: expected a duration"),
    ],
)
def test_a_doubtful_rule_is_refused(rule, problem):
    assert problem_of(rules=[{"ttl": "7d", **rule}]).startswith(f"retention.rules[0]{problem}")


@pytest.mark.parametrize("ttl", ["6m", "0d", 0, 90, 7_200_000, "6mo", True])
def test_a_doubtful_conversation_ttl_is_refused(ttl):
    assert problem_of(conversation_ttl=ttl).startswith("retention.conversation_ttl: ")
