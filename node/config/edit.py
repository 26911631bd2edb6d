"""Sets and removes keys in agent.yaml, keeping its comments and layout.

The text is changed at the positions that ruamel.yaml reports. Its round trip is not used, because
that drops all comments of a file without keys, drops the comment below a removed key, puts a new
key under the next section's comment, and refuses a section that a script has appended.
"""

from __future__ import annotations

import json
import os
import re
import stat
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeAlias

from ruamel.yaml.nodes import MappingNode, Node, SequenceNode

from node.config.yaml_file import YamlProblem, parse_yaml_text, syntax_tree
from node.text_files import TextError, decode
from storage.durable_files import write_file
from storage.errors import Conflict

Scalar: TypeAlias = str | int | None

INDENT: Final = "  "
_WRITABLE: Final = stat.S_IWUSR | stat.S_IWGRP | stat.S_IWOTH
_COMMA: Final = re.compile(r"(\s*,)? *")


class _Entry(NamedTuple):
    """A key and its value in the syntax tree."""

    parent: MappingNode
    key: Node
    value: Node


def edited(path: Path, values: Mapping[str, Scalar], removed: Collection[str] = ()) -> bytes:
    """The content of the file with `values` set and without the `removed` keys; writes nothing.

    Keys are dotted, as in `gossip.listen`. Raises Conflict, naming the changes to make by hand,
    unless the result differs in exactly them.
    """
    try:
        content = path.read_bytes() if path.exists() else b""
        text = decode(content)
        wanted = parse_yaml_text(text)
    except (OSError, TextError, YamlProblem):
        raise _refusal(path, "it cannot be read as a configuration", values, removed) from None
    try:
        for key in removed:
            text = _without_key(text, key.split("."))
            _remove_from(wanted, key.split("."))
        for key, value in values.items():
            text = _with_key(text, key.split("."), json.dumps(value, ensure_ascii=False))
            _set_in(wanted, key.split("."), value)
        if parse_yaml_text(text) != wanted:
            raise YamlProblem("the text has another meaning than the intended one")
    except YamlProblem:
        raise _refusal(path, "its layout is not supported", values, removed) from None
    line_end = "\r\n" if b"\r\n" in content else "\n"
    return text.replace("\n", line_end).encode()


def edit_file(path: Path, values: Mapping[str, Scalar], removed: Collection[str] = ()) -> None:
    """Replace the file, or the target of its link, by what `edited` returns. Raises Conflict."""
    prepare_edit(path, values, removed)()


def prepare_edit(
    path: Path, values: Mapping[str, Scalar], removed: Collection[str] = ()
) -> Callable[[], None]:
    """Check that `edit_file` is possible; the result then does it. Both raise Conflict.

    The file keeps its owner, group and mode, as far as this user can set them.
    """
    target = path.resolve()
    content = edited(target, values, removed)
    if _is_read_only(target):
        raise _refusal(target, "it is read-only", values, removed)

    def write() -> None:
        try:
            write_file(target, content, like=target.stat() if target.exists() else None)
        except OSError as error:
            raise _refusal(target, str(error.strerror), values, removed) from error

    return write


def _is_read_only(file: Path) -> bool:
    """Root may write any file, so its mode counts too."""
    if not os.access(file.parent, os.W_OK):
        return True
    return file.exists() and not (os.access(file, os.W_OK) and file.stat().st_mode & _WRITABLE)


def _refusal(
    path: Path, cause: str, values: Mapping[str, Scalar], removed: Collection[str]
) -> Conflict:
    todo = []
    if removed:
        todo.append(f"remove {', '.join(removed)}")
    if values:
        todo.append(f"set {' and '.join(values)}")
    return Conflict(
        f"{path} cannot be changed: {cause}; {' and '.join(todo)} in it and restart the node"
    )


def _set_in(data: dict[str, Any], names: Sequence[str], value: Scalar) -> None:
    *sections, last = names
    for name in sections:
        if data.get(name) is None:
            data[name] = {}
        data = data[name]
        if not isinstance(data, dict):
            raise YamlProblem(f"{name} is not a map")
    data[last] = value


def _remove_from(data: dict[str, Any], names: Sequence[str]) -> None:
    *sections, last = names
    for name in sections:
        data = data[name]
    del data[last]


