"""The MCP tool `get_memory`: one memory, its versions and its events."""

from __future__ import annotations

from typing import Any, Final

from node.api.results import as_json
from node.browsing.budget import MAX_TOKENS, MIN_TOKENS
from node.browsing.operations.excerpts import Excerpts, versions
from node.mcp.arguments import take_budget
from node.mcp.cursors import continue_at, read_cursor
from node.mcp.list_tool import PAGE_TOKENS
from node.mcp.local_times import local_time
from node.mcp.memory_views import (
    BYTES_PER_TOKEN,
    Reader,
    in_detail,
    shortened,
    shown_fields,
    without_empty,
)
from node.mcp.tool_call import ToolAnswer, ToolCall
from node.memory.operations import reads
from node.memory.operations.reads import HistoryPage
from node.memory.operations.results import history_event, memory_info
from node.validation import not_allowed
from storage.errors import NotFound
from storage.model import Memory

MAX_EVENTS: Final = 20
EVENT_TOKENS: Final = 250
"""Approximate maximum tokens of a text in a memory's history."""


async def get_memory(call: ToolCall, given: dict[str, Any]) -> ToolAnswer:
    """A memory, even a replaced one; a long text, its versions and its events go on by a cursor."""
    with_history = given.pop("history", False)
    if not isinstance(with_history, bool):
        raise not_allowed("history", "true or false", with_history)
    tokens = min(take_budget(given, PAGE_TOKENS), MAX_TOKENS)
    part, offset = read_cursor(given, "text", "versions", "history")
    memory: Memory = await call.run(reads.get, given | {"include_superseded": True})
    fields = shown_fields(as_json(memory_info(call.services, memory)))
    start = offset if part == "text" else 0
    room = tokens if part == "text" else min(EVENT_TOKENS, tokens // 4)
    fields["content"] = shortened(memory.content[start:], room)
    lines = [in_detail(fields, Reader(call.caller(reads.get).name, call.zone))]
    if fields["content"] != memory.content:
        fields["characters"] = len(memory.content)
    end = start + len(fields["content"])
    if part == "text" and end < len(memory.content):
        continue_at(fields, lines, "text", end)
    elif part == "history":
        await _add_events(call, given, offset, tokens, fields, lines)
    elif with_history or part == "versions":
        await _add_versions(call, given, offset if part == "versions" else 0, tokens, fields, lines)
        if "next_cursor" not in fields:
            await _add_events(call, given, 0, tokens, fields, lines)
    return ToolAnswer(fields, "\n".join(lines))


def _tokens_left(tokens: int, lines: list[str]) -> int:
    return tokens - sum(map(len, lines)) // BYTES_PER_TOKEN


async def _add_versions(
    call: ToolCall,
    given: dict[str, Any],
    offset: int,
    tokens: int,
    fields: dict[str, Any],
    lines: list[str],
) -> None:
    budget = max(_tokens_left(tokens, lines), MIN_TOKENS)
    page: Excerpts = await call.run(versions, given | {"cursor": str(offset), "max_tokens": budget})
    if offset + len(page.entries) + page.omitted == 1:
        return
    fields["versions"] = [*map(as_json, page.entries)]
    lines.append("its versions, oldest first:")
    if not page.omitted:
        lines.append(page.text)
        return
    without_last_line, _, _ = page.text.rpartition("\n")  # which has the operation's own cursor
    lines.append(without_last_line)
    continue_at(fields, lines, "versions", offset + len(page.entries))


async def _add_events(
    call: ToolCall,
    given: dict[str, Any],
    offset: int,
    tokens: int,
    fields: dict[str, Any],
    lines: list[str],
) -> None:
    try:
        page: HistoryPage = await call.run(
            reads.history, given | {"offset": offset, "limit": MAX_EVENTS}
        )
    except NotFound:
        lines.append("only its author has its events")
        return
    events: list[dict[str, Any]] = []
    for each in page.events:
        if events and _tokens_left(tokens, lines) <= 0:
            break
        events.append(_shortened_event(without_empty(as_json(history_event(each)))))
        lines += _event_lines(call, events[-1])
    fields["history"] = events
    if page.more or len(events) < len(page.events):
        continue_at(fields, lines, "history", offset + len(events))


def _shortened_event(event: dict[str, Any]) -> dict[str, Any]:
    for name in event.keys() & {"old_content", "new_content"}:
        if (cut := shortened(event[name], EVENT_TOKENS)) != event[name]:
            event[name] = f"{cut}… (`mnemesh history` has the whole text)"
    return event


def _event_lines(call: ToolCall, event: dict[str, Any]) -> list[str]:
    time = local_time(event["created_at"], call.zone)
    lines = [f"{time} {event['event']} by {event['changed_by']}"]
    if "old_content" in event:
        lines.append(f"   it said: {event['old_content']}")
    if "reason" in event:
        lines.append(f"   reason: {event['reason']}")
    return lines
