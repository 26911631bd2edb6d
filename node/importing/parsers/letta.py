"""Letta: an agent file (`.af`), or the agents, blocks, passages and messages that its API lists.

An agent file numbers its objects anew each time, so those ids identify nothing. It has no archival
memory either, apart from the tool calls that wrote it.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

from node.importing.parsers.content import first_of, text_of
from node.importing.parsers.conversation import Extracted, oldest_first, turns
from node.importing.parsers.inner_documents import read_document
from node.importing.parsers.piece import ExportParser, Piece, ReadResult, SourceFile
from node.importing.parsers.record import read_record
from node.text_files import TextError, parse_json

_BLOCKS: Final = ("core_memory", "memory_blocks", "blocks")
_PASSAGES: Final = ("archival_memory", "archival_passages", "passages")
_SPEAKERS: Final = {
    "user_message": "user",
    "assistant_message": "assistant",
    "tool_call_message": "assistant",
}
"""By the `message_type` that the API gives in place of a role."""
_EVENTS: Final = ("heartbeat", "login", "system_alert")
"""What the server tells an agent in the role of the user."""
_REMINDER: Final = re.compile(r"<(system-reminder|system-alert)>.*?(?:</\1>|\Z)", re.DOTALL)
_SUMMARY: Final = re.compile(r"The following is a summary of the previous[^\n]{0,30}\n(.+)", re.S)


def _dumps(value: Any) -> list[Any]:
    """The value as one dump; empty if it is not from Letta."""
    if isinstance(value, str):  # some agent files are JSON within a JSON string
        value = _parsed(value)
    if isinstance(value, list):
        value = {_list_name(value): value}
    if not isinstance(value, dict):
        return []
    if isinstance(value.get("agent"), dict):
        value = value["agent"] | value
    return [value] if any(map(_is_of_letta, [value, *_objects(value, "agents")])) else []


def _list_name(items: list[Any]) -> str:
    """The field under which a dump would have a bare list."""
    first = items[0] if items and isinstance(items[0], dict) else {}
    kind = str(first.get("id")).partition("-")[0]
    return {"block": "blocks", "passage": "passages", "message": "messages"}.get(kind, "agents")


def _is_of_letta(holder: Mapping[str, Any]) -> bool:
    """Other programs have blocks, passages and types of messages too, so a name proves nothing."""
    blocks = [each for each in _blocks(holder) if {"label", "value"} <= each.keys()]
    messages = _objects(holder, "messages")
    return (
        (str(holder.get("agent_type")).endswith("_agent") and "llm_config" in holder)
        or bool(_objects(holder, "archival_memory"))
        or any(_has_id(each, "block") or each["label"] in ("human", "persona") for each in blocks)
        or any(_has_id(x, "passage") and _is_archived(x) for x in _objects(holder, *_PASSAGES))
        or (bool(messages) and all(map(_is_message_of_api, messages)))
    )


def _has_id(fields: Mapping[str, Any], kind: str) -> bool:
    return str(fields.get("id")).startswith(f"{kind}-")


def _is_archived(passage: Mapping[str, Any]) -> bool:
    """Letta's ids have a UUID. Its passages may have a vector, and name no user."""
    has_uuid = re.fullmatch(r"passage-[0-9a-f-]{36}", passage["id"]) is not None
    return has_uuid or ("embedding" in passage and "user_id" not in passage)


def _is_message_of_api(message: Mapping[str, Any]) -> bool:
    return _has_id(message, "message") and "message_type" in message and "text" not in message


def _objects(holder: Mapping[str, Any], *names: str) -> list[dict[str, Any]]:
    """The objects in the lists with these names."""
    lists = (holder.get(name) for name in names)
    return [x for each in lists if isinstance(each, list) for x in each if isinstance(x, dict)]


def _blocks(holder: Mapping[str, Any]) -> list[dict[str, Any]]:
    memory = holder.get("memory")
    return _objects(holder, *_BLOCKS) or _objects(
        memory if isinstance(memory, dict) else {}, "blocks"
    )


def _parsed(text: str) -> dict[str, Any]:
    """The JSON object that a text consists of; empty for any other text."""
    with suppress(TextError):
        if isinstance(value := parse_json(text), dict):
            return value
    return {}


