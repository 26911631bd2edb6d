"""The lines of Codex's `~/.codex/sessions/YEAR/MONTH/DAY/rollout-*.jsonl`.

What happens is in `response_item` events; `event_msg` events repeat it for the display. Early
versions wrote the items without a wrapper.
"""

from __future__ import annotations

import json
import re

from mnemesh.assistants.speakers import codex_prompter, json_in, prompt_steps
from mnemesh.assistants.steps import (
    ASSISTANT,
    CALL,
    MESSAGE,
    PAUSE,
    PROMPT,
    RESULT,
    Step,
    as_object,
    joined,
    objects_in,
    question_and_answer,
    queued,
    texts_of,
)

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

_ONE_ELEMENT = r"(?s)\s*<([a-z]+(?:_[a-z]+)+)[ >].*</\1>\s*"
"""The form of all that Codex adds in the user's name, apart from the wrappers of what is typed."""
_OWN_ANSWER = "None of the above"
"""The option that a person chooses in order to type an answer."""


class Lines:
    """Turns the lines of one transcript into steps."""

    def __init__(self) -> None:
        self._prompter: str | None = None
        self._turn: object = None
        """The id of the last prompt's turn, which prompts that are typed meanwhile share."""
        self._questions: dict[str, list[dict[str, Any]]] = {}
        """Those of each dialog, by the id of its call."""

    def steps(self, line: dict[str, Any]) -> list[Step]:
        """What has happened in a line. A subagent's lines have nothing."""
        item = as_object(line.get("payload")) or line
        if line.get("type") == "session_meta" and self._prompter is None:
            self._prompter = codex_prompter(item)
        is_summary = as_object(line.get("metadata")).get("compaction_output")
        is_item = line.get("type") == "response_item" or item is line
        if is_summary or not is_item or self._prompter == ASSISTANT:
            return []
        kind = str(item.get("type"))
        if kind.endswith("_call"):
            return self._of_call(item)
        if kind.endswith("_call_output"):
            return self._of_result(item)
        if item.get("role") == "assistant":
            text = joined(texts_of(item.get("content")))
            message = Step(MESSAGE, re.sub(r"</?proposed_plan>\n?", "", text), original=text)
            return [message, Step(CALL)] if item.get("phase") == "commentary" else [message]
        if item.get("role") == "user":
            return self._of_user(item)
        return []

    def _of_user(self, item: dict[str, Any]) -> list[Step]:
        about = as_object(item.get("internal_chat_message_metadata_passthrough"))
        steps = prompt_steps(_typed_parts(item, about), self._prompter or "user")
        if not steps:
            return [Step(PAUSE)]
        turn = about.get("turn_id")
        if steps[0].kind != PROMPT or (turn is not None and turn == self._turn):
            return [Step(PAUSE), *queued(steps)]
        self._turn = turn
        return steps

    def _of_call(self, item: dict[str, Any]) -> list[Step]:
        given = item.get("arguments") or item.get("input") or item.get("action")
        arguments = given if isinstance(given, str) else json.dumps(given)
        if item.get("name") == "request_user_input":
            questions = as_object(json_in(arguments)).get("questions")
            self._questions[str(item.get("call_id"))] = objects_in(questions)
        name = ".".join(texts_of([item.get("namespace"), item.get("name")]))
        return [Step(CALL, f"{name} {arguments}")]

    def _of_result(self, item: dict[str, Any]) -> list[Step]:
        text = joined(texts_of(item.get("output")))
        steps = [Step(RESULT, text)]
        for question in self._questions.pop(str(item.get("call_id")), ()):
            answers = as_object(as_object(json_in(text)).get("answers"))
            chosen = texts_of(as_object(answers.get(str(question.get("id")))).get("answers"))
            words = [each.removeprefix("user_note: ") for each in chosen if each != _OWN_ANSWER]
            steps += question_and_answer(question.get("question"), words, self._prompter or "user")
        return steps


def _typed_parts(item: dict[str, Any], about: dict[str, Any]) -> list[str]:
    """The parts of a user's message that come from the person, by their provenance or form."""
    content = item.get("content")
    parts = content if isinstance(content, list) else [content]
    sources = objects_in(about.get("content_item_metadata"))
    if len(sources) != len(parts):
        sources = [{}] * len(parts)
    typed_parts = []
    for part, source in zip(parts, sources, strict=True):
        provenance = as_object(source.get("provenance")).get("type")
        for text in texts_of([part]):
            if provenance == "user" or (provenance is None and not _is_added(text)):
                typed_parts.append(text)
    return typed_parts


def _is_added(text: str) -> bool:
    element = re.fullmatch(_ONE_ELEMENT, text)
    return element is not None and not element[1].startswith("send_user_message")
