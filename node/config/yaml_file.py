"""Reads a YAML file of up to 256 KiB as maps with text keys, lists and scalars.

Scalars are those of the core schema of YAML 1.2: `0500` is 500, and `yes`, `1_000` and `1:30` are
texts. PyYAML alone reads them by YAML 1.1, as 320, true, 1000 and 90.

Aliases are refused, because they can expand to any size, and so are duplicate keys, of which PyYAML
would keep the last. Errors have line and column but no text of the file, which can hold secrets.
"""

from __future__ import annotations

import os
import re
import stat
import unicodedata
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import yaml
from yaml.events import AliasEvent, Event
from yaml.nodes import MappingNode, Node, ScalarNode, SequenceNode

from mnemesh.client.folders import ownership_fault
from node.text_files import TextError, decode

MAX_FILE_BYTES: Final = 1 << 18
MAX_DEPTH: Final = 20  # nested lists and mappings
REPEATABLE: Final = ("gossip", "search", "erasure")
"""Sections that may appear twice with different keys. Scripts append them to a new agent.yaml,
which had none of them before 0.4. An appended key also replaces one that is `auto`."""
_INVISIBLE: Final = re.compile(
    "[\t\xa0\xad\u1680\u2000-\u200f\u202a-\u202f\u205f\u2060\u3000\ufeff]"
    "|(?P<control>[\0-\x08\x0b\x0c\x0e-\x1f\x7f-\x84\x86-\x9f])"
)


class YamlProblem(Exception):
    """The file is not valid; the text has line, column and cause."""


def read_yaml_map(path: Path) -> dict[str, Any]:
    """The top-level map; an empty file gives an empty one.

    Raises YamlProblem, also for a file that another user owns or can change.
    """
    try:
        with open(path, "rb", opener=_open_nonblocking) as file:
            found = os.fstat(file.fileno())
            if not stat.S_ISREG(found.st_mode):
                raise YamlProblem("is not a regular file")
            fault = ownership_fault(path, found)
            data = file.read(MAX_FILE_BYTES + 1)
    except OSError as error:
        raise YamlProblem(f"cannot be read ({error.strerror})") from error
    if fault is not None:
        raise YamlProblem(fault)
    if len(data) > MAX_FILE_BYTES:
        raise YamlProblem(f"is larger than {MAX_FILE_BYTES} bytes")
    return parse_yaml_map(data)


def _open_nonblocking(path: str, flags: int) -> int:
    """Open with O_NONBLOCK, so that a named pipe without a writer does not block."""
    return os.open(path, flags | os.O_NONBLOCK)


def parse_yaml_map(data: bytes) -> dict[str, Any]:
    """As `read_yaml_map`, for the bytes of a file."""
    try:
        return parse_yaml_text(decode(data))
    except TextError as error:
        raise YamlProblem(str(error)) from error


def parse_yaml_text(text: str, *, as_typed: bool = False) -> dict[str, Any]:
    """As `read_yaml_map`. With `as_typed`, `01234` and `1.10` stay text, to keep their digits."""
    try:
        value = yaml.load(text, Loader=_AsTypedLoader if as_typed else _Loader)
    except yaml.MarkedYAMLError as error:
        raise YamlProblem(stray_character(text, error) or _where(error)) from error
    except (yaml.YAMLError, ValueError, RecursionError) as error:
        raise YamlProblem(stray_character(text) or "is not valid YAML") from error
    if value is None:
        return {}
    if not isinstance(value, dict):
        raise YamlProblem(stray_character(text) or "must be a map at the top level")
    return value


def entries(section: dict[str, Any], path: str = "") -> Iterator[tuple[str, dict[str, Any], str]]:
    """Dotted key, enclosing map and name of each entry; the caller may delete the entry."""
    for name in list(section):
        yield f"{path}{name}", section, name
        if isinstance(section.get(name), dict):
            yield from entries(section[name], f"{path}{name}.")


def stray_character(text: str, error: yaml.MarkedYAMLError | None = None) -> str | None:
    """Where a refused text has a tab, a no-break space or the like in place of a space, if it has.

    Such characters are harmless within a value or a comment, unless the `error` is at one.
    """
    plain = _INVISIBLE.sub(" ", text)
    values = set[int]()
    if plain == text:
        return None
    with suppress(yaml.YAMLError):  # the values before another fault still count
        for token in yaml.scan(plain):
            if isinstance(token, yaml.ScalarToken) and not plain.startswith(
                ":", token.end_mark.index
            ):
                values.update(range(token.start_mark.index, token.end_mark.index))
    for comment in re.finditer(r"(?<!\S)#.*", plain):
        values.update(range(*comment.span()))
    mark = error and error.problem_mark
    for found in _INVISIBLE.finditer(text):
        at = found.start()
        code = f"U+{ord(found[0]):04X}"
        if found["control"] or at not in values or (mark and mark.index == at):
            line = text.count("\n", 0, at) + 1
            column = at - text.rfind("\n", 0, at)
            name = unicodedata.name(found[0], "tab" if found[0] == "\t" else "control character")
            return (
                f"line {line}, column {column}: remove the {name.lower()} ({code}), or use spaces"
            )
    return None


