"""As much of Telegram's Bot API as a host needs to talk to two people and their group."""

from __future__ import annotations

import time
from typing import Final

from ops.conformance.assistants.replies import Json
from ops.conformance.hosts.servers import JsonServer

ANN: Final = 111
BEN: Final = 222
CLUB: Final = -1005
TOKEN: Final = "999999999:madeupmadeupmadeupmadeupmadeupmadeup"
BOT: Final = {"id": 999999999, "is_bot": True, "first_name": "Bot", "username": "mock_bot"}
FORWARDED: Final = {"type": "hidden_user", "date": 1, "sender_user_name": "Cleo"}
"""The origin of a forwarded message."""
POLL_S: Final = 0.2


class Telegram(JsonServer):
    def __init__(self) -> None:
        super().__init__()
        self.replies: list[str] = []
        self.polls = 0
        self._files: dict[str, bytes] = {}
        self._updates: list[Json] = []
        self._confirmed = 0

    def send(self, person: int, chat: int, text: str, **fields: object) -> None:
        """A message from a person to the bot. With a `caption`, give no text."""
        number = len(self._updates) + 1
        sender = {"id": person, "is_bot": False, "first_name": "Ann" if person == ANN else "Ben"}
        message = _message(number, sender, chat, text) | fields
        message = {name: value for name, value in message.items() if value != ""}
        self._updates.append({"update_id": number, "message": message})

    def upload(self, name: str, data: bytes) -> Json:
        """The fields with which a message refers to this file."""
        self._files[name] = data
        return self._file(name)

    def answer(self, path: str, request: Json) -> Json | bytes:
        name = path.rpartition("/")[2]
        return self._files.get(name) or {"ok": True, "result": self._result(name, request)}

    def _file(self, name: str) -> Json:
        return {"file_id": name, "file_unique_id": name, "file_size": len(self._files[name])}

    def _result(self, method: str, request: Json) -> object:
        if method == "getUpdates":
            self.polls += 1
            self._confirmed = max(self._confirmed, int(request.get("offset") or 1) - 1)
            time.sleep(POLL_S)
            return self._updates[self._confirmed :]
        if method in ("sendMessage", "editMessageText"):
            self.replies.append(request["text"].replace("\\", ""))  # without Markdown's escapes
            return _message(1000 + len(self.replies), BOT, int(request["chat_id"]), request["text"])
        if method == "getFile":
            return self._file(request["file_id"]) | {"file_path": f"files/{request['file_id']}"}
        if method == "getChat":
            return _chat(int(request["chat_id"]))
        if method == "getWebhookInfo":
            return {"url": "", "has_custom_certificate": False, "pending_update_count": 0}
        return BOT if method == "getMe" else True


def _message(number: int, sender: Json, chat: int, text: str) -> Json:
    head = {"message_id": number, "date": int(time.time())}
    return head | {"from": sender, "chat": _chat(chat), "text": text}


def _chat(number: int) -> Json:
    if number > 0:
        return {"id": number, "type": "private"}
    return {"id": number, "type": "supergroup", "title": "Club"}
