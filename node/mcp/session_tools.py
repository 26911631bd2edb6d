"""The MCP tools for conversations."""

from __future__ import annotations

from typing import Any

from mnemesh.scrub import scrub
from node.api.results import as_json
from node.mcp.tool_call import ToolAnswer, ToolCall
from node.sessions.operations.context import CONTEXT, PromptContext
from node.sessions.operations.sessions import APPEND_TURNS, END_SESSION, AppendedTurns


async def show_context(call: ToolCall, given: dict[str, Any]) -> ToolAnswer:
    """The text of a context, without its parts, which would repeat it."""
    found: PromptContext = await call.run(CONTEXT, given)
    fields = {"text": found.text, "tokens": found.tokens, "omitted": found.omitted}
    return ToolAnswer(fields, found.text or "Nothing is stored that fits.")


async def save_conversation(call: ToolCall, given: dict[str, Any]) -> ToolAnswer:
    """Append turns, and with a summary end the session."""
    summary = given.pop("summary", None)
    if given.get("scrub") is True and isinstance(summary, str):
        summary = scrub(summary) or None
    done: AppendedTurns = await call.run(APPEND_TURNS, call.in_repository(given))
    if summary is not None:
        await call.run(END_SESSION, {"session": done.session, "summary": summary})
    return ToolAnswer(as_json(done), f"{len(done.ids)} stored, {done.known} already known")
