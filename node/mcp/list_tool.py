"""The MCP tool `list_memories`, with which a model looks around."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from node.api.operation import Operation
from node.api.results import as_json
from node.browsing.operations.excerpts import diff, find, news
from node.browsing.operations.overview import Overview, overview
from node.mcp.catalog import FILTERS, LIST_VIEWS
from node.mcp.memory_views import Reader, fitting, numbered, shown_fields, without_empty
from node.mcp.tool_call import ToolAnswer, ToolCall
from node.memory.operations import reads
from node.memory.operations.reads import MemoryPage, write_cursor
from node.memory.operations.results import memory_info
from node.memory.reads import MAX_PAGE
from node.validation import not_allowed, one_of
from storage.errors import InvalidInput

PAGE_TOKENS: Final = 8_000
"""The default budget of a page of memories, or of one long memory."""
PAGE_SIZE: Final = 20
_LABEL_FILTERS: Final = frozenset(("sequence", "type", "tags", "any_tags", "who"))


async def list_memories(call: ToolCall, given: dict[str, Any]) -> ToolAnswer:
    """A page of memories, or another view of those that pass the filters."""
    view = given.pop("show", "full")
    if view not in LIST_VIEWS:
        raise not_allowed("show", one_of(LIST_VIEWS), view)
    if "exact" in given:
        if view not in ("full", "brief"):
            raise InvalidInput(f"exact cannot be combined with show={view}")
        text = given.pop("exact")
        return await _view(call, find, "exact", _with_nested_filters(given) | {"text": text})
    if given.pop("include_superseded", False):
        raise InvalidInput("include_superseded needs exact; as_of lists an earlier time")
    if view == "overview":
        return await _view(call, overview, "show=overview", _with_nested_filters(given))
    if view == "news":
        return await _view(call, news, "show=news", _with_nested_filters(given))
    if view == "diff":
        return await _view(call, diff, "show=diff", given)
    return await _page(call, given, is_brief=view == "brief")


def _with_nested_filters(given: Mapping[str, Any]) -> dict[str, Any]:
    filters = {name: value for name, value in given.items() if name in FILTERS}
    others = {name: value for name, value in given.items() if name not in FILTERS}
    return others | {"filters": filters}


async def _view(
    call: ToolCall, operation: Operation[Any, Any], chosen_by: str, given: dict[str, Any]
) -> ToolAnswer:
    """The answer of an operation that writes its own text."""
    given.pop("limit", None)  # models send the default; only the budget ends these answers
    if unknown := sorted(given.keys() - operation.input_type.__dataclass_fields__.keys()):
        raise InvalidInput(f"{', '.join(unknown)} cannot be combined with {chosen_by}")
    fields = as_json(await call.run(operation, given))
    text = fields.pop("text")
    fields["next_cursor"] = fields.pop("nextCursor", None)
    return ToolAnswer(without_empty(fields) | {"omitted": fields["omitted"]}, text)


async def _page(call: ToolCall, given: dict[str, Any], *, is_brief: bool) -> ToolAnswer:
    limit = MAX_PAGE if is_brief else PAGE_SIZE
    wanted = {"limit": limit, "max_tokens": PAGE_TOKENS, "brief": is_brief} | given
    page: MemoryPage = await call.run(reads.list_, wanted)
    rows = (shown_fields(as_json(memory_info(call.services, row))) for row in page.rows)
    kept = [fitting([each], int(wanted["max_tokens"]))[0] for each in rows]
    fields: dict[str, Any] = {"memories": kept}
    reader = Reader(call.caller(reads.list_).name, call.zone)
    lines = numbered(kept, reader) or ["no memories", *await filter_hints(call, given)]
    if page.next is not None:
        fields["next_cursor"] = write_cursor(page.next)
        lines.append(f"more with cursor {fields['next_cursor']}")
    return ToolAnswer(fields, "\n".join(lines))


async def filter_hints(call: ToolCall, given: Mapping[str, Any]) -> list[str]:
    """For a call that has found nothing: which of its labels do not exist, and which do."""
    if not _LABEL_FILTERS & given.keys():
        return []
    filters = _with_nested_filters(given)["filters"]
    found: Overview = await call.run(overview, {"filters": filters})
    return found.hints