def line_of(path: Path, key: str) -> int | None:
    """The line of a key such as `gossip.limits` or `agents.roster[0]` in a valid file.

    For a missing key, the line of its nearest parent section, or None.
    """
    node = yaml.compose(decode(path.read_bytes()), Loader=_Loader)
    line = None
    for part in re.findall(r"[^.\[\]]+", key):
        if isinstance(node, MappingNode):
            pairs = [(name, value) for name, value in node.value if name.value == part]
        elif isinstance(node, SequenceNode) and part.isdecimal():
            pairs = [(item, item) for item in node.value[int(part) :][:1]]
        else:
            break
        if not pairs:
            break
        line = pairs[0][0].start_mark.line + 1
        node = pairs[0][1]
    return line


class _Loader(yaml.SafeLoader):
    yaml_implicit_resolvers = {}  # noqa: RUF012 - those of YAML 1.1 are not inherited

    def __init__(self, stream: str) -> None:
        super().__init__(stream)
        self._depth = 0

    def compose_document(self) -> Node | None:
        root = super().compose_document()
        if isinstance(root, MappingNode):
            for section in REPEATABLE:
                found = [pair for pair in root.value if pair[0].value == section]
                if all(isinstance(body, MappingNode) for _, body in found):
                    for repeated in found[1:]:
                        first = found[0][1]
                        given = [key.value for key, _ in repeated[1].value]
                        kept = [
                            (key, value)
                            for key, value in first.value
                            if value.value != "auto" or key.value not in given
                        ]
                        first.value = kept + repeated[1].value
                        root.value.remove(repeated)
        return root

    def compose_node(self, parent: Node | None, index: int) -> Node | None:
        event: Event = self.peek_event()  # type: ignore[no-untyped-call]
        if isinstance(event, AliasEvent):
            raise _refuse("aliases are not allowed", event.start_mark)
        if self._depth >= MAX_DEPTH:
            raise _refuse("nested too deeply", event.start_mark)
        self._depth += 1
        try:
            return super().compose_node(parent, index)
        finally:
            self._depth -= 1

    def construct_mapping(self, node: MappingNode, deep: bool = False) -> dict[Any, Any]:
        seen: set[str] = set()
        for key, _ in node.value:
            if not isinstance(key, ScalarNode) or key.tag != "tag:yaml.org,2002:str":
                raise _refuse("a key must be text", key.start_mark)
            if key.value in seen:
                raise _refuse(f"key {key.value[:64]} appears twice", key.start_mark)
            seen.add(key.value)
        return super().construct_mapping(node, deep)


def _whole_number(loader: _Loader, node: ScalarNode) -> int:
    text = str(node.value)
    return int(text, 0) if text.startswith(("0o", "0x")) else int(text)


_Loader.add_constructor("tag:yaml.org,2002:int", _whole_number)
for _tag, _pattern, _first in (
    ("bool", r"true|True|TRUE|false|False|FALSE", "tTfF"),
    ("int", r"[-+]?[0-9]+|0o[0-7]+|0x[0-9a-fA-F]+", "-+0123456789"),
    (
        "float",
        r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?|[-+]?\.(inf|Inf|INF)|\.(nan|NaN|NAN)",
        "-+.0123456789",
    ),
    ("null", r"~|null|Null|NULL|", ["~", "n", "N", ""]),
):
    _Loader.add_implicit_resolver(
        f"tag:yaml.org,2002:{_tag}", re.compile(f"(?:{_pattern})\\Z"), list(_first)
    )


class _AsTypedLoader(_Loader):
    def construct_object(self, node: Node, deep: bool = False) -> Any:
        value = super().construct_object(node, deep)
        is_changed = type(value) in (int, float) and str(value) != node.value
        is_huge = type(value) is int and abs(value) > 2**53
        return node.value if is_changed or is_huge else value


class _Refused(yaml.MarkedYAMLError):
    """A validation error whose text quotes no value from the file."""


def _refuse(problem: str, mark: Any) -> _Refused:
    return _Refused(problem=problem, problem_mark=mark)


def _where(error: yaml.MarkedYAMLError) -> str:
    mark = error.problem_mark
    place = f"line {mark.line + 1}, column {mark.column + 1}: " if mark else ""
    return f"{place}{error.problem if isinstance(error, _Refused) else 'is not valid YAML'}"
