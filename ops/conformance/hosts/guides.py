"""Reads the commands and settings from a guide, so that the tests follow it word for word."""

from __future__ import annotations

import re
from typing import Any

import yaml

from ops.conformance.assistants.replies import Json
from ops.mesh.nodes import ROOT


def blocks(guide: str, language: str) -> list[str]:
    text = (ROOT / "docs" / "guides" / "developers" / f"{guide}.md").read_text("utf-8")
    found = re.findall(rf"^```{language}\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)
    return [each.replace("/path/to/clone", str(ROOT)) for each in found]


def installation(guide: str) -> list[str]:
    """The commands that install a plugin."""
    return blocks(guide, "bash")[0].splitlines()


def erasure(guide: str) -> str:
    """The command that erases Ann."""
    (command,) = (each for each in blocks(guide, "bash") if each.startswith("mnemesh erase"))
    return command.strip()


def settings(guide: str, number: int = 0) -> Json:
    """A block of settings; JSON is YAML too."""
    found: Json = yaml.safe_load(blocks(guide, "(?:json|yaml)")[number])
    return found


def merged(base: Any, changes: Any) -> Any:
    if not (isinstance(base, dict) and isinstance(changes, dict)):
        return changes
    return base | {key: merged(base.get(key), value) for key, value in changes.items()}
