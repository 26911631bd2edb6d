"""Reads a request to a gateway, in the form of Chat Completions, Responses or Messages."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import takewhile
from typing import Any, Final

from mnemesh.adapters.hosts.proxy_texts import is_task, own_words
from mnemesh.client.chat import TOOL, plain_messages
from mnemesh.client.prompts import CACHE_MARK, marked_parts, with_text

CHAT_HEADER: Final = "x-openwebui-chat-id"
_SKIP_HEADER: Final = "x-mnemesh-skip"
_LOGIN_HEADER: Final = "x-mnemesh-login"
"""How the sender signed in. Open WebUI leaves it empty for automations, timers and subagents."""
_CHATS_WITHOUT_MEMORY: Final = ("temporary:", "local:", "channel:")
"""The beginnings of Open WebUI's ids for chats that are not to be kept, and for group chats."""
MAX_CACHE_MARKS: Final = 4
"""Claude refuses a request with more."""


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
        self.items = [{"role": "user", "content": items}] if isinstance(items, str) else [*items]
        self.messages = [plain_messages(item) for item in self.items]
        self.prompt_at = next(filter(self._is_prompt, reversed(range(len(self.items)))), None)

    def _is_prompt(self, index: int) -> bool:
        """Tools' results also come as a user's message, and so do the pictures that follow them."""
        is_users = any(each["role"] == "user" for each in self.messages[index])
        follows_tool = index > 0 and self._is_result(index - 1)
        content = self.items[index].get("content")
        parts = content if isinstance(content, list) else []
        has_media = any(isinstance(each, Mapping) and "text" not in each for each in parts)
        return is_users and not self._is_result(index) and not (follows_tool and has_media)

    def _is_result(self, index: int) -> bool:
        """Whether an item has the output of a tool, which may be empty."""
        content = self.items[index].get("content")
        parts = content if isinstance(content, list) else []
        has_result = any(
            isinstance(each, Mapping) and each.get("type") == "tool_result" for each in parts
        )
        return has_result or self.messages[index][0]["role"] == TOOL

    @property
    def is_first_step(self) -> bool:
        """Whether no tool has run since the user's message."""
        if self.prompt_at is None:
            return False
        return not any(map(self._is_result, range(self.prompt_at, len(self.items))))

    @property
    def has_prompt(self) -> bool:
        return self.prompt_at is not None

    @property
    def words(self) -> str:
        """What the person has said since the last answer, which may be several messages."""
        return "\n\n".join(filter(None, self._unanswered()))

    def _unanswered(self) -> list[str]:
        if self.prompt_at is None:
            return []
        newest_first = takewhile(self._is_prompt, range(self.prompt_at, -1, -1))
        return [self._words_at(index) for index in sorted(newest_first)]

    def _words_at(self, index: int) -> str:
        """The text of a user's message, without what a program has added."""
        said = (each for each in self.messages[index] if each["role"] == "user")
        return own_words("\n\n".join(each["content"] for each in said))

    @property
    def is_task(self) -> bool:
        """Whether a chat program asks for a title or the like, in the name of its user."""
        messages = (each for message in self.messages for each in message)
        instructions = [each["content"] for each in messages if each["role"] == "system"]
        return any(map(is_task, [*self._unanswered()[-1:], *instructions[:1]]))

    @property
    def history(self) -> list[str]:
        """The texts up to the user's message, which are the same at each step of a tool loop."""
        messages = self.messages[: (self.prompt_at or 0) + 1]
        return [each["content"] for message in messages for each in message]

    def with_context(self, context: str, *, part_type: str, cache_mark: object = None) -> list[Any]:
        """The items with a context in the user's message, unless that has it already.

        `cache_mark` is that of the whole request. It would cache the context too, which the next
        request lacks, so the user's words get a mark of their own.
        """
        at = self.prompt_at
        if at is None or not context or any(context in x["content"] for x in self.messages[at]):
            return self.items
        prompt = self.items[at]
        if cache_mark:
            prompt = {**prompt, "content": marked_parts(prompt["content"], cache_mark)}
        return [*self.items[:at], with_text(prompt, context, part_type), *self.items[at + 1 :]]


def mark_for_prompt(request: Mapping[str, Any]) -> object:
    """The mark by which a request asks to be cached to its end, if it has room for another."""
    if not request.get(CACHE_MARK):
        return None
    count = 1 + sum(_count_marks(request.get(name)) for name in ("tools", "system", "messages"))
    return request[CACHE_MARK] if count < MAX_CACHE_MARKS else None


def _count_marks(given: object) -> int:
    if isinstance(given, list):
        return sum(map(_count_marks, given))
    if isinstance(given, Mapping):
        return (CACHE_MARK in given) + _count_marks(given.get("content"))
    return 0
