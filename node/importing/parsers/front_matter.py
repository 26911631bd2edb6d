"""Parses a document's front matter: YAML between `---` lines, or TOML between `+++` lines."""

from __future__ import annotations

import json
import re
import tomllib
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final

from node.config.yaml_file import MAX_FILE_BYTES, YamlProblem, parse_yaml_text
from node.importing.parsers.piece import Fault, SourceFile
from node.importing.parsers.record import (
    PLACEHOLDER,
    RESTRICTING,
    Shape,
    as_text,
    field_name,
    read_record,
)
from node.importing.parsers.splitter import MAX_TITLE
from node.text_files import is_damaged

_FRONT: Final = re.compile(
    r"\s*+(---|\+\+\+)[ \t]*\n(.*?)^(?:\1|\.\.\.)[ \t]*(?:\n|\Z)", re.DOTALL | re.MULTILINE
)
_KEY: Final = re.compile(r"^[ \t]*+[\"']?([\w-]++(?: [\w-]++){0,3})[\"']?[ \t]*+[:=](?:\s|$)", re.M)
_PLAIN: Final = re.compile(r"^([\w-]+):[ \t]+(\S(?:.*[^ \t\n])?)[ \t]*$", re.MULTILINE)
_LITERAL: Final = re.compile(
    r"^([ \t]*+(?:[\w-]++(?: [\w-]++){0,3}:[ \t]++|- ++))"
    r"(?=\{[{%]|<%|\[\[[^\[\]\n]*+\]\](?!\])|\[.*?(?:\{\{|<%)|(?![\"'\[{])(?:.* )?#\w)(.*)",
    re.MULTILINE,
)
"""A value that YAML would misread: `Issue #4`, `#todo`, `[[Link]]` or a placeholder."""
_BLOCK: Final = re.compile(r"( *+(?:- ++)*+)(?:([^#\n]*?): ++)?[|>][-+\d]{0,2}(?: ++#.*| *+)")
"""A line such as `summary: |`, after which the indented lines are one text."""
_TOML_TEMPLATE: Final = re.compile(r"^([^=\n]++=[ \t]*+)(?=.*(?:\{[{%]|<%))(.*)", re.MULTILINE)
_FOR_PROGRAMS: Final = re.compile(
    r"layout|template|slug|permalink|draft|publish(?:ed)?|weight|toc|comments|lang|u?u?id|image"
    r"|cover|banner|icon|css_?class(?:es)?|(?:sidebar|nav|hide|redirect)_\w+|updated|modified|lastmod"
)
"""Properties that say nothing about the subject of a note."""


@dataclass(frozen=True, slots=True)
class FrontMatter:
    """A document's properties, and the text after them."""

    text: str
    lines: int = 0  # before the text
    source: str = ""  # the properties as they were written
    title: str | None = None
    fields: Mapping[str, Any] = field(default_factory=dict)  # as in Piece
    error: str | None = None
    is_refused: bool = False  # the text must not be stored without its properties

    @property
    def searchable(self) -> str:
        """The properties that set no field, a line each, as far as they are short."""
        lines = (
            f"{name.removeprefix('front_matter.')}: {text}"
            for name, value in self.fields.get("metadata", {}).items()
            if not _FOR_PROGRAMS.fullmatch(field_name(name)) and (text := as_text(value))
        )
        return "\n".join(line for line in lines if len(line) <= 1_000)


