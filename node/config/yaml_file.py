"""Reads a YAML file of up to 256 KiB as maps with text keys, lists and scalars.

ruamel.yaml parses it as YAML 1.2, where `yes`, `off` and `1:30` are texts and `0500` is 500.
Aliases are refused, because they can expand to any size. The library's errors quote the file,
which can hold secrets, so only their line and column are passed on.
"""

from __future__ import annotations

import os
import re
import stat
import unicodedata
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final

from ruamel.yaml import YAML
from ruamel.yaml.composer import Composer
from ruamel.yaml.constructor import SafeConstructor
from ruamel.yaml.error import MarkedYAMLError, StreamMark, YAMLError
from ruamel.yaml.events import AliasEvent
from ruamel.yaml.nodes import MappingNode, Node, ScalarNode, SequenceNode
from ruamel.yaml.resolver import VersionedResolver
from ruamel.yaml.tokens import ScalarToken

from mnemesh.client.folders import ownership_fault
from node.text_files import TextError, decode

MAX_FILE_BYTES: Final = 1 << 18
MAX_DEPTH: Final = 20  # nested lists and mappings
REPEATABLE: Final = ("gossip", "search", "erasure")
"""Sections that may appear twice with different keys, since scripts append them to a file that may
have them already. An appended key also replaces one that is `auto` or `null`."""
_PARSER_ERRORS: Final = (YAMLError, ValueError, LookupError, AssertionError)
"""The library raises the last three for a value that does not fit its tag, as in `!!bool 2`, and
for an unknown version of YAML."""
_BEYOND_CORE_SCHEMA: Final = re.compile(r"_|^[-+]?0b|^[-+]0[ox]|^\d{4}-|^(<<|=)$")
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
        raise YamlProblem(f"is larger than the limit of {MAX_FILE_BYTES >> 10} KiB")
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
    with _as_problem(text):
        value = _parser(as_typed=as_typed).load(text)
    if value is None:
        return {}
    if not isinstance(value, dict):
        raise YamlProblem(stray_character(text) or "must be a map at the top level")
    return value


def syntax_tree(text: str) -> MappingNode | None:
    """The nodes of a file with their positions; None if it has no keys. Raises YamlProblem."""
    with _as_problem(text):
        root = _parser().compose(text)
    return root if isinstance(root, MappingNode) else None


def entries(section: dict[str, Any], path: str = "") -> Iterator[tuple[str, dict[str, Any], str]]:
    """Dotted key, enclosing map and name of each entry; the caller may delete the entry."""
    for name in list(section):
        yield f"{path}{name}", section, name
        if isinstance(section.get(name), dict):
            yield from entries(section[name], f"{path}{name}.")


def stray_character(text: str, error: MarkedYAMLError | None = None) -> str | None:
    """Where a refused text has a tab, a no-break space or the like in place of a space, if it has.

    Such characters are harmless within a value or a comment, unless the `error` is at one.
    """
    plain = _INVISIBLE.sub(" ", text)
    values = set[int]()
    if plain == text:
        return None
    with suppress(*_PARSER_ERRORS):  # the values before another fault still count
        for token in _parser().scan(plain):
            is_key = plain.startswith(":", token.end_mark.index)
            if isinstance(token, ScalarToken) and not is_key:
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


def lines_of_keys(text: str) -> dict[str, int]:
    """The line of each key of a valid file, such as `gossip.limits` or `agents.roster[0]`."""
    root = syntax_tree(text)
    if root is None:
        return {}
    _merge_repeated(root)
    return dict(_keys_below(root, ""))


def _keys_below(node: Node, path: str) -> Iterator[tuple[str, int]]:
    if isinstance(node, MappingNode):
        for name, value in node.value:
            key = f"{path}.{name.value}" if path else name.value
            yield key, name.start_mark.line + 1
            yield from _keys_below(value, key)
    elif isinstance(node, SequenceNode):
        for number, item in enumerate(node.value):
            yield f"{path}[{number}]", item.start_mark.line + 1
            yield from _keys_below(item, f"{path}[{number}]")