def _read(dump: dict[str, Any], file: SourceFile) -> Iterator[ReadResult]:
    """What the agents remember, and their chats."""
    agents = _objects(dump, "agents")
    owners: dict[Any, str] = {}
    for agent in reversed(agents):
        owners |= dict.fromkeys(agent.get("block_ids") or (), _identity(agent))
    main = _identity(agents[0] if agents else dump)
    for holder in (dump, *agents):
        own = _identity(holder)
        for block in _blocks(holder):
            owner = owners.get(block.get("id"), main) if holder is dump else own
            yield from _block(block, owner, file)
        yield from _passages(holder, file)
        if holder.get("agent_type") == "sleeptime_agent":
            file.note("left out: the messages of sleep-time agents, which repeat a chat")
        else:
            yield from _chat(holder, file)
        if holder.get("system"):
            file.note("left out: the system prompts, tools, skills and settings of Letta's agents")
    for each in _objects(dump, "files"):
        name = str(first_of(each, ("original_file_name", "file_name")) or "")
        if not each.get("content"):
            file.note("left out: files of Letta's agents for which the dump has no text")
        text = each.get("content") or ""
        yield from read_document(
            text, file, conversation=f"{main} file {name}", about={}, title=name
        )


def _identity(agent: Mapping[str, Any]) -> str:
    """What names an agent in each of its dumps, or else within this file.

    Agents can share a name, so it is joined with the time at which the agent or its system
    message was created.
    """
    prompts = (each for each in _objects(agent, "messages") if each.get("role") == "system")
    created_at = agent.get("created_at") or _time(next(prompts, {}))
    name = agent.get("name")
    return f"letta:{name} {created_at}" if name and created_at else f"#{name or 'agent'}"


def _block(block: Mapping[str, Any], owner: str, file: SourceFile) -> Iterator[ReadResult]:
    return read_document(
        block["value"] or "",
        file,
        conversation=owner,
        about={"who": "assistant", "time": first_of(block, ("updated_at", "created_at"))},
        title=str(block["label"] or ""),
    )


def _passages(agent: Mapping[str, Any], file: SourceFile) -> Iterator[ReadResult]:
    """The archival memory; without a list of it, what the messages show of it."""
    passages = _objects(agent, *_PASSAGES)
    if agent.keys().isdisjoint(_PASSAGES):
        passages = [
            arguments | {"created_at": _time(message)}
            for message in _objects(agent, "messages")
            for arguments in _calls(message, "archival_memory_insert")
            if arguments.get("content")
        ]
    for each in passages:
        if not each.get("is_deleted"):
            record = {
                "content": first_of(each, ("text", "content")),
                "created_at": first_of(each, ("created_at", "timestamp")),
                "tags": each.get("tags"),
                "metadata": each.get("metadata"),
            }
            found = read_record(record, "", file)
            if isinstance(found, Piece):  # its text identifies it, in whichever file
                found = replace(found, conversation="letta:archive")
            yield found


def _time(message: Mapping[str, Any]) -> Any:
    return first_of(message, ("created_at", "date"))


def _calls(message: Mapping[str, Any], tool: str) -> list[dict[str, Any]]:
    """The arguments of a message's calls of one tool."""
    calls = _objects(message, "tool_calls") or [message.get("tool_call") or {}]
    functions = (each.get("function", each) for each in calls)
    return [_parsed(each["arguments"]) for each in functions if each.get("name") == tool]


def _chat(agent: Mapping[str, Any], file: SourceFile) -> Iterator[ReadResult]:
    """What the user and the agent said, and the summaries that replaced older messages."""
    name = agent.get("name")
    conversation = f"letta:{name}" if name else None
    messages = oldest_first(_objects(agent, "messages"), _time)
    for message in messages:
        if summary := _summary(message):
            about = {"who": "assistant", "time": _time(message)}
            key = f"summary {_time(message)}"
            yield from read_document(summary, file, conversation=conversation, about=about, key=key)
    yield from turns((_said(each, agent) for each in messages), file, conversation, name)


def _summary(message: Mapping[str, Any]) -> str:
    event = _parsed(text_of(message.get("content")))
    found = _SUMMARY.search(str(event.get("message"))) if event.get("type") in _EVENTS else None
    return found[1].strip() if found else text_of(message.get("summary"))


def _said(message: Mapping[str, Any], agent: Mapping[str, Any]) -> Extracted:
    who = message.get("role") or _SPEAKERS.get(message.get("message_type", ""))
    text = text_of(first_of(message, ("content", "text")))
    if who == "user":
        text = _words_of_user(text)
    elif who != "assistant":
        return Extracted({})
    elif sent := _calls(message, "send_message"):
        text = text_of([each.get("message") for each in sent])
    elif message.get("tool_calls") and agent.get("agent_type") != "letta_v1_agent":
        text = ""  # the older kinds of agent think aloud beside their tool calls
    return Extracted({"who": who, "text": text, "time": _time(message)})


def _words_of_user(text: str) -> str:
    packed = _parsed(text)
    if packed.get("type") in _EVENTS:
        return ""
    if packed.get("type") == "user_message":
        text = text_of(packed.get("message"))
    return _REMINDER.sub("", text).strip()


READER: Final = ExportParser(_dumps, _read, is_personal=True)
