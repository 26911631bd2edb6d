"""Sets keys in a section of agent.yaml, keeping its comments and layout."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path

import yaml
from yaml.nodes import MappingNode

from node.config.yaml_file import YamlProblem, parse_yaml_map
from storage.errors import Conflict


def with_keys(path: Path, section: str, values: Mapping[str, str | None]) -> bytes:
    """The content of the file with these keys set; writes nothing.

    Raises Conflict, naming the keys to set by hand, unless the result differs in exactly them.
    """
    try:
        text = path.read_text("utf-8") if path.exists() else ""
        before = parse_yaml_map(text.encode())
        for key, value in values.items():
            text = _with_key(text, section, key, json.dumps(value, ensure_ascii=False))
        wanted = before | {section: {**(before.get(section) or {}), **values}}
        if parse_yaml_map(text.encode()) == wanted:
            return text.encode()
        cause = "its layout is not supported"
    except (OSError, UnicodeError, TypeError, YamlProblem, yaml.YAMLError):
        cause = "it cannot be read as a configuration"
    keys = " and ".join(f"{section}.{key}" for key in values)
    raise Conflict(f"{path} cannot be changed: {cause}; set {keys} in it and restart the node")


def _with_key(text: str, section: str, key: str, value: str) -> str:
    root = yaml.compose(text, Loader=yaml.SafeLoader)
    found = [pair for pair in (root.value if root else ()) if pair[0].value == section]
    if not found:
        return f"{text.rstrip()}\n\n{section}:\n  {key}: {value}\n".lstrip("\n")
    name, body = found[0]
    if not isinstance(body, MappingNode):  # an empty section
        return f"{text[: name.end_mark.index]}:\n  {key}: {value}{text[body.end_mark.index :]}"
    for old_key, old in (pair for _, each in found for pair in each.value):
        if old_key.value == key:
            return f"{text[: old_key.end_mark.index]}: {value}{text[old.end_mark.index :]}"
    if body.flow_style:
        at = body.start_mark.index + 1
        return f"{text[:at]}{key}: {value}, {text[at:]}"
    # Directly below the section's name, the new key separates no other key from its comment.
    at = text.index("\n", name.end_mark.index) + 1
    indent = " " * body.value[0][0].start_mark.column
    return f"{text[:at]}{indent}{key}: {value}\n{text[at:]}"
