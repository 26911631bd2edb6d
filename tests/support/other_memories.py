"""Small exports in the formats of Claude, Letta, Zep and Telegram Desktop."""

from __future__ import annotations

import json
from typing import Any, Final

MARCH: Final = "2025-03-10T09:00:00Z"
APRIL: Final = "2025-04-02T18:30:00Z"
CLAUDE_MEMORY: Final = {
    "account_uuid": "a1",
    "conversations_memory": "**Work**\n\nIda runs a pottery.\n\n**Home**\n\nShe lives in Ghent.",
    "project_memories": {"p1": "The kiln is fired on Fridays."},
    "memory_files": [
        {
            "path": "/people/kaido.md",
            "content": "---\nrelation: brother\n---\n- Kaido mixes the glazes.",
            "updated_at": MARCH,
        }
    ],
}


def claude_chat(*calls: tuple[str, dict[str, Any]]) -> list[dict[str, Any]]:
    """A chat in which Claude answers with these tool calls."""
    parts = [{"type": "tool_use", "name": name, "input": given} for name, given in calls]
    question = {"uuid": "m1", "sender": "human", "text": "Write it down", "created_at": MARCH}
    answer = {"uuid": "m2", "sender": "assistant", "content": parts, "created_at": APRIL}
    return [{"uuid": "c1", "name": "Rota", "chat_messages": [question, answer]}]


def letta_message(role: str, text: str, **calls: dict[str, Any]) -> dict[str, Any]:
    """A message of an agent file, with the arguments of each tool that it calls."""
    functions = [{"name": name, "arguments": json.dumps(given)} for name, given in calls.items()]
    return {
        "id": "message-0",
        "role": role,
        "content": [{"type": "text", "text": text}],
        "tool_calls": [{"function": each} for each in functions],
        "created_at": MARCH,
    }


LETTA_MESSAGES: Final = [
    letta_message("system", "You are a helper."),
    letta_message("user", json.dumps({"type": "login", "last_login": "Never"})),
    letta_message("user", json.dumps({"type": "user_message", "message": "I fire on Fridays"})),
    letta_message(
        "assistant", "Worth keeping.", archival_memory_insert={"content": "Fires weekly"}
    ),
    letta_message("tool", '{"status": "OK"}'),
    letta_message("assistant", "I should confirm.", send_message={"message": "Noted."}),
]
LETTA_BLOCK: Final = {"id": "block-0", "label": "human", "value": "Ida has a cat.", "limit": 5_000}
LETTA_AGENT: Final = {
    "name": "helper",
    "agent_type": "memgpt_v2_agent",
    "llm_config": {},
    "system": "You are a helper.",
    "secrets": {"PASSWORD": "swordfish"},
    "messages": LETTA_MESSAGES,
}
AGENT_FILE: Final = {
    "agents": [LETTA_AGENT | {"block_ids": ["block-0"]}],
    "blocks": [LETTA_BLOCK],
    "files": [{"original_file_name": "prices.md", "content": "A mug costs 14 euros."}],
}
ZEP_MESSAGE: Final = {"uuid": "m1", "role": "user", "content": "I moved", "created_at": APRIL}
ZEP_DUMP: Final = {
    "user": {"uuid": "u1", "user_id": "ida"},
    "edges": [
        {"uuid": "f1", "fact": "Ida lives in Tartu", "valid_at": MARCH, "invalid_at": APRIL},
        {"uuid_": "f2", "fact": "Ida lives in Ghent", "valid_at": APRIL, "invalid_at": None},
    ],
    "nodes": [{"uuid": "n1", "name": "Ida", "labels": ["User"], "summary": "She is a potter."}],
    "episodes": [
        ZEP_MESSAGE | {"source": "message"},
        {"uuid": "e2", "source": "text", "content": "We chose the gas kiln.", "created_at": MARCH},
    ],
    "threads": [{"thread_id": "t1", "messages": [ZEP_MESSAGE]}],
}


def telegram_message(number: int, body: str, time: str = "03.11.2025 10:00:00 UTC+02:00") -> str:
    return (
        f'<div class="message default clearfix" id="message{number}">\n <div class="body">\n'
        f'  <div class="pull_right date details" title="{time}">\n10:00\n  </div>\n'
        f"{body}\n </div>\n</div>\n"
    )


def div(kind: str, inner: str) -> str:
    """An element with the line breaks that Telegram Desktop writes."""
    return f'\n  <div class="{kind}">\n{inner}\n  </div>\n'


def telegram_page(*messages: str) -> str:
    header = div("page_header", div("content", div("text bold", "Pottery ")))
    history = div("page_body chat_page", div("history", "".join(messages)))
    return f"<!DOCTYPE html>\n<html><head><title>Exported Data</title></head>{header}{history}"


TELEGRAM_PAGE: Final = telegram_page(
    div("message service", div("body details", "3 November 2025")),
    telegram_message(1, div("from_name", "Zoë ") + div("text", "It is <strong>hot</strong><br>Go")),
    telegram_message(2, div("reply_to details", "In reply to it") + div("text", "1 &lt; 2")),
)
