"""The MCP tools that read the knowledge graph and propose facts for it."""

from __future__ import annotations

import re
from typing import Any, Final

import msgspec

from node.api.results import as_json
from node.knowledge.make_changes import check_payload
from node.knowledge.navigation import ClaimPage, Expansion
from node.knowledge.operations.claims import list_claims
from node.knowledge.operations.entities import expand_entity, expanded_entity, list_entities
from node.knowledge.operations.ontology import change_ontology
from node.mcp.cursors import continue_at, read_cursor
from node.mcp.local_times import local_date
from node.mcp.tool_call import ToolAnswer, ToolCall
from storage.content import check_text
from storage.errors import InvalidInput
from storage.model import ID_FORM, id_text, iso_time, short_id
from storage.rows.knowledge import derived_memories
from storage.rows.knowledge.outlines import EntitySummary
from storage.rows.knowledge.proposals import Proposal

MAX_VERSIONS: Final = 20
"""Maximum values of a claim per response."""
PAGE: Final = 50
"""Maximum entities, or links of an entity, per response."""


async def show_knowledge(call: ToolCall, given: dict[str, Any]) -> ToolAnswer:
    """All entities, one with its claims and links, or all values of one claim."""
    if "entity" not in given:
        if given.keys() & {"aspect", "claim", "as_of"}:
            raise InvalidInput("entity is required")
        return await _entities(call, given)
    if "claim" in given:
        return await _versions(call, given)
    _, offset = read_cursor(given, "links")
    whole: Expansion = await call.run(expand_entity, given)
    found = msgspec.structs.replace(whole, links=whole.links[offset : offset + PAGE])
    fields = as_json(expanded_entity(found))
    entity = found.entity
    lines = [
        f"{entity.name} ({entity.entity_type})",
        *filter(None, [entity.description, found.context.summary]),
    ]
    for aspect, claim in found.claims:
        kind = "rule" if claim.kind == "constraint" else "claim"
        place = f"{aspect.name}, {claim.claim_key}"
        lines.append(f"- {place}: {claim.content} ({kind} {short_id(id_text(claim.id))})")
    lines += [
        f"- {each.source_entity_name} {each.dependency_type} {each.target_entity_name}"
        for each in found.links
    ]
    lines += [
        f"- session of {local_date(iso_time(session.active_at), call.zone)}: {summary.text}"
        for session, summary in found.context.sessions
    ]
    if found.left_out:
        lines.append(f"{found.left_out} more omitted; raise max_tokens or name an aspect")
    if offset + PAGE < len(whole.links):
        continue_at(fields, lines, "links", offset + PAGE)
    return ToolAnswer(fields, "\n".join(lines))


async def propose_fact(call: ToolCall, given: dict[str, Any]) -> ToolAnswer:
    """Store a new value of a claim as a proposal for human review."""
    is_scrubbed = await call.scrub(change_ontology, given, "claim", "value", "evidence")
    quote = given.pop("evidence", None)
    for name in ("entity", "aspect", "claim", "value"):
        if not isinstance(given.get(name), str) or not given[name].strip():
            raise InvalidInput(f"{name} is required")
    check_payload(call.services.writing, "add_claim_value", given)
    wanted: dict[str, Any] = {"operation": "add_claim_value", "payload": given, "propose": True}
    if quote is not None:
        wanted["evidence"] = await _evidence(call, quote)
    made: Proposal = await call.run(change_ontology, wanted)
    fields = {"proposal": id_text(made.id), "status": made.status}
    text = f"proposed: {fields['proposal']}; awaiting human review"
    return ToolAnswer(fields, text).scrubbed_if(is_scrubbed)


async def _evidence(call: ToolCall, quote: object) -> list[dict[str, Any]]:
    """A quote with the memories that it is from, so that the fact is no wider than they are.

    Those are the ones whose ids it has, or else a private one that alone has its words.
    """
    if not isinstance(quote, str):
        raise InvalidInput("evidence must be a string")
    ids = [found[0] for found in re.finditer(ID_FORM, quote)]
    if not ids:
        agent = call.caller(change_ontology)
        words = check_text(quote, "evidence").strip(' \n."“”')
        source = await call.services.writing.db.read(derived_memories.private_source, agent, words)
        ids = [] if source is None else [id_text(source)]
    return [{"quote": quote, "memory_id": each} for each in ids] or [{"quote": quote}]


async def _entities(call: ToolCall, given: dict[str, Any]) -> ToolAnswer:
    _, offset = read_cursor(given, "entities")
    given.pop("max_tokens", None)  # a page of entities is smaller than the default budget
    wanted = given | {"limit": PAGE + 1, "offset": offset}
    found: list[EntitySummary] = await call.run(list_entities, wanted)
    items = [
        {
            "name": each.entity.name,
            "type": each.entity.entity_type,
            "claims": each.attributes + each.constraints,
            "mentions": each.mentions,
        }
        for each in found[:PAGE]
    ]
    lines = [f"- {each['name']} ({each['type']}): {each['claims']} claims" for each in items]
    fields: dict[str, Any] = {"entities": items}
    if len(found) > PAGE:
        continue_at(fields, lines, "entities", offset + PAGE)
    return ToolAnswer(fields, "\n".join(lines) or "nothing is known yet")


async def _versions(call: ToolCall, given: dict[str, Any]) -> ToolAnswer:
    _, offset = read_cursor(given, "values")
    given.pop("max_tokens", None)
    wanted = given | {"status": "all", "limit": MAX_VERSIONS + 1, "offset": offset}
    page: ClaimPage = await call.run(list_claims, wanted)
    values = [
        {
            "id": id_text(each.id),
            "version": each.version,
            "status": each.status,
            "value": each.content,
            "created_at": iso_time(each.created_at),
        }
        for each in page.claims[:MAX_VERSIONS]
    ]
    lines = [
        f"- {each.status}: {each.content} "
        f"({local_date(iso_time(each.created_at), call.zone)}; id {short_id(id_text(each.id))})"
        for each in page.claims[:MAX_VERSIONS]
    ]
    fields: dict[str, Any] = {"entity": page.entity.name, "values": values}
    if len(page.claims) > MAX_VERSIONS:
        continue_at(fields, lines, "values", offset + MAX_VERSIONS)
    text = "\n".join([f"{page.entity.name}, {page.aspect.name}", *(lines or ["no such claim"])])
    return ToolAnswer(fields, text)