def read_front_matter(text: str, file: SourceFile) -> FrontMatter:
    """Parse the front matter; text between two horizontal rules is not front matter."""
    found = _FRONT.match(text)
    keys = {field_name(key) for key in _KEY.findall(found[2])} if found else set()
    if found is None or (found[2].strip() and not keys):
        return FrontMatter(text)
    rest = text[found.end() :]
    lines = found[0].count("\n")
    source = found[2].strip()
    if is_damaged(source):
        return FrontMatter(rest, lines, error=file.damage, is_refused=True)
    try:
        if len(source) > MAX_FILE_BYTES:
            raise YamlProblem(f"it is larger than the limit of {MAX_FILE_BYTES // 1024} KiB")
        values = _parse_toml(source) if found[1] == "+++" else _parse_yaml(found[2])
    except (YamlProblem, ValueError) as error:
        if not keys.isdisjoint(RESTRICTING):
            return FrontMatter(rest, error=f"the front matter is invalid: {error}", is_refused=True)
        if _KEY.match(source) is None:
            return FrontMatter(text)
        return FrontMatter(rest, lines, error=f"the front matter is ignored: {error}")
    title = None
    for key, value in [*values.items()]:
        name = field_name(key)
        if (
            name == "title"
            and not isinstance(value, list | dict | None)
            and len(str(value)) <= MAX_TITLE
        ):
            title = None if PLACEHOLDER.match(str(value)) else str(values.pop(key)).strip()
        elif name == "tags" and PLACEHOLDER.search(str(value)):
            values[key] = re.split("[,;|]", value.strip("[]")) if isinstance(value, str) else value
            values[key] = [tag for tag in values[key] if not PLACEHOLDER.search(str(tag))]
        elif name == "tags" and isinstance(value, str) and not re.search("[,;|]", value):
            values[key] = value.split()  # as in Jekyll
        elif key == "section":  # imports use this metadata key for the headings
            values["front_matter.section"] = values.pop(key)
    piece = read_record(values, ":1", file, Shape.PROPERTIES)
    if isinstance(piece, Fault):
        return FrontMatter(rest, lines, error=piece.error, is_refused=True)
    return FrontMatter(rest, lines, source, title, piece.fields)


def _parse_toml(source: str) -> dict[str, Any]:
    """Parse TOML; a value with a placeholder, as in Hugo's archetypes, may lack its quotes."""

    def quoted(line: re.Match[str]) -> str:
        with suppress(ValueError):
            tomllib.loads(line[0])
            return line[0]
        return line[1] + json.dumps(line[2].strip().strip("\"'"), ensure_ascii=False)

    with suppress(ValueError):
        return tomllib.loads(source, parse_float=_as_typed)
    return tomllib.loads(_TOML_TEMPLATE.sub(quoted, source), parse_float=_as_typed)


def _as_typed(text: str) -> float | str:
    return number if str(number := float(text)) == text and text[-1].isdigit() else text


def _parse_yaml(source: str) -> dict[str, Any]:
    """Parse YAML leniently: unquoted values such as `title: Deploys: how` are accepted.

    Raises YamlProblem for other errors.
    """
    source = "\n".join(_with_quoted_literals(source.split("\n")))
    try:
        return parse_yaml_text(source, as_typed=True)
    except YamlProblem:
        quoted = _PLAIN.sub(_quoted_if_invalid, source)
        if quoted == source:
            raise
        return parse_yaml_text(quoted, as_typed=True)


def _with_quoted_literals(lines: list[str]) -> Iterator[str]:
    """Quote the values that YAML would misread; the lines of a block of text stay as they are."""
    block_indent = None
    for line in lines:
        indent = len(line) - len(line.lstrip(" "))
        if block_indent is not None and (indent > block_indent or not line.strip()):
            yield line
        elif block := _BLOCK.fullmatch(line):
            block_indent = len(block[1]) if block[2] else indent
            yield line
        else:
            block_indent = None
            value = _LITERAL.match(line)
            yield value[1] + json.dumps(value[2].strip(), ensure_ascii=False) if value else line


def _quoted_if_invalid(line: re.Match[str]) -> str:
    """A `name: value` line, with the value quoted if it is otherwise invalid YAML."""
    name, value = line.groups()
    if value[0] in "\"'[{|>&*":
        return line[0]
    try:
        parse_yaml_text(f"{name}: {value}", as_typed=True)
    except YamlProblem:
        return f"{name}: {json.dumps(value, ensure_ascii=False)}"
    return f"{name}: {value}"
