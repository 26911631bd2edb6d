"""The JSON Lines file of `mnemesh subject search -o`: the data held about a person.

The first line has the search conditions. Each node then has one line per memory or logged query,
and a status line: whether it was searched, or why not. Reviewers delete memory lines and keep the
others. A file with only memory lines is also accepted.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from itertools import batched
from pathlib import Path
from typing import Any

import click

from node.cli.command_group import ERASURE_USAGE, Failure
from node.cli.node_api import Api, Node
from node.text_files import TextError, json_objects
from storage.errors import InvalidInput
from storage.model import id_text, parse_id

QUESTION = "question"  # the `kind` of a logged query


class SubjectList:
    """A parsed list: its memories with the nodes that hold them, and the queried nodes."""

    def __init__(self) -> None:
        self.conditions: dict[str, Any] = {}
        self.found: dict[str, set[str | None]] = {}
        """For each id, the other nodes that report it; None if the queried node holds it."""
        self.homes: dict[str, str] = {}
        """For each memory that the queried node holds, its home: the node that owns its agent."""
        self.questions: set[str] = set()
        self.nodes: dict[str, dict[str, Any]] = {}
        """The newest line about each node."""
        self.last: dict[str | None, str] = {}
        """The last memory of each node, as in `found`; a search resumes after it."""

    def read(self, line: bytes) -> None:
        """Parse a line. Raises ValueError, LookupError, TypeError or AttributeError if invalid."""
        self.add(json.loads(line))

    def add(self, entry: dict[str, Any]) -> None:
        """As `read`, for a parsed line."""
        kind = entry.get("kind")
        if kind == "search":
            self.conditions = dict(entry["conditions"])
        elif kind == "node":
            self.nodes[str(entry["node_id"])] = entry
        else:
            memory_id = id_text(parse_id(entry["id"], "id"))
            holder = str(entry["node_id"]) if entry.get("elsewhere") else None
            self.found.setdefault(memory_id, set()).add(holder)
            if holder is None and "node_id" in entry:
                self.homes[memory_id] = str(entry["node_id"])
            self.last[holder] = memory_id
            if kind == QUESTION:
                self.questions.add(memory_id)

    def is_of_another(self, node_id: str) -> bool:
        """Whether the list was made by querying a node other than `node_id`."""
        asked = next(iter(self.nodes), node_id)
        return asked != node_id or any(node_id in holders for holders in self.found.values())

    def move_to(self, node_id: str) -> None:
        """Change the queried node; each memory is then attributed to its home node."""
        for memory_id, holders in self.found.items():
            homes = {holder or self.homes.get(memory_id) for holder in holders}
            self.found[memory_id] = {None} if node_id in homes else homes
        self.homes = {key: home for key, home in self.homes.items() if home != node_id}

    @property
    def not_searched(self) -> dict[str, str]:
        """The nodes that were not fully searched, with the reason."""
        return {
            node_id: str(
                entry.get("why", "it has projects that the queried node is not a member of")
            )
            for node_id, entry in self.nodes.items()
            if not entry.get("searched") or entry.get("other_projects")
        }

    def parts(self, size: int) -> Iterator[tuple[list[str], dict[str, list[str]]]]:
        """The `part` of each batch of up to `size` ids."""
        return map(self.part, batched(sorted(self.found), size, strict=False))

    def part(self, ids: Sequence[str]) -> tuple[list[str], dict[str, list[str]]]:
        """Those of the ids that the queried node holds, and the rest by node.

        A copy is also listed with its home, if that was searched: the copy may be gone by now.
        """
        searched = {node_id for node_id in [*self.nodes][1:] if self.nodes[node_id].get("searched")}
        elsewhere: dict[str, list[str]] = {}
        for each in ids:
            for holder in filter(None, self.found[each] | ({self.homes.get(each)} & searched)):
                elsewhere.setdefault(holder, []).append(each)
        return [each for each in ids if None in self.found[each]], elsewhere


def memory_parts(node: Node, file: Path, size: int) -> tuple[list[dict[str, Any]], list[str]]:
    """The listed memories as the fields of calls, and the nodes that were not searched.

    Logged queries are left out. Raises Failure as `read_list`, or if there is nothing else.
    """
    listed = list_at(node, file)
    for question in listed.questions:
        del listed.found[question]
    if not listed.found:
        raise Failure(f"{file} lists only logged queries", ERASURE_USAGE)
    return [fields_of(*part) for part in listed.parts(size)], [*listed.not_searched]


def fields_of(here: list[str], elsewhere: dict[str, list[str]]) -> dict[str, Any]:
    """The fields `memories` and `elsewhere` for one of a list's `parts`."""
    others = [{"node_id": node_id, "memories": ids} for node_id, ids in elsewhere.items()]
    return {"memories": here or None, "elsewhere": others or None}


def list_at(node: Node, file: Path) -> SubjectList:
    """Read a list made by any node for use at this one. Raises as `read_list`."""
    listed = read_list(file)
    node_id = node.call(Api.whoami).get("node_id")
    if node_id is not None and listed.is_of_another(node_id):
        click.echo(
            "the list was created on another node and does not say which copies are on this one",
            err=True,
        )
        listed.move_to(node_id)
    return listed


def read_list(file: Path, *, needs_memories: bool = True) -> SubjectList:
    """Parse a list. Raises Failure for an invalid line or, by default, a list without memories."""
    found = SubjectList()
    number = 0
    try:
        with file.open("rb") as stream:
            for number, entry in json_objects(stream):  # noqa: B007 - the error names the line
                found.add(entry)
    except TextError as error:
        raise Failure(f"{file}: {error}", ERASURE_USAGE) from error
    except (ValueError, LookupError, TypeError, AttributeError, InvalidInput) as error:
        text = f"{file}:{number}: not a line from `mnemesh subject search`"
        raise Failure(text, ERASURE_USAGE) from error
    if needs_memories and not found.found:
        raise Failure(f"{file} lists no memories", ERASURE_USAGE)
    return found
