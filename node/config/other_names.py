"""Reads the other names of four retention periods, such as `delivery_retention: 30d`.

These names do not say which section they belong to, so they are accepted at the top level and in
each section that has to do with retention.
"""

from __future__ import annotations

import math
from typing import Any, Final

import msgspec

from node.config.units import parse_duration
from node.config.yaml_file import entries


class Target(msgspec.Struct, frozen=True):
    """The setting that another name stands for."""

    section: str
    name: str
    unit: str | None  # of a setting that is a plain number; None if it is a duration

    @property
    def key(self) -> str:
        return f"{self.section}.{self.name}"


OTHER_NAMES: Final = {
    "diff_retention": Target("retention", "diff_grace_h", "h"),
    "delivery_retention": Target("retention", "delivery_retention_d", "d"),
    "cell_idle_eviction": Target("eviction", "idle", None),
    "task_retention_days": Target("a2a", "task_retention_days", "d"),
}
PLACES: Final = ("", "retention", "eviction", "gossip", "a2a", "retention.a2a")


def rename(data: dict[str, Any], warnings: list[str], problems: list[str]) -> dict[str, str]:
    """Move each value that has another name to its setting, in place.

    Returns the keys that the file uses, by the keys of their settings.
    """
    written_as: dict[str, str] = {}
    for written, target, value in _take_out(data):
        if data.get(target.section) is None:
            data[target.section] = {}
        section = data[target.section]
        if not isinstance(section, dict):
            problems.append(f"{target.section}: expected a map")
        elif target.name in section:
            other = written_as.get(target.key, target.key)
            problems.append(f"{written}: is the same setting as {other}; remove one of the two")
        else:
            written_as[target.key] = written
            try:
                section[target.name] = _in_unit(written, value, target.unit, warnings)
            except ValueError as error:
                problems.append(f"{written}: {error}")
    return written_as


def _take_out(data: dict[str, Any]) -> list[tuple[str, Target, object]]:
    """Remove the entries that have other names; returns the key, setting and value of each."""
    found = []
    for key, section, name in entries(data):
        place, _, last_name = key.rpartition(".")
        if place in PLACES and last_name in OTHER_NAMES:
            found.append((key, OTHER_NAMES[last_name], section.pop(name)))
    retention = data.get("retention")
    if isinstance(retention, dict) and retention.get("a2a") == {}:
        del retention["a2a"]
    return found


def _in_unit(key: str, value: object, unit: str | None, warnings: list[str]) -> object:
    """A duration as a whole number of `unit`, rounded up so that nothing is deleted early."""
    if unit is None or isinstance(value, int | float):
        return value
    exact = parse_duration(value) / parse_duration(f"1{unit}")
    whole = max(1, math.ceil(exact))
    if whole != exact:
        warnings.append(f"{key}: rounded up to {whole}{unit}")
    return whole
