"""The MCP tools for conversations."""

from __future__ import annotations

from typing import Any

from node.api.results import as_json
from node.contexts.operations.context import PromptContext, UserProfile, context, profile
from node.mcp.arguments import read_arguments
from node.mcp.catalog import FILTERS
from node.mcp.local_times import local_date
from node.mcp.tool_call import ToolAnswer, ToolCall, with_ttl_seconds
from node.sessions.operations.sessions import AppendedTurns, SessionInfo, append_turns, end_session
from node.sessions.outcome_text import outcome_text
from storage.model import short_id


async def show_context(call: ToolCall, given: dict[str, Any]) -> ToolAnswer:
    """The text of a context with the id of each entry, without the parts, which would repeat it."""
    if isinstance(given.get("filters"), dict):
        # The tool's schema does not repeat the filters, to keep the list of tools short.
        given["filters"] = read_arguments(given["filters"], {"properties": FILTERS}, "filters.")
    found: PromptContext = await call.run(context, given | {"with_ids": True})
    fields = {"text": found.text, "tokens": found.tokens, "omitted": found.omitted}
    return ToolAnswer(fields, found.text or "Nothing is stored that fits.")


async def show_profile(call: ToolCall, given: dict[str, Any]) -> ToolAnswer:
    """The entries of a profile, without its text, which would repeat them."""
    found: UserProfile = await call.run(profile, given)
    lines = [
        f"- {local_date(each.created_at, call.zone)} [{short_id(each.memory_id)}] "
        + " ".join(each.content.split())
        for each in found.entries
    ]
    if found.omitted:
        lines.append(f"{found.omitted} more omitted")
    fields = {"entries": [as_json(each) for each in found.entries], "omitted": found.omitted}
    return ToolAnswer(fields, "\n".join(lines) or "The profile is empty.")


async def save_conversation(call: ToolCall, given: dict[str, Any]) -> ToolAnswer:
    """Append turns, and with a summary end the session."""
    summary = given.pop("summary", None)
    given.pop("scrub", None)
    done: AppendedTurns = await call.run(append_turns, call.in_repository(with_ttl_seconds(given)))
    if summary is not None:
        ended: SessionInfo = await call.run(
            end_session, {"session": done.session, "summary": summary}
        )
        if ended.scrubbed:
            done.scrubbed = (done.scrubbed or 0) + 1
    result = as_json(done)
    return ToolAnswer(result, outcome_text(result))
