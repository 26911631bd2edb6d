"""Tells which chats of Hermes are known to have only one person and the bot.

Hermes' kind "dm" does not prove that. It is the default of every adapter, and some also give it to
chats of several people. So each platform here has a test for the other details of a chat.

These are missing on purpose. Google Chat calls a chat of two people and the bot a direct message,
anyone can take a nickname on IRC, a topic of ntfy has any number of readers, and the relay takes
Discord's group DMs for private.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final, NamedTuple


class DirectChat(NamedTuple):
    """A chat that Hermes calls a "dm". A detail that it does not give is empty."""

    user_id: str
    chat_id: str
    chat_name: str


def _needs_no_further_sign(_: DirectChat) -> bool:
    """The adapter says "dm" only if the messenger does, or if the reply goes to the sender."""
    return True


def _has_id_of_sender(chat: DirectChat) -> bool:
    return chat.chat_id == chat.user_id


def _is_imessage_of_two(chat: DirectChat) -> bool:
    return ";-;" in chat.chat_id or _has_id_of_sender(chat)


def _is_named_matrix_room(chat: DirectChat) -> bool:
    """Hermes goes by the number of members only if a room has a name.

    Otherwise it gives the room's alias or id as the name, and a room stays a "dm" when others join.
    """
    is_alias = chat.chat_name.startswith("#")
    return chat.chat_name not in ("", chat.chat_id) and not is_alias


PRIVACY_TESTS: Final[Mapping[str, Callable[[DirectChat], bool]]] = {
    "bluebubbles": _is_imessage_of_two,
    "dingtalk": lambda chat: not chat.chat_name,  # only a group has a title
    "discord": _needs_no_further_sign,
    "email": _has_id_of_sender,  # a reply goes to none of the other recipients
    "feishu": _needs_no_further_sign,  # except for reactions, which get no memory
    "line": _has_id_of_sender,
    "matrix": _is_named_matrix_room,
    "mattermost": _needs_no_further_sign,
    "photon": _is_imessage_of_two,
    "qqbot": _needs_no_further_sign,
    "signal": _has_id_of_sender,
    "simplex": _has_id_of_sender,
    "slack": lambda chat: chat.chat_id.startswith("D"),  # a group DM begins with C or G
    "sms": _has_id_of_sender,
    "teams": lambda chat: chat.chat_id.startswith("a:"),  # groups and channels begin with 19:
    "telegram": _has_id_of_sender,
    "wecom": _has_id_of_sender,
    "wecom_callback": _needs_no_further_sign,
    "weixin": _has_id_of_sender,
    "whatsapp": lambda chat: chat.chat_id.endswith(("@s.whatsapp.net", "@c.us", "@lid")),
    "whatsapp_cloud": _has_id_of_sender,
    "yuanbao": lambda chat: chat.chat_id == f"direct:{chat.user_id}",
}


def is_known_to_be_private(platform: str, chat: DirectChat) -> bool:
    test = PRIVACY_TESTS.get(platform)
    return test is not None and test(chat)
