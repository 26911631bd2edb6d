"""Finds the text and the speaker in the nested values that chat applications export."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Any, Final

_NAMES: Final = (
    *("nickname", "display_name", "real_name", "global_name", "displayName"),
    *("name", "username", "role"),
)
_PART_TEXT: Final = ("text", "parts", "body", "content")
_HIDDEN_PARTS: Final = frozenset(
    {"thinking", "reasoning", "thoughts", "tool_use", "tool_result", "tool_call", "image_url"}
)
_CITATION: Final = re.compile(
    r'\ue200(?:entity|product_entity)\ue202\["[^"]*+", ?"([^"]*+)"[^\ue200\ue201]*+\ue201'
    r"|\ue200(?:link_title|url|video|navlist)\ue202([^\ue200-\ue202]*+)[^\ue200\ue201]*+\ue201"
    r"| ?(?:\ue200[^\ue200\ue201]*+\ue201|【\d[\d:]*+†[^【】]*+】"
    r"|:?contentReference\[oaicite:\d+\]\{index=\d+\}|\[(?:citation|cite): ?[\d, -]++\]"
    r"|<grok:render [^<>]*+>(?:\s*+<argument [^<>]*+>[^<>]*+</argument>)*+\s*+</grok:render>)"
    r"|\[cite_start\]|[\ue203-\ue206]"
)
"""The marks of ChatGPT, DeepSeek, Gemini and Grok; a group is the text that a mark shows."""


def without_citations(text: str) -> str:
    """An assistant's answer without the marks that its application shows as links to sources."""
    return _CITATION.sub(r"\1\2", text)


def first_of(message: Mapping[str, Any], names: Iterable[str]) -> Any:
    """The value of the first field that exists and is not null."""
    return next((message[name] for name in names if message.get(name) is not None), None)


def text_of(content: Any, between: str = "\n\n") -> str:
    """The text of message content: a string, a list of parts, or an object with either.

    Images, reasoning and tool calls have no text.
    """
    if isinstance(content, str):
        return content
    if isinstance(content, list):
        return between.join(filter(None, (text_of(part, between) for part in content)))
    if isinstance(content, dict):
        kind = str(content.get("type"))
        if kind not in _HIDDEN_PARTS and not kind.endswith("_tool_result"):
            return text_of(first_of(content, _PART_TEXT), between)
    return ""


def speaker_of(author: Any) -> str | None:
    """The speaker's name, from a string or an object with a name field. Raises ValueError."""
    if isinstance(author, dict):
        if isinstance(author.get("user"), dict):  # Teams
            author = author["user"]
        author = next((author[name] for name in _NAMES if author.get(name)), None)
    if not isinstance(author, str | None):
        raise ValueError("the speaker is not text")
    return author
