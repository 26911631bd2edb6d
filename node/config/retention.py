"""The section `retention` of `agent.yaml`; see `sections.py` for the conventions.

A rule deletes live memories, so nothing about it is clamped or guessed: a doubt is an error.
"""

from __future__ import annotations

from typing import Annotated, Final, TypeAlias

from pydantic import AfterValidator, BeforeValidator, Field, model_validator

from node.config.field_types import (
    DAY_MS,
    HOUR_MS,
    MINUTE_MS,
    Duration,
    Section,
    Text,
    as_tuple,
    clamp,
    clamp_duration,
)
from node.config.units import duration_in_words
from storage.content import normal_label

SELECTORS: Final = ("agent", "project", "type", "tags", "source_type", "source_id")


def _at_least_an_hour(ms: int) -> int:
    if ms < HOUR_MS:
        raise ValueError(
            f"must be at least 1h, and this is {duration_in_words(ms)}; write months in days, such "
            "as 180d"
        )
    return ms


def _none_if_off(value: object) -> object:
    return None if value == "off" else value


def _rule_list(value: object) -> object:
    """YAML reads a list as null when all of its entries are commented out."""
    return () if value is None else as_tuple(value)


def _name_list(value: object) -> object:
    """As in a filter, commas separate the names in a text, and a list has each name whole."""
    if isinstance(value, str):
        return tuple(value.split(","))
    if not isinstance(value, list | tuple) or not value:
        raise ValueError("expected a name or a list of names; put a number in quotes")
    return tuple(value)


def _one_name(value: object) -> object:
    """The filters for sources take a text whole, since the name of a file can contain commas."""
    return [value] if isinstance(value, str) else value


def _label(value: str) -> str:
    if label := normal_label(value, "it"):
        return label
    raise ValueError("must not be empty")


_Interval: TypeAlias = Annotated[Duration, clamp_duration("retention", MINUTE_MS, 7 * DAY_MS)]
_Ttl: TypeAlias = Annotated[Duration, clamp_duration("retention", 0, 3650 * DAY_MS)]
_PolicyTtl: TypeAlias = Annotated[Duration, AfterValidator(_at_least_an_hour)]
_Label: TypeAlias = Annotated[Text, AfterValidator(_label)]
_Names: TypeAlias = Annotated[tuple[_Label, ...], BeforeValidator(_name_list)]
_Sources: TypeAlias = Annotated[_Names, BeforeValidator(_one_name)]


class RetentionRule(Section):
    """A TTL for the memories that match all of its selectors, which are named like the filters."""

    ttl: _PolicyTtl
    agent: _Names = ()
    project: _Names = ()
    type: _Names = ()
    tags: _Names = ()
    source_type: _Sources = ()
    source_id: _Sources = ()
    pinned: bool = False

    @model_validator(mode="after")
    def _has_selector(self) -> RetentionRule:
        if not self.pinned and not any(getattr(self, name) for name in SELECTORS):
            raise ValueError(f"a rule needs at least one selector: {', '.join(SELECTORS)}")
        return self


class RetentionSection(Section):
    """The retention worker: its schedule, and how long rows are kept."""

    # Turns are deleted at this age (at least 1h), with their summaries and derived claims, unless
    # they are pinned or one of the `rules` selects them. By default they are kept.
    conversation_ttl: Annotated[_PolicyTtl | None, BeforeValidator(_none_if_off)] = None
    # Each rule has a `ttl` (at least 1h) for the memories that it selects by `agent`, `project`,
    # `type`, `tags`, `source_type`, `source_id` or `pinned`. The first matching rule decides (see
    # docs/reference/retention.md).
    rules: Annotated[tuple[RetentionRule, ...], BeforeValidator(_rule_list)] = ()
    # Retention runs its rules and its quick steps at this interval (60s to 7d).
    interval: _Interval = HOUR_MS
    # Retention runs its slower steps, such as purging deleted memories, at this interval (60s to
    # 7d).
    lifecycle_interval: _Interval = 6 * HOUR_MS
    # A deleted memory can be recovered for this long (0d to 3650d).
    soft_deleted_ttl: _Ttl = 30 * DAY_MS
    # The history of memories and of the knowledge graph is kept for this long (0d to 3650d).
    history_ttl: _Ttl = 180 * DAY_MS
    # A finished job is kept for this long (0d to 3650d).
    completed_job_ttl: _Ttl = 14 * DAY_MS
    # A failed job is kept for this long (0d to 3650d).
    dead_job_ttl: _Ttl = 30 * DAY_MS
    # Answered data subject requests and released legal holds are kept for this long (0d to 3650d).
    register_ttl: _Ttl = 1095 * DAY_MS
    # Retention deletes this many rows in each transaction (1 to 10000).
    batch_limit: Annotated[int, clamp("retention", 500, 1, 10_000)] = 500
    # An announcement (diff) is kept for this many hours after it expires (at least 1). The key is
    # also named `diff_retention`.
    diff_grace_h: Annotated[int, Field(ge=1, le=87_600)] = 24
    # The record of a delivery is kept for this many days (at least 1). The key is also named
    # `delivery_retention`.
    delivery_retention_d: Annotated[int, Field(ge=1, le=3_650)] = 30
    # The record of a deletion (tombstone) is kept for at least this many days (7 to 3650).
    tomb_min_retention_d: Annotated[int, Field(ge=7, le=3_650)] = 90
