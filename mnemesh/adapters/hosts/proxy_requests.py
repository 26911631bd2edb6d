"""Reads a request to a gateway, in the form of Chat Completions, Responses or Messages."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from itertools import takewhile
from typing import Any, Final

from mnemesh.client.chat import TOOL, plain_messages

CHAT_HEADER: Final = "x-openwebui-chat-id"
_SKIP_HEADER: Final = "x-mnemesh-skip"
_LOGIN_HEADER: Final = "x-mnemesh-login"
"""How the sender signed in. Open WebUI leaves it empty for automations, timers and subagents."""
_CHATS_WITHOUT_MEMORY: Final = ("temporary:", "local:", "channel:")
"""The beginnings of Open WebUI's ids for chats that are not to be kept, and for group chats."""
_WITH_SOURCES: Final = re.compile(
    r"### Task:\nRespond to the user query using the provided context.*</context>", re.DOTALL
)
_WITH_FILES: Final = re.compile(r"<attached_files>.*?</attached_files>", re.DOTALL)
_CODE_INTERPRETER: Final = "\n#### Code Interpreter\n"
"""Open WebUI puts these three around a person's message."""
_TASK: Final = re.compile(
    r"### Task:\n|Your task is to reflect the speaker's|You have been provided with a set of resp"
    r"|Available Tools: \[|You are a sub-agent working on|\[ASYNC SUBAGENT COMPLETE"
)
"""The beginnings of Open WebUI's requests for titles, tags and queries, and of its subagents'."""
_TITLE: Final = re.compile(
    r"(?<!not )(?<!n't )(?<!never )"
    r"\b(?:generate|create|write|provide|produce)\b[^.\n]{0,80}\btitle\b[^.\n]{0,80}"
    r"(?<! in )\b(?:this|the|following|above) (?:conversation|chat)\b"
    r"|\bsumm(?:ari[sz]e| up) (?:this|the) (?:conversation|chat)\b[^.\n]{0,80}\btitle\b",
    re.IGNORECASE,
)
"""How other chat programs ask for a title."""
_INSTRUCTION_CHARS: Final = 400
"""A program's instruction comes before the conversation that it quotes."""


def is_left_out(headers: Mapping[str, str]) -> bool:
    """Whether these headers, named in lower case, say that a request is no private chat."""
    is_job = headers.get(_LOGIN_HEADER) == ""
    is_unkept = headers.get(CHAT_HEADER, "").startswith(_CHATS_WITHOUT_MEMORY)
    return is_job or is_unkept or bool(headers.get(_SKIP_HEADER))


class ProxyRequest:
    """A conversation that ends with a user's message, or with the tool calls that answer one.

    Raises ValueError for a message that cannot be read.
    """

    def __init__(self, items: Sequence[Any] | str) -> None:
        self._items = [{"role": "user", "content": items}] if isinstance(items, str) else [*items]
        self._messages = [plain_messages(item) for item in self._items]
        self._prompt_at = next(filter(self._is_prompt, reversed(range(len(self._items)))), None)

    def _is_prompt(self, index: int) -> bool:
        """Tools' results also come as a user's message, and so do the pictures that follow them."""
        is_users = any(each["role"] == "user" for each in self._messages[index])
        follows_tool = index > 0 and self._is_result(index - 1)
        has_parts = not isinstance(self._items[index].get("content"), str)
        return is_users and not self._is_result(index) and not (follows_tool and has_parts)

    def _is_result(self, index: int) -> bool:
        """Whether an item has the output of a tool, which may be empty."""
        content = self._items[index].get("content")
        parts = content if isinstance(content, list) else []
        has_result = any(
            isinstance(each, Mapping) and each.get("type") == "tool_result" for each in parts
        )
        return has_result or self._messages[index][0]["role"] == TOOL

    @property
    def is_first_step(self) -> bool:
        """Whether no tool has run since the user's message."""
        if self._prompt_at is None:
            return False
        return not any(map(self._is_result, range(self._prompt_at, len(self._items))))

    @property
    def has_prompt(self) -> bool:
        return self._prompt_at is not None

    @property
    def words(self) -> str:
        """What the person has said since the last answer, which may be several messages."""
        return "\n\n".join(filter(None, self._unanswered()))

    def _unanswered(self) -> list[str]:
        if self._prompt_at is None:
            return []
        newest_first = takewhile(self._is_prompt, range(self._prompt_at, -1, -1))
        return [self._words_at(index) for index in sorted(newest_first)]

    def _words_at(self, index: int) -> str:
        """The text of a user's message, without what a program has added."""
        said = (each for each in self._messages[index] if each["role"] == "user")
        text = "\n\n".join(each["content"] for each in said)
        text = _WITH_FILES.sub("", _WITH_SOURCES.sub("", text))
        return text.partition(_CODE_INTERPRETER)[0].strip()

    @property
    def is_task(self) -> bool:
        """Whether a chat program asks for a title or the like, in the name of its user."""
        messages = (each for message in self._messages for each in message)
        instructions = [each["content"] for each in messages if each["role"] == "system"]
        texts = [*self._unanswered()[-1:], *instructions[:1]]
        beginnings = [text[:_INSTRUCTION_CHARS] for text in texts]
        return any(_TASK.match(text) or _TITLE.search(text) for text in beginnings)

    @property
    def history(self) -> list[str]:
        """The texts up to the user's message, which are the same at each step of a tool loop."""
        messages = self._messages[: (self._prompt_at or 0) + 1]
        return [each["content"] for message in messages for each in message]

    def with_context(self, context: str, *, part_type: str) -> list[Any]:
        """The items with a context at the beginning of the user's message.

        The context is no message of its own, since some models refuse two in a row from the user.
        """
        assert self._prompt_at is not None
        prompt: Mapping[str, Any] = self._items[self._prompt_at]
        content = prompt["content"]
        items = [*self._items]
        if isinstance(content, str):
            items[self._prompt_at] = {**prompt, "content": f"{context}\n\n{content}"}
        else:
            part = {"type": part_type, "text": context}
            items[self._prompt_at] = {**prompt, "content": [part, *content]}
        return items
