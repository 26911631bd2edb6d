"""Reads generic JSON lists of messages, as from Discord or Matrix, and lists of memories."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from node.cli.readers.conversation import TEXT, first_of, list_if_any, text_of, turns
from node.cli.readers.piece import ExportReader, ReadResult
from node.cli.readers.record import is_record, read_record

_NOTICES: Final = (
    *("GuildMemberJoin", "ChannelPinnedMessage", "ChannelNameChange", "ChannelIconChange"),
    *("RecipientAdd", "RecipientRemove", "Call", "ThreadCreated", "UserPremiumGuild"),
)
"""Type prefixes of system messages."""


def conversations(value: Any) -> list[Any]:
    """The objects in a JSON value that have a `messages` list with text."""
    return list_if_any(
        value,
        lambda conversation: (
            isinstance(conversation.get("messages"), list)
            and any(map(is_record, conversation["messages"]))
        ),
    )


def read(conversation: dict[str, Any]) -> Iterator[ReadResult]:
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
    seen = (_with_embeds(each) for each in conversation["messages"] if not _is_notice(each))
    yield from turns(seen, title=title)


def _with_embeds(message: Any) -> Any:
    """A Discord message with the texts and URLs of its embeds appended to its text."""
    embeds = message.get("embeds") if isinstance(message, dict) else None
    if not isinstance(embeds, list):
        return message
    texts = [text_of(first_of(message, TEXT))]
    for embed in (each for each in embeds if isinstance(each, dict)):
        values = [embed.get(name) for name in ("title", "description", "url")]
        for field in embed.get("fields") or ():
            values += [field.get("name"), field.get("value")] if isinstance(field, dict) else []
        lines = [value for value in values if isinstance(value, str) and value not in texts[0]]
        texts.append("\n".join(filter(None, lines)))
    return message | {"content": "\n\n".join(filter(None, texts))}


def _is_notice(message: Any) -> bool:
    """Whether this is a Discord system message, such as `Joined the server`."""
    return isinstance(message, dict) and str(message.get("type")).startswith(_NOTICES)


def _records(value: Any) -> list[Any]:
    """The list of memories in a value: bare, or wrapped as by `mnemesh list --json`."""
    listed = value.get("memories") if isinstance(value, dict) else value
    return [listed] if isinstance(listed, list) and any(map(is_record, listed)) else []


def _read_records(records: Any, file: Path) -> Iterator[ReadResult]:
    for number, each in enumerate(records, 1):
        if not isinstance(each, dict) or text_of(first_of(each, TEXT)).strip():
            # `is_local`: a time without a zone is local time
            yield read_record(each, f"[{number}]", is_local=True)


READER: Final = ExportReader(conversations, lambda conversation, file: read(conversation))
RECORD_READER: Final = ExportReader(_records, _read_records)
