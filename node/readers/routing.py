"""Which requests a reader answers itself. All others go to the active node."""

from __future__ import annotations

from enum import Enum, auto
from typing import Any, Final

import msgspec

from mnemesh.scrub import scrub
from node.api.table import OPERATIONS
from node.memory.writing.scrubbing import INLINE_CHARS
from node.process.workspace import Workspace
from node.search.mesh.default_reach import may_ask_by_default
from node.services import Services
from node.sessions.spool import file_names


class Place(Enum):
    """Where a request is answered."""

    READER = auto()
    ACTIVE = auto()
    EITHER = auto()
    """By the active node if there is one, and otherwise by the reader from what it has."""


TOOLS: Final = {
    "recall": "recall",
    "context": "context",
    "profile": "profile",
    "get_memory": "get",
    "list_memories": "list",
    "knowledge": "expand_entity",
}
"""The MCP tools that only read, each with its main operation."""


class Options(msgspec.Struct):
    """The fields of an input that decide its place."""

    reach: Any = None
    fast: Any = False
    refresh_ttl: Any = True
    query: Any = ""
    hidden: Any = None


class _Params(msgspec.Struct):
    name: str = ""
    arguments: Options = msgspec.field(default_factory=Options)


class _Rpc(msgspec.Struct):
    method: str = ""
    params: _Params = msgspec.field(default_factory=_Params)


_options: Final = msgspec.json.Decoder(Options)
_rpc: Final = msgspec.json.Decoder(_Rpc)
_INVALID: Final = (msgspec.DecodeError, ValueError, RecursionError)


def read_options(body: bytes) -> Options:
    """The options in a JSON body; the operation itself reports an invalid one."""
    try:
        return _options.decode(body)
    except _INVALID:
        return Options()


def place_of(services: Services, name: str, options: Options) -> Place:
    """The place of the operation with this name."""
    operation = OPERATIONS.get(name)
    if operation is None:
        return Place.ACTIVE
    if operation.reads_spool and _has_spooled_events(services):
        return Place.EITHER
    if name == "context" and _may_hide_text(options):
        return Place.EITHER
    placement = operation.placement
    if placement == "by_reach":
        may_ask = options.fast is not True and may_ask_by_default(services.search)
        usual = "mesh" if may_ask else "local"
        return Place.READER if (options.reach or usual) == "local" else Place.EITHER
    if placement == "by_refresh":
        return Place.READER if options.refresh_ttl is False else Place.ACTIVE
    return Place.READER if placement == "reader" else Place.ACTIVE


def _may_hide_text(options: Options) -> bool:
    """The active node must see such a prompt, since it scrubs the notes that may repeat it."""
    parts = options.query if isinstance(options.query, list) else [options.query]
    texts = [each.get("text") if isinstance(each, dict) else each for each in parts]
    prompt = "\n".join(each for each in texts if isinstance(each, str)).strip()
    return bool(options.hidden) or len(prompt) > INLINE_CHARS or scrub(prompt) != prompt


def _has_spooled_events(services: Services) -> bool:
    try:
        return bool(file_names(Workspace(services.workspace.root).spool))
    except OSError:
        return False


def place_of_rpc(services: Services, body: bytes) -> Place:
    """The place of an MCP request."""
    try:
        rpc = _rpc.decode(body)
    except _INVALID:
        return Place.ACTIVE
    if rpc.method == "tools/call":
        return place_of(services, TOOLS.get(rpc.params.name, ""), rpc.params.arguments)
    return Place.EITHER if rpc.method == "resources/read" else Place.READER
