"""Handlers of the MCP tools: each calls operations, with the same checks and metrics as HTTP.

Runs in trio. The answers have the fields of the HTTP API without those that are empty, and a text
that is all that the models of some hosts get.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final, Literal

import msgspec

from mnemesh.local_days import in_callers_zone
from node.access.tokens import Permission
from node.admin.operations.status import NodeStatus, ready, status
from node.agents.operations.agents import agent_identity
from node.agents.user_guard import UserRequired
from node.api import problems
from node.api.inputs import stated_now
from node.api.results import as_json
from node.knowledge.remember_facts import WithFacts
from node.mcp.arguments import read_arguments, take_budget
from node.mcp.audience import audience
from node.mcp.catalog import FILTERS, TOOLS
from node.mcp.corrections import confirmation
from node.mcp.get_tool import get_memory
from node.mcp.knowledge_tools import propose_fact, show_knowledge
from node.mcp.list_tool import PAGE_TOKENS, filter_hints, list_memories
from node.mcp.local_times import local_time
from node.mcp.memory_views import (
    HitView,
    Reader,
    fitting,
    in_detail,
    numbered,
    shown_fields,
)
from node.mcp.messages import tool_result
from node.mcp.session_tools import save_conversation, show_context, show_profile
from node.mcp.short_ids import with_whole_ids
from node.mcp.tool_call import ToolAnswer, ToolCall, with_ttl_seconds
from node.memory.operations import deletion, reads, writes
from node.memory.operations.deletion import DeletionResult
from node.memory.operations.reads import MemoryPage
from node.memory.operations.results import hit_info, memory_info, stored_memory
from node.memory.operations.writes import Outcome
from node.memory.writing.writer import RememberResult
from node.search.degraded import warnings
from node.search.operations.recall import recall
from node.search.operations.results import mesh_summary
from node.search.recall import RecallResult
from node.validation import not_allowed
from storage.errors import InvalidInput
from storage.model import id_text, iso_time
from storage.text.question import NO_QUESTION

MAX_TOKENS: Final = 100_000
MAX_ITEMS: Final = 100
"""Maximum memories per `remember_many` call."""


async def answer(
    call: ToolCall, name: str, arguments: Mapping[str, Any], request_id: str
) -> ToolAnswer:
    """Run a known tool; an error is returned as a failed answer with its code and message."""
    return await _or_error(call, request_id, partial(_run, call, name, arguments))


async def answer_identity(call: ToolCall, request_id: str) -> ToolAnswer:
    """The files that describe the agent and its user, in the form of `answer`."""

    async def read() -> ToolAnswer:
        files = (await call.run(agent_identity, {})).files
        return ToolAnswer({"files": dict(files)}, "\n\n".join(files.values()))

    return await _or_error(call, request_id, read)


async def _or_error(
    call: ToolCall, request_id: str, work: Callable[[], Awaitable[ToolAnswer]]
) -> ToolAnswer:
    try:
        return await work()
    except Exception as error:  # noqa: BLE001 - becomes the answer, logged when unexpected
        problems.count_refusal(call.services, error)
        return _failure(call, problems.problem(error, request_id).body)


def _failure(call: ToolCall, body: Mapping[str, Any]) -> ToolAnswer:
    if body["code"] == UserRequired.code:
        body = {**body, "error": call.remedy_for_missing_user}
    return ToolAnswer(body, f"{body['code']}: {body['error']}", failed=True)


class CalledTool(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The parameters of `tools/call`."""

    name: str
    arguments: dict[str, Any] = {}


class CallRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A JSON-RPC request of `tools/call`."""

    jsonrpc: Literal["2.0"]
    id: int | str
    method: Literal["tools/call"]
    params: CalledTool


def read_call(raw: bytes) -> CallRequest | None:
    """Decode a `tools/call` request for a known tool; None for any other body."""
    try:
        request = msgspec.json.decode(raw, type=CallRequest)
    except msgspec.DecodeError:
        return None
    return request if request.params.name in HANDLERS else None


async def answer_call(call: ToolCall, given: CallRequest, request_id: str) -> dict[str, Any]:
    """The JSON-RPC response to a call, as the SDK writes it."""
    found = await answer(call, given.params.name, given.params.arguments, request_id)
    result = tool_result(found.fields, found.text, failed=found.failed)
    return {"jsonrpc": "2.0", "id": given.id, "result": result}


async def _run(call: ToolCall, name: str, arguments: Mapping[str, Any]) -> ToolAnswer:
    tool = next(each for each in TOOLS if each.name == name)
    given = read_arguments(arguments, tool.full_schema)
    given = dict(in_callers_zone(given, call.zone))
    if now := stated_now(given.get("now")):
        call = msgspec.structs.replace(call, now=now)
    everywhere = given.pop("everywhere", False)
    if not isinstance(everywhere, bool):
        raise not_allowed("everywhere", "true or false", everywhere)
    if everywhere:
        call = msgspec.structs.replace(call, repository=None)
    call = call.for_user(given.pop("user_id", None))
    return await HANDLERS[name](call, await with_whole_ids(call, given, tool.full_schema))


# --- write ----------------------------------------------------------------------------------------


_LABELS: Final = ("metadata", "tags")
"""What a model writes beside a note. `remember` leaves these alone, as programs put ids there."""


async def _remember(call: ToolCall, given: dict[str, Any]) -> ToolAnswer:
    facts = given.get("facts")
    if isinstance(facts, dict) and "apply" in facts:
        raise InvalidInput("unknown field: facts.apply")  # facts need human approval
    is_scrubbed = await call.scrub(writes.remember, given, *_LABELS)
    result: RememberResult | WithFacts = await call.run(writes.remember, _draft(call, given))
    if isinstance(result, RememberResult):
        return await _stored(call, given, result, is_scrubbed)
    stored = await _stored(call, given, result.stored, is_scrubbed)
    proposed = [{"id": id_text(each.id), "status": each.status} for each in result.operations]
    text = f"{stored.text}\n{len(proposed)} facts are awaiting review"
    return ToolAnswer({**stored.fields, "operations": proposed}, text)


async def _remember_many(call: ToolCall, given: dict[str, Any]) -> ToolAnswer:
    items = given.get("memories")
    if not isinstance(items, list) or not 1 <= len(items) <= MAX_ITEMS:
        raise InvalidInput(f"memories must have 1 to {MAX_ITEMS} items")
    scrubbed = [
        isinstance(each, dict) and await call.scrub(writes.remember_batch, each, *_LABELS)
        for each in items
    ]
    drafts = [_draft(call, each) if isinstance(each, dict) else each for each in items]
    outcomes: Sequence[Outcome] = await call.run(writes.remember_batch, {"memories": drafts})
    results = [
        await _stored(call, draft, each, is_scrubbed)
        if isinstance(each, RememberResult)
        else _failure(call, problems.body_of(each))
        for draft, each, is_scrubbed in zip(drafts, outcomes, scrubbed, strict=True)
    ]
    lines = [f"{number}. {each.text}" for number, each in enumerate(results, 1)]
    return ToolAnswer({"results": [each.fields for each in results]}, "\n".join(lines))


async def _update(call: ToolCall, given: dict[str, Any]) -> ToolAnswer:
    has_lost_labels = await call.scrub(writes.modify, given, *_LABELS)
    done: writes.Modified = await call.run(writes.modify, given | {"scrub": True})
    memory = shown_fields(as_json(memory_info(call.services, done.memory)))
    (memory,) = fitting([memory], PAGE_TOKENS)
    whole_ids = () if call.may_read else (memory["id"],)
    text = f"changed\n{in_detail(memory, Reader(memory['agent'], call.zone, whole_ids))}"
    return ToolAnswer(memory, text).scrubbed_if(done.is_scrubbed or has_lost_labels)


async def _forget(call: ToolCall, given: dict[str, Any]) -> ToolAnswer:
    if "ids" not in given:
        raise InvalidInput("ids is required")
    done: DeletionResult = await call.run(deletion.forget, given)
    ids = {"forgotten": done.done, "already": done.already}
    if done.held:  # kept by a legal hold
        ids["held"] = done.held
    text = ", ".join(f"{len(each)} {name}" for name, each in ids.items())
    fields = {name: [*map(id_text, each)] for name, each in ids.items()}
    if current := [*map(id_text, done.current_again)]:
        fields["current_again"] = current
        listed = ", ".join(map(call.shown_id, current))
        text += f"\nwhat they had replaced is current again: {listed}"
    return ToolAnswer(fields, text)


def _draft(call: ToolCall, given: Mapping[str, Any]) -> dict[str, Any]:
    """The input of `remember`, with `private` and `ttl_days` converted to its fields."""
    draft = call.in_repository(given)
    if call.repository is not None:  # else an equal text from elsewhere would be merged with it
        draft.setdefault("scope", call.repository)
    if not isinstance(private := draft.pop("private", False), bool):
        raise not_allowed("private", "true or false", private)
    if private:
        draft["visibility"] = "private"
    return with_ttl_seconds(draft) | {"scrub": True}


async def _stored(
    call: ToolCall, draft: Mapping[str, Any], result: RememberResult, has_lost_labels: bool
) -> ToolAnswer:
    """A stored memory without its content, which the caller has, and what it replaces.

    `merged` lists the fields that the call changed in a memory that already existed.
    """
    found = as_json(stored_memory(call.services, result))
    names = ("id", "deduped", "merged", "type", "tags", "version")
    fields = {name: found[name] for name in names if name in found}
    replaced, lines = await confirmation(call, draft)
    heading = f"{'known already' if result.deduped else 'stored'}: {call.shown_id(fields['id'])}"
    answer = ToolAnswer(fields | replaced, "\n".join([heading, *lines]))
    return answer.scrubbed_if(result.scrubbed or has_lost_labels)


# --- read -----------------------------------------------------------------------------------------


async def _recall(call: ToolCall, given: dict[str, Any]) -> ToolAnswer:
    tokens = take_budget(given, 4_000)
    filters = {name: given.pop(name) for name in FILTERS if name in given}
    found: RecallResult = await call.run(recall, given | {"filters": filters})
    tokens = min(tokens, MAX_TOKENS)
    view = HitView(found.prepared.question if found.prepared else NO_QUESTION, tokens)
    hits = (view.with_around(as_json(hit_info(call.services, hit))) for hit in found.hits)
    kept = fitting(hits, tokens)
    fields: dict[str, Any] = {
        "memories": kept,
        "degraded": list(found.degraded),
        "weak": found.weak,  # all matches scored below the minimum
        "omitted": len(found.hits) - len(kept),
    }
    if found.mesh is not None:  # peers were queried too
        fields["mesh"] = as_json(mesh_summary(found, found.mesh, explain=False))
    if found.constraints:  # rules in the knowledge graph about entities that the query names
        rules = [{"content": f"{each.entity}: {each.content}"} for each in found.constraints]
        fields["constraints"] = [each["content"] for each in fitting(rules, PAGE_TOKENS)]
    lines = [f"rule for {each}" for each in fields.get("constraints", ())]
    if more := len(found.constraints) - len(lines):
        lines.append(f"{more} more rules omitted; the tool knowledge lists them")
    remote = {id_text(hit.memory.id) for hit in found.hits if hit.tier == "mesh"}
    lines += numbered(kept, Reader(call.caller(recall).name, call.zone, remote))
    if not kept:
        lines.append("nothing found" + ("; all matches are weak" * found.weak))
    if not (kept or found.degraded):  # else the database may be what has failed
        lines += await filter_hints(call, filters)
    if fields["omitted"]:
        lines.append(f"{fields['omitted']} more omitted; raise max_tokens to see them")
    lines += warnings(found.degraded)
    return ToolAnswer(fields, "\n".join(lines))


async def _status(call: ToolCall, given: dict[str, Any]) -> ToolAnswer:
    """Readiness and permissions; counts, peers and problems need the `diagnostics` permission."""
    credential = call.credential
    reason: str | None = await call.run(ready, {})
    fields: dict[str, Any] = {"ready": reason is None, "role": credential.role}
    lines = ["ready" if reason is None else f"not ready: {reason}"]
    if Permission.RECALL in credential.permissions:
        newest: MemoryPage = await call.run(reads.list_, {"limit": 1})
        fields["newest"] = iso_time(newest.rows[0].created_at) if newest.rows else None
        shown = local_time(fields["newest"], call.zone) if newest.rows else "none"
        lines.append(f"newest memory: {shown}")
    fields["permissions"] = sorted(credential.permissions)
    lines.append(f"role {credential.role}, with the permissions {', '.join(fields['permissions'])}")
    fields["audience"] = audience(call)
    lines.append(fields["audience"])
    if Permission.DIAGNOSTICS in credential.permissions:
        node: NodeStatus = await call.run(status, {})
        # resident: the number of memories in the in-memory index
        fields |= {"resident": node.resident, "mesh": as_json(node.mesh)}
        fields["problems"] = [each.text for each in node.problems]
        lines += [f"problem: {each}" for each in fields["problems"]]
    return ToolAnswer(fields, "\n".join(lines))


HANDLERS: Final[Mapping[str, Callable[[ToolCall, dict[str, Any]], Awaitable[ToolAnswer]]]] = {
    "remember": _remember,
    "remember_many": _remember_many,
    "recall": _recall,
    "context": show_context,
    "profile": show_profile,
    "save_conversation": save_conversation,
    "get_memory": get_memory,
    "list_memories": list_memories,
    "update_memory": _update,
    "forget": _forget,
    "knowledge": show_knowledge,
    "propose_fact": propose_fact,
    "memory_status": _status,
}
