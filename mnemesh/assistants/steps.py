"""The steps of a conversation with a coding assistant, in the same form for both programs."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

ASSISTANT = "assistant"

PROMPT = "prompt"
"""Begins an exchange. It has no text if the person has only pressed a key or named a command.

The hook gets each prompt as an event, and all other steps from the transcript."""
QUEUED = "queued"
"""A prompt that was typed while the model worked."""
DIALOG = "dialog"
"""A question, its answer, a reason for a refusal, or an approved plan."""
MESSAGE = "message"
"""The model's text, which may only lead to a call."""
CALL = "call"
RESULT = "result"
PAUSE = "pause"
"""The model has stopped, and the program has something to tell it."""


class Step:
    """One thing that has happened. The `text` of a call is its tool's name and its arguments."""

    __slots__ = ("kind", "original", "text", "who")

    def __init__(self, kind: str, text: str = "", who: str = ASSISTANT, original: str = "") -> None:
        self.kind = kind
        self.text = text
        self.who = who
        self.original = original or text
        """The text with the wrappers that releases before 0.9 have stored, and know it by."""

    @property
    def is_spoken(self) -> bool:
        """Whether its text is something that the person or the model has said."""
        return self.kind not in (CALL, RESULT, PAUSE)


def texts_of(content: object) -> list[str]:
    """The texts of a message; images, reasoning, tool calls and their results have none."""
    parts = content if isinstance(content, list) else [content]
    texts = (part.get("text") if isinstance(part, dict) else part for part in parts)
    return [text for text in texts if isinstance(text, str)]


def joined(texts: list[str]) -> str:
    """The parts of a message as paragraphs."""
    return "\n\n".join(text for text in texts if text.strip())


def question_and_answer(
    question: object, answer: object, who: str, original: str = ""
) -> list[Step]:
    """The two turns of a dialog, since an answer such as "Redis" says nothing by itself."""
    answered = joined(texts_of(answer))
    if not answered:
        return []
    return [Step(DIALOG, joined(texts_of(question))), Step(DIALOG, answered, who, original)]


def queued(steps: list[Step]) -> list[Step]:
    """The steps of a prompt, for one that was given while the model worked."""
    return [Step(QUEUED, each.text, each.who, each.original) for each in steps]


def as_object(value: object) -> dict[str, Any]:
    """The value if it is a JSON object, and else an empty one."""
    return value if isinstance(value, dict) else {}


def objects_in(value: object) -> list[dict[str, Any]]:
    """The JSON objects in a list."""
    return [each for each in value if isinstance(each, dict)] if isinstance(value, list) else []
