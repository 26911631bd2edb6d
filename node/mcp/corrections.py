"""Tells a model what its correction has replaced, as the memories are after the commit."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from node.api.inputs import Input, Replaced, parse
from node.api.results import as_json
from node.mcp.memory_views import authorship, shortened, without_empty
from node.mcp.tool_call import ToolCall
from node.memory.operations import writes
from node.memory.operations.results import memory_info
from storage.model import Memory, id_text, short_id
from storage.rows.memory import memory_lists

START_TOKENS: Final = 25
"""Enough of an old text to notice that the id was the wrong one."""


@dataclass(slots=True, kw_only=True)
class _Correction(Input):
    replaces: Replaced = ()


async def confirmation(
    call: ToolCall, draft: Mapping[str, Any]
) -> tuple[dict[str, Any], list[str]]:
    """The fields and lines about the `replaces` of a draft that was stored.

    An old memory is given only by its id if the caller may not read it, or it is on another node.
    One whose author accepts no corrections from colleagues is `still_current`.
    """
    if not draft.get("replaces"):
        return {}, []
    ids = [*dict.fromkeys(parse(_Correction, {"replaces": draft["replaces"]}).replaces)]
    services = call.services
    agent = call.caller(writes.remember)
    rows: list[Memory] = []
    if call.may_read:
        viewer = services.agents.viewer(agent)
        rows = await services.db.read_committed(
            memory_lists.visible_by_ids, ids, viewer, services.index.now(), superseded=True
        )
    known = {row.id: _described(call, row) for row in rows}
    named = [known.get(each, {"id": id_text(each)}) for each in ids]
    return {"replaces": named}, [_line(each, agent.name) for each in named]


def _described(call: ToolCall, row: Memory) -> dict[str, Any]:
    info = as_json(memory_info(call.services, row))
    text = " ".join(row.content.split())
    start = shortened(text, START_TOKENS)
    return without_empty(
        {name: info.get(name) for name in ("id", "agent", "node")}
        | {"content": start if start == text else f"{start}…"}
        | {"still_current": row.superseded_by is None}
    )


def _line(old: Mapping[str, Any], reader: str) -> str:
    if "content" not in old:
        return f"   recorded as a correction of {old['id']}"
    name = " ".join([short_id(old["id"]), *authorship(old, reader)])
    if "still_current" in old:
        return f"   recorded as a correction of {name}, which stays current here: {old['content']}"
    return f"   replaced {name}: {old['content']}"
