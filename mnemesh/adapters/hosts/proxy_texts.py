"""Tells a person's words from what a chat program writes in her name.

A gateway gets both as the text of a user's message, with no mark but their wording.
"""

from __future__ import annotations

import re
from typing import Final

_ADDITIONS: Final = re.compile(
    # Open WebUI
    r"\A### Task:\nRespond to the user query using the provided context.*</context>"
    r"|<attached_files>\n.*?(?:</attached_files>|\Z)"
    r"|\n#### Code Interpreter\n.*"
    # LibreChat. A document may have fences too, so this goes up to the last one.
    r"|^Attached document\(s\):\n```md(?:.*\n\n```$|.*)"
    # Chatbox
    r"|<(?P<tag>ATTACHMENT_FILE|ATTACHMENT_LINK)>\n.*?(?:</(?P=tag)>|\Z)"
    # LobeChat
    r"|<!-- SYSTEM CONTEXT \(NOT PART OF USER QUERY\) -->.*?(?:<!-- END SYSTEM CONTEXT -->|\Z)",
    re.DOTALL | re.MULTILINE,
)
_TASK: Final = re.compile(
    r"### Task:\n.*(?:^### Chat History:|<chat_history>)"
    r"|Your task is to reflect the speaker's|You have been provided with a set of resp"
    r"|Available Tools: \[|You are a sub-agent working on|\[ASYNC SUBAGENT COMPLETE",
    re.DOTALL | re.MULTILINE,
)
"""The beginnings of Open WebUI's requests for titles, tags and queries, and of its subagents'."""
_WRITE_TITLE: Final = (
    r"(?:\A|[.:\n-] *|\b(?:please|you will|is to) )(?:generate|create|write|provide|produce) "
    r"(?:(?!with |and )[\w,-]+ ){0,6}title\b"
)
"""A sentence that asks for a title, and not for a ticket or a post that has one."""
_CHAT: Final = r"\b(?:this|the|our|following|above) (?:conversation|chat)\b"
_TITLE: Final = re.compile(
    rf"{_WRITE_TITLE}[^.\n]{{0,80}}(?<! in ){_CHAT}"
    rf"|{_WRITE_TITLE}[^.\n]{{0,40}}\b(?:on|from|summari[sz]ing) the "
    r"(?:user's (?:first )?|first )message\b"
    rf"|\bsumm(?:ari[sz]e| up) {_CHAT}[^.\n]{{0,80}}\btitle\b"
    rf"|\banaly[sz]e {_CHAT} and provide:\n.{{0,200}}\btitle\b"
    rf"|\bbased on the chat history, give {_CHAT} a name\b",
    re.IGNORECASE | re.DOTALL,
)
"""How other chat programs ask for a title."""
_INSTRUCTION_CHARS: Final = 400
"""A program's instruction comes before the conversation that it quotes."""


def own_words(message: str) -> str:
    """The text of a user's message, without the files, pages and notes that a program has added."""
    return _ADDITIONS.sub("", message).strip()


def is_task(text: str) -> bool:
    """Whether a chat program asks for a title or the like."""
    return bool(_TASK.match(text) or _TITLE.search(text[:_INSTRUCTION_CHARS]))
