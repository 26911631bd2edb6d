"""The entries of mnemesh in the settings files of Claude Code and Codex.

A file that cannot be understood is never written, and everything else in it is kept.
"""

from __future__ import annotations

import json
import os
import shlex
from collections.abc import Iterator, MutableMapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, NamedTuple

from node.cli.command_group import Failure
from storage.durable_files import write_file

HARNESSES: Final = {
    "claude-code": ("CLAUDE_CONFIG_DIR", ".claude", "settings.json"),
    "codex": ("CODEX_HOME", ".codex", "hooks.json"),
}
"""The variable that names the folder of its settings, the default folder, and the file."""
_COMMON: Final = ("SessionStart", "UserPromptSubmit", "Stop", "SessionEnd")
EVENTS: Final = {"claude-code": (*_COMMON, "PostCompact"), "codex": _COMMON}
TIMEOUT_S: Final = 3
"""The most that Codex allows for SessionEnd."""
MARK: Final = "mnemesh/hook.py"
SERVER: Final = "mnemesh"
SERVER_MARK: Final = {"INSTALLED_BY": "mnemesh hooks install"}
"""In the environment of an MCP server, this tells it from one that the user set up."""


def default_settings(harness: str) -> Path:
    """The file with the hooks for all of the user's projects."""
    variable, default, name = HARNESSES[harness]
    return Path(os.environ.get(variable) or Path.home() / default) / name


def install_options(program: list[str]) -> list[str]:
    """The options of `hooks install` that gave a hook these arguments."""
    is_remote = any(each.startswith("--url=") for each in program)
    implied = ("--harness=", *("--path=",) * is_remote)
    options = (each for each in program if each.startswith("--") and each != "--max-tokens=1000")
    return [each for each in options if not each.startswith(implied)]


class InstalledHook(NamedTuple):
    """An entry of a settings file, with its place among the groups of its event."""

    event: str
    group_index: int
    index_in_group: int
    matcher: object
    entry: dict[str, Any]


class HookSettings:
    """A JSON file with hooks. Raises Failure if it could not be written back unharmed."""

    def __init__(self, file: Path) -> None:
        self.file = file
        self._content = read_settings(file)
        events = self._content.get("hooks", {})
        if not isinstance(events, dict) or not all(isinstance(x, list) for x in events.values()):
            raise Failure(
                f"{file} was not changed: expected an object whose `hooks` are lists by event"
            )

    @property
    def are_disabled(self) -> bool:
        """Whether the file turns all hooks off."""
        return self._content.get("disableAllHooks") is True

    def programs(self) -> dict[str, list[str]]:
        """By event, the arguments of the hook of mnemesh: Python, its options and the script's."""
        found = {}
        for hook in self.own_hooks():
            command = hook.entry["command"]
            try:
                found[hook.event] = shlex.split(command.removesuffix(" || true"))
            except ValueError:  # edited by hand
                found[hook.event] = command.split()
        return found

    def own_hooks(self) -> Iterator[InstalledHook]:
        """The hooks of mnemesh."""
        for event, groups in self._content.get("hooks", {}).items():
            for group_index, group in enumerate(groups):
                for index, entry in enumerate(_entries(group)):
                    if _is_ours(entry):
                        yield InstalledHook(event, group_index, index, group.get("matcher"), entry)

    def add(self, events: Sequence[str], program: Sequence[str]) -> None:
        """Replace the hooks of mnemesh."""
        self.remove()
        # Python itself exits with status 2 if the script is gone, which would block every prompt.
        command = f"{shlex.join(program)} || true"
        entry = {"type": "command", "command": command, "timeout": TIMEOUT_S}
        for event in events:
            self._content.setdefault("hooks", {}).setdefault(event, []).append({"hooks": [entry]})

    def remove(self) -> bool:
        """Remove the hooks of mnemesh, and what is empty without them; returns if it had any."""
        events = self._content.get("hooks", {})
        found = False
        for event, groups in list(events.items()):
            for group in list(groups):
                if not any(map(_is_ours, _entries(group))):
                    continue
                found = True
                group["hooks"] = [one for one in group["hooks"] if not _is_ours(one)]
                if not group["hooks"]:
                    groups.remove(group)
                if not groups:
                    del events[event]
        if found and not events:
            del self._content["hooks"]
        return found

    def save(self) -> None:
        """Replace the file."""
        _write(self.file, self._content)


def _entries(group: object) -> list[Any]:
    entries = group.get("hooks") if isinstance(group, dict) else None
    return entries if isinstance(entries, list) else []


