"""Reads generic JSON lists of messages, as from Discord or Matrix, and lists of memories."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from node.importing.parsers.content import text_of
from node.importing.parsers.conversation import list_if_any, turns
from node.importing.parsers.piece import ExportParser, ReadResult, SourceFile
from node.importing.parsers.record import is_record, read_record, text_in

_NOTICES: Final = (
    *("GuildMemberJoin", "ChannelPinnedMessage", "ChannelNameChange", "ChannelIconChange"),
    *("RecipientAdd", "RecipientRemove", "Call", "ThreadCreated", "UserPremiumGuild"),
)
"""Type prefixes of system messages."""
_WRAPPERS: Final = ("memories", "results", "data", "items")


def fits(value: Any) -> bool:
    """Whether one of the two readers here takes a JSON value."""
    return bool(conversations(value) or _records(value))


def conversations(value: Any) -> list[Any]:
    """The objects in a JSON value that have a `messages` list with text."""
    return list_if_any(
        value,
        lambda conversation: (
            isinstance(conversation.get("messages"), list)
            and any(map(is_record, conversation["messages"]))
        ),
    )


def read(conversation: dict[str, Any], file: SourceFile) -> Iterator[ReadResult]:
    """The messages, titled with the name of the conversation, room or channel, if any."""
    channel = conversation.get("channel")
    names = (
        conversation.get("title"),
        conversation.get("room_name"),
        conversation.get("name"),
        channel,
    )
    title = next((name for name in names if isinstance(name, str)), None)
    if isinstance(channel, dict) and isinstance(channel.get("name"), str):
        title = channel["name"]
    seen: Iterator[Any] = (
        {} if _is_notice(each) else _with_embeds(each) for each in conversation["messages"]
    )
    yield from turns(seen, file, title=title, is_of_team=_is_of_team(conversation))


def _is_of_team(conversation: dict[str, Any]) -> bool:
    """Whether it is known to be a channel of a Discord server, or a stream of Zulip."""
    channel = conversation.get("channel")
    if isinstance(channel, dict):
        kind = str(channel.get("type"))
        return kind.startswith("Guild") and "Private" not in kind
    messages = (each for each in conversation["messages"] if isinstance(each, dict))
    return all(each.get("type") == "stream" for each in messages)


def _with_embeds(message: Any) -> Any:
    """A Discord message with the texts and URLs of its embeds appended to its text."""
    embeds = message.get("embeds") if isinstance(message, dict) else None
    if not isinstance(embeds, list):
        return message
    texts = [text_of(message.get("content"))]
    for embed in (each for each in embeds if isinstance(each, dict)):
        values = [embed.get(name) for name in ("title", "description", "url")]
        for field in embed.get("fields") or ():
            values += [field.get("name"), field.get("value")] if isinstance(field, dict) else []
        lines = [value for value in values if isinstance(value, str) and value not in texts[0]]
        texts.append("\n".join(filter(None, lines)))
    return message | {"content": "\n\n".join(filter(None, texts)), "embeds": None}


def _is_notice(message: Any) -> bool:
    """Whether this is a Discord system message, such as `Joined the server`."""
    return isinstance(message, dict) and str(message.get("type")).startswith(_NOTICES)


def _records(value: Any) -> list[Any]:
    """The list of memories in a value: bare, or wrapped as by `mnemesh list --json` and mem0."""
    lists = [value.get(name) for name in _WRAPPERS] if isinstance(value, dict) else [value]
    found = next(
        (each for each in lists if isinstance(each, list) and any(map(is_record, each))), None
    )
    graph = value.get("relations") if isinstance(value, dict) else None
    return [(found, graph if isinstance(graph, list) else [])] if found else []


def _read_records(found: tuple[list[Any], list[Any]], file: SourceFile) -> Iterator[ReadResult]:
    records, relations = found
    for number, each in enumerate(records, 1):
        if isinstance(each, dict) and not text_in(each):
            file.note("left out: records without a text field", f"[{number}]")
        else:
            yield read_record(each, f"[{number}]", file)
    # They name no user, so storing them would show one user's data to all.
    file.note("left out: the graph relations that mem0 derived", count=len(relations))


READER: Final = ExportParser(conversations, read)
RECORD_READER: Final = ExportParser(_records, _read_records)