@contextmanager
def _as_problem(text: str) -> Iterator[None]:
    """Raise YamlProblem in place of the library's errors."""
    try:
        yield
    except MarkedYAMLError as error:
        raise YamlProblem(stray_character(text, error) or _where(error)) from error
    except _PARSER_ERRORS as error:
        raise YamlProblem(stray_character(text) or "is not valid YAML") from error


def _parser(*, as_typed: bool = False) -> YAML:
    parser = YAML(typ="safe", pure=True)
    parser.Resolver = _CoreResolver
    parser.Composer = _BoundedComposer
    parser.Constructor = _AsTypedConstructor if as_typed else _Constructor
    return parser


class _CoreResolver(VersionedResolver):
    """Leaves `2026-12-01`, `1_000` and `0b11` as texts, as the core schema of YAML 1.2 does.

    The library reads them as a date and as numbers, which would change a name or a tag.
    """

    @property
    def processing_version(self) -> tuple[int, int]:
        return (1, 2)  # also after `%YAML 1.1`, so that `off` never becomes false

    def resolve(self, kind: type[Node], value: str, implicit: object) -> Any:
        if kind is ScalarNode and _BEYOND_CORE_SCHEMA.search(value):
            return self.DEFAULT_SCALAR_TAG
        return super().resolve(kind, value, implicit)


class _BoundedComposer(Composer):
    """Refuses aliases and deep nesting."""

    _depth = 0

    def compose_node(self, parent: Node | None, index: object) -> Any:
        event = self.parser.peek_event()
        if isinstance(event, AliasEvent):
            raise _refuse("aliases are not allowed", event.start_mark)
        if self._depth >= MAX_DEPTH:
            raise _refuse(f"nested deeper than the limit of {MAX_DEPTH} levels", event.start_mark)
        self.anchors.clear()  # the warning about a repeated anchor would quote the file
        self._depth += 1
        node = super().compose_node(parent, index)
        self._depth -= 1
        return node


class _Constructor(SafeConstructor):
    """Builds maps with unique text keys, after merging the REPEATABLE sections."""

    def construct_document(self, node: Node) -> Any:
        if isinstance(node, MappingNode):
            _merge_repeated(node)
        return super().construct_document(node)

    def construct_mapping(self, node: Node, deep: bool = False) -> Any:
        seen: set[str] = set()
        for key, _ in node.value if isinstance(node, MappingNode) else ():
            if not isinstance(key, ScalarNode) or key.tag != "tag:yaml.org,2002:str":
                raise _refuse("a key must be text", key.start_mark)
            if key.value in seen:
                raise _refuse(f"key {key.value[:64]} appears twice", key.start_mark)
            seen.add(key.value)
        return super().construct_mapping(node, deep)


class _AsTypedConstructor(_Constructor):
    def construct_object(self, node: Node, deep: bool = False) -> Any:
        value = super().construct_object(node, deep)
        is_changed = type(value) in (int, float) and str(value) != node.value
        is_huge = type(value) is int and abs(value) > 2**53
        return node.value if is_changed or is_huge else value


def _merge_repeated(root: MappingNode) -> None:
    for section in REPEATABLE:
        _merge_section(root, section)


def _merge_section(root: MappingNode, section: str) -> None:
    """Move the keys of each later map named `section` into the first one."""
    bodies = [body for name, body in root.value if name.value == section]
    if len(bodies) < 2 or not all(isinstance(body, MappingNode) for body in bodies):
        return
    first, *later = bodies
    for body in later:
        given = [key.value for key, _ in body.value]
        kept = [
            (key, value)
            for key, value in first.value
            if value.value not in ("auto", "null") or key.value not in given
        ]
        first.value = kept + body.value
    root.value = [
        (name, body) for name, body in root.value if name.value != section or body is first
    ]


class _Refused(MarkedYAMLError):
    """A validation error whose text quotes no value from the file."""


def _refuse(problem: str, mark: StreamMark) -> _Refused:
    return _Refused(problem=problem, problem_mark=mark)


def _where(error: MarkedYAMLError) -> str:
    mark = error.problem_mark
    place = f"line {mark.line + 1}, column {mark.column + 1}: " if mark else ""
    return f"{place}{error.problem if isinstance(error, _Refused) else 'is not valid YAML'}"
