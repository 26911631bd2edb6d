"""The node adapts its requests to what Gemini, Azure OpenAI and vLLM refuse."""

from __future__ import annotations

from typing import Any

import pytest

from tests.support.chat_server import ChatServer, Choice, Status, chat
from tests.support.model_claims import store, turn_on
from tests.support.services import Edge, edge

__all__ = ["chat", "edge"]

pytestmark = pytest.mark.slow

UNEXPLAINED = Status(400, "Request contains an invalid argument.")


async def extract(edge: Edge, chat: ChatServer, *script: object) -> Any:
    """The node's response when it has asked a server with this script."""
    await turn_on(edge, chat, background=False)
    source = await store(edge, "Marta Lind works for Lumo in Hamburg.")
    chat.script += script
    return await edge.post("/api/ontology/extract", {"source": source, "use_model": True})


def formats(chat: ChatServer) -> list[str | None]:
    return [each.get("response_format", {}).get("type") for each in chat.requests]


def keywords(schema: dict[str, Any]) -> set[str]:
    inner = [*schema.get("properties", {}).values(), *filter(None, [schema.get("items")])]
    return set(schema).union(*map(keywords, inner))


async def test_the_schema_has_only_what_all_providers_take(edge: Edge, chat: ChatServer) -> None:
    await extract(edge, chat)
    schema = chat.requests[0]["response_format"]["json_schema"]["schema"]
    portable = {"type", "properties", "required", "additionalProperties", "items", "enum"}
    assert keywords(schema) == portable


async def test_a_simpler_format_is_kept_if_it_helps(edge: Edge, chat: ChatServer) -> None:
    assert (await extract(edge, chat, UNEXPLAINED)).status_code == 200
    await extract(edge, chat)
    assert formats(chat) == ["json_schema", "json_object", "json_object"]


async def test_a_refusal_with_another_cause_keeps_the_schema(edge: Edge, chat: ChatServer) -> None:
    assert "status 400" in (await extract(edge, chat, *[UNEXPLAINED] * 3)).text
    assert (await extract(edge, chat)).status_code == 200
    assert "status 400" in (await extract(edge, chat, UNEXPLAINED)).text
    assert formats(chat) == ["json_schema", "json_object", None, "json_schema", "json_schema"]


async def test_instructions_go_to_a_model_without_a_system_role(
    edge: Edge, chat: ChatServer
) -> None:
    assert (await extract(edge, chat, Status(400, "System role not supported"))).status_code == 200
    (system, user), (merged,) = (each["messages"] for each in chat.requests)
    assert merged == {"role": "user", "content": f"{system['content']}\n\n{user['content']}"}


async def test_errors_name_their_cause(edge: Edge, chat: ChatServer) -> None:
    too_long = "'max_completion_tokens' is too large. This model's maximum context length is 4096"
    causes = [
        (Status(400, too_long), "longer context"),
        (Status(400, "The prompt is longer than the maximum model length"), "longer context"),
        (Status(413, "Request too large for m on tokens per minute (TPM)"), "rate limit"),
        (Status(413, "Payload too large"), "longer context"),
        (Status(400, "The model is enabled only for api versions 2024-12-01"), "api-version"),
        (Choice({}, "content_filter"), "refused to answer"),
        (Choice({"content": "x" * (2 << 20)}, "stop"), "the limit of 2 MiB"),
    ]
    for answer, cause in causes:
        assert cause in (await extract(edge, chat, answer)).text
    assert len(chat.requests) == len(causes)