def _is_ours(entry: object) -> bool:
    command = entry.get("command") if isinstance(entry, dict) else None
    return isinstance(command, str) and MARK in command and "--harness=" in command


@dataclass(slots=True)
class ServerSettings:
    """A file with MCP servers, which are in the table at `keys`."""

    file: Path
    keys: tuple[str, ...]
    _content: MutableMapping[str, Any]

    @classmethod
    def beside(cls, harness: str, hooks: Path) -> ServerSettings:
        """The servers that apply where the hooks of a settings file do. Raises Failure."""
        folder = hooks.absolute().parent
        user = Path(os.environ.get("CLAUDE_CONFIG_DIR") or Path.home()) / ".claude.json"
        keys: tuple[str, ...] = ("mcpServers",)
        if harness == "codex":
            file = folder / "config.toml"
            keys = ("mcp_servers",)
        elif folder.resolve() == default_settings(harness).parent.resolve():
            file = user
        elif folder.name == ".claude" and hooks.name == "settings.local.json":
            file = user
            keys = ("projects", str(folder.resolve().parent), *keys)
        else:
            file = (folder.parent if folder.name == ".claude" else folder) / ".mcp.json"
        table = content = read_settings(file)
        for key in (*keys, SERVER):
            table = table.get(key, {})
            if not isinstance(table, MutableMapping):
                raise Failure(f"{file} was not changed: expected a table at `{key}`")
        return cls(file, keys, content)

    @property
    def entry(self) -> MutableMapping[str, Any]:
        """The server named mnemesh; empty if there is none."""
        table = self._content
        for key in (*self.keys, SERVER):
            table = table.get(key, {})
        return table

    @property
    def is_ours(self) -> bool:
        """Whether `hooks install` added the server."""
        given = self.entry.get("env")
        return isinstance(given, MutableMapping) and SERVER_MARK.items() <= dict(given).items()

    def set(self, program: Sequence[str]) -> None:
        """Add or update the server; other fields that the user gave it are kept."""
        fields: dict[str, Any] = {"command": program[0], "args": [*program[1:]]}
        if self.file.suffix == ".toml":  # Codex passes on only the variables that are listed
            fields["env_vars"] = self.entry.get("env_vars", ["MNEMESH_TOKEN"])
        if self.entry:
            self.entry.update(fields)
            return
        table = self._content
        for key in self.keys:
            table = table.setdefault(key, {})
        table[SERVER] = fields | {"env": dict(SERVER_MARK)}

    def remove(self) -> None:
        """Remove the server, and the tables that are empty without it."""
        tables = [self._content]
        for key in self.keys:
            tables.append(tables[-1][key])
        for table, key in reversed([*zip(tables, (*self.keys, SERVER), strict=True)]):
            if key == SERVER or (key in table and not table[key]):
                del table[key]

    def save(self) -> None:
        """Replace the file."""
        _write(self.file, self._content)


def read_settings(file: Path) -> MutableMapping[str, Any]:
    """The content of a TOML or JSON file; empty if it is missing. Raises Failure."""
    import tomlkit

    try:
        text = file.read_text(encoding="utf-8-sig") if file.exists() else ""
        content = (
            tomlkit.parse(text) if file.suffix == ".toml" else json.loads(text.strip() or "{}")
        )
    except OSError as error:
        raise Failure(f"{file} cannot be read: {error.strerror}") from error
    except (ValueError, tomlkit.exceptions.TOMLKitError) as error:
        form = "TOML" if file.suffix == ".toml" else "JSON"
        raise Failure(f"{file} is not valid {form}, and was not changed: {error}") from error
    if not isinstance(content, MutableMapping):
        raise Failure(f"{file} was not changed: expected an object")
    return content


def _write(file: Path, content: MutableMapping[str, Any]) -> None:
    """Replace the file atomically; a symbolic link to it and its mode are kept."""
    import tomlkit

    target = file.resolve()
    if file.suffix == ".toml":
        text = tomlkit.dumps(content)
    else:
        text = json.dumps(content, indent=2, ensure_ascii=False) + "\n"
    try:
        target.parent.mkdir(parents=True, exist_ok=True)
        mode = target.stat().st_mode if target.exists() else 0o600
        write_file(target, text.encode(errors="backslashreplace"))
        target.chmod(mode)
    except OSError as error:
        raise Failure(f"{file} cannot be written: {error.strerror}") from error
