"""Reads what only the `agent.yaml` of release 6989423b could contain, with a warning each."""

from __future__ import annotations

import copy
import re
from collections.abc import Mapping
from typing import Any, Final

from node.config.units import format_duration
from node.config.yaml_file import entries

REMOVED_KEYS: Final = (
    *("agent.description", "agent.created", "agent.updated"),
    *("gossip.acl", "gossip.eps_min", "gossip.eps_max", "gossip.tomb_ttl_s", "gossip.strict_reads"),
    *("gossip.views", "gossip.aggregates", "gossip.repair.semantic_share", "gossip.hlc.park_s"),
    *("gossip.limits.repair_in", "gossip.limits.repair_out", "gossip.limits.parked"),
    "erasure.quiesce_timeout",
    *("auth.session_token_ttl", "auth.login"),
    *("auth.rate_limits.login", "auth.rate_limits.recallLlm"),
)
"""Keys and whole sections that had no effect."""

_DURATION_KEY: Final = re.compile(
    r"eviction\.idle|embedding\.timeout|auth\.(default_token_ttl|rate_limits\.\w+\.window)"
    r"|erasure\.(backup_window|max_offline|due|audit_until)"
    r"|retention\.(\w*interval|(?!conversation)\w+_ttl)"
)
_NUMBER_KEY: Final = re.compile(r"eviction\.ceiling|content\.max_bytes|gossip\.limits\.\w+")
_GROUPED_DIGITS: Final = re.compile(r"[1-9][0-9]{0,2}(_[0-9]{3}){1,5}")
_YAML_1_1_FLAGS: Final = {"yes": True, "on": True, "no": False, "off": False}


def modernise(raw: Mapping[str, Any], warnings: list[str]) -> dict[str, Any]:
    """A copy of the file's data in today's form; appends to `warnings`."""
    data = copy.deepcopy(dict(raw))
    for key, section, name in entries(data):
        if key in REMOVED_KEYS:
            del section[name]
            warnings.append(f"{key}: no longer has any effect and is ignored; remove it")
        elif (value := _current_form(key, section[name])) is not None:
            section[name] = value
            warnings.append(f"{key}: read as {str(value).lower()}; write it that way")
    return data


def _current_form(key: str, value: object) -> str | int | None:
    if type(value) is int and _DURATION_KEY.fullmatch(key) and _is_milliseconds(value):
        return format_duration(value)
    if isinstance(value, str) and _NUMBER_KEY.fullmatch(key) and _GROUPED_DIGITS.fullmatch(value):
        return int(value)
    if isinstance(value, str) and key == "content.collapse_storage_whitespace":
        return _YAML_1_1_FLAGS.get(value.lower())
    return None


def _is_milliseconds(number: int) -> bool:
    """Whether a duration without a unit is a round number of milliseconds.

    Others stay errors: 30 or 2592000 probably means 30 days, and as milliseconds it would delete
    data at once.
    """
    return number >= 0 and number % (1_000 if number < 600_000 else 60_000) == 0
