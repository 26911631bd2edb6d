"""Rewrites what only the `agent.yaml` of release 0.1 could contain, keeping its comments.

Later releases read these forms with a warning, so their files can still have them.
"""

from __future__ import annotations

import re
from typing import Final

from node.config.edit import Scalar, edit_file
from node.config.field_types import MINUTE_MS
from node.config.load import ConfigError, config_file, read_config_file
from node.config.units import format_duration
from node.config.yaml_file import entries
from node.process.workspace import Workspace
from storage.errors import Conflict

SECOND_MS: Final = 1_000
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
_FLAG_KEYS: Final = ("content.collapse_storage_whitespace", "gossip.keep_users")
_LOOSE_FLAGS: Final = {
    **dict.fromkeys(("yes", "on", "true", "1"), True),
    **dict.fromkeys(("no", "off", "false", "0"), False),
}


def rewrite_settings(workspace: Workspace) -> list[str]:
    """Put the file into today's form; returns a line for each change. Raises ConfigError."""
    file = config_file(workspace.root)
    removed: list[str] = []
    values: dict[str, Scalar] = {}
    for key, section, name in entries(read_config_file(file)):
        if key in REMOVED_KEYS:
            removed.append(key)
            del section[name]  # so that the keys below it are skipped
        elif (value := _current_form(key, section[name])) is not None:
            values[key] = value
    if file is None or not (removed or values):
        return []
    changes = [f"{key}: removed, since it never had an effect" for key in removed]
    changes += [f"{key}: rewritten as {str(value).lower()}" for key, value in values.items()]
    try:
        edit_file(file, values, removed)
    except Conflict as refusal:
        advice = [f"{key}: write it as {str(value).lower()}" for key, value in values.items()]
        raise ConfigError(file.name, (str(refusal), *advice)) from refusal
    return changes


def _current_form(key: str, value: object) -> str | int | None:
    if type(value) is int and _DURATION_KEY.fullmatch(key) and _is_milliseconds(value):
        return format_duration(value)
    if isinstance(value, str) and _NUMBER_KEY.fullmatch(key) and _GROUPED_DIGITS.fullmatch(value):
        return int(value)
    if type(value) in (str, int) and key in _FLAG_KEYS:
        return _LOOSE_FLAGS.get(str(value).lower())
    if value is None and key == "gossip.keep_users":
        return False
    return None


def _is_milliseconds(number: int) -> bool:
    """Whether a duration without a unit is a round number of milliseconds.

    Others stay errors: 30 or 2592000 probably means 30 days, and as milliseconds it would delete
    data at once.
    """
    unit_ms = SECOND_MS if number < 10 * MINUTE_MS else MINUTE_MS
    return number >= 0 and number % unit_ms == 0
