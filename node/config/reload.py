"""Reload of the configuration while the node runs, on SIGHUP and `mnemesh reload`.

A reload is atomic: if one component rejects the new values, the others are rolled back to the old
ones. Keys that are not marked as hot keep their values until a restart; each reload lists
those that differ.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Final, Literal, TypeAlias

import msgspec
import trio
from pydantic import BaseModel
from pydantic.fields import FieldInfo

from gossip.settings import HOT
from node.config.load import Config, ConfigError, LoadedConfig
from node.config.value_words import in_words
from storage.errors import MnemeshError

_DEFAULTS: Final = Config()
EMPTY_FILE: Final = (
    "agent.yaml is empty, which would reset every setting; to use the defaults, write `version: 1`"
)

Setter: TypeAlias = Callable[[Config], None]
Check: TypeAlias = Callable[[Config, Config], Awaitable[list[str]]]
Status: TypeAlias = Literal["applied", "unchanged", "rejected", "valid"]
"""`valid` takes the place of `applied` in a dry run."""


class Change(msgspec.Struct, frozen=True):
    """A changed key with its old and new value. Values can be secrets: never log them."""

    key: str
    old: object
    new: object


class ChangeInWords(msgspec.Struct, frozen=True):
    """A changed key with its values as they may be shown and logged."""

    key: str
    old: str
    new: str


class RowsDue(msgspec.Struct, frozen=True):
    """The rows of a category that a shortened TTL deletes, unless it is taken back in time."""

    category: str
    rows: int | None  # None if the database did not count them in time
    at: datetime
    rule: str | None = None  # the key of a retention rule; its category can name agents
    ttl: str | None = None  # of that rule, in words
    held: int = 0  # further memories that the rule cannot delete for now


class Outlook(msgspec.Struct, frozen=True):
    """What a configuration is about to delete, and what may be wrong with its rules."""

    due: tuple[RowsDue, ...]
    warnings: tuple[str, ...]


class ReloadPlan(msgspec.Struct, frozen=True):
    """Changed keys, and the old configuration with the hot changes applied."""

    hot: tuple[Change, ...]
    cold: tuple[Change, ...]
    config: Config


@dataclass(frozen=True, slots=True)
class ReloadResult:
    """The result of a reload: keys and messages, but no secrets."""

    status: Status
    changed: tuple[str, ...] = ()  # keys that were applied
    restart: tuple[str, ...] = ()  # keys that need a restart
    problems: tuple[str, ...] = ()  # why the file was rejected
    warnings: tuple[str, ...] = ()  # values that were adjusted
    values: tuple[ChangeInWords, ...] = ()  # of the keys in `changed` and `restart`
    due: tuple[RowsDue, ...] = ()

    def as_dict(self) -> dict[str, Any]:
        """The status, keys and messages as JSON values."""
        lists = ("changed", "restart", "problems", "warnings")
        return {"status": self.status} | {name: list(getattr(self, name)) for name in lists}

    def text(self) -> str:
        """The result as human-readable lines."""
        headings = {
            "applied": "configuration applied",
            "valid": "configuration valid, but not applied",
            "unchanged": "configuration unchanged",
            "rejected": "configuration rejected; the previous one remains in effect",
        }
        lines = [headings[self.status]]
        lines += [f"  changed: {key}" for key in self.changed]
        lines += [f"  needs a restart: {key}" for key in self.restart]
        lines += [f"  warning: {text}" for text in self.warnings]
        lines += [f"  problem: {text}" for text in self.problems]
        return "\n".join(lines)


def is_hot(key: str) -> bool:
    """Whether `key` or a section above it is marked as hot."""
    section: Any = _DEFAULTS
    for name in key.split("."):
        parts = _parts(section)
        if parts is None or name not in parts:
            return False
        if name in _marked_hot(section):
            return True
        section = parts[name]
    return False


def _marked_hot(section: Any) -> set[str]:
    return {key for key, (_, spec) in _fields(section).items() if HOT in spec.metadata}


def flatten(config: Config) -> dict[str, object]:
    """All keys with their values; a list is one value."""
    return dict(_leaves(config, ""))


def make_plan(old: Config, new: Config) -> ReloadPlan:
    """Compare two valid configurations. No IO."""
    before = flatten(old)
    after = flatten(new)
    changes = [
        Change(key, before.get(key), after.get(key))
        for key in sorted(before.keys() | after.keys())
        if before.get(key) != after.get(key)
    ]
    return ReloadPlan(
        hot=tuple(change for change in changes if is_hot(change.key)),
        cold=tuple(change for change in changes if not is_hot(change.key)),
        config=_overlay(old, new, ""),
    )


@dataclass(slots=True)
class Reloader:
    """The current configuration, and the functions that apply a new one.

    `load` reads and validates the file, in a thread. Reloads run one after the other.
    """

    current: Config
    load: Callable[[], LoadedConfig]
    _setters: list[Setter] = field(default_factory=list)
    _checks: list[Check] = field(default_factory=list)
    lock: trio.Lock = field(default_factory=trio.Lock)

    def on_change(self, setter: Setter) -> None:
        """Call `setter` with the whole new configuration when a hot key changed.

        It must not block. It may refuse by raising a MnemeshError; the setters that ran before it
        are then called again with the old configuration.
        """
        self._setters.append(setter)

    def add_check(self, check: Check) -> None:
        """Call `check(old, new)` before the setters.

        A problem that it returns rejects the file, and so does a MnemeshError that it raises.
        """
        self._checks.append(check)

    async def reload(self) -> ReloadResult:
        """Read the file and apply it. A wrong, empty or missing file is `rejected`."""
        async with self.lock:
            result, config = await self.try_out()
            if result.status != "valid":
                return result
            if problems := self._apply(config):
                return ReloadResult("rejected", problems=tuple(problems))
            return dataclasses.replace(result, status="applied")

    async def try_out(self) -> tuple[ReloadResult, Config]:
        """Read and check the file; also returns the configuration that a reload would lead to."""
        try:
            loaded = await trio.to_thread.run_sync(self.load)
        except ConfigError as error:
            return self._rejected(*error.problems)
        if loaded.source is None:
            return self._rejected("agent.yaml does not exist")
        if loaded.is_empty:
            return self._rejected(EMPTY_FILE)
        planned = make_plan(self.current, loaded.config)
        if planned.hot and (problems := await self._check(planned.config)):
            return self._rejected(*problems)
        result = ReloadResult(
            "valid" if planned.hot else "unchanged",
            changed=tuple(change.key for change in planned.hot),
            restart=tuple(change.key for change in planned.cold),
            warnings=loaded.warnings,
            values=tuple(map(_describe, planned.hot + planned.cold)),
        )
        return result, planned.config

    def _rejected(self, *problems: str) -> tuple[ReloadResult, Config]:
        return ReloadResult("rejected", problems=problems), self.current

    async def _check(self, config: Config) -> list[str]:
        try:
            return [each for check in self._checks for each in await check(self.current, config)]
        except MnemeshError as error:
            return [f"the new values could not be checked: {error}"]

    def _apply(self, config: Config) -> list[str]:
        for done, setter in enumerate(self._setters):
            try:
                setter(config)
            except MnemeshError as error:
                for earlier in reversed(self._setters[:done]):
                    earlier(self.current)
                return [str(error)]
        self.current = config
        return []


def _describe(change: Change) -> ChangeInWords:
    key = change.key
    return ChangeInWords(key, in_words(key, change.old), in_words(key, change.new))


def _leaves(value: Any, path: str) -> list[tuple[str, object]]:
    parts = _parts(value)
    if parts is None:
        return [(path, value)]
    return [
        leaf
        for name, part in parts.items()
        for leaf in _leaves(part, f"{path}.{name}" if path else name)
    ]


def _overlay(old: Any, new: Any, path: str) -> Any:
    if path and is_hot(path):
        return new
    parts = _parts(old)
    if parts is None:
        return old
    fresh = _parts(new) or {}
    update = {
        name: _overlay(part, fresh.get(name, part), f"{path}.{name}" if path else name)
        for name, part in parts.items()
    }
    by_name = {name: update[key] for key, (name, _) in _fields(old).items()}
    if isinstance(old, BaseModel):
        return old.model_copy(update=by_name)
    return dataclasses.replace(old, **by_name)


def _parts(value: object) -> Mapping[str, Any] | None:
    """The values of a section by their keys; None for anything else."""
    return {key: getattr(value, name) for key, (name, _) in _fields(value).items()} or None


def _fields(value: object) -> dict[str, tuple[str, FieldInfo]]:
    """The attribute and the declaration of each key of a section."""
    declared: dict[str, FieldInfo] = getattr(type(value), "__pydantic_fields__", {})
    return {spec.alias or name: (name, spec) for name, spec in declared.items()}