def _find(node: Node | None, names: Sequence[str]) -> Iterator[_Entry]:
    """The entries at a path; an appended section can give several."""
    if not isinstance(node, MappingNode):
        return
    for key, value in node.value:
        if key.value == names[0] and len(names) == 1:
            yield _Entry(node, key, value)
        elif key.value == names[0]:
            yield from _find(value, names[1:])


def _with_key(text: str, names: Sequence[str], value: str) -> str:
    root = syntax_tree(text)
    for depth in range(len(names), 0, -1):
        if found := list(_find(root, names[:depth])):
            return _set_below(text, found[-1], names[depth:], value)
    if root is not None and root.flow_style:
        return _insert_in_flow(text, root, names, value)
    return f"{text.rstrip()}\n\n{_block(names, value, '')}\n".lstrip("\n")


def _set_below(text: str, entry: _Entry, names: Sequence[str], value: str) -> str:
    """Set the path `names` within an entry, or with an empty path the entry's own value."""
    body = entry.value
    before = text[: entry.key.end_mark.index]
    after = text[_end(text, entry) :]
    if not names:
        return f"{before}: {value}{after}"
    if isinstance(body, MappingNode) and body.flow_style:
        return _insert_in_flow(text, body, names, value)
    if isinstance(body, MappingNode):
        # Directly below the section's name, the new key separates no other key from its comment.
        at = text.index("\n", entry.key.end_mark.index) + 1
        indent = " " * body.value[0][0].start_mark.column
        return f"{text[:at]}{_block(names, value, indent)}\n{text[at:]}"
    # What remains is an empty section.
    if entry.parent.flow_style:
        return f"{before}: {{{_flow(names, value)}}}{after}"
    indent = " " * entry.key.start_mark.column + INDENT
    comment, newline, rest = after.partition("\n")
    return f"{before}:{comment}\n{_block(names, value, indent)}{newline}{rest}"


def _insert_in_flow(text: str, body: MappingNode, names: Sequence[str], value: str) -> str:
    at = body.start_mark.index + 1
    comma = ", " if body.value else ""
    return f"{text[:at]}{_flow(names, value)}{comma}{text[at:]}"


def _block(names: Sequence[str], value: str, indent: str) -> str:
    lines = [f"{indent}{INDENT * level}{name}:" for level, name in enumerate(names)]
    return "\n".join(lines) + f" {value}"


def _flow(names: Sequence[str], value: str) -> str:
    """The keys are quoted, so that a file in JSON stays JSON."""
    first, *rest = names
    return f'"{first}": {{{_flow(rest, value)}}}' if rest else f'"{first}": {value}'


def _without_key(text: str, names: Sequence[str]) -> str:
    """Turn the lines of an entry into comments, or cut it out of a map in braces."""
    root = syntax_tree(text)
    entry = next(_find(root, names))
    start = entry.key.start_mark.index
    end = _end(text, entry)
    if entry.parent.flow_style:
        return text[:start] + _COMMA.sub("", text[end:], count=1)
    margin = "\n" + " " * entry.key.start_mark.column
    commented = re.sub(rf"{margin}|\n", f"{margin}# ", text[start:end])
    before = text[:start]
    if len(entry.parent.value) == 1 and len(names) > 1:  # an empty section would read as null
        section = next(each for each in _find(root, names[:-1]) if each.value is entry.parent)
        after_colon = text.index(":", section.key.end_mark.index) + 1
        before = f"{before[:after_colon]} {{}}{before[after_colon:]}"
    return f"{before}# {commented}{text[end:]}"


def _end(text: str, entry: _Entry) -> int:
    """Where the text of an entry ends, without the comments and blank lines that follow it."""
    node = entry.value
    if node.start_mark.index == node.end_mark.index:  # it has no value, and maybe no colon
        key_end: int = entry.key.end_mark.index
        return key_end + text.startswith(":", key_end)
    if isinstance(node, MappingNode) and not node.flow_style:
        return _end(text, _Entry(node, *node.value[-1]))
    if isinstance(node, SequenceNode) and not node.flow_style:
        return _end(text, entry._replace(value=node.value[-1]))
    return len(text[: node.end_mark.index].rstrip())
