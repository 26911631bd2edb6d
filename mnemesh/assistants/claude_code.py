"""The lines of Claude Code's `~/.claude/projects/PROJECT/SESSION.jsonl`."""

from __future__ import annotations

import json

from mnemesh.assistants.speakers import claude_code_prompter, prompt_steps, typed
from mnemesh.assistants.steps import (
    CALL,
    DIALOG,
    MESSAGE,
    PAUSE,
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

_NOT_SPOKEN = ("isMeta", "isCompactSummary", "isApiErrorMessage")
_NO_ANSWER = "No response requested."
"""The program writes this in the model's name after a command that it has run itself."""
_TOOL_LOADED = "Tool loaded."
"""The program writes this in the user's name beside the result of a search for tools."""
_REFUSALS = ("The user doesn't want to proceed", "Permission for this tool use was denied")
_BEFORE_REASON = ("the user said:", "reason for the rejection:")


class Lines:
    """Turns the lines of one transcript into steps."""

    def __init__(self) -> None:
        self._plans: dict[object, object] = {}
        """The proposed plans by their call, for versions whose approval does not repeat them."""

    def steps(self, line: dict[str, Any]) -> list[Step]:
        """What has happened in a line. A subagent's lines have nothing."""
        body = as_object(line.get("attachment") or line.get("message"))
        kind = line.get("type")
        if line.get("isSidechain"):
            return []
        if any(line.get(flag) or body.get(flag) for flag in _NOT_SPOKEN):
            return [Step(PAUSE)] if kind == "user" else []
        if kind == "assistant":
            return self._of_model(body)
        if kind == "user":
            return self._of_user(line, body)
        if kind == "attachment" and body.get("type") == "queued_command":
            return _typed_meanwhile(line, body)
        return []

    def _of_model(self, body: dict[str, Any]) -> list[Step]:
        text = joined(texts_of(body.get("content")))
        is_spoken = text and text != _NO_ANSWER and body.get("model") != "<synthetic>"
        steps = [Step(MESSAGE, text)] if is_spoken else []
        for call in _blocks(body, "tool_use"):
            given = call.get("input")
            steps.append(Step(CALL, f"{call.get('name')} {json.dumps(given)}"))
            if call.get("name") == "ExitPlanMode":
                self._plans[str(call.get("id"))] = as_object(given).get("plan")
        if is_spoken and body.get("stop_reason") == "tool_use":
            steps.append(Step(CALL))  # its own line may not have been written yet
        return steps

    def _of_user(self, line: dict[str, Any], body: dict[str, Any]) -> list[Step]:
        who = claude_code_prompter(line)
        texts = texts_of(body.get("content"))
        if results := _blocks(body, "tool_result"):
            steps = [step for each in results for step in self._of_result(line, each, who)]
            comment = joined([typed(x) for x in texts if x != _TOOL_LOADED])  # with an approval
            return [*steps, Step(DIALOG, comment, who)]
        is_local_command = "".join(texts).lstrip().startswith("<command-name>")
        if is_local_command or not (_is_by_person(line, body) or line.get("planContent")):
            return [Step(PAUSE)]
        return prompt_steps(texts, who) or [Step(PAUSE)]

    def _of_result(self, line: dict[str, Any], result: dict[str, Any], who: str) -> list[Step]:
        text = joined(texts_of(result.get("content")))
        details = as_object(line.get("toolUseResult"))
        steps = [Step(RESULT, text)]
        if result.get("is_error"):
            return [*steps, Step(DIALOG, _reason_for_refusal(line, text), who)]
        if "questions" in details:
            notes = as_object(details.get("annotations"))
            for question, answer in as_object(details.get("answers")).items():
                note = as_object(notes.get(question)).get("notes")
                steps += question_and_answer(question, [*texts_of(answer), note], who)
        elif text.startswith("User has approved"):
            plan = details.get("plan") or self._plans.get(str(result.get("tool_use_id")))
            steps.append(Step(DIALOG, joined(texts_of(plan))))
        return steps


def is_own(line: dict[str, Any]) -> bool:
    """Whether the line is known to be from its own conversation. A fork's copies come first."""
    return "requestSessionId" in line and not is_copy(line)


def is_copy(line: dict[str, Any]) -> bool:
    """Whether a fork has taken the line over from another conversation."""
    is_foreign_answer = line.get("requestSessionId") not in (None, line.get("sessionId"))
    # A fork gives the prompts that it copies the `promptId` of its own first one.
    prompt_ids = line.get("promptId"), line.get("turnPromptId")
    is_foreign_prompt = all(prompt_ids) and prompt_ids[0] != prompt_ids[1]
    return "forkedFrom" in line or is_foreign_answer or is_foreign_prompt


def _blocks(body: dict[str, Any], kind: str) -> list[dict[str, Any]]:
    return [each for each in objects_in(body.get("content")) if each.get("type") == kind]


def _is_by_person(line: dict[str, Any], body: dict[str, Any]) -> bool:
    origin = as_object(line.get("origin") or body.get("origin")).get("kind")
    return origin in (None, "human", "user") and line.get("promptSource") != "system"


def _typed_meanwhile(line: dict[str, Any], body: dict[str, Any]) -> list[Step]:
    if body.get("commandMode", "prompt") != "prompt" or not _is_by_person(line, body):
        return []
    return queued(prompt_steps(texts_of(body.get("prompt")), claude_code_prompter(line)))


def _reason_for_refusal(line: dict[str, Any], error: str) -> str:
    """What the person has typed to refuse a call; empty for any other error."""
    if isinstance(feedback := line.get("userFeedback"), str):
        return feedback
    reasons = (error.partition(each)[2] for each in _BEFORE_REASON)
    return typed(next(filter(None, reasons), "")) if error.startswith(_REFUSALS) else ""
