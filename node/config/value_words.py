"""Puts the value of a setting into words, so that `6m` is seen to be minutes and not months.

The words go to the log, which must contain neither secrets nor the names of agents.
"""

from __future__ import annotations

from functools import reduce
from typing import Final, get_type_hints

from node.config.load import Config
from node.config.units import duration_in_words, format_size, parse_duration, quantity_of

HIDDEN: Final = "a hidden value"
MAX_CHARACTERS: Final = 200
PRIVATE_KEYS: Final = (
    *("database.dsn", "readers.replica"),
    *("embedding.base_url", "embedding.proxy", "embedding.api_key_env"),
    *("language_model.base_url", "language_model.proxy", "language_model.api_key_env"),
    *("language_model.instructions", "language_model.agents", "agent.name", "agents.roster"),
    "retention.rules",
)
"""Settings that can hold credentials, names of agents, or text about people."""
_TIME_SUFFIXES: Final = {"ms": "1ms", "s": "1s", "h": "1h", "d": "1d", "days": "1d"}
_SIZE_SUFFIXES: Final = {"kib": 1 << 10, "mib": 1 << 20}


def in_words(key: str, value: object) -> str:
    """The value of the setting `key`, on one line."""
    if value is None:
        return "not set"
    if value in ("", (), {}):
        return "empty"
    if key in PRIVATE_KEYS:
        return f"a list of {len(value)}" if isinstance(value, tuple) else HIDDEN
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, int | float):
        return _number_in_words(key, value)
    if isinstance(value, dict):
        value = tuple(f"{name}: {part}" for name, part in value.items())
    text = ", ".join(value) if isinstance(value, tuple) else str(value)
    line = " ".join(text.split())
    return line if len(line) <= MAX_CHARACTERS else f"{line[:MAX_CHARACTERS]}..."


def _number_in_words(key: str, number: float) -> str:
    """A number with the unit that the type of its setting, or the end of its key, implies."""
    *path, name = key.split(".")
    section = reduce(getattr, path, Config())
    quantity = quantity_of(get_type_hints(type(section), include_extras=True)[name])
    suffix = name.rpartition("_")[2]
    if quantity == "duration" or key == "erasure.backup_window":  # which can also be `auto`
        return duration_in_words(int(number))
    if quantity == "size":
        return format_size(int(number))
    if name.endswith("_per_s"):
        return f"{number:,} a second"
    if suffix in _TIME_SUFFIXES:
        return duration_in_words(round(number * parse_duration(_TIME_SUFFIXES[suffix])))
    if suffix in _SIZE_SUFFIXES:
        return format_size(int(number) * _SIZE_SUFFIXES[suffix])
    return str(number)
