"""Tells whether Codex runs the hooks of mnemesh, which it does only after the user's approval.

Codex records each approval in the user's `config.toml`, with a hash of the hook as it was then:

    [hooks.state."/home/ann/.codex/hooks.json:session_start:0:0"]
    trusted_hash = "sha256:123a…"
"""

from __future__ import annotations

import hashlib
import json
import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from node.cli.assistant_settings import HookSettings, InstalledHook, default_settings, read_settings

APPROVE: Final = "start `codex` and trust the hooks when it asks, or type /hooks there and press t"


def approval_problem(settings: HookSettings) -> tuple[str, str] | None:
    """Why Codex does not run all hooks of a file, and what to do. Raises Failure."""
    states = _states_of(settings.file)
    for hook in settings.own_hooks():
        state = states.get(f"{_event_key(hook)}:{hook.group_index}:{hook.index_in_group}", {})
        skipped = f"codex does not run the hook for {hook.event}"
        if "trusted_hash" not in state:
            return f"{skipped}, which you have not approved", APPROVE
        if state["trusted_hash"] != hash_of(hook):
            return f"{skipped}, which has changed since you approved it", APPROVE
        if state.get("enabled") is False:
            return f"{skipped}, which is turned off", "type /hooks in `codex` and turn it on"
    return None


def _states_of(file: Path) -> dict[str, Mapping[str, Any]]:
    """What Codex has recorded about the hooks of a file, by `EVENT:GROUP:INDEX`."""
    config = read_settings(default_settings("codex").with_name("config.toml"))
    found = {}
    for key, state in _table(_table(config, "hooks"), "state").items():
        path, *place = key.rsplit(":", 3)
        if os.path.realpath(path) == os.path.realpath(file) and isinstance(state, Mapping):
            found[":".join(place)] = state
    return found


def _table(outer: Mapping[str, Any], key: str) -> Mapping[str, Any]:
    inner = outer.get(key)
    return inner if isinstance(inner, Mapping) else {}


def _event_key(hook: InstalledHook) -> str:
    return re.sub(r"(?<!^)(?=[A-Z])", "_", hook.event).lower()


def hash_of(hook: InstalledHook) -> str:
    """The hash by which Codex notices that a hook has changed."""
    identity: dict[str, Any] = {
        "event_name": _event_key(hook),
        "hooks": [{"async": False} | hook.entry],
    }
    if hook.matcher is not None:
        identity["matcher"] = hook.matcher
    text = json.dumps(identity, sort_keys=True, separators=(",", ":"), ensure_ascii=False)
    return f"sha256:{hashlib.sha256(text.encode(errors='replace')).hexdigest()}"
