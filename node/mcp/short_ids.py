"""Replaces the short ids in a tool's arguments by whole ones, before the tool runs.

The catalog marks the arguments that hold ids. A short id stands only for a memory that the caller
may read on this node, so answers show the whole id of a hit from another node.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final

from node.mcp.catalog import AMONG_WORDS, ID_OR_TEXT, IDS
from node.mcp.local_times import local_date
from node.mcp.tool_call import ToolCall
from node.memory.operations import reads
from storage.errors import InvalidInput, NotFound
from storage.file_names import file_of
from storage.model import Memory, id_text, iso_time
from storage.rows.memory import browsing

MAX_CANDIDATES: Final = 10
MAX_LOOKUPS: Final = 500
"""Different short ids in one call."""
_SHORT_ID: Final = re.compile(r"(?<![\w-])[0-9a-fA-F]{8}(?![\w-])")


async def with_whole_ids(
    call: ToolCall, given: Mapping[str, Any], schema: Mapping[str, Any]
) -> dict[str, Any]:
    """The arguments with whole ids. Raises NotFound, and InvalidInput for an ambiguous one."""
    found: dict[str, Any] = await _Resolver(call).value(given, schema)
    return found


class _Resolver:
    def __init__(self, call: ToolCall) -> None:
        self._call = call
        self._known: dict[str, str | None] = {}

    async def value(self, value: Any, shape: Mapping[str, Any]) -> Any:
        if isinstance(value, str) and IDS in shape:
            return await self._text(value, shape[IDS])
        if isinstance(value, list) and "items" in shape:
            return [await self.value(each, shape["items"]) for each in value]
        if isinstance(value, dict) and "properties" in shape:
            fields = shape["properties"]
            return {key: await self.value(each, fields.get(key, {})) for key, each in value.items()}
        return value

    async def _text(self, text: str, form: str) -> str:
        if _SHORT_ID.fullmatch(text.strip()):
            whole = await self._whole(text.strip())
            if whole is None and form != ID_OR_TEXT:
                raise NotFound("memory not found")
            return whole or text
        if form != AMONG_WORDS:
            return text
        wholes = {each: await self._whole(each) for each in _SHORT_ID.findall(text)}
        return _SHORT_ID.sub(lambda found: wholes[found[0]] or found[0], text)

    async def _whole(self, short: str) -> str | None:
        if short not in self._known:
            if len(self._known) == MAX_LOOKUPS:
                raise InvalidInput(f"a call may have at most {MAX_LOOKUPS} short ids")
            self._known[short] = await self._look_up(short)
        return self._known[short]

    async def _look_up(self, short: str) -> str | None:
        if not self._call.may_read:
            return None
        services = self._call.services
        viewer = services.agents.viewer(self._call.admitted(reads.get))
        rows = await services.db.read_committed(
            browsing.with_id_start, viewer, services.index.now(), short, MAX_CANDIDATES
        )
        if len(rows) > 1:
            listed = "; ".join(map(self._described, rows))
            raise InvalidInput(f"several ids start with {short}; use one of these: {listed}")
        return id_text(rows[0].id) if rows else None

    def _described(self, row: Memory) -> str:
        """What tells a memory from others, without its text, which no error may have."""
        day = local_date(iso_time(row.created_at), self._call.zone)
        author = self._call.services.agents.author(row.agent_id)
        facts = [day, row.type, f"from {author}", file_of(row.sequence, row.source_id)]
        return f"{id_text(row.id)} ({', '.join(filter(None, facts))})"
