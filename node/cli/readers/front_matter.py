"""Parses a document's front matter: YAML between `---` lines, or TOML between `+++` lines."""

from __future__ import annotations

import json
import re
import tomllib
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time
from typing import Any, Final

from node.config.yaml_file import YamlProblem, parse_yaml_map

_FRONT: Final = re.compile(
    r"(---|\+\+\+)[ \t]*\n(.*?)^(?:\1|\.\.\.)[ \t]*(?:\n|\Z)", re.DOTALL | re.MULTILINE
)
_KEY: Final = re.compile(r"\s*[\w-]+[ \t]*[:=](?:\s|$)")
_PLAIN: Final = re.compile(r"^([\w-]+):[ \t]+(\S(?:.*[^ \t\n])?)[ \t]*$", re.MULTILINE)
_DATES: Final = ("date", "created", "created_at")


@dataclass(frozen=True, slots=True)
class FrontMatter:
    """A document's metadata, and the text after it."""

    text: str
    lines: int = 0  # lines before the text
    title: str | None = None
    fields: Mapping[str, Any] = field(default_factory=dict)  # of `POST /api/memory/import`
    error: str | None = None


def read_front_matter(text: str) -> FrontMatter:
    """Parse the front matter; a leading horizontal rule alone is not front matter."""
    found = _FRONT.match(text)
    if found is None:
        return FrontMatter(text)
    rest, lines = text[found.end() :], found[0].count("\n")
    try:
        is_toml = found[1] == "+++"
        values = tomllib.loads(found[2]) if is_toml else _parse_yaml(found[2])
    except (YamlProblem, tomllib.TOMLDecodeError) as error:
        if _KEY.match(found[2]) is None:
            return FrontMatter(text)
        return FrontMatter(rest, lines, error=f"the front matter is ignored: {error}")
    title = values.pop("title", None)
    fields: dict[str, Any] = {}
    tags = _tags(values.pop("tags", None))
    if tags:
        fields["tags"] = tags
    named = next((name for name in _DATES if name in values), None)
    moment = None if named is None else _moment(values[named])
    if named is not None and moment is not None and moment <= datetime.now(UTC):
        fields["created_at"] = moment.isoformat(timespec="milliseconds")
        del values[named]
    if "section" in values:  # imports use this metadata key for headings
        values["front_matter.section"] = values.pop("section")
    kept = {name: _json(value) for name, value in values.items() if value is not None}
    if kept:
        fields["metadata"] = kept
    return FrontMatter(rest, lines, None if title is None else str(title).strip(), fields)


def _parse_yaml(source: str) -> dict[str, Any]:
    """Parse YAML leniently: unquoted values such as `title: Deploys: how` are accepted.

    Raises YamlProblem for other errors.
    """
    try:
        return parse_yaml_map(source.encode())
    except YamlProblem:
        quoted = _PLAIN.sub(_quoted_if_invalid, source)
        if quoted == source:
            raise
        return parse_yaml_map(quoted.encode())


def _quoted_if_invalid(line: re.Match[str]) -> str:
    """A `name: value` line, with the value quoted if it is otherwise invalid YAML."""
    name, value = line.groups()
    if value[0] in "\"'[{|>&*":
        return line[0]
    try:
        parse_yaml_map(f"{name}: {value}".encode())
    except YamlProblem:
        return f"{name}: {json.dumps(value, ensure_ascii=False)}"
    return f"{name}: {value}"


def _tags(value: object) -> list[str]:
    """The tags in a list, or in a string separated by commas or else by whitespace."""
    if isinstance(value, str):
        value = value.split("," if "," in value else None)
    if not isinstance(value, list):
        return []
    return [tag for tag in (str(each).strip().lstrip("#") for each in value) if tag]


def _moment(value: object) -> datetime | None:
    """A date or time as an aware datetime, UTC by default; None for other values."""
    if isinstance(value, str):
        try:
            value = datetime.fromisoformat(value.strip())
        except ValueError:
            return None
    if isinstance(value, date) and not isinstance(value, datetime):
        value = datetime.combine(value, time())
    if not isinstance(value, datetime):
        return None
    return value if value.tzinfo else value.replace(tzinfo=UTC)


def _json(value: Any) -> Any:
    if isinstance(value, dict):
        return {str(name): _json(each) for name, each in value.items()}
    if isinstance(value, list):
        return [_json(each) for each in value]
    return value if isinstance(value, str | int | float | bool | None) else str(value)
