"""Finds the settings with which Hermes itself shows one person's words to another.

They would also pass on the contexts, since Hermes keeps those in its history.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any


def changes_for_privacy(config: Mapping[str, Any]) -> list[str]:
    """What the operator has to change in a configuration that includes Hermes' defaults."""
    memory = config.get("memory") or {}
    skills = config.get("skills") or {}
    disabled = _disabled_toolsets(config)
    writes_skills = "skills" not in disabled and skills.get("creation_nudge_interval") != 0
    is_needed = {
        "set memory.memory_enabled to false": memory.get("memory_enabled"),
        "set memory.user_profile_enabled to false": memory.get("user_profile_enabled"),
        "add session_search to the list agent.disabled_toolsets": "session_search" not in disabled,
        "set skills.creation_nudge_interval to 0": writes_skills,
    }
    return [change for change in is_needed if is_needed[change]]


def _disabled_toolsets(config: Mapping[str, Any]) -> list[str]:
    """A single name in place of the list disables nothing in Hermes."""
    agent = config.get("agent") or {}
    names = agent.get("disabled_toolsets")
    return names if isinstance(names, list) else []
